//! PostObject: an upload from a form in a web page. The request itself is not signed. Instead, the form
//! contains a signed policy.
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/RESTObjectPOST.html>

use crate::protocol::date;
use crate::protocol::http::head::Head;
use crate::protocol::http::target::{Slash, encode};
use crate::protocol::limits::{CLOCK_SKEW_SECONDS_MAX, FORM_FIELDS_BYTES_MAX};
use crate::protocol::s3::auth::signing::{SigningKey, is_same};
use crate::protocol::s3::auth::{SignatureScheme, version2};
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::check_key;
use crate::protocol::s3::post_policy::PostPolicy;
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::tags::{OBJECT_TAGS_MAX, Tags};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::protocol::s3::{object_headers, request_headers};
use crate::server::call::{Call, FormSender, SignatureInfo, SignaturePlace, new_version_header};
use crate::server::form::{Fields, Form};
use crate::server::op::as_caller::InnerRequest;
use crate::server::op::encryption;
use crate::server::op::put_object::{add_expiration_of_new, checksum_headers};
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{Created, PutOutcome};
use buckets_identity::Caller;
use std::rc::Rc;

/// Form fields that are treated as headers of the same name, in addition to `x-amz-*`, `x-minio-*` and
/// `x-tigris-*`.
const HEADER_FIELDS: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
];

pub(crate) async fn post_object(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let mut form = Form::new(body, call.header("content-type").unwrap_or_default())?;
    let Fields { mut fields, file_name } = form.fields().await?;
    // The URL determines the bucket, so any `bucket` field of the form is replaced.
    fields.retain(|(name, _)| name != "bucket");
    fields.push(("bucket".to_owned(), call.bucket().to_owned()));
    insert_file_name(&mut fields, &file_name)?;
    for (index, (name, value)) in fields.iter().enumerate() {
        if fields[..index].iter().any(|(earlier, _)| earlier == name) {
            return Err(S3Error::invalid_argument("Each field of a form may occur only once.", name, value));
        }
    }
    let field = |name: &str| fields.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
    let Some(key) = field("key").filter(|key| !key.is_empty()) else {
        let message = "Bucket POST must contain a field named 'key'.  If it is specified, please check the order of the fields.";
        return Err(S3Error::invalid_argument(message, "key", ""));
    };
    check_key(key)?;
    let caller = sender(call, &field)?;
    let key = call.meant_key(call.bucket(), key).await?.into_owned();
    call.notes.form.replace(Some(FormSender { caller: caller.clone(), key: key.clone() }));
    if let Some(policy) = field("policy") {
        let policy = PostPolicy::parse(policy)?;
        policy.check(&fields, call.context.unix_seconds())?;
        form.limit(policy.length);
    }
    // The use of the access key is recorded only after the policy check, so that expired forms do not count.
    if let Some(caller) = &caller {
        caller.last_use.note(call.context.unix_ms);
    }

    let mut head = headers(&fields)?;
    request_headers::ignore_blank(&mut head, call.options.is_as_minio());
    if call.options.is_as_minio() && head.header_bytes("content-type").is_none() {
        head.add_header("content-type", type_of_key(&key));
    }
    request_headers::check(&head, Operation::PostObject)?;
    let (scheme, age_ms) = match field("x-amz-signature") {
        Some(_) => (SignatureScheme::Version4, Some(signature_age_ms(&field, call.context.unix_seconds()))),
        None => (SignatureScheme::Version2, None),
    };
    let place = SignaturePlace::Form;
    let signature = caller.as_ref().map(|_| SignatureInfo { place, scheme, age_ms });
    // The object's URL is built from the outer request, because the form's fields contain no host.
    let slash = if call.options.is_as_minio() { Slash::Keep } else { Slash::Encode };
    let url = call.object_url(&key, slash);
    let store = async |put: &Call<'_>| {
        let stored = put.store_body(Created::Post, None, &mut form).await;
        let stored = stored.map_err(|error| form.failure.take().unwrap_or(error))?;
        let mut response = answer(put, &url, &key, &stored, &field);
        add_expiration_of_new(put, &mut response.head, &stored).await;
        Ok(response)
    };
    let signer = Call { caller, signature, ..*call };
    signer.as_caller().request(InnerRequest::put(call.bucket(), &key, None).with_head(&head), store).await
}

/// Returns the content type that the extension of `key` stands for, as MinIO does for a form without a type.
/// HTML and XML, which includes SVG, are not recognized. Browsers run the scripts in such files, and a policy
/// without the field `Content-Type` must not let strangers publish scripts.
fn type_of_key(key: &str) -> &'static str {
    let can_have_scripts =
        |name: &str| ["html", "/xml", "+xml", "/xsl"].iter().any(|end| name.ends_with(end));
    let guessed = mime_guess::from_path(key).first_raw();
    guessed.filter(|name| !can_have_scripts(name)).unwrap_or("application/octet-stream")
}

