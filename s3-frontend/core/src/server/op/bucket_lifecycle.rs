//! GetBucketLifecycleConfiguration, PutBucketLifecycleConfiguration, DeleteBucketLifecycle, and the response
//! headers that report when an object or an upload expires.

use super::lifecycle_transitions::{TransitionsBuilder, classes_of, write_transitions};
use crate::protocol::date;
use crate::protocol::http::response::ResponseHead;
use crate::protocol::http::target::{Slash, encode};
use crate::protocol::limits::RULES_XML_BYTES_MAX;
use crate::protocol::s3::boolean::parse_boolean;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::header_of;
use crate::protocol::s3::tags::Tags;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::call::Call;
use crate::server::options::Compatibility;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{BucketDocument, ObjectInfo, SettingsChange, TAGGING};
use buckets_engine::lifecycle::{
    Expiration, FilterSyntax, Lifecycle, LifecycleFilter, LifecycleRule, NoncurrentExpiration,
};
use buckets_ring::id::UploadId;
use std::collections::BTreeSet;

const RULES_MAX: usize = 1000;
const ID_CHARS_MAX: usize = 255;
const NEWER_KEPT_MAX: u32 = 100;
const MILLIS_PER_DAY: u64 = 86_400_000;
/// The header that controls whether transitions skip small objects.
const TRANSITION_SIZE: &str = "x-amz-transition-default-minimum-object-size";
/// The values of the `TRANSITION_SIZE` header. With the first, transitions skip objects below 128 KiB by
/// default. With the second, they move objects of any size.
const TRANSITION_SIZES: [&str; 2] = ["all_storage_classes_128K", "varies_by_storage_class"];
/// Lifecycle actions that only MinIO has. They remove all versions of an object at once.
const MINIO_ACTIONS: [&str; 3] =
    ["DelMarkerExpiration", "AllVersionsExpiration", "Expiration/ExpiredObjectAllVersions"];

pub(crate) async fn get_bucket_lifecycle(call: &Call<'_>) -> S3Result<Response> {
    let text = call.allowed_store()?.document(call.bucket(), BucketDocument::Lifecycle).await?;
    let text = text.ok_or(Code::NoSuchLifecycleConfiguration)?;
    let rules = Lifecycle::of_text(&text).map_err(|error| Code::InternalError.with_message(error))?;
    let mut head = call.start_response(200);
    head.header(TRANSITION_SIZE, TRANSITION_SIZES[usize::from(rules.transition_size_varies)]);
    Ok(call.document_with(head, write_lifecycle(&rules)))
}

/// Fails if objects cannot be moved to one of `classes`, because no erasure set or tier provides that storage
/// class. A class in the bucket's current rules is always accepted, because clients resend all rules to
/// change one rule.
async fn check_classes(call: &Call<'_>, classes: &[&str]) -> S3Result<()> {
    let mut unknown: BTreeSet<&str> = classes.iter().copied().collect();
    unknown.retain(|class| !call.store.has_place_for(class));
    if unknown.is_empty() {
        return Ok(());
    }
    let text = call.allowed_store()?.document(call.bucket(), BucketDocument::Lifecycle).await?;
    let present = text.and_then(|text| Lifecycle::of_text(&text).ok());
    for class in present.iter().flat_map(|present| &present.rules).flat_map(classes_of) {
        unknown.remove(class);
    }
    unknown.first().map_or(Ok(()), |class| Err(missing_class(class)))
}

pub(super) fn missing_class(class: &str) -> S3Error {
    Code::InvalidStorageClass.with_message(format!(
        "The storage class of a transition must be that of a set or a tier, and {class} is neither: see `bucketsctl tier list`"
    ))
}

pub(crate) async fn put_bucket_lifecycle(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    set_bucket_lifecycle(call, &call.read_xml(body, RULES_XML_BYTES_MAX).await?).await
}

