//! The scrub progress of a disk, and the days on which the disk had errors: `<disk>/.buckets.sys/scrub.json`.
//!
//! What must hold: the content of this file affects only when data is scrubbed and what is reported to
//! operators. If the file is damaged or outdated, data is just verified again.

use crate::sealed_json::{self, SealError};
use serde::{Deserialize, Serialize};

/// The name of the file with the scrub progress, which is stored next to `format.json`.
pub const SCRUB_FILE: &str = "scrub.json";

const VERSION: &str = "1";

/// The scrub progress of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScrubJson {
    /// The progress of the current pass: the chunks of all objects whose ids are below this value in their
    /// first 64 bits have been verified. The meaning differs with [`ScrubOrder::ByPosition`].
    pub position: u64,
    /// When this pass began, in Unix milliseconds.
    pub began_unix_ms: u64,
    /// When the last full pass ended, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_unix_ms: Option<u64>,
    /// Whether an operator requested this pass, in which case it does not follow the schedule.
    pub is_requested: bool,
    /// Whether an operator has paused the scrub.
    pub is_paused: bool,
    /// When the disk last had errors, in days since 1970.
    #[serde(default)]
    pub last_error_day: u64,
    /// A bitmap of the days on which the disk had errors. Bit `i` is the day `i` days before
    /// `last_error_day`.
    #[serde(default)]
    pub error_days: u32,
}

/// The order in which a scrub verifies chunks. A pass whose progress was stored for a different order starts
/// over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrubOrder {
    /// Chunks are verified in the order of their object ids.
    ById,
    /// Chunks are verified in their physical order on the disk. [`ScrubJson::position`] is then the unit of
    /// chunk space before which all blocks have been verified.
    ByPosition,
}

#[derive(Serialize, Deserialize)]
struct File {
    version: String,
    /// The position of a pass in [`ScrubOrder::ByPosition`]. It is stored in a separate JSON field, which
    /// older builds ignore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unit: Option<u64>,
    #[serde(flatten)]
    scrub: ScrubJson,
}

impl ScrubJson {
    /// Returns the content of the `scrub.json` file for a pass in the given `order`.
    pub fn to_bytes(&self, order: ScrubOrder) -> Vec<u8> {
        let (position, unit) = match order {
            ScrubOrder::ById => (self.position, None),
            ScrubOrder::ByPosition => (0, Some(self.position)),
        };
        sealed_json::seal(&File { version: VERSION.to_owned(), unit, scrub: ScrubJson { position, ..*self } })
    }

    /// Parses the `scrub.json` file, and reads the position that was stored for the given `order`.
    pub fn parse(bytes: &[u8], order: ScrubOrder) -> Result<ScrubJson, SealError> {
        let file: File = sealed_json::open(bytes)?;
        let position = match order {
            ScrubOrder::ById => file.scrub.position,
            ScrubOrder::ByPosition => file.unit.unwrap_or(0),
        };
        match file.version.as_str() {
            VERSION => Ok(ScrubJson { position, ..file.scrub }),
            other => Err(SealError::Shape(format!("its version is {other}, this build supports {VERSION}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_in_the_other_order_starts_again_and_keeps_the_rest() {
        let scrub = ScrubJson { position: 77, began_unix_ms: 5, is_paused: true, ..ScrubJson::default() };
        let orders = [ScrubOrder::ById, ScrubOrder::ByPosition];
        for (written, read) in orders.into_iter().flat_map(|written| orders.map(|read| (written, read))) {
            let position = if written == read { 77 } else { 0 };
            let parsed = ScrubJson::parse(&scrub.to_bytes(written), read);
            assert_eq!(parsed, Ok(ScrubJson { position, ..scrub }));
        }
    }

    #[test]
    fn a_file_is_read_back_and_damage_is_detected() {
        let scrub = ScrubJson {
            position: u64::MAX - 1,
            began_unix_ms: 1_800_000_000_000,
            completed_unix_ms: Some(7),
            is_requested: true,
            is_paused: false,
            last_error_day: 20_833,
            error_days: 0b101,
        };
        for scrub in [scrub, ScrubJson::default()] {
            assert_eq!(ScrubJson::parse(&scrub.to_bytes(ScrubOrder::ById), ScrubOrder::ById).unwrap(), scrub);
        }
        // Older builds have written no errors.
        let mut older =
            serde_json::to_value(File { version: VERSION.to_owned(), unit: None, scrub }).unwrap();
        for member in ["lastErrorDay", "errorDays"] {
            older.as_object_mut().unwrap().remove(member).unwrap();
        }
        let read = ScrubJson::parse(&sealed_json::seal(&older), ScrubOrder::ById).unwrap();
        assert_eq!(read, ScrubJson { last_error_day: 0, error_days: 0, ..scrub });
        let edited = String::from_utf8(scrub.to_bytes(ScrubOrder::ById)).unwrap().replace("18000", "18001");
        assert!(matches!(
            ScrubJson::parse(edited.as_bytes(), ScrubOrder::ById),
            Err(SealError::Checksum { .. })
        ));
    }
}