/// Replaces `${filename}` in all fields except the policy. The result must stay within the size limit for a
/// form, because short fields could repeat a long file name many times.
fn insert_file_name(fields: &mut [(String, String)], file_name: &str) -> S3Result<()> {
    const VARIABLE: &str = "${filename}";
    let mut bytes = 0;
    for (_, value) in fields.iter_mut().filter(|(name, _)| name != "policy") {
        bytes += value.len() + value.matches(VARIABLE).count() * file_name.len();
        if bytes > FORM_FIELDS_BYTES_MAX {
            return Err(Code::MaxPostPreDataLengthExceededError.into());
        }
        *value = value.replace(VARIABLE, file_name);
    }
    Ok(())
}

/// Verifies the signature of the form's policy, and returns the signer. Returns `None` for an unsigned form
/// without a policy.
fn sender<'f>(call: &Call<'_>, field: &impl Fn(&str) -> Option<&'f str>) -> S3Result<Option<Rc<Caller>>> {
    let missing = |name: &str| {
        S3Error::invalid_argument(format!("Bucket POST must contain a field named '{name}'."), name, "")
    };
    let required = |name: &str| field(name).ok_or_else(|| missing(name));
    let token = field("x-amz-security-token");
    let find = |access_key: &str| {
        let found = call.access.callers.find(access_key, token, call.context.unix_ms)?;
        call.options.minio.check_root_access(&found.0).map(|()| found)
    };
    if let Some(given) = field("x-amz-signature") {
        let credential = required("x-amz-credential")?;
        let parts: Vec<&str> = credential.rsplitn(5, '/').collect();
        let ["aws4_request", "s3", region, day, access_key] = parts[..] else {
            return Err(S3Error::invalid_argument("Invalid credential", "x-amz-credential", credential));
        };
        let (caller, secret_key) = find(access_key)?;
        let computed = SigningKey::derive(&secret_key, &format!("{day}/{region}/s3/aws4_request"))
            .sign(&[required("policy")?.as_bytes()]);
        return if is_same(&computed, given.as_bytes()) {
            Ok(Some(caller))
        } else {
            Err(Code::SignatureDoesNotMatch.into())
        };
    }
    let Some(access_key) = field("awsaccesskeyid") else {
        // A policy without a signature is refused, because it proves nothing.
        return if field("policy").is_some() { Err(missing("AWSAccessKeyId")) } else { Ok(None) };
    };
    let (caller, secret_key) = find(access_key)?;
    if version2::matches(&secret_key, required("policy")?.as_bytes(), required("signature")?) {
        Ok(Some(caller))
    } else {
        Err(Code::SignatureDoesNotMatch.into())
    }
}

/// Returns the age of a form's version 4 signature. The signature itself covers only the day. The time is in
/// `x-amz-date`, which a policy may leave unconstrained. So that time is only used if it falls on the signed
/// day, and otherwise the age counts from the start of the day.
fn signature_age_ms<'f>(field: &impl Fn(&str) -> Option<&'f str>, unix_seconds: i64) -> i64 {
    let signed = || {
        let day = field("x-amz-credential")?.rsplit('/').nth(3)?;
        let is_of_day = |time: &&str| time.split('T').next() == Some(day);
        let time = field("x-amz-date").filter(is_of_day).and_then(date::parse_amz_date);
        time.or_else(|| date::parse_amz_date(&format!("{day}T000000Z")))
    };
    match signed().map(|signed| unix_seconds.saturating_sub(signed)) {
        Some(age) if age >= -CLOCK_SKEW_SECONDS_MAX => age.saturating_mul(1000),
        // A signature with an invalid or future date counts as infinitely old. Otherwise signing with a
        // future date would evade any limit on the age.
        _ => i64::MAX,
    }
}

/// Converts the fields of a form into the headers of an equivalent PutObject.
fn headers(fields: &[(String, String)]) -> S3Result<Head> {
    let mut head = Head::default();
    // Fields named `x-ignore-*` are skipped: web pages may use them freely.
    for (name, value) in fields.iter().filter(|(name, _)| !name.starts_with("x-ignore-")) {
        if value.bytes().any(|byte| byte.is_ascii_control()) && name != "tagging" {
            return Err(S3Error::invalid_argument("The field cannot be a header", name, value));
        }
        // The field name must be a valid header name, because it would be sent as a header in every response
        // for the object.
        let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.starts_with("x-amz-") && !name.bytes().all(is_of_name) {
            return Err(S3Error::invalid_argument(
                "The field cannot be a header",
                "name",
                &name.escape_debug().to_string(),
            ));
        }
        match name.as_str() {
            "acl" => head.add_header("x-amz-acl", value),
            "tagging" => {
                let tags = Tags::from_xml(value.as_bytes(), OBJECT_TAGS_MAX)?.to_stored();
                head.add_header("x-amz-tagging", &tags.unwrap_or_default());
            }
            "x-amz-signature" | "x-amz-credential" | "x-amz-algorithm" | "x-amz-date" => {}
            name if HEADER_FIELDS.contains(&name)
                || name.starts_with("x-amz-")
                || name.starts_with("x-minio-")
                || name.starts_with(request_headers::TIGRIS_PREFIX) =>
            {
                head.add_header(name, value)
            }
            _ => {}
        }
    }
    head.count_as_sent();
    object_headers::refuse_write_offset(&head)?;
    Ok(head)
}

