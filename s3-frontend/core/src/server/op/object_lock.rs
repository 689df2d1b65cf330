//! Object lock: the configuration of a bucket, retention and legal hold of versions, and their headers.

use crate::protocol::date;
use crate::protocol::http::head::Head;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::lock_headers::{
    BUCKET_WITHOUT_LOCK, LEGAL_HOLD, MODE, UNTIL, hold_name, mode_name, mode_named,
};
use crate::protocol::s3::object_error::error_of_object;
use crate::protocol::s3::object_headers::bypasses_governance;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::call::{Call, NewValues};
use crate::server::op::read_event::ReadEvent;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{
    BucketLock, DefaultRetention, LockChange, ObjectInfo, ObjectLock, ReadKind, Retention, RetentionPeriod,
    SettingsChange,
};

/// AWS's limits for a default retention period.
const DAYS_MAX: u32 = 36_500;
const YEARS_MAX: u32 = 100;

/// Parses the retention and the legal hold of a new version from the request headers.
pub(crate) fn for_new_version(head: &Head, now_unix_ms: u64) -> S3Result<ObjectLock> {
    let retention = match (head.header(MODE), head.header(UNTIL)) {
        (None, None) => None,
        (Some(mode), Some(until)) => {
            let mode = mode_named(mode)
                .ok_or_else(|| S3Error::invalid_argument("Unknown wormMode directive.", MODE, mode))?;
            Some(Retention { mode, until_unix_ms: future(until, now_unix_ms)? })
        }
        (mode, _) => {
            let missing = if mode.is_some() { UNTIL } else { MODE };
            let message = format!("{UNTIL} and {MODE} must both be supplied");
            return Err(S3Error::invalid_argument(message, missing, ""));
        }
    };
    let legal_hold = match head.header(LEGAL_HOLD) {
        None => None,
        Some("ON") => Some(true),
        Some("OFF") => Some(false),
        Some(other) => {
            let message = "Legal Hold must be either of 'ON' or 'OFF'";
            return Err(S3Error::invalid_argument(message, LEGAL_HOLD, other));
        }
    };
    Ok(ObjectLock { retention, legal_hold })
}

pub(crate) async fn get_object_lock_configuration(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    let lock = bucket.info.settings.lock.as_ref().ok_or(Code::ObjectLockConfigurationNotFoundError)?;
    let mut xml = XmlWriter::with_root("ObjectLockConfiguration");
    xml.text("ObjectLockEnabled", "Enabled");
    if let Some(default) = lock.default {
        xml.open("Rule");
        xml.open("DefaultRetention");
        xml.text("Mode", mode_name(default.mode));
        match default.period {
            RetentionPeriod::Days(days) => xml.number("Days", u64::from(days)),
            RetentionPeriod::Years(years) => xml.number("Years", u64::from(years)),
        }
        xml.close("DefaultRetention");
        xml.close("Rule");
    }
    Ok(call.document(xml))
}

