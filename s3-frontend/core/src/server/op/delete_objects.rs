//! DeleteObjects, which deletes up to 1,000 keys and returns a separate result for each.

use crate::protocol::http::conditions::unquoted;
use crate::protocol::limits::DELETE_XML_BYTES_MAX;
use crate::protocol::s3::boolean::parse_boolean;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::check_key;
use crate::protocol::s3::object_headers::bypasses_governance;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::authorize::Subject;
use crate::server::authorize::permissions::{self, Feature};
use crate::server::call::Call;
use crate::server::logs::requester::requester;
use crate::server::minio_errors;
use crate::server::op::write_condition;
use crate::server::repeated_removals::no_exact_key;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{Deleted, Deletion, ObjectError, VersionId, WriteCondition};
use buckets_engine::object::store::Store;
use serde_json::{Value, json};

pub(crate) async fn delete_objects(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let document = call.read_xml(body, DELETE_XML_BYTES_MAX).await?;
    let DeleteRequest { quiet, mut objects } =
        read_deletion(&document, async || call.env.yield_if_needed().await).await?;
    drop(document);

    let call = &call.with_newest_caller()?;
    // The bucket may have been deleted and its name reused while the body arrived. So the bucket is looked up
    // again, and the checks below apply to the bucket that is actually changed.
    let bucket = call.bucket_access(call.bucket()).await?;
    call.check_expected_owner("x-amz-expected-bucket-owner", &bucket)?;
    for object in objects.iter_mut().filter(|object| object.key.starts_with('/')) {
        let meant = call.meant_key(call.bucket(), &object.key).await?.into_owned();
        if meant != object.key && object.version.as_deref() == Some("null") {
            object.lacks_exact_key = true;
        } else {
            object.key = meant;
        }
    }
    let results = delete(call, &call.store.only(bucket.info.id), &objects).await;
    call.note_details(|| details(&objects, &results));

    let mut xml = XmlWriter::with_root("DeleteResult");
    // Errors are collected separately and written after all `Deleted` elements, as AWS documents it. Some
    // parsers refuse a list that is interrupted by other elements.
    let mut errors = XmlWriter::part();
    for (object, result) in objects.iter().zip(results) {
        match result {
            Ok(_) if quiet => {}
            Ok(deleted) => {
                xml.open("Deleted");
                xml.text("Key", &object.key);
                if let Some(version) = &object.version {
                    xml.text("VersionId", version);
                }
                if let Some(marker) = deleted.marker {
                    xml.boolean("DeleteMarker", true);
                    xml.text("DeleteMarkerVersionId", &marker.to_string());
                }
                xml.close("Deleted");
            }
            Err(error) => {
                let error = minio_errors::translate(call, error);
                errors.open("Error");
                errors.text("Key", &object.key);
                if let Some(version) = &object.version {
                    errors.text("VersionId", version);
                }
                errors.text("Code", error.code_for_client());
                errors.text("Message", &error.message);
                errors.close("Error");
            }
        }
    }
    xml.add(&errors);
    Ok(call.document(xml))
}

/// Returns the keys, versions and errors of the request, for the audit log and the access log.
fn details(objects: &[DeleteEntry], results: &[S3Result<Deleted>]) -> Value {
    let objects = objects.iter().zip(results).map(|(object, result)| {
        let mut entry = json!({ "key": object.key });
        if let Some(version) = &object.version {
            entry["version"] = json!(version);
        }
        if let Err(error) = result {
            entry["error"] = json!(error.code.name());
            entry["status"] = json!(error.code.status());
        }
        entry
    });
    json!({ "delete": objects.collect::<Vec<_>>() })
}

