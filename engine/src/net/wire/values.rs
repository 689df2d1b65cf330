//! The wire format of numbers, strings, lists, records and other values that occur in several messages.

use super::codec::{Codec, In, Out, Wire, get, put, values, wire};
use crate::api::{
    AccountId, BucketDocument, BucketSettings, Checksum, ChecksumAlgorithm, ChecksumKind, DocumentId, ETag,
    EncryptionScheme, RemoteId, RemovedVersion, Requester, Usage, VersionId,
};
use crate::map::DiskState;
use crate::net::message::{ChunkId, Leadership};
use crate::records::manifest::{
    ChunkOwner, Loan, Manifest, PartRecord, RenameRecord, SealedKey, UploadRecord, decode_settings,
    encode_settings, get_etag, get_requester, get_scheme, put_etag, put_requester, put_scheme,
    put_sealed_key, sealed_key,
};
use crate::stats::report::NodeReport;
use crate::stats::verified::VerifyFrom;
use buckets_fields::{BadField, PutFields};
use buckets_ring::coding::Coding;
use buckets_ring::endpoint::{Endpoint, NodeAddress};
use buckets_ring::id::{BucketId, DiskUuid, GroupId, ObjectId, UploadId};
use buckets_ring::times_of_day::TimesOfDay;
use bytes::{BufMut, Bytes};
use bytestring::ByteString;
use std::any::type_name;
use std::sync::Arc;
use std::time::Duration;

values! {
    bool: |value, head| head.put_bool(*value), |fields| fields.bool();
    u16, u32, u64, u128, i64:
        |number, head| head.put_slice(&number.to_le_bytes()),
        |fields| fields.take_array().map(|bytes| Self::from_le_bytes(*bytes));
    usize: |size, head| head.put_size(*size), |fields| fields.size();
    String: |text, head| head.put_text(text), |fields| fields.text();
    ByteString: |text, head| head.put_text(text), |fields| fields.text().map(ByteString::from);
    Bytes: |bytes, head| head.put_bytes_of(bytes), |fields| fields.shared();
    // A `Duration` is sent in milliseconds, unless its field names a codec with another unit.
    Duration:
        |time, head| head.put_u64_le(time.as_millis().try_into().unwrap_or(u64::MAX)),
        |fields| fields.u64().map(Duration::from_millis);

    BucketId, DiskUuid, ObjectId, UploadId:
        |id, head| head.put_slice(id.as_bytes()),
        |fields| fields.take_array().map(|bytes| Self::from_bytes(*bytes));
    GroupId: |group, head| head.put_u32_le(group.0), |fields| fields.u32().map(GroupId);
    RemoteId: |remote, head| head.put_u64_le(remote.0), |fields| fields.u64().map(RemoteId);
    DocumentId: |document, head| head.put_u64_le(document.0), |fields| fields.u64().map(DocumentId);

    ChunkOwner, Loan, Manifest, PartRecord, RemovedVersion, RenameRecord, UploadRecord:
        |record, head| head.put_bytes_of(&record.encode()), |fields| Ok(Self::decode(fields.bytes()?)?);
    BucketSettings:
        |settings, head| head.put_bytes_of(&encode_settings(settings)),
        |fields| Ok(decode_settings(fields.bytes()?)?);
    NodeReport:
        |report, head| head.put_bytes_of(&serde_json::to_vec(report).unwrap_or_default()),
        |fields| serde_json::from_slice(fields.bytes()?).map_err(|_| BadField::Invalid("a node report"));
    Option<Box<Requester>>: |requester, head| put_requester(requester, head), |fields| get_requester(fields);
    ETag: |etag, head| put_etag(head, etag), |fields| get_etag(fields);
    Option<EncryptionScheme>: |scheme, head| put_scheme(head, scheme.as_ref()), |fields| get_scheme(fields);
    SealedKey:
        |key, head| put_sealed_key(head, Some(key)),
        |fields| sealed_key(fields)?.ok_or(BadField::Invalid("a data key"));

    ChecksumAlgorithm:
        |algorithm, head| head.put_u8(algorithm.code()),
        |fields| fields.variant("checksum algorithm", Self::of_code);
    ChecksumKind:
        |kind, head| head.put_u8(kind.code()), |fields| fields.variant("checksum kind", Self::of_code);
    BucketDocument:
        |document, head| head.put_u8(document.code()), |fields| fields.variant("document", Self::of_code);
    DiskState:
        |state, head| head.put_u8(state.number()),
        |fields| fields.variant("state of a disk", Self::from_number);

    AccountId:
        |account, head| head.put_text(account.as_str()),
        |fields| AccountId::parse(&fields.text()?).ok_or(BadField::Invalid("an account"));
    Endpoint, NodeAddress, TimesOfDay:
        |value, head| head.put_text(&value.to_string()),
        |fields| fields.text()?.parse().map_err(|_| BadField::Invalid(type_name::<Self>()));
    Coding:
        |coding, head| head.put_slice(&[coding.k(), coding.m()]),
        |fields| Coding::new(fields.u8()?, fields.u8()?).ok_or(BadField::Invalid("an erasure code"));
}

