//! Finds out which store the source of a migration is, whatever address or folders lead to the store.
//!
//! What must hold: admin requests are sent only to a server that is known to run MinIO or Buckets. On another
//! server, the path of the admin API is an object key in somebody's bucket.

use super::drive_reader::listed_time;
use super::source::Source;
use buckets_admin_api::{OWN_SOURCE_STATUS, SourceIdentity};
use buckets_client::{AdminClient, AdminClientError, S3Connection, S3Request, element};
use buckets_minio_drives::Drives;
use serde_json::Value;
use std::collections::BTreeMap;

/// What a server reveals about its identity to the keys that a migration has.
#[derive(Default)]
pub(super) struct ServerIdentity {
    deployment: Option<String>,
    /// The creation time of each bucket, by name.
    created: BTreeMap<String, String>,
    address: String,
}

impl ServerIdentity {
    /// The identity of a server that does not answer.
    pub(super) fn of_address(client: &AdminClient) -> ServerIdentity {
        ServerIdentity { address: client.url().to_ascii_lowercase(), ..ServerIdentity::default() }
    }

    /// Asks a server. What the keys may not read stays unknown.
    pub(super) fn fetch(client: &AdminClient) -> Result<ServerIdentity, AdminClientError> {
        let mut identity = ServerIdentity::of_address(client);
        let list = S3Request { method: "GET", path: "/", ..S3Request::default() };
        let listed = match S3Connection::new(client).exchange(&list) {
            Err(error @ AdminClientError::Refused { status, .. })
                if status == OWN_SOURCE_STATUS || error.is_temporary() =>
            {
                return Err(error);
            }
            Err(AdminClientError::Refused { .. }) => return Ok(identity),
            listed => listed?,
        };
        let text = String::from_utf8_lossy(&listed.body);
        let created =
            |entry: &str| element(entry.as_bytes(), "Name").zip(element(entry.as_bytes(), "CreationDate"));
        identity.created = text.split("<Bucket>").skip(1).filter_map(created).collect();
        // A proxy may replace the header, but leaves the name of MinIO's owner.
        if matches!(listed.header("server"), Some("MinIO" | "Buckets"))
            || element(&listed.body, "DisplayName").is_some_and(|name| name == "minio")
        {
            let info = client.send("GET", "/minio/admin/v3/info", &[], b"").unwrap_or_default();
            let info: Value = serde_json::from_slice(&info).unwrap_or_default();
            identity.deployment =
                info["deploymentID"].as_str().filter(|id| !id.is_empty()).map(str::to_owned);
        }
        Ok(identity)
    }

    pub(super) fn of_bucket(&self, bucket: &str) -> SourceIdentity {
        SourceIdentity {
            deployment: self.deployment.clone(),
            bucket_created: self.created.get(bucket).cloned(),
            addresses: vec![self.address.clone()],
        }
    }
}

/// Returns the identity of a bucket on MinIO's drives, which matches the identity that the running MinIO reports.
pub(in crate::ctl) fn identity_of_drives(drives: &Drives, bucket: &str) -> SourceIdentity {
    SourceIdentity {
        deployment: Some(drives.deployment().to_owned()).filter(|id| !id.is_empty()),
        bucket_created: drives.created_unix_ns(bucket).map(listed_time),
        addresses: drives.roots().take(1).map(|root| root.display().to_string()).collect(),
    }
}

impl Source {
    /// Returns the name under which the deployment keeps the notes about the users of this source.
    pub(super) fn store_name(&self) -> Result<String, AdminClientError> {
        let identity = match self {
            Source::Server(client) => ServerIdentity::fetch(client)?.of_bucket(""),
            Source::Drives(drives) => identity_of_drives(drives, ""),
        };
        Ok(identity.name().to_owned())
    }
}
