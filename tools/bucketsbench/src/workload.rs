//! Chooses the operations and keys, in the same way for servers and for the engine.
//!
//! Invariants: each connection has one operation at a time. An `Operation` specifies which response is
//! correct. In a mixed workload every key belongs to one connection, so that the correct result of a read
//! does not depend on other connections.

use buckets_tools_node::content::{Content, Random};
use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

/// The type of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    Put,
    Get,
    Head,
    List,
    Delete,
    CreateBucket,
}

impl Action {
    pub(crate) const ALL: [Action; 6] =
        [Action::Put, Action::Get, Action::Head, Action::List, Action::Delete, Action::CreateBucket];
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Action::Put => "put",
            Action::Get => "get",
            Action::Head => "head",
            Action::List => "list",
            Action::Delete => "delete",
            Action::CreateBucket => "create-bucket",
        })
    }
}

/// A request and its expected response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) action: Action,
    /// The number of the key. For a listing, the number of the first key to list.
    pub(crate) number: u64,
    /// The version of the contents to write or to expect. [`ABSENT`] means that the object must not exist.
    pub(crate) version: u32,
    /// Offset and length of a ranged GET.
    pub(crate) range: Option<(u64, u64)>,
    /// Whether a listing continues the previous listing of the same connection.
    pub(crate) continues: bool,
}

/// The version of an object that does not exist.
pub(crate) const ABSENT: u32 = 0;
/// The first version of an object's contents. Only the mixed workload uses other versions.
pub(crate) const FIRST: u32 = 1;
/// The version of a key whose state is unknown after a failed write. The next operation on the key is a PUT.
const UNKNOWN: u32 = u32::MAX;

/// The result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The response was correct. For a listing, `keys` is the number of keys, and `more` is whether more
    /// pages follow.
    Good { keys: u64, more: bool },
    /// The operation failed, or its outcome is unknown.
    Failed,
}

/// The order in which reads access the keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Access {
    /// Each key equally often
    #[default]
    Random,
    /// A few keys most of the time (Zipf's law): with 10,000 keys, half of the requests go to 100 of them
    Zipf,
    /// One key after the other
    Sequential,
}

/// The share of each action in a mixed workload, in percent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mix {
    shares: [(Action, u32); 5],
}

impl FromStr for Mix {
    type Err = String;

    fn from_str(text: &str) -> Result<Mix, String> {
        let mut shares =
            [Action::Put, Action::Get, Action::Head, Action::List, Action::Delete].map(|a| (a, 0));
        for part in text.split(',') {
            let parsed = part.split_once('=').and_then(|(name, share)| {
                let slot = shares.iter().position(|(action, _)| action.to_string() == name.trim())?;
                Some((slot, share.trim().parse::<u32>().ok()?))
            });
            let Some((slot, share)) = parsed else {
                return Err(format!(
                    "`{part}` is not a share; write for example get=60,put=25,head=5,list=5,delete=5"
                ));
            };
            shares[slot].1 = share;
        }
        match shares.iter().map(|(_, share)| u64::from(*share)).sum::<u64>() {
            100 => Ok(Mix { shares }),
            sum => Err(format!("the sum of the shares is {sum} %, not 100 %")),
        }
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.shares.iter().filter(|(_, share)| *share > 0);
        let shown: Vec<String> = shown.map(|(action, share)| format!("{action}={share}")).collect();
        f.write_str(&shown.join(","))
    }
}

impl Mix {
    fn draw(&self, random: &mut Random) -> Action {
        let mut at = random.below(100) as u32;
        for (action, share) in self.shares {
            if at < share {
                return action;
            }
            at -= share;
        }
        unreachable!("the sum of the shares is 100")
    }
}

