//! The S3 error codes with their statuses and messages, and the XML of an error.

use crate::protocol::http::body::FramingError;
use crate::protocol::http::head::HeadError;
use crate::protocol::http::target::InvalidTarget;
use crate::protocol::limits::HEAD_BYTES_MAX;
use crate::protocol::s3::xml::reader::{MalformedXml, XmlError};
use crate::protocol::s3::xml::writer::XmlWriter;
use std::borrow::Cow;

macro_rules! codes {
    ($($code:ident $status:literal $message:literal)*) => {
        /// S3's error codes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code { $($code),* }

        impl Code {
            pub(crate) const ALL: &[Code] = &[$(Code::$code),*];

            pub fn name(self) -> &'static str {
                match match self { $(Code::$code => stringify!($code)),* } {
                    "KmsNotFoundException" => "KMS.NotFoundException",
                    name => name,
                }
            }
            pub fn status(self) -> u16 {
                match self { $(Code::$code => $status),* }
            }
            /// The default message.
            pub(crate) fn message(self) -> &'static str {
                match self { $(Code::$code => $message),* }
            }
        }

    };
}

codes! {
    AccessControlListNotSupported 400 "The bucket does not allow ACLs"
    AccessDenied 403 "Access Denied"
    AccessForbidden 403 "CORSResponse: CORS is not enabled for this bucket."
    AuthorizationHeaderMalformed 400 "The authorization header that you provided is not valid."
    AuthorizationQueryParametersError 400 "The authorization query parameters that you provided are not valid."
    BadDigest 400 "The Content-MD5 or checksum value that you specified did not match what the server received."
    BadRequest 400 "An error occurred when parsing the HTTP request."
    BucketAlreadyExists 409 "The requested bucket name is not available. The bucket namespace is shared by all users of the system. Please select a different name and try again."
    BucketAlreadyOwnedByYou 409 "Your previous request to create the named bucket succeeded and you already own it."
    BucketNotEmpty 409 "The bucket you tried to delete is not empty"
    EncryptionTypeMismatch 400 "The existing object is encrypted in another way, or with another key. Send the encryption headers that it was created with."
    EntityTooLarge 400 "Your proposed upload exceeds the maximum allowed object size."
    EntityTooSmall 400 "Your proposed upload is smaller than the minimum allowed size"
    ExpiredPosition 410 "The change feed no longer has all changes after this position. List the bucket again, and continue from position=end."
    ExpiredToken 400 "The provided token has expired."
    HttpVersionNotSupported 505 "The HTTP version specified is not supported."
    IdempotencyParameterMismatch 400 "Parameters on this idempotent request are inconsistent with parameters used in previous request(s)."
    IllegalVersioningConfigurationException 400 "The Versioning element must be specified"
    IncompleteBody 400 "You did not provide the number of bytes specified by the Content-Length HTTP header"
    InsufficientStorage 507 "The disks are full, or the space that is left is kept in case a node is lost. Delete objects or add disks; bucketsctl info shows the cause."
    InternalError 500 "We encountered an internal error. Please try again."
    InvalidAccessKeyId 403 "The AWS Access Key Id you provided does not exist in our records."
    InvalidArgument 400 "Invalid Argument"
    InvalidBucketAclWithObjectOwnership 400 "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting"
    InvalidBucketName 400 "The specified bucket is not valid."
    InvalidBucketState 409 "The request is not valid for the current state of the bucket."
    InvalidDigest 400 "The Content-MD5 you specified was invalid."
    InvalidEncryptionAlgorithmError 400 "The encryption request you specified is not valid. The valid value is AES256."
    InvalidLocationConstraint 400 "The specified location-constraint is not valid"
    InvalidObjectState 403 "The operation is not valid for the object's storage class"
    InvalidPart 400 "One or more of the specified parts could not be found.  The part may not have been uploaded, or the specified entity tag may not match the part's entity tag."
    InvalidPartNumber 416 "The requested partnumber is not satisfiable"
    InvalidPartOrder 400 "The list of parts was not in ascending order. Parts must be ordered by part number."
    InvalidPolicyDocument 400 "The content of the form does not meet the conditions specified in the policy document."
    InvalidRange 416 "The requested range is not satisfiable"
    InvalidRedirectLocation 400 "The website redirect location must have a prefix of 'http://' or 'https://' or '/'."
    InvalidRequest 400 "Invalid Request"
    InvalidStorageClass 400 "The storage class you specified is not valid"
    InvalidTag 400 "The tag provided was not a valid tag."
    InvalidTargetBucketForLogging 400 "The target bucket for logging does not exist or is not owned by you."
    InvalidToken 400 "The provided token is malformed or otherwise not valid."
    InvalidURI 400 "Couldn't parse the specified URI."
    InvalidWriteOffset 400 "The write offset value that you specified does not match the current object size."
    KmsNotFoundException 400 "The key does not exist"
    KeyTooLongError 400 "Your key is too long"
    MalformedACLError 400 "The ACL that you provided was not well formed or did not validate against our published schema."
    MalformedPOSTRequest 400 "The body of your POST request is not well-formed multipart/form-data."
    MalformedPolicy 400 "This policy contains invalid Json"
    MalformedTrailerError 400 "The request contained trailing data that was not well-formed or did not conform to our published schema."
    MalformedXML 400 "The XML you provided was not well-formed or did not validate against our published schema"
    MaxMessageLengthExceeded 400 "Your request was too big."
    MaxPostPreDataLengthExceededError 400 "Your POST request fields preceding the upload file were too large."
    MetadataTooLarge 400 "Your metadata headers exceed the maximum allowed metadata size"
    MethodNotAllowed 405 "The specified method is not allowed against this resource."
    MisdirectedRequest 421 "This address leads to the destination of the migration itself. Name an address that still leads to the source."
    MissingContentLength 411 "You must provide the Content-Length HTTP header."
    MissingRequestBodyError 400 "Request Body is empty"
    MissingSecurityHeader 400 "Your request was missing a required header"
    NoSuchAnnotation 404 "The specified annotation does not exist."
    NoSuchBucket 404 "The specified bucket does not exist"
    NoSuchBucketPolicy 404 "The bucket policy does not exist"
    NoSuchCORSConfiguration 404 "The CORS configuration does not exist"
    NoSuchConfiguration 404 "The specified configuration does not exist."
    NoSuchKey 404 "The specified key does not exist."
    NoSuchLifecycleConfiguration 404 "The lifecycle configuration does not exist"
    NoSuchObjectLockConfiguration 404 "The specified object does not have a ObjectLock configuration"
    NoSuchPublicAccessBlockConfiguration 404 "The public access block configuration was not found"
    NoSuchSnapshot 404 "The bucket has no snapshot with this version, and either no snapshot or several with this name."
    NoSuchTagSet 404 "The TagSet does not exist"
    NoSuchUpload 404 "The specified upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed."
    NoSuchVersion 404 "The specified version does not exist."
    NoSuchWebsiteConfiguration 404 "The specified bucket does not have a website configuration"
    NotImplemented 501 "A header you provided implies functionality that is not implemented"
    ObjectLockConfigurationNotFoundError 404 "Object Lock configuration does not exist for this bucket"
    OperationAborted 409 "A conflicting conditional operation is currently in progress against this resource. Please try again."
    OwnershipControlsNotFoundError 404 "The bucket ownership controls were not found"
    PreconditionFailed 412 "At least one of the pre-conditions you specified did not hold"
    QuotaExceeded 403 "The quota of the bucket is exceeded. Delete something, abort unfinished uploads, or ask an administrator for more."
    ReplicationConfigurationNotFoundError 404 "The replication configuration was not found"
    RequestHeaderSectionTooLarge 400 "Your request header section exceeds the maximum allowed size."
    RequestTimeTooSkewed 403 "The difference between the request time and the current time is too large."
    RequestTimeout 400 "Your socket connection to the server was not read from or written to within the timeout period. Idle connections will be closed."
    ServerSideEncryptionConfigurationNotFoundError 404 "The server side encryption configuration was not found"
    ServiceUnavailable 503 "Service is unable to handle request."
    SignatureDoesNotMatch 403 "The request signature we calculated does not match the signature you provided. Check your key and signing method."
    SlowDown 503 "Please reduce your request rate."
    TooManyBuckets 400 "You have attempted to create more buckets than allowed"
    TooManyParts 400 "You have attempted to add more parts than the maximum of 10000 that are allowed for this object. You can use the CopyObject operation to copy this object to another and then add more data to the newly copied object."
    UnexpectedContent 400 "This request does not support content"
    UnresolvableGrantByEmailAddress 400 "The email address that you provided does not match any account on record."
    XAmzContentSHA256Mismatch 400 "The provided 'x-amz-content-sha256' header does not match what was computed."
}

