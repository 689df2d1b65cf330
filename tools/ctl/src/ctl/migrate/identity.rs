//! Finds out which store the source of a migration is, whatever address or folders lead to the store.
//!
//! What must hold: admin requests are sent only to a server that is known to run MinIO or Buckets. On another
//! server, the path of the admin API is an object key in somebody's bucket.

use super::drive_reader::listed_time;
use super::source::Source;
use super::{Migration, TaskArgs, pauses};
use crate::ctl::CtlError;
use buckets_admin_api::{FalseETags, FormerServer, OWN_SOURCE_STATUS, SourceIdentity};
use buckets_client::{AdminClient, AdminClientError, S3Connection, S3Request, retry};
use buckets_client_protocol::{element, listing};
use buckets_minio_drives::Drives;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// What a server reveals about its identity to the keys that a migration has.
#[derive(Default)]
pub(super) struct ServerIdentity {
    deployment: Option<String>,
    /// The creation time of each bucket, by name.
    created: BTreeMap<String, String>,
    address: String,
    /// Whether the server is a MinIO that stores each object as a plain file.
    pub(super) is_in_fs_mode: bool,
    /// The ETags that may be false, if the server is known to check what it reads from its drives.
    pub(super) false_etags: Option<FalseETags>,
}

impl ServerIdentity {
    /// The identity of a server that does not answer.
    fn of_address(client: &AdminClient) -> ServerIdentity {
        ServerIdentity { address: normalized(&client.url()), ..ServerIdentity::default() }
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
        let buckets = listing::buckets(&listed.body).into_iter().flatten();
        identity.created = buckets.filter_map(|(name, created)| Some((name, created?))).collect();
        // An old MinIO adds `/RELEASE` to the header. A proxy may replace the header, but leaves the name of MinIO's owner.
        if matches!(
            listed.header("server").and_then(|name| name.split('/').next()),
            Some("MinIO" | "Buckets")
        ) || element(&listed.body, "DisplayName").is_some_and(|name| name == "minio")
        {
            let info = match client.send("GET", "/minio/admin/v3/info", &[], b"") {
                // Without its id, the source would get another record, which lacks what was removed here.
                Err(error) if error.is_temporary() => return Err(error),
                info => info.unwrap_or_default(),
            };
            let info: Value = serde_json::from_slice(&info).unwrap_or_default();
            identity.deployment =
                info["deploymentID"].as_str().filter(|id| !id.is_empty()).map(str::to_owned);
            let backend = &info["backend"]["backendType"];
            identity.is_in_fs_mode = *backend == "FS";
            // A MinIO's version is the time of its release. An old one gives each compressed object a false ETag.
            let version = info["servers"][0]["version"].as_str().unwrap_or_default();
            let is_old = ("2019".."2021-03").contains(&version);
            identity.false_etags = (*backend == "Erasure").then_some(if is_old {
                FalseETags::All
            } else {
                FalseETags::Explained
            });
        }
        Ok(identity)
    }

    /// Returns whether `other` is known to be the same store.
    fn is_same(&self, other: &ServerIdentity) -> bool {
        let mut buckets = self.created.keys().map(String::as_str).chain([""]);
        buckets.any(|bucket| self.of_bucket(bucket).is_same(&other.of_bucket(bucket)))
    }

    pub(super) fn of_bucket(&self, bucket: &str) -> SourceIdentity {
        SourceIdentity {
            deployment: self.deployment.clone(),
            bucket_created: self.created.get(bucket).cloned(),
            addresses: vec![self.address.clone()],
            false_etags: None,
        }
    }
}

/// Returns a URL as the deployment stores it.
fn normalized(url: &str) -> String {
    url.trim_end_matches('/').to_ascii_lowercase()
}

/// Returns the identity of a bucket on MinIO's drives, which matches the identity that the running MinIO reports.
pub(in crate::ctl) fn identity_of_drives(drives: &Drives, bucket: &str) -> SourceIdentity {
    SourceIdentity {
        deployment: Some(drives.deployment().to_owned()).filter(|id| !id.is_empty()),
        bucket_created: drives.created_unix_ns(bucket).map(listed_time),
        addresses: drives.roots().take(1).map(|root| root.display().to_string()).collect(),
        false_etags: None,
    }
}