pub(super) async fn set_bucket_lifecycle(call: &Call<'_>, document: &[u8]) -> S3Result<Response> {
    let mut rules = read_lifecycle(document, call.options.compatibility)?;
    let classes: Vec<&str> = rules.rules.iter().flat_map(classes_of).collect();
    check_classes(call, &classes).await?;
    // MinIO transitions objects of any size. So in MinIO compatibility mode the default is
    // `varies_by_storage_class`, which sets no minimum size here.
    let moves_all = call.options.is_as_minio() && !classes.is_empty();
    let size = call.header(TRANSITION_SIZE).unwrap_or(TRANSITION_SIZES[usize::from(moves_all)]);
    rules.transition_size_varies = match TRANSITION_SIZES.iter().position(|known| *known == size) {
        Some(position) => position == 1,
        None => {
            let message = "The transition default minimum object size is not valid";
            return Err(S3Error::invalid_argument(message, TRANSITION_SIZE, size));
        }
    };
    let text = rules.text();
    // The size limit is checked again, because the stored form can be longer than the XML document.
    if text.len() > RULES_XML_BYTES_MAX {
        return Err(S3Error::malformed_xml("the rules take more than 1 MiB"));
    }
    call.services.check_lifecycle(call, &rules).await?;
    call.change_settings(SettingsChange::Lifecycle(Some(text))).await?;
    let mut response = call.empty(200);
    response.head.header(TRANSITION_SIZE, size);
    Ok(response)
}

pub(crate) async fn delete_bucket_lifecycle(call: &Call<'_>) -> S3Result<Response> {
    call.change_settings(SettingsChange::Lifecycle(None)).await?;
    Ok(call.empty(204))
}

/// Parses a lifecycle configuration in S3's XML format, as returned by a server in any compatibility mode.
/// The error describes what is wrong with the document.
pub fn parse_lifecycle_xml(document: &[u8]) -> Result<Lifecycle, String> {
    read_lifecycle(document, Compatibility::Minio).map_err(|error| error.message.into_owned())
}

/// Serializes a lifecycle configuration in S3's XML format.
pub fn write_lifecycle_xml(lifecycle: &Lifecycle) -> Vec<u8> {
    write_lifecycle(lifecycle).into_bytes()
}

/// Adds the `x-amz-expiration` header, which reports when the current object expires, if a lifecycle rule
/// applies.
pub(crate) async fn expiration_header(
    call: &Call<'_>,
    head: &mut ResponseHead,
    size: u64,
    tagging: Option<&str>,
    modified_unix_ms: u64,
) {
    // Fast path: most buckets have no lifecycle rules.
    if call.look_at_bucket(|bucket| bucket.settings.lifecycle.is_some()) != Some(true) {
        return;
    }
    let expires = call.store.expiration(call.bucket(), call.key(), size, tagging, modified_unix_ms).await;
    if let Some((unix_ms, rule)) = expires {
        let (date, id) = header_values(unix_ms, &rule);
        head.header("x-amz-expiration", &format!("expiry-date=\"{date}\", rule-id=\"{id}\""));
    }
}

/// Adds the `x-amz-expiration` header for an object that was read, if a lifecycle rule applies.
pub(crate) async fn add_expiration(call: &Call<'_>, head: &mut ResponseHead, info: &ObjectInfo) {
    let tagging = header_of(&info.headers, TAGGING);
    expiration_header(call, head, info.size, tagging, info.modified_unix_ms).await;
}

/// Reads the current object and adds its `x-amz-expiration` header. Used after a write that does not specify
/// the object's tags.
pub(crate) async fn add_expiration_of_current(call: &Call<'_>, head: &mut ResponseHead) {
    let has_rules = call.look_at_bucket(|bucket| bucket.settings.lifecycle.is_some()) == Some(true);
    if has_rules && let Ok(info) = call.store.head(call.bucket(), call.key(), None).await {
        add_expiration(call, head, &info).await;
    }
}

