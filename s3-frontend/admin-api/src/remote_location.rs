//! The location of a remote store and the credentials for it. The two types are stored as JSON: see
//! `docs/formats.md`.

use crate::migration_records::SourceIdentity;
use buckets_text::HttpUrl;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The API of a remote store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum RemoteService {
    #[default]
    S3,
    Azure,
    Gcs,
    /// MinIO's files in the node's folders. Only a migration reads them, and requests cannot specify this
    /// service.
    Volume,
}

/// A bucket or container of another store, or a folder of it. It has no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct RemoteLocation {
    pub service: RemoteService,
    /// The URL of the store. `None` selects the service's public cloud.
    pub endpoint: Option<String>,
    /// The S3 region. `None` means `us-east-1`.
    pub region: Option<String>,
    /// The storage account of Azure.
    pub account: Option<String>,
    pub bucket: String,
    /// The prefix of all keys in the remote bucket. It is empty, or ends with a slash.
    #[serde(default)]
    pub prefix: String,
    /// The storage class or access tier that new objects get in the remote store.
    pub storage_class: Option<String>,
}

/// The stored address of the source of a live migration. Other readers take it for a [`RemoteLocation`].
#[derive(Default, Serialize, Deserialize)]
struct SourceAddress {
    #[serde(flatten)]
    location: RemoteLocation,
    #[serde(default)]
    source: SourceIdentity,
}

/// The credentials for a remote store.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum RemoteKeys {
    /// Requests are not signed.
    #[default]
    Anonymous,
    /// Each node finds its credentials as the cloud provider's own tools do: in environment variables, in
    /// files, or from the machine's role.
    Environment,
    /// An S3 access key and its secret key.
    AccessKey { access_key: String, secret_key: String },
    /// The key of an Azure storage account.
    AccountKey { key: String },
    /// Azure: a shared access signature.
    Sas { token: String },
    /// The credentials of an Azure service principal.
    ServicePrincipal { tenant_id: String, client_id: String, client_secret: String },
    /// Google: the text of a key file.
    ServiceAccount { json: String },
}

/// The maximum length of a bucket name in any of S3, Azure and Google Cloud Storage.
const BUCKET_BYTES_MAX: usize = 222;
/// The maximum length of a prefix. It must leave room in a key, which has at most 1,024 bytes including the
/// prefix.
const PREFIX_BYTES_MAX: usize = 512;
const ENDPOINT_BYTES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 64;

impl RemoteLocation {
    /// A bucket of MinIO in the folders of the node.
    pub fn on_volume(bucket: &str) -> RemoteLocation {
        RemoteLocation {
            service: RemoteService::Volume,
            bucket: bucket.to_owned(),
            ..RemoteLocation::default()
        }
    }

    /// Whether this location was created by [`RemoteLocation::on_volume`].
    pub fn is_on_volume(&self) -> bool {
        self.service == RemoteService::Volume
    }

    /// Validates the location, and returns the normalized form in which it is stored. Errors do not quote the
    /// endpoint, because it may contain a password.
    pub fn checked(self) -> Result<RemoteLocation, String> {
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        let RemoteLocation { service, bucket, .. } = self;
        let endpoint = given(self.endpoint).map(|endpoint| checked_endpoint(&endpoint)).transpose()?;
        let region = given(self.region);
        let account = given(self.account);
        let storage_class = given(self.storage_class);
        let ends = [bucket.bytes().next(), bucket.bytes().last()];
        if !is_name(&bucket, BUCKET_BYTES_MAX) || !ends.iter().flatten().all(u8::is_ascii_alphanumeric) {
            return Err("the name of the remote bucket may have letters and digits, and between them `-`, `_` and `.`".into());
        }
        for (what, name) in [("region", &region), ("account", &account), ("storage class", &storage_class)] {
            if name.as_ref().is_some_and(|name| !is_name(name, NAME_BYTES_MAX)) {
                return Err(format!(
                    "the {what} may have up to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`"
                ));
            }
        }
        match (service, &account) {
            (RemoteService::Volume, _) => return Err("the type of a remote store is s3, azure or gcs".into()),
            (RemoteService::Azure, None) => return Err("Azure needs the name of a storage account".into()),
            (RemoteService::S3 | RemoteService::Gcs, Some(_)) => {
                return Err("only Azure has storage accounts".into());
            }
            _ => {}
        }
        let prefix = checked_prefix(&self.prefix)?;
        Ok(RemoteLocation { service, endpoint, region, account, bucket, prefix, storage_class })
    }

    /// Like `checked`, but also checks that `keys` are valid for the location's service.
    pub fn checked_with(self, keys: &RemoteKeys) -> Result<RemoteLocation, String> {
        keys.check(self.service)?;
        self.checked()
    }

