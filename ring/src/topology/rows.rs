//! The topology as rows of the root group, so that a change writes and sends only what it changes.
//!
//! What must hold: the first row has a checksum of all others. So rows of different generations are never taken for a topology.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::v2::{File, Piece};
use super::{TopologyError, TopologyJson};
use crate::sealed_json::SealError;

/// So many sets, disks and partitions share a row. It stays below 1 MiB while all their places move.
const NUMBERS_PER_ROW: usize = 32;

/// The first row.
#[derive(Serialize, Deserialize)]
struct Head {
    /// XXH3-128 of the other rows, in hexadecimal digits.
    rows: String,
    /// Without sets, disks and partitions.
    rest: File,
}

impl TopologyJson {
    /// The values of its rows, in order.
    pub fn to_rows(&self) -> Vec<Vec<u8>> {
        let mut rest = File::from_checked(self);
        let mut rows: Vec<Vec<u8>> = rest.take_pieces(NUMBERS_PER_ROW).iter().map(to_json).collect();
        let head = Head { rows: checksum(rows.iter().map(Vec::as_slice)), rest };
        rows.insert(0, to_json(&head));
        rows
    }

    /// Reads [`TopologyJson::to_rows`], or the single row of earlier format levels. `None`: rows are missing, or of another generation.
    pub fn from_rows(rows: &[&[u8]]) -> Result<Option<TopologyJson>, TopologyError> {
        let Some((first, others)) = rows.split_first() else { return Ok(None) };
        if !first.starts_with(br#"{"rows":"#) {
            return TopologyJson::parse(first).map(Some);
        }
        let misshapen = |error: serde_json::Error| SealError::Shape(error.to_string());
        let Head { rows, mut rest } = serde_json::from_slice(first).map_err(misshapen)?;
        if rows != checksum(others.iter().copied()) {
            return Ok(None);
        }
        let pieces: Result<Vec<Piece>, _> = others.iter().map(|row| serde_json::from_slice(row)).collect();
        rest.put_pieces(pieces.map_err(misshapen)?)?;
        let topology = rest.into_unchecked()?;
        topology.check()?;
        Ok(Some(topology))
    }
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    match serde_json::to_vec(value) {
        Ok(json) => json,
        Err(error) => unreachable!("every topology can be written as JSON: {error}"),
    }
}

fn checksum<'a>(rows: impl Iterator<Item = &'a [u8]>) -> String {
    let mut hash = Xxh3::new();
    rows.for_each(|row| hash.update(row));
    format!("{:032x}", hash.digest128())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Change;
    use crate::plan::tests::topology;

    fn read(rows: &[Vec<u8>]) -> Option<TopologyJson> {
        TopologyJson::from_rows(&rows.iter().map(Vec::as_slice).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn a_change_alters_few_rows_and_mixed_rows_are_no_topology() {
        let before = topology(50);
        let after = before.after(&Change::LoseDisks { disks: vec![100] }).unwrap();
        let (old, new) = (before.to_rows(), after.to_rows());
        assert_eq!((read(&old), read(&new)), (Some(before.clone()), Some(after)));
        let changed: Vec<usize> = (0..new.len()).filter(|row| old[*row] != new[*row]).collect();
        assert_eq!((new.len(), changed), (8, vec![0, 4]));
        assert_eq!(read(&[&new[..1], &old[1..]].concat()), None);
        assert_eq!(read(&new[..7]), None);
        assert_eq!(read(&[before.to_short_bytes()]), Some(before));
    }
}