/// Builds the response that the form requests with `success_action_redirect` or `success_action_status`.
fn answer<'f>(
    call: &Call<'_>,
    location: &str,
    key: &str,
    stored: &PutOutcome,
    field: &impl Fn(&str) -> Option<&'f str>,
) -> Response {
    let bucket = call.bucket();
    let redirect = field("success_action_redirect").or_else(|| field("redirect"));
    let redirect = redirect.filter(|url| url.starts_with("http://") || url.starts_with("https://"));
    let mut response = match (redirect, field("success_action_status")) {
        (Some(url), _) => {
            let separator = if url.contains('?') { '&' } else { '?' };
            let mut response = call.empty(303);
            let url = format!(
                "{url}{separator}bucket={}&key={}&etag=%22{}%22",
                encode(bucket, Slash::Encode),
                encode(key, Slash::Encode),
                encode(&stored.etag, Slash::Encode)
            );
            response.head.header("Location", &url);
            response
        }
        (None, Some("201")) => {
            // The `PostResponse` document has no XML namespace.
            let mut xml = XmlWriter::document();
            xml.open("PostResponse");
            xml.text("Location", location);
            xml.text("Bucket", bucket);
            xml.text("Key", key);
            xml.etag(&stored.etag);
            xml.close("PostResponse");
            let mut head = call.start_response(201);
            head.header("Location", location);
            call.document_with(head, xml)
        }
        (None, status) => {
            let mut response = call.empty(if status == Some("200") { 200 } else { 204 });
            response.head.header("Location", location);
            response
        }
    };
    response.head.etag(&stored.etag);
    new_version_header(&mut response.head, stored.version);
    encryption::add_headers(&mut response.head, stored.encryption.as_ref());
    checksum_headers(&mut response.head, stored.checksum.as_ref(), 0);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_can_name_the_file() {
        let inserted = |value: &str, file_name: &str| {
            let mut fields = ["key", "policy"].map(|name| (name.to_owned(), value.to_owned()));
            insert_file_name(&mut fields, file_name).map_err(|error| error.code)?;
            Ok(fields.map(|(_, value)| value))
        };
        assert_eq!(inserted("a/${filename}", "b"), Ok(["a/b", "a/${filename}"].map(String::from)));
        assert_eq!(inserted("a/${filename}", ""), Ok(["a/", "a/${filename}"].map(String::from)));
        let longer = inserted(&"${filename}".repeat(250), &"b".repeat(4000));
        assert_eq!(longer, Err(Code::MaxPostPreDataLengthExceededError));
    }

    #[test]
    fn forms_cannot_append() {
        let fields = [("x-amz-write-offset-bytes".to_owned(), "5".to_owned())];
        assert_eq!(headers(&fields).map(drop).map_err(|error| error.code), Err(Code::NotImplemented));
    }

    #[test]
    fn only_ignored_fields_may_have_several_lines() {
        let read = |name: &str| headers(&[(name.to_owned(), "two\r\nlines".to_owned())]);
        assert!(read("x-ignore-comment").is_ok());
        for name in ["x-amz-meta-comment", "success_action_redirect"] {
            assert_eq!(read(name).map(drop).map_err(|error| error.code), Err(Code::InvalidArgument));
        }
    }

    #[test]
    fn a_form_is_as_old_as_its_signature() {
        // An hour after the beginning of 24 May 2013.
        const NOW: i64 = 1_369_357_200;
        for (day, time, expected) in [
            ("20130524", "20130524T005000Z", 600_000),
            ("20130524", "", 3_600_000),
            ("20130524", "20130525T005000Z", 3_600_000),
            ("20130523", "20130524T005000Z", 90_000_000),
            ("20130526", "", i64::MAX),
            ("today", "", i64::MAX),
            // Otherwise whoever has the form could choose any time.
            ("", "20130524T005000Z", i64::MAX),
        ] {
            let credential = format!("key/{day}/us-east-1/s3/aws4_request");
            let field = |name: &str| match name {
                "x-amz-credential" => Some(credential.as_str()),
                _ => Some(time),
            };
            assert_eq!(signature_age_ms(&field, NOW), expected, "{day} {time}");
        }
    }
}
