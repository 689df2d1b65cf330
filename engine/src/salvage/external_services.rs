//! Reads the data that a deployment keeps outside its disks: bodies in tiers and on migration sources, and
//! the keys of a key service.
//!
//! What must hold:
//! - Nothing is written to or deleted from these services.
//! - A service that keeps failing is not contacted again, so that its timeouts do not add up.

use super::root::SalvagedRoot;
use crate::api::{
    BodyBlock, EncryptionScheme, ObjectError, RemoteAccess, RemoteId, RemoteReply, RemoteRequest, Remotes,
};
use crate::body::block_reader::BlockStream;
use crate::body::decrypting::DecryptingStream;
use crate::body::encryption::{DeploymentKey, PartKey};
use crate::body::key_service::{KeyService, KeyServiceError, ServiceKeys};
use crate::records::manifest::{PIECE_BYTES, RemoteBody, RemoteForm, piece_key};
use crate::records::packages;
use crate::records::remote::RemoteRecord;
use crate::root::deployment_key::service_key_record;
use crate::times;
use buckets_env::Env;
use buckets_ring::id::{DeploymentId, ObjectId};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Maximum number of bytes of a body that are read at once.
const WINDOW_BYTES: u64 = PIECE_BYTES / 2;
/// Number of consecutive `Unavailable` errors after which a remote store or key service is no longer
/// contacted.
const FAILURES_MAX: u32 = 5;

/// The clients with which a salvage reaches other services.
#[derive(Default)]
pub struct Outside {
    /// The client for tiers and for the source servers of migrations.
    pub remotes: Option<Arc<dyn Remotes>>,
    /// The client for the key service, which objects with SSE-KMS need.
    pub key_service: Option<Arc<dyn KeyService>>,
}

/// Counts the failures of one service.
#[derive(Default)]
struct Failures {
    in_a_row: Cell<u32>,
    last: RefCell<String>,
}

impl Failures {
    /// Retries `ask` while it fails with `Unavailable`, until the service has failed `FAILURES_MAX` times in
    /// a row.
    async fn repeat<T>(&self, ask: impl AsyncFn() -> Result<T, ObjectError>) -> Result<T, String> {
        while self.in_a_row.get() < FAILURES_MAX {
            match ask().await {
                Err(ObjectError::Unavailable(why)) => {
                    self.in_a_row.set(self.in_a_row.get() + 1);
                    self.last.replace(why);
                }
                answer => {
                    self.in_a_row.set(0);
                    return answer.map_err(|error| error.to_string());
                }
            }
        }
        Err(self.last.borrow().clone())
    }
}

struct RemoteStore {
    name: String,
    /// The address and access keys of the store, or `None` if the keys cannot be decrypted.
    access: Option<RemoteAccess>,
    failures: Failures,
}

pub(super) struct Reach<'a> {
    env: &'a Env,
    deployment: DeploymentId,
    client: Option<Arc<dyn Remotes>>,
    stores: BTreeMap<RemoteId, RemoteStore>,
    service: Option<ServiceKeys>,
    service_failures: Failures,
    /// The identity records, which include the encrypted keys of the key service.
    records: BTreeMap<String, Bytes>,
}

