//! The wire encoding of group messages between nodes. The format is documented in `docs/formats/meta.md`.
//!
//! What must hold: bytes from another node never reach a protobuf parser, and no input makes the decoder
//! panic or allocate more than a small multiple of the input's size. The frame that carries a message has a
//! checksum, so messages have none of their own.

use super::{
    GroupBody, GroupMessage, LogPosition, RaftMessage, SnapshotPage, SnapshotRequest, Stage, StageRequest,
    TermsRequest, entries_are_contiguous, entry_kind, entry_type, snapshot,
};
use crate::limits::{ENTRY_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::members::raft_id;
use buckets_fields::{BadField, Fields, PutFields};
use buckets_index::Position;
use buckets_ring::id::{DiskUuid, GroupId};
use bytes::{BufMut, Bytes, BytesMut};
use raft::eraftpb::{Entry, Message, MessageType};

const VERSION: u8 = 1;

mod kind {
    pub(super) const RAFT: u8 = 1;
    pub(super) const SNAPSHOT_REQUEST: u8 = 2;
    pub(super) const SNAPSHOT_PAGE: u8 = 3;
    pub(super) const SNAPSHOT_REFUSED: u8 = 4;
    pub(super) const LOG_POSITION_REQUEST: u8 = 5;
    pub(super) const LOG_POSITION: u8 = 6;
    pub(super) const TERMS_REQUEST: u8 = 7;
    pub(super) const STAGE_REQUEST: u8 = 8;
    pub(super) const STAGE: u8 = 9;
    pub(super) const TERMS: u8 = 10;
}

/// The number that encodes each Raft message type on the wire.
const RAFT_TYPES: [(u8, MessageType); 10] = [
    (1, MessageType::MsgAppend),
    (2, MessageType::MsgAppendResponse),
    (3, MessageType::MsgRequestVote),
    (4, MessageType::MsgRequestVoteResponse),
    (5, MessageType::MsgSnapshot),
    (6, MessageType::MsgHeartbeat),
    (7, MessageType::MsgHeartbeatResponse),
    (8, MessageType::MsgTimeoutNow),
    (9, MessageType::MsgRequestPreVote),
    (10, MessageType::MsgRequestPreVoteResponse),
];
/// The founding (bootstrap) stages, indexed by the number that encodes them on the wire.
const STAGES: [Stage; 3] = [Stage::Blank, Stage::Founding, Stage::Voting];

const REJECT: u8 = 1;
const WITH_SNAPSHOT: u8 = 2;
const ENTRIES_OF_PREVIOUS: u8 = 4;
/// The maximum number of consecutive messages that reuse the entries of the preceding message instead of
/// encoding them again. The limit is enough to send the same entries to all of a leader's other voters, of
/// which there are at most 31. It also bounds how far the decoder can expand its input.
const REPEATS_MAX: usize = 31;

impl GroupMessage {
    /// Encodes the message for another node.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.encoded_bytes());
        self.encode_after(None, &mut out);
        out.freeze()
    }

    fn encode_after(&self, previous: Option<&GroupMessage>, out: &mut BytesMut) {
        out.put_u8(VERSION);
        out.put_u8(match &self.body {
            GroupBody::Raft(_) => kind::RAFT,
            GroupBody::SnapshotRequest(_) => kind::SNAPSHOT_REQUEST,
            GroupBody::SnapshotPage(_) => kind::SNAPSHOT_PAGE,
            GroupBody::SnapshotRefused { .. } => kind::SNAPSHOT_REFUSED,
            GroupBody::LogPositionRequest { .. } => kind::LOG_POSITION_REQUEST,
            GroupBody::LogPosition(_) => kind::LOG_POSITION,
            GroupBody::TermsRequest(_) => kind::TERMS_REQUEST,
            GroupBody::Terms { .. } => kind::TERMS,
            GroupBody::StageRequest(_) => kind::STAGE_REQUEST,
            GroupBody::Stage { .. } => kind::STAGE,
        });
        out.put_u32_le(self.group.0);
        out.put_slice(self.from.as_bytes());
        out.put_slice(self.to.as_bytes());
        match &self.body {
            GroupBody::Raft(message) => encode_raft(&message.0, previous.is_some(), out),
            GroupBody::SnapshotRequest(request) => {
                out.put_u64_le(request.session);
                out.put_u32_le(request.page);
                out.put_u64_le(request.index_min);
            }
            GroupBody::SnapshotPage(page) => encode_page(page, out),
            GroupBody::SnapshotRefused { session } => out.put_u64_le(*session),
            GroupBody::LogPositionRequest { round } => out.put_u64_le(*round),
            GroupBody::LogPosition(position) => {
                out.put_u64_le(position.round);
                out.put_u8(
                    u8::from(position.can_lead)
                        | (u8::from(position.was_slow) << 1)
                        | (u8::from(position.is_non_voter) << 2),
                );
                out.put_u64_le(position.last.term);
                out.put_u64_le(position.last.index);
            }
            GroupBody::TermsRequest(TermsRequest { round, leaders }) => {
                out.put_u64_le(*round);
                out.put_list(leaders, |out, (group, term)| {
                    out.put_u32_le(group.0);
                    out.put_u64_le(*term);
                });
            }
            GroupBody::Terms { round, voters } => {
                out.put_u64_le(*round);
                out.put_list(voters, |out, (group, voter)| {
                    out.put_u32_le(group.0);
                    out.put_slice(voter.as_bytes());
                });
            }
            GroupBody::StageRequest(request) => {
                out.put_u64_le(request.round);
                out.put_u64_le(request.term);
                out.put_u64_le(request.last.term);
                out.put_u64_le(request.last.index);
                out.put_short(&request.members);
            }
            GroupBody::Stage { round, stage, last } => {
                out.put_u64_le(*round);
                out.put_u8(*stage as u8);
                out.put_u64_le(last.term);
                out.put_u64_le(last.index);
            }
        }
    }

    fn entries(&self) -> &[Entry] {
        match &self.body {
            GroupBody::Raft(message) => message.0.get_entries(),
            _ => &[],
        }
    }

    /// Whether `self` and `other` carry the same entries. Comparing the first and last entry is enough,
    /// because index and term identify an entry of a group and all entries before it.
    fn has_entries_of(&self, other: &GroupMessage) -> bool {
        let ends = |message: &GroupMessage| {
            let position = |entry: &Entry| (entry.index, entry.term);
            let entries = message.entries();
            Some((position(entries.first()?), position(entries.last()?)))
        };
        let own = ends(self);
        own.is_some() && self.group == other.group && own == ends(other)
    }

    /// Returns a generous estimate of the encoded length in bytes, which also approximates the memory that
    /// the message takes.
    pub fn encoded_bytes(&self) -> usize {
        72 + match &self.body {
            GroupBody::Raft(message) => {
                let entries =
                    message.0.get_entries().iter().map(|entry| 24 + entry.data.len()).sum::<usize>();
                100 + message.0.context.len() + message.0.get_snapshot().data.len() + entries
            }
            GroupBody::SnapshotPage(page) => {
                600 + page.rows.iter().map(|(key, value)| 8 + key.len() + value.len()).sum::<usize>()
            }
            GroupBody::TermsRequest(request) => 12 * request.leaders.len(),
            GroupBody::Terms { voters, .. } => 20 * voters.len(),
            GroupBody::StageRequest(request) => request.members.len(),
            _ => 0,
        }
    }

    /// Decodes a message from another node. The decoded entries and rows share the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<GroupMessage, BadField> {
        GroupMessage::decode_after(None, Fields::of(bytes))
    }

    fn decode_after(
        previous: Option<&GroupMessage>,
        mut input: Fields<'_>,
    ) -> Result<GroupMessage, BadField> {
        let fields = &mut input;
        fields.expect("version of a group message", VERSION)?;
        let kind = fields.u8()?;
        let group = GroupId(fields.u32()?);
        let from = get_disk(fields)?;
        let to = get_disk(fields)?;
        let body = match kind {
            kind::RAFT => {
                let entries_before =
                    previous.filter(|other| other.group == group).map_or(&[][..], GroupMessage::entries);
                GroupBody::Raft(RaftMessage(Box::new(decode_raft(from, to, entries_before, fields)?)))
            }
            kind::SNAPSHOT_REQUEST => GroupBody::SnapshotRequest(SnapshotRequest {
                session: fields.u64()?,
                page: fields.u32()?,
                index_min: fields.u64()?,
            }),
            kind::SNAPSHOT_PAGE => GroupBody::SnapshotPage(decode_page(fields)?),
            kind::SNAPSHOT_REFUSED => GroupBody::SnapshotRefused { session: fields.u64()? },
            kind::LOG_POSITION_REQUEST => GroupBody::LogPositionRequest { round: fields.u64()? },
            kind::LOG_POSITION => {
                let round = fields.u64()?;
                let flags = fields.u8()?;
                let can_lead = flags & 1 != 0;
                let was_slow = flags & 2 != 0;
                let is_non_voter = flags & 4 != 0;
                let last = get_position(fields)?;
                GroupBody::LogPosition(LogPosition { round, can_lead, was_slow, is_non_voter, last })
            }
            kind::TERMS_REQUEST => GroupBody::TermsRequest(TermsRequest {
                round: fields.u64()?,
                leaders: fields.list(|fields| Ok((GroupId(fields.u32()?), fields.u64()?)))?,
            }),
            kind::TERMS => GroupBody::Terms {
                round: fields.u64()?,
                voters: fields.list(|fields| Ok((GroupId(fields.u32()?), get_disk(fields)?)))?,
            },
            kind::STAGE_REQUEST => GroupBody::StageRequest(StageRequest {
                round: fields.u64()?,
                term: fields.u64()?,
                last: get_position(fields)?,
                members: fields.shared_short()?,
            }),
            kind::STAGE => GroupBody::Stage {
                round: fields.u64()?,
                stage: fields.variant("stage", |number| STAGES.get(usize::from(number)).copied())?,
                last: get_position(fields)?,
            },
            number => return Err(BadField::Unknown { what: "group message", number }),
        };
        fields.end()?;
        Ok(GroupMessage { group, from, to, body })
    }
}