/// Deletes the objects whose entries are valid and authorized. Returns one result for each entry, in order.
async fn delete(call: &Call<'_>, store: &Store, objects: &[DeleteEntry]) -> Vec<S3Result<Deleted>> {
    let bypasses_governance = bypasses_governance(call.head);
    let deletion = |object: &DeleteEntry| Ok(Deletion { bypasses_governance, ..object.deletion()? });
    let mut read: Vec<S3Result<Deletion>> = objects.iter().map(deletion).collect();
    for (entry, object) in read.iter_mut().zip(objects) {
        if let Ok(deletion) = entry
            && let Err(denied) = check(call, deletion).await
        {
            *entry = Err(denied);
        }
        if entry.is_ok()
            && object.key.starts_with('/')
            && let Err(ambiguous) = Box::pin(check_spelling(call, object, objects)).await
        {
            *entry = Err(ambiguous);
        }
        call.env.yield_if_needed().await;
    }
    let deletions = read.iter().filter_map(|deletion| deletion.as_ref().ok().cloned()).collect();
    let deleted = store.delete_many(call.bucket(), deletions, requester(call)).await;
    let mut deleted = deleted.into_iter();
    let mut next = || deleted.next().unwrap_or_else(|| Err(ObjectError::Internal("not deleted".into())));
    read.into_iter().map(|deletion| deletion.and_then(|_| next().map_err(S3Error::from))).collect()
}

async fn check(call: &Call<'_>, deletion: &Deletion) -> S3Result<()> {
    let subject =
        Subject { bucket: call.bucket(), key: &deletion.key, version: deletion.version, is_new: false };
    let has = |feature: Feature| match feature {
        Feature::Version => deletion.version.is_some(),
        Feature::ContentCondition => deletion.condition != WriteCondition::Always,
        _ => feature.is_in(call),
    };
    for action in permissions::needed(call.operation, &has) {
        call.check(action, subject).await?;
    }
    Ok(())
}

/// Fails if the entry `object` of the request's `objects` could delete an object with another spelling of its key.
async fn check_spelling(call: &Call<'_>, object: &DeleteEntry, objects: &[DeleteEntry]) -> S3Result<()> {
    if object.lacks_exact_key {
        return Err(no_exact_key());
    }
    if object.version.is_some() {
        return Ok(());
    }
    let is_deleted = |key: &str| {
        let is_certain =
            |other: &DeleteEntry| other.version.is_none() && other.condition == WriteCondition::Always;
        objects.iter().any(|other| other.key == key && is_certain(other))
    };
    call.check_repeated_removal(&object.key, is_deleted).await
}

