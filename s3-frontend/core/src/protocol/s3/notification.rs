//! Notification rules of a bucket: which events go to which targets.
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/EventNotifications.html>

use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::key_filter::Side;
use crate::protocol::s3::replication::ReplicationRules;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use buckets_engine::api::{EventKind, ReadKind};
use serde::{Deserialize, Serialize};

const RULES_MAX: usize = 100;

/// The event types that this server supports. AWS has more, which never occur here.
const EVENTS: &[&str] = &[
    "s3:ObjectCreated:*",
    "s3:ObjectCreated:Put",
    "s3:ObjectCreated:Post",
    "s3:ObjectCreated:Copy",
    "s3:ObjectCreated:CompleteMultipartUpload",
    "s3:ObjectRemoved:*",
    "s3:ObjectRemoved:Delete",
    "s3:ObjectRemoved:DeleteMarkerCreated",
    "s3:LifecycleExpiration:*",
    "s3:LifecycleExpiration:Delete",
    "s3:LifecycleExpiration:DeleteMarkerCreated",
    "s3:ObjectTagging:*",
    "s3:ObjectTagging:Put",
    "s3:ObjectTagging:Delete",
    "s3:ObjectAcl:Put",
];

/// MinIO's names for the events that it names differently from AWS.
const MINIO_NAMES: &[(EventKind, &str)] = &[
    (EventKind::Tagged, "ObjectCreated:PutTagging"),
    (EventKind::Untagged, "ObjectCreated:DeleteTagging"),
    (EventKind::Expired, "ObjectRemoved:Delete"),
    (EventKind::ExpiredWithMarker, "ObjectRemoved:DeleteMarkerCreated"),
];

/// The event types for reads, which only MinIO has. `mc event add` subscribes to them by default.
const READS: &[&str] = &[
    "s3:ObjectAccessed:*",
    "s3:ObjectAccessed:Get",
    "s3:ObjectAccessed:Head",
    "s3:ObjectAccessed:Attributes",
    "s3:ObjectAccessed:GetRetention",
    "s3:ObjectAccessed:GetLegalHold",
];

/// The error message for a duplicate rule. `mc event add --ignore-existing` sends a rule a second time, and
/// recognizes the rejection by exactly this text.
const REPEATED_RULE: &str = "An object key name filtering rule defined with overlapping prefixes, overlapping suffixes, or overlapping \
                             combinations of prefixes and suffixes for the same event types.";

/// The kinds of destination that AWS distinguishes, as (rule element, ARN element). This server treats all
/// kinds alike, because a target's own configuration determines the target's type.
const KINDS: &[(&str, &str)] = &[
    ("QueueConfiguration", "Queue"),
    ("TopicConfiguration", "Topic"),
    ("CloudFunctionConfiguration", "CloudFunction"),
];

/// The notification and replication rules of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NotificationRules {
    pub rules: Vec<NotificationRule>,
    /// Whether the bucket has a change feed, which receives all events. The feed is enabled by AWS's
    /// `EventBridgeConfiguration`. In MinIO mode, a ListenBucketNotification request from the owner's account
    /// also enables it.
    pub has_feed: bool,
    /// The bucket's replication rules. They are stored with the notification rules, because the same events
    /// drive replication and notifications.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<ReplicationRules>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NotificationRule {
    pub(crate) id: String,
    /// Index into [`KINDS`].
    kind: usize,
    /// The ARN of the rule's target, from which [`target_of`] extracts the target's name.
    pub arn: String,
    /// The ARN that the client sent, if it differs from `arn`. GetBucketNotificationConfiguration returns
    /// this ARN. Earlier releases ignore this field, and still find the target through `arn`.
    #[serde(skip_serializing_if = "Option::is_none")]
    written_arn: Option<String>,
    events: Vec<String>,
    prefix: Option<String>,
    suffix: Option<String>,
    /// Whether `prefix` and `suffix` are known to be URL-decoded. A listener's filters were decoded with its
    /// query string. The filters of a stored rule may be encoded, as AWS requires.
    #[serde(skip)]
    is_decoded: bool,
}

/// Extracts the name of a target from its ARN: `arn:minio:sqs::NAME:webhook` (or `kafka` and so on) or
/// `arn:aws:sqs:REGION:ACCOUNT:NAME`.
pub fn target_of(arn: &str) -> Option<&str> {
    let fields: Vec<&str> = arn.split(':').collect();
    match fields[..] {
        ["arn", "minio", _, _, name, _] | ["arn", "aws", _, _, _, name] if !name.is_empty() => Some(name),
        _ => None,
    }
}

