//! Manages the open files of one channel, and implements the requests of SFTP version 3.
//! <https://datatracker.ietf.org/doc/html/draft-ietf-secsh-filexfer-02>

mod download;
mod folder;
mod long_name;
mod tree;
mod upload;

use crate::failure::{Failure, Outcome};
use crate::limits::{
    DATA_BYTES_MAX, DOWNLOAD_BYTES, HANDLES_MAX, LISTING_BYTES, PACKET_BYTES_MAX, UPLOAD_BYTES,
};
use crate::path::{Object, Path};
use crate::pool::Taken;
use crate::s3::listing::Entry;
use crate::s3::objects::{IfExists, unix_seconds};
use crate::session::Session;
use bytes::Bytes;
use download::Download;
use folder::Folder;
use long_name::long_name;
use russh_sftp::extensions::LIMITS;
use russh_sftp::protocol::{
    self, Attrs, Data, Extended, ExtendedReply, File, FileAttributes, Name, OpenFlags, Packet, SftpHandle,
    StatusCode,
};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use upload::{NO_APPEND, Upload};

const POSIX_RENAME: &str = "posix-rename@openssh.com";
/// The names and versions of the SFTP extensions that the server announces.
pub(crate) const EXTENSIONS: [(&str, &str); 2] = [(POSIX_RENAME, "1"), (LIMITS, "1")];
const FILE_MODE: u32 = 0o100_644;
const FOLDER_MODE: u32 = 0o040_755;

/// A pending OPEN or OPENDIR request, which must reserve memory before it gets a handle.
pub(crate) struct Opening {
    purpose: Purpose,
    place: OwnedSemaphorePermit,
}

enum Purpose {
    Read(Object),
    Write(Object, OpenFlags),
    List(Path),
}

impl Opening {
    pub(crate) fn of_file(session: &Session, path: &str, flags: OpenFlags) -> Outcome<Opening> {
        let object = Object::of_file(path)?;
        let writes = flags.intersects(OpenFlags::WRITE | OpenFlags::APPEND);
        Opening::new(session, if writes { Purpose::Write(object, flags) } else { Purpose::Read(object) })
    }

    pub(crate) fn of_folder(session: &Session, path: &str) -> Outcome<Opening> {
        Opening::new(session, Purpose::List(Path::parse(path)?))
    }

    fn new(session: &Session, purpose: Purpose) -> Outcome<Opening> {
        let place = session.handles.clone().try_acquire_owned();
        let place = place
            .map_err(|_| Failure::other(format!("A session may have at most {HANDLES_MAX} open files.")))?;
        Ok(Opening { purpose, place })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        match self.purpose {
            Purpose::Read(_) => DOWNLOAD_BYTES,
            Purpose::Write(..) => UPLOAD_BYTES,
            Purpose::List(_) => LISTING_BYTES,
        }
    }
}

enum Handle {
    Download(Download),
    Upload(Box<Upload>),
    Folder(Folder),
}

#[derive(Default)]
struct Handles {
    open: HashMap<SftpHandle, (Handle, OwnedSemaphorePermit)>,
    last_number: u64,
}

impl Handles {
    fn get(&mut self, name: &SftpHandle) -> Outcome<&mut Handle> {
        self.open.get_mut(name).map(|(handle, _)| handle).ok_or_else(not_open)
    }

    fn upload_of(&mut self, object: &Object) -> Option<&mut Upload> {
        self.open.values_mut().find_map(|(handle, _)| match handle {
            Handle::Upload(upload) if upload.object == *object => Some(upload.as_mut()),
            _ => None,
        })
    }

    fn upload_at(&mut self, path: &str) -> Option<&mut Upload> {
        self.upload_of(&Object::of_file(path).ok()?)
    }
}

fn not_open() -> Failure {
    Failure::other("The handle is not open for this operation.")
}

pub(crate) struct Files {
    session: Arc<Session>,
    handles: Handles,
    /// The object and the error of a CLOSE that failed to store its file. They are kept until the next call
    /// of [`Files::answer`], so that an immediate STAT of the file fails too.
    failed_close: Option<(Object, Failure)>,
}

impl Files {
    pub(crate) fn new(session: Arc<Session>) -> Files {
        Files { session, handles: Handles::default(), failed_close: None }
    }

    pub(crate) fn has_open_files(&self) -> bool {
        self.handles.open.values().any(|(handle, _)| !matches!(handle, Handle::Folder(_)))
    }