pub(super) struct DeleteRequest {
    quiet: bool,
    objects: Vec<DeleteEntry>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct DeleteEntry {
    key: String,
    version: Option<String>,
    condition: WriteCondition,
    /// Whether the entry names the version `null` of a key with extra slashes, and no object has that key.
    lacks_exact_key: bool,
}

impl DeleteEntry {
    fn deletion(&self) -> S3Result<Deletion> {
        check_key(&self.key)?;
        let version = self.version.as_deref().map(VersionId::parse);
        // An invalid version id is reported as a version that does not exist.
        let version = version.map(|version| version.ok_or(Code::NoSuchVersion)).transpose()?;
        Ok(Deletion {
            key: self.key.clone(),
            version,
            condition: self.condition.clone(),
            bypasses_governance: false,
        })
    }
}

pub(super) async fn read_deletion(document: &[u8], pause: impl AsyncFn()) -> S3Result<DeleteRequest> {
    let mut deletion = DeleteRequest { quiet: false, objects: Vec::new() };
    let mut object = DeleteEntry::default();
    let mut size = None;
    let mut modified_unix_s = None;
    let mut wrong = None;
    let visit = |path: &str, text: &str| {
        match path {
            "Delete/Quiet" if text.is_empty() => {}
            "Delete/Quiet" => deletion.quiet = parse_boolean(text).ok_or(MalformedXml)?,
            "Delete/Object/Key" if object.key.is_empty() => text.clone_into(&mut object.key),
            // Some clients send an empty `VersionId` to mean the current version.
            "Delete/Object/VersionId" if text.is_empty() => {}
            "Delete/Object/VersionId" if object.version.is_none() => object.version = Some(text.to_owned()),
            "Delete/Object/ETag" if object.condition == WriteCondition::Always => {
                object.condition = WriteCondition::IfMatch(unquoted(text).to_owned());
            }
            "Delete/Object/Size" if size.is_none() => match write_condition::size("Size", text) {
                Ok(bytes) => size = Some(bytes),
                Err(error) => wrong = Some(error),
            },
            "Delete/Object/LastModifiedTime" if modified_unix_s.is_none() => {
                match write_condition::time("LastModifiedTime", text) {
                    Ok(time) => modified_unix_s = Some(time),
                    Err(error) => wrong = Some(error),
                }
            }
            "Delete/Object" if object.key.is_empty() => return Err(MalformedXml),
            "Delete/Object" => {
                let mut object = std::mem::take(&mut object);
                object.condition =
                    write_condition::with_details(object.condition, size.take(), modified_unix_s.take());
                deletion.objects.push(object);
            }
            "Delete" => {}
            // Unknown and repeated elements are refused, because they may be part of a key, a version or a
            // condition. Ignoring them could delete the wrong object.
            _ => return Err(MalformedXml),
        }
        Ok(())
    };
    reader::read_with_pauses(document, pause, visit).await?;
    match wrong {
        Some(error) => Err(error),
        None if deletion.objects.is_empty() => Err(Code::MalformedXML.into()),
        None => Ok(deletion),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::limits::DELETE_KEYS_MAX;
    use futures::FutureExt;

    fn read(text: &str) -> Result<(bool, Vec<DeleteEntry>), Code> {
        let read = read_deletion(text.as_bytes(), async || {}).now_or_never().unwrap();
        let deletion = read.map_err(|error| error.code)?;
        Ok((deletion.quiet, deletion.objects))
    }

    #[test]
    fn keys_versions_and_conditions_are_read() {
        let text = "<Delete xmlns='x'><Object><Key> a&amp;b </Key></Object><Object><Key>c</Key><VersionId>null</VersionId>\
            <ETag>\"e\"</ETag></Object><Quiet>true</Quiet></Delete>";
        let (quiet, objects) = read(text).unwrap();
        assert!(quiet);
        assert_eq!(objects[0], DeleteEntry { key: " a&b ".to_owned(), ..DeleteEntry::default() });
        assert_eq!(objects[1].version.as_deref(), Some("null"));
        assert_eq!(objects[1].condition, WriteCondition::IfMatch("e".to_owned()));
    }

    #[test]
    fn documents_that_delete_nothing_or_too_much_are_refused() {
        let object = "<Object><Key>k</Key></Object>";
        let many = |count: usize| format!("<Delete>{}</Delete>", object.repeat(count));
        assert!(read(&many(DELETE_KEYS_MAX)).is_ok());
        for (text, expected) in [
            (many(DELETE_KEYS_MAX + 1), Code::MalformedXML),
            (many(0), Code::MalformedXML),
            ("<Delete><Object><VersionId>1</VersionId></Object></Delete>".to_owned(), Code::MalformedXML),
            ("<Remove><Object><Key>k</Key></Object></Remove>".to_owned(), Code::MalformedXML),
            (
                "<Delete><Object><Key>k</Key><Size>x</Size></Object></Delete>".to_owned(),
                Code::InvalidArgument,
            ),
        ] {
            assert_eq!(read(&text).err(), Some(expected), "{text}");
        }
        assert!(DeleteEntry { key: "k".repeat(1025), ..DeleteEntry::default() }.deletion().is_err());
        assert!(DeleteEntry { version: Some("v1".to_owned()), ..DeleteEntry::default() }.deletion().is_err());
    }

    #[test]
    fn no_version_or_condition_is_dropped() {
        for elements in [
            "<VersionID>1</VersionID>",
            "<Etag>e</Etag>",
            "<VersionId><Id>1</Id></VersionId>",
            "<VersionId>1</VersionId><VersionId>null</VersionId>",
            "<ETag>e</ETag><ETag>*</ETag>",
            "<Size>1</Size><Size>2</Size>",
            "</Object><VersionId>1</VersionId><Object><Key>other</Key>",
        ] {
            let text = format!("<Delete><Object><Key>k</Key>{elements}</Object></Delete>");
            assert_eq!(read(&text).err(), Some(Code::MalformedXML), "{elements}");
        }
    }

    #[test]
    fn markup_in_a_key_does_not_make_it_another_key() {
        for key in ["report<old/>.txt", "report<b>1</b>.txt", "a</Key><Key>b"] {
            let text = format!("<Delete><Object><Key>{key}</Key></Object></Delete>");
            assert_eq!(read(&text).err(), Some(Code::MalformedXML), "{key}");
        }
    }
}
