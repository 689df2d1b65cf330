//! The threads that read MinIO's files for the cores. Their queues are bounded by the engine's memory for remote stores.

use super::answers::answer;
use super::{Volume, bucket_at};
use buckets_engine::api::{
    ObjectError, RemoteAccess, RemoteAnswer, RemoteId, RemoteRequest, Remotes, SourceVolume,
};
use buckets_env::panics::contain;
use futures::FutureExt;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::{io, thread};

const READ_THREADS: usize = 8;
/// Listings have their own, because a large folder takes seconds.
const LIST_THREADS: usize = 4;

struct Task {
    bucket: String,
    request: RemoteRequest,
    reply: RemoteAnswer,
}

#[derive(Debug)]
struct Readers {
    volume: Arc<Volume>,
    reads: mpsc::Sender<Task>,
    listings: mpsc::Sender<Task>,
    others: Arc<dyn Remotes>,
}

/// Reaches the buckets on the volume, if there is one, and all other stores with `others`.
pub(crate) fn with_volume(
    others: Arc<dyn Remotes>,
    volume: Option<&Arc<Volume>>,
) -> io::Result<Arc<dyn Remotes>> {
    let Some(volume) = volume else { return Ok(others) };
    let reads = start_threads(volume, READ_THREADS)?;
    let listings = start_threads(volume, LIST_THREADS)?;
    Ok(Arc::new(Readers { volume: volume.clone(), reads, listings, others }))
}

fn start_threads(volume: &Arc<Volume>, count: usize) -> io::Result<mpsc::Sender<Task>> {
    let (sender, queue) = mpsc::channel::<Task>();
    let queue = Arc::new(Mutex::new(queue));
    for _ in 0..count {
        let volume = volume.clone();
        let queue = queue.clone();
        let next = move || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
        let work = move || std::iter::from_fn(next).for_each(|task| serve(&volume, task));
        thread::Builder::new().name("minio-volume".to_owned()).spawn(work)?;
    }
    Ok(sender)
}

fn serve(volume: &Volume, Task { bucket, request, reply }: Task) {
    // The files may have any content.
    reply(match contain(async { answer(volume, &bucket, request) }).now_or_never() {
        Some(Ok(result)) => result,
        Some(Err(panic)) => {
            tracing::error!(location = panic.location, "reading MinIO's files panicked: this is a bug");
            Err(ObjectError::Unavailable("the request has failed because of a bug".to_owned()))
        }
        None => unreachable!("nothing is awaited"),
    });
}

impl Remotes for Readers {
    fn send(&self, remote: RemoteId, access: RemoteAccess, request: RemoteRequest, reply: RemoteAnswer) {
        let Some(bucket) = bucket_at(&access.address) else {
            return self.others.send(remote, access, request, reply);
        };
        let queue = match &request {
            RemoteRequest::List(listing) if !listing.is_one_key => &self.listings,
            _ => &self.reads,
        };
        // The threads run as long as their sender exists.
        let _ = queue.send(Task { bucket, request, reply });
    }

    fn is_s3(&self, address: &str) -> bool {
        self.others.is_s3(address)
    }

    fn erase(&self, tier: RemoteId, access: RemoteAccess, key: String, reply: RemoteAnswer) {
        self.others.erase(tier, access, key, reply);
    }

    fn unfreed_space(&self, tier: RemoteId, access: RemoteAccess, folder: String) -> Option<String> {
        self.others.unfreed_space(tier, access, folder)
    }

    fn volume(&self) -> Option<&dyn SourceVolume> {
        Some(&*self.volume)
    }
}
