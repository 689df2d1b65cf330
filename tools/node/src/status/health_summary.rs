//! Explains how safe the data is, and lists the problems that need attention, each with the next step.
//!
//! Invariant: everything is derived from the other fields of [`ServerInfo`]. No I/O.

use crate::status::concern_builder::{concern, count};
use crate::status::stop_check::stop_check;
use crate::status::{damaged_files, stalled_work};
use crate::text::age::duration;
use crate::text::escape::shell_word;
use crate::text::size::ByteSize;
use buckets_admin_api::{
    AfterLoss, Concern, DiskCondition, DiskInfo, DrainState, FullnessInfo, HealDelay, LateTarget,
    NodeCondition, NodeInfo, ServerInfo, SetInfo, Severity, StopCheck, Verdict,
};
use buckets_disk::NOT_DAMAGE;
use buckets_engine::object::topology::SALVAGE_THEN_RESTORE;
use buckets_engine::report::work;
use std::collections::BTreeSet;

/// The protections that wait for `bucketsctl upgrade finish`. Each has the format level that it needs, and
/// says what happens without that level.
const UNTIL_UPGRADE: &[(u16, &str)] = &[
    (12, "signing out of the console does not end the session"),
    (12, "no new migration can begin"),
    (12, "an object that was written before the clock was set can expire early after a restart"),
    (12, "an event that is too large for its target holds up the later events of its key"),
    (12, "a backup of several nodes can miss objects that are renamed while it runs"),
    (12, "the lasting keys of OpenID Connect lapse only if a period is set"),
    (12, "a start applies a change to a declared part only if it is a policy or membership that allows less"),
    (
        13,
        "a master key of your own does not keep the disks from revealing the secret keys of users, unless the cluster file lies outside them",
    ),
    (13, "root's links, sessions and batch jobs contain a hash of root's secret key that is quick to test"),
    (13, "a new link to a file also serves later content with the file's name"),
    (13, "a policy that is written for MinIO has the size limits of other policies"),
    (13, "on several nodes, a slow upload that compresses well can fail after its last byte"),
    (13, "a multipart copy of an encrypted object is refused unless it asks for encryption"),
];

/// A disk with errors on at least this many of the last 30 days will probably fail. A single damaged block in
/// months is normal.
const ERROR_DAYS_MIN: u64 = 3;
/// The wear, in percent, at which a disk counts as nearly worn out. A disk that took years to reach this wear
/// has months left.
const WORN_PERCENT: u64 = 90;
/// The maximum number of disks that one concern names.
const DISKS_NAMED_MAX: usize = 8;

/// The common prefix of all suggested commands that replace disks.
pub(crate) const REPLACE_COMMAND: &str = "sudo bucketsctl disk replace";

/// Returns `info` with its `summary` and `attention` fields filled in.
pub fn explained(info: ServerInfo) -> ServerInfo {
    let summary = summary(&info);
    let attention = concerns(&info);
    ServerInfo { summary, attention, ..info }
}

/// Returns a one-line explanation of the verdict.
fn summary(info: &ServerInfo) -> String {
    let not_ok = info.disks().filter(|disk| disk.condition != DiskCondition::Ok).count();
    let state = match (not_ok, info.disks().count()) {
        (0, 1) => "1 disk ok".to_owned(),
        (0, all) => format!("all {all} disks ok"),
        (not_ok, all) => format!("{not_ok} of {all} disks not ok"),
    };
    if let Some(set) = info.sets.iter().find(|set| set.failures_tolerated.is_none()) {
        return format!("some data of set {} cannot be read, {state}", set.set);
    }
    if let Some(files) = damaged_files::among(&info.failing_work) {
        return format!("{} is damaged, and no other disk has its data", files.subject);
    }
    if !info.unreadable.is_empty() {
        return format!("some objects cannot be repaired, {state}");
    }
    if info.failing_work.iter().any(|failing| failing.work == work::DECRYPT_KEY) {
        return format!("the master key is missing, {state}");
    }
    if !info.key_service_failures.is_empty() {
        return format!("the key service cannot be used, {state}");
    }
    let tolerated = match info.sets.iter().filter_map(|set| set.failures_tolerated).min() {
        None => return "there are no sets".to_owned(),
        Some(0) => "no further disk".to_owned(),
        Some(disks) if not_ok == 0 => count(disks.into(), "disk"),
        Some(more) => count(more.into(), "more disk"),
    };
    let unknown = info.repairs.map_or(0, |repairs| repairs.partitions_unknown);
    let once = match info.repairs.map_or(0, |repairs| repairs.parts_lacking()) {
        0 if not_ok == 0 && unknown > 0 => {
            format!(
                ", but {} did not report yet whether objects lack chunks",
                count(unknown.into(), "partition")
            )
        }
        0 if not_ok == 0 && info.repairs.is_some_and(|repairs| repairs.places_in_doubt() > 0) => {
            ", but disks still look for chunks that objects may lack".to_owned()
        }
        0 => String::new(),
        1 => " once 1 part of an object is repaired".to_owned(),
        parts => format!(" once {parts} parts of objects are repaired"),
    };
    let usual = format!("{state}, {tolerated} can fail without data loss{once}");
    match fewer_devices(info) {
        Some(why) if info.no_redundancy() && info.verdict == Verdict::Safe => format!("{state}, but {why}"),
        Some(why) => format!("{usual}; {why}"),
        None => usual,
    }
}

/// Returns an explanation if no physical device may fail, or if fewer devices than disks may fail.
fn fewer_devices(info: &ServerInfo) -> Option<String> {
    let has_one_copy =
        |set: &SetInfo| set.erasure.m() == 0 || set.former_codes.iter().any(|former| former.erasure.m() == 0);
    if info.sets.iter().any(has_one_copy) {
        return Some("objects are stored only once (1+0), so a failure of their disk loses them".to_owned());
    }
    let disks = info.sets.iter().filter_map(|set| set.failures_tolerated).min()?;
    match info.sets.iter().filter_map(|set| set.device_failures_tolerated).min()? {
        devices if devices >= disks && !info.no_redundancy() => None,
        devices if devices == 0 || info.no_redundancy() => {
            Some("disks share a device, whose failure loses data".to_owned())
        }
        devices => Some(format!("disks share devices, of which only {devices} can fail")),
    }
}

