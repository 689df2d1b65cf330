//! Sends a request to one of the addresses of a store. Only the source of a live migration has several.
//!
//! What must hold:
//! - Requests stay with one address until that address fails.
//! - If the deployment id of a source is known, an address gets requests only for `CHECK_INTERVAL` after a check
//!   that has found no other store there.
//! - A conditional write is not repeated at another address, because the first attempt may have succeeded.

use super::{Pairs, S3};
use crate::remotes::failure::Failure;
use crate::remotes::transport::{self, Response};
use buckets_admin_api::{LEADS_TO_ANOTHER_STORE, OWN_SOURCE_STATUS, SourceIdentity};
use buckets_client_protocol::Element;
use buckets_engine::api::ObjectError;
use bytes::Bytes;
use reqwest::Method;
use serde_json::Value;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Addresses {
    /// Never empty.
    all: Vec<Address>,
    current: AtomicUsize,
    source: SourceIdentity,
}

struct Address {
    /// The URL of the bucket, without a trailing slash.
    url: String,
    /// When the last check of the store's identity ended, and its result.
    checked: Mutex<Option<(Instant, Result<(), Failure>)>>,
}

impl Addresses {
    /// `url` is the bucket's URL at the first address of `source`, and `bucket` is its last segment.
    pub(super) fn new(url: String, bucket: &str, source: SourceIdentity) -> Addresses {
        let others = source.addresses.iter().skip(1).map(|endpoint| format!("{endpoint}/{bucket}"));
        let all = [url].into_iter().chain(others).map(|url| Address { url, checked: Mutex::default() });
        Addresses { all: all.collect(), current: AtomicUsize::new(0), source }
    }

    pub(super) fn current_url(&self) -> &str {
        &self.all[self.current.load(Ordering::Relaxed)].url
    }
}

/// Returns whether `failure` concerns the address and not the request, so that another address may do better.
fn is_of_address(failure: &Failure) -> bool {
    !failure.lacks_code() && matches!(failure.clone().into_reply(), Err(ObjectError::Unavailable(_)))
}

impl S3 {
    /// Sends a request to the current address, and then to the other addresses until one does not fail.
    pub(super) async fn send_to_any(
        &self,
        method: Method,
        key: &str,
        query: &Pairs<'_>,
        headers: &Pairs<'_>,
        body: Bytes,
    ) -> Result<Response, Failure> {
        let Addresses { all, current, .. } = &self.addresses;
        let first = current.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for index in (first..all.len()).chain(0..first) {
            let address = &all[index];
            let request =
                self.signed_for(&address.url, method.clone(), key, query, headers, body.clone()).await?;
            let is_conditional = transport::is_conditional_write(&request);
            let (sent, may_repeat) = match self.check_store(address).await {
                Ok(()) => (self.transport.send(request).await, !is_conditional),
                Err(failure) => (Err(failure), true),
            };
            match sent {
                Err(failure) if is_of_address(&failure) => failures.push(failure),
                sent => return sent,
            }
            // Another request may have moved on already.
            let next = (index + 1) % all.len();
            let _ = current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
            if !may_repeat {
                break;
            }
        }
        // A misdirected address is reported before a broken one, because waiting does not mend it.
        let is_misdirected = |failure: &Failure| {
            failure.has_status(OWN_SOURCE_STATUS) || *failure == Failure::unavailable(LEADS_TO_ANOTHER_STORE)
        };
        Err(failures.swap_remove(failures.iter().position(is_misdirected).unwrap_or(0)))
    }

    async fn check_store(&self, address: &Address) -> Result<(), Failure> {
        let Some(deployment) = &self.addresses.source.deployment else { return Ok(()) };
        let asked = Instant::now();
        let mut checked = address.checked.lock().await;
        match &*checked {
            Some((at, Ok(()))) if at.elapsed() < CHECK_INTERVAL => Ok(()),
            // The requests that have waited for a failing check share its result.
            Some((at, failed)) if *at > asked => failed.clone(),
            _ => {
                let result = match self.is_another_store(address, deployment).await {
                    Ok(true) => Err(Failure::unavailable(LEADS_TO_ANOTHER_STORE)),
                    Err(failure) if is_of_address(&failure) => Err(failure),
                    _ => Ok(()),
                };
                *checked = Some((Instant::now(), result.clone()));
                result
            }
        }
    }

    /// Compares the creation time of the bucket, which is cheap. Only if that time differs, asks the admin API
    /// for the deployment id, because older releases of MinIO report a time that changes.
    async fn is_another_store(&self, address: &Address, deployment: &str) -> Result<bool, Failure> {
        let endpoint = address.url.rsplit_once('/').map_or("", |(endpoint, _)| endpoint);
        let get = async |path: &'static str| {
            self.transport
                .send(self.signed_for(endpoint, Method::GET, path, &[], &[], Bytes::new()).await?)
                .await
        };
        let listed = Element::from_response(&get("").await?.body)?;
        let buckets = listed.child("Buckets").map_or(&[][..], |buckets| &buckets.children[..]);
        let bucket = buckets.iter().find(|bucket| bucket.text_of("Name") == Some(self.bucket.as_str()));
        let created = bucket.and_then(|bucket| bucket.text_of("CreationDate"));
        if created == self.addresses.source.bucket_created.as_deref() {
            return Ok(false);
        }
        let found = match get("minio/admin/v3/info").await {
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(_) => Value::Null,
            Ok(info) => serde_json::from_slice(&info.body).unwrap_or_default(),
        };
        Ok(found["deploymentID"].as_str() != Some(deployment))
    }
}
