//! The flags and the output that are shared by the commands that change the topology, such as `set`, `disk`
//! and `node`.

use super::progress::{Reasons, show_progress};
use super::table::Table;
use super::watch::RepairProgress;
use super::{CtlError, Output, describe, or_unknown, write_json};
use buckets_admin_api::{
    Judgement, Outcome, RecodedSet, ServerInfo, TopologyChange, TopologyMoves, WorkState,
};
use buckets_client::{AdminClient, AdminClientError};
use buckets_engine::report::work;
use buckets_ring::MemberState;
use buckets_tools_node::text::age::duration;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::topology::recode::stored_percent;
use buckets_tools_node::verdict::Exit;
use std::cmp::Ordering;
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// Timeout for requests that remove or replace disks. It is long because the server may first have to examine
/// every part that is waiting for repair.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(600);
/// How often the remaining moves are queried.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// `--wait` fails once damaged objects have been the only obstacle to a change for this long. The delay gives
/// the server time to notice if the damaged objects have just been replaced.
const HELD_FOR: Duration = Duration::from_secs(12);
/// Assumed rate at which a node moves data if no limit is set, used for time estimates. A hard disk can write
/// about this much per second while it also serves clients.
const BYTES_PER_SECOND_ASSUMED: u64 = 100 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct ChangeArgs {
    /// Change nothing, only show what would move between which disks
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Wait until all moves are finished, and show the progress
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) wait: bool,
}

impl ChangeArgs {
    /// Applies a topology change, or performs a dry run of it. `next` describes what the operator has to do
    /// afterwards, and may be empty. For a removal that is still running, `next` is shown with the prefix
    /// "when all moves are finished", because disks and sets only leave the deployment then.
    pub(super) fn make(
        &self,
        out: &mut Output<'_>,
        client: &AdminClient,
        change: &TopologyChange,
        next: &str,
    ) -> Result<Exit, CtlError> {
        let moves = client.change_topology(change, self.dry_run)?;
        self.follow(out, client, change, &moves, next)
    }

    /// The second half of [`ChangeArgs::make`]: reports a change for which the server has returned `moves`,
    /// and waits for them if `--wait` is given.
    pub(super) fn follow(
        &self,
        out: &mut Output<'_>,
        client: &AdminClient,
        change: &TopologyChange,
        moves: &TopologyMoves,
        next: &str,
    ) -> Result<Exit, CtlError> {
        let is_adding = matches!(
            change,
            TopologyChange::AddSet { .. }
                | TopologyChange::AddClassSet { .. }
                | TopologyChange::AddDisks { .. }
        );
        if !out.is_json {
            if let Some(partitions) = moves.partitions_after_splits {
                writeln!(
                    out,
                    "first the partitions split until there are {partitions}, which copies only metadata"
                )?;
            }
            match change {
                TopologyChange::AddSet { .. } if moves.moves.is_empty() => writeln!(
                    out,
                    "the new set takes over data that is not moving, and gets the rest of its share as other moves end"
                )?,
                TopologyChange::AddClassSet { class, .. } if moves.moves.is_empty() => writeln!(
                    out,
                    "the new set takes objects of the storage class {class}, which uploads and lifecycle rules can name"
                )?,
                TopologyChange::AddDisks { .. } if moves.moves.is_empty() => writeln!(
                    out,
                    "the new disks first take over the chunks of any lost disks, and get their share when no other data moves and there is \
                     enough space"
                )?,
                TopologyChange::LoseDisks { .. } if moves.moves.is_empty() => {
                    writeln!(out, "the deployment continues without these disks")?;
                }
                _ => write_moves(out, moves)?,
            }
            if let Some(outcome) = &moves.outcome {
                write_outcome(out, outcome, is_adding)?;
            }
            if self.dry_run {
                write_course(out, moves, &client.info()?)?;
            }
            out.flush()?;
        }
        if self.wait && is_reverted(change, &wait(client, moves.generation, is_adding)?) {
            return Err(CtlError::Other(
                "the change was reverted meanwhile, for example by `bucketsctl job cancel`; unplug no disk, and see `bucketsctl disk list`".to_owned(),
            ));
        }
        if out.is_json {
            write_json(out, moves)?;
            return Ok(Exit::Ok);
        }
        let leaves_damage = matches!(change, TopologyChange::RemoveDisks { accept_loss: true, .. })
            || self.wait && !moves.recoded.is_empty();
        let unreadable = if leaves_damage { client.info()?.unreadable } else { Vec::new() };
        if !unreadable.is_empty() {
            writeln!(out, "these objects cannot be read (`bucketsctl verify` names all):")?;
            unreadable.iter().try_for_each(|object| writeln!(out, "  {object}"))?;
        }
        match (self.dry_run, self.wait) {
            (true, _) => writeln!(
                out,
                "nothing was changed; to apply the change, repeat the command without --dry-run"
            )?,
            (false, true) if moves.recoded.is_empty() => writeln!(out, "done: all moves are finished")?,
            (false, true) if !unreadable.is_empty() => {
                writeln!(out, "done: all readable objects have the new code")?
            }
            (false, true) => writeln!(out, "done: all objects have the new code")?,
            (false, false) if moves.moves.is_empty() && moves.recoded.is_empty() => writeln!(out, "done")?,
            (false, false) => {
                writeln!(
                    out,
                    "started; clients are not interrupted; to watch the progress: bucketsctl info --watch"
                )?;
            }
        }
        if !next.is_empty() && !self.dry_run {
            let is_removal =
                matches!(change, TopologyChange::RemoveDisks { .. } | TopologyChange::RemoveSet { .. });
            let has_ended =
                || self.wait || client.info().is_ok_and(|info| has_moved(&info, moves.generation));
            let condition = if is_removal && !has_ended() { "when all moves are finished, " } else { "" };
            writeln!(out, "next: {condition}{next}")?;
        }
        Ok(Exit::Ok)
    }
}