/// Encodes messages for one node and appends them to `out`. If consecutive messages carry the same entries,
/// for different voters on that node, the entries are encoded only once.
pub fn encode_list(messages: &[GroupMessage], out: &mut BytesMut) {
    // Reserve the whole size up front. Growing the buffer step by step doubles the cost, because the kernel
    // has to clear the new memory each time.
    out.reserve(4 + messages.iter().map(|message| 4 + message.encoded_bytes()).sum::<usize>());
    out.put_u32_le(messages.len() as u32);
    let mut repeats = 0;
    for (number, message) in messages.iter().enumerate() {
        let previous = number.checked_sub(1).and_then(|previous| messages.get(previous));
        let previous = previous.filter(|other| repeats < REPEATS_MAX && message.has_entries_of(other));
        repeats = if previous.is_some() { repeats + 1 } else { 0 };
        let start = out.len();
        out.put_u32_le(0);
        message.encode_after(previous, out);
        let bytes = (out.len() - start - 4) as u32;
        out[start..start + 4].copy_from_slice(&bytes.to_le_bytes());
    }
}

/// Decodes a list that [`encode_list`] encoded. Skips messages that this version cannot read, and messages
/// that reuse the entries of a skipped message.
pub fn decode_list(fields: &mut Fields<'_>) -> Result<Vec<GroupMessage>, BadField> {
    let count = fields.u32()?;
    let mut messages: Vec<GroupMessage> = Vec::new();
    let mut repeats = 0;
    let mut has_previous = false;
    for _ in 0..count {
        let previous = if has_previous && repeats < REPEATS_MAX { messages.last() } else { None };
        let decoded = GroupMessage::decode_after(previous, fields.nested()?);
        has_previous = decoded.is_ok();
        match decoded {
            Ok(message) => {
                let is_repeated = previous.is_some_and(|other| message.has_entries_of(other));
                repeats = if is_repeated { repeats + 1 } else { 0 };
                messages.push(message);
            }
            Err(error) => {
                tracing::error!(%error, "another node sent a Raft message that this version cannot read")
            }
        }
    }
    Ok(messages)
}

