//! The record of the deployment's keys: the current one, and those that it has replaced. The layout is in docs/formats/records.md.
//!
//! What must hold:
//! - The current key is encrypted with each master key, and the former keys with the current one. So no former key leads to a later one.
//! - No former key is ever removed: nothing records which data keys it encrypts.
//! - Until the key is replaced for the first time, the record has the layout of format level 1.

use super::{DeploymentKey, MasterKeys, SALT_BYTES, SEALED_KEY_BYTES, derive, open, seal};
use crate::api::{DeploymentKeyStatus, ObjectError};
use bytes::Bytes;

const VERSION: u8 = 2;
/// Version, number of former keys, time.
const HEADER_BYTES: usize = 1 + 1 + 8;
// The length tells the two layouts apart.
const _: () = assert!(!HEADER_BYTES.is_multiple_of(SEALED_KEY_BYTES));

const FORMER_KEY_USE: &[u8] = b"buckets: former keys of the deployment";

/// The record, without a master key.
pub(crate) struct KeyRecord<'a> {
    /// The header and the former keys; empty if the key was never replaced.
    history: &'a [u8],
    /// The current key, once for each master key.
    copies: &'a [u8],
}

/// The decrypted keys of a record.
pub(crate) struct DeploymentKeys {
    /// Encrypts new data keys.
    pub(crate) current: DeploymentKey,
    /// The oldest first.
    former: Vec<DeploymentKey>,
    /// That of the record.
    history: Vec<u8>,
}

impl<'a> KeyRecord<'a> {
    /// `None` if it is malformed.
    pub(crate) fn parse(record: &'a [u8]) -> Option<KeyRecord<'a>> {
        let history_bytes = match record {
            _ if record.len().is_multiple_of(SEALED_KEY_BYTES) => 0,
            [VERSION, former @ 1..=u8::MAX, ..] => HEADER_BYTES + usize::from(*former) * SEALED_KEY_BYTES,
            _ => return None,
        };
        let (history, copies) = record.split_at_checked(history_bytes)?;
        copies.len().is_multiple_of(SEALED_KEY_BYTES).then_some(KeyRecord { history, copies })
    }

    pub(crate) fn status(&self) -> DeploymentKeyStatus {
        let header = self.history.first_chunk::<HEADER_BYTES>();
        DeploymentKeyStatus {
            number: header.map_or(1, |[_, former, ..]| u16::from(*former) + 1),
            replaced_unix_ms: header.map(|[_, _, time @ ..]| u64::from_le_bytes(*time)),
            master_keys: self.copies.len() / SEALED_KEY_BYTES,
        }
    }

    /// `None` if it was encrypted with other master keys.
    pub(crate) fn open(&self, masters: &MasterKeys) -> Option<DeploymentKeys> {
        let current = masters.open(self.copies)?;
        let former = self.history.get(HEADER_BYTES..).unwrap_or_default().chunks(SEALED_KEY_BYTES);
        let count = [former.len() as u8];
        let former = former.map(|sealed| open(&current.0, FORMER_KEY_USE, &count, sealed).map(DeploymentKey));
        Some(DeploymentKeys {
            current,
            former: former.collect::<Option<_>>()?,
            history: self.history.to_vec(),
        })
    }

    /// The record with further copies of the current key, encrypted with these master keys. `None` if they decrypt none of the present ones.
    pub(crate) fn with_copies_for(&self, masters: &MasterKeys) -> Option<Bytes> {
        Some([self.history, &masters.add_copies(self.copies)?].concat().into())
    }
}

impl DeploymentKeys {
    /// All keys that may have encrypted a data key, the newest first.
    pub(crate) fn newest_first(&self) -> impl Iterator<Item = &DeploymentKey> {
        [&self.current].into_iter().chain(self.former.iter().rev())
    }

    /// Whether these are the keys of this record, whatever master keys it is encrypted with.
    pub(crate) fn are_of(&self, record: &KeyRecord<'_>) -> bool {
        self.history == record.history
    }

    /// The record that only these master keys decrypt.
    pub(crate) fn record(&self, masters: &MasterKeys) -> Bytes {
        [&self.history[..], &masters.seal(&self.current)].concat().into()
    }

