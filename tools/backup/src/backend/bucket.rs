//! A repository in a bucket of any S3 store. It needs only GET, PUT, DELETE and ListObjectsV2.

use super::lease::Lease;
use super::objects::Objects;
use super::{Access, DeletedData, Files, restic_lock};
use crate::locked;
use buckets_client::AdminClient;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

/// Short reads fetch and cache a window of this size, because folders and small bodies are read in about the
/// order in which they were written.
const WINDOW_BYTES: u64 = 1 << 20;
const WINDOWS_MAX: usize = 32;
const SHORT_READ_BYTES_MAX: usize = 128 << 10;

pub struct BucketTarget {
    objects: Arc<Objects>,
    lease: Mutex<Option<Lease>>,
    /// Cached read windows as (path, offset, bytes), the most recently used first.
    windows: Mutex<VecDeque<(String, u64, Bytes)>>,
}

impl BucketTarget {
    /// Creates a target in `bucket`. `folder` is empty, or a path in the bucket without leading or trailing
    /// slashes.
    pub fn new(client: &'static AdminClient, bucket: &str, folder: &str) -> BucketTarget {
        let objects = Objects::new(client, bucket, folder);
        BucketTarget { objects: Arc::new(objects), lease: Mutex::default(), windows: Mutex::default() }
    }

    fn check_lease(&self, path: &str) -> Result<(), String> {
        // Restic's lock files can be written without a lease, because readers store such a lock but hold no
        // lease.
        if path.starts_with(restic_lock::FOLDER) {
            return Ok(());
        }
        locked(&self.lease).as_ref().map_or_else(|| Err("the backup is not locked".to_owned()), Lease::check)
    }

    fn window(&self, path: &str, start: u64) -> Result<Bytes, String> {
        let known = {
            let mut windows = locked(&self.windows);
            let at = windows.iter().position(|window| (window.0.as_str(), window.1) == (path, start));
            at.and_then(|at| windows.remove(at))
        };
        let bytes = match known {
            Some((.., bytes)) => bytes,
            None => self.objects.get_range(path, start, WINDOW_BYTES)?,
        };
        let mut windows = locked(&self.windows);
        windows.push_front((path.to_owned(), start, bytes.clone()));
        windows.truncate(WINDOWS_MAX);
        Ok(bytes)
    }
}

impl Files for BucketTarget {
    fn name(&self) -> String {
        self.objects.name()
    }

    /// Takes a lease for writers. Readers take no lease, so that they need no write permission.
    fn lock(&self, access: Access) -> Result<(), String> {
        if matches!(access, Access::Write | Access::Create) {
            *locked(&self.lease) = Some(Lease::take(self.objects.clone())?);
        }
        Ok(())
    }

    fn size(&self, path: &str) -> Result<Option<u64>, String> {
        // A listing is used because, unlike HEAD, it distinguishes a missing bucket or wrong credentials from
        // a missing object.
        let key = format!("{}{path}", self.objects.prefix);
        let page = self.objects.list_page(&key, None, "1")?;
        Ok(page.contents.into_iter().find(|object| object.key == key).map(|object| object.size))
    }

    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>, String> {
        Ok(self
            .objects
            .list(folder)?
            .into_iter()
            .map(|object| (object.name().to_owned(), object.size))
            .collect())
    }

    fn read(&self, path: &str, bytes_max: u64) -> Result<Bytes, String> {
        self.objects.get(path, bytes_max)
    }

    fn read_range(&self, path: &str, offset: u64, length: usize) -> Result<Bytes, String> {
        let within = (offset % WINDOW_BYTES) as usize;
        let (bytes, from) = if length <= SHORT_READ_BYTES_MAX && (within + length) as u64 <= WINDOW_BYTES {
            (self.window(path, offset - within as u64)?, within)
        } else {
            (self.objects.get_range(path, offset, length as u64)?, 0)
        };
        if bytes.len() < from + length {
            return Err(format!("{}/{path} is cut short", self.name()));
        }
        Ok(bytes.slice(from..from + length))
    }

    fn write(&self, path: &str, content: &[Bytes]) -> Result<(), String> {
        self.check_lease(path)?;
        self.objects.put(path, &content.concat())
    }

    fn remove(&self, path: &str) -> Result<(), String> {
        self.check_lease(path)?;
        self.objects.delete(path)
    }

    fn may_remove(&self, unused_path: &str) -> Result<bool, String> {
        self.objects.may_delete(unused_path)
    }

    fn deleted_data(&self) -> DeletedData {
        self.objects.deleted_data()
    }

    fn own_object(&self) -> Option<(String, String)> {
        let key = format!("{}{}", self.objects.prefix, locked(&self.lease).as_ref()?.path());
        Some((self.objects.bucket.clone(), key))
    }
}