/// Returns the problems that need attention, the most urgent first.
fn concerns(info: &ServerInfo) -> Vec<Concern> {
    let mut found = Vec::from_iter(damaged_files::of_files(info));
    // Whether to give the usual advice for damage, which is to repair from other disks. That advice is
    // omitted if the only copy of some data is damaged.
    let can_repair = found.is_empty();
    if let Some(why) = &info.not_ready {
        found.push(concern(Severity::Note, "load balancers should not use this node", why));
    }
    found.extend(info.sets.iter().flat_map(|set| of_set(info, set)));
    found.extend(of_unavailable_partitions(info));
    found.extend(info.nodes.iter().flat_map(|node| of_node(info, node)));
    let is_node_away = |disk: &DiskInfo| {
        info.nodes.iter().any(|node| disk.node.as_ref() == Some(&node.name) && !answers(node))
    };
    let not_ok = info.disks().filter(|disk| disk.condition != DiskCondition::Ok && !is_node_away(disk));
    // Advise replacing disks only if all data is readable and all sets accept writes. While data is
    // unreadable, a missing or damaged disk may hold the last chunks of an object. While a set accepts no
    // writes, it may be impossible to record the replacement.
    let can_replace = info.unreadable.is_empty()
        && info.sets.iter().all(|set| set.failures_tolerated.is_some() && set.writable);
    found.extend(not_ok.map(|disk| of_disk(disk, can_replace)));
    let away = info.nodes.iter().filter(|node| can_replace && !answers(node));
    found.extend(away.filter_map(|node| of_disks_of_silent_node(info, node)));
    found.extend(info.disks().filter_map(of_returned_disk));
    let works = |disk: &&DiskInfo| disk.condition.is_in_service() && !disk.draining;
    found.extend(info.disks().filter(works).filter_map(|disk| of_failing_disk(disk, can_repair)));
    found.extend(of_slow_disks(info));
    if can_repair {
        found.extend(of_damage(info));
    }
    found.extend(of_space(info));
    found.extend(of_repairs(info, can_repair));
    found.extend(stalled_work::of_jobs(info));
    found.extend(of_key_service(info));
    found.extend(of_dropped_events(info));
    found.extend(info.set_aside_events.iter().map(|(target, events)| of_set_aside_events(target, *events)));
    found.extend(info.late_targets.iter().map(of_target));
    let has_own_concern = |work: &str| [work::DECRYPT_KEY, work::READ_ONLY_COPY].contains(&work);
    let failing_work = info.failing_work.iter().filter(|failing| !has_own_concern(&failing.work));
    found.extend(failing_work.map(|failing| stalled_work::of_failing_work(info, failing)));
    if info.can_finish_upgrade {
        let mut detail =
            "all nodes run the new version; when everything works, finish the upgrade; after that, you cannot go back".to_owned();
        let waiting = UNTIL_UPGRADE.iter().filter(|(level, _)| info.level < Some(*level));
        let waiting: Vec<&str> = waiting.map(|(_, what)| *what).collect();
        if !waiting.is_empty() {
            detail += &format!("; until then, {}", waiting.join(", and "));
        }
        let command = Some("bucketsctl upgrade finish".to_owned());
        found.push(Concern { command, ..concern(Severity::Note, "an upgrade can be finished", detail) });
    }
    found.sort_by_key(|concern| concern.severity);
    found
}

fn of_set(info: &ServerInfo, set: &SetInfo) -> Vec<Concern> {
    let number = set.set;
    let lost = if set.disks.iter().any(|disk| disk.node.is_some()) { "a node" } else { "a disk" };
    let mut found = Vec::new();
    if set.failures_tolerated.is_none() {
        found.push(concern(
            Severity::Critical,
            format!("some data of set {number} cannot be read"),
            "too few of its disks are in service; bring them back",
        ));
    } else if !set.writable {
        // List the missing disks of all sets, because `bucketsctl recover` must be given all of them, except
        // for disks that are already declared lost. Disks whose state is still unknown after a start do not
        // count as missing.
        let is_missing = |disk: &&DiskInfo| {
            !disk.lost && !disk.condition.is_in_service() && disk.condition != DiskCondition::Unknown
        };
        let missing = info.disks().filter(is_missing).map(|disk| disk.number.to_string());
        let recovery = match missing.collect::<Vec<_>>().join(" ") {
            disks if disks.is_empty() => String::new(),
            disks => format!(", or if they are permanently lost: bucketsctl recover {disks}"),
        };
        let detail =
            format!("too few of its disks are in service, but reads continue; bring them back{recovery}");
        found.push(concern(Severity::Critical, format!("set {number} accepts no writes"), detail));
    }
    if set.full {
        let title = format!("set {number} is full: the space that is left is kept in case {lost} is lost");
        let detail =
            "uploads are refused; delete objects or add disks, or release the reserved space to clients";
        let command = Some("bucketsctl set reserve off".to_owned());
        found.push(Concern { command, ..concern(Severity::Critical, title, detail) });
    } else if let AfterLoss::TooLittleSpace { lacking_bytes } = set.after_loss {
        found.push(concern(
            Severity::Warning,
            format!("if {lost} of set {number} is lost, its chunks cannot all be rebuilt on the others"),
            format!("{} are missing; add disks or delete objects", ByteSize(lacking_bytes)),
        ));
    } else if let AfterLoss::Possible { free_bytes } = set.after_loss
        && set.keeps_reserve
    {
        let objects = set.object_bytes();
        // Like a disk, a set is nearly full when less than 1/10 of its space is free.
        if free_bytes < (objects + free_bytes) / 10 {
            let title = format!("set {number} is nearly full");
            let detail = format!(
                "uploads are refused after {} more, because the chunks of {lost} need the remaining space; delete objects or add disks",
                ByteSize(free_bytes)
            );
            found.push(concern(Severity::Warning, title, detail));
        }
    }
    let lost: Vec<&DiskInfo> = set.lost_disks_to_replace().collect();
    if !lost.is_empty() {
        let titles = [
            "is lost, and the others cannot take all of its chunks",
            "are lost, and the others cannot take all of their chunks",
        ];
        // Advise adding disks to the affected nodes or to new nodes, because the other nodes may already hold
        // as many chunks of an object as may be lost at once.
        let nodes: BTreeSet<&str> = lost.iter().filter_map(|disk| disk.node.as_deref()).collect();
        let target = if nodes.is_empty() {
            "the set".to_owned()
        } else {
            format!("{} or to new nodes", nodes.into_iter().collect::<Vec<_>>().join(", "))
        };
        let detail = format!(
            "there are too few other disks, or they have too little space; replace what is lost, or add disks to {target}"
        );
        found.extend(of_disks(Severity::Warning, &lost, titles, &detail));
    }
    found
}

