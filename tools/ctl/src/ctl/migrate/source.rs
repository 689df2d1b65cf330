//! The source of a migration: either a server, or MinIO's drives, which are presented as MinIO would serve
//! them.

use super::drive_reader::{DriveReader, unreadable};
use crate::ctl::CtlError;
use crate::ctl::configuration::{
    Existing, Outcome, SourceBucket, copy_stored_users, copy_users, source_buckets, stored_buckets,
};
use crate::ctl::copy_headers::tagging;
use crate::ctl::listing::Version;
use crate::ctl::target::variable;
use buckets_client::{AdminClient, AdminClientError, BodyBlocks, Response, S3Connection, S3Request};
use buckets_minio_drives::Drives;
use buckets_s3_core::protocol::s3::names::is_bucket_name;
use std::fmt::Display;
use std::ops::Range;

pub(super) enum Source {
    Server(Box<AdminClient>),
    Drives(Box<Drives>),
}

/// One thread's reader for the source. Paths have the form `/BUCKET/KEY`, escaped.
pub(super) enum Reader<'a> {
    Server(&'a AdminClient, Box<S3Connection<'a>>),
    /// Reads from MinIO's drives. It can only access the key that it loaded most recently.
    Drives(Box<DriveReader<'a>>),
}

impl Source {
    pub(super) fn reader(&self) -> Reader<'_> {
        match self {
            Source::Server(client) => Reader::Server(client, Box::new(S3Connection::new(client))),
            Source::Drives(drives) => Reader::Drives(Box::new(DriveReader::new(drives))),
        }
    }

    /// Returns the client for the source server. Fails if the source is a set of drives.
    pub(super) fn server(&self) -> Result<&AdminClient, AdminClientError> {
        match self {
            Source::Server(client) => Ok(client),
            Source::Drives(_) => Err(unreadable("this needs a source that is running")),
        }
    }

    /// Returns the buckets in `named`, or all buckets if `named` is empty. Calls `report` for buckets that
    /// cannot be read.
    pub(super) fn buckets(
        &self,
        named: Vec<String>,
        report: &dyn Fn(&str, &dyn Display),
    ) -> Result<Vec<SourceBucket>, CtlError> {
        let mut buckets = match self {
            Source::Server(client) => source_buckets(client, named, report)?,
            Source::Drives(drives) => stored_buckets(drives, named, report)?,
        };
        for SourceBucket { name, .. } in
            buckets.extract_if(.., |bucket| bucket.is_of_minio() && !is_bucket_name(&bucket.name))
        {
            let why = format!(
                "no bucket can have this name here; copy it from the drives of the stopped MinIO with \
                 `--bucket {name} --into NAME`, and name the other buckets with --bucket"
            );
            report(&name, &why);
        }
        Ok(buckets)
    }

    /// Returns whether each object is one file, as in a folder of plain files and in MinIO's FS mode.
    pub(super) fn has_files(&self) -> bool {
        matches!(self, Source::Drives(drives) if drives.has_files())
    }

    /// Returns whether the source is a folder of plain files, which have neither tags nor ETags.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self, Source::Drives(drives) if drives.plain_bucket().is_some())
    }

    pub(super) fn copy_users(
        &self,
        destination: &AdminClient,
        is_dry_run: bool,
    ) -> Result<Vec<Outcome>, CtlError> {
        let name = &self.store_name()?;
        match self {
            Source::Server(client) => copy_users(client, name, destination, is_dry_run),
            Source::Drives(drives) => {
                let root = variable("MINIO_ROOT_USER").unwrap_or_default();
                copy_stored_users(drives, name, &root, destination, Existing::Update, is_dry_run)
            }
        }
    }
}

