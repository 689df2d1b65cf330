//! Fixed limits that the protocol or safety requires. The limits that an operator may change are in the field
//! `limits` of [`crate::server::Options`].

/// Maximum size of a request line plus headers. It leaves ample room for a presigned URL with the largest
/// session token (8 KiB) and 2 KiB of metadata.
pub(crate) const HEAD_BYTES_MAX: usize = 32 << 10;
/// Maximum number of header lines in one request.
pub(crate) const HEADERS_MAX: usize = 128;
/// Maximum size of the list of signed header names: twice the size limit of user metadata.
pub(crate) const SIGNED_HEADERS_BYTES_MAX: usize = 4 << 10;
/// Maximum size of an object key, after percent-decoding.
pub const KEY_BYTES_MAX: usize = 1024;
/// Maximum length of a chunk's size line, including its extensions and signature.
pub(crate) const CHUNK_LINE_BYTES_MAX: usize = 1024;
/// Maximum total size of the trailer lines of a body.
pub(crate) const TRAILER_BYTES_MAX: usize = 4 << 10;
/// Maximum size of an object's user metadata. As in S3, both names and values count.
pub(crate) const USER_METADATA_BYTES_MAX: usize = 2 << 10;

/// Maximum size of the XML body of `CreateBucket` and of other small documents.
pub const SMALL_XML_BYTES_MAX: usize = 64 << 10;
/// Maximum size of the XML body of `PutBucketLifecycleConfiguration` and `PutBucketReplication`: enough for
/// 1,000 rules. It also limits the request body of `SelectObjectContent`.
pub const RULES_XML_BYTES_MAX: usize = 1 << 20;
/// Maximum size of the XML body of `DeleteObjects`: enough for 1,000 keys of 1,024 bytes, with room for
/// escaping.
pub(crate) const DELETE_XML_BYTES_MAX: usize = 4 << 20;
/// Maximum size of the XML body of `CompleteMultipartUpload`: enough for 10,000 parts with checksums.
pub(crate) const COMPLETE_XML_BYTES_MAX: usize = 6 << 20;
/// Maximum nesting depth of the elements in a request's XML.
pub(crate) const XML_DEPTH_MAX: usize = 8;
/// Maximum length of an XML element name, including its namespace prefix. The longest name in S3 has 48
/// bytes.
pub(crate) const XML_NAME_BYTES_MAX: usize = 128;
/// Maximum number of distinct names among the children of one XML element. The limit is low because each
/// child's name is looked up by linear search.
pub(crate) const XML_NAMES_MAX: usize = 32;
/// Maximum number of XML elements with the same name in one parent, in any document. The longest such list is
/// the parts of a multipart upload.
pub(crate) const XML_ELEMENTS_MAX: usize = PART_NUMBER_MAX as usize;
/// Maximum number of XML elements in a list within a setting, such as tags or the origins of a CORS rule.
pub(crate) const XML_LIST_ELEMENTS_MAX: usize = 2000;
/// Maximum number of rules in a bucket's lifecycle configuration, and also in its replication configuration.
pub(crate) const RULES_MAX: usize = 1000;
/// Maximum length of the text of one element in a request's XML: enough for a key in which every byte is a
/// character reference. The request of `SelectObjectContent` is exempt.
pub(crate) const XML_TEXT_BYTES_MAX: usize = 16 << 10;

/// Maximum number of keys in one `DeleteObjects` request.
pub(crate) const DELETE_KEYS_MAX: usize = 1000;
/// Maximum number of versions that one request with `x-minio-force-delete` removes. The request holds all
/// their keys in memory.
pub(crate) const FORCE_DELETE_VERSIONS_MAX: usize = 10_000;
/// Maximum number of entries on one page of a listing.
pub(crate) const LIST_KEYS_MAX: u32 = 1000;
/// The highest part number. Part numbers start at 1.
pub(crate) const PART_NUMBER_MAX: u16 = 10_000;
/// Maximum size of one uploaded or copied part: 5 GiB. As at AWS, `PutObject` and `CopyObject` have this limit
/// too, except in MinIO compatibility mode.
pub const PUT_BYTES_MAX: u64 = 5 << 30;

/// Maximum difference between a request's date and the server's clock.
pub const CLOCK_SKEW_SECONDS_MAX: i64 = 15 * 60;
/// Maximum validity of a SigV4 presigned URL: one week.
pub const PRESIGN_SECONDS_MAX: u64 = 7 * 24 * 3600;

const _: () = assert!(CHUNK_LINE_BYTES_MAX < HEAD_BYTES_MAX && TRAILER_BYTES_MAX < HEAD_BYTES_MAX);
const _: () = assert!(XML_TEXT_BYTES_MAX > KEY_BYTES_MAX * "&#x0000;".len());
const _: () = assert!(DELETE_XML_BYTES_MAX > DELETE_KEYS_MAX * KEY_BYTES_MAX);

/// Maximum number of callers (holders of an access key or session token) that one core caches.
pub(crate) const CALLERS_MAX: usize = 10_000;
/// Maximum total size, as text, of the policies of the callers that one core caches: enough for four users
/// with the longest policies. Once parsed, policies take up to 30 times as much memory.
pub(crate) const CALLER_POLICIES_BYTES_MAX: usize = 2 << 20;
/// Maximum total size of the buckets that one core caches: 1 KiB for each bucket, plus the text of its policy,
/// its access control list and the other documents that requests need.
pub(crate) const CACHED_BUCKETS_BYTES_MAX: usize = 8 << 20;
/// Maximum size of the body of PutBucketPolicy. S3's own limit is 20 KiB, not counting whitespace.
pub(crate) const BUCKET_POLICY_BYTES_MAX: usize = 64 << 10;
/// Maximum total size of the fields that precede the file in a POST upload form.
pub(crate) const FORM_FIELDS_BYTES_MAX: usize = 20 << 10;
/// Maximum length of the multipart boundary in a POST upload form. RFC 2046 allows 70 bytes. The cost of each
/// search for the boundary grows with its length.
pub(crate) const FORM_BOUNDARY_BYTES_MAX: usize = 256;
/// Number of bytes that are read at a time from a POST upload form.
pub(crate) const FORM_BUFFER_BYTES: usize = 64 << 10;

/// Maximum size of the body of an STS or IAM request, or of a catalog OAuth request. The limit is low because
/// the body is read before the client is authenticated.
pub const QUERY_BODY_BYTES_MAX: usize = 64 << 10;
/// Maximum number of STS or IAM request bodies that a core reads concurrently. Signed requests and unsigned
/// sign-in requests are counted separately.
pub const QUERY_BODIES_MAX: usize = 256;
/// Maximum total number of condition key values in a policy simulation. The limit is low because each
/// variable of each policy is looked up in the list of these values.
pub(crate) const SIMULATED_VALUES_MAX: usize = 100;
/// Maximum length of a condition key's name, or of its tag key, in a policy simulation. The name is copied
/// for each of the key's values.
pub(crate) const SIMULATED_KEY_BYTES_MAX: usize = 512;
/// Maximum size of a session token. Requests carry the token in a header or in a presigned URL.
pub const SESSION_TOKEN_BYTES_MAX: usize = 8 << 10;

const _: () =
    assert!(QUERY_BODY_BYTES_MAX <= SMALL_XML_BYTES_MAX && 2 * SESSION_TOKEN_BYTES_MAX < HEAD_BYTES_MAX);
