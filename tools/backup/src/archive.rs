//! Passes files to `rustic_core`, and merges the trees that it builds from them.
//!
//! What must hold:
//! - Each file is in a tree with all its bytes, or is reported as failed. `rustic_core` skips files silently,
//!   so its counts are compared with ours.
//! - A file is reused from an earlier generation only if its content id is the same. `rustic_core` compares
//!   size, modification time and change time, so the change time holds 61 bits of the content id.
//! - The data read so far is stored as an unfinished snapshot at least every few minutes, unless one file
//!   takes longer. The next run resumes from these snapshots. An append-only target gets no such snapshots:
//!   the next run reads the bodies again, and finds that they are already stored.

use crate::cipher::random_bytes;
use crate::error::{Result, fail};
use crate::generation::{Contents, Generation, State, Succession, snapshot_of};
use crate::list::timestamp;
use crate::locked;
use crate::repository::Repository;
use crate::restore::files::FileReader;
use crate::source::{Body, Failure};
use bytes::{Buf, Bytes};
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType, SnapshotFile, SnapshotId, SnapshotSummary};
use rustic_core::{BackupOptions, IndexedIdsStatus, ReadSource, ReadSourceEntry, RusticResult, TreeId};
use std::io::{self, Read};
use std::iter::Peekable;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_128;

/// The shortest interval between two checkpoints (unfinished snapshots). The interval grows with the run's
/// duration, up to `CHECKPOINT_MAX`.
const CHECKPOINT_MIN: Duration = Duration::from_secs(2);
const CHECKPOINT_MAX: Duration = Duration::from_secs(300);
/// Rereading the repository's index may take about 1/20 of the run's time. The index is reread because
/// `rustic_core` only deduplicates against data that was stored before it read the index.
const INDEX_TIME_SHARE: u32 = 20;

/// `rustic_core` splits files into blocks of this size.
const BLOCK_BYTES: usize = 1 << 20;

pub(crate) struct File {
    pub(crate) path: String,
    pub(crate) size: u64,
    pub(crate) modified_unix_ms: Option<u64>,
    pub(crate) content_id: u128,
    pub(crate) content: Content,
}

pub(crate) enum Content {
    Bytes(Bytes),
    /// A body that is read from the source. The number identifies the body when a failure is reported.
    Body(usize, Box<dyn Body>),
    /// A body that is read from an earlier generation. The number identifies the body when a failure is
    /// reported.
    Earlier(usize, FileReader),
}

impl File {
    pub(crate) fn of_bytes(path: String, bytes: Vec<u8>) -> File {
        let size = bytes.len() as u64;
        let content_id = xxh3_128(&bytes);
        File { path, size, modified_unix_ms: None, content_id, content: Content::Bytes(bytes.into()) }
    }

    /// Creates a JSON file that every restore needs. Random white space around the JSON prevents the file
    /// from sharing a block with the same file of another generation, so that one damaged block cannot make
    /// all generations unusable.
    pub(crate) fn of_unshared_json(path: String, json: Vec<u8>) -> File {
        let random = random_bytes();
        // For a large file, a random number of leading spaces shifts the boundaries of all blocks.
        let indent =
            if json.len() > BLOCK_BYTES / 2 { u16::from_le_bytes([random[0], random[1]]) } else { 0 };
        let mut bytes = vec![b' '; indent.into()];
        bytes.extend(json);
        bytes.extend(random.map(|byte| b" \t\r\n"[usize::from(byte % 4)]));
        File::of_bytes(path, bytes)
    }
}

/// Compares two paths in restic's order, component by component.
pub(crate) fn in_tree_order(a: &str, b: &str) -> std::cmp::Ordering {
    a.split('/').cmp(b.split('/'))
}

type Files = Peekable<Box<dyn Iterator<Item = File> + Send>>;

/// Builds the tree of one generation from batches of files.
pub(crate) struct Archive<'a> {
    repository: &'a Repository,
    /// The repository with its index loaded, or `None` after reading the index has failed.
    indexed: Option<rustic_core::Repository<IndexedIdsStatus>>,
    index_is_due_at: Instant,
    deployment: &'a str,
    began: Instant,
    parents: Vec<String>,
    trees: Vec<TreeId>,
}

