//! Parses `xl.meta`, format 1.3, the file in which one drive stores the metadata of a key.
//!
//! ```text
//! "XL2 ", major and minor format (16 bits each, little endian); then MessagePack:
//! binary    format of headers, format of records, number of versions; for each version a binary header and a binary record
//! integer   the lower 32 bits of the XXH64 of that
//! 1, map    from version IDs to the shards of small bodies; only if there are any
//! ```

use rmpv::Value;
use rmpv::decode::read_value;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use uuid::Uuid;
use xxhash_rust::xxh64::xxh64;

/// The largest erasure block size that is accepted. MinIO uses blocks of 1 MiB, and older releases used 10
/// MiB.
const BLOCK_BYTES_MAX: u64 = 64 << 20;
const SHARDS_MAX: u64 = 32;

/// The metadata of one version, as stored on one drive.
#[derive(Clone, Default)]
pub(crate) struct Record {
    /// The version ID. The nil UUID represents the version `null`.
    pub(crate) id: Uuid,
    pub(crate) modified_unix_ns: i64,
    /// How the body is stored, or `None` for a delete marker.
    pub(crate) layout: Option<Layout>,
    /// Headers, with names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    /// MinIO's own fields, with names in lower case and without `x-minio-internal-`.
    pub(crate) internal: BTreeMap<String, Vec<u8>>,
    /// The zero-based index of the shard that is assigned to this drive's position in the set.
    pub(crate) shard: usize,
    /// Whether the record's `EcIndex` field agrees with `shard`. They can differ because MinIO writes the
    /// drive's position into `EcIndex` when it copies an object onto itself.
    pub(crate) is_shard_confirmed: bool,
    /// The shard that is stored inline in `xl.meta` under this version's ID, if any.
    pub(crate) inline: Option<Arc<[u8]>>,
}

/// How a body is stored. The layout of a version is the same on all drives.
#[derive(Clone, PartialEq)]
pub(crate) struct Layout {
    /// The name of the folder with the parts.
    pub(crate) folder: Uuid,
    pub(crate) data_shards: usize,
    pub(crate) has_parity: bool,
    pub(crate) block_bytes: u64,
    pub(crate) parts: Vec<Part>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Part {
    pub(crate) number: u32,
    /// The size of the part after compression and encryption.
    pub(crate) stored_bytes: u64,
    /// The size of the part before compression and encryption, if it is known.
    pub(crate) uploaded_bytes: Option<u64>,
}

/// Parses an `xl.meta` file and returns its versions, newest first. `position` is the position of the file's
/// drive in its set.
pub(crate) fn parse(file: &[u8], position: usize) -> io::Result<Vec<Record>> {
    let damaged = || io::Error::other("xl.meta is damaged");
    let mut rest = match file {
        [b'X', b'L', b'2', b' ', 1, 0, 3, 0, rest @ ..] => rest,
        [b'X', b'L', b'2', b' ', 1, 0, 0..3, 0, ..] | [b'X', b'L', b'2', b' ', b'1', ..] => {
            return Err(too_old());
        }
        [b'X', b'L', b'2', b' ', ..] => return Err(io::Error::other("xl.meta has an unknown format")),
        _ => return Err(damaged()),
    };
    let (Some(Value::Binary(versions)), Some(checksum)) = (next(&mut rest), next(&mut rest)) else {
        return Err(damaged());
    };
    if checksum.as_u64() != Some(xxh64(&versions, 0) & u64::from(u32::MAX)) {
        return Err(damaged());
    }
    // Damaged inline data is not an error here: shards have their own checksums, and the other drives
    // compensate for a damaged shard.
    let shards = rest.strip_prefix(&[1]).and_then(|mut map| next(&mut map)).unwrap_or(Value::Nil);
    let mut rest = versions.as_slice();
    let [Some(0..=3), Some(0..=3), Some(count)] = [(); 3].map(|()| next(&mut rest)?.as_u64()) else {
        return Err(io::Error::other("xl.meta has an unknown format"));
    };
    let mut records = Vec::new();
    for _ in 0..count {
        // Skip the version's header, which only repeats fields of the record.
        let (Some(_), Some(Value::Binary(record))) = (next(&mut rest), next(&mut rest)) else {
            return Err(damaged());
        };
        let record = next(&mut record.as_slice()).ok_or_else(damaged)?;
        let record = match record["Type"].as_u64() {
            Some(1) => object(&record["V2Obj"], &shards, position),
            Some(2) => version(&record["DelObj"]),
            Some(3) => return Err(too_old()),
            _ => None,
        };
        let record = record.ok_or_else(|| io::Error::other("xl.meta has a version of an unknown kind"))?;
        // Skip a `free-version` record, which only reminds MinIO to delete a body in a remote tier.
        if !record.internal.contains_key("free-version") {
            records.push(record);
        }
    }
    Ok(records)
}

/// Returns the beginning of an `xl.meta` file, without the inline shards. [`parse`] finds the same versions in
/// the result as in the whole file.
pub(crate) fn without_shards(file: &[u8]) -> &[u8] {
    let mut rest = file.get(8..).unwrap_or_default();
    let _versions_and_checksum = (next(&mut rest), next(&mut rest));
    &file[..file.len() - rest.len()]
}

pub(crate) fn too_old() -> io::Error {
    io::Error::other("it has a format that MinIO wrote until 2021; start MinIO, and migrate from its URL")
}

/// Reads the next MessagePack value and advances `bytes` past it.
pub(crate) fn next(bytes: &mut &[u8]) -> Option<Value> {
    read_value(bytes).ok()
}

/// Parses the fields that objects and delete markers have in common.
fn version(fields: &Value) -> Option<Record> {
    let internal = entries(&fields["MetaSys"]).map(|(name, value)| {
        (name.strip_prefix("x-minio-internal-").unwrap_or(&name).to_owned(), value.to_vec())
    });
    // Some clients send header values in Latin-1, so a value that is not UTF-8 is decoded as Latin-1.
    let text = |bytes: &[u8]| {
        String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect())
    };
    Some(Record {
        id: Uuid::from_slice(fields["ID"].as_slice()?).ok()?,
        modified_unix_ns: fields["MTime"].as_i64()?,
        headers: entries(&fields["MetaUsr"]).map(|(name, value)| (name, text(value))).collect(),
        internal: internal.collect(),
        ..Record::default()
    })
}

