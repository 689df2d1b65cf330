//! The clients of remote stores: S3, Azure Blob Storage and Google Cloud Storage.
//!
//! What must hold:
//! - No core waits for a store, and each store has its own limits. A store that hangs therefore delays only
//!   its own requests.
//! - Errors are shown to clients of Buckets, so no error contains a URL, a secret, or message text from the
//!   store.

mod azure;
mod azure_signing;
mod blobs;
mod checksums;
mod credentials_file;
mod encoding;
mod failure;
mod google;
mod google_credentials;
mod google_federation;
mod listing;
mod s3;
mod s3_headers;
mod tier_versions;
mod transport;
mod unfreed_space;

use crate::{IntegrationsError, start_pool};
use azure::Azure;
use buckets_admin_api::{RemoteKeys, RemoteLocation, RemoteService};
use buckets_engine::api::{
    ObjectError, RemoteAccess, RemoteAnswer, RemoteId, RemoteReply, RemoteRequest, RemoteWrite, Remotes,
};
use failure::Failure;
use google::Google;
use s3::S3;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};
use unfreed_space::UnfreedSpace;

/// Maximum number of concurrent requests from a node to one store, not counting streamed uploads. Each
/// request uses its own connection.
const REQUESTS_MAX: usize = 128;
/// How long a request waits for a free slot when `REQUESTS_MAX` requests to the store are already in
/// progress.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);
/// A client that has been unused for this long is dropped the next time a client is created, because its
/// store may have been removed.
const UNUSED_AFTER: Duration = Duration::from_secs(600);

/// Sends the requests to all remote stores from a dedicated thread pool.
#[derive(Debug)]
pub struct RemoteClients {
    runtime: Handle,
    clients: Arc<Clients>,
    unfreed: Arc<UnfreedSpace>,
}

/// The client of each remote store, with the time of its last request.
#[derive(Debug, Default)]
struct Clients(Mutex<HashMap<RemoteId, (Arc<Client>, Instant)>>);

struct Client {
    access: RemoteAccess,
    prefix: String,
    service: Service,
    turns: Semaphore,
}

enum Service {
    S3(S3),
    Azure(Azure),
    Google(Google),
}

impl RemoteClients {
    /// Starts the threads.
    pub fn start() -> Result<RemoteClients, IntegrationsError> {
        Ok(RemoteClients {
            runtime: start_pool("remote-stores")?,
            clients: Arc::default(),
            unfreed: Arc::default(),
        })
    }

    /// Runs `work` on the thread pool, and calls `answer` with its result.
    fn spawn(
        &self,
        answer: RemoteAnswer,
        work: impl Future<Output = Result<RemoteReply, Failure>> + Send + 'static,
    ) {
        let work = Box::pin(work);
        self.runtime.spawn(async move {
            // `work` parses whatever a remote store sends, so a panic is caught and turned into an error.
            answer(match buckets_env::panics::contain(work).await {
                Ok(reply) => reply.or_else(Failure::into_reply),
                Err(panic) => {
                    // The panic message is not logged, because a library's message may quote the store's
                    // credentials.
                    tracing::error!(
                        location = panic.location,
                        "a request to a remote store panicked: this is a bug"
                    );
                    Err(ObjectError::Unavailable("the request has failed because of a bug".to_owned()))
                }
            });
        });
    }
}

impl Remotes for RemoteClients {
    fn send(&self, remote: RemoteId, access: RemoteAccess, request: RemoteRequest, answer: RemoteAnswer) {
        let clients = self.clients.clone();
        self.spawn(answer, async move { clients.for_remote(remote, access)?.send(request).await });
    }

    fn is_s3(&self, address: &str) -> bool {
        RemoteLocation::from_address(address).is_some_and(|location| location.service == RemoteService::S3)
    }

    fn may_have_false_etag(&self, address: &str, etag: &[u8], modified_unix_ms: u64) -> bool {
        RemoteLocation::source_in(address)
            .false_etags
            .is_some_and(|kinds| kinds.include(etag, modified_unix_ms))
    }

    fn erase(&self, tier: RemoteId, access: RemoteAccess, key: String, answer: RemoteAnswer) {
        let clients = self.clients.clone();
        let unfreed = self.unfreed.clone();
        self.spawn(answer, async move {
            unfreed.note_deletion(tier, clients.for_remote(tier, access)?.erase(&key).await?);
            Ok(RemoteReply::Done)
        });
    }