impl<'a> Archive<'a> {
    /// Starts an archive. Unchanged files are reused from the generations in `earlier`.
    pub(crate) fn new(
        repository: &'a Repository,
        deployment: &'a str,
        earlier: &[Generation],
    ) -> Result<Archive<'a>> {
        let began = Instant::now();
        let mut archive = Archive {
            repository,
            indexed: None,
            index_is_due_at: began,
            deployment,
            began,
            parents: Vec::new(),
            trees: Vec::new(),
        };
        archive.read_index()?;
        let (unfinished, mut parents): (Vec<_>, Vec<_>) =
            earlier.iter().cloned().partition(|generation| generation.state == State::Unfinished);
        if unfinished.len() > 1 {
            // Several unfinished snapshots are merged into one, because each batch would otherwise search all
            // of them. If the merge fails, their bodies are read again.
            let trees: Vec<TreeId> = unfinished.iter().map(|generation| generation.tree).collect();
            if let Ok(tree) = archive.join(&trees) {
                let snapshot = SnapshotFile { tree, ..snapshot_of(deployment, State::Unfinished) };
                parents.push(repository.save(snapshot)?);
                repository.remove(&unfinished)?;
                archive.read_index()?;
            }
        } else {
            parents.extend(unfinished);
        }
        archive.parents = parents.into_iter().map(|parent| parent.id).collect();
        Ok(archive)
    }

    fn read_index(&mut self) -> Result<()> {
        let began = Instant::now();
        self.indexed = None;
        self.indexed = Some(self.repository.explain(self.repository.reopen()?.to_indexed_ids())?);
        self.index_is_due_at = Instant::now() + began.elapsed() * INDEX_TIME_SHARE;
        Ok(())
    }

    fn indexed(&self) -> Result<&rustic_core::Repository<IndexedIdsStatus>> {
        self.indexed.as_ref().map_or_else(|| fail("the index of the backup could not be read"), Ok)
    }

    /// Adds `files`, which must be sorted by [`in_tree_order`]. For each body that could not be read, returns
    /// the failure with the number that identifies the body in its `Content`.
    pub(crate) fn add(
        &mut self,
        files: impl Iterator<Item = File> + Send + 'static,
    ) -> Result<Vec<(usize, Failure)>> {
        let files: Box<dyn Iterator<Item = File> + Send> = Box::new(files);
        let files = Arc::new(Mutex::new(files.peekable()));
        let mut failures = Vec::new();
        while locked(&files).peek().is_some() {
            let checkpoint_at = Instant::now() + self.began.elapsed().clamp(CHECKPOINT_MIN, CHECKPOINT_MAX);
            let segment = Segment {
                files: files.clone(),
                tally: Arc::default(),
                checkpoint_at,
                target: self.repository.backend.clone(),
            };
            let mut options = BackupOptions::default();
            options.no_scan = true;
            options.parent_opts.force = self.parents.is_empty();
            options.parent_opts.parents.clone_from(&self.parents);
            let snapshot = snapshot_of(self.deployment, State::Unfinished);
            let indexed = self.indexed()?;
            let store = || indexed.archive(&options, &segment, snapshot, &[PathBuf::from("/")]);
            let stored = self.repository.backend.with_checkpoint(store);
            let mut tally = std::mem::take(&mut *locked(&segment.tally));
            let stored = self.repository.explain(stored)?;
            self.repository.backend.check_written()?;
            for (number, failure) in std::mem::take(&mut tally.failures) {
                match failure {
                    Failure::Fatal(error) => return Err(error),
                    failure => failures.push((number, failure)),
                }
            }
            let summary = stored.summary.unwrap_or_default();
            if (summary.total_files_processed, summary.total_bytes_processed) != (tally.files, tally.bytes) {
                return fail(format!(
                    "of {} files that were read, {} were stored; run the command again",
                    tally.files, summary.total_files_processed
                ));
            }
            self.trees.push(stored.tree);
            if summary.data_blobs > 0 && Instant::now() >= self.index_is_due_at {
                self.read_index()?;
            }
        }
        Ok(failures)
    }

    /// Merges `trees` into one tree. If several contain the same path, the file with the later modification
    /// time wins.
    fn join(&self, trees: &[TreeId]) -> Result<TreeId> {
        let by_time = |a: &Node, b: &Node| a.meta.mtime.cmp(&b.meta.mtime);
        self.repository.explain(self.indexed()?.merge_trees(trees, &by_time, &mut SnapshotSummary::default()))
    }

    /// Returns the merged tree of all files. Merging reads every folder, so it fails if a folder that an
    /// earlier generation stored is lost.
    pub(crate) fn tree(&mut self) -> Result<TreeId> {
        self.read_index()?;
        let tree = self.join(&self.trees)?;
        self.trees = vec![tree];
        Ok(tree)
    }
}

