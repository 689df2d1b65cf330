//! PutObject with a tar archive whose files become objects: MinIO's "snowball" upload.
//!
//! What must hold:
//! - Nothing is stored until the whole archive has arrived, its checksums are verified, the sender may write
//!   each of its keys, and the quotas have room. So the archive is held in memory, under the budget that S3
//!   Select queries also use. It is read twice: once to check the files, and once to store them.
//! - Each file is authorized and stored as a separate PutObject. A failure of the store can leave some of the
//!   files stored.

use crate::protocol::http::head::Head;
use crate::protocol::s3::boolean::is_true;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::check_key;
use crate::protocol::s3::object_headers::{
    AUTO_EXTRACT, REPLICATION_STATUS, USER_METADATA, refuse_write_offset,
};
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::{auth, checksum};
use crate::server::admission::Reserved;
use crate::server::call::{Call, SignaturePlace};
use crate::server::logs::audit::ObjectLines;
use crate::server::op::as_caller::InnerRequest;
use crate::server::op::put_object::new_object;
use crate::server::op::tar_reader::{Member, TarReader, invalid};
use crate::server::quota::check_room_for_all;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{BodySource, ChecksumAlgorithm, Created};
use buckets_env::Instant;
use buckets_select::Decompressed;
use bytes::Bytes;
use futures::future::join_all;
use serde_json::json;
use std::pin::pin;
use std::time::Duration;

const PREFIX: &str = "x-amz-meta-minio-snowball-prefix";
const IGNORE_FOLDERS: &str = "x-amz-meta-minio-snowball-ignore-dirs";

const ARCHIVE_BYTES_MAX: u64 = 512 << 20;
const FILES_MAX: usize = 100_000;
/// The maximum number of small files that are written concurrently, so that they share flushes.
const BATCH_FILES_MAX: usize = 32;
const SMALL_FILE_BYTES_MAX: u64 = 128 << 10;
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(30);
/// The minimum average rate at which an archive must arrive, after an initial `GRACE` period. It is only
/// enforced while a user without a running S3 Select query waits for the memory that archives and queries
/// share.
const BYTES_PER_SECOND_MIN: u64 = 1 << 20;
const GRACE: Duration = Duration::from_secs(5);
/// The maximum number of extracted keys in the audit log's line for the whole archive.
const LOGGED_KEYS_MAX: usize = 1000;

/// Prefixes of the request headers that apply to every file in the archive.
const INHERITED: [&str; 8] = [
    "x-amz-acl",
    "x-amz-content-sha256",
    "x-amz-expected-bucket-owner",
    "x-amz-grant-",
    "x-amz-object-lock-",
    "x-amz-security-token",
    "x-amz-server-side-encryption",
    "x-amz-storage-class",
];
/// The headers that a file can have in the archive, besides user metadata.
const OF_FILE: [&str; 8] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-storage-class",
    "x-amz-tagging",
];

pub(super) fn is_asked_for(call: &Call<'_>) -> bool {
    call.options.is_as_minio() && is_true(call.header(AUTO_EXTRACT))
}

pub(super) async fn put_archive(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    check_request(call)?;
    let length = body.length().ok_or(Code::MissingContentLength)?;
    let _memory = reserve(call, length).await?;
    let archive = receive(call, body, length as usize).await?;
    check_files(call, TarReader::new(Some(call.shared), archive.clone())?).await?;
    store_files(call, TarReader::new(Some(call.shared), archive.clone())?).await?;

    let md5 =
        checksum::compute(ChecksumAlgorithm::Md5, &archive, async || call.env.yield_if_needed().await).await;
    let mut response = call.empty(200);
    response.head.etag(&md5.iter().map(|byte| format!("{byte:02x}")).collect::<String>());
    Ok(response)
}