/// Returns the error for an unsupported event type. The message suggests what to use instead.
fn unsupported_event(event: &str) -> S3Error {
    let message = match event {
        _ if READS.contains(&event) => {
            "Events for reads go only to notification rules, and only with compatibility = \"minio\". Otherwise, \
             `mc admin trace` and the audit log show reads. With mc, name the other events: mc event add --event put,delete"
        }
        "s3:ObjectCreated:PutTagging" | "s3:ObjectCreated:DeleteTagging" => {
            "The events about tags are called s3:ObjectTagging:Put and s3:ObjectTagging:Delete."
        }
        _ => {
            "A specified event is not supported for notifications. Use s3:ObjectCreated:*, s3:ObjectRemoved:*, \
             s3:LifecycleExpiration:*, s3:ObjectTagging:* or s3:ObjectAcl:Put; with mc, use put and delete."
        }
    };
    S3Error::invalid_argument(message, "Event", event)
}

impl NotificationRule {
    /// Returns the ARN as the client sent it.
    pub(crate) fn written_arn(&self) -> &str {
        self.written_arn.as_deref().unwrap_or(&self.arn)
    }

    /// Makes the rule send its events to the target with this name.
    fn bind_to(&mut self, name: &str) {
        if target_of(&self.arn) != Some(name) {
            let kind = self.arn.rsplit(':').next().unwrap_or_default();
            let bound = format!("arn:minio:sqs::{name}:{kind}");
            self.written_arn = Some(std::mem::replace(&mut self.arn, bound));
        }
    }

    /// Creates the rule for a client that listens for events. By default, clients also subscribe to events
    /// that a change feed never has, so the event list is rejected only if none of its events can occur.
    pub(crate) fn of_listener(
        events: Vec<String>,
        prefix: Option<&str>,
        suffix: Option<&str>,
        is_as_minio: bool,
    ) -> S3Result<NotificationRule> {
        let prefix = prefix.map(str::to_owned);
        let suffix = suffix.map(str::to_owned);
        let rule =
            NotificationRule { events, prefix, suffix, is_decoded: true, ..NotificationRule::default() };
        rule.check_filters(is_as_minio)?;
        let of_minio = if is_as_minio { MINIO_NAMES.iter() } else { [].iter() };
        let of_minio = of_minio.map(|(_, name)| *name);
        let mut possible = EVENTS.iter().filter_map(|event| event.strip_prefix("s3:")).chain(of_minio);
        if possible.any(|name| rule.names(name)) {
            Ok(rule)
        } else {
            Err(unsupported_event(rule.events.first().map_or("", String::as_str)))
        }
    }

    /// Returns the name under which this rule subscribes to `event`, such as `ObjectCreated:Put`. Returns
    /// `None` if the rule does not match the event or the key.
    pub(crate) fn name_of(&self, event: EventKind, key: &str, is_as_minio: bool) -> Option<&'static str> {
        let of_minio = MINIO_NAMES.iter().filter(|(kind, _)| is_as_minio && *kind == event);
        let name = of_minio.map(|(_, name)| *name).chain([event.name()]).find(|name| self.names(name))?;
        let is_met = |(side, filter): (Side, &str)| {
            side.matches(filter, key, is_as_minio) || !self.is_decoded && side.matches_encoded(filter, key)
        };
        self.filters().all(is_met).then_some(name)
    }

    fn names(&self, event: &str) -> bool {
        self.events.iter().any(|pattern| {
            let pattern = pattern.strip_prefix("s3:").unwrap_or(pattern);
            pattern.strip_suffix('*').map_or(pattern == event, |start| event.starts_with(start))
        })
    }

    fn filters(&self) -> impl Iterator<Item = (Side, &str)> {
        let both = [(Side::Prefix, &self.prefix), (Side::Suffix, &self.suffix)];
        both.into_iter().filter_map(|(side, filter)| Some((side, filter.as_deref()?)))
    }

    /// Rejects unsupported event types.
    fn check_events(&self, is_as_minio: bool) -> S3Result<()> {
        let is_of_minio = |event: &str| {
            MINIO_NAMES.iter().any(|(_, name)| event.strip_prefix("s3:") == Some(*name))
                || READS.contains(&event)
        };
        let is_known = |event: &str| EVENTS.contains(&event) || is_as_minio && is_of_minio(event);
        match self.events.iter().find(|event| !is_known(event)) {
            Some(event) => Err(unsupported_event(event)),
            None => Ok(()),
        }
    }

    fn check_filters(&self, is_as_minio: bool) -> S3Result<()> {
        self.filters().try_for_each(|(side, filter)| side.check(filter, is_as_minio))
    }
}