fn encode_raft(message: &Message, has_entries_of_previous: bool, out: &mut BytesMut) {
    let number = RAFT_TYPES.iter().find(|(_, kind)| *kind == message.get_msg_type());
    assert!(number.is_some(), "{:?} is not sent to other replicas", message.get_msg_type());
    debug_assert!(entries_are_contiguous(message), "the receiver would refuse it");
    out.put_u8(number.map_or(0, |(number, _)| *number));
    let snapshot = message.has_snapshot().then(|| message.get_snapshot());
    let flags = [
        (REJECT, message.reject),
        (WITH_SNAPSHOT, snapshot.is_some()),
        (ENTRIES_OF_PREVIOUS, has_entries_of_previous),
    ];
    out.put_u8(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum());
    for field in [
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.request_snapshot,
        message.reject_hint,
    ] {
        out.put_u64_le(field);
    }
    out.put_short(&message.context);
    if let Some(snapshot) = snapshot {
        out.put_u64_le(snapshot.get_metadata().term);
        out.put_u64_le(snapshot.get_metadata().index);
        out.put_short(&snapshot.data);
    }
    if has_entries_of_previous {
        return;
    }
    out.put_list(message.get_entries(), |out, entry| {
        out.put_u8(entry_kind(entry.get_entry_type()));
        out.put_u64_le(entry.term);
        out.put_u64_le(entry.index);
        out.put_bytes_of(&entry.data);
    });
}