fn check_request(call: &Call<'_>) -> S3Result<()> {
    // A signed request must have its signature in the `Authorization` header, and the signature must cover
    // the extraction header. Otherwise a request that was signed for one key, such as a presigned URL, could
    // be used to write many keys.
    if let Some(signature) = call.signature
        && (signature.place != SignaturePlace::Header
            || auth::signs_header(call.head, call.target, AUTO_EXTRACT) != Some(true))
    {
        let message = "To extract an archive, sign the request with version 4 in the Authorization header.";
        return Err(Code::AccessDenied.with_message(message));
    }
    match call.head.headers().find(|(name, _)| name.starts_with("if-") || *name == REPLICATION_STATUS) {
        Some((name, _)) => Err(S3Error::unsupported_header(name)),
        None => refuse_write_offset(call.head),
    }
}

async fn reserve(call: &Call<'_>, length: u64) -> S3Result<Reserved> {
    const WORKING_BYTES: u64 = Decompressed::MEMORY_BYTES + BATCH_FILES_MAX as u64 * SMALL_FILE_BYTES_MAX;
    let memory = call.options.usage.query_memory(call.options.limits.query_bytes_max);
    let length_max = ARCHIVE_BYTES_MAX.min(memory.query_bytes_max() / 2);
    if length > length_max {
        let message =
            format!("This node extracts archives of up to {length_max} bytes. Send several smaller ones.");
        return Err(Code::EntityTooLarge.with_message(message));
    }
    match memory.reserve(&call.env, call.store.sender(), length + WORKING_BYTES) {
        Ok(reserved) => Ok(reserved),
        Err(turn) => {
            let busy = || {
                Code::ServiceUnavailable
                    .with_message("Queries and other archives are using the available memory. Try again.")
            };
            call.env.timeout(MEMORY_WAIT_MAX, turn.wait()).await.ok_or_else(busy)
        }
    }
}

async fn receive(call: &Call<'_>, body: &mut RequestBody<'_>, length: usize) -> S3Result<Bytes> {
    // The buffer has one extra byte, so that a final read can detect the end of the body.
    let mut archive = vec![0; length + 1];
    let mut filled = 0;
    let began = call.env.now();
    loop {
        let due = began.after(GRACE + Duration::from_secs(filled as u64 / BYTES_PER_SECOND_MIN));
        match wait_for_client(call, due, body.read(&mut archive[filled..])).await?? {
            0 => break,
            count => filled += count,
        }
    }
    archive.truncate(filled);
    let pause = async || call.env.yield_if_needed().await;
    checksum::check_md5(call.head, &archive, &pause).await?;
    checksum::check_document(call.head, body.trailing_checksum(), &archive, &pause).await?;
    Ok(archive.into())
}

/// Waits for `read`. Fails if `due` has passed while a user without a running S3 Select query waits for the
/// memory that archives and queries share. A slow client could otherwise hold its archive's memory for a day.
async fn wait_for_client<T>(call: &Call<'_>, due: Instant, read: impl Future<Output = T>) -> S3Result<T> {
    let memory = call.options.usage.query_memory(call.options.limits.query_bytes_max);
    let mut read = pin!(read);
    while call.env.now() < due || !memory.is_anybody_starving() {
        if let Some(result) = call.env.timeout(GRACE, &mut read).await {
            return Ok(result);
        }
    }
    Err(Code::RequestTimeout
        .with_message("The archive is arriving too slowly, and other requests are waiting for its memory. Send smaller archives."))
}

async fn check_files(call: &Call<'_>, mut reader: TarReader<'_>) -> S3Result<()> {
    let mut count = 0;
    let mut bytes = 0;
    let mut keys = Vec::new();
    while let Some(member) = reader.next_member().await? {
        let Some(file) = File::from_member(call, member)? else { continue };
        file.put(call, async |put| new_object(put, Created::Put, Some(file.size)).await).await?;
        count += 1;
        if count > FILES_MAX {
            return Err(invalid(format!("it has more than {FILES_MAX} files")));
        }
        bytes += file.size;
        if keys.len() < LOGGED_KEYS_MAX {
            keys.push(file.key);
        }
    }
    call.note_details(|| json!({ "extractedFiles": count, "extractedKeys": keys }));
    check_room_for_all(call, count as u64, bytes).await
}

