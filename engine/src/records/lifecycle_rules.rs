//! Lifecycle rules: which objects, versions and uploads of a bucket expire, and when.
//!
//! What must hold: this module reads no clock and no store. Times are Unix milliseconds; as in S3, everything expires
//! at the beginning of a day (UTC). The length of a day is an argument, so that tests need not wait.

use crate::api::CLASS_BODY_BYTES_MIN;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The rules of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// The rules, in the order in which the client sent them.
    pub rules: Vec<LifecycleRule>,
    /// Whether transitions move objects of any size. If false, they skip objects below 128 KiB, unless the
    /// rule's filter specifies a size.
    #[serde(default)]
    pub transition_size_varies: bool,
}

/// One lifecycle rule of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleRule {
    /// The id of the rule, which is unique within its bucket.
    pub id: String,
    /// A disabled rule does nothing.
    pub is_enabled: bool,
    /// Selects the objects that the rule applies to.
    pub filter: LifecycleFilter,
    /// When current objects expire.
    pub expiration: Option<Expiration>,
    /// When noncurrent versions are removed.
    pub noncurrent: Option<NoncurrentExpiration>,
    /// Incomplete uploads are aborted after this many days.
    pub abort_uploads_days: Option<u32>,
    /// When current objects get other storage classes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub transitions: Vec<Transition>,
    /// When noncurrent versions get other storage classes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub noncurrent_transitions: Vec<Transition>,
}

/// Specifies when versions move to a storage class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// The name of the target storage class.
    pub class: String,
    /// The number of days after which a version moves, counted from when it was written or became noncurrent.
    /// 0 means at once.
    pub days: Option<u32>,
    /// The time at which versions move, in Unix milliseconds. An alternative to `days`.
    pub date: Option<u64>,
    /// The number of newest noncurrent versions that keep their storage class.
    pub newer_kept: Option<u32>,
}

impl Transition {
    fn due(&self, since_unix_ms: u64, calendar: Calendar) -> u64 {
        match (self.days, self.date) {
            (Some(days @ 1..), _) => calendar.after(since_unix_ms, days),
            (_, date) => date.unwrap_or(0),
        }
    }
}

/// Selects the objects that a rule applies to. An object must meet all conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleFilter {
    /// The XML syntax that the client used, kept so that the rule can be returned as it was written.
    pub syntax: FilterSyntax,
    /// The prefix that a key must have.
    pub prefix: Option<String>,
    /// The tags that an object must have, each as `name=value`, encoded as in [`api::TAGGING`].
    pub tags: Vec<String>,
    /// Matches only objects larger than this many bytes.
    pub size_above: Option<u64>,
    /// Matches only objects smaller than this many bytes.
    pub size_below: Option<u64>,
}

/// The XML elements around the conditions of a filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilterSyntax {
    /// `Prefix` directly in the rule: the deprecated syntax.
    Prefix,
    /// `Filter` with at most one condition.
    #[default]
    Filter,
    /// `Filter` with `And`.
    And,
}

/// When current objects expire, in the client's syntax.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiration {
    /// Objects expire this many days after they were written.
    pub days: Option<u32>,
    /// Objects expire at this time, in Unix milliseconds. Objects that are written later expire at the end of
    /// their first day.
    pub date: Option<u64>,
    /// Whether to remove delete markers without older versions.
    pub deletes_markers: Option<bool>,
}

impl Expiration {
    fn of_object(&self, written_unix_ms: u64, calendar: Calendar) -> Option<u64> {
        let after = |days| calendar.after(written_unix_ms, days);
        self.days.map(after).or_else(|| Some(self.date?.max(after(0))))
    }

    /// Returns when a delete marker without older versions expires, in Unix milliseconds.
    fn of_marker(&self, written_unix_ms: u64, calendar: Calendar) -> Option<u64> {
        match self.deletes_markers {
            Some(true) => Some(calendar.after(written_unix_ms, 0)),
            _ => self.of_object(written_unix_ms, calendar),
        }
    }
}

/// When noncurrent versions are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoncurrentExpiration {
    /// A version is removed this many days after a newer version replaced it.
    pub days: u32,
    /// The number of newest noncurrent versions to keep.
    pub newer_kept: Option<u32>,
}

/// The properties of a version that lifecycle rules are evaluated against.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The key of the version.
    pub key: &'a str,
    /// The size of the body, in bytes.
    pub size: u64,
    /// The tags of the version, encoded as in [`crate::api::TAGGING`].
    pub tagging: Option<&'a str>,
    /// When the version was written.
    pub modified_unix_ms: u64,
}