fn decode_raft(
    from: DiskUuid,
    to: DiskUuid,
    entries_before: &[Entry],
    fields: &mut Fields<'_>,
) -> Result<Message, BadField> {
    let (_, kind) =
        fields.variant("Raft message", |number| RAFT_TYPES.iter().find(|(known, _)| *known == number))?;
    let flags = fields.u8()?;
    let mut message = Message::default();
    message.set_msg_type(*kind);
    message.from = raft_id(from);
    message.to = raft_id(to);
    message.reject = flags & REJECT != 0;
    for field in [
        &mut message.term,
        &mut message.log_term,
        &mut message.index,
        &mut message.commit,
        &mut message.commit_term,
        &mut message.request_snapshot,
        &mut message.reject_hint,
    ] {
        *field = fields.u64()?;
    }
    message.context = fields.shared_short()?;
    if flags & WITH_SNAPSHOT != 0 {
        let position = get_position(fields)?;
        let members = fields.shared_short()?;
        message.set_snapshot(snapshot(position, members).map_err(|_| BadField::Invalid("members"))?);
    }
    let entries = if flags & ENTRIES_OF_PREVIOUS == 0 {
        fields.list(get_entry)?
    } else if entries_before.is_empty() {
        // The message claims to reuse the entries of the previous message, but there are no such entries.
        return Err(BadField::Invalid("repeated entries"));
    } else {
        entries_before.to_vec()
    };
    message.set_entries(entries.into());
    if !entries_are_contiguous(&message) {
        return Err(BadField::Invalid("the index of an entry"));
    }
    Ok(message)
}

fn get_entry(fields: &mut Fields<'_>) -> Result<Entry, BadField> {
    let mut entry = Entry::default();
    entry.set_entry_type(fields.variant("entry type", entry_type)?);
    entry.term = fields.u64()?;
    entry.index = fields.u64()?;
    entry.data = fields.shared()?;
    if entry.data.len() > ENTRY_BYTES_MAX {
        return Err(BadField::Invalid("the length of an entry"));
    }
    Ok(entry)
}

fn encode_page(page: &SnapshotPage, out: &mut BytesMut) {
    out.put_u64_le(page.session);
    out.put_u32_le(page.page);
    out.put_u64_le(page.position.term);
    out.put_u64_le(page.position.index);
    out.put_short(&page.members);
    out.put_u8(u8::from(page.rows_total.is_some()) | (u8::from(page.is_urgent) << 1));
    out.put_u64_le(page.rows_total.unwrap_or(0));
    out.put_list(&page.rows, |out, (key, value)| {
        out.put_u16_le(key.len() as u16);
        out.put_u32_le(value.len() as u32);
        out.put_slice(key);
        out.put_slice(value);
    });
}

