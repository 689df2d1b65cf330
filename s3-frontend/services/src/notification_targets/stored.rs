//! Notification targets that were added at run time. They are stored among the identity records, so every
//! node has them.
//!
//! What must hold: all settings of a target are encrypted together, and bound to the target's name. Any part
//! of a URL may be a secret.

use super::minio_keys::TargetKind;
use super::url::UrlParts;
use buckets_engine::api::{IdentityChange, ObjectError};
use buckets_engine::object::sealer::Sealer;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::event_targets::TargetAddress;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "notification-target/";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// [`Settings`] as JSON, encrypted and bound to the name of the record.
    sealed_settings: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Settings {
    #[serde(flatten)]
    pub(crate) address: TargetAddress,
    /// Whether accounts other than the default account may use the target.
    pub(crate) is_shared: bool,
    /// Whether the target is disabled. Events for a disabled target stay queued.
    pub(crate) is_off: bool,
    pub(crate) comment: Option<String>,
    /// Whether the target is named `ID.KIND`, because a target of another kind already had the ID. See
    /// [`super::names`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_qualified_name: bool,
    /// Whether PostgreSQL's `sslmode` has the same meaning as in libpq. Earlier releases ignore this field,
    /// and verify every certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_libpq_modes: bool,
}

impl Settings {
    pub(crate) fn new(address: TargetAddress, is_shared: bool) -> Settings {
        Settings {
            address,
            is_shared,
            is_off: false,
            comment: None,
            has_qualified_name: false,
            has_libpq_modes: false,
        }
    }

    pub(crate) fn address_for_delivery(&self) -> TargetAddress {
        let address = self.address.clone();
        if self.has_libpq_modes { address.with_libpq_modes() } else { address }
    }

    /// The values of `sslmode` in the URL; `None` if the target is not PostgreSQL.
    pub(crate) fn ssl_modes(&self) -> Option<Vec<String>> {
        let is_postgres = TargetKind::of_url(&self.address.url) == Some(TargetKind::Postgres);
        is_postgres.then(|| UrlParts::parse(&self.address.url).values("sslmode"))
    }

    /// Carries over the flags of the `present` settings that an update must not lose. If the update leaves
    /// PostgreSQL's `sslmode` unchanged, `has_libpq_modes` is carried over too. Otherwise a setup script that
    /// runs again after an upgrade could disable certificate verification.
    pub(crate) fn inherit_from(&mut self, present: &Settings) {
        self.has_qualified_name |= present.has_qualified_name;
        if self.ssl_modes().is_some() && self.ssl_modes() == present.ssl_modes() {
            let in_url = UrlParts::parse(&present.address.url).values(TargetAddress::LIBPQ_PARAMETER);
            self.has_libpq_modes = present.has_libpq_modes || in_url == ["true"];
        }
    }
}

/// A stored target as it was when it was read. An update fails with `OperationAborted` if somebody else has
/// changed the target since.
pub(crate) struct StoredTarget {
    pub(crate) name: String,
    encoded: Bytes,
}

fn record_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}

impl StoredTarget {
    pub(crate) fn find(shared: &Shared, name: &str) -> Option<StoredTarget> {
        let encoded = shared.access.callers.records().get(&record_name(name))?.clone();
        Some(StoredTarget { name: name.to_owned(), encoded })
    }

    /// Returns all stored targets, sorted by name.
    pub(crate) fn all(shared: &Shared) -> Vec<StoredTarget> {
        let records = shared.access.callers.records();
        let targets = records.range(record_name("")..).map_while(|(name, encoded)| {
            Some(StoredTarget { name: name.strip_prefix(PREFIX)?.to_owned(), encoded: encoded.clone() })
        });
        targets.collect()
    }

    fn sealed(&self) -> Option<Vec<u8>> {
        Some(serde_json::from_slice::<Record>(&self.encoded).ok()?.sealed_settings)
    }

    /// Decrypts the target's settings. Returns `None` if this node does not have the secret with which they
    /// were encrypted.
    pub(crate) fn settings(&self, shared: &Shared) -> Option<Settings> {
        serde_json::from_str(&shared.store.decrypt_secret(&record_name(&self.name), &self.sealed()?)?).ok()
    }

    pub(crate) async fn put(
        shared: &Shared,
        name: &str,
        present: Option<&StoredTarget>,
        settings: &Settings,
    ) -> Result<(), ObjectError> {
        let sealer = shared.store.sealer().await;
        let sealed = sealer.encrypt(&record_name(name), &String::from_utf8_lossy(&to_json(settings)));
        sealer.commit(replacement(name, present, Some(sealed))).await
    }

    pub(crate) async fn remove(&self, shared: &Shared) -> Result<(), ObjectError> {
        shared.store.change_identities(replacement(&self.name, Some(self), None)).await
    }

    /// Re-encrypts all stored targets with the current key.
    pub(crate) async fn renew_all(shared: &Shared, sealer: &Sealer) -> Result<(), ObjectError> {
        for target in StoredTarget::all(shared) {
            if let Some(sealed) = target.sealed()
                && let Some(renewed) = sealer.renew(&record_name(&target.name), &sealed)
            {
                sealer.commit(replacement(&target.name, Some(&target), Some(renewed))).await?;
            }
        }
        Ok(())
    }
}

fn replacement(name: &str, present: Option<&StoredTarget>, sealed: Option<Bytes>) -> Vec<IdentityChange> {
    let change = IdentityChange {
        name: record_name(name),
        present: present.map(|present| present.encoded.clone()),
        next: sealed.map(|sealed| to_json(&Record { sealed_settings: sealed.to_vec() }).into()),
        needs_no_buckets_of: None,
    };
    vec![change]
}