    fn unfreed_space(&self, tier: RemoteId, access: RemoteAccess, folder: String) -> Option<String> {
        if let Some(began) = self.unfreed.begin_sample(tier) {
            let clients = self.clients.clone();
            let unfreed = self.unfreed.clone();
            // If the sampling fails, the previous findings are kept.
            self.spawn(Box::new(drop), async move {
                unfreed.note_sample(tier, began, clients.for_remote(tier, access)?.sample(&folder).await?);
                Ok(RemoteReply::Done)
            });
        }
        self.unfreed.describe(tier)
    }
}

impl Clients {
    fn for_remote(&self, remote: RemoteId, access: RemoteAccess) -> Result<Arc<Client>, Failure> {
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((client, used)) = clients.get_mut(&remote).filter(|(client, _)| client.access == access) {
            *used = Instant::now();
            return Ok(client.clone());
        }
        clients.retain(|_, (_, used)| used.elapsed() < UNUSED_AFTER);
        let client = Arc::new(Client::new(remote, access)?);
        clients.insert(remote, (client.clone(), Instant::now()));
        Ok(client)
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.access.fmt(f)
    }
}

impl Client {
    fn new(remote: RemoteId, access: RemoteAccess) -> Result<Client, Failure> {
        let read = RemoteLocation::from_address(&access.address).zip(RemoteKeys::from_text(&access.keys));
        let (location, keys) =
            read.ok_or(Failure::unavailable("this version cannot read its address or its keys"))?;
        let service = match location.service {
            RemoteService::S3 => {
                Service::S3(S3::new(remote, &location, RemoteLocation::source_in(&access.address), keys)?)
            }
            RemoteService::Azure => Service::Azure(Azure::new(&location, keys)?),
            RemoteService::Gcs => Service::Google(Google::new(&location, keys)?),
            RemoteService::Volume => {
                return Err(Failure::unavailable("MinIO's files are not in the folders of this node"));
            }
        };
        Ok(Client { access, prefix: location.prefix, service, turns: Semaphore::new(REQUESTS_MAX) })
    }

    async fn turn(&self) -> Result<SemaphorePermit<'_>, Failure> {
        let turn = tokio::time::timeout(TURN_TIMEOUT, self.turns.acquire()).await;
        turn.ok().and_then(Result::ok).ok_or_else(|| Failure::unavailable("too many requests wait for it"))
    }

    async fn send(&self, mut request: RemoteRequest) -> Result<RemoteReply, Failure> {
        // Streamed uploads take no request slot. They last as long as their body takes to arrive, so slow
        // clients could otherwise occupy all slots.
        let _turn = if request.is_streamed() { None } else { Some(self.turn().await?) };
        match &mut request {
            RemoteRequest::Describe { key, .. }
            | RemoteRequest::Read { key, .. }
            | RemoteRequest::S3(RemoteWrite { key, .. }, _)
            | RemoteRequest::Write(RemoteWrite { key, .. }, _)
            | RemoteRequest::BeginUpload(RemoteWrite { key, .. })
            | RemoteRequest::WritePart { key, .. }
            | RemoteRequest::CompleteUpload(RemoteWrite { key, .. }, ..)
            | RemoteRequest::AbortUpload { key, .. }
            | RemoteRequest::Delete(key) => {
                // With an empty key, the request would address the bucket itself.
                if key.is_empty() {
                    return Err(Failure::unsupported("empty keys"));
                }
                key.insert_str(0, &self.prefix);
            }
            RemoteRequest::List(listing) => {
                listing.prefix.insert_str(0, &self.prefix);
                // The listing always starts after the store's prefix. The prefix itself may be the key of a
                // folder marker object, which would be listed as an empty key.
                let after = format!("{}{}", self.prefix, listing.after.take().unwrap_or_default());
                listing.after = Some(after).filter(|after| !after.is_empty());
            }
        }
        let is_removal = matches!(request, RemoteRequest::Delete(_) | RemoteRequest::AbortUpload { .. });
        let reply = match &self.service {
            Service::S3(s3) => s3.send(request).await,
            Service::Azure(azure) => azure.send(request).await,
            Service::Google(google) => google.send(request).await,
        };
        match reply {
            Ok(RemoteReply::Page(mut entries, has_more)) => {
                for entry in &mut entries {
                    entry.text.drain(..self.prefix.len());
                }
                Ok(RemoteReply::Page(entries, has_more))
            }
            Err(failure) if is_removal && failure.is_missing() => Ok(RemoteReply::Done),
            reply => reply,
        }
    }
}