/// An error response. Its constructors are `#[cold]`, so that the compiler keeps them out of the hot path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Error {
    pub code: Code,
    pub message: Cow<'static, str>,
    /// Additional XML elements that S3 includes for some error codes (`<BucketName>`, `<Region>`).
    pub(crate) details: Vec<(&'static str, String)>,
    /// Additional response headers, such as the `Content-Range` of an unsatisfiable range.
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) cause: Option<Cause>,
}

/// Causes of errors for which MinIO returns a distinct code or message, whereas AWS uses the same code as for
/// other causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Locked,
    WrongChecksum,
    InvalidChecksum,
    NoParts,
    NotXml,
    CopiedDeleteMarker,
    CopiedRangeAfterEnd,
    /// The policies deny the request, and the error message explains why.
    Denied,
    /// Like `Denied`, but MinIO would allow the request. Clients that came from MinIO need the explanation.
    DeniedUnlikeMinio,
}

/// Name of the error detail that contains a more specific error code. S3 error documents carry that code,
/// while logs and metrics use the general `S3Error::code`.
pub(crate) const CLOSER_CODE: &str = "Code";

pub type S3Result<T> = Result<T, S3Error>;

impl From<Code> for S3Error {
    #[cold]
    fn from(code: Code) -> S3Error {
        S3Error {
            code,
            message: Cow::Borrowed(code.message()),
            details: Vec::new(),
            headers: Vec::new(),
            cause: None,
        }
    }
}