/// Adds the headers that report when a lifecycle rule will abort the upload, if a rule applies.
pub(crate) async fn abort_headers(call: &Call<'_>, head: &mut ResponseHead, upload: UploadId) {
    if let Some((unix_ms, rule)) = call.store.upload_expiration(call.bucket(), call.key(), upload).await {
        let (date, id) = header_values(unix_ms, &rule);
        head.header("x-amz-abort-date", &date);
        head.header("x-amz-abort-rule-id", &id);
    }
}

/// Formats an expiry date and a rule id as header values.
fn header_values(unix_ms: u64, rule: &str) -> (String, String) {
    let date = date::imf_fixdate(unix_ms / 1000);
    (date.as_str().to_owned(), encode(rule, Slash::Encode))
}

/// A lifecycle rule that is being parsed.
#[derive(Default)]
struct RuleBuilder {
    rule: LifecycleRule,
    id: Option<String>,
    status: Option<bool>,
    has_filter: Option<()>,
    tag: (Option<String>, Option<String>),
    tags: Vec<(String, String)>,
    expiration: Expiration,
    date: Option<String>,
    noncurrent_days: Option<u32>,
    newer_kept: Option<u32>,
    transitions: TransitionsBuilder,
    /// The name of an action in this rule that only MinIO has, if any.
    extension: Option<&'static str>,
    /// Whether the filter's `And` element has any child.
    has_conjunct: bool,
    /// Whether the previously visited element was nested in another element of the rule.
    was_nested: bool,
}

pub(super) fn read_lifecycle(document: &[u8], compatibility: Compatibility) -> S3Result<Lifecycle> {
    let is_as_minio = compatibility == Compatibility::Minio;
    let mut builders = Vec::new();
    let mut builder = RuleBuilder::default();
    reader::read(document, |path, text| {
        let Some(path) = path.strip_prefix("LifecycleConfiguration") else { return Err(MalformedXml) };
        match path.strip_prefix("/Rule") {
            Some("") => builders.push(std::mem::take(&mut builder)),
            Some(path) => builder.visit(path, text, is_as_minio)?,
            None if path.is_empty() => {}
            None => return Err(MalformedXml),
        }
        Ok(())
    })?;
    if builders.is_empty() || builders.len() > RULES_MAX {
        return Err(S3Error::malformed_xml("a configuration needs 1 to 1,000 elements Rule"));
    }
    let mut rules =
        builders.into_iter().map(|builder| builder.build(is_as_minio)).collect::<S3Result<Vec<_>>>()?;
    let mut taken = BTreeSet::new();
    for rule in rules.iter().filter(|rule| !rule.id.is_empty()) {
        if !taken.insert(rule.id.clone()) {
            return Err(invalid("Rule ID must be unique. Found same ID for more than one rule"));
        }
    }
    // Rules without an id get numbered ids, so that the same document always gives the same rules.
    let mut names = (1..=2 * RULES_MAX).map(|number| format!("rule-{number}"));
    for rule in rules.iter_mut().filter(|rule| rule.id.is_empty()) {
        rule.id = names.find(|name| !taken.contains(name)).unwrap_or_default();
    }
    Ok(Lifecycle { rules, ..Lifecycle::default() })
}

fn invalid(message: &'static str) -> S3Error {
    Code::InvalidArgument.with_message(message)
}

/// Stores the value of an element that may occur only once, and fails on a second occurrence.
fn once<T>(place: &mut Option<T>, value: T) -> Result<(), MalformedXml> {
    match place.replace(value) {
        None => Ok(()),
        Some(_) => Err(MalformedXml),
    }
}

fn parsed<T: std::str::FromStr>(place: &mut Option<T>, text: &str) -> Result<(), MalformedXml> {
    once(place, text.trim().parse().map_err(|_| MalformedXml)?)
}