impl Reader<'_> {
    /// Abandons the body that is being read.
    pub(super) fn close(&mut self) {
        match self {
            Reader::Server(_, connection) => connection.close(),
            Reader::Drives(drives) => drives.close(),
        }
    }

    /// Returns whether `version` is a file for which no ETag is known.
    pub(super) fn lacks_etag(&self, version: &Version) -> bool {
        matches!(self, Reader::Drives(drives) if drives.object(version).is_ok_and(|object| object.lacks_etag))
    }

    /// Fails unless the checksums on MinIO's drives confirm the body of `version` without its ETag.
    pub(super) fn check_stored_form(&self, version: &Version) -> Result<(), AdminClientError> {
        match self {
            Reader::Server(..) => Err(unreadable("a server does not show its checksums")),
            Reader::Drives(drives) => drives.object(version)?.check_without_etag().map_err(unreadable),
        }
    }

    /// Returns whether the key has a current object. Only `NoSuchKey` proves that it has none, because a
    /// missing bucket or a proxy can also cause status 404.
    pub(super) fn has_object(&mut self, path: &str) -> Result<bool, AdminClientError> {
        let connection = match self {
            Reader::Server(_, connection) => connection,
            Reader::Drives(drives) => return Ok(drives.has_object()),
        };
        let mut ask = |method| match connection.begin(&S3Request { method, path, ..S3Request::default() }) {
            // SeaweedFS responds with an empty ETag for a folder, which is not an object.
            Ok(found) => Ok(found.header("etag") != Some("\"\"")),
            Err(AdminClientError::Refused { status: 404, code, .. })
                if method == "HEAD" || code == "NoSuchKey" =>
            {
                Ok(false)
            }
            Err(error) => Err(error),
        };
        Ok(ask("HEAD")? || ask("GET")?)
    }

    /// Fetches the response headers of a version, without its body.
    pub(super) fn head(&mut self, path: &str, version: &Version) -> Result<Response, AdminClientError> {
        match self {
            Reader::Server(_, connection) => {
                let query = version.query();
                let head = S3Request { method: "HEAD", path, query: &query, ..S3Request::default() };
                connection.begin_as_stored(&head, version.size)
            }
            Reader::Drives(drives) => drives.head(version),
        }
    }

    /// Returns the size of part `number`, counting from 1, or `None` if the size is unknown.
    pub(super) fn part_bytes(
        &mut self,
        path: &str,
        version: &Version,
        number: u64,
    ) -> Result<Option<u64>, AdminClientError> {
        let connection = match self {
            Reader::Server(_, connection) => connection,
            Reader::Drives(drives) => {
                return Ok(drives.object(version)?.parts.get(number as usize - 1).copied());
            }
        };
        let mut query = version.query();
        let number = number.to_string();
        query.push(("partNumber", number.as_str()));
        let head = S3Request { method: "HEAD", path, query: &query, ..S3Request::default() };
        match connection.begin_as_stored(&head, None) {
            Ok(part) => Ok(part.header("content-range").and_then(range_bytes).or(Some(part.length))),
            Err(AdminClientError::Refused { status: 400 | 416 | 501, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Starts reading a version's body, and returns the response headers, including any checksum.
    pub(super) fn begin(&mut self, path: &str, version: &Version) -> Result<Response, AdminClientError> {
        match self {
            Reader::Server(_, connection) => {
                let query = version.query();
                let headers = [("x-amz-checksum-mode", "ENABLED")];
                let get = S3Request {
                    method: "GET",
                    path,
                    query: &query,
                    headers: &headers,
                    ..S3Request::default()
                };
                connection.begin_as_stored(&get, version.size)
            }
            Reader::Drives(drives) => {
                drives.begin(version, 0..version.size.unwrap_or_default())?;
                drives.head(version)
            }
        }
    }

    /// Starts reading a byte range of a version's body. If the source is a server, the request fails unless
    /// the object still has the ETag `etag`.
    pub(super) fn begin_range(
        &mut self,
        path: &str,
        version: &Version,
        etag: &str,
        range: Range<u64>,
    ) -> Result<(), AdminClientError> {
        let (client, connection) = match self {
            Reader::Server(client, connection) => (client, connection),
            Reader::Drives(drives) => return drives.begin(version, range),
        };
        let bytes = range.end - range.start;
        let range = format!("bytes={}-{}", range.start, range.end - 1);
        let query = version.query();
        let etag = format!("\"{etag}\"");
        let headers = [("if-match", etag.as_str()), ("range", range.as_str())];
        let get = S3Request { method: "GET", path, query: &query, headers: &headers, ..S3Request::default() };
        let part = connection.begin_as_stored(&get, Some(bytes))?;
        match part.stated_length() {
            Some(length) if length != bytes => {
                Err(client.answer(format!("{length} bytes instead of {bytes}")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the `x-amz-tagging` header that gives a copy the tags of `version`, or `None` if there are no
    /// tags. `found` contains the version's response headers.
    pub(super) fn tagging(
        &self,
        path: &str,
        version: &Version,
        found: &Response,
    ) -> Result<Option<(String, String)>, AdminClientError> {
        match self {
            Reader::Server(client, _) => tagging(client, path, &version.query(), found),
            Reader::Drives(drives) => drives.tagging(version),
        }
    }
}

/// Returns the length of the range in a `Content-Range` header. This is needed because a compressed object
/// may be served without `Content-Length`.
fn range_bytes(header: &str) -> Option<u64> {
    let (first, last) = header.strip_prefix("bytes ")?.split_once('/')?.0.split_once('-')?;
    last.parse::<u64>().ok()?.checked_sub(first.parse().ok()?)?.checked_add(1)
}

impl BodyBlocks for Reader<'_> {
    fn next_block(&mut self) -> Result<&[u8], AdminClientError> {
        match self {
            Reader::Server(_, connection) => connection.next_block(),
            Reader::Drives(drives) => drives.next_block(),
        }
    }

    fn invalid(&self, what: String) -> AdminClientError {
        match self {
            Reader::Server(client, _) => client.answer(what),
            Reader::Drives(_) => unreadable(what),
        }
    }
}

impl Version {
    /// Returns the `versionId` query parameter for this version, or no parameter if the version has no id.
    pub(super) fn query(&self) -> Vec<(&str, &str)> {
        let id = self.version_id.as_str();
        if id.is_empty() { Vec::new() } else { vec![("versionId", id)] }
    }
}
