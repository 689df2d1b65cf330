//! Verifies, page by page, that the records of a partition agree with the chunks on its disks, with the usage
//! of buckets and with the other replicas. For the root group, only the replicas are compared.
//!
//! What must hold:
//! - The disks report which chunks they have, and the chunks' data is not read. A chunk that was reported as
//!   damaged does not count as present until it is repaired. If that leaves too few chunks, the bytes of each
//!   version are read before the version is reported as unreadable ([`damage`]).
//! - A chunk that its writer has omitted counts as being repaired only if its repair is queued, because
//!   otherwise nobody would write it.
//! - A record that cannot be decoded is reported, and all other records are still verified.
//! - A missing chunk is looked for a second time with a freshly read record, because its object may have been
//!   deleted or its place may have moved in the meantime.
//! - Usages are compared with a count of the versions and of the parts of uploads in the same snapshot. A
//!   bucket that is larger than a page is counted over several pages, and recounted in one snapshot if that
//!   count differs.
//! - A version whose body is in a pack is verified together with its pack, so that the version is reported if
//!   the pack is lost.
//! - If another partition keeps the chunks of a version, that partition verifies them and has them repaired.
//!   The version's partition still verifies that the chunks are kept and are on their disks, because only it
//!   knows the current key.
//! - Uploads are read first, then versions, then the kept bodies of renamed versions, and garbage last, which
//!   is the order in which chunks move between them. So every chunk that a record referred to before the
//!   verification is either found referenced, or has been removed by then.

mod damage;
mod readable;
mod references_both_ways;
mod unreadable;

use super::replicas;
use crate::api::{ObjectError, Order, Usage};
use crate::chunk::{FoundChunks, Shortage, find_chunks};
use crate::core::Core;
use crate::core::raft::groups::Lead;
use crate::net::message::Refusal;
use crate::partition::borrowing::find_pack;
use crate::partition::cleanup::garbage;
use crate::partition::references::{self, Found, OnDamage, Page, Versions, Walked, position};
use crate::partition::scan::{is_damage, next_row, read_repair};
use crate::partition::usage::{compare_with_count, stored_usage, usage_of, usage_of_versions};
use crate::partition::version::KeyView;
use crate::records::manifest::{Body, BodyPart, ChunkOwner, Manifest, PackedAt, Part, PartRecord, Placement};
use crate::records::rows::{self, RowKind};
use crate::stats::verified::{BadPart, DamagedRecord, PlacedPart, Verified, VerifyFrom, WrongUsage};
use crate::times;
use buckets_ring::id::{BucketId, GroupId, ObjectId, UploadId};
use bytes::Bytes;
use damage::DamageCheck;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::rc::Rc;
use std::sync::Arc;
use unreadable::Unreadable;

const PAGE_PARTS_MAX: usize = 512;

/// A part in a remote store counts as this many parts towards the size of a page, because the store takes
/// longer to answer than a disk.
const REMOTE_PART_WEIGHT: usize = 8;

/// Verifies one page.
pub(in crate::partition) async fn verify(
    core: &Rc<Core>,
    group: GroupId,
    from: Option<VerifyFrom>,
    referenced_to: Option<ObjectId>,
) -> Result<Box<Verified>, Refusal> {
    let lead = core.lead(group)?;
    let mut verify = Verify { core, lead, group, referenced_to, page: Verified::default() };
    let first_page =
        || if group == GroupId::ROOT { replicas::first_page() } else { references::first_page() };
    if from.is_none() && group != GroupId::ROOT {
        verify.usage_of_uploads().await?;
    }
    let VerifyFrom { row, counted } = from.unwrap_or_else(|| VerifyFrom::row(first_page()));
    match RowKind::from_key(&row) {
        Some(RowKind::Upload) => verify.uploads(row).await?,
        Some(RowKind::Version) => verify.versions(row, counted).await?,
        Some(RowKind::KeptBody) => verify.kept(row).await?,
        Some(RowKind::Loan) => verify.loans(row).await?,
        Some(RowKind::Preserved) => verify.preserved(row).await?,
        Some(RowKind::Garbage) => verify.garbage(row).await?,
        None if row.starts_with(&[replicas::PAGES]) => {
            replicas::compare(core, &verify.lead, group, &row, &mut verify.page).await?
        }
        _ => {
            return Err(
                ObjectError::Internal("a verification starts at a row of an unknown kind".into()).into()
            );
        }
    }
    core.confirm_leader(group, verify.lead.term).await?;
    Ok(Box::new(verify.page))
}

