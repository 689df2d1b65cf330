//! Server access logging: the destination of a bucket's request log, and the keys of the log objects.
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/API_LoggingEnabled.html>

use crate::protocol::date::iso8601_millis;
use crate::protocol::s3::error::{S3Error, S3Result};
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use serde::{Deserialize, Serialize};

/// Maximum length of the key prefix of log objects. It leaves room in the key for an account, a region, a
/// bucket, two dates and a random suffix.
const PREFIX_BYTES_MAX: usize = 768;

/// The access logging settings of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Logging {
    /// The bucket to which the log objects are written.
    pub(crate) target: String,
    pub(crate) prefix: String,
    /// The format of a log object's key after the prefix. `None` is equivalent to `Simple`.
    key_format: Option<KeyFormat>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum KeyFormat {
    /// The key contains the time at which the log object is written.
    Simple,
    /// The key contains folders for the account, region, bucket and day, followed by the timestamp of that
    /// day's start. The day is the day of the logged requests.
    EventTime,
    /// The key contains folders for the account, region, bucket and day, followed by a timestamp. The day and
    /// the timestamp show when the log object is written.
    DeliveryTime,
}

/// The values from which the key of a log object is built.
pub(crate) struct LogObject<'a> {
    pub(crate) account: &'a str,
    pub(crate) region: &'a str,
    pub(crate) bucket: &'a str,
    /// The day of the logged requests, in days since the Unix epoch.
    pub(crate) day: u64,
    /// When the log object is written, in Unix milliseconds.
    pub(crate) unix_ms: u64,
    /// A random number that makes the key of the log object unique.
    pub(crate) unique: u64,
}

impl Logging {
    /// Parses the body of PutBucketLogging. Returns `None` if it disables logging.
    pub(crate) fn from_xml(document: &[u8]) -> S3Result<Option<Logging>> {
        let mut logging = Logging::default();
        let mut is_enabled = false;
        let mut has_grants = false;
        reader::read(document, |path, text| {
            let Some(path) = path.strip_prefix("BucketLoggingStatus") else { return Err(MalformedXml) };
            let Some(path) = path.strip_prefix("/LoggingEnabled") else {
                return if path.is_empty() { Ok(()) } else { Err(MalformedXml) };
            };
            match path {
                "" => is_enabled = true,
                "/TargetBucket" => text.trim().clone_into(&mut logging.target),
                "/TargetPrefix" => text.clone_into(&mut logging.prefix),
                "/TargetObjectKeyFormat" => {}
                "/TargetObjectKeyFormat/SimplePrefix" => logging.key_format = Some(KeyFormat::Simple),
                "/TargetObjectKeyFormat/PartitionedPrefix" => {
                    logging.key_format.get_or_insert(KeyFormat::EventTime);
                }
                "/TargetObjectKeyFormat/PartitionedPrefix/PartitionDateSource" => {
                    logging.key_format = Some(match text.trim() {
                        "EventTime" => KeyFormat::EventTime,
                        "DeliveryTime" => KeyFormat::DeliveryTime,
                        _ => return Err(MalformedXml),
                    });
                }
                path if path.starts_with("/TargetGrants") => has_grants |= path != "/TargetGrants",
                _ => return Err(MalformedXml),
            }
            Ok(())
        })?;
        if is_enabled && logging.target.is_empty() {
            return Err(S3Error::malformed_xml("LoggingEnabled needs a TargetBucket"));
        }
        if has_grants {
            return Err(S3Error::not_implemented("TargetGrants; use the policy of the target bucket"));
        }
        if logging.prefix.len() > PREFIX_BYTES_MAX {
            let message = "The prefix is too long for the keys of log objects.";
            return Err(S3Error::invalid_argument(message, "TargetPrefix", &logging.prefix));
        }
        Ok(is_enabled.then_some(logging))
    }