impl Migration<'_> {
    /// Fails if the address of the source leads to the destination. A source that does not answer is no error
    /// here, because a live migration can be ended without its source.
    pub(super) fn refuse_own_address(&self) -> Result<(), CtlError> {
        let Source::Server(client) = self.source else { return Ok(()) };
        match ServerIdentity::fetch(client) {
            Ok(identity) => drop(self.server_identity.set(identity)),
            Err(AdminClientError::Refused { status: OWN_SOURCE_STATUS, .. }) => {
                return Err(leads_here(client));
            }
            Err(_) => {}
        }
        Ok(())
    }

    pub(super) fn server_identity(&self, client: &AdminClient) -> Result<&ServerIdentity, AdminClientError> {
        if let Some(identity) = self.server_identity.get() {
            return Ok(identity);
        }
        let identity = self.retry(|| ServerIdentity::fetch(client))?;
        Ok(self.server_identity.get_or_init(|| identity))
    }

    /// Returns the identity of the source of a bucket.
    pub(super) fn identity_of(&self, bucket: &str) -> Result<SourceIdentity, AdminClientError> {
        Ok(match self.source {
            Source::Server(client) => self.server_identity(client)?.of_bucket(bucket),
            Source::Drives(drives) => identity_of_drives(drives, bucket),
        })
    }

    /// Fails unless each `--source-address` of a run that begins live migrations leads to the source.
    pub(super) fn check_further_addresses(&self, args: &TaskArgs, ca: Option<&Path>) -> Result<(), CtlError> {
        let (Source::Server(first), Some(file), false) = (self.source, &args.source_credentials, args.finish)
        else {
            return Ok(());
        };
        for url in &args.source_address {
            let source = args.open_server(url, file, ca)?.apart_from(self.destination)?;
            let client = source.server()?;
            let other = match ServerIdentity::fetch(client) {
                Err(AdminClientError::Refused { status: OWN_SOURCE_STATUS, .. }) => {
                    return Err(leads_here(client));
                }
                other => other?,
            };
            if !self.server_identity(first)?.is_same(&other) {
                return Err(CtlError::Other(format!(
                    "{url} is not known to lead to the same store as {}; check the address, and that the keys may list the buckets",
                    first.url()
                )));
            }
        }
        Ok(())
    }

    /// Returns the identity of a live migration's source with all its addresses. A run that names only one of the
    /// addresses in `from`, the running migration, keeps the others.
    pub(super) fn live_identity(
        &self,
        args: &TaskArgs,
        bucket: &str,
        from: Option<&FormerServer>,
    ) -> Result<SourceIdentity, AdminClientError> {
        let mut identity = SourceIdentity { false_etags: self.false_etags()?, ..self.identity_of(bucket)? };
        let known = from.map_or(&[][..], |from| &from.source.addresses[..]);
        let keeps_known = args.source_address.is_empty()
            && !args.replace_source
            && identity.addresses.iter().all(|address| known.contains(address));
        for address in if keeps_known { known } else { &args.source_address[..] } {
            let address = normalized(address);
            if !identity.addresses.contains(&address) {
                identity.addresses.push(address);
            }
        }
        Ok(identity)
    }

    /// Returns whether the command names the source of a bucket's running live migration. If the source does not
    /// answer, its address decides.
    pub(super) fn is_source(&self, args: &TaskArgs, bucket: &str, from: &FormerServer) -> bool {
        let Source::Server(client) = self.source else { return false };
        let by_address = ServerIdentity::of_address(client);
        let named = self.server_identity.get().unwrap_or(&by_address).of_bucket(bucket);
        let is_replaced = args.replace_source && args.bucket.iter().any(|name| name == bucket);
        !from.location.is_on_volume() && (named.is_same(&from.source) || is_replaced)
    }
}

fn leads_here(client: &AdminClient) -> CtlError {
    CtlError::Other(format!(
        "{} leads to this deployment itself; name an address that still leads to the source",
        client.url()
    ))
}

impl Source {
    /// Makes each request to this source fail if the request reaches `destination`.
    pub(super) fn apart_from(self, destination: &AdminClient) -> Result<Source, AdminClientError> {
        let Source::Server(client) = self else { return Ok(self) };
        let is_busy = |error: &AdminClientError| {
            matches!(error, AdminClientError::Refused { .. }) && error.is_temporary()
        };
        let id = retry(pauses(), is_busy, || destination.deployment_id())?;
        Ok(Source::Server(Box::new(client.for_migration_into(id))))
    }

    /// Returns the name under which the deployment keeps the notes about the users of this source.
    pub(super) fn store_name(&self) -> Result<String, AdminClientError> {
        let identity = match self {
            Source::Server(client) => ServerIdentity::fetch(client)?.of_bucket(""),
            Source::Drives(drives) => identity_of_drives(drives, ""),
        };
        Ok(identity.name().to_owned())
    }
}
