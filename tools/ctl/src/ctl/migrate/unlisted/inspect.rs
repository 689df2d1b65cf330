//! Asks a running MinIO for the files on its drives, with the admin request `inspect-data`.

use super::super::Migration;
use super::super::drive_reader::unreadable;
use buckets_client::{AdminClient, AdminClientError, BodyBlocks, S3Connection, S3Request};
use buckets_minio_drives::{MetadataFile, RemoteDrives};
use std::io::{self, Cursor, Read};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// MinIO expands a glob on one drive after the other, and sends nothing while nothing matches.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(30);

pub(super) struct Inspector<'a> {
    migration: &'a Migration<'a>,
    client: AdminClient,
    bucket: &'a str,
}

/// The body of a response, as a reader.
struct Body<'c> {
    connection: S3Connection<'c>,
    block: Cursor<Vec<u8>>,
    is_at_end: bool,
    /// The error of the connection, after which the request may be repeated.
    failure: Option<AdminClientError>,
}

impl<'a> Inspector<'a> {
    pub(super) fn new(migration: &'a Migration<'a>, client: &AdminClient, bucket: &'a str) -> Inspector<'a> {
        Inspector { migration, client: client.clone().with_answer_timeout(ANSWER_TIMEOUT), bucket }
    }

    /// Returns MinIO's drives. Fails if one of them is offline.
    pub(super) fn drives(&self) -> Result<RemoteDrives, AdminClientError> {
        self.request(RemoteDrives::FORMATS, |body| RemoteDrives::read(body))
    }

    /// Calls `found` with the metadata files of all keys below the objects that `glob` matches.
    ///
    /// Each level of folders takes two requests. The first fetches the metadata at that level. The second asks
    /// whether anything lies two levels deeper, where the parts of the objects above cannot be.
    pub(super) fn keys_below(
        &self,
        drives: &RemoteDrives,
        glob: &str,
        mut found: impl FnMut(String, MetadataFile),
    ) -> Result<(), AdminClientError> {
        let bucket = self.bucket;
        let mut level = glob.to_owned();
        loop {
            level.push_str("*/");
            let metadata = format!("{level}{}", RemoteDrives::METADATA_GLOB);
            self.request((bucket, &metadata), |body| drives.read_metadata(bucket, body, &mut found))?;
            if !self.request((bucket, &format!("{level}*/*")), |body| drives.has_match(bucket, body))? {
                return Ok(());
            }
        }
    }

    fn request<T>(
        &self,
        (volume, glob): (&str, &str),
        mut read: impl FnMut(&mut Body<'_>) -> io::Result<T>,
    ) -> Result<T, AdminClientError> {
        let query = [("file", glob), ("volume", volume)];
        let path = "/minio/admin/v3/inspect-data";
        self.migration.retry(|| {
            if self.migration.is_stopped() {
                return Err(unreadable("interrupted"));
            }
            self.migration.search.requests.fetch_add(1, Ordering::Relaxed);
            let mut connection = S3Connection::new(&self.client);
            connection.begin(&S3Request { method: "GET", path, query: &query, ..S3Request::default() })?;
            let mut body = Body { connection, block: Cursor::default(), is_at_end: false, failure: None };
            read(&mut body).map_err(|error| body.failure.unwrap_or_else(|| unreadable(error)))
        })
    }
}

impl Read for Body<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64 && !self.is_at_end {
            match self.connection.next_block() {
                Ok(block) => (self.block, self.is_at_end) = (Cursor::new(block.to_vec()), block.is_empty()),
                Err(error) => {
                    self.failure = Some(error);
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
        }
        self.block.read(buffer)
    }
}