impl Code {
    /// Creates an error with a custom message.
    #[cold]
    pub fn with_message(self, message: impl Into<Cow<'static, str>>) -> S3Error {
        S3Error { message: message.into(), ..S3Error::from(self) }
    }
    /// Creates an error with an additional XML element.
    #[cold]
    pub(crate) fn with_detail(self, name: &'static str, value: impl Into<String>) -> S3Error {
        S3Error::from(self).with_detail(name, value)
    }
}

impl S3Error {
    /// Adds an element to the XML.
    #[cold]
    pub fn with_detail(mut self, name: &'static str, value: impl Into<String>) -> S3Error {
        self.details.push((name, value.into()));
        self
    }

    /// Adds a header to the response.
    #[cold]
    pub(crate) fn with_header(mut self, name: &'static str, value: impl Into<String>) -> S3Error {
        self.headers.push((name, value.into()));
        self
    }

    #[cold]
    pub(crate) fn caused_by(self, cause: Cause) -> S3Error {
        S3Error { cause: Some(cause), ..self }
    }

    pub(crate) fn detail(&self, name: &str) -> Option<&str> {
        self.details.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    /// `InvalidArgument` with the name and value of the argument, as in S3.
    #[cold]
    pub fn invalid_argument(message: impl Into<Cow<'static, str>>, name: &str, value: &str) -> S3Error {
        Code::InvalidArgument
            .with_message(message)
            .with_detail("ArgumentName", name)
            .with_detail("ArgumentValue", value)
    }

    /// Creates the error for an S3 feature that this server does not implement.
    #[cold]
    pub(crate) fn not_implemented(what: &str) -> S3Error {
        Code::NotImplemented.with_message(format!("{}: {what}", Code::NotImplemented.message()))
    }

    /// Creates the error for a request header that this server does not implement.
    pub fn unsupported_header(name: &str) -> S3Error {
        S3Error::not_implemented(name).with_detail("Header", name)
    }

    /// Creates the error for a request that the remote store behind a gateway bucket has rejected. The client
    /// receives the remote error code. Any status other than 403, 405, 409 and 411 becomes 400.
    #[cold]
    pub(crate) fn of_remote_store(status: u16, code: &str) -> S3Error {
        let general = match status {
            403 => Code::AccessDenied,
            405 => Code::MethodNotAllowed,
            409 => Code::OperationAborted,
            411 => Code::MissingContentLength,
            _ => Code::InvalidRequest,
        };
        let error = general
            .with_message(format!("The remote store of this bucket refuses the request (HTTP {status})."));
        if code.is_empty() { error } else { error.with_detail(CLOSER_CODE, code) }
    }

    pub(crate) fn code_for_client(&self) -> &str {
        self.detail(CLOSER_CODE).unwrap_or(self.code.name())
    }

    /// The XML document of the error.
    pub fn to_xml(&self, resource: &str, request_id: &str, host_id: &str) -> Vec<u8> {
        let mut xml = XmlWriter::document();
        xml.open("Error");
        xml.text("Code", self.code_for_client());
        xml.lossy_text("Message", &self.message);
        for (name, value) in self.details.iter().filter(|(name, _)| *name != CLOSER_CODE) {
            xml.lossy_text(name, value);
        }
        xml.lossy_text("Resource", resource);
        xml.text("RequestId", request_id);
        xml.text("HostId", host_id);
        xml.close("Error");
        xml.into_bytes()
    }
}

impl From<HeadError> for S3Error {
    fn from(error: HeadError) -> S3Error {
        match error {
            HeadError::Malformed | HeadError::Ambiguous | HeadError::Host | HeadError::Repeated => {
                Code::BadRequest.with_message(format!("{} ({error})", Code::BadRequest.message()))
            }
            HeadError::TooLarge => {
                Code::RequestHeaderSectionTooLarge.with_detail("MaxSizeAllowed", HEAD_BYTES_MAX.to_string())
            }
            HeadError::Version => Code::HttpVersionNotSupported.into(),
            HeadError::TransferCoding => S3Error::unsupported_header("Transfer-Encoding"),
        }
    }
}

impl From<InvalidTarget> for S3Error {
    fn from(_: InvalidTarget) -> S3Error {
        Code::InvalidURI.into()
    }
}

impl S3Error {
    /// Returns `MalformedXML` with S3's message, followed by what is wrong with the document.
    pub(crate) fn malformed_xml(why: impl std::fmt::Display) -> S3Error {
        Code::MalformedXML.with_message(format!("{}: {why}", Code::MalformedXML.message()))
    }
}

impl From<MalformedXml> for S3Error {
    fn from(_: MalformedXml) -> S3Error {
        Code::MalformedXML.into()
    }
}

impl From<XmlError> for S3Error {
    fn from(error: XmlError) -> S3Error {
        S3Error { cause: error.is_of_syntax().then_some(Cause::NotXml), ..S3Error::malformed_xml(error) }
    }
}

impl From<buckets_select::Error> for S3Error {
    fn from(error: buckets_select::Error) -> S3Error {
        Code::InvalidRequest.with_message(error.message).with_detail(CLOSER_CODE, error.code.name())
    }
}

impl From<FramingError> for S3Error {
    fn from(error: FramingError) -> S3Error {
        match error {
            FramingError::Malformed(_) => Code::InvalidRequest.with_message(error.to_string()),
            FramingError::Incomplete | FramingError::TooLong => Code::IncompleteBody.into(),
            FramingError::Signature => Code::SignatureDoesNotMatch.into(),
            FramingError::Trailer => Code::MalformedTrailerError.into(),
            FramingError::PayloadHash { announced, computed } => Code::XAmzContentSHA256Mismatch
                .with_detail("ClientComputedContentSHA256", announced)
                .with_detail("S3ComputedContentSHA256", computed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::http::response::STATUSES;

    #[test]
    fn every_code_has_a_status_of_an_error_and_a_message() {
        for code in Code::ALL {
            assert!((400..600).contains(&code.status()), "{code:?}");
            assert!(STATUSES.iter().any(|(status, _)| *status == code.status()), "{code:?}");
            assert!(!code.message().is_empty(), "{code:?}");
        }
    }

    #[test]
    fn an_error_is_a_document_with_its_resource_and_request_id() {
        let error = Code::NoSuchKey.with_detail("Key", "a<b");
        assert_eq!(
            String::from_utf8(error.to_xml("/bucket/a<b", "17", "host")).unwrap(),
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>NoSuchKey</Code><Message>The specified key does not \
             exist.</Message><Key>a&lt;b</Key><Resource>/bucket/a&lt;b</Resource><RequestId>17</RequestId>\
             <HostId>host</HostId></Error>"
        );
    }
}