impl RuleBuilder {
    fn visit(&mut self, path: &str, text: &str, is_as_minio: bool) -> Result<(), MalformedXml> {
        // An element is visited after its children, so a direct child of the rule has child elements only if
        // the previously visited element was a deeper descendant of the rule.
        let is_empty = !std::mem::replace(&mut self.was_nested, path.rfind('/') > Some(0));
        self.has_conjunct |= path.starts_with("/Filter/And/");
        let may_be_unset = is_as_minio && text.trim().is_empty();
        let filter = &mut self.rule.filter;
        match path {
            // MinIO's Go SDK writes an unset field as an empty element, and omits the value of a tag if it is
            // empty.
            "/Filter/And" if may_be_unset && !self.has_conjunct => Ok(()),
            "/Filter/Tag" | "/Filter/And/Tag" if may_be_unset && self.tag.1.is_none() => {
                self.tags.extend(self.tag.0.take().map(|key| (key, String::new())));
                Ok(())
            }
            "/Expiration"
            | "/NoncurrentVersionExpiration"
            | "/AbortIncompleteMultipartUpload"
            | "/Transition"
            | "/NoncurrentVersionTransition"
                if is_empty =>
            {
                Err(MalformedXml)
            }
            "/ID" => once(&mut self.id, text.to_owned()),
            "/Status" => once(
                &mut self.status,
                match text.trim() {
                    "Enabled" => true,
                    "Disabled" => false,
                    _ => return Err(MalformedXml),
                },
            ),
            "/Prefix" => {
                filter.syntax = FilterSyntax::Prefix;
                once(&mut filter.prefix, text.to_owned())
            }
            // Text directly inside `Filter` is a prefix without its `Prefix` element. Ignoring it would apply
            // the rule to all objects.
            "/Filter" if !text.trim().is_empty() => Err(MalformedXml),
            "/Filter" => once(&mut self.has_filter, ()),
            "/Filter/And" => {
                filter.syntax = FilterSyntax::And;
                Ok(())
            }
            "/Filter/Prefix" | "/Filter/And/Prefix" => once(&mut filter.prefix, text.to_owned()),
            "/Filter/Tag/Key" | "/Filter/And/Tag/Key" => once(&mut self.tag.0, text.to_owned()),
            "/Filter/Tag/Value" | "/Filter/And/Tag/Value" => once(&mut self.tag.1, text.to_owned()),
            "/Filter/Tag" | "/Filter/And/Tag" => {
                let (Some(key), Some(value)) = std::mem::take(&mut self.tag) else {
                    return Err(MalformedXml);
                };
                self.tags.push((key, value));
                Ok(())
            }
            "/Filter/ObjectSizeGreaterThan" | "/Filter/And/ObjectSizeGreaterThan" => {
                parsed(&mut filter.size_above, text)
            }
            "/Filter/ObjectSizeLessThan" | "/Filter/And/ObjectSizeLessThan" => {
                parsed(&mut filter.size_below, text)
            }
            "/Expiration/Days" => parsed(&mut self.expiration.days, text),
            "/Expiration/Date" => once(&mut self.date, text.trim().to_owned()),
            "/Expiration/ExpiredObjectDeleteMarker" => {
                once(&mut self.expiration.deletes_markers, parse_boolean(text).ok_or(MalformedXml)?)
            }
            "/Expiration" => once(&mut self.rule.expiration, self.expiration),
            "/NoncurrentVersionExpiration/NoncurrentDays" => parsed(&mut self.noncurrent_days, text),
            "/NoncurrentVersionExpiration/NewerNoncurrentVersions" => parsed(&mut self.newer_kept, text),
            "/NoncurrentVersionExpiration/MaxNoncurrentVersions" if is_as_minio => {
                parsed(&mut self.newer_kept, text)
            }
            "/Expiration/ExpiredObjectAllVersions" if text.trim() == "false" => Ok(()),
            "/AbortIncompleteMultipartUpload/DaysAfterInitiation" => {
                parsed(&mut self.rule.abort_uploads_days, text)
            }
            "/NoncurrentVersionExpiration" | "/AbortIncompleteMultipartUpload" => Ok(()),
            _ if path.starts_with("/Transition") || path.starts_with("/NoncurrentVersionTransition") => {
                self.transitions.visit(path, text)
            }
            _ => {
                let extension =
                    MINIO_ACTIONS.iter().find(|action| path.trim_start_matches('/').starts_with(**action));
                self.extension = Some(*extension.ok_or(MalformedXml)?);
                Ok(())
            }
        }
    }

