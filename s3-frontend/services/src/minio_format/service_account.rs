//! A MinIO service account: an additional access key of a user, besides the key that is named after the user.

use super::policy::translate;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use buckets_admin_api::IdentityRequest;
use buckets_identity::directory::is_dn;
use buckets_policy::{PolicyError, PolicyKind, minio};
use buckets_text::date::parse_rfc3339;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceAccount {
    /// The key's owner: a user name, an LDAP DN, or the hash of an OpenID subject and its issuer.
    pub(super) parent: String,
    pub(crate) secret_key: String,
    /// The policy that restricts the key. A blank policy means no restriction.
    pub(super) session_policy: Value,
    status: String,
    pub(crate) name: String,
    pub(crate) description: String,
    /// The expiration time in RFC 3339 format. A time at or before the start of 1970 means that the key never
    /// expires.
    pub(super) expiration: Option<String>,
    /// The DNs of the owner's groups, if the owner is an LDAP user.
    groups: Option<Vec<String>>,
    /// The claims of the session that created the key.
    claims: Option<Map<String, Value>>,
    /// The policies from the owner's last OpenID Connect sign-in, under their names in Buckets. This field is
    /// not part of MinIO's entry.
    pub(super) policies_of_parent: Option<Vec<String>>,
}

/// The information that MinIO stores about a key owner who signed in through an identity provider.
pub(crate) enum SignOn<'a> {
    Directory {
        dn: &'a str,
        user_name: &'a str,
        groups: &'a [String],
    },
    OpenId {
        claims: &'a Map<String, Value>,
        /// The owner's policies. If `None`, they are derived from the claims according to the provider's
        /// settings.
        policies: Option<&'a [String]>,
    },
}

impl ServiceAccount {
    /// Returns the owner's sign-in details, or `None` unless the key's claims describe its owner. A key that
    /// an administrator created for somebody else may carry the administrator's claims.
    pub(crate) fn sign_on(&self) -> Option<SignOn<'_>> {
        let claims = self.claims.as_ref()?;
        let text = |name: &str| claims.get(name).and_then(Value::as_str);
        if is_dn(&self.parent) && text("ldapUser").is_some_and(|dn| dn.eq_ignore_ascii_case(&self.parent)) {
            // The `ldapActualUser` claim is preferred, because it has the DN as the directory spells it.
            let dn = text("ldapActualUser").filter(|dn| is_dn(dn)).unwrap_or(&self.parent);
            let groups = self.groups.as_deref().unwrap_or_default();
            return Some(SignOn::Directory { dn, user_name: text("ldapUsername")?, groups });
        }
        let name = format!("openid:{}:{}", text("sub")?, text("iss")?);
        let is_parent =
            self.parent == name || self.parent == URL_SAFE_NO_PAD.encode(digest(&SHA256, name.as_bytes()));
        // If the sign-in used a role, the stored policies are ignored, because a role's policies come from
        // the configuration.
        let policies =
            if text("roleArn").is_none_or(str::is_empty) { self.policies_of_parent.as_deref() } else { None };
        is_parent.then_some(SignOn::OpenId { claims, policies })
    }

    /// Returns when the token of the session that created this key was issued, from its `iat` claim.
    pub(super) fn issued_unix_seconds(&self) -> Option<u64> {
        self.claims.as_ref()?.get("iat")?.as_u64()
    }

    pub(crate) fn is_enabled(&self) -> bool {
        is_enabled(&self.status)
    }

    pub(crate) fn policy(&self) -> Result<Option<Value>, PolicyError> {
        let is_limited = !self.session_policy.is_null() && !minio::is_blank(&self.session_policy.to_string());
        is_limited.then(|| translate(&self.session_policy, PolicyKind::Session)).transpose()
    }

    pub(crate) fn expires_unix_ms(&self) -> Option<u64> {
        let seconds = parse_rfc3339(self.expiration.as_deref()?)?.div_euclid(1000);
        u64::try_from(seconds * 1000).ok().filter(|unix_ms| *unix_ms > 0)
    }

    pub(super) fn request(
        &self,
        user: Option<String>,
        access_key: String,
    ) -> Result<IdentityRequest, PolicyError> {
        let description = if self.description.is_empty() { &self.name } else { &self.description };
        Ok(IdentityRequest::AddKey {
            account: None,
            user,
            access_key: Some(access_key),
            secret_key: Some(self.secret_key.clone()),
            policy: self.policy()?.as_ref().map(Value::to_string),
            expires_unix_ms: self.expires_unix_ms(),
            description: description.clone(),
        })
    }
}

/// Whether a MinIO status means enabled. An empty status counts as enabled, because old exports have no
/// status.
pub(super) fn is_enabled(status: &str) -> bool {
    matches!(status, "enabled" | "on" | "")
}