    pub(crate) fn to_xml(logging: Option<&Logging>) -> XmlWriter {
        let mut xml = XmlWriter::with_root("BucketLoggingStatus");
        if let Some(Logging { target, prefix, key_format }) = logging {
            xml.open("LoggingEnabled");
            xml.text("TargetBucket", target);
            xml.text("TargetPrefix", prefix);
            if let Some(format) = key_format {
                xml.open("TargetObjectKeyFormat");
                let source = match format {
                    KeyFormat::Simple => None,
                    KeyFormat::EventTime => Some("EventTime"),
                    KeyFormat::DeliveryTime => Some("DeliveryTime"),
                };
                match source {
                    None => xml.text("SimplePrefix", ""),
                    Some(source) => {
                        xml.open("PartitionedPrefix");
                        xml.text("PartitionDateSource", source);
                        xml.close("PartitionedPrefix");
                    }
                }
                xml.close("TargetObjectKeyFormat");
            }
            xml.close("LoggingEnabled");
        }
        xml
    }

    pub(crate) fn key(&self, object: &LogObject<'_>) -> String {
        let LogObject { account, region, bucket, day, unix_ms, unique } = *object;
        let unix_ms = match self.key_format {
            Some(KeyFormat::EventTime) => day * 86_400_000,
            _ => unix_ms,
        };
        let date = iso8601_millis(unix_ms);
        let time = date.as_str()[..19].replace(['T', ':'], "-");
        let folders = match self.key_format {
            None | Some(KeyFormat::Simple) => String::new(),
            _ => format!("{account}/{region}/{bucket}/{}/", time[..10].replace('-', "/")),
        };
        format!("{}{folders}{time}-{unique:016X}", self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::s3::error::Code;

    fn read(text: &str) -> Result<Option<Logging>, Code> {
        let text = format!("<BucketLoggingStatus xmlns='x'>{text}</BucketLoggingStatus>");
        Logging::from_xml(text.as_bytes()).map_err(|error| error.code)
    }

    fn enabled(more: &str) -> String {
        format!(
            "<LoggingEnabled><TargetBucket>logs</TargetBucket><TargetPrefix>a/</TargetPrefix>{more}</LoggingEnabled>"
        )
    }

    #[test]
    fn objects_have_the_keys_of_s3() {
        let of_source = |source| {
            format!(
                "<TargetObjectKeyFormat><PartitionedPrefix>{source}</PartitionedPrefix></TargetObjectKeyFormat>"
            )
        };
        let source = |name| format!("<PartitionDateSource>{name}</PartitionDateSource>");
        let simple = "<TargetObjectKeyFormat><SimplePrefix/></TargetObjectKeyFormat>".to_owned();
        let folders = "a/000000000000/us-east-1/photos";
        for (format, key) in [
            (String::new(), "a/2026-12-22-09-05-07-00000000000000FF".to_owned()),
            (simple, "a/2026-12-22-09-05-07-00000000000000FF".to_owned()),
            (of_source(String::new()), format!("{folders}/2026/12/21/2026-12-21-00-00-00-00000000000000FF")),
            (
                of_source(source("EventTime")),
                format!("{folders}/2026/12/21/2026-12-21-00-00-00-00000000000000FF"),
            ),
            (
                of_source(source("DeliveryTime")),
                format!("{folders}/2026/12/22/2026-12-22-09-05-07-00000000000000FF"),
            ),
        ] {
            let logging = read(&enabled(&format)).unwrap().unwrap();
            let object = LogObject {
                account: "000000000000",
                region: "us-east-1",
                bucket: "photos",
                day: 20_808,
                unix_ms: 1_797_930_307_123,
                unique: 255,
            };
            assert_eq!(logging.key(&object), key);
            let again = Logging::from_xml(&Logging::to_xml(Some(&logging)).into_bytes());
            assert_eq!(again, Ok(Some(logging)));
        }
    }

    #[test]
    fn what_cannot_be_done_is_refused() {
        assert_eq!(read(""), Ok(None));
        assert_eq!(Logging::from_xml(&Logging::to_xml(None).into_bytes()), Ok(None));
        assert_eq!(read(&enabled("<TargetGrants/>")).map(|logging| logging.is_some()), Ok(true));
        let long = enabled("").replace("a/", &"a".repeat(1000));
        for (text, code) in [
            ("<LoggingEnabled/>", Code::MalformedXML),
            ("<Other/>", Code::MalformedXML),
            (&enabled("<Other/>"), Code::MalformedXML),
            (
                &enabled("<TargetGrants><Grant><Permission>READ</Permission></Grant></TargetGrants>"),
                Code::NotImplemented,
            ),
            (&long, Code::InvalidArgument),
        ] {
            assert_eq!(read(text), Err(code), "{text}");
        }
    }
}
