//! URLs that the server signs for its caller.

use serde::{Deserialize, Serialize};

/// GET: [`PresignedUrl`]. Parameters: `bucket`, `key`, `method` (default: GET), and `expires` in seconds
/// (default: 3600). Other parameters are added to the URL, unless their names begin with `X-Amz-`.
pub const PRESIGN_PATH: &str = "/buckets/admin/v1/presign";

/// A URL for one request, for clients that cannot sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresignedUrl {
    /// The presigned URL. Its host is the one to which the presign request was sent.
    pub url: String,
}
