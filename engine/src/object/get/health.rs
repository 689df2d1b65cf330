//! Checks the chunks of one version on their disks, at every location where a read would look for them.
//!
//! What must hold: this module writes nothing. It reports bad chunks in the same way as a reader, and their
//! partition repairs them.

use super::find::Purpose;
use super::{Segment, Source};
use crate::api::{ObjectError, VersionId};
use crate::chunk::{FoundChunks, Located, ReadErrors, Remains, find_chunks, is_intact};
use crate::core::Core;
use crate::map::DiskIndex;
use crate::object::store::Store;
use crate::partition::borrowing::{LENDERS_MAX, too_many_lenders};
use crate::partition::retain_reads::Reading;
use crate::records::manifest::{ChunkOwner, Part};
use buckets_ring::id::{BucketId, GroupId};
use futures::future::LocalBoxFuture;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

/// The options for checking a version.
#[derive(Clone, Copy, Debug, Default)]
pub struct HealthCheck {
    /// Whether to also read the chunks. For a packed body, only the version's own bytes of the pack are read.
    pub reads: bool,
    /// Whether to report missing and damaged chunks for repair.
    pub repairs: bool,
}

/// The state of one chunk of a version on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkState {
    /// The disk stores the chunk.
    Present,
    /// The chunk is not on the disk.
    Missing,
    /// The disk stores the chunk, but does not return it intact.
    Damaged,
    /// The disk does not answer.
    Unreachable,
}

/// The states of the chunks of a version's least healthy part. For a version without chunks, the states of
/// the replicas of its record.
#[derive(Clone, Debug)]
pub struct Health {
    /// The number of chunks that a read needs.
    pub needed: usize,
    /// The state of each chunk, with its disk if a disk is assigned.
    pub chunks: Vec<(Option<DiskIndex>, ChunkState)>,
}

impl Health {
    /// The number of chunks in this state.
    pub fn count(&self, state: ChunkState) -> usize {
        self.chunks.iter().filter(|(_, found)| *found == state).count()
    }

    /// Returns whether enough chunks are present for a read.
    pub fn is_readable(&self) -> bool {
        self.count(ChunkState::Present) >= self.needed
    }

    fn severity(&self) -> (bool, usize) {
        (!self.is_readable(), self.chunks.len() - self.count(ChunkState::Present))
    }
}

impl Store {
    /// Checks the chunks of a version on the disks. Data in remote stores is not checked. Fails like
    /// [`Store::head`].
    pub fn health<'a>(
        &'a self,
        bucket: &'a str,
        key: &'a str,
        version: VersionId,
        check: HealthCheck,
    ) -> LocalBoxFuture<'a, Result<Health, ObjectError>> {
        Box::pin(async move {
            let core = &self.core;
            let found = self.find(bucket, key, Some(version), Purpose::Body).await?;
            let group = core.map.group_for(found.bucket, key);
            let source = Source::new(core, found.manifest, found.body)?;
            let stored = StoredParts::from_source(core, source, found.info.size).await?;
            let chunks = find_chunks(core, stored.parts.iter().map(|(part, ..)| part)).await;
            let mut of_parts = Vec::new();
            for ((part, owner, range), chunks) in stored.parts.iter().zip(chunks) {
                let mut health = check_part(core, part, owner, chunks, check).await?;
                if check.reads {
                    judge_by_bytes(core, part, owner, range.clone(), &mut health).await?;
                }
                of_parts.push(health);
            }
            let worst = of_parts.into_iter().max_by_key(Health::severity);
            Ok(worst.unwrap_or_else(|| self.health_of_replicas(group)))
        })
    }

    /// Reports which replicas of a group are on readable disks.
    pub fn health_of_replicas(&self, group: GroupId) -> Health {
        let map = &self.core.map;
        let state = |disk| if map.is_readable(disk) { ChunkState::Present } else { ChunkState::Unreachable };
        let chunks: Vec<_> = map.voters(group).map(|disk| (Some(disk), state(disk))).collect();
        // Half of the voters are enough for a read, because any half overlaps every majority.
        Health { needed: chunks.len().div_ceil(2), chunks }
    }
}

/// The chunked parts that a body depends on, including the parts of its pack and of its lenders.
struct StoredParts {
    /// Each part with its owner and a byte range: the body's own bytes if the part is a pack, and otherwise
    /// the whole part.
    parts: Vec<(Part, Rc<ChunkOwner>, Range<u64>)>,
    /// Guards that keep the chunks from being removed.
    _readings: Vec<Reading>,
}

