//! Explains what long operations on disks and partitions are waiting for, and which command resolves the
//! wait.
//!
//! What must hold: a command that discards data or reverts a change appears only in the text of a concern,
//! after the condition under which it applies. In this module, [`Concern::command`] must be safe to run
//! without reading the text. No I/O.

use crate::status::concern_builder::{concern, count};
use crate::text::age::duration;
use buckets_admin_api::{
    Concern, DiskInfo, FailingWork, FullnessInfo, ScrubState, ServerInfo, SetInfo, Severity,
};
use buckets_engine::report::work;

const ADD_SPACE: &str = "delete objects, or add disks: bucketsctl disk add";
const REVERT_MOVES: &str = "to revert the change: bucketsctl job cancel";

/// Returns a concern for each long operation that is making no progress.
pub(super) fn of_jobs(info: &ServerInfo) -> Vec<Concern> {
    let mut found = of_recoding(info);
    found.extend(of_moves(info));
    found.extend(of_splits(info));
    found.extend(of_waiting_disks(info));
    found.extend(of_new_partitions(info));
    found.extend(of_scrubs(info));
    found
}

fn waits(title: impl Into<String>, detail: impl Into<String>) -> Concern {
    Concern { is_job: true, ..concern(Severity::Warning, title, detail) }
}

fn paused(title: &str, detail: &str) -> Concern {
    Concern { command: Some("bucketsctl job resume".to_owned()), ..waits(title, detail) }
}

fn bring_back(disks: &[String]) -> String {
    format!("bring back {}, or replace what is lost for good: bucketsctl disk replace", disks.join(", "))
}

fn endpoints<'a>(disks: impl Iterator<Item = &'a DiskInfo>) -> Vec<String> {
    disks.map(|disk| disk.endpoint.clone()).collect()
}

/// Returns the endpoints of the disks that are out of service but not yet declared lost. No other disk is
/// taking over the data of such a disk.
fn missing<'a>(disks: impl Iterator<Item = &'a DiskInfo>) -> Vec<String> {
    endpoints(disks.filter(|disk| !disk.lost && !disk.condition.is_in_service()))
}

/// Returns the endpoints of the lost disks that keep their partition slots until they are replaced.
fn to_replace(info: &ServerInfo) -> Vec<String> {
    endpoints(info.sets.iter().flat_map(SetInfo::lost_disks_to_replace))
}

fn revert_recoding(info: &ServerInfo) -> Option<String> {
    let first = info.recoded.first()?;
    Some(format!("to return to the old code: bucketsctl set recode {} --set {}", first.from, first.set))
}

fn of_recoding(info: &ServerInfo) -> Vec<Concern> {
    let Some(revert) = revert_recoding(info) else { return Vec::new() };
    let mut found = Vec::new();
    if !info.recoding_waits_for.is_empty() {
        let title = "the change of the erasure code waits for disks out of service";
        let detail = format!(
            "{}; going back only helps if the old code does not use these disks; {revert}",
            bring_back(&info.recoding_waits_for)
        );
        found.push(waits(title, detail));
    }
    if info.throttle.paused {
        let detail = "objects keep their old code until moves are resumed";
        found.push(paused("the change of the erasure code is paused", detail));
    }
    found
}

fn of_moves(info: &ServerInfo) -> Option<Concern> {
    if info.moves > 0 && info.throttle.paused {
        let detail = "disks that are being added or removed wait until moves are resumed";
        return Some(paused("moves between disks are paused", detail));
    }
    if !info.moves_lack_space_on.is_empty() {
        let full = info.moves_lack_space_on.join(", ");
        let detail = format!("there is no space on {full}; {ADD_SPACE}; {REVERT_MOVES}");
        return Some(waits("moves between disks wait for space", detail));
    }
    if !info.moves_wait_for.is_empty() {
        let detail = format!(
            "{}; a reverted change may have to wait for these disks, too; {REVERT_MOVES}",
            bring_back(&info.moves_wait_for)
        );
        return Some(waits("moves between disks wait for disks out of service", detail));
    }
    if info.moves == 0 {
        return None;
    }
    let time = info.moves_wait_until.as_ref()?;
    let detail = "these moves only rebalance the disks, and follow a schedule; to move at any time: bucketsctl rebalance schedule always";
    Some(Concern {
        severity: Severity::Note,
        ..waits(format!("moves between disks wait until {time} (UTC)"), detail)
    })
}

