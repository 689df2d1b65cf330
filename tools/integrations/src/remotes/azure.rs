//! A container of Azure Blob Storage.
//!
//! Listings and two other requests are built here instead of by the `object_store` library:
//! - Completing an upload, because the library sends no headers or condition with it.
//! - Deleting, because the library only deletes in batches.

use super::azure_signing::AzureSigning;
use super::blobs::{Blobs, name_of, path_of};
use super::failure::Failure;
use super::listing::{self, Page, Pages, Query, decoded, unix_ms_of};
use super::s3::condition_of;
use super::transport::{self, Response, Transport, in_path, token_of};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use buckets_admin_api::{RemoteKeys, RemoteLocation};
use buckets_client_protocol::Element;
use buckets_engine::api::{
    RemoteEntry, RemoteListing, RemoteObject, RemoteReply, RemoteRequest, RemoteWrite,
};
use bytes::Bytes;
use object_store::azure::{
    AzureAuthorizer, AzureCredential, MicrosoftAzure, MicrosoftAzureBuilder, split_sas,
};
use reqwest::Method;
use std::sync::Arc;

/// The Azure API version. Listings that start at a given key need a version from May 2023 or later.
const VERSION: (&str, &str) = ("x-ms-version", "2023-11-03");

pub(super) struct Azure {
    blobs: Blobs<MicrosoftAzure>,
    transport: Transport,
    /// The URL of the container.
    url: String,
    account: String,
    is_anonymous: bool,
}

