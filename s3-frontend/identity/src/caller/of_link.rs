//! The caller of a request that comes through a lasting link: the link's creator, confined to the link.

use super::Caller;
use crate::link::{Link, LinkContent, is_folder};
use crate::session::SessionOf;

/// The only object or folder that a caller may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkScope {
    pub name: String,
    /// The SHA-256 of the link's secret.
    pub secret_hash: [u8; 32],
    pub bucket: String,
    /// The id of the bucket at this site.
    pub bucket_id: [u8; 16],
    /// The key of the object, or the prefix of the folder.
    pub key: String,
    pub created_unix_ms: u64,
    /// See [`Link::needs_grant`].
    pub needs_grant: bool,
    /// See [`Link::content`].
    pub content: Option<LinkContent>,
}

impl LinkScope {
    /// Returns the scope of the link `name`, whose bucket has the id `bucket_id` at this site.
    pub fn new(name: &str, secret_hash: [u8; 32], link: &Link, bucket_id: [u8; 16]) -> LinkScope {
        LinkScope {
            name: name.to_owned(),
            secret_hash,
            bucket: link.bucket.clone(),
            bucket_id,
            key: link.key.clone(),
            created_unix_ms: link.created_unix_ms,
            needs_grant: link.needs_grant(),
            content: link.content.clone(),
        }
    }

    pub fn is_folder(&self) -> bool {
        is_folder(&self.key)
    }

    /// Whether the link leads to the object or subfolder `key`.
    pub fn covers(&self, key: &str) -> bool {
        if self.is_folder() { key.starts_with(&self.key) } else { key == self.key }
    }
}

impl Caller {
    /// Returns the caller of the requests through `link`, which `self` has created. The logs show the caller's
    /// access key as `link:NAME`.
    pub fn confined_to(&self, link: &Link, scope: LinkScope) -> Caller {
        let mut caller = self.clone();
        caller.access_key = format!("link:{}", scope.name);
        caller.issued_unix_ms = link.issued_unix_ms;
        caller.expires_unix_ms = self.expires_unix_ms.into_iter().chain(link.expires_unix_ms).min();
        caller.link = Some(Box::new(scope));
        caller
    }

    /// Returns the account and the unique id of the user, role or person who owns the caller's links.
    pub fn link_owner(&self) -> String {
        let id = match &self.lineage.of {
            SessionOf::Root {} | SessionOf::FederatedUser { user: None, .. } => "root".to_owned(),
            SessionOf::User { id, .. }
            | SessionOf::Role { id, .. }
            | SessionOf::FederatedUser { user: Some((_, id)), .. } => id.clone(),
            SessionOf::Federated { provider, subject, .. } => match self.profile() {
                Some(profile) => profile.id(),
                None => format!("{provider}/{subject}"),
            },
        };
        format!("{}/{id}", self.identity.account)
    }

    /// Returns the caller's long-lived access key, or the key for which the caller's session
    /// [stands](Caller::stands_for_key). Returns `None` for other sessions, because they are meant to end on time.
    pub fn lasting_key(&self) -> Option<&str> {
        let is_like_key = self.issued_unix_ms.is_none() || self.stands_for_key;
        if is_like_key { self.lineage.parent_key.as_deref() } else { None }
    }

    /// Returns the `secret_version` of the caller's long-lived access key, or 0 if that key has no record.
    pub fn key_version(&self) -> u64 {
        self.lineage.parent_version.unwrap_or(0)
    }

    /// Returns a text that changes with the secret key of the root key in the configuration, or an empty string
    /// for other callers. The text helps to guess that secret key, so from format level 13 on, only a slow
    /// hash of the text is stored.
    pub fn root_proof(&self) -> String {
        self.lineage.root_secret.map(|fingerprint| fingerprint.to_string()).unwrap_or_default()
    }

    /// Whether `link` is served with the caller's own credentials, so that the caller may learn its secret.
    pub fn has_made_link(&self, link: &Link) -> bool {
        // The kinds are compared too, because a user can create a key with the name of a session's key.
        let is_same_key = if link.is_of_session {
            self.issued_unix_ms.is_some() && link.access_key == self.access_key
        } else {
            self.lasting_key() == Some(link.access_key.as_str())
        };
        is_same_key && link.key_version == self.key_version() && link.owner == self.link_owner()
    }

    /// Whether the caller may list and revoke `link` without a permission. Credentials with a policy or a role
    /// manage only the links that they have made, because other links name objects that they may not know.
    pub fn manages_link(&self, link: &Link) -> bool {
        let is_whole_user = !self.is_limited()
            && matches!(
                self.lineage.of,
                SessionOf::Root {} | SessionOf::User { .. } | SessionOf::Federated { .. }
            );
        self.has_made_link(link) || (is_whole_user && link.owner == self.link_owner())
    }
}
