//! The quotas of MinIO's buckets, which S3's API does not show.

use super::export::get;
use buckets_admin_api::Quota;
use buckets_client::{AdminClient, AdminClientError};
use serde::Deserialize;

/// 0 is no limit. MinIO applies `size`, or else the older `quota`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    quota: u64,
    size: u64,
}

/// `None` if the bucket has no quota.
pub(super) fn fetch(client: &AdminClient, bucket: &str) -> Result<Option<Quota>, String> {
    match get(client, "/minio/admin/v3/get-bucket-quota", &[("bucket", bucket)]) {
        Ok(document) => parse(&document),
        Err(AdminClientError::Refused { code, .. }) if code == "XMinioAdminNoSuchQuotaConfiguration" => {
            Ok(None)
        }
        Err(error) => Err(error.to_string()),
    }
}

pub(super) fn parse(document: &[u8]) -> Result<Option<Quota>, String> {
    if document.is_empty() {
        return Ok(None);
    }
    let Document { quota, size } =
        serde_json::from_slice(document).map_err(|_| "its quota has an unknown format")?;
    let bytes = [size, quota].into_iter().find(|bytes| *bytes > 0);
    Ok(bytes.map(|bytes| Quota { bytes: Some(bytes), objects: None }))
}