/// Returns a concern about partitions that are lost unless their disks come back. The recovery command is
/// embedded in the text, because nobody should run it without reading the explanation.
fn of_unavailable_partitions(info: &ServerInfo) -> Option<Concern> {
    let partitions = &info.partitions;
    if partitions.unavailable == 0 {
        return None;
    }
    // Report nothing if every set is readable and writable. The count of unavailable partitions is
    // pessimistic during moves: it ignores the replicas on the target disks, which may be enough for a
    // quorum.
    if info.sets.iter().all(|set| set.failures_tolerated.is_some() && set.writable) {
        return None;
    }
    // `bucketsctl recover` needs at least one available partition, so different advice applies if all
    // partitions are unavailable.
    if partitions.unavailable == partitions.count {
        // The concern about a damaged file already suggests a more suitable salvage command.
        if damaged_files::among(&info.failing_work).is_some() {
            return None;
        }
        let detail = format!("bring the disks back, or if they are permanently lost, {SALVAGE_THEN_RESTORE}");
        return Some(concern(Severity::Critical, "all partitions are unavailable", detail));
    }
    let disks: Vec<String> = partitions.missing_disks.iter().map(u16::to_string).collect();
    let command = format!("bucketsctl recover --accept-loss {}", disks.join(" "));
    let detail = if partitions.is_root_unavailable {
        format!(
            "all requests fail, because these disks also have the buckets and users; bring the disks back, or if they are permanently lost, \
             continue with a copy of the buckets and users, and give up these objects for good: {command}"
        )
    } else {
        format!(
            "requests for these keys and all listings fail; bring the disks back, or if they are permanently lost, give up these objects \
             for good: {command}"
        )
    };
    Some(concern(Severity::Critical, format!("{}, are unavailable", partitions.unavailable_text()), detail))
}

fn answers(node: &NodeInfo) -> bool {
    !matches!(node.condition, NodeCondition::Unreachable | NodeCondition::Awaited)
}

fn of_node(info: &ServerInfo, node: &NodeInfo) -> Vec<Concern> {
    let name = &node.name;
    let about = |severity, what: &str, detail: String, command: Option<&str>| Concern {
        node: Some(name.clone()),
        command: command.map(str::to_owned),
        ..concern(severity, format!("node {name} {what}"), detail)
    };
    let mut found = Vec::new();
    if !answers(node) {
        let disks = count(node.disks_total.into(), "disk");
        let are = if node.disks_total == 1 { "is" } else { "are" };
        let healing = healing(info, node);
        let refused = node.connections.iter().flat_map(|connections| connections.refused.keys());
        let refused = match refused.map(String::as_str).collect::<Vec<_>>().join(", ") {
            reasons if reasons.is_empty() => String::new(),
            reasons => format!(" (connections to it have failed: {reasons})"),
        };
        let detail = format!(
            "{disks} {are} missing until it is back; check its machine, its network and its log{refused}{healing}"
        );
        let command = Some("journalctl -u bucketsd -n 50");
        found.push(about(Severity::Warning, "does not answer", detail, command));
    }
    if node.condition == NodeCondition::Draining {
        let check = stop_check(info, node);
        let is_drained = check.drain == DrainState::Drained;
        let what = if is_drained { "is drained" } else { "is being drained" };
        let undrain = if is_drained {
            String::new()
        } else {
            format!("; to end the drain: bucketsctl node undrain {name}")
        };
        found.push(about(Severity::Note, what, drain_advice(check) + &undrain, None));
    }
    if node.slow {
        let detail = "it responds much later than the others, so it leads no partitions; check its disks and its network";
        found.push(about(Severity::Warning, "is slow", detail.to_owned(), None));
    }
    if let Some(ahead) = node.clock_error_seconds.filter(|ahead| *ahead != 0) {
        let direction = if ahead > 0 { "ahead" } else { "behind" };
        let detail =
            format!("its clock is {} {direction}; synchronize it", count(ahead.unsigned_abs(), "second"));
        found.push(about(Severity::Warning, "has a wrong clock", detail, Some("chronyc tracking")));
    }
    found
}