/// Fails if Azure would alter the key, or would reject the name of one of the metadata headers.
fn check(key: &str, headers: &[(String, String)]) -> Result<(), Failure> {
    if key.contains('\\') || key.split('/').any(|segment| segment.ends_with('.')) {
        return Err(Failure::unsupported(
            "keys with a backslash, or with a dot before a slash or at the end",
        ));
    }
    let is_identifier = |name: &str| {
        !name.starts_with(|first: char| first.is_ascii_digit())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    match headers
        .iter()
        .find(|(name, _)| name.strip_prefix("x-amz-meta-").is_some_and(|name| !is_identifier(name)))
    {
        Some((name, _)) => Err(Failure::unsupported(&format!(
            "{name}: names of metadata have letters, digits and _, and no digit first"
        ))),
        None => path_of(key).map(drop),
    }
}

impl Azure {
    pub(super) fn new(location: &RemoteLocation, keys: RemoteKeys) -> Result<Azure, Failure> {
        let is_name = |account: &String| {
            !account.is_empty() && account.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        let account = location
            .account
            .clone()
            .filter(is_name)
            .ok_or(Failure::unavailable("it needs the name of a storage account"))?;
        let endpoint = transport::endpoint(location, format!("https://{account}.blob.core.windows.net"))?;
        let transport = Transport::new(&[VERSION])?;
        let builder = MicrosoftAzureBuilder::new();
        let is_anonymous = keys == RemoteKeys::Anonymous;
        let builder = match keys {
            RemoteKeys::Anonymous => builder.with_skip_signature(true),
            RemoteKeys::Environment => {
                transport::check_own_keys(location, "AZURE_STORAGE_ENDPOINT")?;
                MicrosoftAzureBuilder::from_env().with_use_emulator(false)
            }
            RemoteKeys::AccountKey { key } => builder.with_access_key(key),
            RemoteKeys::Sas { token } => {
                builder.with_sas_authorization(split_sas(&token).map_err(|_| Failure::unusable_keys())?)
            }
            RemoteKeys::ServicePrincipal { tenant_id, client_id, client_secret } => {
                builder.with_client_secret_authorization(client_id, client_secret, tenant_id)
            }
            _ => return Err(Failure::unusable_keys()),
        };
        let builder = builder
            .with_crypto_provider(Arc::new(AzureSigning))
            .with_account(&account)
            .with_container_name(&location.bucket)
            .with_endpoint(endpoint.clone());
        let store =
            builder.with_http_connector(transport.clone()).with_retry(transport::no_retries()).build();
        let store = store.map_err(|_| Failure::unusable_keys())?;
        let blobs = Blobs { store, storage_class: location.storage_class.clone(), has_generations: false };
        Ok(Azure {
            blobs,
            transport,
            url: format!("{endpoint}/{}", in_path(&location.bucket)),
            account,
            is_anonymous,
        })
    }

    pub(super) async fn send(&self, request: RemoteRequest) -> Result<RemoteReply, Failure> {
        // Fetch the credentials first, because the library would report a failure to get them as a failure of
        // the store.
        self.keys().await?;
        match &request {
            RemoteRequest::Write(write, _) | RemoteRequest::BeginUpload(write) => {
                check(&write.key, &write.headers)?
            }
            RemoteRequest::Describe { key, .. } | RemoteRequest::Delete(key) => check(key, &[])?,
            _ => {}
        }
        match request {
            // Azure's blocks belong to a key rather than to an upload, so no request is sent and the upload
            // id is empty.
            RemoteRequest::BeginUpload(write) => {
                self.blobs.attributes_of(&write).map(|_| RemoteReply::Text(String::new()))
            }
            RemoteRequest::CompleteUpload(write, _, blocks) => {
                self.put_block_list(&write, &blocks).await.map(RemoteReply::Text)
            }
            RemoteRequest::Delete(key) => {
                self.call(Method::DELETE, &key, &[], &[], Bytes::new()).await.map(|_| RemoteReply::Done)
            }
            RemoteRequest::List(wanted) if !wanted.versions => listing::list(self, wanted).await,
            request => self.blobs.send(request).await,
        }
    }

    async fn keys(&self) -> Result<Option<Arc<AzureCredential>>, Failure> {
        if self.is_anonymous {
            return Ok(None);
        }
        self.blobs.store.credentials().get_credential().await.map(Some).map_err(Failure::of_sign_in)
    }

    /// Sends an authorized request for the blob `key`, or for the container if `key` is empty.
    pub(super) async fn call(
        &self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Response, Failure> {
        let url = if key.is_empty() { self.url.clone() } else { format!("{}/{}", self.url, in_path(key)) };
        let mut request = transport::request(method, &url, query, headers, body)?;
        if let Some(keys) = self.keys().await? {
            AzureAuthorizer::new(&keys, &self.account)
                .with_crypto(&AzureSigning)
                .try_authorize(&mut request)
                .map_err(|_| Failure::unusable_keys())?;
        }
        self.transport.send(request).await
    }

    async fn put_block_list(&self, write: &RemoteWrite, blocks: &[String]) -> Result<String, Failure> {
        let attributes = self.blobs.attributes_of(write)?;
        let mut named = Vec::new();
        for (attribute, value) in &attributes {
            let name = name_of(attribute).map_or("x-ms-access-tier".to_owned(), |name| {
                match name.strip_prefix("x-amz-meta-") {
                    Some(name) => format!("x-ms-meta-{name}"),
                    None => format!("x-ms-blob-{name}"),
                }
            });
            named.push((name, value.to_string()));
        }
        named.extend(condition_of(&write.condition).map(|(name, value)| (name.to_owned(), value)));
        let headers: Vec<_> = named.iter().map(|(name, value)| (&**name, &**value)).collect();
        // `Latest` makes Azure accept both uncommitted and committed blocks, so the request can be repeated
        // after it has succeeded.
        let blocks: Vec<_> =
            blocks.iter().map(|id| format!("<Latest>{}</Latest>", BASE64_STANDARD.encode(id))).collect();
        let body =
            format!("<?xml version=\"1.0\" encoding=\"utf-8\"?><BlockList>{}</BlockList>", blocks.concat());
        self.call(Method::PUT, &write.key, &[("comp", "blocklist")], &headers, body.into()).await?.token()
    }
}

impl Pages for Azure {
    async fn page(&self, wanted: &RemoteListing, from: Option<Query>) -> Result<Page, Failure> {
        let from =
            from.unwrap_or_else(|| wanted.after.iter().map(|after| ("startFrom", after.clone())).collect());
        let max_keys = wanted.max_keys.to_string();
        let mut query = vec![("restype", "container"), ("comp", "list"), ("maxresults", &max_keys)];
        query.extend(Some(("prefix", &*wanted.prefix)).filter(|(_, prefix)| !prefix.is_empty()));
        query.extend(wanted.delimiter.as_deref().map(|delimiter| ("delimiter", delimiter)));
        query.extend(from.iter().map(|(name, value)| (*name, &**value)));
        let root =
            Element::from_response(&self.call(Method::GET, "", &query, &[], Bytes::new()).await?.body)?;
        let listed = root.child("Blobs").ok_or_else(Failure::malformed)?.children.iter();
        let is_directory = |blob: &Element| {
            blob.name == "Blob"
                && blob.child("Properties").and_then(|facts| facts.text_of("ResourceType"))
                    == Some("directory")
        };
        let entries = listed.filter(|blob| !is_directory(blob)).map(entry_of).collect::<Result<_, _>>()?;
        Ok(Page {
            entries,
            next: root.text_of("NextMarker").map(|marker| vec![("marker", marker.to_owned())]),
        })
    }
}

fn entry_of(listed: &Element) -> Result<RemoteEntry, Failure> {
    let name = listed.child("Name").ok_or_else(Failure::malformed)?;
    let text = if name.is_encoded { decoded(&name.text)? } else { name.text.clone() };
    if listed.name == "BlobPrefix" {
        return Ok(RemoteEntry { text, ..RemoteEntry::default() });
    }
    let facts = listed.child("Properties").ok_or_else(Failure::malformed)?;
    let object = RemoteObject {
        size: facts.required("Content-Length")?.parse().map_err(|_| Failure::malformed())?,
        token: token_of(facts.required("Etag")?),
        modified_unix_ms: unix_ms_of(facts.required("Last-Modified")?)?,
        ..RemoteObject::default()
    };
    Ok(RemoteEntry { text, object: Some(object), versions: Vec::new() })
}
