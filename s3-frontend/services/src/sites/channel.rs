//! Requests to another site. They are signed like an administrator's requests, and sent like replication
//! requests.
//!
//! A body consists of the length of a message (4 bytes), the message, and optionally the bytes of an object.
//! Messages and responses can contain the secrets of users, so they are encrypted with a key that is derived
//! from the secret key that signs the request. A response is cryptographically bound to its request.

use super::greeting::{self, MARKS_HEADER, Marks};
use super::group::Site;
use super::history::Mark;
use super::history_record;
use super::message::{Failure, Flow, GREET_FIRST, HELD_BACK, Message};
use super::state::SiteState;
use crate::replication::failure::RequestOutcome;
use crate::replication::target::{Body, RemoteObject, UNREADABLE};
use buckets_admin_api::{RemoteKeys, RemoteLocation};
use buckets_engine::object::get::BodyStream;
use buckets_env::Env;
use buckets_identity::access_key_record;
use buckets_identity::sites::sealed_secret;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::names::RESERVED_BUCKET;
use buckets_s3_core::server::ReplicationTarget;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::admission::{LimitHolder, Throttle};
use buckets_s3_core::server::services::PEER_KEY;
use buckets_text::HttpUrl;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use std::num::NonZeroU64;
use std::time::Duration;

/// The header that carries the id of the deployment to which a message is addressed. Two sites use the same
/// key in both directions, so a site whose URL for its peer points back to itself would mistake its own
/// responses for successful deliveries. The first builds that support sites neither send nor read this
/// header.
pub(super) const RECEIVER: &str = "x-buckets-receiver";
/// The beginning of the failure of a message whose keys the receiver has refused.
pub(super) const KEYS_REFUSED: &str = "it does not accept the keys";
/// Maximum length of a message or response.
pub(super) const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// How long to wait for the response to a message without a large body.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Bodies up to this length may be sent without first asking whether the other site needs them.
pub(super) const SMALL_BYTES_MAX: u64 = 256 << 10;
/// Under a bandwidth limit, each concurrent request of a core should get at least this many bytes per second,
/// which keeps the pauses between the blocks of a request short. The number of concurrent requests is the
/// limit divided by this rate, clamped to `LIMITED_REQUESTS`.
const BYTES_PER_SECOND_OF_REQUEST: u64 = 64 << 10;
const LIMITED_REQUESTS: (u64, u64) = (4, 64);
const LIMITED_PAUSE: Duration = Duration::from_millis(20);

/// Encrypts and decrypts messages.
pub(super) struct Seal(LessSafeKey);

impl Seal {
    pub(super) fn new(secret_key: &str) -> Seal {
        let key = digest(&SHA256, format!("buckets sites\0{secret_key}").as_bytes());
        let Ok(key) = UnboundKey::new(&AES_256_GCM, key.as_ref()) else {
            unreachable!("the digest has the length of a key")
        };
        Seal(LessSafeKey::new(key))
    }

    /// Encrypts `text`, and prepends the nonce. For a response, `answers` is the nonce of the request, which
    /// binds the response to it. For a request, `answers` is empty.
    pub(super) fn close(&self, env: &Env, answers: &[u8], mut text: Vec<u8>) -> Vec<u8> {
        let random = env.random_id();
        let nonce: [u8; NONCE_LEN] = std::array::from_fn(|at| random[at]);
        let closed = self.0.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(answers),
            &mut text,
        );
        assert!(closed.is_ok(), "only texts of many gigabytes are refused");
        [&nonce[..], &text].concat()
    }

    pub(super) fn open<'a>(&self, answers: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let (nonce, text) = sealed.split_first_chunk_mut::<NONCE_LEN>()?;
        Some(self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(answers), text).ok()?)
    }

    /// Returns the nonce at the start of an encrypted request. The response is bound to the request by this
    /// nonce.
    pub(super) fn start_of(sealed: &[u8]) -> Vec<u8> {
        sealed.get(..NONCE_LEN).unwrap_or_default().to_vec()
    }
}

pub(super) struct Channel<'a> {
    pub(super) shared: &'a Shared,
    target: ReplicationTarget,
    seal: Seal,
    /// The deployment id of the other site, sent in [`RECEIVER`]. `None` before the site has joined.
    receiver: Option<String>,
    /// The number of the other site, or 0 before it has joined.
    site: u8,
    /// How often the other site had been restored from a backup when the channel was opened. After a further
    /// restore, that site has lost what was sent, and the channel fails.
    pub(super) restores: u64,
    limit: Option<NonZeroU64>,
}

