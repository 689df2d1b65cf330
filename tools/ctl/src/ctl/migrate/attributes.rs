//! Compares the tags and locks of copies with those of their originals, and brings them up to date.
//!
//! What must hold:
//! - Tags that a listing or a response lacks are unknown. A copy loses its tags only after the source has
//!   answered a request for the tags themselves.
//! - A lock is only extended. A lock that is longer at the destination is no difference.
//! - No copy is locked in compliance mode for longer than one of the two sides has asked for.

use super::Migration;
use super::compare::Key;
use super::copy::Links;
use super::drive_reader::unreadable;
use super::key_plan::Mode;
use super::source::Source;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::copy_headers::{fetch_tags, tagging};
use crate::ctl::listing::Version;
use crate::ctl::object_attributes::{Attributes, Retention, TagsShown};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_client::{AdminClientError, Response, S3Request};
use buckets_engine::api::ChecksumAlgorithm;
use buckets_engine::digest::ChecksumHasher;
use buckets_text::date::rfc3339;
use quick_xml::escape::escape;
use std::sync::atomic::Ordering;

const OTHER_MODE: &str = "its retention has another mode and another date at the source, and compliance mode cannot be undone; set the \
                          retention of the copy yourself";

/// A request that gives a copy an attribute of its original.
#[derive(Debug, PartialEq)]
struct Update {
    /// The difference, for the operator.
    difference: &'static str,
    subresource: &'static str,
    document: String,
}

impl<'a> Migration<'a> {
    /// Returns whether a worker has to compare the tags and locks of a copy. The destination's listing shows no
    /// locks, so a locked version needs a request there.
    pub(super) fn may_differ_in_attributes(
        &self,
        bucket: &SourceBucket,
        original: &Version,
        copy: &Version,
    ) -> bool {
        match self.listed_attributes(bucket, original) {
            _ if self.source.is_plain() => false,
            Some(there) => is_locked(there) || there.tags != copy.attributes.clone().unwrap_or_default().tags,
            None if bucket.lists_tags_and_has_no_locks() => {
                self.is_final && listed_tags(original).ne(listed_tags(copy))
            }
            None => self.is_final,
        }
    }

    /// Returns whether [`Migration::may_differ_in_attributes`] needs the metadata in the source's listing.
    pub(super) fn needs_listed_metadata(&self, bucket: &SourceBucket) -> bool {
        bucket.is_of_minio() || self.is_final && bucket.lists_tags_and_has_no_locks()
    }

