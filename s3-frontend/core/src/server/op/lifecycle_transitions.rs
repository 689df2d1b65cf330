//! The elements `Transition` and `NoncurrentVersionTransition` of lifecycle rules.

use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::xml::reader::MalformedXml;
use crate::protocol::s3::xml::writer::XmlWriter;
use buckets_engine::lifecycle::{LifecycleRule, Transition};

const CURRENT: &str = "Transition";
const NONCURRENT: &str = "NoncurrentVersionTransition";

/// The unparsed fields of one `Transition` or `NoncurrentVersionTransition` element.
#[derive(Default)]
struct Element {
    is_noncurrent: bool,
    class: Option<String>,
    days: Option<String>,
    date: Option<String>,
    newer_kept: Option<String>,
}

/// The transitions of a rule that is being parsed.
#[derive(Default)]
pub(super) struct TransitionsBuilder {
    open: Element,
    closed: Vec<Element>,
}

impl TransitionsBuilder {
    /// Handles one XML element. `path` is relative to the `Rule` element.
    pub(super) fn visit(&mut self, path: &str, text: &str) -> Result<(), MalformedXml> {
        let path = path.trim_start_matches('/');
        let place = match path.split_once('/').unwrap_or((path, "")) {
            (name @ (CURRENT | NONCURRENT), "") => {
                self.closed
                    .push(Element { is_noncurrent: name == NONCURRENT, ..std::mem::take(&mut self.open) });
                return Ok(());
            }
            (CURRENT | NONCURRENT, "StorageClass") => &mut self.open.class,
            (CURRENT, "Days") | (NONCURRENT, "NoncurrentDays") => &mut self.open.days,
            (CURRENT, "Date") => &mut self.open.date,
            (NONCURRENT, "NewerNoncurrentVersions") => &mut self.open.newer_kept,
            _ => return Err(MalformedXml),
        };
        place.replace(text.trim().to_owned()).map_or(Ok(()), |_| Err(MalformedXml))
    }

    /// Validates the transitions and adds them to `rule`. `read_date` parses a date into Unix milliseconds.
    pub(super) fn build(
        self,
        rule: &mut LifecycleRule,
        read_date: fn(&str) -> S3Result<u64>,
        is_as_minio: bool,
    ) -> S3Result<()> {
        let number = |text: Option<String>| {
            text.map(|text| text.parse::<u32>()).transpose().map_err(|_| {
                S3Error::malformed_xml(
                    "Days, NoncurrentDays and NewerNoncurrentVersions of a transition must be whole numbers",
                )
            })
        };
        for Element { is_noncurrent, class, days, date, newer_kept } in self.closed {
            let class = class
                .filter(|class| !class.is_empty())
                .ok_or_else(|| S3Error::malformed_xml("a transition needs a StorageClass"))?;
            let days = number(days)?;
            let date = date.as_deref().map(read_date).transpose()?;
            // MinIO's Go SDK omits `Days` if it is 0, or writes `Days` as 0 next to a date.
            let days = match (days, date) {
                (None, Some(_)) | (Some(_), None) => days,
                (Some(0), Some(_)) if is_as_minio => None,
                (None, None) if is_as_minio => Some(0),
                _ => {
                    return Err(S3Error::malformed_xml(
                        "a Transition needs either Days or a Date, and a NoncurrentVersionTransition needs NoncurrentDays",
                    ));
                }
            };
            let (name, all) = if is_noncurrent {
                (NONCURRENT, &mut rule.noncurrent_transitions)
            } else {
                (CURRENT, &mut rule.transitions)
            };
            if all.iter().any(|other| other.class == class) {
                return Err(Code::InvalidRequest.with_message(format!(
                    "'StorageClass' must be different for '{name}' actions in same 'Rule'"
                )));
            }
            all.push(Transition {
                class,
                days,
                date,
                newer_kept: number(newer_kept)?.filter(|kept| *kept > 0),
            });
        }
        Ok(())
    }
}

/// The storage classes that a rule names.
pub(super) fn classes_of(rule: &LifecycleRule) -> impl Iterator<Item = &str> {
    rule.transitions.iter().chain(&rule.noncurrent_transitions).map(|transition| &*transition.class)
}

pub(super) fn write_transitions(xml: &mut XmlWriter, rule: &LifecycleRule) {
    for (name, of_days, all) in
        [(CURRENT, "Days", &rule.transitions), (NONCURRENT, "NoncurrentDays", &rule.noncurrent_transitions)]
    {
        for Transition { class, days, date, newer_kept } in all {
            xml.open(name);
            days.iter().for_each(|days| xml.number(of_days, u64::from(*days)));
            date.iter().for_each(|unix_ms| xml.date("Date", *unix_ms));
            newer_kept.iter().for_each(|kept| xml.number("NewerNoncurrentVersions", u64::from(*kept)));
            xml.text("StorageClass", class);
            xml.close(name);
        }
    }
}