    /// The keys after `next` has replaced the current one. Fails with `Conflict` if there are too many.
    pub(crate) fn replaced_by(
        &self,
        next: DeploymentKey,
        unix_ms: u64,
    ) -> Result<DeploymentKeys, ObjectError> {
        let former = [&self.former[..], &[self.current]].concat();
        // Reading the oldest objects tries each of them.
        let count = u8::try_from(former.len()).map_err(|_| {
            ObjectError::Conflict(format!("the deployment's key can only be replaced {} times", u8::MAX))
        })?;
        let mut history = [&[VERSION, count][..], &unix_ms.to_le_bytes()].concat();
        for key in &former {
            let mut salt = [0; SALT_BYTES];
            salt.copy_from_slice(&derive(&next.0, b"buckets: salt", &key.0)[..SALT_BYTES]);
            // With the count, so that a wrong one cannot hide a key.
            history.extend(seal(&next.0, FORMER_KEY_USE, salt, &[count], &key.0));
        }
        Ok(DeploymentKeys { current: next, former, history })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masters(keys: &[u8]) -> MasterKeys {
        MasterKeys::new(keys.iter().map(|key| [*key; 32]).collect()).unwrap()
    }

    fn opened(record: &[u8], keys: &[u8]) -> Option<DeploymentKeys> {
        KeyRecord::parse(record)?.open(&masters(keys))
    }

    fn first_bytes(keys: &DeploymentKeys) -> Vec<u8> {
        keys.newest_first().map(|key| key.0[0]).collect()
    }

    /// Key 10 under the master key 1, as format level 1 stores it.
    fn of_level_1() -> Bytes {
        masters(&[1]).seal(&DeploymentKey([10; 32]))
    }

    #[test]
    fn a_key_that_was_never_replaced_keeps_the_layout_of_level_1() {
        let (stored, both) = (of_level_1(), masters(&[1, 2]).seal(&DeploymentKey([10; 32])));
        let record = KeyRecord::parse(&stored).unwrap();
        assert_eq!(
            record.status(),
            DeploymentKeyStatus { number: 1, replaced_unix_ms: None, master_keys: 1 }
        );
        assert_eq!(record.with_copies_for(&masters(&[1, 2])), Some(both.clone()));
        assert_eq!(opened(&both, &[2]).unwrap().record(&masters(&[1])), stored);
    }

    #[test]
    fn former_keys_survive_replacements_and_changes_of_master_keys() {
        let second = opened(&of_level_1(), &[1]).unwrap().replaced_by(DeploymentKey([11; 32]), 5).unwrap();
        let third = second.replaced_by(DeploymentKey([12; 32]), 6).unwrap().record(&masters(&[2]));
        assert!(opened(&third, &[1]).is_none());
        let both = KeyRecord::parse(&third).unwrap().with_copies_for(&masters(&[2, 3])).unwrap();
        let record = KeyRecord::parse(&both).unwrap();
        assert_eq!(
            record.status(),
            DeploymentKeyStatus { number: 3, replaced_unix_ms: Some(6), master_keys: 2 }
        );
        let keys = opened(&both, &[3]).unwrap();
        assert!(keys.are_of(&record) && !second.are_of(&record));
        let last = keys.record(&masters(&[3]));
        assert!(opened(&last, &[2]).is_none());
        assert_eq!(first_bytes(&opened(&last, &[3]).unwrap()), [12, 11, 10]);
        // A build of level 1 finds no key in it, and so cannot take a former one for the current one.
        assert!(masters(&[3]).open(&last).is_none());
    }

    #[test]
    fn a_record_that_is_cut_off_or_changed_yields_no_wrong_keys() {
        let keys = opened(&of_level_1(), &[1]).unwrap().replaced_by(DeploymentKey([11; 32]), 5).unwrap();
        let third = keys.replaced_by(DeploymentKey([12; 32]), 6).unwrap();
        for keys in [keys, third] {
            let record = keys.record(&masters(&[1]));
            for (at, mask) in (0..record.len()).flat_map(|at| [(at, 1), (at, 3)]) {
                assert!(opened(&record[..at], &[1]).is_none(), "{at}");
                let mut changed = record.to_vec();
                changed[at] ^= mask;
                let is_in_time = (2..HEADER_BYTES).contains(&at);
                assert_eq!(
                    opened(&changed, &[1]).as_ref().map(first_bytes),
                    is_in_time.then(|| first_bytes(&keys))
                );
            }
        }
    }

    #[test]
    fn the_number_of_replacements_is_limited() {
        let mut keys = opened(&of_level_1(), &[1]).unwrap();
        keys.former = vec![DeploymentKey([9; 32]); 254];
        let record = keys.replaced_by(DeploymentKey([11; 32]), 5).unwrap().record(&masters(&[1]));
        assert_eq!(KeyRecord::parse(&record).unwrap().status().number, 256);
        let refused = opened(&record, &[1]).unwrap().replaced_by(DeploymentKey([12; 32]), 6);
        assert!(matches!(refused, Err(ObjectError::Conflict(why)) if why.contains("255 times")));
    }
}