/// What a write did to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// Wrote a new current object.
    Object {
        /// Whether older versions may remain.
        leaves_older: bool,
    },
    /// Wrote a delete marker; older versions remain.
    DeleteMarker,
    /// Created an upload.
    Upload,
    /// Changed or removed existing versions.
    Versions,
}

/// The beginning of the first day that is at least `days` days after a point in time.
pub(crate) fn days_after(unix_ms: u64, days: u32, day_ms: u64) -> u64 {
    let after = unix_ms.saturating_add(u64::from(days).saturating_mul(day_ms));
    after.checked_next_multiple_of(day_ms).unwrap_or(u64::MAX)
}

/// Specifies how the periods of days in lifecycle rules are computed for one write: the length of a day, and
/// corrections for a lagging clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Calendar {
    pub(crate) day_ms: u64,
    /// Periods that are given in days end this many milliseconds earlier, because their ends are compared
    /// with a clock that is behind. Fixed dates are not adjusted.
    pub(crate) credit_ms: u64,
    /// Periods that are given in days end this many milliseconds later, because the clock may have been
    /// behind at the time of the write.
    pub(crate) delay_ms: u64,
}

impl Calendar {
    /// Returns a calendar without corrections, for a clock that is accurate.
    pub(crate) const fn new(day_ms: u64) -> Calendar {
        Calendar { day_ms, credit_ms: 0, delay_ms: 0 }
    }

    /// Returns the result of [`days_after`], corrected by this calendar's delay and credit.
    pub(crate) fn after(self, unix_ms: u64, days: u32) -> u64 {
        days_after(unix_ms, days, self.day_ms).saturating_add(self.delay_ms).saturating_sub(self.credit_ms)
    }
}

impl LifecycleFilter {
    fn covers_key(&self, key: &str) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix))
    }

    fn covers(&self, subject: &Subject<'_>) -> bool {
        let has_tag = |tag: &String| {
            subject.tagging.is_some_and(|tagging| tagging.split('&').any(|present| present == tag))
        };
        self.covers_key(subject.key)
            && self.size_above.is_none_or(|size| subject.size > size)
            && self.size_below.is_none_or(|size| subject.size < size)
            && self.tags.iter().all(has_tag)
    }
}

