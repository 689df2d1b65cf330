//! Serves buckets as websites, on a separate address.
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/WebsiteEndpoints.html>
//!
//! What must hold: a website shows only what everybody may read. The signatures of requests are ignored, and
//! their query parameters are only passed on in redirects.

use super::Shared;
use super::admission::{LimitHolder, RequestPermit};
use super::call::{Call, CallState};
use super::compressed_pages::compress;
use super::logs::audit;
use super::logs::outcome::Outcome;
use super::op::bucket_cors::{add_cors_headers, add_vary, preflight};
use super::op::get_object::{get_object, head_object};
use super::plus_signs::with_spaces;
use super::response::{RequestContext, Response, ResponseBody, error_head};
use super::socket::connection_table::TrackedConnection;
use crate::protocol::http::head::{Head, Method};
use crate::protocol::http::response::reason;
use crate::protocol::http::target::Target;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::{Resource, check_key};
use crate::protocol::s3::object_headers::REDIRECT_LOCATION;
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::website::{Redirection, location};
use crate::protocol::s3::xml::writer::XmlWriter;

/// Serves a website request. Errors are returned as HTML pages.
pub(super) async fn serve<'a>(
    shared: &'a Shared,
    entry: &'a TrackedConnection,
    head: &Head,
    resource: Resource<'_>,
    context: &RequestContext<'_>,
) -> Outcome<'a> {
    let operation = match head.method() {
        Method::Get => Operation::GetObject,
        Method::Head => Operation::HeadObject,
        Method::Options => Operation::Preflight,
        _ => Operation::Unknown,
    };
    let mut permit = match RequestPermit::acquire(shared, entry, None, context.client) {
        Ok(permit) => permit,
        Err(error) => {
            let result = Ok(error_page(context, &error));
            return Outcome { operation, result, permit: None, sender: None };
        }
    };
    let target = Target::default();
    let state = CallState::default();
    let call = Call::new(shared, head, &target, operation, resource, context, &state);
    let mut result = answer(&call, &mut permit).await.map(|response| compress(shared, head, response));
    if head.header_bytes("origin").is_some() {
        add_cors_headers(shared, head, resource.bucket(), &mut result).await;
    } else {
        add_vary(shared, head, resource.bucket(), &mut result);
    }
    // Drop the permit after an error, as for any anonymous request. A connection with a permit cannot be
    // evicted, so the client could otherwise hold the connection with an unread body.
    let permit = result.is_ok().then_some(permit);
    let response = result.unwrap_or_else(|error| error_page(context, &error));
    let sender = Some(audit::Sender::new(None, None, call.notes));
    Outcome { operation, result: Ok(response), permit, sender }
}