    /// Serializes the location to the JSON text that is stored.
    pub fn to_address(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Like `to_address`, but includes the identity and the further addresses of a migration's source. Fails if
    /// one of these addresses is not a valid endpoint.
    pub fn to_address_with(&self, mut source: SourceIdentity) -> Result<String, String> {
        for address in &mut source.addresses {
            *address = checked_endpoint(address)?;
        }
        if source == SourceIdentity::default() {
            return Ok(self.to_address());
        }
        Ok(serde_json::to_string(&SourceAddress { location: self.clone(), source }).unwrap_or_default())
    }

    /// Returns the identity in a stored address. The first of its addresses is the location's endpoint, if the
    /// location has one.
    pub fn source_in(address: &str) -> SourceIdentity {
        let SourceAddress { location, mut source } = serde_json::from_str(address).unwrap_or_default();
        if let Some(endpoint) = location.endpoint {
            source.addresses.retain(|other| *other != endpoint);
            source.addresses.insert(0, endpoint);
        }
        source
    }

    /// Parses the text that `to_address` produces.
    pub fn from_address(address: &str) -> Option<RemoteLocation> {
        serde_json::from_str(address).ok()
    }
}

fn is_name(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// Validates an endpoint URL, and returns it without a trailing slash. The URL may have a path, because
/// Azurite puts the account name there.
fn checked_endpoint(endpoint: &str) -> Result<String, String> {
    if !endpoint.starts_with("https://") && !endpoint.starts_with("http://") {
        return Err("the endpoint has to begin with https:// or http://".into());
    }
    if endpoint.contains(['@', '?', '#']) {
        return Err("the endpoint cannot have a user, a password, a query or a fragment".into());
    }
    let is_path =
        |path: &str| path.split_terminator('/').skip(1).all(|name| is_name(name, ENDPOINT_BYTES_MAX));
    if endpoint.len() <= ENDPOINT_BYTES_MAX && HttpUrl::parse(endpoint).is_some_and(|url| is_path(url.path)) {
        Ok(endpoint.trim_end_matches('/').to_owned())
    } else {
        Err("the endpoint is not a valid URL; write it like https://host:9000".into())
    }
}

/// Validates a key prefix, and returns it with a trailing slash unless it is empty.
fn checked_prefix(prefix: &str) -> Result<String, String> {
    let folder = prefix.strip_suffix('/').unwrap_or(prefix);
    if folder.is_empty() {
        return Ok(String::new());
    }
    if folder.len() >= PREFIX_BYTES_MAX {
        return Err(format!("the prefix is longer than {PREFIX_BYTES_MAX} bytes"));
    }
    if folder.contains(char::is_control)
        || folder.split('/').any(|segment| matches!(segment, "" | "." | ".."))
    {
        Err("the prefix cannot begin with a slash, nor have `//`, `.` or `..` as a folder, or control characters".into())
    } else {
        Ok(format!("{folder}/"))
    }
}

impl RemoteKeys {
    /// Checks that these credentials are valid for `service`. Errors do not quote the credentials.
    pub fn check(&self, service: RemoteService) -> Result<(), String> {
        let (of, texts): (_, &[&String]) = match self {
            RemoteKeys::Anonymous | RemoteKeys::Environment => return Ok(()),
            RemoteKeys::AccessKey { access_key, secret_key } => {
                (RemoteService::S3, &[access_key, secret_key])
            }
            RemoteKeys::AccountKey { key } => (RemoteService::Azure, &[key]),
            RemoteKeys::Sas { token } => (RemoteService::Azure, &[token]),
            RemoteKeys::ServicePrincipal { tenant_id, client_id, client_secret } => {
                (RemoteService::Azure, &[tenant_id, client_id, client_secret])
            }
            RemoteKeys::ServiceAccount { json } => (RemoteService::Gcs, &[json]),
        };
        if of != service {
            return Err(format!("these are keys for {of}, but the remote store is of the type {service}"));
        }
        // Control characters are rejected because some credentials are sent in HTTP headers.
        if texts
            .iter()
            .any(|text| text.is_empty() || of != RemoteService::Gcs && text.contains(char::is_control))
        {
            Err("a key is empty, or has a line break or another control character".into())
        } else {
            Ok(())
        }
    }

    /// Serializes the credentials to the JSON text that is then encrypted and stored.
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses the text that `to_text` produces.
    pub fn from_text(text: &str) -> Option<RemoteKeys> {
        serde_json::from_str(text).ok()
    }
}

impl fmt::Debug for RemoteKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RemoteKeys")
    }
}

impl fmt::Display for RemoteService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RemoteService::S3 => "s3",
            RemoteService::Azure => "azure",
            RemoteService::Gcs => "gcs",
            RemoteService::Volume => "volume",
        })
    }
}

impl fmt::Display for RemoteLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.service {
            RemoteService::S3 => "s3",
            RemoteService::Azure => "azure",
            RemoteService::Gcs => "gs",
            RemoteService::Volume => "volume",
        };
        write!(f, "{scheme}://{}/{}", self.bucket, self.prefix)?;
        match (&self.endpoint, &self.account) {
            (Some(endpoint), _) => write!(f, " at {endpoint}"),
            (None, Some(account)) => write!(f, " of {account}"),
            (None, None) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_plain_urls() {
        for (given, stored) in [
            ("https://s3.example.com/", "https://s3.example.com"),
            ("http://127.0.0.1:10000/account", "http://127.0.0.1:10000/account"),
            ("http://[::1]", "http://[::1]"),
            ("http://[::1]:9000", "http://[::1]:9000"),
        ] {
            assert_eq!(checked_endpoint(given).as_deref(), Ok(stored));
        }
        for wrong in [
            "host",
            "ftp://host",
            "http://",
            "http://a:hidden@host",
            "http://host?hidden",
            "http://host#a",
            "http://host:0",
            "http://a b",
            "http://host//",
            "http://host/a//b",
            "http://host/a%2Fb",
        ] {
            assert!(!checked_endpoint(wrong).unwrap_err().contains("hidden"), "{wrong}");
        }
    }

    /// A gateway bucket would show MinIO's objects to anybody who may add one.
    #[test]
    fn no_request_names_the_volume() {
        assert!(RemoteLocation::on_volume("photos").checked_with(&RemoteKeys::Anonymous).is_err());
    }

    #[test]
    fn a_prefix_is_a_folder() {
        for (given, stored) in [("", ""), ("/", ""), ("a", "a/"), ("a/b/", "a/b/")] {
            assert_eq!(checked_prefix(given).as_deref(), Ok(stored));
        }
        for wrong in ["/a", "a//", "a/../b", "a\n"] {
            assert!(checked_prefix(wrong).is_err(), "{wrong}");
        }
    }
}
