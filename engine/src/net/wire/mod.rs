//! Encodes and decodes requests, replies and notices between nodes.
//!
//! What must hold:
//! - Every message head begins with its format version and its kind. An unknown variant has its own error
//!   ([`BadField::Unknown`]), because it means that the sender runs a newer version.
//! - Decoding is safe for any input: it never panics, and allocates memory only in proportion to the input.
//! - Object bodies are sent in the payload. Blocks of chunks are sent without copying, and small bodies are
//!   copied. Long batches of Raft messages are also sent in the payload. Everything else is in the head.
//!   Records of the index are sent in their stored format ([`crate::records::manifest`]).
//! - A newer version adds variants or a new format version of a head, and never changes the existing ones.
//!
//! `docs/formats/wire.md` shows the bytes. Integers are little-endian. Text, records and raw bytes begin with
//! their length (u32), lists with their count (u32), optional values with 0 or 1. Each message is described
//! once for both encoding and decoding: see `codec::wire`.

mod blocks;
mod codec;
mod partition_op;
mod payload;
mod reply;
mod request;
mod root_op;
#[cfg(test)]
mod tests;
mod values;

use crate::health::broken_links::LinkReport;
use crate::net::message::{Answer, Request};
use blocks::InPayload;
use buckets_fields::{BadField, Fields};
use buckets_meta::{GroupMessage, decode_list, encode_list};
use buckets_peer::Message;
use bytes::{BufMut, Bytes, BytesMut};
use codec::{Codec, In, Out, Wire, get, put, values, wire};
use payload::{BAD_PAYLOAD, Blocks};

/// The format version of heads that this build writes and reads.
const VERSION: u8 = 1;

/// Batches of Raft messages of at least this size are sent as payload, which is cheaper to authenticate than
/// a head. For shorter batches, the payload's additional authentication tag would cost more than it saves.
const PAYLOAD_BATCH_BYTES: usize = 2 << 10;

/// The values of the byte that gives the kind of a message head.
mod kind {
    pub(super) const REQUEST: u8 = 1;
    pub(super) const ANSWER: u8 = 2;
    pub(super) const NOTICE: u8 = 3;
}

/// A message without a reply.
#[derive(Debug)]
pub enum Notice {
    /// Raft messages: a batch from one core to another, in order.
    Groups(Vec<GroupMessage>),
}

wire! { enum Notice "notice" {
    1 => Groups(messages) if is_short(messages),
    2 (messages: InPayload) => Groups(messages),
} }

fn is_short(messages: &[GroupMessage]) -> bool {
    messages.iter().map(GroupMessage::encoded_bytes).sum::<usize>() < PAYLOAD_BATCH_BYTES
}

impl Codec<Vec<GroupMessage>> for InPayload {
    fn put(messages: &Vec<GroupMessage>, out: &mut Out) {
        let mut bytes = BytesMut::new();
        encode_list(messages, &mut bytes);
        InPayload::put(&bytes.freeze(), out);
    }

    fn get(input: &mut In<'_>) -> Result<Vec<GroupMessage>, BadField> {
        let received: Bytes = InPayload::get(input)?;
        // The Raft log retains the decoded entries, which share this buffer. Copy the bytes, because a
        // payload's buffer is larger than its content.
        let bytes = Bytes::copy_from_slice(&received);
        let mut fields = Fields::of(&bytes);
        let messages = decode_list(&mut fields)?;
        fields.end()?;
        Ok(messages)
    }
}

values! {
    Vec<GroupMessage>: |messages, head| encode_list(messages, head), |fields| decode_list(fields);
}

/// Encodes a request to another node.
pub(crate) fn encode_request(request: &Request) -> Message {
    encode(kind::REQUEST, request)
}

/// Decodes a request of another node.
pub(crate) fn decode_request(message: Message) -> Result<Request, BadField> {
    let request = decode(kind::REQUEST, message);
    match &request {
        // `len` is the length of a block without its padding, so it must not exceed the length of the
        // payload.
        Ok(Request::ChunkAppend { data, len, .. } | Request::ChunkAppendWithGaps { data, len, .. })
            if *len as usize > data.len() =>
        {
            Err(BAD_PAYLOAD)
        }
        _ => request,
    }
}

/// Encodes the reply to another node.
pub(crate) fn encode_answer(answer: &Answer) -> Message {
    encode(kind::ANSWER, answer)
}

/// Decodes the reply of another node.
pub(crate) fn decode_answer(message: Message) -> Result<Answer, BadField> {
    decode(kind::ANSWER, message)
}

/// Encodes the response to [`Request::CompareLinks`], which has neither a variant byte nor a number.
pub(crate) fn encode_link_report(report: &LinkReport) -> Message {
    encode(kind::ANSWER, report)
}

pub(crate) fn decode_link_report(message: Message) -> Result<LinkReport, BadField> {
    decode(kind::ANSWER, message)
}

/// Encodes a notice to another node.
pub(crate) fn encode_notice(notice: &Notice) -> Message {
    encode(kind::NOTICE, notice)
}

/// Decodes a notice of another node.
pub(crate) fn decode_notice(message: Message) -> Result<Notice, BadField> {
    decode(kind::NOTICE, message)
}

fn encode(kind: u8, value: &impl Wire) -> Message {
    let mut out = Out { head: BytesMut::with_capacity(128), payload: Vec::new(), error_depth: 0 };
    out.head.put_u8(VERSION);
    out.head.put_u8(kind);
    put(value, &mut out);
    Message { head: out.head.freeze(), payload: out.payload }
}

fn decode<T: Wire>(kind: u8, message: Message) -> Result<T, BadField> {
    let Message { head, payload } = message;
    let mut input = In { fields: Fields::of(&head), blocks: Blocks::new(payload), error_depth: 0 };
    input.fields.expect("format version", VERSION)?;
    // Rejects a message of the wrong kind, for example a request where a reply is expected.
    input.fields.expect("message of kind", kind)?;
    let value = get(&mut input)?;
    input.fields.end()?;
    input.blocks.end()?;
    Ok(value)
}