/// Returns the end of the message about an unresponsive node. The text states either that other disks are
/// taking over the node's data, or why that takeover is delayed. It is empty if neither applies.
fn healing(info: &ServerInfo, node: &NodeInfo) -> String {
    let is_of_node = |disk: &&DiskInfo| disk.node.as_ref() == Some(&node.name);
    let mut to_replace = info.sets.iter().flat_map(SetInfo::lost_disks_to_replace);
    if info.disks().filter(is_of_node).all(|disk| disk.lost) && !to_replace.any(|disk| is_of_node(&disk)) {
        let name = &node.name;
        return format!(
            "; other disks take over its data; if it will not come back: bucketsctl node remove {name}"
        );
    }
    let can_heal = |set: &SetInfo| {
        let takes = |disk: &&DiskInfo| disk.condition.is_in_service() && !disk.draining && !disk.lost;
        set.disks.iter().any(|disk| is_of_node(&disk) && !disk.lost)
            && set.disks.iter().filter(takes).count() >= usize::from(set.erasure.n())
    };
    let until = "is only rebuilt on other disks after six times `heal_after` (by default an hour)";
    let delay = match node.heal_delay {
        Some(delay) if info.sets.iter().any(can_heal) => Some(delay),
        _ => None,
    };
    match delay {
        Some(HealDelay::Drained) => {
            let name = &node.name;
            format!(
                "; it was drained, so its data {until}; if it will not come back, end this delay: bucketsctl node undrain {name}"
            )
        }
        Some(HealDelay::ManyNodesGone) => {
            format!(
                "; more than a third of the nodes are missing, probably because of the network, so its data {until}"
            )
        }
        Some(HealDelay::Unknown) | None => String::new(),
    }
}

/// Returns advice on whether a node that is being drained may be stopped.
fn drain_advice(StopCheck { drain, is_needed, effect, .. }: StopCheck) -> String {
    match drain {
        _ if is_needed => format!("do not stop it, because {effect}"),
        DrainState::Drained => format!("it may be stopped; {effect}; its next start ends the drain"),
        DrainState::Repairing { parts: Some(parts) } => format!(
            "do not stop it yet, {} of objects lack chunks, and may need those on its disks to be repaired",
            count(parts, "part")
        ),
        DrainState::Repairing { parts: None } => {
            "do not stop it yet, it is not known whether all objects have their chunks".to_owned()
        }
        DrainState::Uploading { uploads, .. } => {
            format!("do not stop it yet, {} would fail without it", count(uploads, "upload"))
        }
        DrainState::CatchingUp => {
            "do not stop it yet, disks of other nodes still have to catch up with recent writes".to_owned()
        }
        DrainState::Leading { .. } | DrainState::NotDrained => {
            "do not stop it yet, other nodes still have to take over its partitions".to_owned()
        }
    }
}

fn of_disk(disk: &DiskInfo, can_replace: bool) -> Concern {
    let state = match disk.condition {
        DiskCondition::Unknown => "is in an unknown state".to_owned(),
        condition => format!("is {condition}"),
    };
    let is_rebuilding = disk.condition == DiskCondition::Rebuilding;
    let severity = if is_rebuilding { Severity::Note } else { Severity::Warning };
    let can_replace =
        can_replace && matches!(disk.condition, DiskCondition::Missing | DiskCondition::Damaged);
    let reason = disk.reason.as_deref().unwrap_or("its node gave no reason");
    let can_replace = can_replace && !reason.contains(NOT_DAMAGE);
    let until = match disk.condition {
        DiskCondition::Fenced => {
            "; it is tried again, but counts as missing until it has worked for a tenth of `heal_after` (by default a minute)"
        }
        _ => "",
    };
    let detail = format!("{reason}{until}");
    Concern {
        command: can_replace.then(|| replace_command(&[disk])),
        disk: Some(disk.number),
        is_job: is_rebuilding,
        ..concern(severity, format!("disk {} {state}", disk.endpoint), detail)
    }
}

/// Returns advice on replacing the disks of an unresponsive node. A node that has lost all its disks cannot
/// start, and so cannot report the loss itself.
fn of_disks_of_silent_node(info: &ServerInfo, node: &NodeInfo) -> Option<Concern> {
    let disks: Vec<&DiskInfo> = info.disks().filter(|disk| disk.node.as_ref() == Some(&node.name)).collect();
    let title = format!("if node {} has lost disks", node.name);
    let detail = "mount empty disks in their places, replace the lost disks, and start the node; intact disks are left as they are";
    (!disks.is_empty()).then(|| Concern {
        command: Some(replace_command(&disks)),
        node: Some(node.name.clone()),
        ..concern(Severity::Note, title, detail)
    })
}

/// Returns the command that replaces `disks`, which must belong to one node. [`super::replace_command`] appends
/// the options with which the command connects to the deployment.
fn replace_command(disks: &[&DiskInfo]) -> String {
    let mut words = vec![REPLACE_COMMAND.to_owned()];
    words.extend(disks.iter().map(|disk| shell_word(&disk.path)));
    words.extend(disks[0].node.iter().map(|node| format!("--node {}", shell_word(node))));
    words.join(" ")
}

/// Returns a note for a disk that was declared lost and works again, but is not used yet.
fn of_returned_disk(disk: &DiskInfo) -> Option<Concern> {
    let detail = "it has failed before, so the others take over its chunks first; if it is repaired, restart its node to use it at once";
    (disk.lost && disk.condition == DiskCondition::Ok).then(|| Concern {
        disk: Some(disk.number),
        ..concern(Severity::Note, format!("disk {} works, but is not used yet", disk.endpoint), detail)
    })
}

/// Returns a warning for a disk that still works, but will probably fail soon.
fn of_failing_disk(disk: &DiskInfo, can_repair: bool) -> Option<Concern> {
    let error_days = disk.scrub.map_or(0, |scrub| scrub.error_days);
    let wear_percent = disk.health.wear_percent.unwrap_or(0);
    let (state, detail) = if disk.health.failing == Some(true) {
        ("is about to fail".to_owned(), "its SMART status says so; replace it soon")
    } else if error_days >= ERROR_DAYS_MIN && can_repair {
        let detail = "it returned damaged data, or failed to read or write; clients are not affected, but such disks often fail; replace \
                      it soon";
        (format!("had errors on {error_days} of the last 30 days"), detail)
    } else if wear_percent >= WORN_PERCENT {
        let detail = "this is the share of its rated writes that is used up; plan to replace it";
        (format!("is {wear_percent} % worn"), detail)
    } else {
        return None;
    };
    Some(Concern {
        command: Some(replace_command(&[disk])),
        disk: Some(disk.number),
        ..concern(Severity::Warning, format!("disk {} {state}", disk.endpoint), detail)
    })
}