/// Returns whether the moves of a change in topology `generation` are finished. The generation is checked
/// because, behind a load balancer, the response may come from a node that has not seen the change yet.
fn has_moved(info: &ServerInfo, generation: u64) -> bool {
    info.generation >= generation && info.moves == 0
}

/// Returns whether `change` has been reverted, judging by the state `info` after all moves have finished.
fn is_reverted(change: &TopologyChange, info: &ServerInfo) -> bool {
    let staying = || info.disks().filter(|disk| !disk.draining);
    let mut active = info.sets.iter().filter(|set| set.state == MemberState::Active);
    match change {
        TopologyChange::RemoveDisks { disks, .. } => staying().any(|disk| disks.contains(&disk.number)),
        TopologyChange::RemoveSet { set } => active.any(|known| known.set == *set),
        TopologyChange::AddSet { disks }
        | TopologyChange::AddClassSet { disks, .. }
        | TopologyChange::AddDisks { disks, .. } => {
            disks.iter().any(|added| staying().all(|disk| disk.uuid != added.uuid))
        }
        TopologyChange::Recode { set: Some(set), erasure } => {
            active.any(|known| known.set == *set && known.erasure != *erasure)
        }
        TopologyChange::Recode { set: None, erasure } => active.all(|known| known.erasure != *erasure),
        _ => false,
    }
}

pub(super) fn write_moves(out: &mut dyn Write, moves: &TopologyMoves) -> io::Result<()> {
    for RecodedSet { set, from, to, partitions, nodes_may_fail } in &moves.recoded {
        let [before, after] = [*from, *to].map(|coding| stored_percent(coding) as f64 / 100.0);
        writeln!(
            out,
            "set {set}: objects in {partitions} partitions are rewritten with {to} instead of {from}, and then take {after:.2} times \
             their size on disk instead of {before:.2}"
        )?;
        if let Some(failures) = nodes_may_fail {
            writeln!(out, "set {set}: with {to} {}", describe::tolerance(*failures))?;
        }
    }
    if moves.moves.is_empty() {
        return if moves.recoded.is_empty() { writeln!(out, "nothing has to move") } else { Ok(()) };
    }
    let mut table = Table::new(&["FROM", "TO", ">PIECES", ">BYTES AT MOST"]);
    // Strips the URL scheme, to name disks as `disk list` does.
    let name = |endpoint: &str| endpoint.split_once("://").map_or(endpoint, |(_, name)| name).to_owned();
    for moved in &moves.moves {
        let bytes = or_unknown(moved.bytes_at_most.map(ByteSize));
        table.row(vec![
            moved.from.as_deref().map_or("a lost disk".to_owned(), name),
            name(&moved.to),
            moved.places.to_string(),
            bytes,
        ]);
    }
    table.write(out)?;
    let pieces: u64 = moves.moves.iter().map(|moved| moved.places).sum();
    let bytes: Option<u64> = moves.moves.iter().map(|moved| moved.bytes_at_most).sum();
    let verb = if pieces == 1 { "moves" } else { "move" };
    writeln!(out, "{} {verb}, at most {}", describe::pieces(pieces), or_unknown(bytes.map(ByteSize)))
}