fn of_splits(info: &ServerInfo) -> Option<Concern> {
    // Moves and erasure code changes run before splits, and have their own concerns that explain what they
    // are waiting for.
    if info.partitions.splits_left == 0 || info.moves > 0 || !info.recoded.is_empty() {
        return None;
    }
    let sets = || info.sets.iter().filter(|set| set.class.is_none());
    let disks = || sets().flat_map(|set| &set.disks);
    let away = [missing(disks()), to_replace(info)].concat();
    if !away.is_empty() {
        return Some(waits("splits of partitions wait for disks out of service", bring_back(&away)));
    }
    let is_full =
        info.sets.iter().any(|set| set.full) || disks().any(|disk| disk.fullness == FullnessInfo::Full);
    is_full.then(|| waits("splits of partitions wait for space", ADD_SPACE))
}

fn of_waiting_disks(info: &ServerInfo) -> Option<Concern> {
    if info.waiting_disks == 0 || info.moves > 0 || !info.recoded.is_empty() || info.partitions.is_splitting {
        return None;
    }
    let away = [missing(info.disks()), to_replace(info)].concat();
    let detail = format!("{}; if a node with new disks was never started, start it", bring_back(&away));
    (!away.is_empty())
        .then(|| waits("new disks get no share of the data while disks are out of service", detail))
}

fn of_new_partitions(info: &ServerInfo) -> Option<Concern> {
    let opening = info.partitions.opening;
    let away = missing(info.disks());
    let title = format!("{} cannot open while disks are out of service", count(opening, "new partition"));
    (opening > 0 && !away.is_empty()).then(|| waits(title, bring_back(&away)))
}

fn of_scrubs(info: &ServerInfo) -> Option<Concern> {
    let is_paused = info.disks().filter_map(|disk| disk.scrub).any(|scrub| scrub.state == ScrubState::Paused);
    is_paused.then(|| Concern {
        severity: Severity::Note,
        command: Some("bucketsctl scrub resume".to_owned()),
        ..waits("scrubs are paused", "damage is only found when objects are read")
    })
}