/// Assigns an unused id to each rule without an id, and fails if such a rule duplicates an earlier rule.
/// Duplicates that already have ids are accepted, because existing buckets may store such duplicates, and
/// clients send the stored rules back.
fn name_new_rules(rules: &mut [NotificationRule]) -> S3Result<()> {
    for index in 0..rules.len() {
        let rule = &rules[index];
        if !rule.id.is_empty() {
            continue;
        }
        let is_same = |other: &NotificationRule| {
            other.arn == rule.arn
                && other.events == rule.events
                && other.prefix == rule.prefix
                && other.suffix == rule.suffix
        };
        if rules[..index].iter().any(is_same) {
            return Err(Code::InvalidArgument.with_message(REPEATED_RULE));
        }
        let mut ids = (index + 1..).map(|number| format!("rule-{number}"));
        rules[index].id = ids.find(|id| rules.iter().all(|other| other.id != *id)).unwrap_or_default();
    }
    Ok(())
}

impl NotificationRules {
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && !self.has_feed && self.replication.is_none()
    }

    /// Whether a rule calls for an event about a read of `key`.
    pub fn want_read(&self, kind: ReadKind, key: &str, is_as_minio: bool) -> bool {
        self.rules.iter().any(|rule| rule.name_of(EventKind::Read(kind), key, is_as_minio).is_some())
    }

    /// Parses the body of PutBucketNotificationConfiguration. `find_target` resolves an ARN to the name of a
    /// target.
    pub(crate) fn from_xml(
        document: &[u8],
        is_as_minio: bool,
        find_target: impl Fn(&str) -> Option<String>,
    ) -> S3Result<NotificationRules> {
        let mut rules = Vec::new();
        let mut rule = NotificationRule::default();
        let mut wrong = None;
        let mut has_feed = false;
        let mut name = String::new();
        let mut value = String::new();
        reader::read(document, |path, text| {
            let Some(path) = path.strip_prefix("NotificationConfiguration") else { return Err(MalformedXml) };
            let (element, field) =
                match path.strip_prefix('/').map(|path| path.split_once('/').unwrap_or((path, ""))) {
                    None if path.is_empty() => return Ok(()),
                    None => return Err(MalformedXml),
                    Some(("EventBridgeConfiguration", _)) => {
                        has_feed = true;
                        return Ok(());
                    }
                    Some(path) => path,
                };
            let kind = KINDS.iter().position(|(kind, _)| *kind == element).ok_or(MalformedXml)?;
            match field {
                "" => rules.push(NotificationRule { kind, ..std::mem::take(&mut rule) }),
                "Id" => text.trim().clone_into(&mut rule.id),
                "Event" => rule.events.push(text.trim().to_owned()),
                // A second target in one rule, or stray text in a filter, is rejected as malformed. Ignoring
                // either would send different events than the rule specifies.
                field if field == KINDS[kind].1 && rule.arn.is_empty() => {
                    text.trim().clone_into(&mut rule.arn)
                }
                "Filter/S3Key/FilterRule/Name" => name = text.trim().to_ascii_lowercase(),
                "Filter/S3Key/FilterRule/Value" => text.clone_into(&mut value),
                "Filter/S3Key/FilterRule" => {
                    let name = std::mem::take(&mut name);
                    let value = std::mem::take(&mut value);
                    let filter = match name.as_str() {
                        "prefix" => &mut rule.prefix,
                        "suffix" => &mut rule.suffix,
                        _ => {
                            let message = "filter rule name must be either prefix or suffix";
                            wrong = Some(S3Error::invalid_argument(message, "FilterRule.Name", &name));
                            return Ok(());
                        }
                    };
                    if filter.replace(value).is_some() {
                        let message = "Cannot specify more than one prefix rule or suffix rule in a filter.";
                        wrong = Some(S3Error::invalid_argument(message, "FilterRule.Name", &name));
                    }
                }
                "Filter" | "Filter/S3Key" if text.trim().is_empty() => {}
                _ => return Err(MalformedXml),
            }
            Ok(())
        })?;
        if let Some(error) = wrong {
            return Err(error);
        }
        if rules.len() > RULES_MAX {
            return Err(S3Error::malformed_xml("a configuration may have at most 100 rules"));
        }
        for rule in &mut rules {
            if rule.events.is_empty() {
                return Err(S3Error::malformed_xml("each rule needs an Event"));
            }
            rule.check_events(is_as_minio)?;
            rule.check_filters(is_as_minio)?;
            let Some(target) = find_target(&rule.arn) else {
                let message = "Unable to validate the following destination configurations: there is no target \
                               with this name that the bucket's account may use";
                return Err(S3Error::invalid_argument(message, KINDS[rule.kind].1, &rule.arn));
            };
            rule.bind_to(&target);
        }
        name_new_rules(&mut rules)?;
        Ok(NotificationRules { rules, has_feed, replication: None })
    }

    pub(crate) fn to_xml(&self, is_as_minio: bool) -> XmlWriter {
        let mut xml = XmlWriter::with_root("NotificationConfiguration");
        for rule in &self.rules {
            let (element, target) = KINDS.get(rule.kind).copied().unwrap_or(KINDS[0]);
            xml.open(element);
            xml.text("Id", &rule.id);
            xml.text(target, rule.written_arn());
            rule.events.iter().for_each(|event| xml.text("Event", event));
            if rule.prefix.is_some() || rule.suffix.is_some() {
                xml.open("Filter");
                xml.open("S3Key");
                for (side, filter) in rule.filters() {
                    xml.open("FilterRule");
                    xml.text("Name", side.name(is_as_minio));
                    xml.text("Value", filter);
                    xml.close("FilterRule");
                }
                xml.close("S3Key");
                xml.close("Filter");
            }
            xml.close(element);
        }
        if self.has_feed {
            xml.text("EventBridgeConfiguration", "");
        }
        xml
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(rule: &str) -> Result<NotificationRules, Code> {
        let text = format!("<NotificationConfiguration xmlns='x'>{rule}</NotificationConfiguration>");
        NotificationRules::from_xml(text.as_bytes(), false, |arn| {
            (target_of(arn)? == "orders").then(|| "orders".to_owned())
        })
        .map_err(|error| error.code)
    }

    #[test]
    fn rules_match_events_prefixes_and_suffixes() {
        let rules = read(
            "<QueueConfiguration><Id>one</Id><Queue>arn:minio:sqs::orders:webhook</Queue>\
             <Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:Delete</Event><Filter><S3Key>\
             <FilterRule><Name>prefix</Name><Value>in/</Value></FilterRule>\
             <FilterRule><Name>Suffix</Name><Value>.jpg</Value></FilterRule></S3Key></Filter></QueueConfiguration>\
             <EventBridgeConfiguration/>",
        );
        let rules = rules.unwrap();
        let rule = &rules.rules[0];
        for (event, key, expected) in [
            (EventKind::Copy, "in/a.jpg", true),
            (EventKind::Removed, "in/a.jpg", true),
            (EventKind::DeleteMarker, "in/a.jpg", false),
            (EventKind::Put, "a.jpg", false),
            (EventKind::Put, "in/a.png", false),
        ] {
            assert_eq!(rule.name_of(event, key, false), expected.then(|| event.name()), "{event:?} {key}");
        }
        let again = NotificationRules::from_xml(&rules.to_xml(false).into_bytes(), false, |arn| {
            target_of(arn).map(str::to_owned)
        });
        assert_eq!(again.unwrap(), rules);
    }

    #[test]
    fn prefixes_and_suffixes_may_be_encoded() {
        let listener = |prefix, suffix| {
            let events = vec!["s3:ObjectCreated:*".to_owned()];
            NotificationRule::of_listener(events, Some(prefix), Some(suffix), false).unwrap()
        };
        let rule = |prefix, suffix| NotificationRule { is_decoded: false, ..listener(prefix, suffix) };
        let matches = |rule: NotificationRule, key| rule.name_of(EventKind::Put, key, false).is_some();
        for (prefix, suffix, expected) in [
            ("my folder/", ".é", true),
            ("my+folder%2F", ".%C3%A9", true),
            ("my%20folder/", "", true),
            ("my-folder/", "", false),
            ("my+folder/", "%", false),
        ] {
            assert_eq!(matches(rule(prefix, suffix), "my folder/a.é"), expected, "{prefix} {suffix}");
        }
        assert!(matches(rule("a+b", "100%"), "a+b is 100%"));
        assert!(matches(listener("a+b", ""), "a+b") && !matches(listener("a+b", ""), "a b"));
    }

    #[test]
    fn rules_without_a_target_or_with_unknown_events_are_refused() {
        let rule = |arn: &str, event: &str| {
            format!("<TopicConfiguration><Topic>{arn}</Topic><Event>{event}</Event></TopicConfiguration>")
        };
        let arn = "arn:aws:sns:us-east-1:000000000000:orders";
        assert_eq!(read(&rule(arn, "s3:ObjectCreated:Put")).unwrap().rules[0].id, "rule-1");
        assert_eq!(read("").unwrap(), NotificationRules::default());
        for (text, code) in [
            (
                rule("arn:aws:sns:us-east-1:000000000000:others", "s3:ObjectCreated:Put"),
                Code::InvalidArgument,
            ),
            (rule("orders", "s3:ObjectCreated:Put"), Code::InvalidArgument),
            (rule(arn, "s3:Anything"), Code::InvalidArgument),
            ("<TopicConfiguration/>".to_owned(), Code::MalformedXML),
            (rule(&format!("{arn}</Topic><Topic>{arn}"), "s3:ObjectCreated:Put"), Code::MalformedXML),
            (
                rule(arn, "s3:ObjectCreated:Put").replace("<Event>", "<Filter>in/</Filter><Event>"),
                Code::MalformedXML,
            ),
            ("<Other/>".to_owned(), Code::MalformedXML),
        ] {
            assert_eq!(read(&text), Err(code), "{text}");
        }
    }
}