/// The kind of operations in a phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// Creates the bucket unless it exists.
    CreateBucket,
    /// Lists one page without expecting specific keys, to see whether the bucket can be used.
    FindBucket,
    /// Puts a new key each time.
    PutNew,
    /// Puts every key once, and retries failed requests.
    PutOnce,
    /// Puts the same keys repeatedly.
    PutAround,
    /// Deletes every key once.
    DeleteOnce,
    /// Reads objects with GET or HEAD.
    Read { action: Action, access: Access, range: Option<u64> },
    /// Lists a page from a random key.
    List { page_keys: u64 },
    /// Lists page after page, and starts again after the last key.
    Walk { page_keys: u64 },
    /// All types of operations. The keys are divided among the connections.
    Mixed { mix: Mix, page_keys: u64 },
}

/// The time interval in which operations are measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The start of the measurement. Operations that finish earlier are not counted.
    pub(crate) measure_from: Instant,
    /// The end of the measurement. No operations are started after it, and operations that finish later are
    /// not counted.
    pub(crate) until: Option<Instant>,
}

impl Window {
    pub(crate) fn counts(&self, ended: Instant) -> bool {
        ended >= self.measure_from && self.until.is_none_or(|until| ended <= until)
    }
}

/// A fixed-rate schedule that determines when requests are due, whether or not the server keeps up.
#[derive(Debug)]
struct Schedule {
    per_second: u64,
    /// When the first request was due.
    began: OnceLock<Instant>,
    /// The number of due times that were handed out to connections.
    given: AtomicU64,
}

/// The operations of one phase, shared by its threads.
#[derive(Debug)]
pub(crate) struct Workload {
    flow: Flow,
    /// Prefix of all keys.
    pub(crate) stem: String,
    pub(crate) objects: u64,
    /// Whether keys contain a hash of their number instead of the number itself.
    is_scattered: bool,
    pub(crate) content: Content,
    window: Window,
    /// Number of connections in all threads.
    connections: u64,
    /// How many measured operations may still be started.
    budget: Option<AtomicU64>,
    schedule: Option<Schedule>,
    next_number: AtomicU64,
    /// The numbers of the keys whose PUT failed and must be retried, and how many more retries are allowed.
    failed: Mutex<(Vec<u64>, u64)>,
}

impl Workload {
    pub(crate) fn new(
        flow: Flow,
        (stem, objects): (String, u64),
        content: Content,
        window: Window,
        connections: u64,
        operations_max: Option<u64>,
    ) -> Workload {
        assert!(objects > 0 && connections > 0);
        let budget = operations_max.map(AtomicU64::new);
        Workload {
            flow,
            stem,
            objects,
            is_scattered: false,
            content,
            window,
            connections,
            budget,
            schedule: None,
            next_number: AtomicU64::new(0),
            failed: Mutex::new((Vec::new(), objects)),
        }
    }

    /// Limits the workload to `per_second` requests per second, across all connections.
    pub(crate) fn with_rate(self, per_second: u64) -> Workload {
        assert!(per_second > 0);
        let began = OnceLock::new();
        let given = AtomicU64::new(0);
        Workload { schedule: Some(Schedule { per_second, began, given }), ..self }
    }

    /// Sets whether the keys are scattered (named by a hash of their number), and the number of the `first`
    /// key.
    pub(crate) fn with_keys(self, is_scattered: bool, first: u64) -> Workload {
        Workload { is_scattered, next_number: AtomicU64::new(first), ..self }
    }

    /// Takes the next due time from the schedule, for a connection that is free at `now`. The result is in
    /// the past if all connections were busy when the request was due.
    pub(crate) fn next_due(&self, now: Instant) -> Instant {
        let Some(Schedule { per_second, began, given }) = &self.schedule else { return now };
        let number = u128::from(given.fetch_add(1, Ordering::Relaxed));
        let after = Duration::from_nanos((number * 1_000_000_000 / u128::from(*per_second)) as u64);
        let due = *began.get_or_init(|| now) + after;
        // If the request would be due after the end of the measurement, the connection only waits until that
        // end.
        self.window.until.map_or(due, |until| due.min(until))
    }

