//! The settings of an LDAP directory.

use super::filter::{self, fill};
use crate::{IntegrationsError, authorities, path_text, read_secret, trust};
use ldap3::{ldap_escape, parse_filter};
use reqwest::Url;
use rustls::ClientConfig;
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// LDAP settings that MinIO's variables can express, but an [`LdapSection`] cannot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LdapOptions {
    /// Whether `users` and `groups` are lists of DNs, separated by semicolons.
    pub has_base_lists: bool,
    /// Whether the directory's TLS certificate is accepted without verification.
    pub skips_verification: bool,
    /// Whether the condition key `ldap:username` is the name that the user typed at sign-in. If so, and if
    /// `user_filter` is set, the user's name in the directory is read from the attributes that this filter
    /// compares with the typed name, instead of from the attribute `user_name`.
    pub uses_typed_names: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LdapSection {
    /// The directory, with `ldaps://` or `ldap://`. Example: `"ldaps://ldap.example.com"`.
    pub url: String,
    /// Whether a connection to `ldap://` changes to TLS before anything else is sent. Without TLS, whoever
    /// can read the network traffic sees the passwords of users. Default: `true`.
    pub start_tls: Option<bool>,
    /// CAs to trust besides those of the machine. Example: `"ldap-ca.pem"`.
    pub ca_file: Option<PathBuf>,
    /// The account that looks up users and groups; without it, lookups are anonymous. Example:
    /// `"cn=buckets,dc=example,dc=com"`.
    pub bind_dn: Option<String>,
    /// The file with the password of `bind_dn`; required with `bind_dn`. Example: `"ldap.password"`.
    pub bind_password_file: Option<PathBuf>,
    /// The password of `bind_dn`, if MinIO's environment variable supplies it instead of a file.
    #[serde(skip)]
    pub bind_password: Option<String>,
    /// The base DN under which users are searched. Example: `"ou=people,dc=example,dc=com"`.
    pub users: String,
    /// The attribute with the sign-in name; `sAMAccountName` in Active Directory. Default: `"uid"`.
    #[serde(default = "user_name_default")]
    pub user_name: String,
    /// Finds a user, instead of `user_name`. `%s` is the sign-in name. Example: `"(mail=%s)"`.
    pub user_filter: Option<String>,
    /// The base DN under which groups are searched. A group's `cn` is the name of a group of this deployment.
    /// Example: `"ou=groups,dc=example,dc=com"`.
    pub groups: String,
    /// The group attribute with the DNs of the members, or `memberUid`, which has their names; empty: no
    /// groups. Default: `"member"`.
    #[serde(default = "group_member_default")]
    pub group_member: String,
    /// Finds the groups of a user, instead of `group_member`. `%d` is their DN, and `%s` their name. Example: `"(uniqueMember=%d)"`.
    pub group_filter: Option<String>,
    /// Whether the groups of a user's groups count, too. Default: `false`.
    #[serde(default)]
    pub nested_groups: bool,
}

fn user_name_default() -> String {
    "uid".to_owned()
}

fn group_member_default() -> String {
    "member".to_owned()
}

impl LdapSection {
    /// Resolves relative file paths against `directory`, the directory of the configuration file.
    pub fn resolve_in(&mut self, directory: &Path) {
        for file in [&mut self.bind_password_file, &mut self.ca_file].into_iter().flatten() {
            *file = directory.join(&*file);
        }
    }

    /// Returns the settings that administrators may see, under their names in the configuration file.
    pub(crate) fn shown(&self) -> Vec<(&'static str, String)> {
        let LdapSection {
            url,
            start_tls: _,
            ca_file,
            bind_dn,
            bind_password_file,
            bind_password: _,
            users,
            user_name,
            user_filter,
            groups,
            group_member,
            group_filter,
            nested_groups,
        } = self;
        vec![
            ("url", url.clone()),
            ("start_tls", self.starts_tls().to_string()),
            ("ca_file", path_text(ca_file)),
            ("bind_dn", bind_dn.clone().unwrap_or_default()),
            ("bind_password_file", path_text(bind_password_file)),
            ("users", users.clone()),
            ("user_name", user_name.clone()),
            ("user_filter", user_filter.clone().unwrap_or_default()),
            ("groups", groups.clone()),
            ("group_member", group_member.clone()),
            ("group_filter", group_filter.clone().unwrap_or_default()),
            ("nested_groups", nested_groups.to_string()),
        ]
    }

    /// Returns the password of `bind_dn`. If the password comes from a file, the file is reread on each call.
    pub(super) fn bind_password(&self) -> Result<String, String> {
        let Some(path) = &self.bind_password_file else {
            return Ok(self.bind_password.clone().unwrap_or_default());
        };
        let password = read_secret("ldap.bind_password_file", path)?;
        // An empty password would make the lookup anonymous, and an anonymous lookup could miss groups whose
        // policies deny something.
        if password.is_empty() {
            return Err(format!("ldap.bind_password_file: {} is empty", path.display()));
        }
        Ok(password)
    }

    pub(super) fn filter_for_user(&self, name: &str) -> String {
        match &self.user_filter {
            Some(filter) => fill(filter, name, ""),
            None => format!("({}={})", self.user_name, ldap_escape(name)),
        }
    }

    /// Returns a filter that matches every user who can sign in under some name.
    pub(super) fn filter_for_any_user(&self) -> String {
        self.user_filter.as_deref().map_or_else(|| filter::ANY_ENTRY.to_owned(), filter::for_any_name)
    }