pub(crate) async fn put_object_lock_configuration(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> S3Result<Response> {
    let lock = read_configuration(&call.read_xml(body, SMALL_XML_BYTES_MAX).await?)?;
    call.change_settings(SettingsChange::Lock(lock)).await?;
    Ok(call.empty(200))
}

pub(crate) async fn get_object_retention(call: &Call<'_>) -> S3Result<Response> {
    let object = lockable_version(call).await?;
    let retention = object.lock.retention.ok_or(Code::NoSuchObjectLockConfiguration)?;
    ReadEvent::new(call, ReadKind::Retention, &object).send(call);
    let mut xml = XmlWriter::with_root("Retention");
    xml.text("Mode", mode_name(retention.mode));
    xml.text("RetainUntilDate", date::iso8601_millis(retention.until_unix_ms).as_str());
    Ok(call.document(xml))
}

pub(crate) async fn put_object_retention(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    let retention = read_retention(&document, call.env.unix_millis())?;
    let values = NewValues { retention, ..NewValues::default() };
    let bypasses_governance = bypasses_governance(call.head);
    set_lock(&call.with_values(&values), LockChange::Retention { retention, bypasses_governance }).await
}

pub(crate) async fn get_object_legal_hold(call: &Call<'_>) -> S3Result<Response> {
    let object = lockable_version(call).await?;
    let is_held = object.lock.legal_hold.ok_or(Code::NoSuchObjectLockConfiguration)?;
    ReadEvent::new(call, ReadKind::LegalHold, &object).send(call);
    let mut xml = XmlWriter::with_root("LegalHold");
    xml.text("Status", hold_name(is_held));
    Ok(call.document(xml))
}

pub(crate) async fn put_object_legal_hold(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let is_held = read_legal_hold(&call.read_xml(body, SMALL_XML_BYTES_MAX).await?)?;
    let values = NewValues { legal_hold: Some(is_held), ..NewValues::default() };
    set_lock(&call.with_values(&values), LockChange::LegalHold(is_held)).await
}

/// Returns the requested version. Fails if its bucket has no object lock.
async fn lockable_version(call: &Call<'_>) -> S3Result<ObjectInfo> {
    if call.allowed_bucket()?.info.settings.lock.is_none() {
        return Err(Code::InvalidRequest.with_message(BUCKET_WITHOUT_LOCK));
    }
    call.allowed_object().await
}

async fn set_lock(call: &Call<'_>, change: LockChange) -> S3Result<Response> {
    let call = &call.with_newest_caller()?;
    call.authorize().await?;
    // If the permission depends on the object, the change is applied to the version that was authorized.
    // Buckets with object lock are versioned, so the version id identifies that object even if the key is
    // overwritten meanwhile.
    let allowed = call.object_to_change().await?;
    let version = call.version()?.or(allowed.and_then(|object| object.version));
    let changed = call.allowed_store()?.set_lock(call.bucket(), call.key(), version, change).await;
    changed.map_err(|error| error_of_object(call.key(), version, error))?;
    Ok(call.empty(200))
}

pub(super) fn read_configuration(document: &[u8]) -> S3Result<BucketLock> {
    let mut is_enabled = false;
    let mut has_rule = false;
    let mut has_event_hold = false;
    let mut mode = None;
    let mut days = None;
    let mut years = None;
    // The name and the text of the element that specifies the period, for error messages.
    let mut given = ("", String::new());
    // Negative numbers become zero, so that they get the same error as a period of zero.
    let count = |text: &str| match text.trim().parse::<i64>() {
        Ok(count) => Ok(Some(u32::try_from(count.max(0)).unwrap_or(u32::MAX))),
        Err(_) => Err(MalformedXml),
    };
    reader::read(document, |path, text| {
        let Some(path) = path.strip_prefix("ObjectLockConfiguration") else { return Err(MalformedXml) };
        match path {
            "/ObjectLockEnabled" => is_enabled = text.trim() == "Enabled",
            "/Rule/DefaultRetention/Mode" if mode.is_none() => {
                mode = Some(mode_named(text.trim()).ok_or(MalformedXml)?)
            }
            "/Rule/DefaultRetention/Days" if days.is_none() => {
                (days, given) = (count(text)?, ("Days", text.trim().to_owned()))
            }
            "/Rule/DefaultRetention/Years" if years.is_none() => {
                (years, given) = (count(text)?, ("Years", text.trim().to_owned()));
            }
            "/Rule/DefaultRetention" => {}
            "/Rule" => has_rule = true,
            "" => {}
            path if path.starts_with("/Rule/DefaultRetention/DefaultEventHold") => has_event_hold = true,
            _ => return Err(MalformedXml),
        }
        Ok(())
    })?;
    let wrong = |message: &'static str| Err(S3Error::invalid_argument(message, given.0, &given.1));
    let period = match (days, years) {
        _ if has_event_hold => return Err(S3Error::not_implemented("DefaultEventHold")),
        _ if !is_enabled => return Err(S3Error::malformed_xml("ObjectLockEnabled must be Enabled")),
        _ if !has_rule => return Ok(BucketLock { default: None }),
        (Some(0), None) | (None, Some(0)) => {
            return wrong("Default retention period must be a positive integer value.");
        }
        (Some(days), None) if days <= DAYS_MAX => RetentionPeriod::Days(days),
        (None, Some(years)) if years <= YEARS_MAX => RetentionPeriod::Years(years),
        (Some(_), None) | (None, Some(_)) => return wrong("Default retention period too large."),
        _ => return Err(S3Error::malformed_xml("DefaultRetention needs either Days or Years")),
    };
    let mode = mode.ok_or_else(|| S3Error::malformed_xml("DefaultRetention needs a Mode"))?;
    Ok(BucketLock { default: Some(DefaultRetention { mode, period }) })
}

/// Parses a `Retention` document. Returns `None` if the document removes the retention.
pub(super) fn read_retention(document: &[u8], now_unix_ms: u64) -> S3Result<Option<Retention>> {
    let mut mode = None;
    let mut until = None;
    let mut has_event_hold = false;
    reader::read(document, |path, text| {
        match path {
            "Retention/Mode" if mode.is_none() => mode = Some(mode_named(text.trim()).ok_or(MalformedXml)?),
            "Retention/RetainUntilDate" if until.is_none() => until = Some(text.trim().to_owned()),
            "Retention" => {}
            path if path.starts_with("Retention/EventHold") => has_event_hold = true,
            _ => return Err(MalformedXml),
        }
        Ok(())
    })?;
    match (mode, until) {
        _ if has_event_hold => Err(S3Error::not_implemented("EventHold")),
        (None, None) => Ok(None),
        (Some(mode), Some(until)) => {
            Ok(Some(Retention { mode, until_unix_ms: future(&until, now_unix_ms)? }))
        }
        _ => Err(S3Error::malformed_xml("a Retention needs both Mode and RetainUntilDate, or neither")),
    }
}

pub(super) fn read_legal_hold(document: &[u8]) -> S3Result<bool> {
    let mut status = None;
    reader::read(document, |path, text| {
        match (path, text.trim()) {
            ("LegalHold/Status", _) if status.is_some() => return Err(MalformedXml),
            ("LegalHold/Status", "ON") => status = Some(true),
            ("LegalHold/Status", "OFF") => status = Some(false),
            ("LegalHold", _) => {}
            _ => return Err(MalformedXml),
        }
        Ok(())
    })?;
    status.ok_or_else(|| S3Error::malformed_xml("a LegalHold needs a Status"))
}

fn future(text: &str, now_unix_ms: u64) -> S3Result<u64> {
    let wrong = |message: &'static str| S3Error::invalid_argument(message, UNTIL, text);
    let unix_ms = date::parse_iso8601_millis(text.trim())
        .ok_or_else(|| wrong("The retain until date must be provided in ISO 8601 format"))?;
    let until_unix_ms = u64::try_from(unix_ms).unwrap_or(0);
    if until_unix_ms > now_unix_ms {
        Ok(until_unix_ms)
    } else {
        Err(wrong("The retain until date must be in the future!"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_engine::api::RetentionMode;

    const NOW: u64 = 1_700_000_000_000;

    fn head(lines: &str) -> Head {
        let mut head = Head::default();
        head.parse(format!("PUT /b/k HTTP/1.1\r\nHost: h\r\n{lines}\r\n").as_bytes()).unwrap();
        head
    }

    #[test]
    fn locks_of_new_versions_come_in_headers() {
        let until = Some(Retention { mode: RetentionMode::Governance, until_unix_ms: 1_900_000_000_000 });
        let both = format!("{MODE}: GOVERNANCE\r\n{UNTIL}: 2030-03-17T17:46:40Z\r\n");
        for (lines, expected) in [
            (String::new(), Ok(ObjectLock::default())),
            (both.clone(), Ok(ObjectLock { retention: until, legal_hold: None })),
            (format!("{LEGAL_HOLD}: ON\r\n"), Ok(ObjectLock { retention: None, legal_hold: Some(true) })),
            (format!("{LEGAL_HOLD}: abc\r\n"), Err(Code::InvalidArgument)),
            (format!("{MODE}: GOVERNANCE\r\n"), Err(Code::InvalidArgument)),
            (format!("{UNTIL}: 2030-03-17T17:46:40Z\r\n"), Err(Code::InvalidArgument)),
            (both.replace("GOVERNANCE", "governance"), Err(Code::InvalidArgument)),
            (both.replace("2030", "2020"), Err(Code::InvalidArgument)),
            (both.replace("2030-", ""), Err(Code::InvalidArgument)),
        ] {
            assert_eq!(for_new_version(&head(&lines), NOW).map_err(|error| error.code), expected, "{lines}");
        }
    }

    #[test]
    fn configurations_are_read_or_refused() {
        let default = |period| {
            Ok(BucketLock { default: Some(DefaultRetention { mode: RetentionMode::Compliance, period }) })
        };
        let rule = |inner: &str| {
            format!("<Rule><DefaultRetention><Mode>COMPLIANCE</Mode>{inner}</DefaultRetention></Rule>")
        };
        for (inner, expected) in [
            (String::new(), Ok(BucketLock::default())),
            (rule("<Days>3</Days>"), default(RetentionPeriod::Days(3))),
            (rule("<Years>100</Years>"), default(RetentionPeriod::Years(100))),
            (rule("<Years>101</Years>"), Err(Code::InvalidArgument)),
            (rule("<Days>0</Days>"), Err(Code::InvalidArgument)),
            (rule("<Days>-1</Days>"), Err(Code::InvalidArgument)),
            (rule("<Days>one</Days>"), Err(Code::MalformedXML)),
            (rule("<Days>1</Days><Years>1</Years>"), Err(Code::MalformedXML)),
            (rule(""), Err(Code::MalformedXML)),
            (rule("<Days>30</Days><Days>1</Days>"), Err(Code::MalformedXML)),
            (rule("<Years>7</Years><Years>1</Years>"), Err(Code::MalformedXML)),
            (rule("<Mode>GOVERNANCE</Mode><Days>1</Days>"), Err(Code::MalformedXML)),
            (
                rule("<DefaultEventHold><Days>1</Days></DefaultEventHold><Days>1</Days>"),
                Err(Code::NotImplemented),
            ),
            (rule("<Days>1</Days>").replace("COMPLIANCE", "abc"), Err(Code::MalformedXML)),
        ] {
            let document = format!(
                "<ObjectLockConfiguration xmlns='x'><ObjectLockEnabled>Enabled</ObjectLockEnabled>{inner}\
                 </ObjectLockConfiguration>"
            );
            let read = read_configuration(document.as_bytes()).map_err(|error| error.code);
            assert_eq!(read, expected, "{inner}");
            let disabled = document.replace(">Enabled<", ">Disabled<");
            assert!(read_configuration(disabled.as_bytes()).is_err());
        }
    }

    #[test]
    fn retention_and_legal_hold_are_read_or_refused() {
        let retention = |inner: &str| {
            read_retention(format!("<Retention>{inner}</Retention>").as_bytes(), NOW)
                .map_err(|error| error.code)
        };
        let until = Retention { mode: RetentionMode::Governance, until_unix_ms: 1_900_000_000_000 };
        let date = "<RetainUntilDate>2030-03-17T17:46:40.000Z</RetainUntilDate>";
        assert_eq!(retention(&format!("<Mode>GOVERNANCE</Mode>{date}")), Ok(Some(until)));
        assert_eq!(retention(""), Ok(None));
        assert_eq!(retention(date), Err(Code::MalformedXML));
        assert_eq!(retention("<EventHold>ON</EventHold>"), Err(Code::NotImplemented));
        assert_eq!(retention(&format!("<Mode>governance</Mode>{date}")), Err(Code::MalformedXML));
        for repeated in ["<Mode>COMPLIANCE</Mode>", date] {
            let inner = format!("{repeated}<Mode>GOVERNANCE</Mode>{date}");
            assert_eq!(retention(&inner), Err(Code::MalformedXML), "{inner}");
        }
        let hold = |text: &str| {
            read_legal_hold(format!("<LegalHold><Status>{text}</Status></LegalHold>").as_bytes()).ok()
        };
        assert_eq!([hold("ON"), hold("OFF"), hold("abc")], [Some(true), Some(false), None]);
        assert_eq!(hold("ON</Status><Status>OFF"), None);
    }
}
