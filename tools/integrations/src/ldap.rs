//! An LDAP directory: whoever can sign in to it can sign in here.

use crate::{IntegrationsError, SignIns, path_text, read_secret};
use buckets_identity::{SignInError, SignInResult, SignedIn};
use ldap3::asn1::StructureTag;
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, ResultEntry, Scope, ldap_escape};
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// LDAP's code for a wrong password.
const INVALID_CREDENTIALS: u32 = 49;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LdapSection {
    /// `ldaps://HOST[:PORT]`, or `ldap://` on a network where nobody else listens.
    pub url: String,
    /// Who looks up users and groups. Left out: anybody may.
    pub bind_dn: Option<String>,
    /// The file with their password.
    pub bind_password_file: Option<PathBuf>,
    /// Where users are.
    pub users: String,
    /// The attribute with the name that they sign in with.
    #[serde(default = "user_name_default")]
    pub user_name: String,
    /// Where groups are. Their `cn` is the name of a group of this deployment.
    pub groups: String,
    /// The attribute with the DNs of their members.
    #[serde(default = "group_member_default")]
    pub group_member: String,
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
        if let Some(file) = &mut self.bind_password_file {
            *file = directory.join(&*file);
        }
    }

    /// What administrators may see, by the names in the configuration.
    pub(crate) fn shown(&self) -> Vec<(&'static str, String)> {
        let LdapSection { url, bind_dn, bind_password_file, users, user_name, groups, group_member } = self;
        vec![
            ("url", url.clone()),
            ("bind_dn", bind_dn.clone().unwrap_or_default()),
            ("bind_password_file", path_text(bind_password_file)),
            ("users", users.clone()),
            ("user_name", user_name.clone()),
            ("groups", groups.clone()),
            ("group_member", group_member.clone()),
        ]
    }

    /// The password of `bind_dn`, from its file as it is now.
    fn bind_password(&self) -> Result<String, String> {
        let Some(path) = &self.bind_password_file else { return Ok(String::new()) };
        let password = read_secret("ldap.bind_password_file", path)?;
        // The lookup would be anonymous, and could miss groups whose policies deny something.
        if password.is_empty() {
            return Err(format!("ldap.bind_password_file: {} is empty", path.display()));
        }
        Ok(password)
    }
}

#[derive(Debug)]
pub(crate) struct Directory {
    settings: LdapSection,
    pub(crate) sign_ins: SignIns,
}

/// An entry that was found.
struct Entry {
    dn: String,
    /// Of the attribute that was asked for: see [`name_of`].
    value: String,
}

impl Directory {
    pub(crate) fn settings(&self) -> &LdapSection {
        &self.settings
    }

    pub(crate) fn new(settings: &LdapSection) -> Result<Directory, IntegrationsError> {
        if !settings.url.starts_with("ldaps://") {
            if !settings.url.starts_with("ldap://") {
                let message = format!("ldap.url: expected ldaps://HOST (found {:?})", settings.url);
                return Err(IntegrationsError(message));
            }
            tracing::warn!(
                "ldap.url has no TLS: anybody who can read the network traffic sees the passwords of users"
            );
        }
        if settings.bind_dn.is_some() != settings.bind_password_file.is_some() {
            let message = "ldap: `bind_dn` and `bind_password_file` are required together";
            return Err(IntegrationsError(message.to_owned()));
        }
        settings.bind_password().map_err(IntegrationsError)?;
        Ok(Directory { settings: settings.clone(), sign_ins: SignIns::default() })
    }

