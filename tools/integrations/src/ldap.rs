//! An LDAP directory: whoever can sign in to it can sign in here.
//!
//! What must hold: a user gets all their groups, or is not signed in, because the policies of a group may deny something.

mod entry;

use crate::{IntegrationsError, SignIns, authorities, path_text, read_secret, trust};
use buckets_identity::directory::{DirectoryEntry, EntryKind, is_dn, normalized_dn};
use buckets_identity::{LookupResult, SignInError, SignInResult, SignedIn};
use entry::{Entry, GROUP_NUMBER};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, ldap_escape, parse_filter};
use reqwest::Url;
use rustls::ClientConfig;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// LDAP's code for a wrong password.
const INVALID_CREDENTIALS: u32 = 49;
/// Its codes for a DN that names nothing, and for an invalid one.
const NO_SUCH_ENTRY: [u32; 2] = [32, 34];
const ANY_ENTRY: &str = "(objectClass=*)";
/// Nested groups of one user. Active Directory allows about a thousand.
const GROUPS_MAX: usize = 2000;
/// Groups whose own groups are looked up with one search.
const GROUPS_PER_SEARCH: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LdapSection {
    /// `ldaps://`, or `ldap://` with `start_tls` or on a network where nobody else listens. Example: `"ldaps://ldap.example.com"`.
    pub url: String,
    /// Whether a connection to `ldap://` changes to TLS before anything else is sent. Default: `false`.
    #[serde(default)]
    pub start_tls: bool,
    /// CAs to trust besides those of the machine. Example: `"ldap-ca.pem"`.
    pub ca_file: Option<PathBuf>,
    /// Who looks up users and groups; without it, lookups are anonymous. Example: `"cn=buckets,dc=example,dc=com"`.
    pub bind_dn: Option<String>,
    /// Required with `bind_dn`. Example: `"ldap.password"`.
    pub bind_password_file: Option<PathBuf>,
    /// The password itself, from MinIO's variable.
    #[serde(skip)]
    pub bind_password: Option<String>,
    /// Where users are. Example: `"ou=people,dc=example,dc=com"`.
    pub users: String,
    /// The attribute with the sign-in name; `sAMAccountName` in Active Directory. Default: `"uid"`.
    #[serde(default = "user_name_default")]
    pub user_name: String,
    /// Finds a user, instead of `user_name`. `%s` is the sign-in name. Example: `"(mail=%s)"`.
    pub user_filter: Option<String>,
    /// Where groups are. Their `cn` is the name of a group of this deployment. Example: `"ou=groups,dc=example,dc=com"`.
    pub groups: String,
    /// The attribute with the DNs of their members, or `memberUid`, which has their names; empty: no groups. Default: `"member"`.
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
    /// A relative path is relative to the configuration file.
    pub fn resolve_in(&mut self, directory: &Path) {
        for file in [&mut self.bind_password_file, &mut self.ca_file].into_iter().flatten() {
            *file = directory.join(&*file);
        }
    }

    /// What administrators may see, by the names in the configuration.
    pub(crate) fn shown(&self) -> Vec<(&'static str, String)> {
        let LdapSection {
            url,
            start_tls,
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
            ("start_tls", start_tls.to_string()),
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

    /// The password of `bind_dn`, from its file as it is now.
    fn bind_password(&self) -> Result<String, String> {
        let Some(path) = &self.bind_password_file else {
            return Ok(self.bind_password.clone().unwrap_or_default());
        };
        let password = read_secret("ldap.bind_password_file", path)?;
        // The lookup would be anonymous, and could miss groups whose policies deny something.
        if password.is_empty() {
            return Err(format!("ldap.bind_password_file: {} is empty", path.display()));
        }
        Ok(password)
    }

    fn filter_for_user(&self, name: &str) -> String {
        match &self.user_filter {
            Some(filter) => fill(filter, name, ""),
            None => format!("({}={})", self.user_name, ldap_escape(name)),
        }
    }

    /// Matches whoever can sign in. Some filters have no room for a wildcard.
    fn filter_for_any_user(&self) -> String {
        let filter = self.user_filter.as_ref().map(|filter| filter.replace("%s", "*"));
        let takes_wildcard = |filter: &String| {
            !["~=*", ":=*", ">=*", "<=*"].iter().any(|rule| filter.contains(rule))
                && parse_filter(filter).is_ok()
        };
        filter.filter(takes_wildcard).unwrap_or_else(|| ANY_ENTRY.to_owned())
    }

    fn filter_for_groups(&self, dn: &str, name: &str) -> String {
        match &self.group_filter {
            Some(filter) => fill(filter, name, dn),
            None => format!("({}={})", self.group_member, ldap_escape(dn)),
        }
    }

    fn has_groups(&self) -> bool {
        self.group_filter.is_some() || !self.group_member.is_empty()
    }

    fn has_posix_groups(&self) -> bool {
        self.group_filter.is_none() && self.group_member.eq_ignore_ascii_case("memberUid")
    }

    fn check(&self) -> Result<(), String> {
        let url =
            Url::parse(&self.url).ok().filter(|url| url.host_str().is_some_and(|host| !host.is_empty()));
        match (url.as_ref().map(Url::scheme), self.start_tls) {
            (Some("ldaps"), false) | (Some("ldap"), true) => {}
            (Some("ldaps"), true) => return Err("ldap.start_tls: expected a URL with ldap://".to_owned()),
            (Some("ldap"), false) if self.ca_file.is_some() => {
                return Err("ldap.ca_file: expected a URL with ldaps://, or start_tls".to_owned());
            }
            (Some("ldap"), false) => tracing::warn!(
                "ldap.url has no TLS: anybody who can read the network traffic sees the passwords of users"
            ),
            _ => return Err(format!("ldap.url: expected ldaps://HOST (found {:?})", self.url)),
        }
        if self.bind_dn.is_some() != (self.bind_password_file.is_some() || self.bind_password.is_some()) {
            return Err("ldap: `bind_dn` and `bind_password_file` are required together".to_owned());
        }
        // A filter that is the same for everybody would give everybody the same groups.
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

    /// `None` without TLS.
    fn tls(&self) -> Result<Option<Arc<ClientConfig>>, IntegrationsError> {
        if !self.start_tls && !self.url.to_ascii_lowercase().starts_with("ldaps:") {
            return Ok(None);
        }
        let failed = |error: rustls::Error| IntegrationsError(format!("ldap: {error}"));
        let more = authorities("ldap", self.ca_file.as_deref())?;
        Ok(Some(Arc::new(trust::client_config(more).map_err(failed)?)))
    }
}

/// Replaces `%s` and `%d` in a filter, but not in what replaces them.
fn fill(filter: &str, name: &str, dn: &str) -> String {
    let parts: Vec<String> = filter.split("%s").map(|part| part.replace("%d", &ldap_escape(dn))).collect();
    parts.join(&*ldap_escape(name))
}

#[derive(Debug)]
pub(crate) struct Directory {
    settings: LdapSection,
    tls: Option<Arc<ClientConfig>>,
    pub(crate) sign_ins: SignIns,
}

impl Directory {
    pub(crate) fn settings(&self) -> &LdapSection {
        &self.settings
    }

    pub(crate) fn new(settings: &LdapSection) -> Result<Directory, IntegrationsError> {
        settings.check().map_err(IntegrationsError)?;
        Ok(Directory { settings: settings.clone(), tls: settings.tls()?, sign_ins: SignIns::default() })
    }

    pub(crate) async fn sign_in(&self, user: &str, password: &str) -> SignInResult {
        let wrong = || SignInError::Rejected("the user name or the password is wrong".to_owned());
        // LDAP answers "success" to a name without a password, whatever the name is.
        if password.is_empty() {
            return Err(wrong());
        }
        let mut ldap = self.connect().await?;
        let LdapSection { users, user_name, .. } = &self.settings;
        let filter = self.settings.filter_for_user(user.trim());
        let found = search(&mut ldap, users, &filter, &[user_name, GROUP_NUMBER]).await?;
        let [user] = found.as_slice() else { return Err(wrong()) };
        let who = self.holder_of(&mut ldap, user, user.name().ok_or_else(wrong)?).await?;
        let bound = ldap.simple_bind(&user.dn, password).await.map_err(unavailable)?;
        match bound.rc {
            0 => {}
            INVALID_CREDENTIALS => return Err(wrong()),
            _ => return Err(SignInError::Rejected(format!("the directory refuses the user: {bound}"))),
        }
        let _ = ldap.unbind().await;
        Ok(who)
    }

    /// What a sign-in would say of the user with this DN or name. `None` if the directory has no such user who can sign in.
    pub(crate) async fn describe(&self, name: &str) -> Result<Option<SignedIn>, SignInError> {
        let LdapSection { users, user_name, .. } = &self.settings;
        let attributes = [user_name.as_str(), GROUP_NUMBER];
        let mut ldap = self.connect().await?;
        let found = if !is_dn(name) {
            search(&mut ldap, users, &self.settings.filter_for_user(name.trim()), &attributes).await?
        } else if is_below(name, users) {
            read(&mut ldap, name, &self.settings.filter_for_any_user(), &attributes).await?
        } else {
            Vec::new()
        };
        let who = match found.as_slice() {
            [user] => {
                let hidden =
                    || SignInError::Unavailable(format!("it does not show the {user_name} of {name}"));
                Some(self.holder_of(&mut ldap, user, user.name().ok_or_else(hidden)?).await?)
            }
            // A directory that shows nothing to this account says the same of every user.
            _ if !users.is_empty() && read(&mut ldap, users, ANY_ENTRY, &["1.1"]).await?.is_empty() => {
                return Err(SignInError::Unavailable(format!("it does not show {users}")));
            }
            _ => None,
        };
        let _ = ldap.unbind().await;
        Ok(who)
    }

    async fn holder_of(&self, ldap: &mut Ldap, user: &Entry, name: &str) -> SignInResult {
        let mut groups = self.groups_of(ldap, user, name).await?;
        groups.push(user.dn.clone());
        Ok(SignedIn {
            provider: "ldap".to_owned(),
            subject: name.to_owned(),
            audience: String::new(),
            policies: Vec::new(),
            groups,
            claims: vec![
                ("ldap:user".to_owned(), user.dn.clone()),
                ("ldap:username".to_owned(), name.to_owned()),
            ],
            token_claims: Vec::new(),
        })
    }

    /// The entry with this DN, if it is where entries of its kind are. Users are also found by their names.
    pub(crate) async fn find(&self, kind: EntryKind, name: &str) -> LookupResult {
        let LdapSection { users, user_name, groups, .. } = &self.settings;
        let is_user = kind == EntryKind::User;
        let attributes = [user_name.as_str(), GROUP_NUMBER];
        let mut ldap = self.connect().await?;
        let found = match (is_dn(name), is_user) {
            (false, true) => {
                search(&mut ldap, users, &self.settings.filter_for_user(name.trim()), &attributes).await?
            }
            (true, true) if is_below(name, users) => read(&mut ldap, name, ANY_ENTRY, &attributes).await?,
            (true, false) if self.settings.has_groups() && is_below(name, groups) => {
                read(&mut ldap, name, ANY_ENTRY, &["cn"]).await?
            }
            _ => Vec::new(),
        };
        let [entry] = found.as_slice() else { return Ok(None) };
        let groups = match entry.name() {
            _ if !is_user => Vec::new(),
            Some(name) => self.groups_of(&mut ldap, entry, name).await?,
            None => return Ok(None),
        };
        let _ = ldap.unbind().await;
        Ok(normalized_dn(&entry.dn).map(|dn| DirectoryEntry::new(dn, groups)))
    }

    /// A connection as the account that looks up users.
    async fn connect(&self) -> Result<Ldap, SignInError> {
        let LdapSection { url, start_tls, bind_dn, .. } = &self.settings;
        let mut settings = LdapConnSettings::new().set_conn_timeout(CONNECT_TIMEOUT).set_starttls(*start_tls);
        if let Some(tls) = &self.tls {
            settings = settings.set_config(tls.clone());
        }
        let (connection, mut ldap) =
            LdapConnAsync::with_settings(settings, url).await.map_err(unavailable)?;
        // It ends when `ldap` is dropped.
        tokio::spawn(connection.drive());
        if let Some(dn) = bind_dn {
            let password = self.settings.bind_password().map_err(SignInError::Unavailable)?;
            ldap.simple_bind(dn, &password)
                .await
                .and_then(ldap3::LdapResult::success)
                .map_err(unavailable)?;
        }
        Ok(ldap)
    }

    /// The names and the DNs of the groups of a user. `name`: as the directory writes it, because `memberUid` does not ignore case.
    async fn groups_of(&self, ldap: &mut Ldap, user: &Entry, name: &str) -> Result<Vec<String>, SignInError> {
        let settings = &self.settings;
        if !settings.has_groups() {
            return Ok(Vec::new());
        }
        let mut filters = vec![settings.filter_for_groups(&user.dn, name)];
        if settings.has_posix_groups() {
            filters = vec![format!("(memberUid={})", ldap_escape(name))];
            // The primary group does not list its members.
            let primary =
                |number| format!("(&(objectClass=posixGroup)({GROUP_NUMBER}={}))", ldap_escape(number));
            filters.extend(user.group_number.as_deref().map(primary));
        }
        let (mut names, mut seen) = (BTreeSet::new(), BTreeSet::new());
        while !filters.is_empty() {
            let any = filters.split_off(filters.len().saturating_sub(GROUPS_PER_SEARCH)).concat();
            for group in search(ldap, &settings.groups, &format!("(|{any})"), &["cn"]).await? {
                // A group must not get the policies of another entry by having its DN as a name.
                names.extend(group.name().filter(|name| !is_dn(name)).cloned());
                names.insert(group.dn.clone());
                // Groups may contain each other. One must not get the groups of a user with its name, so its DN stands for that, too.
                if settings.nested_groups && seen.insert(group.dn.clone()) {
                    filters.push(settings.filter_for_groups(&group.dn, &group.dn));
                }
            }
            if seen.len() > GROUPS_MAX {
                return Err(SignInError::Rejected(format!("the user is in more than {GROUPS_MAX} groups")));
            }
        }
        Ok(names.into_iter().collect())
    }
}

fn unavailable(error: impl Into<LdapError>) -> SignInError {
    SignInError::Unavailable(error.into().to_string())
}

fn is_below(dn: &str, base: &str) -> bool {
    let [dn, base] = [dn, base].map(|text| normalized_dn(text).unwrap_or_default().to_lowercase());
    base.is_empty() || dn == base || dn.ends_with(&format!(",{base}"))
}

/// The entry with this DN if it matches, or none.
async fn read(
    ldap: &mut Ldap,
    dn: &str,
    filter: &str,
    attributes: &[&str],
) -> Result<Vec<Entry>, SignInError> {
    let found = ldap.search(dn, Scope::Base, filter, attributes).await.map_err(unavailable)?;
    if NO_SUCH_ENTRY.contains(&found.1.rc) {
        return Ok(Vec::new());
    }
    let (found, _) = found.success().map_err(unavailable)?;
    Ok(found.into_iter().filter_map(Entry::of).collect())
}

/// The entries below `base` that match. Fails if the server leaves some out.
async fn search(
    ldap: &mut Ldap,
    base: &str,
    filter: &str,
    attributes: &[&str],
) -> Result<Vec<Entry>, SignInError> {
    let found = ldap.search(base, Scope::Subtree, filter, attributes).await;
    let (found, _) = found.and_then(ldap3::SearchResult::success).map_err(unavailable)?;
    Ok(found.into_iter().filter_map(Entry::of).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_lookup_is_not_anonymous_by_mistake() {
        let start = |dn: Option<&str>, file: Option<&str>| {
            let section = json!({
                "url": "ldaps://ldap", "users": "", "groups": "", "bind_dn": dn, "bind_password_file": file
            });
            let section: LdapSection = serde_json::from_value(section).unwrap();
            Directory::new(&section).map(drop).map_err(|error| error.to_string())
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
    fn settings_that_cannot_work_are_refused() {
        for (setting, value, expected) in [
            ("url", json!("ldap://"), "ldap.url: "),
            ("start_tls", json!(true), "ldap.start_tls: "),
            ("ca_file", json!("/dev/null"), "ldap.ca_file: expected certificates"),
            ("user_filter", json!("(uid=anna)"), "ldap.user_filter: "),
            ("user_filter", json!("(&(uid=%s)"), "ldap.user_filter: "),
            ("group_filter", json!("(objectClass=group)"), "ldap.group_filter: "),
            ("group_member", json!("memberUid"), "ldap.nested_groups: "),
        ] {
            let mut section =
                json!({ "url": "ldaps://ldap", "users": "", "groups": "", "nested_groups": true });
            section[setting] = value;
            let error = Directory::new(&serde_json::from_value(section).unwrap()).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn names_stay_text_in_filters() {
        assert_eq!(
            fill("(|(a=%s)(b=%d)(c=%s))", "*)%d", r"cn=%s\,"),
            r"(|(a=\2a\29%d)(b=cn=%s\5c,)(c=\2a\29%d))"
        );
    }
}