    /// Returns the attributes from the source's listing, if that listing is known to show them all.
    fn listed_attributes<'v>(&self, bucket: &SourceBucket, original: &'v Version) -> Option<&'v Attributes> {
        let listed = original.attributes.as_ref()?;
        let is_complete = match listed.tags_shown {
            _ if matches!(self.source, Source::Drives(_)) => true,
            _ if !bucket.is_of_minio() => false,
            TagsShown::All => true,
            TagsShown::IfPermitted => self.are_tags_shown(bucket, original),
            TagsShown::Unknown => false,
        };
        is_complete.then_some(listed)
    }

    /// Returns the tags and the lock that `original` has at the source.
    fn attributes_there(
        &self,
        links: &mut Links<'a>,
        bucket: &SourceBucket,
        path: &str,
        original: &Version,
        copy: &Version,
    ) -> Result<Attributes, AdminClientError> {
        let listed = self.listed_attributes(bucket, original);
        let there = match listed {
            Some(listed) => listed.clone(),
            None => {
                self.check_locks_are_shown(bucket, original)?;
                let found = links.source.head(path, original)?;
                attributes_of(&found, links.source.tagging(path, original, &found)?)
            }
        };
        let Source::Server(client) = self.source else { return Ok(there) };
        if !there.tags.is_empty() || listed_tags(copy).next().is_none() {
            return Ok(there);
        }
        let tags = match fetch_tags(client, path, &original.query()) {
            // The source does not support tags.
            Err(AdminClientError::Refused { status: 501, .. }) => String::new(),
            tags => tags?,
        };
        if listed.is_some() && !tags.is_empty() {
            self.source_rights.note_hidden_tags(bucket);
        }
        Ok(Attributes { tags: Attributes::new(std::iter::empty(), &tags).tags, ..there })
    }

    /// Gives the copies in `here` the tags and locks of their originals, or in a comparison fails if they differ.
    /// An error contains the id of the first version that has failed, and the reason.
    pub(super) fn update_attributes(
        &self,
        links: &mut Links<'a>,
        (bucket, mode): (&SourceBucket, Mode),
        path: &str,
        there: &Key,
        here: &Key,
    ) -> Result<(), (String, String)> {
        let mut result = Ok(());
        for (original, copy) in there.pairs(here) {
            if !self.is_stopped() && self.may_differ_in_attributes(bucket, original, copy) {
                let updated = self
                    .attempt(links, |links| self.update_copy(links, (bucket, mode), path, original, copy));
                result =
                    result.and(updated.map_err(|error| (original.version_id.clone(), error.to_string())));
            }
        }
        result
    }

    fn update_copy(
        &self,
        links: &mut Links<'a>,
        (bucket, mode): (&SourceBucket, Mode),
        path: &str,
        original: &Version,
        copy: &Version,
    ) -> Result<(), AdminClientError> {
        let there = self.attributes_there(links, bucket, path, original, copy)?;
        let query = copy.query();
        let mut here = copy.attributes.clone().unwrap_or_default();
        if is_locked(&there) || there.tags != here.tags {
            let head = S3Request { method: "HEAD", path, query: &query, ..S3Request::default() };
            let found = links.destination.exchange(&head)?;
            here = if there.tags == here.tags {
                Attributes { tags: here.tags, ..attributes_of(&found, None) }
            } else {
                attributes_of(&found, tagging(self.destination, path, &query, &found)?)
            };
        }
        let (updates, conflict) = updates(&there, &here);
        if mode == Mode::Compare {
            let differences = Vec::from_iter(updates.iter().map(|update| update.difference).chain(conflict));
            return if differences.is_empty() { Ok(()) } else { Err(unreadable(differences.join("; "))) };
        }
        let due = if self.is_dry_run { &[] } else { &updates[..] };
        for Update { subresource, document, .. } in due {
            let mut md5 = ChecksumHasher::new(ChecksumAlgorithm::Md5);
            md5.update(document.as_bytes());
            let md5 = STANDARD.encode(md5.finish());
            let query = [&query[..], &[(subresource, "")]].concat();
            let headers = [("content-md5", md5.as_str())];
            let body = document.as_bytes();
            links.destination.exchange(&S3Request {
                method: "PUT",
                path,
                query: &query,
                headers: &headers,
                body,
            })?;
        }
        self.tally.updated.fetch_add(u64::from(!updates.is_empty()), Ordering::Relaxed);
        conflict.map_or(Ok(()), |why| Err(unreadable(why)))
    }
}

fn listed_tags(version: &Version) -> impl Iterator<Item = (&String, &String)> {
    version.attributes.iter().flat_map(|attributes| &attributes.tags)
}

pub(super) fn attributes_of(found: &Response, tagging: Option<(String, String)>) -> Attributes {
    let headers = found.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    Attributes::new(headers, &tagging.unwrap_or_default().1)
}

fn is_locked(attributes: &Attributes) -> bool {
    attributes.is_held || attributes.lasting_retention().is_some()
}

