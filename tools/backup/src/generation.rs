//! A generation is a restic snapshot. Its tags specify which deployment made it, and whether it is whole.

use crate::error::{Result, fail};
use rustic_core::TreeId;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{SnapshotFile, SnapshotId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

const OUR_TAG: &str = "buckets";
const DEPLOYMENT_TAG: &str = "deployment=";
const ORDER_TAG: &str = "order=";
const KEEP_TAG: &str = "keep=";
const FOREVER: &str = "forever";
/// The length of a generation's short id, which is the same as restic displays.
const SHORT_ID_CHARS: usize = 8;
/// How far the clock of a server may be ahead of this machine's clock before a generation's date counts as
/// being in the future.
const CLOCK_SKEW_MS_MAX: u64 = 3_600_000;

pub(crate) const MANIFEST_FILE: &str = "generation.json";
pub(crate) const EXPORT_FILE: &str = "export.json";
pub(crate) const LISTS_FOLDER: &str = "versions";
/// The format version of the files in a generation.
pub(crate) const FORMAT: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The run had none of the problems that `Contents::problems` counts.
    Whole,
    /// The run had problems, such as listings or bodies that could not be read, or a repair has found that
    /// the backup has lost some files. The rest can be restored.
    Incomplete,
    /// A checkpoint of a run that has not finished. It contains only bodies, which the next run reuses.
    Unfinished,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            State::Whole => "whole",
            State::Incomplete => "incomplete",
            State::Unfinished => "unfinished",
        }
    }
}

/// How long a generation is kept. A longer period compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Period {
    Seconds(u64),
    Forever,
}

impl Period {
    /// Rounds `keep` to whole seconds. `None` means forever.
    pub fn from_duration(keep: Option<Duration>) -> Period {
        keep.map_or(Period::Forever, |keep| Period::Seconds(keep.as_secs().max(1)))
    }

    fn parse(text: &str) -> Option<Period> {
        if text == FOREVER {
            return Some(Period::Forever);
        }
        text.strip_suffix('s')?.parse().ok().map(Period::Seconds)
    }
}

/// Counts of what a generation contains and of what is missing from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Contents {
    pub buckets: u64,
    /// The number of versions, including delete markers.
    pub versions: u64,
    /// The total size of the versions' bodies.
    pub bytes: u64,
    /// The number of versions that are encrypted with SSE-C, which cannot be backed up.
    pub left_out: u64,
    /// The number of problems that make the generation incomplete: bodies, listings and catalogs that could
    /// not be read, buckets whose access settings kept changing, and items that are missing from a salvaged
    /// export.
    pub problems: u64,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Generation {
    pub id: String,
    /// When the generation was started, by the server's clock.
    pub unix_ms: u64,
    pub deployment: String,
    pub state: State,
    /// How long the generation is kept. `None` if it records no period, as with a generation that release
    /// 0.3.0 or a salvage has written, and with its successors until a run is given a period.
    pub keep: Option<Period>,
    #[serde(flatten)]
    pub contents: Contents,
    #[serde(skip)]
    pub(crate) tree: TreeId,
    #[serde(skip)]
    pub(crate) snapshot: SnapshotId,
    /// The sequence number from the snapshot's tags, see [`Generation::order`]. Release 0.3.0 did not record
    /// this number.
    #[serde(skip)]
    pub(crate) recorded_order: Option<u64>,
}

/// The predecessor, sequence number and retention period that a new generation records.
pub(crate) struct Succession {
    predecessor: Option<SnapshotId>,
    order: u64,
    period: Option<Period>,
}

impl Succession {
    /// Computes the record for a generation that follows `earlier`, which contains the generations of all
    /// deployments, oldest first.
    pub(crate) fn after(earlier: &[Generation], now_unix_ms: u64, period: Option<Period>) -> Succession {
        let last = earlier.iter().rfind(|generation| generation.state != State::Unfinished);
        Succession {
            predecessor: last.map(|last| last.snapshot),
            order: last.map_or(0, |last| last.order().saturating_add(1)).max(now_unix_ms),
            period,
        }
    }

    /// Stores the predecessor as the parent of `snapshot`, and the order and period as tags. Tags are used
    /// because restic drops unknown fields when it rewrites a snapshot.
    pub(crate) fn record_in(&self, snapshot: &mut SnapshotFile) {
        snapshot.parent = self.predecessor;
        snapshot.tags.add(format!("{ORDER_TAG}{}", self.order));
        match self.period {
            Some(Period::Seconds(seconds)) => snapshot.tags.add(format!("{KEEP_TAG}{seconds}s")),
            Some(Period::Forever) => snapshot.tags.add(format!("{KEEP_TAG}{FOREVER}")),
            None => {}
        }
    }
}