/// Verifies only that the chunks of one page of parts are on their disks. Returns the number of missing
/// chunks whose loss was not known before, and where to continue.
pub(in crate::partition) async fn verify_chunks(
    core: &Rc<Core>,
    group: GroupId,
    from: Bytes,
) -> Result<(u64, Option<Bytes>), Refusal> {
    let lead = core.lead(group)?;
    let mut verify = Verify { core, lead, group, referenced_to: None, page: Verified::default() };
    let (_, next) = verify.parts(from).await?;
    Ok((verify.page.missing_chunks, next))
}

struct Verify<'a> {
    core: &'a Rc<Core>,
    lead: Lead,
    group: GroupId,
    referenced_to: Option<ObjectId>,
    page: Verified,
}

/// A pack of which some bodies may be unreadable.
struct SuspectPack {
    /// The part that stores the pack. `None` if the pack's record is missing or damaged, or its partition
    /// does not answer.
    part: Option<Part>,
    /// The number of chunks needed to read the pack, and the number present. `None` if enough are present,
    /// but the pack belongs to another partition, which has recorded damage in it.
    shortage: Option<Shortage>,
}

impl Verify<'_> {
    async fn uploads(&mut self, from: Bytes) -> Result<(), Refusal> {
        let (parts, next) = self.parts(from).await?;
        self.page.upload_parts = parts;
        self.page.next = next.map(VerifyFrom::row);
        Ok(())
    }

    /// Compares each bucket's stored size of uploads in progress with the sum of their parts, in one
    /// snapshot.
    async fn usage_of_uploads(&mut self) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        let view = &self.lead.view;
        let scan = |kind: RowKind| view.scan(Bound::Included(kind.start()), Bound::Excluded(kind.end()));
        let mut parts = scan(RowKind::UploadPart);
        let mut usages = scan(RowKind::Usage);
        // For each bucket: the upload bytes in its usage row, and the upload bytes that were counted.
        let mut bytes: BTreeMap<BucketId, (u64, u64)> = BTreeMap::new();
        let began = core.env.now();
        while let Some((row, record)) = next_row(core, group, &mut parts).await? {
            // The length of a part with a damaged record is unknown, so the comparison is skipped. The
            // damaged record is reported when its own page is verified.
            let (Some(bucket), Ok(record)) = (rows::parse_bucket(&row), PartRecord::decode(&record)) else {
                return Ok(());
            };
            if core.env.now().since(began) > times::COUNT_TIME_MAX {
                self.page.uncounted_buckets.push(bucket);
                return Ok(());
            }
            bytes.entry(bucket).or_default().1 += record.part.body_len();
            core.env.yield_if_needed().await;
        }
        while let Some((row, sums)) = next_row(core, group, &mut usages).await? {
            if let Some(bucket) = rows::parse_bucket(&row) {
                bytes.entry(bucket).or_default().0 = stored_usage(&sums).upload_bytes;
            }
            core.env.yield_if_needed().await;
        }
        for (bucket, (stored, counted)) in
            bytes.into_iter().filter(|(_, (stored, counted))| stored != counted)
        {
            let [stored, counted] =
                [stored, counted].map(|upload_bytes| Usage { upload_bytes, ..Usage::default() });
            self.page.wrong_usages.push(WrongUsage { bucket, stored, counted });
        }
        Ok(())
    }

    /// Verifies one page of versions. `before` is the usage that earlier pages have counted for the bucket in
    /// which this page starts.
    async fn versions(&mut self, from: Bytes, before: Usage) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        let view = self.lead.view.clone();
        let failed = |error| core.index_refusal(group, &error);
        let first = rows::parse_bucket(&from);
        // The scan of the versions and the scan of the usage rows see the same snapshot, because nothing is
        // awaited between their creation.
        let mut walk = Versions::of_partition(&view, from);
        let usages_start = first.map_or(RowKind::Usage.start(), rows::usage);
        let mut usages = view.scan(Bound::Included(usages_start), Bound::Excluded(rows::after_usages()));

        let mut counted: BTreeMap<BucketId, Usage> = first.map(|first| (first, before)).into_iter().collect();
        let mut parts = Vec::new();
        let mut inline = Vec::new();
        let mut lenders = 0;
        let mut next = None;
        let mut packed = Vec::new();
        let mut borrowed = Vec::new();
        let mut damaged = BTreeSet::new();
        while let Some(Walked { row, record, is_current }) = walk.next().await.map_err(failed)? {
            if self.page.versions == core.limits.long_page_rows_max as u64
                || parts.len() + inline.len() + lenders >= PAGE_PARTS_MAX
            {
                next = Some(position(row, is_current));
                break;
            }
            let Ok(manifest) = Manifest::decode(&record) else {
                self.page.versions += 1;
                self.page.damaged_records.extend(damaged_record(&row));
                damaged.extend(rows::parse_bucket(&row));
                continue;
            };
            let key = rows::parse_version(&row).and_then(|(key, _)| String::from_utf8(key).ok());
            let (Some(bucket), Some(key)) = (rows::parse_bucket(&row), key) else { continue };
            *counted.entry(bucket).or_default() += usage_of(manifest.size, is_current);
            self.page.versions += 1;
            let owner = ChunkOwner { bucket, key, version: manifest.object, upload: None };
            match &manifest.body {
                Body::Packed(PackedAt { pack, .. }) => packed.push((*pack, owner.clone())),
                Body::Inline if manifest.size > 0 => inline.push((manifest.order(), owner.clone())),
                Body::Inline | Body::Chunked(_) | Body::Renamed(_) | Body::Remote(_) | Body::Deleted => {}
            }
            parts.extend(manifest.own_parts().map(|part| (owner.clone(), part.clone())));
            if let Some(dependent) = without_own_bytes(manifest) {
                let weight = |part: &BodyPart| if part.remote().is_some() { REMOTE_PART_WEIGHT } else { 1 };
                lenders += dependent.parts().iter().map(weight).sum::<usize>().max(1);
                borrowed.push((dependent, owner));
            }
            core.env.yield_if_needed().await;
        }

        let end = next.as_ref().and_then(|next| rows::parse_bucket(next));
        let of_end = end.and_then(|end| counted.remove(&end)).unwrap_or_default();
        self.page.next = Some(match next {
            Some(row) => VerifyFrom { row, counted: of_end },
            None => VerifyFrom::row(RowKind::KeptBody.start()),
        });
        let mut stored: BTreeMap<BucketId, Usage> = BTreeMap::new();
        while let Some((row, value)) = usages.next().await.map_err(failed)?
            && let Some(bucket) =
                rows::parse_bucket(&row).filter(|bucket| end.is_none_or(|end| *bucket < end))
        {
            stored.insert(bucket, usage_of_versions(&value));
            core.env.yield_if_needed().await;
        }
        let buckets: BTreeSet<BucketId> = counted.keys().chain(stored.keys()).copied().collect();
        for bucket in buckets {
            let of = |usages: &BTreeMap<BucketId, Usage>| usages.get(&bucket).copied().unwrap_or_default();
            let stored = of(&stored);
            let counted = of(&counted);
            // The length of an object with a damaged record is unknown, so a difference in this bucket is not
            // reported.
            if stored == counted || damaged.contains(&bucket) {
                continue;
            }
            // Part of this bucket may have been counted on earlier pages, in other snapshots, so it is
            // recounted in a single snapshot.
            if Some(bucket) == first {
                self.count_again(bucket).await?;
            } else {
                self.page.wrong_usages.push(WrongUsage { bucket, stored, counted });
            }
        }
        self.chunks_of(&parts).await?;
        self.bodies_of(inline).await?;
        self.packs_of(packed).await?;
        self.are_readable(borrowed).await
    }

    /// Verifies one page of the bodies that this partition keeps for renamed objects and for loans.
    async fn kept(&mut self, from: Bytes) -> Result<(), Refusal> {
        let (_, next) = self.parts(from.clone()).await?;
        let packed = self.packed_bodies_kept(from..next.clone().unwrap_or(rows::all_kept().end)).await?;
        self.packs_of(packed).await?;
        self.page.next = Some(VerifyFrom::row(next.unwrap_or(RowKind::Loan.start())));
        Ok(())
    }

    /// Returns the kept bodies in `rows` that are stored in packs, each with the id of its pack. Only a
    /// snapshot or a copy can still need such a body.
    async fn packed_bodies_kept(&self, rows: Range<Bytes>) -> Result<Vec<(ObjectId, ChunkOwner)>, Refusal> {
        let mut scan = self.lead.view.scan(Bound::Included(rows.start), Bound::Excluded(rows.end));
        let mut packed = Vec::new();
        while let Some((row, record)) = next_row(self.core, self.group, &mut scan).await? {
            if let Ok(Manifest { body: Body::Packed(at), object, .. }) = Manifest::decode(&record)
                && let Some(bucket) = rows::parse_bucket(&row)
                && let Some(Ok(key)) = rows::parse_kept(&row).map(String::from_utf8)
            {
                packed.push((at.pack, ChunkOwner::of_version(bucket, &key, object)));
            }
            self.core.env.yield_if_needed().await;
        }
        Ok(packed)
    }

    /// Verifies the chunks of one page of parts. Returns the number of parts, and where to continue.
    async fn parts(&mut self, from: Bytes) -> Result<(u64, Option<Bytes>), Refusal> {
        let Page { parts, damaged, next, .. } =
            references::page(self.core, &self.lead, self.group, from, |_| true, OnDamage::Skip).await?;
        self.page.damaged_records.extend(damaged.iter().filter_map(|row| damaged_record(row)));
        self.chunks_of(&parts).await?;
        Ok((parts.len() as u64, next))
    }

    /// Verifies that the inline bodies of these versions exist. Each version is given by its sequence number
    /// (`Order`) and its owner.
    async fn bodies_of(&mut self, inline: Vec<(Order, ChunkOwner)>) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        for (order, owner) in inline {
            let key = KeyView::of_owner(core, group, &self.lead.view, &owner);
            if key.has_body(owner.version, order).await? {
                continue;
            }
            let _latches = references::lock(core, group, &owner).await;
            // Check again under the latch, because the version may have been removed or its body may have
            // moved to a pack in the meantime.
            if let Some(version) = key.version_of_write(owner.version).await?
                && matches!(version.manifest.body, Body::Inline)
                && !key.has_body(owner.version, version.manifest.order()).await?
            {
                let what = Found::OfVersion(Box::new(version), 0).describe(&owner);
                self.page.bad_parts.push(BadPart {
                    bucket: owner.bucket,
                    what: format!("{what}, whose small body is missing"),
                    needed: 1,
                    present: 0,
                    silent: 0,
                });
            }
        }
        Ok(())
    }

    /// Verifies that the packs to which these versions refer can be read.
    async fn packs_of(&mut self, packed: Vec<(ObjectId, ChunkOwner)>) -> Result<(), Refusal> {
        let suspects = self.suspect_packs(packed.iter().map(|(pack, _)| *pack).collect()).await?;
        if suspects.is_empty() {
            return Ok(());
        }
        self.core.env.sleep(times::SECOND_LOOK_AFTER).await;
        let core = self.core;
        let group = self.group;
        let mut left = Vec::new();
        for (_, owner) in packed.into_iter().filter(|(pack, _)| suspects.contains_key(pack)) {
            let _latches = references::lock(core, group, &owner).await;
            let key = KeyView::of_owner(core, group, &self.lead.view, &owner);
            // The version is read again, because its body may have moved to another pack.
            let is_packed = |found: &Manifest| matches!(found.body, Body::Packed(_));
            if let Some(version) = key.version_with_body(owner.version, is_packed).await?
                && let Body::Packed(PackedAt { pack, offset }) = version.manifest.body
            {
                let range = u64::from(offset)..u64::from(offset) + version.manifest.small_len();
                let what = Found::of_small_body(version.manifest).describe(&owner);
                left.push((pack, range, owner.bucket, what));
            }
        }
        let suspects = self.suspect_packs(left.iter().map(|(pack, ..)| *pack).collect()).await?;
        let damage = DamageCheck::new(core);
        for (pack, range, bucket, what) in left {
            let Some(SuspectPack { part, shortage }) = suspects.get(&pack) else { continue };
            let readable = part.as_ref().filter(|part| {
                range.end <= part.size && shortage.is_none_or(|shortage| shortage.silent == 0)
            });
            let checked = match readable {
                Some(part) => damage.check(part, range).await,
                None => Err(Unreadable::missing(false)),
            };
            let Err(unreadable) = checked else { continue };
            self.page.bad_parts.push(match *shortage {
                Some(Shortage { needed, present, silent }) if !unreadable.is_in_doubt() => {
                    BadPart { bucket, what, needed, present, silent }
                }
                _ => unreadable.of_object(bucket, what),
            });
        }
        Ok(())
    }

    /// Returns the `packs` that do not exist or have too few intact chunks, and the packs that another partition knows to be damaged.
    async fn suspect_packs(
        &self,
        packs: BTreeSet<ObjectId>,
    ) -> Result<BTreeMap<ObjectId, SuspectPack>, Refusal> {
        let core = self.core;
        let group = self.group;
        let without_part =
            |silent| SuspectPack { part: None, shortage: Some(Shortage { needed: 1, present: 0, silent }) };
        let mut parts = Vec::new();
        let mut suspects = BTreeMap::new();
        for pack in packs {
            let name = pack.to_string();
            let key = KeyView::new(core, group, &self.lead.view, BucketId::PACKS, &name);
            let is_own = core.map.group_for(key.bucket, &name) == group;
            let found = if is_own {
                key.current().await
            } else {
                find_pack(core, pack).await.map(|found| found.map(Arc::unwrap_or_clone))
            };
            let manifest = match found {
                // A pack whose record cannot be decoded is treated like a missing pack.
                Err(refusal) if is_damage(&refusal) => None,
                Err(_) if !is_own => {
                    suspects.insert(pack, without_part(1));
                    continue;
                }
                found => found?,
            };
            match manifest.as_ref().and_then(Manifest::only_part) {
                Some(part) => parts.push((pack, part.clone(), is_own)),
                _ => drop(suspects.insert(pack, without_part(0))),
            }
        }
        let found = self.find_intact(parts.iter().map(|(_, part, _)| part)).await?;
        for ((pack, part, is_own), chunks) in parts.into_iter().zip(found) {
            let shortage = chunks.shortage(&part);
            if shortage.is_some()
                || !is_own && DamageCheck::new(core).is_any_reported([&part].into_iter()).await
            {
                suspects.insert(pack, SuspectPack { part: Some(part), shortage });
            }
        }
        Ok(suspects)
    }

    /// Compares the usage of a bucket with its versions in one snapshot.
    async fn count_again(&mut self, bucket: BucketId) -> Result<(), Refusal> {
        let counting = Box::pin(compare_with_count(self.core, &self.lead, self.group, bucket));
        let compared = self.core.env.timeout(times::COUNT_TIME_MAX, counting).await;
        match compared {
            Some(wrong) => self.page.wrong_usages.extend(wrong?),
            None => self.page.uncounted_buckets.push(bucket),
        }
        Ok(())
    }

    /// Adds the chunks of one page of garbage rows to the referenced chunks, because chunks that await
    /// removal still count as referenced.
    async fn garbage(&mut self, from: Bytes) -> Result<(), Refusal> {
        // Damaged garbage records are skipped, because they belong to no object. `bucketsctl info` reports
        // them.
        let (parts, next) = garbage::page(self.core, &self.lead, self.group, from, OnDamage::Skip).await?;
        self.refer_to(parts.iter()).await?;
        self.page.next = Some(VerifyFrom::row(next.unwrap_or_else(replicas::first_page)));
        Ok(())
    }

    /// Adds the chunks of these parts, with the disks where they belong, to the page's list of referenced
    /// chunks. Only parts with ids up to `referenced_to` are added, and none if that field is `None`.
    async fn refer_to<'a>(&mut self, parts: impl Iterator<Item = &'a Part>) -> Result<(), Refusal> {
        let (Some(last), core) = (self.referenced_to, self.core) else { return Ok(()) };
        for Part { object, placement, .. } in parts.filter(|part| part.object <= last) {
            if u64::from(placement.generation) > core.map.generation() {
                // The part's writer knew a newer topology, so this node cannot tell where the chunks belong.
                // The request fails so that it is retried after this node has learned of that topology.
                return Err(Refusal::NotLeader);
            }
            let mut chunks = Vec::with_capacity(placement.disks.len());
            for (number, place) in (0u8..).zip(&placement.disks) {
                if let Some(now) = core.map.place(placement.partition, *place) {
                    let from = now.moving.and_then(|moving| moving.from);
                    chunks.extend([Some(now.disk), from].into_iter().flatten().map(|disk| (number, disk)));
                }
            }
            if read_repair(core, &self.lead, self.group, *object).await?.is_some() {
                // While a part has a repair row, all disks keep whatever chunks they have of the part (see
                // `needed_chunks`). The part is therefore listed without specific disks.
                chunks.clear();
            }
            self.page.referenced.push(PlacedPart { object: *object, chunks });
        }
        Ok(())
    }

    /// Verifies that the chunks of these parts are on their disks.
    async fn chunks_of(&mut self, parts: &[(ChunkOwner, Part)]) -> Result<(), Refusal> {
        self.refer_to(parts.iter().map(|(_, part)| part)).await?;
        let found = self.find_intact(parts.iter().map(|(_, part)| part)).await?;
        let mut suspects = Vec::new();
        for ((owner, part), chunks) in parts.iter().zip(found) {
            if chunks.lacking == 0 && chunks.shortage(part).is_none() {
                self.note(part, &chunks, 0)
            } else {
                suspects.push((owner, part.object))
            }
        }
        if !suspects.is_empty() {
            self.core.env.sleep(times::SECOND_LOOK_AFTER).await;
            self.look_again(suspects).await?;
        }
        Ok(())
    }

    async fn look_again(&mut self, suspects: Vec<(&ChunkOwner, ObjectId)>) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        let lead = core.lead(group)?;
        let mut left: Vec<(&ChunkOwner, Found, Part, u32, bool)> = Vec::new();
        for (owner, object) in suspects {
            let _latches = references::lock(core, group, owner).await;
            if let Some((found, part)) =
                references::find_with_chunks(core, &lead.view, group, owner, object).await?
            {
                let repair = read_repair(core, &lead, group, object).await?;
                let is_unrepairable = repair.as_ref().is_some_and(|record| record.unrepairable != 0);
                let queued = repair.map_or(0, |record| record.bad_chunks | part.placement.missing);
                left.push((owner, found, part, queued, is_unrepairable));
            }
        }
        let chunks = self.find_intact(left.iter().map(|(_, _, part, ..)| part)).await?;
        let damage = DamageCheck::new(core);
        for ((owner, found, part, queued, is_unrepairable), mut chunks) in left.iter().zip(chunks) {
            let missing = chunks.lacking & !queued & !being_rebuilt(core, part);
            self.note(part, &chunks, missing);
            if chunks.damaged != 0 && chunks.silent == 0 && chunks.shortage(part).is_some() {
                // A pack is not read here, because its versions are verified one by one. A part that is too
                // large to be read in time counts as readable, unless its repair has marked chunks as
                // unrepairable.
                let may_be_readable = owner.bucket == BucketId::PACKS
                    || match damage.check(part, 0..part.size).await {
                        Ok(()) => true,
                        Err(unreadable) => unreadable.is_in_doubt() && !is_unrepairable,
                    };
                if may_be_readable {
                    chunks.present |= chunks.damaged;
                }
            }
            if missing == 0 && chunks.shortage(part).is_none() {
                continue;
            }
            let bad = BadPart {
                bucket: owner.bucket,
                what: found.describe(owner),
                needed: part.placement.k,
                present: chunks.present.count_ones() as u8,
                silent: chunks.silent.count_ones() as u8,
            };
            match self.page.bad_parts.last_mut() {
                // If several parts of one object are bad, only the part with the fewest chunks is reported.
                Some(last) if (last.bucket, &last.what) == (bad.bucket, &bad.what) => {
                    if bad.present < last.present {
                        *last = bad;
                    }
                }
                _ => self.page.bad_parts.push(bad),
            }
            for number in (0..part.placement.disks.len() as u8).filter(|number| missing >> number & 1 == 1) {
                core.report_bad_chunk(owner, part.object, number);
            }
        }
        Ok(())
    }

    /// Works like [`find_chunks`], but also consults this partition's repair rows. Chunks that are known to
    /// be damaged do not count as present. Chunks that were never written count as lacking unless their
    /// repair is queued.
    async fn find_intact<'p>(
        &self,
        parts: impl Iterator<Item = &'p Part> + Clone,
    ) -> Result<Vec<FoundChunks>, Refusal> {
        let mut found = find_chunks(self.core, parts.clone()).await;
        for (part, chunks) in parts.zip(&mut found) {
            match read_repair(self.core, &self.lead, self.group, part.object).await? {
                None => chunks.lacking |= part.placement.missing,
                Some(row) if row.is_damaged => {
                    // `bad_chunks` also lists chunks whose places have moved. Those are intact on their
                    // former disks, unless a repair has failed to read them.
                    let damaged =
                        row.bad_chunks & !self.core.map.left_behind(&part.placement) | row.unrepairable;
                    chunks.damaged = chunks.present & damaged;
                    chunks.present &= !damaged;
                }
                Some(_) => {}
            }
        }
        Ok(found)
    }

    /// Adds the chunks of a part to the page's counters. `missing` is the bit mask of the chunks whose loss
    /// was not known before.
    fn note(&mut self, part: &Part, chunks: &FoundChunks, missing: u32) {
        let count = |chunks: u32| u64::from(chunks.count_ones());
        self.page.chunks += part.placement.disks.len() as u64;
        self.page.missing_chunks += count(missing);
        self.page.repairing_chunks +=
            count((part.placement.missing | chunks.lacking | chunks.damaged) & !missing);
        self.page.silent_chunks += count(chunks.silent);
    }
}