    /// The key with this number. Keys are sorted by number, unless they are scattered.
    pub(crate) fn key(&self, number: u64) -> String {
        format!("{}{:010}", self.stem, self.number_in_key(number))
    }

    /// Returns the number that follows the common prefix in the name of key `number`: its hash if keys are
    /// scattered, or else `number` itself.
    pub(crate) fn number_in_key(&self, number: u64) -> u64 {
        if !self.is_scattered {
            return number;
        }
        // The factor is odd, so no two numbers get the same hash.
        number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    /// Returns the next key number. For `PutNew` and `PutAround`, this is the first key's number plus the
    /// number of PUTs that were started.
    pub(crate) fn keys_started(&self) -> u64 {
        self.next_number.load(Ordering::Relaxed)
    }

    pub(crate) fn page_keys(&self) -> u64 {
        match self.flow {
            Flow::List { page_keys } | Flow::Walk { page_keys } | Flow::Mixed { page_keys, .. } => page_keys,
            _ => 1000,
        }
    }

    /// Whether the exact keys of a listing are predictable. That requires that keys are sorted by number, and
    /// that no other connection changes them.
    pub(crate) fn knows_listings(&self) -> bool {
        !self.is_scattered && !matches!(self.flow, Flow::Mixed { .. } | Flow::FindBucket)
    }

    /// Returns a `Picker` that chooses the operations of the connections `first..first + count`.
    pub(crate) fn picker(&self, first: usize, count: usize, seed: u64) -> Picker<'_> {
        let owned = |connection: u64| self.objects.saturating_sub(connection).div_ceil(self.connections);
        let versions = |connection: usize| match self.flow {
            Flow::Mixed { .. } => vec![FIRST; owned(connection as u64) as usize],
            _ => Vec::new(),
        };
        let connections =
            (first..first + count).map(|connection| Connection { versions: versions(connection), walked: 0 });
        let random = Random::new(seed ^ ((first as u64 + 1) << 32));
        Picker { workload: self, first, connections: connections.collect(), random }
    }

    fn number(&self, within: Option<u64>) -> Option<u64> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        if within.is_none_or(|end| number < end) {
            return Some(number);
        }
        self.failed.lock().ok()?.0.pop()
    }

    fn repeat(&self, number: u64) {
        if let Ok(mut failed) = self.failed.lock()
            && failed.1 > 0
        {
            failed.1 -= 1;
            failed.0.push(number);
        }
    }
}

/// The state of one connection.
#[derive(Debug)]
struct Connection {
    /// Versions of the connection's own keys in a mixed workload.
    versions: Vec<u32>,
    /// The number of the next key to list in a walk. 0 means that the walk starts from the beginning.
    walked: u64,
}

/// Chooses the operations of one thread's connections.
#[derive(Debug)]
pub(crate) struct Picker<'a> {
    pub(crate) workload: &'a Workload,
    first: usize,
    connections: Vec<Connection>,
    random: Random,
}