impl StoredParts {
    async fn from_source(core: &Rc<Core>, source: Source, size: u64) -> Result<StoredParts, ObjectError> {
        let mut parts = Vec::new();
        let mut readings = Vec::new();
        let mut sources = vec![(source, 0..size, 0)];
        while let Some((source, range, depth)) = sources.pop() {
            let mut segments = VecDeque::new();
            let (small, reading) = source.segments(range, depth, &mut segments);
            readings.extend(reading);
            for segment in segments.into_iter().chain(small) {
                match segment {
                    Segment::Part(Located::Chunks(part, owner), _) => {
                        let all = 0..part.size;
                        parts.push((part, owner, all));
                    }
                    Segment::Packed { pack, stored, .. } => {
                        let name = pack.object.to_string();
                        let owner = Rc::new(ChunkOwner::of_version(BucketId::PACKS, &name, pack.object));
                        parts.extend(pack.only_part().map(|part| (part.clone(), owner, stored)));
                    }
                    Segment::Borrowed { .. } if depth >= LENDERS_MAX => return Err(too_many_lenders()),
                    Segment::Borrowed { lender, expected, range, .. } => {
                        let lent = Source::of_lender(core, &lender, &range, expected).await?;
                        sources.push((lent, range, depth + 1));
                    }
                    Segment::Gap => return Err(ObjectError::Internal("a part of the body was freed".into())),
                    _ => {}
                }
            }
        }
        Ok(StoredParts { parts, _readings: readings })
    }
}

async fn check_part(
    core: &Rc<Core>,
    part: &Part,
    owner: &ChunkOwner,
    found: FoundChunks,
    check: HealthCheck,
) -> Result<Health, ObjectError> {
    let map = &core.map;
    let placement = &part.placement;
    let mut chunks = Vec::new();
    for (number, &place) in (0u8..).zip(&placement.disks) {
        let is_in = |bits: u32| bits >> number & 1 == 1;
        let disk = map.disk_with(placement.partition, place, placement.generation);
        let state = match disk {
            Some(disk) if is_in(found.present) => {
                // While a chunk is being moved, it may be on either of two disks, so its bytes are not
                // checked.
                let is_moving = map.other_holder(placement.partition, place, disk).is_some();
                let reads = check.reads && !is_moving && owner.bucket != BucketId::PACKS;
                if reads && !is_intact(core, part, number, disk).await? {
                    ChunkState::Damaged
                } else {
                    ChunkState::Present
                }
            }
            Some(disk) if !is_in(found.silent) && map.is_readable(disk) => ChunkState::Missing,
            _ => ChunkState::Unreachable,
        };
        let is_bad = state == ChunkState::Damaged || is_in(found.lacking);
        let is_being_rebuilt = map.may_be_missing(placement.partition, place, placement.generation);
        // If this node's topology is older than the writer's, it may have queried the wrong disk, so it must
        // not report the chunk as bad.
        let knows_place = u64::from(placement.generation) <= map.generation();
        if check.repairs && is_bad && knows_place && !is_being_rebuilt {
            core.report_bad_chunk(owner, part.object, number);
        }
        chunks.push((disk, state));
    }
    Ok(Health { needed: placement.k.into(), chunks })
}

/// Corrects `health`, which was determined for whole chunks, by reading the version's own bytes. This is
/// needed in two cases: chunks that are damaged in different blocks may still yield all bytes, and
/// `check_part` does not read the chunks of a pack.
async fn judge_by_bytes(
    core: &Rc<Core>,
    part: &Part,
    owner: &ChunkOwner,
    range: Range<u64>,
    health: &mut Health,
) -> Result<(), ObjectError> {
    let is_doubtful = if owner.bucket == BucketId::PACKS {
        health.is_readable() && range.end <= part.size
    } else {
        !health.is_readable() && health.count(ChunkState::Damaged) > 0
    };
    if !is_doubtful {
        return Ok(());
    }
    let is_readable = Remains::find(core, part, ReadErrors::MayPass).await?.has_range(range).await?;
    if is_readable {
        // The intact blocks of the damaged chunks make the data readable. Lower `needed` to reflect that, so
        // that the damaged chunks are still reported.
        health.needed = health.needed.min(health.count(ChunkState::Present));
    } else if owner.bucket == BucketId::PACKS {
        let present = health.chunks.iter_mut().filter(|(_, state)| *state == ChunkState::Present);
        present.for_each(|(_, state)| *state = ChunkState::Damaged);
    }
    Ok(())
}
