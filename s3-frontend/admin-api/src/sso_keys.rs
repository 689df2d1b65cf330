//! The long-lived access keys of people who sign in with OpenID Connect or LDAP. These people add and change
//! their keys with the same requests as for any other key.

use crate::KeyInfo;
use serde::{Deserialize, Serialize};

/// GET: returns [`SsoKeys`], restricted to the sender's own keys with [`OWN_PARAMETER`]. POST:
/// [`SsoKeyRequest`].
pub const SSO_KEYS_PATH: &str = "/buckets/admin/v1/keys/sso";
pub const OWN_PARAMETER: &str = "own";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct SsoKeys {
    /// Whether new keys can be created.
    pub is_allowed: bool,
    /// How long the keys of an OpenID Connect user remain valid after a sign-in; `null` means indefinitely.
    pub lapse_seconds: Option<u64>,
    /// The people who have access keys.
    pub people: Vec<SsoPerson>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct SsoPerson {
    /// The person's LDAP DN, or `ISSUER/SUBJECT` for OpenID Connect. A person who uses two clients of one
    /// issuer is listed twice.
    pub name: String,
    /// The user name or email address that the identity provider reported.
    pub known_as: String,
    /// When the keys were last updated with the person's current groups and claims.
    pub updated_unix_ms: u64,
    /// When the keys stop working unless the person signs in again.
    pub lapses_unix_ms: Option<u64>,
    pub keys: Vec<KeyInfo>,
}

// `Debug` is not derived, because a request can contain a secret key.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum SsoKeyRequest {
    /// Sets [`SsoKeys::is_allowed`]. Returns nothing.
    Allow { is_allowed: bool },
    /// Sets [`SsoKeys::lapse_seconds`]. Returns nothing.
    Lapse { seconds: Option<u64> },
    /// Removes all keys of a person, ends the person's sessions, and refuses the provider's earlier tokens.
    /// Returns the removed keys as `Vec<String>`.
    Revoke { person: String },
    /// Imports a key from its entry in `svcaccts.json` of a MinIO archive. Returns a `bool`: whether anything
    /// has changed.
    CopyFromMinio { access_key: String, entry: serde_json::Value },
}