async fn answer(call: &Call<'_>, permit: &mut RequestPermit<'_>) -> S3Result<Response> {
    if call.operation == Operation::Unknown {
        return Err(S3Error::from(Code::MethodNotAllowed).with_header("Allow", "GET, HEAD, OPTIONS"));
    }
    call.resource.check()?;
    let bucket = call.bucket_access(call.bucket()).await?;
    let Some(website) = &bucket.website else {
        return Err(Code::NoSuchWebsiteConfiguration.into());
    };
    permit.limit(LimitHolder::Bucket(call.bucket()), &bucket.limits)?;
    // Handle a preflight request before the routing rules, because browsers do not follow a redirect in
    // response to it.
    if call.operation == Operation::Preflight {
        return preflight(call).await;
    }

    let host = call.header("host").unwrap_or_default();
    let path = call.key();
    let target = String::from_utf8_lossy(call.head.target());
    let query = target.split_once('?').map_or("", |(_, query)| query);
    if let Some(redirection) = website.redirection(host, path, query, None) {
        return Ok(redirect(call, &redirection));
    }
    let is_folder = path.is_empty() || path.ends_with('/');
    let page = |path: &str| if is_folder { format!("{path}{}", website.index) } else { path.to_owned() };
    let mut error = match object(call, call.operation, call.head, &page(path)).await {
        Ok(response) => return Ok(response),
        Err(error) => error,
    };
    // Links that were made for AWS have a plus sign for a space.
    let raw_path = call.head.target().split(|byte| *byte == b'?').next().unwrap_or_default();
    if matches!(error.code, Code::NoSuchKey | Code::AccessDenied)
        && let Some(spaced) = with_spaces(raw_path)
    {
        let spaced = page(Resource::locate(call.options.bucket_of(call.head), spaced.path()).key());
        if let Ok(response) = Box::pin(object(call, call.operation, call.head, &spaced)).await {
            return Ok(response);
        }
    }
    if matches!(error.code, Code::NoSuchKey | Code::AccessDenied) && !is_folder {
        let index = format!("{path}/{}", website.index);
        if object(call, Operation::HeadObject, &for_other_page(call.head), &index).await.is_ok() {
            // Redirect to the path with a trailing slash, so that the page's relative links resolve inside
            // the folder.
            let location = location("", &format!("{path}/"));
            return Ok(redirect(call, &Redirection { status: 302, location }));
        }
    }
    if error.code == Code::NoSuchKey {
        error = call.may_know_keys().await.err().unwrap_or(error);
    }
    let status = error.code.status();
    if let Some(redirection) = website.redirection(host, path, query, Some(status)) {
        return Ok(redirect(call, &redirection));
    }
    if let Some(key) = website.error_page.as_ref()
        && (400..500).contains(&status)
    {
        match object(call, call.operation, &for_other_page(call.head), key).await {
            Ok(Response { head, body }) if head.status() == 200 => {
                return Ok(Response { head: head.with_status(status), body });
            }
            Ok(redirection) => return Ok(redirection),
            Err(_) => {}
        }
    }
    Err(error)
}

/// Builds the head for fetching an index or error page, with only the headers that policies check. Conditions
/// and ranges are left out, because they apply to the page that the client requested.
fn for_other_page(request: &Head) -> Head {
    let mut head = Head::default();
    for name in ["referer", "user-agent"] {
        if let Some(value) = request.header(name) {
            head.add_header(name, value);
        }
    }
    head
}

/// Responds with the object `key`, or with a redirect if the object has a website redirect location. `head`
/// supplies the conditions and the range.
async fn object(call: &Call<'_>, operation: Operation, head: &Head, key: &str) -> S3Result<Response> {
    check_key(key)?;
    let resource = Resource::Object { bucket: call.bucket(), key };
    let call = Call { operation, resource, caller: None, ..*call };
    call.authorize_head().await?;
    let call = Call { head, ..call };
    let response = match operation {
        Operation::HeadObject => head_object(&call).await?,
        _ => get_object(&call).await?,
    };
    match response.head.value(REDIRECT_LOCATION) {
        Some(location) => Ok(redirect(&call, &Redirection { status: 301, location: location.to_owned() })),
        None => Ok(response),
    }
}

fn redirect(call: &Call<'_>, redirection: &Redirection) -> Response {
    let mut head = call.start_response(redirection.status);
    head.header("Location", &redirection.location);
    Response { head, body: ResponseBody::Empty }
}

fn error_page(context: &RequestContext<'_>, error: &S3Error) -> Response {
    let head = error_head(context, error);
    let title = format!("{} {}", head.status(), reason(head.status()));
    let mut html = XmlWriter::part();
    html.open_with("html", &[("lang", "en")]);
    html.text("title", &title);
    html.text("h1", &title);
    html.text("p", &error.message);
    html.text("p", &format!("Code: {}. Request: {}.", error.code.name(), context.request_id));
    html.close("html");
    let mut body = b"<!DOCTYPE html>\n".to_vec();
    body.append(&mut html.into_bytes());
    Response::document(head, "text/html; charset=utf-8", body)
}