/// Returns a concern that names `disks`, or `None` if there are none. The title is `disk ENDPOINT` followed by
/// `one` for a single disk. Otherwise it is `N disks` followed by `several`, and the detail begins with their
/// endpoints.
fn of_disks(
    severity: Severity,
    disks: &[&DiskInfo],
    [one, several]: [&str; 2],
    detail: &str,
) -> Option<Concern> {
    match disks {
        [] => None,
        [disk] => Some(concern(severity, format!("disk {} {one}", disk.endpoint), detail)),
        _ => {
            let named: Vec<&str> =
                disks.iter().take(DISKS_NAMED_MAX).map(|disk| disk.endpoint.as_str()).collect();
            let more = match disks.len() - named.len() {
                0 => String::new(),
                more => format!(" and {more} more, which `bucketsctl disk list` shows"),
            };
            let detail = format!("{}{more}; {detail}", named.join(", "));
            Some(concern(severity, format!("{} disks {several}", disks.len()), detail))
        }
    }
}

fn of_slow_disks(info: &ServerInfo) -> Option<Concern> {
    let slow: Vec<&DiskInfo> = info.disks().filter(|disk| disk.slow).collect();
    // Each core compares the disks independently, so the cores together may report all disks as slow.
    if slow.len() > 1 && info.disks().all(|disk| disk.slow || !disk.condition.is_in_service()) {
        let detail =
            "the disks or the cores were probably overloaded; `bucketsctl why` says what requests waited for";
        return Some(concern(Severity::Warning, "all disks were slow at times".to_owned(), detail));
    }
    let detail =
        "reads and writes avoid disks that are much slower than the others; replace a disk that stays slow";
    of_disks(Severity::Warning, &slow, ["is slow", "are slow"], detail)
}

fn of_damage(info: &ServerInfo) -> Option<Concern> {
    let chunks_of = |disk: &DiskInfo| disk.scrub.map_or(0, |scrub| scrub.damaged_chunks);
    let damaged: Vec<&DiskInfo> = info.disks().filter(|disk| chunks_of(disk) > 0).collect();
    let chunks = count(damaged.iter().map(|disk| chunks_of(disk)).sum(), "damaged chunk");
    let detail = "they are rebuilt from the other chunks of their objects, if there are any; replace the disk if new ones appear";
    of_disks(Severity::Warning, &damaged, [&format!("has {chunks}"), &format!("have {chunks}")], detail)
}

fn of_space(info: &ServerInfo) -> Option<Concern> {
    let with = |fullness: FullnessInfo| {
        info.disks().filter(move |disk| disk.fullness == fullness).collect::<Vec<_>>()
    };
    let full = with(FullnessInfo::Full);
    let nearly_full = with(FullnessInfo::NearlyFull);
    if !full.is_empty() {
        let detail = "uploads are refused if too few other disks have space; delete objects or add disks";
        return of_disks(Severity::Critical, &full, ["is full", "are full"], detail);
    }
    let detail = "uploads are refused once too few disks have space; delete objects or add disks";
    of_disks(Severity::Warning, &nearly_full, ["is nearly full", "are nearly full"], detail)
}

fn of_repairs(info: &ServerInfo, can_repair: bool) -> Vec<Concern> {
    let mut found = Vec::new();
    if !info.unreadable.is_empty() {
        let detail = "bring back the disks that have their chunks, or the files that `bucketsctl disk check` names; if instead their \
                      sectors or records are damaged, restore them from a backup, upload them again or delete them; the removal of a disk or a change of the erasure code may \
                      wait for them; `bucketsctl verify` names all";
        found.push(concern(Severity::Critical, "some objects cannot be repaired", detail));
    }
    let lacking = info.repairs.map_or(0, |repairs| repairs.parts_lacking());
    if lacking > 0 && can_repair && info.unreadable.is_empty() {
        let lack = if lacking == 1 { "lacks" } else { "lack" };
        let title = format!("{} of objects {lack} chunks", count(lacking, "part"));
        let detail = if info.repairs_wait_for_disk() {
            "chunks that belong on a disk that is out of service wait until that disk is back or replaced"
        } else {
            "they are being repaired; you do not have to do anything"
        };
        found.push(concern(Severity::Note, title, detail));
    }
    found.into_iter().map(|concern| Concern { is_job: true, ..concern }).collect()
}

fn of_key_service(info: &ServerInfo) -> Option<Concern> {
    let first = info.key_service_failures.first()?;
    let nodes: Vec<&str> = info.key_service_failures.iter().map(|failure| failure.node.as_str()).collect();
    let title = match nodes.join(", ") {
        nodes if nodes.is_empty() => "the key service (Vault) cannot be used".to_owned(),
        nodes => format!("the key service (Vault) cannot be used by {nodes}"),
    };
    let detail =
        format!("{}; requests for objects with its keys (SSE-KMS) get 503", first.why.escape_debug());
    Some(concern(Severity::Critical, title, detail))
}

fn of_dropped_events(info: &ServerInfo) -> Option<Concern> {
    let title = format!("{} dropped since the nodes started", count(info.events_dropped, "event"));
    let detail = "a target did not take its events in time; events of reads are then dropped, and other events only if the nodes are set to drop them instead of refusing writes";
    (info.events_dropped > 0).then(|| concern(Severity::Note, title, detail))
}

fn of_set_aside_events(target: &str, events: u64) -> Concern {
    let target = target.escape_debug();
    let title = format!("{} set aside for the target {target}", count(events, "event"));
    let detail = format!(
        "the target cannot store them, and the log says why; remove that cause, such as the target's limit on the size of a message, and run \
         `bucketsctl event resend {target}`, or delete them with `bucketsctl event discard {target}`"
    );
    concern(Severity::Warning, title, detail)
}