/// Strips the version's own bytes from its manifest, leaving only what it borrows. Returns `None` if the
/// version depends on neither another record nor a data key.
fn without_own_bytes(mut version: Manifest) -> Option<Manifest> {
    match &mut version.body {
        Body::Renamed(_) => return Some(version),
        Body::Chunked(parts) => parts.all.retain(|part| part.borrowed().is_some()),
        own => *own = Body::Inline,
    }
    (version.encryption.is_some() || !version.parts().is_empty()).then_some(version)
}

/// Returns some of the records that cannot be decoded in the partitions that this core leads. Each entry is
/// the bucket, and a message that names the object and the consequence.
pub(crate) fn damaged_records(core: &Core) -> Vec<(BucketId, String)> {
    let rows = core.partitions.damaged_records.reported(&core.led_groups(), core.env.now());
    let describe = |row: &Bytes| {
        let DamagedRecord { bucket, what } = damaged_record(row)?;
        let why = match RowKind::from_key(row) {
            Some(RowKind::BeingRenamed) => {
                "the record of its rename is damaged, so it can only be read, replaced or deleted"
            }
            _ => "its record is damaged, and moves between disks cannot end until it is deleted",
        };
        Some((bucket, format!("{what}: {why}")))
    };
    rows.iter().filter_map(describe).collect()
}