/// Stores the snapshot that makes a tree a generation.
pub(crate) fn finish(
    repository: &Repository,
    deployment: &str,
    tree: TreeId,
    unix_ms: u64,
    contents: &Contents,
    succession: &Succession,
) -> Result<Generation> {
    let state = if contents.problems == 0 { State::Whole } else { State::Incomplete };
    let mut snapshot = SnapshotFile {
        tree,
        time: timestamp(unix_ms).to_zoned(rustic_core::jiff::tz::TimeZone::system()),
        description: serde_json::to_string(contents).ok(),
        id: SnapshotId::default(),
        ..snapshot_of(deployment, state)
    };
    succession.record_in(&mut snapshot);
    repository.save(snapshot)
}

/// Counts the files and bytes that `rustic_core` must have stored, and collects read failures.
#[derive(Default)]
struct Tally {
    files: u64,
    bytes: u64,
    has_read: bool,
    is_hopeless: bool,
    failures: Vec<(usize, Failure)>,
}

/// The files up to the next checkpoint.
#[derive(Clone)]
struct Segment {
    files: Arc<Mutex<Files>>,
    tally: Arc<Mutex<Tally>>,
    checkpoint_at: Instant,
    target: Arc<crate::backend::Backend>,
}

impl ReadSource for Segment {
    type Open = Reader;
    type Iter = Segment;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Segment {
        self.clone()
    }
}

impl Iterator for Segment {
    type Item = RusticResult<ReadSourceEntry<Reader>>;

    fn next(&mut self) -> Option<Self::Item> {
        let ends = {
            let tally = locked(&self.tally);
            tally.is_hopeless || tally.has_read && Instant::now() >= self.checkpoint_at
        };
        if ends || self.target.check_written().is_err() {
            return None;
        }
        let File { path, size, modified_unix_ms, content_id, content } = locked(&self.files).next()?;
        let mut tally = locked(&self.tally);
        tally.files += 1;
        tally.bytes += size;
        let ctime = Timestamp::new(i64::from(content_id as u32), ((content_id >> 32) as u32 >> 3) as i32);
        let meta = Metadata {
            mode: Some(0o600),
            mtime: Some(timestamp(modified_unix_ms.unwrap_or(0))),
            // Any 32 bits of seconds and 29 bits of nanoseconds form a valid timestamp, so the fallback is
            // not expected to be used. The change time must never be `None`, because every file would then
            // count as unchanged.
            ctime: Some(ctime.unwrap_or_else(|_| Timestamp::now())),
            size,
            links: 1,
            ..Metadata::default()
        };
        let path = PathBuf::from(path);
        let node = Node::new_node(path.file_name().unwrap_or_default(), NodeType::File, meta);
        Some(Ok(ReadSourceEntry {
            path,
            node,
            open: Some(Reader { content, size, tally: self.tally.clone() }),
        }))
    }
}

struct Reader {
    content: Content,
    size: u64,
    tally: Arc<Mutex<Tally>>,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (number, read) = match &mut self.content {
            Content::Bytes(bytes) => return bytes.reader().read(buffer),
            Content::Body(number, body) => (*number, body.read(buffer)),
            Content::Earlier(number, file) => {
                (*number, file.read(buffer).map_err(|error| Failure::Unreadable(error.to_string())))
            }
        };
        let mut tally = locked(&self.tally);
        tally.has_read = true;
        read.map_err(|failure| {
            tally.files -= 1;
            tally.bytes -= self.size;
            tally.is_hopeless |= matches!(failure, Failure::Fatal(_));
            tally.failures.push((number, failure));
            io::ErrorKind::Other.into()
        })
    }
}