    /// Validates and returns the rule. Validation follows S3, or MinIO if `is_as_minio` is true.
    fn build(self, is_as_minio: bool) -> S3Result<LifecycleRule> {
        if let Some(action) = self.extension {
            return Err(Code::NotImplemented.with_message(format!(
                "{action} is not supported. Expire current and old versions separately, with `mc ilm rule add --expire-days DAYS \
                 --noncurrent-expire-days DAYS`, and add a rule with --expire-delete-marker."
            )));
        }
        let mut rule = self.rule;
        rule.id = self.id.unwrap_or_default();
        rule.is_enabled = self.status.ok_or_else(|| S3Error::malformed_xml("each Rule needs a Status"))?;
        if rule.id.chars().count() > ID_CHARS_MAX {
            return Err(invalid("ID length should not exceed allowed limit of 255"));
        }
        let filter = &mut rule.filter;
        let conditions = usize::from(filter.prefix.is_some())
            + self.tags.len()
            + usize::from(filter.size_above.is_some())
            + usize::from(filter.size_below.is_some());
        let is_well_formed = match filter.syntax {
            // MinIO does not distinguish an empty `Filter` from a missing one. So in MinIO compatibility
            // mode, an empty `Filter` may accompany a top-level `Prefix`, and a rule may have neither.
            FilterSyntax::Prefix => self.has_filter.is_none() || is_as_minio && conditions == 1,
            FilterSyntax::Filter => (self.has_filter.is_some() || is_as_minio) && conditions <= 1,
            FilterSyntax::And => conditions >= 2,
        };
        if !is_well_formed {
            return Err(S3Error::malformed_xml(
                "a Rule needs either Prefix or Filter, and a Filter needs And if, and only if, it has several conditions",
            ));
        }
        if let (Some(above), Some(below)) = (filter.size_above, filter.size_below)
            && above >= below
        {
            return Err(Code::InvalidRequest.with_message(
                "'ObjectSizeLessThan' has to be a value greater than 'ObjectSizeGreaterThan'.",
            ));
        }
        filter.tags = Tags::from_pairs(self.tags)?.to_stored_tags();
        self.transitions.build(&mut rule, midnight, is_as_minio)?;
        if let Some(expiration) = &mut rule.expiration {
            expiration.date = self.date.as_deref().map(midnight).transpose()?;
            match expiration {
                Expiration { days: Some(0), .. } => {
                    return Err(invalid("'Days' for Expiration action must be a positive integer"));
                }
                Expiration { days: Some(_), date: Some(_), .. }
                | Expiration { days: Some(_), deletes_markers: Some(true), .. }
                | Expiration { date: Some(_), deletes_markers: Some(true), .. } => {
                    return Err(S3Error::malformed_xml(
                        "an Expiration may have only one of Days, Date and ExpiredObjectDeleteMarker",
                    ));
                }
                _ => {}
            }
        }
        rule.noncurrent = noncurrent_expiration(self.noncurrent_days, self.newer_kept, is_as_minio)?;
        if rule.abort_uploads_days == Some(0) {
            return Err(invalid(
                "'DaysAfterInitiation' for AbortIncompleteMultipartUpload action must be a positive integer",
            ));
        }
        let filter = &rule.filter;
        let has_tags = !filter.tags.is_empty();
        let has_size = filter.size_above.or(filter.size_below).is_some();
        let aborts_uploads = rule.abort_uploads_days.is_some();
        let deletes_markers =
            rule.expiration.is_some_and(|expiration| expiration.deletes_markers == Some(true));
        let refused = |message| Err(Code::InvalidRequest.with_message(message));
        if aborts_uploads && has_tags {
            refused("AbortIncompleteMultipartUpload cannot be specified with Tags.")
        } else if aborts_uploads && has_size {
            refused("AbortIncompleteMultipartUpload cannot be specified with Object Size.")
        } else if deletes_markers && has_tags {
            refused("ExpiredObjectDeleteMarker cannot be specified with Tags.")
        } else if deletes_markers && has_size {
            refused("ExpiredObjectDeleteMarker cannot be specified with Object Size.")
        } else if !aborts_uploads
            && rule.expiration.is_none()
            && rule.noncurrent.is_none()
            && classes_of(&rule).next().is_none()
        {
            refused("At least one action needs to be specified in a rule.")
        } else {
            Ok(rule)
        }
    }
}