/// Returns a warning about events that have been waiting too long for a target.
fn of_target(LateTarget { name, waiting, oldest_seconds, why }: &LateTarget) -> Concern {
    let target = match name.as_str() {
        "" => "targets that are not known yet".to_owned(),
        name => format!("the target {}", name.escape_debug()),
    };
    let wait = if *waiting == 1 { "waits" } else { "wait" };
    let why = why.as_ref().map(|why| format!(": {}", why.escape_debug())).unwrap_or_default();
    let detail = format!("the oldest has been waiting for {}{why}", duration(*oldest_seconds));
    concern(Severity::Warning, format!("{} {wait} for {target}", count(*waiting, "event")), detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;
    use buckets_admin_api::{
        ConnectionsInfo, FailingWork, PartitionsInfo, Placements, RecodedSet, RepairInfo, ScrubInfo,
    };
    use std::collections::BTreeMap;

    /// Two nodes with two disks each in one set of 2+2, all well.
    fn healthy() -> ServerInfo {
        let mut info = fixture::info([DiskCondition::Ok; 4]);
        info.sets[0].disks.iter_mut().for_each(|disk| disk.slow = false);
        info
    }

    fn titles(info: &ServerInfo) -> Vec<String> {
        concerns(info).into_iter().map(|concern| concern.title).collect()
    }

    #[test]
    fn the_summary_says_how_many_disks_may_fail() {
        use DiskCondition::{Fenced, Missing, Ok};
        let of = |conditions| summary(&fixture::info(conditions));
        assert_eq!(of([Ok; 4]), "all 4 disks ok, 2 disks can fail without data loss");
        let degraded = of([Ok, Ok, Fenced, Ok]);
        assert_eq!(degraded, "1 of 4 disks not ok, 1 more disk can fail without data loss");
        let at_risk = of([Missing, Ok, Fenced, Ok]);
        assert_eq!(at_risk, "2 of 4 disks not ok, no further disk can fail without data loss");
        let unreadable = of([Missing, Missing, Missing, Ok]);
        assert_eq!(unreadable, "some data of set 0 cannot be read, 3 of 4 disks not ok");
        let mut waiting = healthy();
        waiting.repairs = Some(RepairInfo { parts_to_repair: 12, ..RepairInfo::default() });
        assert!(
            summary(&waiting).ends_with(" can fail without data loss once 12 parts of objects are repaired")
        );
    }

    #[test]
    fn a_lost_set_comes_with_what_is_affected_and_the_command() {
        let partitions = |unavailable| PartitionsInfo {
            count: 12,
            unavailable,
            unavailable_share: unavailable as f64 / 12.0,
            missing_disks: vec![4, 5, 6],
            ..PartitionsInfo::default()
        };
        let mut info = ServerInfo { partitions: partitions(4), ..healthy() };
        info.sets[0].failures_tolerated = None;
        let found = of_unavailable_partitions(&info).unwrap();
        assert_eq!(found.title, "4 of 12 partitions, with 33 % of all keys, are unavailable");
        assert!(
            found.detail.ends_with(" for good: bucketsctl recover --accept-loss 4 5 6"),
            "{}",
            found.detail
        );
        info.partitions = partitions(12);
        assert!(of_unavailable_partitions(&info).unwrap().detail.ends_with(SALVAGE_THEN_RESTORE));
        let damaged = FailingWork {
            work: work::READ_ONLY_COPY.to_owned(),
            subjects: 1,
            subject: String::new(),
            node: String::new(),
            seconds: 0,
            error: String::new(),
        };
        assert!(
            of_unavailable_partitions(&ServerInfo { failing_work: vec![damaged], ..info.clone() }).is_none()
        );
        info.partitions = partitions(0);
        assert!(of_unavailable_partitions(&info).is_none());
    }

    #[test]
    fn repairs_that_need_a_missing_disk_are_not_said_to_end_by_themselves() {
        let mut info = healthy();
        info.repairs = Some(RepairInfo { parts_to_repair: 12, ..RepairInfo::default() });
        let detail = |info: &ServerInfo| of_repairs(info, true).remove(0).detail;
        assert!(detail(&info).ends_with("you do not have to do anything"));
        info.sets[0].disks[1].condition = DiskCondition::Missing;
        assert!(detail(&info).ends_with("until that disk is back or replaced"));
    }

    #[test]
    fn a_healthy_deployment_needs_no_attention() {
        assert_eq!(titles(&healthy()), Vec::<String>::new());
    }

    #[test]
    fn a_damaged_disk_comes_with_the_command_that_replaces_it() {
        let mut info = healthy();
        info.sets[0].disks[1].condition = DiskCondition::Damaged;
        info.sets[0].disks[1].reason = Some("its index is damaged".to_owned());
        let found = concerns(&info);
        assert_eq!(found[0].title, "disk n2:9100/mnt/disk1 is damaged");
        assert_eq!((found[0].disk, found[0].detail.as_str()), (Some(1), "its index is damaged"));
        assert_eq!(
            found[0].command.as_deref(),
            Some("sudo bucketsctl disk replace /mnt/disk1 --node n2:9100")
        );
        let tolerated = info.sets[0].failures_tolerated.take();
        assert!(
            concerns(&info).iter().all(|concern| concern.command.is_none()),
            "its chunks may be the last ones"
        );
        info.sets[0].failures_tolerated = tolerated;
        let mut lost = info.clone();
        lost.unreadable.push("photos/a.jpg: 1 of 2 needed chunks can be read".to_owned());
        assert!(concerns(&lost).iter().all(|concern| concern.command.is_none()));
        assert!(summary(&lost).starts_with("some objects cannot be repaired, "));
        info.sets[0].disks[1].condition = DiskCondition::Rebuilding;
        let rebuilding = concerns(&info).remove(0);
        assert_eq!((rebuilding.severity, rebuilding.command), (Severity::Note, None));
        info.sets[0].disks[1].condition = DiskCondition::Fenced;
        let detail = concerns(&info).remove(0).detail;
        assert!(
            detail.starts_with("its index is damaged; it is tried again, but counts as missing"),
            "{detail}"
        );
    }

    #[test]
    fn one_command_replaces_all_disks_of_a_node_that_does_not_answer() {
        let mut info = healthy();
        info.nodes[1].condition = NodeCondition::Unreachable;
        info.sets[0].disks[3].path = "/mnt/disk 3".to_owned();
        let last = |info: &ServerInfo| concerns(info).pop().unwrap().command.unwrap();
        assert_eq!(last(&info), "sudo bucketsctl disk replace /mnt/disk1 '/mnt/disk 3' --node n2:9100");
        info.sets[0].failures_tolerated = None;
        assert!(!last(&info).contains("replace"));
    }

    #[test]
    fn disks_that_will_probably_fail_are_named_before_they_do() {
        let mut info = healthy();
        let disks = &mut info.sets[0].disks;
        let with_errors = |error_days| Some(ScrubInfo { error_days, ..ScrubInfo::default() });
        // Errors on two days are no trend, and a disk may last long after it is half worn.
        (disks[0].scrub, disks[0].health.wear_percent) = (with_errors(2), Some(89));
        disks[1].scrub = with_errors(3);
        disks[2].health.wear_percent = Some(104);
        disks[3].health.failing = Some(true);
        let expected = [
            "disk n2:9100/mnt/disk1 had errors on 3 of the last 30 days",
            "disk n1:9100/mnt/disk2 is 104 % worn",
            "disk n2:9100/mnt/disk3 is about to fail",
        ];
        assert_eq!(titles(&info), expected);
        let found = concerns(&info).remove(0);
        assert_eq!(found.disk, Some(1));
        assert_eq!(found.command.as_deref(), Some("sudo bucketsctl disk replace /mnt/disk1 --node n2:9100"));
        info.sets[0].disks.iter_mut().for_each(|disk| disk.draining = true);
        assert_eq!(titles(&info), Vec::<String>::new());
    }

    #[test]
    fn targets_that_are_away_are_named_with_the_reason() {
        let target = |name: &str, waiting, why: Option<&str>| LateTarget {
            name: name.to_owned(),
            waiting,
            oldest_seconds: 3700,
            why: why.map(str::to_owned),
        };
        let mut info = healthy();
        info.late_targets =
            vec![target("", 1, None), target("replication/backup", 1200, Some("it does not answer"))];
        let found = concerns(&info);
        assert_eq!(found[0].title, "1 event waits for targets that are not known yet");
        assert_eq!(found[1].title, "1200 events wait for the target replication/backup");
        assert_eq!(found[1].detail, "the oldest has been waiting for 1 h 1 min: it does not answer");
    }

    #[test]
    fn a_node_that_does_not_answer_is_named_once_without_its_disks() {
        let mut info = healthy();
        info.nodes[1].condition = NodeCondition::Unreachable;
        for disk in [1, 3] {
            info.sets[0].disks[disk].condition = DiskCondition::Missing;
        }
        assert_eq!(titles(&info), ["node n2:9100 does not answer", "if node n2:9100 has lost disks"]);
        let refused = BTreeMap::from([("wrong_secret".to_owned(), 3)]);
        info.nodes[1].connections = Some(ConnectionsInfo { refused, ..ConnectionsInfo::default() });
        let detail = concerns(&info).remove(0).detail;
        assert!(detail.ends_with(" and its log (connections to it have failed: wrong_secret)"), "{detail}");
    }

    #[test]
    fn a_missing_node_comes_with_the_reason_why_its_data_is_not_rebuilt() {
        let mut info = healthy();
        info.nodes[1].condition = NodeCondition::Unreachable;
        info.sets[0].disks[3].condition = DiskCondition::Missing;
        let detail = |info: &ServerInfo| {
            let of_node = |found: &Concern| found.title.starts_with("node n2:9100");
            concerns(info).into_iter().find(of_node).unwrap().detail
        };
        info.nodes[1].heal_delay = Some(HealDelay::Drained);
        // No other disk could take its data.
        assert!(detail(&info).ends_with(" and its log"), "{}", detail(&info));
        info.sets[0].erasure = "2+1".parse().unwrap();
        assert!(detail(&info).ends_with("bucketsctl node undrain n2:9100"), "{}", detail(&info));
        info.nodes[1].heal_delay = Some(HealDelay::ManyNodesGone);
        assert!(detail(&info).contains("a third of the nodes are missing"), "{}", detail(&info));
        info.sets[0].disks.iter_mut().for_each(|disk| disk.lost = disk.node.as_deref() == Some("n2:9100"));
        assert!(detail(&info).ends_with(" and its log"), "{}", detail(&info));
        info.sets[0].placements = Placements::new([vec![0, 2, 4]]);
        assert!(detail(&info).ends_with("come back: bucketsctl node remove n2:9100"), "{}", detail(&info));
    }

    #[test]
    fn disks_are_given_up_before_they_are_replaced_if_no_majority_is_left() {
        let mut info = healthy();
        for disk in [1, 3] {
            info.sets[0].disks[disk].condition = DiskCondition::Missing;
        }
        let replacing =
            |info: &ServerInfo| concerns(info).iter().filter(|found| found.command.is_some()).count();
        assert_eq!(replacing(&info), 2);
        info.sets[0].writable = false;
        assert_eq!(replacing(&info), 0);
        let detail = concerns(&info).remove(0).detail;
        assert!(detail.ends_with("if they are permanently lost: bucketsctl recover 1 3"), "{detail}");
    }

    #[test]
    fn a_drained_node_may_be_stopped_unless_it_is_needed() {
        let mut info = healthy();
        (info.nodes[1].condition, info.nodes[1].leads) = (NodeCondition::Draining, Some(0));
        // 2+2 on two nodes: writes need both.
        assert_eq!(titles(&info), ["node n2:9100 is drained"]);
        let needed = concerns(&info).remove(0);
        assert!(
            needed.detail.starts_with("do not stop it, because without it set 0 (2+2) "),
            "{}",
            needed.detail
        );
        info.sets[0].disks[3].node = Some("n1:9100".to_owned());
        let drained = concerns(&info).remove(0);
        assert!(
            drained.detail.starts_with("it may be stopped; reads and writes continue"),
            "{}",
            drained.detail
        );
        assert_eq!(drained.node.as_deref(), Some("n2:9100"));
        info.nodes[1].leads = Some(2);
        let draining = concerns(&info).remove(0);
        assert_eq!(draining.title, "node n2:9100 is being drained");
        assert!(draining.detail.starts_with("do not stop it yet, "), "{}", draining.detail);
    }

    #[test]
    fn a_key_service_that_fails_and_dropped_events_are_named() {
        let mut info = healthy();
        let failure = |node: &str| buckets_admin_api::KeyServiceFailure {
            node: node.into(),
            why: "it is sealed".into(),
        };
        info.key_service_failures = vec![failure("n1:9100"), failure("n2:9100")];
        info.events_dropped = 2;
        let expected = [
            "the key service (Vault) cannot be used by n1:9100, n2:9100",
            "2 events dropped since the nodes started",
        ];
        assert_eq!(titles(&info), expected);
        assert!(concerns(&info)[0].detail.starts_with("it is sealed; "));
        assert_eq!(summary(&info), "the key service cannot be used, all 4 disks ok");
    }

    #[test]
    fn full_disks_are_the_most_urgent() {
        let mut info = healthy();
        info.nodes[0].clock_error_seconds = Some(-4);
        info.sets[0].disks[1].fullness = FullnessInfo::NearlyFull;
        assert_eq!(
            titles(&info),
            ["node n1:9100 has a wrong clock", "disk n2:9100/mnt/disk1 is nearly full"]
        );
        info.sets[0].disks[0].fullness = FullnessInfo::Full;
        info.sets[0].disks[2].fullness = FullnessInfo::Full;
        info.not_ready = Some("it is drained".to_owned());
        let expected =
            ["2 disks are full", "node n1:9100 has a wrong clock", "load balancers should not use this node"];
        assert_eq!(titles(&info), expected);
    }

    #[test]
    fn a_set_that_cannot_be_rebuilt_after_a_loss_needs_space() {
        let mut info = healthy();
        info.sets[0].after_loss = AfterLoss::TooLittleSpace { lacking_bytes: 3 << 30 };
        let concern = concerns(&info).remove(0);
        assert_eq!(
            concern.title,
            "if a node of set 0 is lost, its chunks cannot all be rebuilt on the others"
        );
        assert_eq!(concern.detail, "3 GiB are missing; add disks or delete objects");
    }

    #[test]
    fn the_space_for_a_lost_node_is_named_before_and_when_it_stops_uploads() {
        let mut info = healthy();
        // There are 512 MiB of objects.
        let mut titles_with = |free_mib: u64| {
            info.sets[0].after_loss = AfterLoss::Possible { free_bytes: free_mib << 20 };
            [false, true].map(|keeps_reserve| {
                info.sets[0].keeps_reserve = keeps_reserve;
                titles(&info).join(", ")
            })
        };
        assert_eq!(titles_with(60), ["", ""]);
        assert_eq!(titles_with(50), ["", "set 0 is nearly full"]);
        info.sets[0].full = true;
        info.sets[0].after_loss = AfterLoss::TooLittleSpace { lacking_bytes: 1 };
        let full = concerns(&info);
        assert_eq!((full.len(), full[0].severity), (1, Severity::Critical));
        assert_eq!(full[0].title, "set 0 is full: the space that is left is kept in case a node is lost");
        assert_eq!(full[0].command.as_deref(), Some("bucketsctl set reserve off"));
    }

    #[test]
    fn lost_disks_are_named_that_no_other_can_replace_or_that_work_again() {
        let mut info = healthy();
        info.sets[0].disks[1].lost = true;
        let works = "disk n2:9100/mnt/disk1 works, but is not used yet";
        assert_eq!(
            titles(&info),
            ["disk n2:9100/mnt/disk1 is lost, and the others cannot take all of its chunks", works]
        );
        let detail = concerns(&info).remove(0).detail;
        assert!(detail.ends_with("add disks to n2:9100 or to new nodes"), "{detail}");
        info.sets[0].placements = Placements::new([vec![0, 2, 3, 4]]);
        assert_eq!(titles(&info), [works]);
    }

    #[test]
    fn no_disk_is_to_be_replaced_if_all_are_slow() {
        let mut info = healthy();
        info.sets[0].disks.iter_mut().for_each(|disk| disk.slow = true);
        assert_eq!(titles(&info), ["all disks were slow at times"]);
        assert!(!concerns(&info)[0].detail.contains("replace"));
    }

    #[test]
    fn slow_disks_damage_that_stays_and_work_that_waits_are_named() {
        let mut info = healthy();
        info.sets[0].disks[0].slow = true;
        info.sets[0].disks[1].slow = true;
        info.sets[0].disks[2].scrub = Some(ScrubInfo { damaged_chunks: 2, ..ScrubInfo::default() });
        let from = "2+2".parse().unwrap();
        let to = "1+3".parse().unwrap();
        info.recoded.push(RecodedSet { set: 0, from, to, partitions: 7, nodes_may_fail: None });
        info.recoding_waits_for.push("n2:9100/mnt/disk3".to_owned());
        info.moves = 2;
        info.moves_lack_space_on.push("n2:9100/mnt/disk1".to_owned());
        let disks = ["2 disks are slow", "disk n1:9100/mnt/disk2 has 2 damaged chunks"];
        let code = "the change of the erasure code waits for disks out of service";
        let moves = "moves between disks wait for space";
        assert_eq!(titles(&info), [disks[0], disks[1], code, moves]);
        let detail = concerns(&info).remove(0).detail;
        assert!(detail.starts_with("n1:9100/mnt/disk0, n2:9100/mnt/disk1; reads and writes"), "{detail}");
        info.throttle.paused = true;
        let paused = concerns(&info).pop().unwrap();
        assert_eq!(paused.title, "moves between disks are paused");
        assert_eq!((paused.command.as_deref(), paused.is_job), (Some("bucketsctl job resume"), true));
    }
}
