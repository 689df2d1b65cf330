//! Sends the versions and removals of a key to another site.

use super::channel::{Channel, SMALL_BYTES_MAX};
use super::group::Site;
use super::message::{AboutKey, AccessStamps, Failure, Message, NamedBucket};
use super::{bucket_access, identity_push, traffic};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_engine::api::BucketInfo;
use buckets_engine::object::sites::{SiteEntry, SiteVersion};
use futures::{StreamExt, TryStreamExt, stream};

/// Maximum number of a key's versions and removals that one message asks about.
const ENTRIES_AT_ONCE: usize = 10_000;
/// Maximum number of a version's parts that are sent concurrently.
const PARTS_AT_ONCE: usize = 4;
/// Maximum number of rounds in which missing parts are sent. The other site may have removed some parts
/// between two rounds.
const ROUNDS_MAX: usize = 3;

/// Sends the versions and removals of one key to one site. `all` and `entry` return the number of body bytes
/// that they have sent.
pub(super) struct Sender<'a> {
    pub(super) channel: &'a Channel<'a>,
    pub(super) site: &'a Site,
    pub(super) named: &'a NamedBucket,
    pub(super) bucket: &'a BucketInfo,
    pub(super) key: &'a str,
}

impl Sender<'_> {
    fn message(&self, about: AboutKey, access: &AccessStamps) -> Message {
        Message::Key { bucket: self.named.clone(), key: self.key.to_owned(), about, access: access.clone() }
    }

    /// Pushes the identity changes, and returns the stamps of the bucket's access settings. The push and the
    /// stamps cover everything that was acknowledged before this call, so call this after reading the entry
    /// to be sent.
    async fn send_access(&self) -> Result<AccessStamps, Failure> {
        let shared = self.channel.shared;
        // Refresh the root state, because this node may have missed a change that another node has
        // acknowledged.
        shared.store.check_may_be_site().await?;
        identity_push::push(self.channel, self.site).await?;
        bucket_access::stamps(shared, &self.bucket.name, self.bucket.id).await
    }

    /// Fails unless the other site has merged the bucket and its access settings, or has removed the bucket.
    pub(super) async fn check_bucket(&self) -> Result<(), Failure> {
        let message = self.message(AboutKey::Entries(Vec::new()), &self.send_access().await?);
        self.channel.ask::<Option<Vec<(u64, bool)>>>(&message).await.map(drop)
    }

    async fn read(&self, place: u64) -> Result<Option<SiteEntry>, Failure> {
        Ok(self.channel.shared.store.entry(self.bucket, self.key, place).await?)
    }

    /// Sends all versions and removals that the other site is missing, starting at the sequence number
    /// `from`. `is_new` means that the other site is known to have no version of the key. The newest entry is
    /// sent first, so that the other site's clients see no older version in the meantime.
    pub(super) async fn all(&self, from: u64, is_new: bool) -> Result<u64, Failure> {
        let mut entries = self.channel.shared.store.entries(self.bucket, self.key).await?;
        entries.retain(|(place, _)| *place >= from);
        let mut bytes = 0;
        let mut lasting = None;
        for some in entries.rchunks(ENTRIES_AT_ONCE) {
            let differing: Option<Vec<(u64, bool)>> = if is_new {
                Some(some.iter().map(|(place, _)| (*place, true)).collect())
            } else {
                self.channel
                    .ask(&self.message(AboutKey::Entries(some.to_vec()), &AccessStamps::new()))
                    .await?
            };
            for (place, is_missing) in differing.unwrap_or_default().into_iter().rev() {
                match self.entry(place, is_missing).await {
                    Err(failure) if failure.is_lasting => lasting = Some(failure),
                    sent => bytes += sent?,
                }
            }
        }
        lasting.map_or(Ok(bytes), Err)
    }

    /// Sends the version or removal with the sequence number `place`. `is_missing` means that the other site
    /// probably needs the body.
    pub(super) async fn entry(&self, place: u64, is_missing: bool) -> Result<u64, Failure> {
        let Some(entry) = self.read(place).await? else { return Ok(0) };
        // Access changes are sent before a removal too, because a removal can make an older version current.
        let access = &self.send_access().await?;
        let (version, mut reader) = match entry {
            SiteEntry::Removed(removed) => {
                return self
                    .channel
                    .ask::<()>(&self.message(AboutKey::Removed(removed), access))
                    .await
                    .map(|()| 0);
            }
            SiteEntry::Version(version, reader) => (version, reader),
        };
        let described = STANDARD.encode(version.encode());
        let size = version.size();
        let mut bytes = 0;
        for round in 0..=ROUNDS_MAX {
            let is_small = is_missing && size <= SMALL_BYTES_MAX && !version.has_parts() && reader.is_some();
            let lacking: Option<Vec<u16>> = if is_small {
                Some(vec![1])
            } else {
                self.channel.ask(&self.message(AboutKey::Version(described.clone()), access)).await?
            };
            let lacking = lacking.unwrap_or_default();
            let Some((first, others)) = lacking.split_first() else {
                self.channel.shared.counters().replicated_total.add(1);
                return Ok(bytes);
            };
            if let Some(reader) = reader.take()
                && !version.has_parts()
            {
                self.channel
                    .send::<()>(&self.message(AboutKey::Whole(described), access), reader.read(0..size), size)
                    .await?;
                self.channel.shared.counters().replicated_total.add(1);
                traffic::count_sent(&self.channel.shared.store, self.site, 1, size);
                return Ok(size);
            }
            if round < ROUNDS_MAX {
                // Send the first part alone, because it determines the key that encrypts all parts.
                let Some(sent) = self.part(place, &version, *first, access).await? else {
                    self.abandon(described).await;
                    return Ok(bytes);
                };
                let others = stream::iter(others)
                    .map(|number| self.part(place, &version, *number, access))
                    .buffer_unordered(PARTS_AT_ONCE);
                let Some(all) = others
                    .try_fold(Some(sent), async |sum, sent| Ok(sum.zip(sent).map(|(sum, sent)| sum + sent)))
                    .await?
                else {
                    self.abandon(described).await;
                    return Ok(bytes);
                };
                bytes += all;
            }
        }
        Err("it does not keep the parts of the object".into())
    }

    /// Tells the other site to free the parts of a version that no longer exists locally. If the request
    /// fails, the parts expire at that site.
    async fn abandon(&self, described: String) {
        self.channel.ask::<()>(&self.message(AboutKey::Abandon(described), &AccessStamps::new())).await.ok();
    }

    /// Sends one part of a version, and returns its size. Returns `None` if the version no longer exists
    /// locally.
    async fn part(
        &self,
        place: u64,
        version: &SiteVersion,
        number: u16,
        access: &AccessStamps,
    ) -> Result<Option<u64>, Failure> {
        let Some(SiteEntry::Version(now, Some(reader))) = self.read(place).await? else { return Ok(None) };
        let lacking_part = if now.size() == version.size() { version.part(number) } else { None };
        let (range, part) = lacking_part.ok_or("it asks for a part that the object does not have")?;
        let message = self.message(AboutKey::Part { number, part: STANDARD.encode(part.encode()) }, access);
        let size = part.size();
        self.channel.send::<()>(&message, reader.read(range), size).await?;
        traffic::count_sent(&self.channel.shared.store, self.site, number, size);
        Ok(Some(size))
    }
}