/// Describes the undecodable record in `row` for a report, using only the row's key.
fn damaged_record(row: &[u8]) -> Option<DamagedRecord> {
    let what = match RowKind::from_key(row) {
        Some(RowKind::UploadPart) => {
            let upload = UploadId::from_bytes(row.get(17..33)?.try_into().ok()?);
            format!("part {} of upload {upload}", rows::parse_part(row)?)
        }
        Some(RowKind::BeingRenamed) => {
            String::from_utf8_lossy(rows::parse_object(row)?).escape_debug().to_string()
        }
        Some(RowKind::KeptBody) => {
            format!("{}, which was renamed", String::from_utf8_lossy(&rows::parse_kept(row)?).escape_debug())
        }
        _ => String::from_utf8_lossy(&rows::parse_version(row)?.0).escape_debug().to_string(),
    };
    Some(DamagedRecord { bucket: rows::parse_bucket(row)?, what })
}

/// Returns the bit mask of the part's chunks whose disks were lost and replaced, and which may not have been
/// rebuilt yet.
fn being_rebuilt(core: &Core, part: &Part) -> u32 {
    let Placement { partition, generation, disks, .. } = &part.placement;
    let chunks = (0u8..).zip(disks);
    let awaited = chunks.filter(|(_, place)| core.map.may_be_missing(*partition, **place, *generation));
    awaited.fold(0, |chunks, (number, _)| chunks | 1 << number)
}
