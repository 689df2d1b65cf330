//! Why a request has failed, and what a server says about it.

use buckets_admin_api::AdminError;
use std::io;

#[derive(Debug, thiserror::Error)]
pub enum AdminClientError {
    #[error("`{0}` is not an endpoint; write http://host:port or https://host:port")]
    Endpoint(String),
    #[error("{0}")]
    Ca(String),
    /// A request was not sent, because the server lacks what it needs.
    #[error("{0}")]
    Unsuitable(String),
    #[error(
        "no HTTPS connection to {authority}: {error}; {}",
        match error.to_string().contains("InvalidContentType") {
            true => "the server seems to speak HTTP there",
            false => "if its certificate is signed by a CA of your own, name that with --ca",
        }
    )]
    Tls { authority: String, error: io::Error },
    #[error(
        "cannot connect to {authority}: {error}{}",
        match error.kind() {
            io::ErrorKind::ConnectionRefused => "; is the server running, and is this its port?",
            _ => "",
        }
    )]
    Connect { authority: String, error: io::Error },
    #[error(
        "no response from {authority}: {error}{}",
        match error.kind() {
            io::ErrorKind::ConnectionReset => "; is this the port between nodes? That for S3 is usually 9000",
            _ => "",
        }
    )]
    Exchange { authority: String, error: io::Error },
    /// The answer is not HTTP, truncated, or not the expected JSON.
    #[error("the response of {authority} is not valid: {what}")]
    Answer { authority: String, what: String },
    #[error("{} ({status} {code} from {authority})", message.trim_end_matches('.'))]
    Refused { authority: String, status: u16, code: String, message: String },
}

impl AdminClientError {
    /// Whether the same request may succeed later. Nobody knows whether a write has taken effect.
    pub fn is_temporary(&self) -> bool {
        match self {
            AdminClientError::Refused { status, code, .. } => {
                matches!(*status, 409 | 429 | 500 | 502..) || code == "RequestTimeout"
            }
            _ => true,
        }
    }
}

/// Code and message of an S3 error in XML, which is the answer to a wrong signature. Missing elements get defaults.
pub(crate) fn s3_error(body: &[u8]) -> AdminError {
    let reason = match body {
        [] => "the server gave no reason",
        _ if body.starts_with(b"This port speaks HTTPS") => "this port speaks HTTPS: use an https:// URL",
        _ => "this is not the answer of an S3 server; check the address",
    };
    AdminError {
        code: element(body, "Code").unwrap_or_else(|| "UnknownError".to_owned()),
        message: element(body, "Message").unwrap_or_else(|| reason.to_owned()),
    }
}

/// The text of the first element with this name, which has no elements inside.
pub fn element(document: &[u8], name: &str) -> Option<String> {
    let text = String::from_utf8_lossy(document);
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once(&format!("</{name}>")).map(|(content, _)| content.to_owned())
}