    pub(super) fn filter_for_groups(&self, dn: &str, name: &str) -> String {
        match &self.group_filter {
            Some(filter) => fill(filter, name, dn),
            None => format!("({}={})", self.group_member, ldap_escape(dn)),
        }
    }

    pub(super) fn has_groups(&self) -> bool {
        self.group_filter.is_some() || !self.group_member.is_empty()
    }

    pub(super) fn has_posix_groups(&self) -> bool {
        self.group_filter.is_none() && self.group_member.eq_ignore_ascii_case("memberUid")
    }

    /// Whether a connection begins without TLS, and changes to TLS before anything else is sent.
    pub fn starts_tls(&self) -> bool {
        !self.is_ldaps() && self.start_tls != Some(false)
    }

    /// Whether the connections to the directory are encrypted.
    pub fn has_tls(&self) -> bool {
        self.is_ldaps() || self.starts_tls()
    }

    fn is_ldaps(&self) -> bool {
        self.url.to_ascii_lowercase().starts_with("ldaps:")
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let url =
            Url::parse(&self.url).ok().filter(|url| url.host_str().is_some_and(|host| !host.is_empty()));
        match (url.as_ref().map(Url::scheme), self.start_tls) {
            (Some("ldaps"), _) | (Some("ldap"), None | Some(true)) => {}
            (Some("ldap"), Some(false)) if self.ca_file.is_some() => {
                return Err("ldap.ca_file: expected a URL with ldaps://, or start_tls".to_owned());
            }
            (Some("ldap"), Some(false)) => tracing::warn!(
                "ldap.url has no TLS: anybody who can read the network traffic sees the passwords of users"
            ),
            _ => return Err(format!("ldap.url: expected ldaps://HOST (found {:?})", self.url)),
        }
        if self.bind_dn.is_some() != (self.bind_password_file.is_some() || self.bind_password.is_some()) {
            return Err("ldap: `bind_dn` and `bind_password_file` are required together".to_owned());
        }
        // Each filter must depend on the user, which is tested with two different names. A constant group
        // filter would give everybody the same groups.
        let users = ["a", "b"].map(|name| self.filter_for_user(name));
        let groups = ["a", "b"].map(|name| self.filter_for_groups(name, name));
        for (setting, [one, other], example) in
            [("user", users, "(uid=%s)"), ("group", groups, "(member=%d)")]
        {
            if setting == "group" && !self.has_groups() {
                continue;
            }
            if one == other || !one.starts_with('(') || parse_filter(&one).is_err() {
                return Err(format!(
                    "ldap.{setting}_filter: expected a filter such as {example} (found {one:?})"
                ));
            }
        }
        if self.nested_groups && self.has_posix_groups() {
            return Err("ldap.nested_groups: `memberUid` names only users; use `member`, or `group_filter`"
                .to_owned());
        }
        self.bind_password().map(drop)
    }

    /// Returns the TLS configuration for the directory, or `None` if TLS is not used.
    pub(super) fn tls(&self, options: LdapOptions) -> Result<Option<Arc<ClientConfig>>, IntegrationsError> {
        if !self.has_tls() {
            return Ok(None);
        }
        let failed = |error: rustls::Error| IntegrationsError(format!("ldap: {error}"));
        if options.skips_verification {
            return Ok(Some(Arc::new(trust::unverified_client_config().map_err(failed)?)));
        }
        let more = authorities("ldap", self.ca_file.as_deref())?;
        Ok(Some(Arc::new(trust::client_config(more).map_err(failed)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ldap::Directory;
    use serde_json::json;

    #[test]
    fn a_lookup_is_not_anonymous_by_mistake() {
        let start = |dn: Option<&str>, file: Option<&str>| {
            let section = json!({
                "url": "ldaps://ldap", "users": "", "groups": "", "bind_dn": dn, "bind_password_file": file
            });
            let section: LdapSection = serde_json::from_value(section).unwrap();
            Directory::new(&section, LdapOptions::default()).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(start(None, None), Ok(()));
        for (dn, file, expected) in [
            (Some("cn=buckets"), None, "required together"),
            (None, Some("/dev/null"), "required together"),
            (Some("cn=buckets"), Some("/dev/null"), "is empty"),
        ] {
            let error = start(dn, file).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn the_default_of_start_tls_may_be_written_for_ldaps() {
        let section = json!({ "url": "ldaps://ldap", "users": "", "groups": "", "start_tls": true });
        let section: LdapSection = serde_json::from_value(section).unwrap();
        assert_eq!(section.check(), Ok(()));
        assert!(section.has_tls() && !section.starts_tls());
    }

    #[test]
    fn settings_that_cannot_work_are_refused() {
        for (setting, value, expected) in [
            ("url", json!("ldap://"), "ldap.url: "),
            ("ca_file", json!("/dev/null"), "ldap.ca_file: expected certificates"),
            ("user_filter", json!("(uid=anna)"), "ldap.user_filter: "),
            ("user_filter", json!("(&(uid=%s)"), "ldap.user_filter: "),
            ("group_filter", json!("(objectClass=group)"), "ldap.group_filter: "),
            ("group_member", json!("memberUid"), "ldap.nested_groups: "),
        ] {
            let mut section =
                json!({ "url": "ldaps://ldap", "users": "", "groups": "", "nested_groups": true });
            section[setting] = value;
            let error = Directory::new(&serde_json::from_value(section).unwrap(), LdapOptions::default())
                .unwrap_err()
                .to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