impl Picker<'_> {
    /// The next operation of a connection, given by its index in the thread; `None` if nothing is left to do.
    pub(crate) fn next(&mut self, connection: usize, now: Instant) -> Option<Operation> {
        let Picker { workload, random, .. } = self;
        let Workload { window, objects, content, .. } = workload;
        if window.until.is_some_and(|until| now >= until) {
            return None;
        }
        if let Some(budget) = workload.budget.as_ref()
            && now >= window.measure_from
        {
            let take = |left: u64| left.checked_sub(1);
            budget.try_update(Ordering::Relaxed, Ordering::Relaxed, take).ok()?;
        }
        let plain =
            |action, number| Operation { action, number, version: FIRST, range: None, continues: false };
        Some(match workload.flow {
            Flow::CreateBucket => plain(Action::CreateBucket, workload.number(Some(1))?),
            Flow::FindBucket => plain(Action::List, workload.number(Some(1))?),
            Flow::PutNew => plain(Action::Put, workload.number(None)?),
            Flow::PutOnce => plain(Action::Put, workload.number(Some(*objects))?),
            Flow::PutAround => plain(Action::Put, workload.number(None)? % objects),
            Flow::DeleteOnce => plain(Action::Delete, workload.number(Some(*objects))?),
            Flow::Read { action, access, range } => {
                let number = match access {
                    Access::Random => random.below(*objects),
                    Access::Zipf => zipf(random, *objects),
                    Access::Sequential => workload.number(None)? % objects,
                };
                let range = range.map(|len| {
                    let size = content.body(number, FIRST).size;
                    let len = len.min(size);
                    (random.below(size - len + 1), len)
                });
                Operation { range, ..plain(action, number) }
            }
            // The listing starts at a random key that is early enough for a full page, if there are enough
            // keys.
            Flow::List { page_keys } => {
                plain(Action::List, random.below(objects.saturating_sub(page_keys).saturating_add(1)))
            }
            Flow::Walk { .. } => {
                let walked = self.connections[connection].walked;
                Operation { continues: walked > 0, ..plain(Action::List, walked) }
            }
            Flow::Mixed { mix, .. } => self.next_mixed(connection, mix)?,
        })
    }

    fn next_mixed(&mut self, connection: usize, mix: Mix) -> Option<Operation> {
        let Picker { workload, first, connections, random } = self;
        let versions = &connections[connection].versions;
        if versions.is_empty() {
            return None;
        }
        let slot = random.below(versions.len() as u64);
        let number = slot * workload.connections + (*first + connection) as u64;
        let version = versions[slot as usize];
        let mut action = mix.draw(random);
        // Deleted keys are mostly put again, and sometimes read to check that they stay deleted.
        if version == UNKNOWN || (version & DELETED != 0 && action != Action::List && random.below(4) > 0) {
            action = Action::Put;
        }
        let version = match action {
            Action::Put => next_version(version),
            _ if version & DELETED != 0 => ABSENT,
            _ => version,
        };
        Some(Operation { action, number, version, range: None, continues: false })
    }

    /// Records the result of a connection's operation.
    pub(crate) fn ended(&mut self, connection: usize, operation: &Operation, ending: Ending) {
        let connection = &mut self.connections[connection];
        match (self.workload.flow, operation.action, ending) {
            (Flow::Walk { .. }, _, Ending::Good { keys, more: true }) => connection.walked += keys,
            (Flow::Walk { .. }, ..) => connection.walked = 0,
            (Flow::PutOnce, _, Ending::Failed) => self.workload.repeat(operation.number),
            (Flow::Mixed { .. }, Action::Put | Action::Delete, ending) => {
                let version =
                    &mut connection.versions[(operation.number / self.workload.connections) as usize];
                *version = match (operation.action, ending) {
                    (_, Ending::Failed) => UNKNOWN,
                    (Action::Put, _) => operation.version,
                    _ => *version | DELETED,
                };
            }
            _ => {}
        }
    }
}

/// Returns a random number below `end` that follows Zipf's law: doubling a number roughly halves its
/// probability. This is done by drawing the logarithm uniformly.
fn zipf(random: &mut Random, end: u64) -> u64 {
    let share = random.below(1 << 32) as f64 / (1_u64 << 32) as f64;
    // `min` keeps the result below `end` despite floating-point rounding.
    (((end + 1) as f64).powf(share) as u64 - 1).min(end - 1)
}

/// Flag in the version of a deleted key.
const DELETED: u32 = 1 << 31;