/// Validates and builds a `NoncurrentVersionExpiration` action. MinIO has no upper limit for
/// `NewerNoncurrentVersions`, and accepts it without `NoncurrentDays`: older versions then expire after 0
/// days.
fn noncurrent_expiration(
    days: Option<u32>,
    newer_kept: Option<u32>,
    is_as_minio: bool,
) -> S3Result<Option<NoncurrentExpiration>> {
    match (days, newer_kept) {
        (None, None) => Ok(None),
        (Some(0), _) => {
            Err(invalid("'NoncurrentDays' for NoncurrentVersionExpiration action must be a positive integer"))
        }
        (Some(days), Some(0)) if is_as_minio => Ok(Some(NoncurrentExpiration { days, newer_kept: None })),
        (_, Some(1..)) if is_as_minio => {
            Ok(Some(NoncurrentExpiration { days: days.unwrap_or(0), newer_kept }))
        }
        (None, Some(1..)) => {
            Err(Code::MalformedXML.with_message("'NewerNoncurrentVersions' needs 'NoncurrentDays'."))
        }
        (Some(days), None | Some(1..=NEWER_KEPT_MAX)) => Ok(Some(NoncurrentExpiration { days, newer_kept })),
        (_, Some(_)) => Err(invalid("'NewerNoncurrentVersions' must be between 1 and 100")),
    }
}

/// Parses the date of a lifecycle action, which must be at midnight GMT, into Unix milliseconds.
fn midnight(text: &str) -> S3Result<u64> {
    // The time of day may be omitted.
    let with_time = || date::parse_iso8601_millis(&format!("{text}T00:00:00Z"));
    let unix_ms = date::parse_iso8601_millis(text).or_else(with_time).ok_or_else(|| {
        S3Error::malformed_xml("a Date must have the form 2030-12-31 or 2030-12-31T00:00:00Z")
    })?;
    match u64::try_from(unix_ms) {
        Ok(unix_ms) if unix_ms % MILLIS_PER_DAY == 0 => Ok(unix_ms),
        _ => Err(invalid("'Date' must be at midnight GMT")),
    }
}

fn write_lifecycle(lifecycle: &Lifecycle) -> XmlWriter {
    let mut xml = XmlWriter::with_root("LifecycleConfiguration");
    for rule in &lifecycle.rules {
        xml.open("Rule");
        xml.text("ID", &rule.id);
        write_filter(&mut xml, &rule.filter);
        xml.text("Status", if rule.is_enabled { "Enabled" } else { "Disabled" });
        if let Some(Expiration { days, date, deletes_markers }) = rule.expiration {
            xml.open("Expiration");
            days.iter().for_each(|days| xml.number("Days", u64::from(*days)));
            date.iter().for_each(|unix_ms| xml.date("Date", *unix_ms));
            deletes_markers.iter().for_each(|deletes| xml.boolean("ExpiredObjectDeleteMarker", *deletes));
            xml.close("Expiration");
        }
        if let Some(NoncurrentExpiration { days, newer_kept }) = rule.noncurrent {
            xml.open("NoncurrentVersionExpiration");
            if days > 0 {
                xml.number("NoncurrentDays", u64::from(days));
            }
            newer_kept.iter().for_each(|kept| xml.number("NewerNoncurrentVersions", u64::from(*kept)));
            xml.close("NoncurrentVersionExpiration");
        }
        write_transitions(&mut xml, rule);
        if let Some(days) = rule.abort_uploads_days {
            xml.open("AbortIncompleteMultipartUpload");
            xml.number("DaysAfterInitiation", u64::from(days));
            xml.close("AbortIncompleteMultipartUpload");
        }
        xml.close("Rule");
    }
    xml
}

