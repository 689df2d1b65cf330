//! The threads that read MinIO's files for the cores. Their queues need no size limit, because the engine
//! waits for each answer.

use super::answers::{answer, plan_copy};
use super::{Volume, bucket_at};
use buckets_engine::api::{
    CopyFormAnswer, ObjectError, RemoteAccess, RemoteAnswer, RemoteEntry, RemoteId, RemoteRequest, Remotes,
    SourceVolume,
};
use buckets_env::panics::contain;
use buckets_env::real::pool_threads;
use futures::FutureExt;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::{io, thread};

const READ_THREADS_MIN: usize = 8;
/// Listings have their own threads, because listing a large folder takes seconds.
const LIST_THREADS: usize = 4;
/// `plan_copy` requests have their own threads, because such a request may read a whole body.
const PLAN_THREADS: usize = 2;

type Task = Box<dyn FnOnce(&Volume) + Send>;

#[derive(Debug)]
struct Readers {
    volume: Arc<Volume>,
    reads: mpsc::Sender<Task>,
    listings: mpsc::Sender<Task>,
    plans: mpsc::Sender<Task>,
    others: Arc<dyn Remotes>,
}

/// Returns a `Remotes` that serves the buckets on `volume` itself, and forwards requests for all other stores
/// to `others`. Returns `others` if there is no volume.
pub(crate) fn with_volume(
    others: Arc<dyn Remotes>,
    volume: Option<&Arc<Volume>>,
) -> io::Result<Arc<dyn Remotes>> {
    let Some(volume) = volume else { return Ok(others) };
    let reads = start_threads(volume, READ_THREADS_MIN.max(pool_threads()))?;
    let listings = start_threads(volume, LIST_THREADS)?;
    let plans = start_threads(volume, PLAN_THREADS)?;
    Ok(Arc::new(Readers { volume: volume.clone(), reads, listings, plans, others }))
}

fn start_threads(volume: &Arc<Volume>, count: usize) -> io::Result<mpsc::Sender<Task>> {
    let (sender, queue) = mpsc::channel::<Task>();
    let queue = Arc::new(Mutex::new(queue));
    for _ in 0..count {
        let volume = volume.clone();
        let queue = queue.clone();
        let next = move || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
        let work = move || std::iter::from_fn(next).for_each(|task| task(&volume));
        thread::Builder::new().name("minio-volume".to_owned()).spawn(work)?;
    }
    Ok(sender)
}

fn enqueue(queue: &mpsc::Sender<Task>, task: impl FnOnce(&Volume) + Send + 'static) {
    // Sending cannot fail, because the threads run as long as the sender exists.
    let _ = queue.send(Box::new(task));
}

/// Runs `read` and turns a panic into an error, because MinIO's files may have arbitrary content.
fn contained<T>(read: impl FnOnce() -> Result<T, ObjectError>) -> Result<T, ObjectError> {
    match contain(async { read() }).now_or_never() {
        Some(Ok(result)) => result,
        Some(Err(panic)) => {
            tracing::error!(location = panic.location, "reading MinIO's files panicked: this is a bug");
            Err(ObjectError::Unavailable("the request has failed because of a bug".to_owned()))
        }
        None => unreachable!("nothing is awaited"),
    }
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
        enqueue(queue, move |volume| reply(contained(|| answer(volume, &bucket, request))));
    }

    fn note_taken_over(&self, address: &str, keys: Vec<RemoteEntry>, done: Box<dyn FnOnce(()) + Send>) {
        let Some(bucket) = bucket_at(address) else {
            return self.others.note_taken_over(address, keys, done);
        };
        enqueue(&self.reads, move |volume| {
            volume.receipts.note_committed(&bucket, &keys);
            done(());
        });
    }

    fn plan_copy(&self, address: &str, key: String, version: Option<String>, reply: CopyFormAnswer) {
        let Some(bucket) = bucket_at(address) else {
            return self.others.plan_copy(address, key, version, reply);
        };
        enqueue(&self.plans, move |volume| {
            reply(contained(|| plan_copy(volume, &bucket, &key, version.as_deref())))
        });
    }

    fn is_s3(&self, address: &str) -> bool {
        self.others.is_s3(address)
    }

    fn may_have_false_etag(&self, address: &str, etag: &[u8], modified_unix_ms: u64) -> bool {
        self.others.may_have_false_etag(address, etag, modified_unix_ms)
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
