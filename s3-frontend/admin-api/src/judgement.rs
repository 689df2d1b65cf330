//! The conclusions that are drawn from the state of a deployment: the verdict that operators read, the
//! capacity, and the state of each kind of background work.
//!
//! What must hold: these rules exist only here. The server sends their results to the web console.
//! `bucketsctl` calls the same functions, so that it also judges the answers of 0.4.0. No I/O.

use crate::{DiskCondition, DiskInfo, ScrubState, ServerInfo, SetInfo, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Everything that follows from the other fields of a [`ServerInfo`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Judgement {
    /// How safe the data of the whole deployment is.
    pub standing: Standing,
    pub sets: Vec<SetStanding>,
    /// One entry for the ordinary sets, and one for each storage class that has sets.
    pub capacities: Vec<Capacity>,
    pub repairs: WorkStatus,
    /// The moves between disks.
    pub moves: WorkStatus,
    /// The change of the erasure code; `null` if there is none.
    pub recoding: Option<WorkStatus>,
    /// The splits of partitions; `null` if none is left.
    pub splits: Option<WorkStatus>,
    /// Why new disks do not have their share of the data yet; `null` if no disk waits.
    pub new_disks: Option<WorkStatus>,
    /// `null` if no disk has reported its scrub.
    pub scrub: Option<ScrubSummary>,
}

/// A [`Verdict`] as operators read it, which also takes shared devices and the flush mode into account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    Safe,
    /// All disks are healthy, but the failure of one device loses data.
    NoRedundancy,
    /// All disks are healthy, but writes are flushed in the background.
    NotDurable,
    Degraded,
    AtRisk,
    /// A standing that this version does not know.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct SetStanding {
    /// [`SetInfo::set`]
    pub set: u16,
    pub standing: Standing,
}

/// The space of the sets of one storage class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Capacity {
    /// The storage class; `null` for the ordinary sets.
    pub class: Option<String>,
    /// The bytes of the chunks on the disks, without parity. This is not the sum of the buckets: new small
    /// objects have no chunks yet, and the chunks of deleted objects are freed later.
    pub stored_bytes: u64,
    /// The bytes of the stored objects and their parity.
    pub used_bytes: u64,
    /// The estimated bytes of new objects that still fit.
    pub free_bytes: u64,
    /// The number of disks that did not report. Their share of the other fields is estimated.
    pub unknown_disks: u32,
}

impl Capacity {
    /// Sums up the space of `sets`, which must have the same storage class.
    pub fn of_sets<'a>(sets: impl IntoIterator<Item = &'a SetInfo>) -> Capacity {
        let mut sum = Capacity::default();
        for set in sets {
            sum.class.clone_from(&set.class);
            sum.stored_bytes += set.object_bytes();
            sum.used_bytes += set.space.stored_bytes;
            sum.free_bytes += set.space.free_bytes;
            sum.unknown_disks += set.space.unknown_disks;
        }
        sum
    }
}

/// What a kind of background work is doing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct WorkStatus {
    pub state: WorkState,
    /// The state in a few words, such as `waiting for a disk`.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum WorkState {
    /// It is known that nothing is left to do.
    Done,
    Running,
    /// The work cannot end until something else has happened.
    Waiting,
    /// An operator has paused the work.
    Paused,
    /// Nodes have not reported the work, or this version does not know the state.
    #[serde(other)]
    Unknown,
}

impl WorkStatus {
    fn new(state: WorkState, text: impl Into<String>) -> WorkStatus {
        WorkStatus { state, text: text.into() }
    }

    fn running() -> WorkStatus {
        WorkStatus::new(WorkState::Running, "running")
    }

    fn waiting(text: impl Into<String>) -> WorkStatus {
        WorkStatus::new(WorkState::Waiting, text)
    }
}

/// The scrubs of all disks together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct ScrubSummary {
    /// The first of these states that any disk has: running, scheduled, paused, off.
    pub state: ScrubState,
    /// The verified fraction of the data, from 0 to 1, averaged over the disks that reported. While a scrub
    /// that an operator has started is running, the disks that have finished it count as fully verified.
    pub verified: f64,
    /// The oldest end of the disks' last full passes, in Unix milliseconds; `null` if a disk has had none.
    pub completed_unix_ms: Option<u64>,
    /// What the latest scrubs have found, such as `no damage`.
    pub result: String,
    /// Whether damage is not repaired yet, or disks could not be verified.
    pub has_problems: bool,
}