async fn store_files(call: &Call<'_>, mut reader: TarReader<'_>) -> S3Result<()> {
    let mut batch: Vec<(File, Vec<u8>)> = Vec::new();
    while let Some(member) = reader.next_member().await? {
        let Some(file) = File::from_member(call, member)? else { continue };
        // The batch is written if it is full or already contains this key, so that the later of two files
        // with the same name wins.
        if batch.len() == BATCH_FILES_MAX || batch.iter().any(|(earlier, _)| earlier.key == file.key) {
            store_batch(call, std::mem::take(&mut batch)).await?;
        }
        if file.size <= SMALL_FILE_BYTES_MAX {
            batch.push((file, reader.content(SMALL_FILE_BYTES_MAX).await?))
        } else {
            file.store(call, &mut reader).await?
        }
    }
    store_batch(call, batch).await
}

async fn store_batch(call: &Call<'_>, batch: Vec<(File, Vec<u8>)>) -> S3Result<()> {
    let writes = batch
        .into_iter()
        .map(|(file, content)| async move { file.store(call, &mut content.as_slice()).await });
    join_all(writes).await.into_iter().collect()
}

/// The PutObject for one member of the archive.
struct File {
    key: String,
    head: Head,
    size: u64,
}

impl File {
    /// Builds the PutObject for an archive member. Returns `None` for a folder that gets no object.
    fn from_member(call: &Call<'_>, member: Member) -> S3Result<Option<File>> {
        let Member { path, is_folder, size, records } = member;
        let is_name = |part: &&str| !matches!(*part, "" | ".");
        let is_top = !path.split('/').any(|part| is_name(&part));
        if is_folder && (is_top || is_true(call.header(IGNORE_FOLDERS))) {
            return Ok(None);
        }
        let prefix = str::from_utf8(call.head.header_bytes(PREFIX).unwrap_or_default()).map_err(invalid)?;
        let parts: Vec<&str> = prefix.split('/').chain(path.split('/')).filter(is_name).collect();
        if is_top || parts.contains(&"..") {
            return Err(invalid(format!("{path:?} is not a name inside the archive")));
        }
        let key = parts.join("/") + if is_folder { "/" } else { "" };
        check_key(&key)?;
        Ok(Some(File { key, head: headers(call, &records)?, size }))
    }

    async fn put<T>(
        &self,
        call: &Call<'_>,
        perform: impl AsyncFnOnce(&Call<'_>) -> S3Result<T>,
    ) -> S3Result<T> {
        let request = InnerRequest::put(call.bucket(), &self.key, Some(self.size)).with_head(&self.head);
        call.with_newest_caller()?.as_caller().request(request, perform).await
    }

    async fn store(&self, call: &Call<'_>, content: &mut dyn BodySource) -> S3Result<()> {
        let stored =
            self.put(call, async |put| put.store_body(Created::Put, Some(self.size), content).await).await;
        if let Some(lines) = ObjectLines::of_changes(call) {
            let version = stored.as_ref().ok().and_then(|stored| stored.version);
            let error = stored.as_ref().err().map(|error| error.code);
            lines.add(Operation::PutObject, call.bucket(), &self.key, version, error);
        }
        stored.map(drop)
    }
}

fn headers(call: &Call<'_>, records: &[(String, String)]) -> S3Result<Head> {
    let mut head = Head::default();
    for (record, value) in records {
        let name = record.strip_prefix("metadata.").unwrap_or_default().to_ascii_lowercase();
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
            && !value.contains(char::is_control);
        let is_known = name.starts_with(USER_METADATA) || OF_FILE.contains(&name.as_str());
        if !is_plain || !is_known || head.header(&name).is_some() {
            return Err(invalid(format!("the record minio.{record} is not supported")));
        }
        head.add_header(&name, value);
    }
    for (name, value) in call.head.headers() {
        if INHERITED.iter().any(|start| name.starts_with(start)) && head.header(name).is_none() {
            head.add_header(name, &String::from_utf8_lossy(value));
        }
    }
    Ok(head)
}