fn write_filter(xml: &mut XmlWriter, filter: &LifecycleFilter) {
    let elements: &[&str] = match filter.syntax {
        FilterSyntax::Prefix => &[],
        FilterSyntax::Filter => &["Filter"],
        FilterSyntax::And => &["Filter", "And"],
    };
    elements.iter().for_each(|element| xml.open(element));
    filter.prefix.iter().for_each(|prefix| xml.text("Prefix", prefix));
    Tags::from_stored(&filter.tags.join("&")).write(xml);
    filter.size_above.iter().for_each(|size| xml.number("ObjectSizeGreaterThan", *size));
    filter.size_below.iter().for_each(|size| xml.number("ObjectSizeLessThan", *size));
    elements.iter().rev().for_each(|element| xml.close(element));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(rules: &str) -> Result<Lifecycle, Code> {
        let document = format!("<LifecycleConfiguration xmlns='x'>{rules}</LifecycleConfiguration>");
        read_lifecycle(document.as_bytes(), Compatibility::Aws).map_err(|error| error.code)
    }

    fn rule(inner: &str) -> String {
        format!("<Rule><ID>a</ID>{inner}<Status>Enabled</Status></Rule>")
    }

    const EXPIRES: &str = "<Expiration><Days>1</Days></Expiration>";

    #[test]
    fn written_configurations_are_read_back() {
        let filters = [
            "<Prefix>logs/</Prefix>",
            "<Filter></Filter>",
            "<Filter><Prefix></Prefix></Filter>",
            "<Filter><Tag><Key>a b</Key><Value>1</Value></Tag></Filter>",
            "<Filter><And><Prefix>p</Prefix><Tag><Key>a</Key><Value>1</Value></Tag><Tag><Key>b</Key><Value></Value></Tag>\
             <ObjectSizeGreaterThan>5</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>",
        ];
        let actions = [
            EXPIRES,
            "<Expiration><Days>5</Days><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration>",
            "<Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration>",
            "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays><NewerNoncurrentVersions>5\
             </NewerNoncurrentVersions></NoncurrentVersionExpiration>",
            "<Transition><Days>0</Days><StorageClass>HDD</StorageClass></Transition><Transition><Date>2030-01-01T00:00:00.000Z</Date>\
             <StorageClass>COLD</StorageClass></Transition><NoncurrentVersionTransition><NoncurrentDays>3</NoncurrentDays>\
             <NewerNoncurrentVersions>2</NewerNoncurrentVersions><StorageClass>COLD</StorageClass></NoncurrentVersionTransition>",
        ];
        for filter in filters {
            for action in actions {
                let rule = format!("<Rule><ID>a</ID>{filter}<Status>Disabled</Status>{action}</Rule>");
                let rules = read(&rule).unwrap();
                assert_eq!(Lifecycle::of_text(&rules.text()).as_ref(), Ok(&rules));
                let written = String::from_utf8(write_lifecycle(&rules).into_bytes()).unwrap();
                assert!(written.contains(&rule), "{rule} became {written}");
            }
        }
    }

    #[test]
    fn a_filter_with_text_is_not_taken_for_an_empty_one() {
        let with = |inner: &str| read(&rule(&format!("<Filter>{inner}</Filter>{EXPIRES}")));
        assert_eq!(with("logs/"), Err(Code::MalformedXML));
        assert_eq!(with("<Prefix/>logs/"), Err(Code::MalformedXML));
        assert!(with("\n  ").is_ok());
    }

    #[test]
    fn errors_are_those_of_s3() {
        let in_all = |inner: &str| rule(&format!("<Filter/>{inner}"));
        let date = |date: &str| in_all(&format!("<Expiration><Date>{date}</Date></Expiration>"));
        let tagged = "<Filter><Tag><Key>a</Key><Value>1</Value></Tag></Filter>";
        let abort = |days| {
            format!(
                "<AbortIncompleteMultipartUpload><DaysAfterInitiation>{days}</DaysAfterInitiation>\
                 </AbortIncompleteMultipartUpload>"
            )
        };
        let long_id = in_all(EXPIRES).replace("<ID>a", &format!("<ID>{}", "a".repeat(256)));
        for action in [
            "Expiration",
            "NoncurrentVersionExpiration",
            "AbortIncompleteMultipartUpload",
            "Transition",
            "NoncurrentVersionTransition",
        ] {
            // Also beside another action.
            for empty in [format!("<{action}/>"), format!("{}<{action}> </{action}>", abort(1))] {
                assert_eq!(read(&in_all(&empty)), Err(Code::MalformedXML), "{empty}");
            }
        }
        for (rules, expected) in [
            (String::new(), Code::MalformedXML),
            (rule(EXPIRES), Code::MalformedXML),
            (in_all(""), Code::InvalidRequest),
            (in_all("<Expiration><Days>0</Days></Expiration>"), Code::InvalidArgument),
            (in_all("<Expiration><Days>-1</Days></Expiration>"), Code::MalformedXML),
            (in_all("<Expiration><Days>1</Days><Date>2030-01-01</Date></Expiration>"), Code::MalformedXML),
            (date("2030-01-01T01:00:00Z"), Code::InvalidArgument),
            (date("tomorrow"), Code::MalformedXML),
            (in_all("<Expiration><Days>1</Days><Days>2</Days></Expiration>"), Code::MalformedXML),
            (rule(&format!("<Filter><Prefix>a</Prefix><Prefix/></Filter>{EXPIRES}")), Code::MalformedXML),
            (in_all(EXPIRES).repeat(2), Code::InvalidArgument),
            (long_id, Code::InvalidArgument),
            (in_all(EXPIRES).replace("Enabled", "enabled"), Code::MalformedXML),
            (in_all("<Transition><Days>1</Days></Transition>"), Code::MalformedXML),
            (in_all("<Transition><StorageClass>A</StorageClass></Transition>"), Code::MalformedXML),
            (
                in_all(
                    "<Transition><Days>1</Days><Date>2030-01-01</Date><StorageClass>A</StorageClass></Transition>",
                ),
                Code::MalformedXML,
            ),
            (
                in_all(&"<Transition><Days>1</Days><StorageClass>A</StorageClass></Transition>".repeat(2)),
                Code::InvalidRequest,
            ),
            (in_all(&abort(0)), Code::InvalidArgument),
            (rule(&format!("{tagged}{}", abort(1))), Code::InvalidRequest),
            (rule(&format!("<Prefix>a</Prefix><Filter/>{EXPIRES}")), Code::MalformedXML),
            (rule(&format!("<Filter><And><Prefix>a</Prefix></And></Filter>{EXPIRES}")), Code::MalformedXML),
            (
                in_all(
                    "<NoncurrentVersionExpiration><NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
                ),
                Code::MalformedXML,
            ),
        ] {
            assert_eq!(read(&rules), Err(expected), "{rules}");
        }
        let expiration = read(&date("2030-01-01")).unwrap().rules[0].expiration;
        assert_eq!(expiration.unwrap().date, Some(1_893_456_000_000));
        let named = |id: &str| in_all(EXPIRES).replace("<ID>a</ID>", id);
        let rules = read(&(named("") + &named("<ID>rule-2</ID>") + &named(""))).unwrap().rules;
        let ids: Vec<_> = rules.iter().map(|rule| rule.id.as_str()).collect();
        assert_eq!(ids, ["rule-1", "rule-2", "rule-3"]);
    }
}