impl ServerInfo {
    /// Draws all conclusions from the other fields.
    pub fn judge(&self) -> Judgement {
        let of_set = |set: &SetInfo| SetStanding { set: set.set, standing: self.standing_of(set) };
        let classes: BTreeSet<&Option<String>> = self.sets.iter().map(|set| &set.class).collect();
        let of_class =
            |class: &Option<String>| Capacity::of_sets(self.sets.iter().filter(|set| set.class == *class));
        Judgement {
            standing: self.standing(),
            sets: self.sets.iter().map(of_set).collect(),
            capacities: classes.into_iter().map(of_class).collect(),
            repairs: self.repair_status(),
            moves: self.move_status(),
            recoding: (!self.recoded.is_empty()).then(|| self.recoding_status()),
            splits: (self.partitions.splits_left > 0).then(|| self.split_status()),
            new_disks: (self.waiting_disks > 0).then(|| self.new_disk_status()),
            scrub: self.scrub_summary(),
        }
    }

    pub fn standing(&self) -> Standing {
        self.refine(self.verdict, self.no_redundancy())
    }

    pub fn standing_of(&self, set: &SetInfo) -> Standing {
        self.refine(set.verdict, set.no_redundancy)
    }

    fn refine(&self, verdict: Verdict, no_redundancy: bool) -> Standing {
        match verdict {
            Verdict::Safe if no_redundancy => Standing::NoRedundancy,
            Verdict::Safe => Standing::Safe,
            Verdict::Degraded if self.lacks_only_flushes => Standing::NotDurable,
            Verdict::Degraded => Standing::Degraded,
            Verdict::AtRisk => Standing::AtRisk,
        }
    }

    /// Whether chunks belong on a disk that is out of service. The nodes do not count these chunks as
    /// repairs until the disk is replaced, or until other disks take over its places.
    pub fn repairs_wait_for_disk(&self) -> bool {
        // Disks whose state is still unknown after a start do not count as missing.
        let is_out =
            |disk: &&DiskInfo| !disk.condition.is_in_service() && disk.condition != DiskCondition::Unknown;
        self.sets.iter().any(|set| set.disks.iter().filter(is_out).any(|disk| set.has_places_on(disk)))
    }

    pub fn repair_status(&self) -> WorkStatus {
        if self.repairs_wait_for_disk() {
            return WorkStatus::waiting("waiting for a disk");
        }
        if !self.unreadable.is_empty() {
            return WorkStatus::waiting("some objects cannot be repaired");
        }
        let unknown = WorkStatus::new(WorkState::Unknown, "not known yet");
        let Some(repairs) = self.repairs else { return unknown };
        let has_disk = |condition: DiskCondition| self.disks().any(|disk| disk.condition == condition);
        let has_damage = self.disks().filter_map(|disk| disk.scrub).any(|scrub| scrub.damaged_chunks > 0);
        if repairs.parts_lacking() > 0 || has_damage {
            WorkStatus::running()
        } else if has_disk(DiskCondition::Rebuilding) || repairs.places_in_doubt() > 0 {
            // The nodes count no parts until they have found out which chunks are missing.
            let looking =
                || WorkStatus::new(WorkState::Running, "looking for chunks missing on the new disks");
            self.wait_for_uploads().unwrap_or_else(looking)
        } else if !repairs.is_complete() || has_disk(DiskCondition::Unknown) {
            unknown
        } else {
            WorkStatus::new(WorkState::Done, "nothing to repair")
        }
    }

    fn move_status(&self) -> WorkStatus {
        if self.moves == 0 {
            return WorkStatus::new(WorkState::Done, "nothing to move");
        }
        let status = self.copy_status(&self.moves_wait_for);
        match &self.moves_wait_until {
            Some(time) if status.state != WorkState::Paused => {
                WorkStatus::waiting(format!("waits until {time} (UTC)"))
            }
            _ if status.state == WorkState::Running && !self.moves_lack_space_on.is_empty() => {
                WorkStatus::waiting(format!("no space on {}", first_of(&self.moves_lack_space_on)))
            }
            _ if status.state == WorkState::Running => self.wait_for_uploads().unwrap_or(status),
            _ => status,
        }
    }