    pub(crate) async fn open(&mut self, id: u32, opening: Opening, memory: Taken) -> Outcome<Packet> {
        let s3 = &self.session.s3;
        let handle = match opening.purpose {
            Purpose::Read(object) => Handle::Download(Download::begin(s3, object, memory).await?),
            Purpose::Write(object, flags) => {
                tree::check_no_folder(s3, &object).await?;
                Handle::Upload(Box::new(Upload::begin(&self.session, object, flags, memory).await?))
            }
            Purpose::List(path) => Handle::Folder(Folder::begin(s3, path, memory).await?),
        };
        self.handles.last_number += 1;
        let name = SftpHandle::from(self.handles.last_number.to_string());
        self.handles.open.insert(name.clone(), (handle, opening.place));
        Ok(Packet::Handle(protocol::Handle { id, handle: name }))
    }

    /// Executes any request except INIT, OPEN, OPENDIR and WRITE.
    pub(crate) async fn answer(&mut self, request: Packet) -> Outcome<Packet> {
        let id = request.get_request_id();
        let done = |()| Packet::error(id, StatusCode::Ok);
        let described = |entry| Packet::Attrs(Attrs { id, attrs: attributes(entry) });
        if let Some((object, failure)) = self.failed_close.take()
            && let Packet::Stat(stat) = &request
            && Object::of_file(&stat.path).is_ok_and(|asked| asked == object)
        {
            // Fail the STAT that follows a failed CLOSE. paramiko ignores the status of CLOSE and compares
            // the file size instead, and the old object may have the same size.
            return Err(Failure::other(format!("The file was not stored: {}", failure.message)));
        }
        match request {
            Packet::Read(read) => {
                let data = self.read(&read.handle, read.offset, read.len).await?;
                Ok(Packet::Data(Data { id, data }))
            }
            Packet::Close(close) => self.close(&close.handle).await.map(done),
            Packet::ReadDir(read) => Ok(Packet::Name(Name { id, files: self.list(&read.handle).await? })),
            Packet::Stat(stat) => self.stat(&stat.path).await.map(described),
            Packet::Lstat(stat) => self.stat(&stat.path).await.map(described),
            Packet::Fstat(stat) => Ok(described(match self.handles.get(&stat.handle)? {
                Handle::Download(download) => Entry::File(download.info()),
                Handle::Upload(upload) => Entry::File(upload.info()),
                Handle::Folder(_) => Entry::Folder,
            })),
            // Requests to set times, modes and owners succeed without effect, because clients abort if such
            // requests are refused.
            Packet::SetStat(set) => self.set_size_at(&set.path, set.attrs.size).await.map(done),
            Packet::FSetStat(set) => match (self.handles.get(&set.handle)?, set.attrs.size) {
                (_, None) => Ok(done(())),
                (Handle::Upload(upload), Some(size)) => {
                    upload.set_size(&self.session.s3, size).await.map(done)
                }
                (_, Some(_)) => Err(not_open()),
            },
            Packet::RealPath(real) => {
                let path = tree::real_path(&self.session, &real.path)?;
                Ok(Packet::Name(Name { id, files: vec![File::dummy(path)] }))
            }
            Packet::MkDir(make) => tree::make_folder(&self.session, &make.path).await.map(done),
            Packet::RmDir(remove) => tree::remove_folder(&self.session, &remove.path).await.map(done),
            Packet::Remove(remove) => self.remove(&remove.filename).await.map(done),
            Packet::Rename(rename) => {
                self.rename(&rename.oldpath, &rename.newpath, IfExists::Fail).await.map(done)
            }
            Packet::Extended(Extended { request, data, .. }) if request == POSIX_RENAME => {
                let paths = russh_sftp::de::from_bytes::<(String, String)>(&mut Bytes::from(data)).ok();
                let (from, to) =
                    paths.ok_or_else(|| Failure::new(StatusCode::BadMessage, "Two paths are required."))?;
                self.rename(&from, &to, IfExists::Replace).await.map(done)
            }
            Packet::Extended(Extended { request, .. }) if request == LIMITS => {
                let limits = [PACKET_BYTES_MAX, DATA_BYTES_MAX, DATA_BYTES_MAX, HANDLES_MAX];
                let data = limits.into_iter().flat_map(|limit| (limit as u64).to_be_bytes()).collect();
                Ok(Packet::ExtendedReply(ExtendedReply { id, data }))
            }
            _ => Err(Failure::unsupported("Links and this extension are not supported.")),
        }
    }

    async fn read(&mut self, handle: &SftpHandle, offset: u64, length: u32) -> Outcome<Vec<u8>> {
        let Handle::Download(download) = self.handles.get(handle)? else { return Err(not_open()) };
        let data = download.read(&self.session.s3, offset, length).await?;
        self.session.status.counts.sent_bytes.add(data.len() as u64);
        Ok(data)
    }