/// Writes an estimate of how long the moves will take, and which failures are tolerated while they run.
pub(super) fn write_course(out: &mut dyn Write, moves: &TopologyMoves, info: &ServerInfo) -> io::Result<()> {
    if let Some(estimate) = estimate(moves, info) {
        writeln!(out, "{estimate}")?;
    }
    // A pause only affects moves that have a source disk. The chunks of lost disks are rebuilt in any case.
    if info.throttle.paused && moves.moves.iter().any(|moved| moved.from.is_some()) {
        writeln!(out, "moves are paused, so data only moves after: bucketsctl job resume")?;
    }
    match moves.nodes_may_fail {
        Some(failures) => writeln!(out, "meanwhile {}", describe::tolerance(failures)),
        None if moves.moves.is_empty() => Ok(()),
        // The deployment has only one node. It tolerates as many disk failures during the moves as it does
        // now, because a disk never holds two places of the same partition.
        None => {
            let tolerated = info.sets.iter().map(|set| set.failures_tolerated).min().flatten();
            writeln!(out, "meanwhile {}", describe::further_failures(tolerated))
        }
    }
}

fn write_outcome(out: &mut dyn Write, outcome: &Outcome, is_adding: bool) -> io::Result<()> {
    if let (Some(before), Some(after)) = (outcome.capacity_before, outcome.capacity_after) {
        // Dividing a shared file system among more disks changes its sum by a few bytes.
        let is_same = before.abs_diff(after) <= before / 1000;
        match if is_same { Ordering::Equal } else { before.cmp(&after) } {
            Ordering::Equal | Ordering::Greater if is_adding => writeln!(
                out,
                "the new disks add no space for objects, because they share a file system with other disks, or because each object \
                 also needs chunks on other disks, which fill up first; add separate drives, several at once, if possible to several nodes"
            )?,
            Ordering::Equal => {}
            _ => writeln!(
                out,
                "afterwards, all disks together hold {} of objects, now {}",
                ByteSize(after),
                ByteSize(before)
            )?,
        }
    }
    match outcome.tolerates {
        Some(tolerated) => writeln!(out, "afterwards {}", describe::domain_tolerance(tolerated)),
        None => Ok(()),
    }
}

/// Returns a sentence that estimates how long the moves will take, or `None` if the amount of data is zero or
/// unknown. Each node writes the data of the partitions that it leads, so the estimate assumes that the nodes
/// share the work evenly.
fn estimate(moves: &TopologyMoves, info: &ServerInfo) -> Option<String> {
    let bytes: u64 = moves.moves.iter().map(|moved| moved.bytes_at_most).sum::<Option<u64>>()?;
    let of_node = info.throttle.bytes_per_second.unwrap_or(BYTES_PER_SECOND_ASSUMED);
    let nodes = moves.partitions.min(info.nodes.len().max(1) as u64);
    let seconds = bytes / of_node.saturating_mul(nodes).max(1);
    (bytes > 0).then(|| {
        let rate = ByteSize(of_node);
        let time = duration(seconds.max(1));
        format!("at {rate}/s on each node this takes about {time}")
    })
}