    /// Returns the status of moves and rebuilds if nothing is left to copy, but uploads keep them from ending.
    fn wait_for_uploads(&self) -> Option<WorkStatus> {
        let repairs = self.repairs?;
        (repairs.moves_awaiting_uploads > 0 && repairs.parts_to_repair == 0 && repairs.places_unlisted == 0)
            .then(|| WorkStatus::waiting("waits for uploads that began before the move"))
    }

    fn recoding_status(&self) -> WorkStatus {
        let status = self.copy_status(&self.recoding_waits_for);
        let repairs = self.repairs.unwrap_or_default();
        let left: u64 = self.recoded.iter().map(|set| set.partitions).sum();
        match (repairs.recodes_awaiting_uploads, repairs.recodes_awaiting_readers) {
            (uploads, readers) if status.state != WorkState::Running || uploads + readers < left => status,
            (0, _) => WorkStatus::waiting("waits for downloads that may still read the old chunks"),
            _ => WorkStatus::waiting("waits for uploads that may have begun with the old code"),
        }
    }

    /// Returns the status of work that is paused together with the moves. `waits_for` names the disks that
    /// the work needs and that are out of service.
    fn copy_status(&self, waits_for: &[String]) -> WorkStatus {
        if self.throttle.paused {
            WorkStatus::new(WorkState::Paused, "paused")
        } else if waits_for.is_empty() {
            WorkStatus::running()
        } else {
            WorkStatus::waiting(format!("waits for {}", first_of(waits_for)))
        }
    }

    fn split_status(&self) -> WorkStatus {
        if self.partitions.is_splitting {
            if self.disks().all(|disk| disk.lost || disk.condition.is_in_service()) {
                WorkStatus::running()
            } else {
                WorkStatus::waiting("waits until all disks are in service")
            }
        } else if self.moves > 0 || !self.recoded.is_empty() {
            WorkStatus::waiting("waits for the moves")
        } else {
            WorkStatus::waiting("waits for space, or until lost disks are replaced")
        }
    }

    fn new_disk_status(&self) -> WorkStatus {
        let has_lost = self.sets.iter().any(|set| set.lost_disks_to_replace().next().is_some());
        WorkStatus::waiting(match self.moves {
            _ if self.partitions.is_splitting => "waits for the splits",
            0 if has_lost => "waits for space for the chunks of lost disks",
            0 => "waits until all disks of the set are in service",
            _ => "waits for the other moves",
        })
    }

    /// Summarizes the scrubs of all disks. Returns `None` if no disk reported.
    pub fn scrub_summary(&self) -> Option<ScrubSummary> {
        let scrubs: Vec<_> = self.disks().filter_map(|disk| disk.scrub).collect();
        let states = [ScrubState::Running, ScrubState::Scheduled, ScrubState::Paused, ScrubState::Off];
        let state = states.into_iter().find(|state| scrubs.iter().any(|scrub| scrub.state == *state))?;
        // A disk that has finished a started scrub is at the beginning of its next scheduled pass.
        let has_finished = |of_disk: ScrubState| state == ScrubState::Running && of_disk != state;
        let verified: f64 =
            scrubs.iter().map(|scrub| if has_finished(scrub.state) { 1.0 } else { scrub.verified }).sum();
        let damaged: u64 = scrubs.iter().map(|scrub| scrub.damaged_chunks).sum();
        let repaired: u64 = scrubs.iter().map(|scrub| scrub.latest_repairs()).sum();
        let silent = self.disks().filter(|disk| disk.scrub.is_none() && !disk.lost).count() as u64;
        let mut result = match (damaged, repaired) {
            (0, 0) => "no damage".to_owned(),
            (0, _) => format!("{} repaired", count(repaired, "damaged chunk")),
            _ => format!("{} not repaired yet", count(damaged, "damaged chunk")),
        };
        if silent > 0 {
            result += &format!(", {} not verified", count(silent, "disk"));
        }
        Some(ScrubSummary {
            state,
            verified: verified / scrubs.len() as f64,
            // `None` is less than every time.
            completed_unix_ms: scrubs.iter().map(|scrub| scrub.completed_unix_ms).min().flatten(),
            result,
            has_problems: damaged + silent > 0,
        })
    }
}

fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Names the first disk and counts the other disks, because the full list would make a table column too wide.
fn first_of(disks: &[String]) -> String {
    match disks {
        [] => String::new(),
        [disk] => disk.clone(),
        [disk, others @ ..] => format!("{disk} and {} more", others.len()),
    }
}