fn decode_page(fields: &mut Fields<'_>) -> Result<SnapshotPage, BadField> {
    let session = fields.u64()?;
    let page = fields.u32()?;
    let position = get_position(fields)?;
    let members = fields.shared_short()?;
    let flags = fields.u8()?;
    let total = fields.u64()?;
    let rows_total = (flags & 1 != 0).then_some(total);
    let is_urgent = flags & 2 != 0;
    let rows = fields.list(|fields| {
        let key_bytes = usize::from(fields.u16()?);
        let value_bytes = fields.u32()? as usize;
        if key_bytes > KEY_BYTES_MAX || value_bytes > VALUE_BYTES_MAX {
            return Err(BadField::Invalid("the length of a row"));
        }
        Ok((fields.take_shared(key_bytes)?, fields.take_shared(value_bytes)?))
    })?;
    Ok(SnapshotPage { session, page, position, members, rows, rows_total, is_urgent })
}

fn get_disk(fields: &mut Fields<'_>) -> Result<DiskUuid, BadField> {
    fields.array().map(DiskUuid::from_bytes)
}

fn get_position(fields: &mut Fields<'_>) -> Result<Position, BadField> {
    let term = fields.u64()?;
    let index = fields.u64()?;
    Ok(Position { index, term })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Members;

    fn disk(number: u8) -> DiskUuid {
        DiskUuid::from_bytes([number; 16])
    }

    fn messages() -> Vec<GroupMessage> {
        let members = Members::of_voters(&[disk(1), disk(2)]).unwrap().encode();
        let mut append = Message::default();
        append.set_msg_type(MessageType::MsgAppend);
        append.from = raft_id(disk(1));
        append.to = raft_id(disk(2));
        append.term = 7;
        append.log_term = 6;
        append.index = 41;
        append.commit = 40;
        append.commit_term = 6;
        append.context = Bytes::from_static(b"context");
        let entry = Entry { term: 7, index: 42, data: Bytes::from(vec![9; 3000]), ..Entry::default() };
        append.set_entries(vec![entry].into());
        let mut offer = Message::default();
        offer.set_msg_type(MessageType::MsgSnapshot);
        offer.from = raft_id(disk(1));
        offer.to = raft_id(disk(2));
        offer.reject = true;
        offer.set_snapshot(snapshot(Position { index: 9, term: 3 }, members.clone()).unwrap());
        let bodies = vec![
            GroupBody::Raft(RaftMessage(Box::new(append))),
            GroupBody::Raft(RaftMessage(Box::new(offer))),
            GroupBody::SnapshotRequest(SnapshotRequest { session: 1, page: 2, index_min: 3 }),
            GroupBody::SnapshotPage(SnapshotPage {
                session: 1,
                page: 2,
                position: Position { index: 5, term: 4 },
                members,
                rows: vec![
                    (Bytes::from_static(b"k"), Bytes::from_static(b"v")),
                    (Bytes::new(), Bytes::new()),
                ],
                rows_total: Some(12),
                is_urgent: true,
            }),
            GroupBody::SnapshotRefused { session: 8 },
            GroupBody::LogPositionRequest { round: 5 },
            GroupBody::LogPosition(LogPosition {
                round: 5,
                can_lead: true,
                was_slow: true,
                is_non_voter: true,
                last: Position { index: 2, term: 1 },
            }),
            GroupBody::TermsRequest(TermsRequest {
                round: 4,
                leaders: vec![(GroupId(1), 7), (GroupId(2), 8)],
            }),
            GroupBody::Terms { round: 4, voters: vec![(GroupId(1), disk(1)), (GroupId(1), disk(2))] },
            GroupBody::StageRequest(StageRequest {
                round: 6,
                term: 1 << 40,
                last: Position { index: 8, term: 5 },
                members: Bytes::from_static(b"members"),
            }),
            GroupBody::Stage { round: 6, stage: Stage::Founding, last: Position { index: 9, term: 7 } },
        ];
        bodies
            .into_iter()
            .map(|body| GroupMessage { group: GroupId(77), from: disk(1), to: disk(2), body })
            .collect()
    }

    /// The nodes of the last release understand only this exact encoding.
    #[test]
    fn the_bytes_of_messages_never_change() {
        let mut bytes = BytesMut::new();
        encode_list(&messages(), &mut bytes);
        assert_eq!(xxhash_rust::xxh3::xxh3_64(&bytes), 13_991_073_201_687_023_530);
    }

    #[test]
    fn every_message_decodes_to_itself() {
        for message in messages() {
            let bytes = message.encode();
            assert!(bytes.len() <= message.encoded_bytes(), "{message:?}");
            let decoded = GroupMessage::decode(&bytes).unwrap();
            assert_eq!(format!("{decoded:?}"), format!("{message:?}"));
            assert_eq!(decoded.encode(), bytes);
        }
    }

    #[test]
    fn truncated_messages_are_refused_and_flipped_bits_never_panic() {
        for message in messages() {
            let bytes = message.encode();
            for end in 0..bytes.len() {
                assert!(GroupMessage::decode(&bytes.slice(..end)).is_err());
                let mut flipped = bytes.to_vec();
                flipped[end] ^= 0x81;
                let _ = GroupMessage::decode(&Bytes::from(flipped));
            }
        }
    }

    #[test]
    fn entries_for_two_voters_of_a_node_are_encoded_once() {
        let first = messages().remove(0);
        let mut second = first.clone();
        second.to = disk(3);
        let GroupBody::Raft(body) = &mut second.body else { panic!() };
        body.0.to = raft_id(disk(3));
        body.0.commit = 39;
        let list = |messages: &[&GroupMessage]| {
            let mut out = BytesMut::new();
            encode_list(&messages.iter().map(|message| (*message).clone()).collect::<Vec<_>>(), &mut out);
            out.freeze()
        };
        let check = |messages: &[&GroupMessage], bodies: usize| {
            let bytes = list(messages);
            assert!((bodies * 3000..bodies * 3000 + messages.len() * 200).contains(&bytes.len()));
            let decoded = decode_list(&mut Fields::of(&bytes)).unwrap();
            assert_eq!(format!("{:?}", decoded.iter().collect::<Vec<_>>()), format!("{messages:?}"));
            bytes
        };
        let both = check(&[&first, &second], 1);
        check(&[&first, &second, &first, &second], 1);
        check(&[&first; 40], 2);
        let decoded = |bytes: &[u8]| decode_list(&mut Fields::new(bytes)).unwrap().len();
        // Without the first message the entries are missing.
        let without_the_first = [&1_u32.to_le_bytes()[..], &both[4 + 4 + first.encode().len()..]].concat();
        assert_eq!(decoded(&without_the_first), 0);
        // Messages with other entries are encoded in full.
        let of_other_group = GroupMessage { group: GroupId(78), ..first.clone() };
        check(&[&of_other_group, &second], 2);
        let mut older = first.clone();
        let GroupBody::Raft(body) = &mut older.body else { panic!() };
        body.0.mut_entries()[0].term = 6;
        check(&[&older, &second], 2);
        let mut longer = first.clone();
        let GroupBody::Raft(body) = &mut longer.body else { panic!() };
        body.0.mut_entries().push(Entry { term: 7, index: 43, ..Entry::default() });
        check(&[&longer, &second], 2);
        // Too many repetitions in a row are left out.
        let one = &both[4 + 4 + first.encode().len()..];
        let many = [&40_u32.to_le_bytes()[..], &list(&[&first])[4..], &one.repeat(39)].concat();
        assert_eq!(decoded(&many), 1 + REPEATS_MAX);
    }

    #[test]
    fn an_unknown_message_does_not_affect_the_others() {
        let all = messages();
        let append = &all[0];
        let other = &all[2];
        let mut bytes = BytesMut::new();
        encode_list(&[other.clone(), append.clone(), append.clone(), other.clone()], &mut bytes);
        // The kind of the second one. The third one has its entries.
        bytes[4 + 4 + other.encode().len() + 4 + 1] = 99;
        let decoded = decode_list(&mut Fields::new(&bytes)).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{:?}", [other, other]));
    }

    #[test]
    fn entries_share_the_memory_of_the_frame() {
        let bytes = messages()[0].encode();
        let memory = bytes.as_ptr_range();
        let GroupBody::Raft(message) = GroupMessage::decode(&bytes).unwrap().body else { panic!() };
        assert!(memory.contains(&message.0.get_entries()[0].data.as_ptr()));
    }

    #[test]
    fn messages_can_be_sent_to_other_cores() {
        fn is_send<T: Send>() {}
        is_send::<GroupMessage>();
    }
}