impl Lifecycle {
    /// Serializes the rules to JSON, the form in which they are stored.
    pub fn text(&self) -> Bytes {
        // Cannot fail: the fields are strings, numbers and enums.
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Parses the output of [`Lifecycle::text`].
    pub fn of_text(text: &[u8]) -> Result<Lifecycle, String> {
        serde_json::from_slice(text).map_err(|error| format!("cannot parse lifecycle rules: {error}"))
    }

    fn enabled(&self) -> impl Iterator<Item = &LifecycleRule> {
        self.rules.iter().filter(|rule| rule.is_enabled)
    }

    /// Whether a rule may apply to this key.
    pub(crate) fn concerns(&self, key: &str) -> bool {
        self.enabled().any(|rule| rule.filter.covers_key(key))
    }

    /// Whether a rule aborts uploads to this key.
    pub(crate) fn aborts_uploads(&self, key: &str) -> bool {
        self.enabled().any(|rule| rule.abort_uploads_days.is_some() && rule.filter.covers_key(key))
    }

    /// Whether a rule removes or moves noncurrent versions.
    pub(crate) fn ends_versions(&self) -> bool {
        self.enabled().any(|rule| rule.noncurrent.is_some() || !rule.noncurrent_transitions.is_empty())
    }

    /// Returns the storage classes that a version is to move to, each with its due time, earliest first. For
    /// a noncurrent version, `replaced` contains the time at which it became noncurrent, and the number of
    /// newer noncurrent versions.
    pub(crate) fn transitions(
        &self,
        version: &Subject<'_>,
        replaced: Option<(u64, u32)>,
        calendar: Calendar,
    ) -> Vec<(u64, &str)> {
        let is_large_enough = |filter: &LifecycleFilter| {
            self.transition_size_varies
                || version.size >= CLASS_BODY_BYTES_MIN
                || filter.size_above.or(filter.size_below).is_some()
        };
        let (since, newer) = replaced.unwrap_or((version.modified_unix_ms, 0));
        let covering =
            self.enabled().filter(|rule| is_large_enough(&rule.filter) && rule.filter.covers(version));
        let all = covering.flat_map(|rule| {
            if replaced.is_some() { &rule.noncurrent_transitions } else { &rule.transitions }
        });
        let applying = all.filter(|transition| newer >= transition.newer_kept.unwrap_or(0));
        let mut timed: Vec<_> =
            applying.map(|transition| (transition.due(since, calendar), &*transition.class)).collect();
        timed.sort_unstable();
        timed
    }

    /// When a current object expires, and by which rule.
    pub(crate) fn expires(&self, object: &Subject<'_>, calendar: Calendar) -> Option<(u64, &LifecycleRule)> {
        let covering = self.enabled().filter(|rule| rule.filter.covers(object));
        let of_rule = |rule: &LifecycleRule| rule.expiration?.of_object(object.modified_unix_ms, calendar);
        covering.filter_map(|rule| Some((of_rule(rule)?, rule))).min_by_key(|(at, _)| *at)
    }

    /// When a delete marker without older versions is removed.
    pub(crate) fn marker_expires(&self, marker: &Subject<'_>, calendar: Calendar) -> Option<u64> {
        let covering = self.enabled().filter(|rule| rule.filter.covers(marker));
        covering.filter_map(|rule| rule.expiration?.of_marker(marker.modified_unix_ms, calendar)).min()
    }

    /// Returns when a version that became noncurrent at `replaced_unix_ms` is removed. `newer` is the number
    /// of newer noncurrent versions. Returns `None` if no rule removes the version, for example while it is
    /// among the newest versions to keep.
    pub(crate) fn noncurrent_expires(
        &self,
        version: &Subject<'_>,
        replaced_unix_ms: u64,
        newer: u32,
        calendar: Calendar,
    ) -> Option<u64> {
        let covering = self.enabled().filter(|rule| rule.filter.covers(version));
        let of_rule = |rule: &LifecycleRule| {
            let NoncurrentExpiration { days, newer_kept } = rule.noncurrent?;
            (newer >= newer_kept.unwrap_or(0)).then(|| calendar.after(replaced_unix_ms, days))
        };
        covering.filter_map(of_rule).min()
    }

    /// Returns when a version expires, with days of `day_ms` milliseconds. For a noncurrent version, `replaced`
    /// contains the time at which it became noncurrent, and the number of newer noncurrent versions.
    pub fn expiry(&self, version: &Subject<'_>, replaced: Option<(u64, u32)>, day_ms: u64) -> Option<u64> {
        let calendar = Calendar::new(day_ms);
        match replaced {
            Some((unix_ms, newer)) => self.noncurrent_expires(version, unix_ms, newer, calendar),
            None => self.expires(version, calendar).map(|(at, _)| at),
        }
    }

    /// When an upload is aborted, and by which rule.
    pub(crate) fn upload_expires(
        &self,
        key: &str,
        begun_unix_ms: u64,
        calendar: Calendar,
    ) -> Option<(u64, &LifecycleRule)> {
        let covering = self.enabled().filter(|rule| rule.filter.covers_key(key));
        let of_rule = |rule: &LifecycleRule| Some(calendar.after(begun_unix_ms, rule.abort_uploads_days?));
        covering.filter_map(|rule| Some((of_rule(rule)?, rule))).min_by_key(|(at, _)| *at)
    }

    /// Returns when a key has to be checked after a write at `now_unix_ms`. The time is no later than the
    /// earliest possible expiry of anything that the write created.
    pub(crate) fn next_check(
        &self,
        key: &str,
        written: Written,
        now_unix_ms: u64,
        calendar: Calendar,
    ) -> Option<u64> {
        let after = |days| calendar.after(now_unix_ms, days);
        let of_rule = |rule: &LifecycleRule| {
            let expiration = rule.expiration.unwrap_or_default();
            let (ended, leaves_older) = match written {
                Written::Object { leaves_older } => {
                    (expiration.of_object(now_unix_ms, calendar), leaves_older)
                }
                Written::DeleteMarker => (expiration.of_marker(now_unix_ms, calendar), true),
                Written::Upload => (rule.abort_uploads_days.map(after), false),
                Written::Versions => return Some(after(0)),
            };
            // A rule with `newer_kept` needs a check by the end of the day, because a new version may push an
            // older version beyond the number to keep.
            let older = if leaves_older { rule.noncurrent } else { None };
            let older = older.map(|rule| after(if rule.newer_kept.is_some() { 0 } else { rule.days }));
            let of_object =
                if matches!(written, Written::Object { .. }) { rule.transitions.iter() } else { [].iter() };
            let of_older = if leaves_older { rule.noncurrent_transitions.iter() } else { [].iter() };
            let moved = of_object.chain(of_older).map(|transition| {
                if transition.newer_kept.is_some() {
                    after(0)
                } else {
                    transition.due(now_unix_ms, calendar).max(now_unix_ms.saturating_sub(calendar.credit_ms))
                }
            });
            ended.into_iter().chain(older).chain(moved).min()
        };
        self.enabled().filter(|rule| rule.filter.covers_key(key)).filter_map(of_rule).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;

    fn rule(prefix: &str) -> LifecycleRule {
        let filter = LifecycleFilter { prefix: Some(prefix.to_owned()), ..LifecycleFilter::default() };
        LifecycleRule { id: prefix.to_owned(), is_enabled: true, filter, ..LifecycleRule::default() }
    }

    fn subject(key: &str) -> Subject<'_> {
        Subject { key, size: 100, tagging: Some("a=1&b=x%20y"), modified_unix_ms: 10 * DAY + 5 }
    }

    #[test]
    fn objects_expire_at_the_beginning_of_a_day_by_the_earliest_rule() {
        let none = Expiration::default();
        let days = |prefix, days| LifecycleRule {
            expiration: Some(Expiration { days: Some(days), ..none }),
            ..rule(prefix)
        };
        let date =
            |date| LifecycleRule { expiration: Some(Expiration { date: Some(date), ..none }), ..rule("") };
        let expires = |rules: Vec<LifecycleRule>| {
            let rules = Lifecycle { rules, ..Lifecycle::default() };
            rules.expires(&subject("logs/1"), Calendar::new(DAY)).map(|(at, rule)| (at, rule.id.clone()))
        };
        assert_eq!(expires(vec![days("", 3)]), Some((14 * DAY, String::new())));
        assert_eq!(expires(vec![days("", 3), days("logs/", 1)]), Some((12 * DAY, "logs/".to_owned())));
        assert_eq!(expires(vec![days("data/", 1)]), None);
        assert_eq!(expires(vec![LifecycleRule { is_enabled: false, ..days("", 1) }]), None);
        assert_eq!(expires(vec![date(20 * DAY)]), Some((20 * DAY, String::new())));
        assert_eq!(expires(vec![date(2 * DAY)]), Some((11 * DAY, String::new())));
        assert_eq!(expires(vec![days("", u32::MAX)]).unwrap().0 % DAY, 0);
    }

    #[test]
    fn a_filter_requires_all_of_its_conditions() {
        let filter = |tags: &[&str], size_above, size_below| LifecycleFilter {
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            size_above,
            size_below,
            ..LifecycleFilter::default()
        };
        for (filter, expected) in [
            (filter(&[], None, None), true),
            (filter(&["a=1"], None, None), true),
            (filter(&["b=x%20y", "a=1"], Some(99), Some(101)), true),
            (filter(&["a=2"], None, None), false),
            (filter(&["a="], None, None), false),
            (filter(&[], Some(100), None), false),
            (filter(&[], None, Some(100)), false),
        ] {
            assert_eq!(filter.covers(&subject("k")), expected, "{filter:?}");
        }
    }

    #[test]
    fn the_newest_old_versions_are_kept() {
        let noncurrent = |days, newer_kept| LifecycleRule {
            noncurrent: Some(NoncurrentExpiration { days, newer_kept }),
            ..rule("")
        };
        let expires = |rule, newer| {
            Lifecycle { rules: vec![rule], ..Lifecycle::default() }.noncurrent_expires(
                &subject("k"),
                20 * DAY + 1,
                newer,
                Calendar::new(DAY),
            )
        };
        assert_eq!(expires(noncurrent(2, None), 0), Some(23 * DAY));
        assert_eq!(expires(noncurrent(2, Some(3)), 2), None);
        assert_eq!(expires(noncurrent(2, Some(3)), 3), Some(23 * DAY));
    }

    /// The check must not be later than the expiration.
    #[test]
    fn a_key_is_checked_in_time() {
        let now = 10 * DAY + 5;
        let rules = Lifecycle {
            rules: vec![
                LifecycleRule {
                    expiration: Some(Expiration { days: Some(5), ..Expiration::default() }),
                    abort_uploads_days: Some(2),
                    ..rule("a")
                },
                LifecycleRule {
                    noncurrent: Some(NoncurrentExpiration { days: 3, newer_kept: None }),
                    expiration: Some(Expiration { deletes_markers: Some(true), ..Expiration::default() }),
                    ..rule("ab")
                },
                LifecycleRule {
                    noncurrent: Some(NoncurrentExpiration { days: 3, newer_kept: Some(1) }),
                    ..rule("c")
                },
            ],
            ..Lifecycle::default()
        };
        let first = Written::Object { leaves_older: false };
        let next = Written::Object { leaves_older: true };
        for (key, written, expected) in [
            ("a", first, Some(16)),
            ("a", next, Some(16)),
            ("a", Written::Upload, Some(13)),
            ("a", Written::Versions, Some(11)),
            ("ab", first, Some(16)),
            ("ab", next, Some(14)),
            ("ab", Written::DeleteMarker, Some(11)),
            ("c", first, None),
            ("c", next, Some(11)),
            ("d", Written::Versions, None),
        ] {
            let check = rules.next_check(key, written, now, Calendar::new(DAY));
            assert_eq!(check, expected.map(|day| day * DAY), "{key} {written:?}");
        }
    }
}