impl Wire for u8 {
    fn put(&self, out: &mut Out) {
        out.head.put_u8(*self);
    }

    fn get(input: &mut In<'_>) -> Result<u8, BadField> {
        input.fields.u8()
    }

    /// Writes all bytes with a single copy.
    fn put_items(bytes: &[u8], out: &mut Out) {
        out.head.put_slice(bytes);
    }

    fn get_items(count: usize, input: &mut In<'_>) -> Result<Vec<u8>, BadField> {
        input.fields.take(count).map(<[u8]>::to_vec)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Out) {
        out.head.put_u32_le(u32::try_from(self.len()).unwrap_or(u32::MAX));
        T::put_items(self, out);
    }

    fn get(input: &mut In<'_>) -> Result<Vec<T>, BadField> {
        let count = input.fields.u32()?;
        T::get_items(count as usize, input)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Out) {
        out.head.put_bool(self.is_some());
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn get(input: &mut In<'_>) -> Result<Option<T>, BadField> {
        if input.fields.bool()? { get(input).map(Some) } else { Ok(None) }
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, out: &mut Out) {
        (**self).put(out);
    }

    fn get(input: &mut In<'_>) -> Result<Box<T>, BadField> {
        get(input).map(Box::new)
    }
}

impl<T: Wire> Wire for Arc<T> {
    fn put(&self, out: &mut Out) {
        (**self).put(out);
    }

    fn get(input: &mut In<'_>) -> Result<Arc<T>, BadField> {
        get(input).map(Arc::new)
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Out) {
        self.0.put(out);
        self.1.put(out);
    }

    fn get(input: &mut In<'_>) -> Result<(A, B), BadField> {
        Ok((get(input)?, get(input)?))
    }
}

wire! {
    struct Checksum { algorithm, kind, value }
    struct ChunkId { object, number }
    struct Leadership { group, disk, term }
    struct Usage { objects, noncurrent_versions, bytes, upload_bytes }
    struct VerifyFrom { row, counted }
}

wire! { enum Option<VersionId> "version id" {
    0 => None,
    1 () => Some(VersionId::Null),
    2 (object, order) => Some(VersionId::Id { object, order }),
} }

/// The codec that sends a `Duration` in microseconds, as a u64.
pub(super) enum Micros {}

impl Codec<Duration> for Micros {
    fn put(time: &Duration, out: &mut Out) {
        put(&u64::try_from(time.as_micros()).unwrap_or(u64::MAX), out);
    }

    fn get(input: &mut In<'_>) -> Result<Duration, BadField> {
        get(input).map(Duration::from_micros)
    }
}

/// The codec that sends a `Duration` in microseconds, as a u32.
pub(super) enum Micros32 {}

impl Codec<Duration> for Micros32 {
    fn put(time: &Duration, out: &mut Out) {
        put(&u32::try_from(time.as_micros()).unwrap_or(u32::MAX), out);
    }

    fn get(input: &mut In<'_>) -> Result<Duration, BadField> {
        get::<u32>(input).map(|micros| Duration::from_micros(micros.into()))
    }
}