    pub(crate) async fn sign_in(&self, user: &str, password: &str) -> SignInResult {
        let wrong = || SignInError::Rejected("the user name or the password is wrong".to_owned());
        // LDAP answers "success" to a name without a password, whatever the name is.
        if password.is_empty() {
            return Err(wrong());
        }
        let failed = |error: LdapError| SignInError::Unavailable(error.to_string());
        let LdapSection { url, bind_dn, users, user_name, groups, group_member, .. } = &self.settings;
        let settings = LdapConnSettings::new().set_conn_timeout(CONNECT_TIMEOUT);
        let (connection, mut ldap) = LdapConnAsync::with_settings(settings, url).await.map_err(failed)?;
        // It ends when `ldap` is dropped.
        tokio::spawn(connection.drive());
        if let Some(dn) = bind_dn {
            let password = self.settings.bind_password().map_err(SignInError::Unavailable)?;
            ldap.simple_bind(dn, &password).await.and_then(ldap3::LdapResult::success).map_err(failed)?;
        }
        let filter = format!("({user_name}={})", ldap_escape(user));
        let found = search(&mut ldap, users, &filter, user_name).await.map_err(failed)?;
        let [Entry { dn, value: subject }] = found.as_slice() else { return Err(wrong()) };
        let filter = format!("({group_member}={})", ldap_escape(dn.as_str()));
        let groups = search(&mut ldap, groups, &filter, "cn").await.map_err(failed)?;
        let bound = ldap.simple_bind(dn, password).await.map_err(failed)?;
        match bound.rc {
            0 => {}
            INVALID_CREDENTIALS => return Err(wrong()),
            _ => return Err(SignInError::Rejected(format!("the directory refuses the user: {bound}"))),
        }
        let _ = ldap.unbind().await;
        Ok(SignedIn {
            provider: "ldap".to_owned(),
            subject: subject.clone(),
            audience: String::new(),
            policies: Vec::new(),
            groups: groups.into_iter().map(|group| group.value).collect(),
            claims: vec![("ldap:user".to_owned(), dn.clone()), ("ldap:username".to_owned(), subject.clone())],
            token_claims: Vec::new(),
        })
    }
}

/// The entries below `base` that match and have the attribute.
async fn search(ldap: &mut Ldap, base: &str, filter: &str, attribute: &str) -> Result<Vec<Entry>, LdapError> {
    let (found, _) = ldap.search(base, Scope::Subtree, filter, [attribute]).await?.success()?;
    Ok(found.into_iter().filter_map(entry).collect())
}

/// `None` also for what is no entry, such as a referral. `ldap3` has a function for this, but it panics where a server breaks the protocol.
fn entry(found: ResultEntry) -> Option<Entry> {
    const SEARCH_RESULT_ENTRY: u64 = 4;
    let text = |tag: StructureTag| String::from_utf8(tag.expect_primitive()?).ok();
    let mut parts = found.0.match_id(SEARCH_RESULT_ENTRY)?.expect_constructed()?.into_iter();
    let dn = text(parts.next()?)?;
    let attribute = parts.next()?.expect_constructed()?.into_iter().next()?;
    let values = attribute.expect_constructed()?.into_iter().nth(1)?;
    let value = name_of(&dn, values.expect_constructed()?.into_iter().filter_map(text))?;
    Some(Entry { dn, value })
}

/// The value that names an entry: the one in the first part of its DN, or else the smallest. LDAP returns values in any order. The one that
/// somebody signs in with does not count either: with another name, they could avoid what a policy denies them.
fn name_of(dn: &str, values: impl Iterator<Item = String>) -> Option<String> {
    let first_part = dn.split(',').next().unwrap_or_default().to_lowercase();
    let in_dn: Vec<&str> = first_part.split('+').filter_map(|pair| Some(pair.split_once('=')?.1)).collect();
    values.min_by_key(|value| (!in_dn.contains(&value.to_lowercase().as_str()), value.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_is_not_anonymous_by_mistake() {
        let start = |dn: Option<&str>, file: Option<&str>| {
            let section = serde_json::json!({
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
    fn the_name_of_an_entry_does_not_depend_on_the_order_of_its_values() {
        for (dn, name) in [
            ("uid=Otto,ou=anna,dc=org", "otto"),
            ("cn=Otto Example+uid=otto,dc=org", "otto"),
            ("cn=Otto Example,ou=otto,dc=org", "anna"),
        ] {
            for values in [["anna", "otto"], ["otto", "anna"]] {
                assert_eq!(name_of(dn, values.into_iter().map(str::to_owned)).as_deref(), Some(name), "{dn}");
            }
        }
    }
}