/// Waits until all moves are finished in topology `generation`, which contains the change, or in a later
/// generation. If the change adds disks (`is_adding`), also waits for partition splits. Returns the final
/// state of the server.
///
/// Keeps waiting while the server is unreachable. Fails on a 4xx response, or if damaged objects block the
/// change for `HELD_FOR`.
pub(super) fn wait(client: &AdminClient, generation: u64, is_adding: bool) -> Result<ServerInfo, CtlError> {
    let mut progress = RepairProgress::default();
    let mut has_seen_splits = false;
    let mut held_since = None;
    let mut reasons = Reasons::default();
    let info = loop {
        let answer = client.info();
        has_seen_splits |= is_adding && answer.as_ref().is_ok_and(|info| describe::splits(info).is_some());
        let line = match answer {
            Ok(info) if info.generation < generation => {
                "the server has not received the change yet".to_owned()
            }
            Ok(info) if is_at_rest(&info) && !(has_seen_splits && is_refining(&info)) => break info,
            Ok(info) => {
                match held_by_damage(&info) {
                    None => held_since = None,
                    Some(why) if held_since.get_or_insert_with(Instant::now).elapsed() >= HELD_FOR => {
                        show_progress("");
                        return Err(CtlError::Other(why));
                    }
                    Some(_) => {}
                }
                let rate = progress.add(Instant::now(), info.repairs);
                let status = info.repair_status();
                let repairs = info.repairs.map(|repairs| describe::repairs(&repairs, &status, rate.as_ref()));
                let recoded = describe::recoded(&info.recoded, info.repairs.as_ref(), rate.as_ref());
                let moves = format!("{} left to move", describe::pieces(info.moves));
                let waiting = format!("new disks that wait for their share: {}", info.waiting_disks);
                let moves = (info.moves > 0).then_some(moves);
                let reason = why_waiting(&info);
                reasons.note(reason.as_deref());
                // The reason comes first, because the line is cut off at the width of the terminal.
                let left = reason.into_iter().chain(describe::splits(&info)).chain(recoded).chain(moves);
                let left = left.chain((info.waiting_disks > 0).then_some(waiting));
                left.chain([or_unknown(repairs)]).collect::<Vec<_>>().join("; ")
            }
            Err(error @ AdminClientError::Refused { status: 400..500, .. }) => return Err(error.into()),
            Err(error) => error.to_string(),
        };
        show_progress(&line);
        std::thread::sleep(POLL_INTERVAL);
    };
    show_progress("");
    Ok(info)
}

/// Returns why the current step of a change makes no progress, or `None` if the step is running.
fn why_waiting(info: &ServerInfo) -> Option<String> {
    let Judgement { recoding, moves, splits, new_disks, .. } = info.judge();
    let steps = [
        ("the change of the code", recoding),
        ("moves", (info.moves > 0).then_some(moves)),
        ("splits", splits),
        ("new disks", new_disks),
    ];
    let (step, status) = steps.into_iter().find_map(|(step, status)| Some((step, status?)))?;
    (status.state != WorkState::Running).then(|| format!("{step}: {}", status.text))
}

/// Returns the server's messages about damaged objects, if such objects are the only thing that keeps a
/// removal or a change of the erasure code from finishing.
fn held_by_damage(info: &ServerInfo) -> Option<String> {
    let subjects = |work: &str| {
        info.failing_work
            .iter()
            .filter(|failing| failing.work == work)
            .map(|failing| failing.subjects)
            .sum::<u64>()
    };
    let recoding: u64 = info.recoded.iter().map(|set| set.partitions).sum();
    let is_held = subjects(work::REMOVE_DISK) > 0
        || info.moves == 0 && (1..=subjects(work::RECODE_DAMAGED)).contains(&recoding);
    let concerns =
        info.attention.iter().filter(|concern| concern.title.ends_with("waits for damaged objects"));
    let texts: Vec<String> =
        concerns.map(|concern| format!("{}: {}", concern.title, concern.detail)).collect();
    (is_held && !texts.is_empty()).then(|| texts.join("\n"))
}

/// Returns whether no data is moving or waiting to be moved.
fn is_at_rest(info: &ServerInfo) -> bool {
    info.moves == 0 && info.recoded.is_empty() && info.waiting_disks == 0
}