/// Returns the version that follows `version`, so that the new contents differ from the recent contents.
fn next_version(version: u32) -> u32 {
    // The contents depend on only 16 bits of the version, so the version wraps around there.
    let next = (version & 0xffff) + 1;
    if next > 0xffff { FIRST } else { next }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn workload(flow: Flow, objects: u64, connections: u64, operations_max: Option<u64>) -> Workload {
        let window = Window { measure_from: Instant::now(), until: None };
        let content = Content::new("b/", 1, "1KiB-2KiB".parse().unwrap());
        Workload::new(flow, ("b/".to_owned(), objects), content, window, connections, operations_max)
    }

    fn numbers(workload: &Workload, take: usize) -> Vec<u64> {
        let mut picker = workload.picker(0, 1, 3);
        std::iter::from_fn(|| picker.next(0, Instant::now())).take(take).map(|op| op.number).collect()
    }

    #[test]
    fn keys_are_used_once_repeatedly_or_always_new() {
        assert_eq!(numbers(&workload(Flow::PutOnce, 3, 1, None), 9), [0, 1, 2]);
        assert_eq!(numbers(&workload(Flow::DeleteOnce, 3, 1, None), 9), [0, 1, 2]);
        assert_eq!(numbers(&workload(Flow::PutAround, 3, 1, None), 5), [0, 1, 2, 0, 1]);
        assert_eq!(numbers(&workload(Flow::PutNew, 3, 1, None), 5), [0, 1, 2, 3, 4]);
        assert_eq!(numbers(&workload(Flow::PutNew, 3, 1, Some(2)), 5), [0, 1]);
        assert_eq!(numbers(&workload(Flow::CreateBucket, 3, 1, None), 5), [0]);
    }

    #[test]
    fn failed_puts_are_repeated_a_limited_number_of_times() {
        let workload = workload(Flow::PutOnce, 3, 1, None);
        let mut picker = workload.picker(0, 1, 3);
        let mut tries = Vec::new();
        while let Some(operation) = picker.next(0, Instant::now()) {
            tries.push(operation.number);
            picker.ended(0, &operation, Ending::Failed);
        }
        assert_eq!(tries.len(), 6, "{tries:?}");
        assert_eq!(tries[..3], [0, 1, 2]);
    }

    #[test]
    fn operations_are_limited_and_warm_up_is_not_counted() {
        let now = Instant::now();
        let second = Duration::from_secs(1);
        let window = Window { measure_from: now + second, until: Some(now + 2 * second) };
        assert_eq!([0, 1, 2, 3].map(|after| window.counts(now + second * after)), [false, true, true, false]);
        let content = Content::new("b/", 1, "1".parse().unwrap());
        let workload = Workload::new(Flow::PutNew, ("b/".to_owned(), 1), content, window, 1, Some(1));
        let mut picker = workload.picker(0, 1, 3);
        assert!(
            picker.next(0, now).is_some() && picker.next(0, now).is_some(),
            "the warm-up does not use the budget"
        );
        assert!(picker.next(0, now + second).is_some());
        assert!(picker.next(0, now + second).is_none());
        assert!(picker.next(0, now + second * 2).is_none());
    }

    #[test]
    fn reads_stay_within_keys_and_bodies() {
        let range = Some(1500);
        let read = Flow::Read { action: Action::Get, access: Access::Random, range };
        let workload = workload(read, 10, 1, None);
        let mut picker = workload.picker(0, 1, 3);
        let mut seen = BTreeMap::new();
        for _ in 0..1000 {
            let operation = picker.next(0, Instant::now()).unwrap();
            let (offset, len) = operation.range.unwrap();
            assert!(offset + len <= workload.content.body(operation.number, FIRST).size && len > 0);
            *seen.entry(operation.number).or_insert(0) += 1;
        }
        assert_eq!(seen.into_keys().collect::<Vec<_>>(), (0..10).collect::<Vec<_>>());
    }

    #[test]
    fn half_of_the_reads_go_to_few_keys() {
        let read = Flow::Read { action: Action::Get, access: Access::Zipf, range: None };
        let numbers = numbers(&workload(read, 10_000, 1, None), 20_000);
        assert!(numbers.iter().all(|number| *number < 10_000) && numbers.iter().any(|number| *number > 9000));
        let popular = numbers.iter().filter(|number| **number < 100).count();
        assert!((9_000..11_000).contains(&popular), "{popular}");
    }

    #[test]
    fn with_a_rate_requests_are_due_at_regular_intervals_until_the_end() {
        let now = Instant::now();
        let after = |millis| now + Duration::from_millis(millis);
        let content = Content::new("b/", 1, "1".parse().unwrap());
        let window = Window { measure_from: now, until: Some(after(12)) };
        let workload = Workload::new(Flow::PutNew, ("b/".to_owned(), 1), content, window, 1, None);
        assert_eq!(workload.next_due(after(3)), after(3));
        let workload = workload.with_rate(200);
        // The third connection is free late, and the request was due before.
        let due = [0, 1, 11, 11].map(|free| workload.next_due(after(free)));
        assert_eq!(due, [0, 5, 10, 12].map(after));
    }

    #[test]
    fn listings_start_before_a_full_page() {
        let starts = numbers(&workload(Flow::List { page_keys: 8 }, 10, 1, None), 200);
        assert!(starts.iter().all(|start| *start <= 2) && starts.contains(&2));
        assert_eq!(numbers(&workload(Flow::List { page_keys: 1000 }, 10, 1, None), 2), [0, 0]);
    }

    #[test]
    fn a_walk_continues_by_page_and_starts_again() {
        let workload = workload(Flow::Walk { page_keys: 4 }, 6, 1, None);
        let mut picker = workload.picker(0, 1, 3);
        for (number, continues, keys, more) in [(0, false, 4, true), (4, true, 2, false), (0, false, 4, true)]
        {
            let operation = picker.next(0, Instant::now()).unwrap();
            assert_eq!((operation.number, operation.continues), (number, continues));
            picker.ended(0, &operation, Ending::Good { keys, more });
        }
        let operation = picker.next(0, Instant::now()).unwrap();
        picker.ended(0, &operation, Ending::Failed);
        assert_eq!(picker.next(0, Instant::now()).unwrap().number, 0);
    }

    /// Every read must expect the last write of its key, and no other connection may use that key.
    #[test]
    fn a_mixed_workload_expects_the_right_versions() {
        let mix: Mix = "get=30,put=30,head=5,list=5,delete=30".parse().unwrap();
        let workload = workload(Flow::Mixed { mix, page_keys: 10 }, 23, 4, None);
        let mut model: BTreeMap<u64, u32> = (0..23).map(|number| (number, FIRST)).collect();
        let mut pickers = [workload.picker(0, 2, 3), workload.picker(2, 2, 3)];
        let mut counts = BTreeMap::new();
        let mut random = Random::new(5);
        for round in 0..20_000 {
            let thread = round % 2;
            let connection = round / 2 % 2;
            let operation = pickers[thread].next(connection, Instant::now()).unwrap();
            assert_eq!(operation.number % 4, (thread * 2 + connection) as u64);
            *counts.entry(operation.action).or_insert(0) += 1;
            let known = model.get(&operation.number).copied();
            let failed = random.below(50) == 0;
            match operation.action {
                Action::Put => {
                    assert!(operation.version != ABSENT && Some(operation.version) != known);
                    model.insert(operation.number, if failed { UNKNOWN } else { operation.version });
                }
                Action::List => {}
                _ => assert_eq!(operation.version, known.unwrap_or(ABSENT), "{operation:?}"),
            }
            if operation.action == Action::Delete {
                if failed {
                    model.insert(operation.number, UNKNOWN);
                } else {
                    model.remove(&operation.number);
                }
            }
            let ending = if failed { Ending::Failed } else { Ending::Good { keys: 0, more: false } };
            pickers[thread].ended(connection, &operation, ending);
        }
        assert_eq!(counts.len(), 5);
    }

    #[test]
    fn the_shares_of_a_mix_add_up_to_100() {
        assert_eq!("get=70, put=30".parse::<Mix>().unwrap().to_string(), "put=30,get=70");
        for bad in ["", "get", "get=50", "get=60,put=60", "fly=100", "get=x"] {
            assert!(bad.parse::<Mix>().is_err(), "{bad}");
        }
    }
}