impl<'a> Reach<'a> {
    pub(super) fn new(
        env: &'a Env,
        deployment: DeploymentId,
        root: &SalvagedRoot,
        outside: Outside,
    ) -> Reach<'a> {
        let records: BTreeMap<String, Bytes> =
            root.identities.iter().map(|(name, record)| (name.clone(), record.value.clone())).collect();
        let mut stores = BTreeMap::new();
        for record in RemoteRecord::all(&records.clone().into_iter().collect()) {
            let keys = root.decrypt_secret(&record.secret_name(), &record.sealed_keys);
            let access = keys.map(|keys| RemoteAccess { address: record.address.clone(), keys });
            let kind = if record.is_tier { "the tier" } else { "the former server of" };
            let name = format!("{kind} {}", record.name);
            stores.insert(record.id, RemoteStore { name, access, failures: Failures::default() });
        }
        Reach {
            env,
            deployment,
            client: outside.remotes,
            stores,
            service: outside.key_service.map(ServiceKeys::new),
            service_failures: Failures::default(),
            records,
        }
    }

    /// Returns the key that the key service holds for objects with this encryption scheme, or `None` if it
    /// holds no such key.
    pub(super) async fn service_key(
        &self,
        scheme: &EncryptionScheme,
    ) -> Result<Option<DeploymentKey>, ObjectError> {
        let EncryptionScheme::Kms { key_id, .. } = scheme else { return Ok(None) };
        let Some((name, record)) = service_key_record(key_id) else { return Ok(None) };
        let Some(sealed) = self.records.get(&record) else { return Ok(None) };
        let lost = |why: &str| ObjectError::Internal(format!("a key service has its key {name}: {why}"));
        let service = self.service.as_ref();
        let service =
            service.ok_or_else(|| lost("use --config to name the configuration file that has [kms]"))?;
        if let Some(key) = service.known(self.env, name) {
            return Ok(Some(key));
        }
        let open = async || {
            service.open(self.env, name, sealed.clone()).await.map_err(|error| match error {
                KeyServiceError::Refused(why) => ObjectError::KeyRefused(why),
                KeyServiceError::Unavailable(why) => ObjectError::Unavailable(why),
            })
        };
        self.service_failures.repeat(open).await.map(Some).map_err(|why| lost(&why))
    }

    /// Sends a read request to a remote store, and checks that the reply has `len` bytes.
    async fn read(&self, remote: RemoteId, request: RemoteRequest, len: u64) -> Result<Bytes, ObjectError> {
        let Some((store, client)) = self.stores.get(&remote).zip(self.client.as_ref()) else {
            return Err(ObjectError::Internal("its body is in a remote store whose address is lost".into()));
        };
        let lost = |why: &str| ObjectError::Internal(format!("its body is in {}: {why}", store.name));
        let access = store.access.as_ref();
        let access = access
            .ok_or_else(|| lost("the keys cannot be decrypted; name the cluster file with --cluster"))?;
        let ask = async || {
            let send = |answer| client.send(remote, access.clone(), request.clone(), answer);
            match self.env.called_back(times::REMOTE_TIMEOUT, send).await {
                None => Err(ObjectError::Unavailable("it does not answer".into())),
                Some(Ok(RemoteReply::Refused { meaning, .. })) => Err(meaning),
                Some(reply) => reply,
            }
        };
        match store.failures.repeat(ask).await {
            Ok(RemoteReply::Bytes(bytes)) if bytes.len() as u64 == len => Ok(bytes),
            Ok(_) => Err(lost("it sent a different number of bytes than was asked for")),
            Err(why) => Err(lost(&why)),
        }
    }
}

/// The stored bytes of one part of a remote body.
pub(super) struct RemoteExtent<'a> {
    pub(super) reach: &'a Reach<'a>,
    pub(super) remote: RemoteId,
    /// The id of the remote body.
    pub(super) id: ObjectId,
    pub(super) body: &'a RemoteBody,
    /// The offset of the part within the stored bytes of `body`.
    pub(super) start: u64,
}

impl RemoteExtent<'_> {
    /// Reads the beginning of a range of the part, at most `WINDOW_BYTES`, and removes the tier's own
    /// encryption.
    pub(super) async fn start_of(&self, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let window = self.start + range.start..self.start + range.end.min(range.start + WINDOW_BYTES);
        match &self.body.form {
            RemoteForm::Native { key, version, token, .. } => {
                let len = window.end - window.start;
                let request = RemoteRequest::Read {
                    key: key.clone(),
                    version: version.clone(),
                    token: Some(token.clone()),
                    range: window,
                };
                self.reach.read(self.remote, request, len).await
            }
            RemoteForm::Encrypted(key) => {
                let stored = self.body.tier_bytes();
                let pieces = Pieces { extent: self, left: packages::stored_range(&window, stored) };
                let mut stream = DecryptingStream::new(PartKey::of_tier(key), pieces, window, stored);
                let mut bytes = Vec::new();
                while let Some(block) = stream.next().await? {
                    bytes.extend_from_slice(&block);
                }
                if bytes.is_empty() {
                    return Err(ObjectError::Internal("its body in a tier is too short".into()));
                }
                Ok(bytes.into())
            }
        }
    }
}

/// Streams a range of the encrypted bytes of a body from its pieces in a tier.
struct Pieces<'a> {
    extent: &'a RemoteExtent<'a>,
    left: Range<u64>,
}

impl BlockStream for Pieces<'_> {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        if self.left.is_empty() {
            return Ok(None);
        }
        let RemoteExtent { reach, remote, id, .. } = *self.extent;
        let key = piece_key(reach.deployment, id, self.left.start / PIECE_BYTES);
        let start = self.left.start % PIECE_BYTES;
        let len = (self.left.end - self.left.start).min(PIECE_BYTES - start).min(WINDOW_BYTES);
        self.left.start += len;
        let request = RemoteRequest::Read { key, version: None, token: None, range: start..start + len };
        Ok(Some(BodyBlock::Inline(reach.read(remote, request, len).await?)))
    }
}