/// A guard for one request in flight under a site's bandwidth limit. Dropping the guard decrements the site's
/// count of such requests.
struct Limited<'a>(&'a Shared, u8);

impl Drop for Limited<'_> {
    fn drop(&mut self) {
        SiteState::from_shared(self.0).limited.borrow_mut().entry(self.1).and_modify(|count| *count -= 1);
    }
}

/// Builds the target for requests to a site. Fails unless `url` is the URL of a server, without a path.
pub(super) fn target_at(url: &str, access_key: &str, secret_key: &str) -> Result<ReplicationTarget, String> {
    let location = RemoteLocation {
        endpoint: Some(url.to_owned()),
        bucket: RESERVED_BUCKET.to_owned(),
        ..RemoteLocation::default()
    };
    let keys = RemoteKeys::AccessKey { access_key: access_key.to_owned(), secret_key: secret_key.to_owned() };
    let target = HttpUrl::parse(url).and_then(|_| ReplicationTarget::new(&location, keys));
    target.ok_or_else(|| {
        "the URL of a site must have the form https://HOST or http://HOST:PORT, without keys or a path"
            .to_owned()
    })
}

impl<'a> Channel<'a> {
    /// Opens a channel to `url` with the given credentials, such as an administrator's for a site that has
    /// not joined yet.
    pub(super) fn at(
        shared: &'a Shared,
        url: &str,
        access_key: &str,
        secret_key: &str,
    ) -> Result<Channel<'a>, Failure> {
        Ok(Channel {
            shared,
            target: target_at(url, access_key, secret_key)?,
            seal: Seal::new(secret_key),
            receiver: None,
            site: 0,
            restores: 0,
            limit: None,
        })
    }

    pub(super) fn to(shared: &'a Shared, site: &Site) -> Result<Channel<'a>, Failure> {
        shared.store.check_seal()?;
        let record = shared.access.callers.records().get(&access_key_record(&site.access_key)).cloned();
        let secret =
            record.and_then(|record| shared.store.decrypt_secret(&site.access_key, &sealed_secret(&record)?));
        let secret = secret.ok_or("the key for that site is gone: repeat `bucketsctl site add`")?;
        let limit = site.bytes_per_second_max.and_then(NonZeroU64::new);
        let receiver = Some(site.address.deployment_id.clone());
        let restores = history_record::read(shared).peer(site.number).theirs.restores;
        Ok(Channel {
            receiver,
            limit,
            site: site.number,
            restores,
            ..Channel::at(shared, &site.address.url, &site.access_key, &secret)?
        })
    }

    /// Sends a message and returns the response. The bandwidth limit does not apply.
    pub(super) async fn ask<T: DeserializeOwned>(&self, message: &Message) -> Result<T, Failure> {
        let answer = async {
            match self.exchange(message, None, Throttle::default()).await {
                Err(failure) if failure.why == GREET_FIRST => {
                    self.exchange(message, None, Throttle::default()).await
                }
                answer => answer,
            }
        };
        self.shared.env.timeout(TIMEOUT, Box::pin(answer)).await.ok_or("it does not answer")?
    }

    /// Exchanges history marks with the other site, along with each side's verdict on whether its peer was
    /// restored from a backup. Returns the last mark that was sent.
    pub(super) async fn greet(&self) -> Result<Mark, Failure> {
        let own = greeting::compose(self.shared, self.site).await?;
        let last = *own.marks.last().ok_or("this site has left the others")?;
        let level = own.level;
        let message = Message::Greet(own);
        let answer =
            self.shared.env.timeout(TIMEOUT, self.post(&message, None, None, Throttle::default())).await;
        greeting::note_answer(self.shared, self.site, last, answer.ok_or("it does not answer")??).await?;
        SiteState::from_shared(self.shared).greeted.borrow_mut().insert(self.site, (last, level));
        Ok(last)
    }

    /// Returns the history marks to attach to a message, and greets the other site first if necessary. Fails
    /// if the message must not be sent.
    async fn marks(&self, flow: Flow) -> Result<Option<Marks>, Failure> {
        if flow == Flow::Unmarked {
            return Ok(None);
        }
        let greeted = SiteState::from_shared(self.shared).greeted.borrow().get(&self.site).copied();
        let sender = match greeted {
            Some((mark, level))
                if history_record::read(self.shared).marks.last() == Some(&mark)
                    && level == self.shared.store.topology().level =>
            {
                mark
            }
            _ => Box::pin(self.greet()).await?,
        };
        let history = history_record::read(self.shared);
        let theirs = history.peer(self.site).theirs;
        let is_allowed =
            if flow == Flow::ToReceiver { history.may_give(self.site) } else { history.may_take(self.site) };
        if !is_allowed || theirs.restores != self.restores {
            return Err(HELD_BACK.into());
        }
        Ok(Some(Marks { sender, receiver: theirs.marks.last().copied() }))
    }

    /// Sends a message and the bytes of an object.
    pub(super) async fn send<T: DeserializeOwned>(
        &self,
        message: &Message,
        body: BodyStream,
        length: u64,
    ) -> Result<T, Failure> {
        let shared = self.shared;
        let body = Some((Box::new(body), length));
        let site = self.site;
        let Some(limit) = self.limit else {
            let exchange = self.exchange(message, body, Throttle::default());
            return if length <= SMALL_BYTES_MAX {
                shared.env.timeout(TIMEOUT, exchange).await.ok_or("it does not answer")?
            } else {
                exchange.await
            };
        };
        let max = (limit.get() / BYTES_PER_SECOND_OF_REQUEST).clamp(LIMITED_REQUESTS.0, LIMITED_REQUESTS.1)
            as usize;
        while SiteState::from_shared(shared).limited.borrow().get(&site).is_some_and(|count| *count >= max) {
            shared.env.sleep(LIMITED_PAUSE).await;
        }
        *SiteState::from_shared(shared).limited.borrow_mut().entry(site).or_default() += 1;
        let _place = Limited(shared, site);
        self.exchange(message, body, Throttle::of(shared, LimitHolder::Site(site), limit)).await
    }

    async fn exchange<T: DeserializeOwned>(
        &self,
        message: &Message,
        object: Option<(Box<BodyStream>, u64)>,
        throttle: Throttle,
    ) -> Result<T, Failure> {
        let marks = self.marks(message.flow()).await?;
        let answer = self.post(message, marks, object, throttle).await;
        if answer.as_ref().is_err_and(|failure| failure.why == GREET_FIRST) {
            SiteState::from_shared(self.shared).greeted.borrow_mut().remove(&self.site);
        }
        answer
    }

    async fn post<T: DeserializeOwned>(
        &self,
        message: &Message,
        marks: Option<Marks>,
        object: Option<(Box<BodyStream>, u64)>,
        throttle: Throttle,
    ) -> Result<T, Failure> {
        let remote =
            RemoteObject::at(self.shared, &self.target, PEER_KEY).ok_or("this node cannot send requests")?;
        let sealed = self.seal.close(&self.shared.env, &[], to_json(message));
        let head = [&(sealed.len() as u32).to_le_bytes()[..], &sealed].concat().into();
        let body = Body::Message { head, object, throttle };
        let marks = marks.map(|marks| (MARKS_HEADER.to_owned(), serde_json::json!(marks).to_string()));
        let headers = self.receiver.iter().map(|id| (RECEIVER.to_owned(), id.clone())).chain(marks).collect();
        let response =
            remote.with_answers_up_to(MESSAGE_BYTES_MAX).exchange("POST", vec![], headers, body).await;
        let mut response = response
            .map_err(|why| if why.starts_with(UNREADABLE) { Failure::refusal(why) } else { why.into() })?;
        match response.status {
            200 => {}
            404 | 405 | 501 => return Err("it is not Buckets, or runs a version without sites".into()),
            _ => {
                let why = response.failure().why;
                let is_key = ["SignatureDoesNotMatch", "InvalidAccessKeyId"]
                    .iter()
                    .find(|code| why.starts_with(*code));
                return Err(is_key.map_or(why, |code| format!("{KEYS_REFUSED} ({code})")).into());
            }
        }
        let text = self
            .seal
            .open(&Seal::start_of(&sealed), &mut response.body)
            .ok_or("its answer is not authenticated as that of a site")?;
        serde_json::from_slice::<Result<T, Failure>>(text)
            .map_err(|_| "this version cannot read its answer")?
    }
}
