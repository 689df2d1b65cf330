//! Reads the quotas of MinIO buckets, which the S3 API does not expose.

use super::export::get;
use buckets_admin_api::Quota;
use buckets_client::{AdminClient, AdminClientError};
use buckets_s3_services::minio_format::buckets::parse_quota;

/// Fetches a bucket's quota from MinIO's admin API. Returns `None` if the bucket has no quota.
pub(super) fn fetch(client: &AdminClient, bucket: &str) -> Result<Option<Quota>, String> {
    match get(client, "/minio/admin/v3/get-bucket-quota", &[("bucket", bucket)]) {
        Ok(document) => parse_quota(&document),
        Err(AdminClientError::Refused { code, .. }) if code == "XMinioAdminNoSuchQuotaConfiguration" => {
            Ok(None)
        }
        Err(error) => Err(error.to_string()),
    }
}