/// Returns whether partitions are splitting, or are about to be redistributed over the disks after a split.
/// Redistribution requires all disks to be in service.
fn is_refining(info: &ServerInfo) -> bool {
    let is_uneven = info.partitions.uneven_sets > 0;
    info.partitions.is_splitting
        || (is_uneven && info.disks().all(|disk| disk.condition.is_in_service() && !disk.lost))
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::DiskCondition::Ok;
    use buckets_admin_api::{DiskMoves, NodeFailures, PartitionsInfo};
    use buckets_tools_node::fixture::{info, written};

    #[test]
    fn new_disks_are_not_done_before_the_splits_and_the_moves_after_them() {
        let with = |partitions| ServerInfo { partitions, ..info([Ok, Ok, Ok, Ok]) };
        let splitting = with(PartitionsInfo {
            count: 12,
            splits_left: 20,
            is_splitting: true,
            ..PartitionsInfo::default()
        });
        assert!(is_refining(&splitting));
        assert_eq!(describe::splits(&splitting).as_deref(), Some("splitting partitions: 12 of 32"));
        let mut uneven = with(PartitionsInfo { count: 32, uneven_sets: 1, ..PartitionsInfo::default() });
        assert!(is_refining(&uneven) && describe::splits(&uneven).is_none());
        uneven.sets[0].disks[0].lost = true;
        assert!(!is_refining(&uneven) && !is_refining(&with(PartitionsInfo::default())));
    }

    #[test]
    fn a_node_that_does_not_know_a_change_cannot_say_that_its_moves_are_finished() {
        let mut info = info([Ok, Ok, Ok, Ok]);
        assert!(has_moved(&info, info.generation));
        assert!(!has_moved(&info, info.generation + 1));
        info.moves = 1;
        assert!(!has_moved(&info, info.generation));
    }

    #[test]
    fn new_disks_that_add_no_space_are_not_passed_off_as_space() {
        let text = |gib_after: u64, is_adding| {
            let capacity_before = Some(40 << 30);
            let capacity_after = Some(gib_after << 30);
            let outcome = Outcome { capacity_before, capacity_after, tolerates: None };
            written(|out| write_outcome(out, &outcome, is_adding))
        };
        assert!(text(40, true).starts_with("the new disks add no space for objects, "));
        assert_eq!(text(50, true), "afterwards, all disks together hold 50 GiB of objects, now 40 GiB\n");
        assert_eq!(text(30, false), "afterwards, all disks together hold 30 GiB of objects, now 40 GiB\n");
        assert_eq!(text(40, false), "");
    }

    #[test]
    fn moves_are_a_table_with_a_sum() {
        let moved = |to: &str, places, bytes_at_most| DiskMoves {
            from: Some("http://n1:9100/d1".to_owned()),
            to: to.to_owned(),
            places,
            bytes_at_most,
        };
        let mut moves = TopologyMoves {
            generation: 2,
            partitions: 3,
            moves: vec![
                moved("http://n2:9100/d1", 2, Some(1 << 30)),
                moved("http://n2:9100/d2", 1, Some(1 << 30)),
            ],
            ..TopologyMoves::default()
        };
        let text = |moves: &TopologyMoves| written(|out| write_moves(out, moves));
        assert!(
            text(&moves).contains("\nn1:9100/d1  n2:9100/d2       1          1 GiB\n"),
            "{}",
            text(&moves)
        );
        assert!(text(&moves).ends_with("\n3 pieces of data move, at most 2 GiB\n"), "{}", text(&moves));
        let mut info = info([Ok, Ok, Ok, Ok]);
        info.throttle.bytes_per_second = Some(1 << 20);
        let time = "at 1 MiB/s on each node this takes about 17 min 4 s".to_owned();
        assert_eq!(estimate(&moves, &info), Some(time));
        info.throttle.paused = true;
        assert!(
            written(|out| write_course(out, &moves, &info)).ends_with(
                "after: bucketsctl job resume\nmeanwhile 2 more disks can fail without data loss\n"
            )
        );
        moves.moves[0].bytes_at_most = None;
        assert_eq!(estimate(&moves, &info), None);
        assert!(text(&moves).ends_with("at most ?\n"));
        moves.moves.remove(0);
        assert!(text(&moves).ends_with("\n1 piece of data moves, at most 1 GiB\n"), "{}", text(&moves));
        moves.moves.clear();
        assert_eq!(text(&moves), "nothing has to move\n");
        let from = "2+2".parse().unwrap();
        let to = "4+2".parse().unwrap();
        let nodes_may_fail = Some(NodeFailures { reads_and_writes: 1, reads: 2 });
        moves.recoded.push(RecodedSet { set: 1, from, to, partitions: 7, nodes_may_fail });
        let expected = "set 1: objects in 7 partitions are rewritten with 4+2 instead of 2+2, and then take 1.50 times their size on disk \
                        instead of 2.00\n\
                        set 1: with 4+2 any node may fail: reads and writes continue; any 2 nodes at once: everything can be read\n";
        assert_eq!(text(&moves), expected);
    }
}