pub(super) fn of_failing_work(info: &ServerInfo, failing: &FailingWork) -> Concern {
    let FailingWork { work, subjects, subject, node, seconds, error } = failing;
    if work == work::ACCEPT_CLONE {
        let detail = format!(
            "{error}, and node {node} has been refusing it for {}; switch off the machine that is the copy, and keep its disks until `bucketsctl verify` finds nothing lost",
            duration(*seconds)
        );
        return concern(Severity::Warning, format!("a clone of node {subject} is running"), detail);
    }
    // `bucketsctl` recognizes the next two concerns by the suffix "waits for damaged objects" in their
    // titles, so that wording must not change.
    if work == work::REMOVE_DISK {
        let number = info.disks().find(|disk| disk.draining && disk.endpoint.ends_with(subject.as_str()));
        let disk = number.map_or_else(|| subject.clone(), |disk| disk.number.to_string());
        let detail = format!(
            "all other data has been moved, but these objects cannot be read: {error}. Upload them again, or delete them and the snapshots that have them; `bucketsctl verify` \
             names all. To give up the bytes that cannot be read instead: bucketsctl disk remove {disk} --accept-loss"
        );
        return waits(format!("the removal of {subject} waits for damaged objects"), detail);
    }
    if work == work::RECODE_DAMAGED {
        let revert = revert_recoding(info).map_or_else(String::new, |revert| format!("; {revert}"));
        let detail = format!(
            "these objects cannot be read, so they keep the old code: {error}. All others get the new code. Restore them from a backup, upload them again, or delete them and the snapshots that have them; \
             `bucketsctl verify` names all{revert}"
        );
        return waits("the change of the erasure code waits for damaged objects", detail);
    }
    let subjects = match (subject.as_str(), subjects.saturating_sub(1)) {
        ("", _) => String::new(),
        (subject, 0) => format!(" ({subject})"),
        (subject, more) => format!(" ({subject} and {more} more)"),
    };
    let node = if node.is_empty() { String::new() } else { format!(" on node {node}") };
    let delete = "if objects cannot be read, `bucketsctl verify` names them and says what brings them back; delete only those that \
                  are lost for good";
    let advice = match work.as_str() {
        // The objects are intact at the source, and another concern says how to reach the source again.
        _ if buckets_admin_api::wrong_address_in(error).is_some() => String::new(),
        work::RELOCATE => format!("; {delete}"),
        work::RECODE => revert_recoding(info).map_or_else(String::new, |revert| format!("; {delete}; {revert}")),
        work::QUEUE_MOVES | work::DROP_MOVED => format!("; {delete}; {REVERT_MOVES}"),
        work::MIRROR => "; to end the migration without these changes, repeat `bucketsctl migrate --live` with --finish --ignore-problems".to_owned(),
        _ => String::new(),
    };
    let detail =
        format!("it has been failing{node} for {}, and is tried again: {error}{advice}", duration(*seconds));
    Concern {
        command: Some("bucketsctl worker list".to_owned()),
        ..concern(Severity::Warning, format!("background work cannot {work}{subjects}"), detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;
    use buckets_admin_api::{DiskCondition, PartitionsInfo, RecodedSet, ScrubInfo};

    fn recode(info: &mut ServerInfo) {
        let from = "2+2".parse().unwrap();
        let to = "1+3".parse().unwrap();
        info.recoded.push(RecodedSet { set: 0, from, to, partitions: 7, nodes_may_fail: None });
    }

    fn split(info: &mut ServerInfo) {
        info.partitions = PartitionsInfo { splits_left: 4, is_splitting: true, ..PartitionsInfo::default() };
    }

    fn open(info: &mut ServerInfo) {
        info.partitions = PartitionsInfo { opening: 8, ..PartitionsInfo::default() };
    }

    fn lose(info: &mut ServerInfo) {
        info.sets[0].disks[1].condition = DiskCondition::Missing;
    }

    #[test]
    fn each_operation_that_waits_names_the_cause_and_a_command() {
        type Step = fn(&mut ServerInfo);
        const DISK: &str = "n2:9100/mnt/disk1";
        let moves: Step = |info| info.moves = 2;
        let scrub: Step = |info| {
            info.sets[0].disks[0].scrub =
                Some(ScrubInfo { state: ScrubState::Paused, ..ScrubInfo::default() });
        };
        // The operation, what holds it up, and what has to be said.
        let table: [(Step, Step, [&str; 2]); 9] = [
            (moves, |info| info.moves_wait_for.push(DISK.into()), [DISK, "bucketsctl job cancel"]),
            (moves, |info| info.moves_lack_space_on.push(DISK.into()), [DISK, "bucketsctl disk add"]),
            (
                moves,
                |info| info.moves_wait_until = Some("22:00".into()),
                ["22:00", "rebalance schedule always"],
            ),
            (recode, |info| info.recoding_waits_for.push(DISK.into()), [DISK, "set recode 2+2 --set 0"]),
            (split, lose, [DISK, "bucketsctl disk replace"]),
            (split, |info| info.sets[0].full = true, ["space", "bucketsctl disk add"]),
            (|info| info.waiting_disks = 1, lose, [DISK, "bucketsctl disk replace"]),
            (open, lose, [DISK, "bucketsctl disk replace"]),
            (|_| {}, scrub, ["paused", "bucketsctl scrub resume"]),
        ];
        for (begin, hold_up, expected) in table {
            let mut info = fixture::info([DiskCondition::Ok; 4]);
            begin(&mut info);
            assert_eq!(of_jobs(&info), []);
            hold_up(&mut info);
            let said = format!("{:?}", of_jobs(&info));
            assert!(expected.iter().all(|text| said.contains(text)), "{expected:?} in {said}");
        }
    }

    #[test]
    fn a_change_of_the_code_that_fails_names_the_way_back() {
        let mut info = fixture::info([DiskCondition::Ok; 4]);
        recode(&mut info);
        let failing = FailingWork {
            work: work::RECODE.to_owned(),
            subjects: 1,
            subject: "partition 3".to_owned(),
            node: String::new(),
            seconds: 90,
            error: "no space".to_owned(),
        };
        assert!(of_failing_work(&info, &failing).detail.ends_with("bucketsctl set recode 2+2 --set 0"));
    }
}