/// The contents of the file [`MANIFEST_FILE`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub(crate) format: u32,
    /// The buckets that belong to the generation. The version lists may also contain versions of a bucket
    /// that was removed during the run.
    pub(crate) buckets: Vec<String>,
    /// The buckets that could not be listed completely.
    pub(crate) unlisted: Vec<String>,
    /// The buckets whose access settings changed during every attempt to copy them.
    pub(crate) unsettled: Vec<String>,
    /// The Iceberg catalogs, keyed by bucket name, as they were before the objects were listed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) catalogs: BTreeMap<String, String>,
}

pub(crate) fn snapshot_of(deployment: &str, state: State) -> SnapshotFile {
    let mut snapshot = SnapshotFile { hostname: OUR_TAG.to_owned(), ..SnapshotFile::default() };
    snapshot.paths.add("/".to_owned());
    for tag in [OUR_TAG.to_owned(), format!("{DEPLOYMENT_TAG}{deployment}"), state.name().to_owned()] {
        snapshot.tags.add(tag);
    }
    snapshot
}

impl Generation {
    /// Parses a restic snapshot as a generation. Returns `None` if another program made the snapshot.
    pub(crate) fn from_snapshot(id: SnapshotId, snapshot: &SnapshotFile) -> Option<Generation> {
        let tags = &snapshot.tags;
        let states = [State::Whole, State::Incomplete, State::Unfinished];
        let contents = snapshot.description.as_deref().and_then(|text| serde_json::from_str(text).ok());
        tags.contains(OUR_TAG).then_some(Generation {
            id: id.to_hex().as_str().to_owned(),
            unix_ms: u64::try_from(snapshot.time.timestamp().as_millisecond()).unwrap_or(0),
            deployment: tags.iter().find_map(|tag| tag.strip_prefix(DEPLOYMENT_TAG))?.to_owned(),
            state: states.into_iter().find(|state| tags.contains(state.name()))?,
            keep: tags.iter().find_map(|tag| Period::parse(tag.strip_prefix(KEEP_TAG)?)),
            contents: contents.unwrap_or_default(),
            tree: snapshot.tree,
            snapshot: id,
            recorded_order: tags.iter().find_map(|tag| tag.strip_prefix(ORDER_TAG)?.parse().ok()),
        })
    }

    /// Returns a number that grows from each generation to the next, regardless of the clock. It equals the
    /// generation's time unless the clock has gone backwards, so generations without a recorded order sort
    /// correctly by their times.
    pub(crate) fn order(&self) -> u64 {
        self.recorded_order.unwrap_or(self.unix_ms)
    }

    pub fn short_id(&self) -> &str {
        &self.id[..SHORT_ID_CHARS]
    }

    /// Returns the finished generation whose id starts with `id`. Without `id`, returns the last whole
    /// generation, but fails if another generation may contain newer objects, or if the generations are from
    /// several deployments. `all` must be sorted oldest first.
    pub fn choose<'a>(all: &'a [Generation], id: Option<&str>) -> Result<&'a Generation> {
        const HELP: &str = "choose one with --generation; `bucketsctl backup list` shows them";
        let mut finished = all.iter().filter(|generation| generation.state != State::Unfinished);
        if let Some(id) = id {
            let mut matching = finished.filter(|generation| generation.id.starts_with(id));
            return match (matching.next(), matching.next()) {
                (Some(only), None) => Ok(only),
                (None, _) => fail(format!("the backup has no generation {id}; {HELP}")),
                _ => fail(format!("several generations begin with {id}; {HELP}")),
            };
        }
        let Some(last) = finished.clone().rfind(|generation| generation.state == State::Whole) else {
            return match finished.next() {
                Some(_) => fail(format!("the backup has no whole generation; {HELP}")),
                None => fail("the backup has no generation yet, because no run has ended"),
            };
        };
        // With several deployments the user must choose, because the last generation may be a backup of the
        // empty deployment that is about to be restored into.
        if finished.clone().any(|generation| generation.deployment != last.deployment) {
            return fail(format!("the backup has generations of several deployments; {HELP}"));
        }
        let id = last.short_id();
        // One unreadable object makes all later generations incomplete, so the last whole generation may be
        // months old. The user must choose in that case.
        if finished.clone().any(|generation| generation.order() > last.order()) {
            return fail(format!("the last whole generation, {id}, is older than an incomplete one; {HELP}"));
        }
        let now_unix_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);
        let is_in_future = last.unix_ms > now_unix_ms + CLOCK_SKEW_MS_MAX;
        if is_in_future && last.recorded_order.is_none() && finished.count() > 1 {
            return fail(format!(
                "the date of generation {id} is in the future, so it may not be the last one; {HELP}"
            ));
        }
        Ok(last)
    }
}