fn object(fields: &Value, shards: &Value, position: usize) -> Option<Record> {
    let number = |name: &str| fields[name].as_u64();
    let data = number("EcM")?;
    let parity = number("EcN")?;
    let block_bytes = number("EcBSize")?;
    let shard = fields["EcDist"][position].as_u64()?.checked_sub(1)?;
    let is_shard_confirmed = number("EcIndex") == Some(shard + 1);
    // The value 1 means Reed-Solomon in `EcAlgo` and HighwayHash in `CSumAlgo`. MinIO writes no other
    // algorithms so far.
    let is_known = number("EcAlgo")? == 1 && number("CSumAlgo")? == 1;
    let is_sane = (1..=SHARDS_MAX).contains(&data) && parity <= SHARDS_MAX && shard < data + parity;
    if !is_known || !is_sane || !(1..=BLOCK_BYTES_MAX).contains(&block_bytes) {
        return None;
    }
    let part = |(at, number): (usize, &Value)| {
        Some(Part {
            number: u32::try_from(number.as_u64()?).ok()?,
            stored_bytes: fields["PartSizes"][at].as_u64()?,
            uploaded_bytes: fields["PartASizes"][at].as_u64(),
        })
    };
    let parts: Vec<Part> =
        fields["PartNums"].as_array()?.iter().enumerate().map(part).collect::<Option<_>>()?;
    if parts.iter().try_fold(0_u64, |sum, part| sum.checked_add(part.stored_bytes))? != number("Size")? {
        return None;
    }
    let folder = Uuid::from_slice(fields["DDir"].as_slice()?).ok()?;
    let layout = Layout { folder, data_shards: data as usize, has_parity: parity > 0, block_bytes, parts };
    let record = version(fields)?;
    // Look for an inline shard regardless of the `inline-data` flag. The flag is unreliable, because a copy
    // inherits it from the source object, wherever the copy's own shards are stored.
    let inline = shards[record.name().as_str()].as_slice().filter(|shard| !shard.is_empty()).map(Arc::from);
    Some(Record { layout: Some(layout), shard: shard as usize, is_shard_confirmed, inline, ..record })
}

/// The entries of a map of strings or bytes, with names in lower case.
fn entries(map: &Value) -> impl Iterator<Item = (String, &[u8])> {
    let entries = map.as_map().into_iter().flatten();
    entries.filter_map(|(name, value)| {
        Some((name.as_str()?.to_ascii_lowercase(), value.as_slice().unwrap_or_default()))
    })
}

impl Record {
    /// The version ID, as clients see it.
    pub(crate) fn name(&self) -> String {
        if self.id.is_nil() { "null".to_owned() } else { self.id.to_string() }
    }

    /// Returns whether two records come from the same upload or deletion. Their tags and locks may differ,
    /// because those can be changed later.
    pub(crate) fn is_same_write(&self, other: &Record) -> bool {
        (self.id, self.modified_unix_ns, &self.layout) == (other.id, other.modified_unix_ns, &other.layout)
    }

    /// Whether the body was moved to a remote tier.
    pub(crate) fn is_tiered(&self) -> bool {
        self.internal.get("transition-status").is_some_and(|status| status == b"complete")
    }

    /// The name of the remote tier that has the body.
    pub(crate) fn tier(&self) -> Option<String> {
        let name = self.internal.get("transition-tier")?;
        self.is_tiered().then(|| String::from_utf8_lossy(name).into_owned())
    }

    /// Returns whether the version was deleted, and is only kept until the deletion has been replicated.
    pub(crate) fn is_purged(&self) -> bool {
        self.internal.get("purgestatus").is_some_and(|status| !status.is_empty())
    }
}