/// Returns the requests that give a copy the attributes `there`, and the reason if its retention cannot be mended.
fn updates(there: &Attributes, here: &Attributes) -> (Vec<Update>, Option<&'static str>) {
    let mut updates = Vec::new();
    if there.tags != here.tags {
        let tag = |(name, value): (&String, &String)| {
            format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(name), escape(value))
        };
        let document =
            format!("<Tagging><TagSet>{}</TagSet></Tagging>", String::from_iter(there.tags.iter().map(tag)));
        updates.push(Update { difference: "it has other tags here", subresource: "tagging", document });
    }
    if there.is_held && !here.is_held {
        let document = "<LegalHold><Status>ON</Status></LegalHold>".to_owned();
        updates.push(Update { difference: "it has no legal hold here", subresource: "legal-hold", document });
    }
    let Some(Retention { is_compliance, until }) = there.lasting_retention() else { return (updates, None) };
    if let Some(present) = here.lasting_retention() {
        // Some servers keep only whole seconds.
        let order = (present.until / 1000).cmp(&(until / 1000));
        match (present.is_compliance, is_compliance) {
            (true, _) | (_, false) if order.is_ge() => return (updates, None),
            (true, false) => return (updates, Some(OTHER_MODE)),
            (false, true) if order.is_gt() => return (updates, Some(OTHER_MODE)),
            _ => {}
        }
    }
    let mode = if is_compliance { "COMPLIANCE" } else { "GOVERNANCE" };
    let until = here.lasting_retention().map_or(until, |present| present.until.max(until));
    let until = rfc3339(until).unwrap_or_default();
    let document =
        format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>");
    updates.push(Update {
        difference: "its retention is shorter or weaker here",
        subresource: "retention",
        document,
    });
    (updates, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mode and a year, such as `GOVERNANCE 2100`.
    fn retained(text: &str) -> Attributes {
        let (mode, year) = text.split_once(' ').unwrap_or_default();
        let until = format!("{year}-01-01T00:00:00.000Z");
        Attributes::new(
            [("X-Amz-Object-Lock-Mode", mode), ("x-amz-object-lock-retain-until-date", &*until)].into_iter(),
            "",
        )
    }

    #[test]
    fn a_retention_is_only_extended() {
        for (there, here, expected) in [
            ("", "GOVERNANCE 2100", "same"),
            ("COMPLIANCE 2000", "", "same"),
            ("GOVERNANCE 2100", "GOVERNANCE 2200", "same"),
            ("GOVERNANCE 2100", "COMPLIANCE 2100", "same"),
            ("COMPLIANCE 2100", "COMPLIANCE 2100", "same"),
            ("GOVERNANCE 2100", "", "set"),
            ("GOVERNANCE 2100", "COMPLIANCE 2000", "set"),
            ("GOVERNANCE 2200", "GOVERNANCE 2100", "set"),
            ("COMPLIANCE 2200", "COMPLIANCE 2100", "set"),
            ("COMPLIANCE 2100", "GOVERNANCE 2100", "set"),
            ("COMPLIANCE 2100", "GOVERNANCE 2200", "named"),
            ("GOVERNANCE 2200", "COMPLIANCE 2100", "named"),
        ] {
            let found = match updates(&retained(there), &retained(here)) {
                (_, Some(_)) => "named",
                (updates, None) if updates.is_empty() => "same",
                (updates, None) => {
                    assert!(there.split(' ').all(|word| updates[0].document.contains(word)), "{updates:?}");
                    "set"
                }
            };
            assert_eq!(found, expected, "{there}, {here}");
        }
    }

    #[test]
    fn tags_are_compared_however_they_are_encoded() {
        let tagged = |tags| Attributes::new(std::iter::empty(), tags);
        assert_eq!(updates(&tagged("k+k=v%2Bv&a="), &tagged("a&k%20k=v%2bv")), (Vec::new(), None));
        let (changed, _) = updates(&tagged("a=%3C"), &tagged("a=1"));
        assert_eq!(
            changed[0].document,
            "<Tagging><TagSet><Tag><Key>a</Key><Value>&lt;</Value></Tag></TagSet></Tagging>"
        );
    }
}