    pub(crate) async fn write(&mut self, handle: &SftpHandle, offset: u64, data: &[u8]) -> Outcome<()> {
        let Handle::Upload(upload) = self.handles.get(handle)? else { return Err(not_open()) };
        self.session.status.counts.received_bytes.add(data.len() as u64);
        upload.write(&self.session.s3, offset, data).await
    }

    async fn list(&mut self, handle: &SftpHandle) -> Outcome<Vec<File>> {
        let Handle::Folder(folder) = self.handles.get(handle)? else { return Err(not_open()) };
        let entries = folder.read(&self.session.s3).await?;
        let now = unix_seconds();
        let describe = |(name, entry): (String, Entry)| File {
            longname: long_name(&name, entry, now),
            filename: name,
            attrs: attributes(entry),
        };
        Ok(entries.into_iter().map(describe).collect())
    }

    async fn close(&mut self, handle: &SftpHandle) -> Outcome<()> {
        let (handle, _place) = self.handles.open.remove(handle).ok_or_else(not_open)?;
        let Handle::Upload(mut upload) = handle else { return Ok(()) };
        let completed = upload.complete(&self.session.s3).await;
        if let Err(failure) = &completed {
            // Log a warning, because the client may ignore the status of CLOSE and assume that the file was
            // stored.
            tracing::warn!(
                client = %self.session.s3.address(),
                access_key = self.session.s3.access_key(),
                path = upload.object.to_string(),
                error = failure.message,
                "a file that an SFTP client has closed was not stored"
            );
            // Forget any earlier upload to this path, so that the client's verifying stat does not mistake it
            // for the failed upload.
            self.session.forget(&upload.object);
            self.failed_close = Some((upload.object.clone(), failure.clone()));
            abort(&self.session, *upload).await;
        } else {
            self.session.status.counts.uploads.add(1);
            self.session.remember(&upload.object, Entry::File(upload.info()));
        }
        completed
    }

    /// Aborts all open uploads when the channel ends. A file that was not closed is not stored.
    pub(crate) async fn abandon(self) {
        for (handle, _place) in self.handles.open.into_values() {
            if let Handle::Upload(upload) = handle {
                abort(&self.session, *upload).await;
            }
        }
    }

    async fn stat(&mut self, path: &str) -> Outcome<Entry> {
        match self.handles.upload_at(path) {
            Some(upload) => Ok(Entry::File(upload.info())),
            None => tree::stat(&self.session, path).await,
        }
    }

    async fn set_size_at(&mut self, path: &str, size: Option<u64>) -> Outcome<()> {
        let Some(size) = size else { return Ok(()) };
        if let Some(upload) = self.handles.upload_at(path) {
            return upload.set_size(&self.session.s3, size).await;
        }
        match tree::stat(&self.session, path).await? {
            Entry::File(info) if info.size == size => Ok(()),
            _ => Err(Failure::unsupported(NO_APPEND)),
        }
    }

    async fn remove(&mut self, path: &str) -> Outcome<()> {
        let object = Object::of_file(path)?;
        let Some(upload) = self.handles.upload_of(&object) else {
            return tree::remove(&self.session, &object).await;
        };
        // Fail the open upload, because its CLOSE would otherwise recreate the removed file.
        upload.fail(Failure::other("The file was removed while it was written."));
        match tree::remove(&self.session, &object).await {
            Err(failure) if failure.is_missing() => Ok(()),
            removed => removed,
        }
    }

    async fn rename(&mut self, from: &str, to: &str, if_exists: IfExists) -> Outcome<()> {
        let from = Object::of_file(from)?;
        if self.handles.upload_of(&from).is_some() {
            return Err(Failure::unsupported("A file must be closed before it is renamed."));
        }
        tree::rename(&self.session, &from, &Object::of_file(to)?, if_exists).await
    }
}

async fn abort(session: &Session, upload: Upload) {
    upload.abort(&session.s3).await;
    session.status.counts.failed_uploads.add(1);
}

fn attributes(entry: Entry) -> FileAttributes {
    let (mode, size, modified) = match entry {
        Entry::File(info) => (FILE_MODE, info.size, u32::try_from(info.modified_unix_seconds).ok()),
        Entry::Folder => (FOLDER_MODE, 0, Some(0)),
    };
    FileAttributes {
        size: Some(size),
        permissions: Some(mode),
        atime: modified,
        mtime: modified,
        ..FileAttributes::default()
    }
}
