//! Sign-in through an LDAP directory: a user who matches the configured user search signs in to Buckets with
//! their directory password.
//!
//! What must hold: a user either gets all their groups or is not signed in, because the policies of a group
//! may deny something.

mod entry;
mod filter;
mod pass;
mod refused_binds;
mod settings;

use crate::{IntegrationsError, SignIns};
use buckets_identity::directory::{
    DIRECTORY_NAMES, DirectoryEntry, EntryKind, TYPED_NAME, is_dn, normalized_dn,
};
use buckets_identity::{LookupResult, SignInError, SignInResult, SignedIn};
use entry::{Entry, GROUP_NUMBER};
use filter::ANY_ENTRY;
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, ldap_escape};
pub(crate) use pass::Pass;
use refused_binds::RefusedBinds;
use rustls::ClientConfig;
pub use settings::LdapSection;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// LDAP's code for a wrong password.
const INVALID_CREDENTIALS: u32 = 49;
/// LDAP's result codes for a DN that does not exist, and for an invalid DN.
const NO_SUCH_ENTRY: [u32; 2] = [32, 34];
/// Maximum number of groups of one user, including nested groups. The limit applies only if `nested_groups`
/// is set. Active Directory allows about a thousand groups.
const GROUPS_MAX: usize = 2000;
/// Maximum number of groups whose parent groups are looked up in one search.
const GROUPS_PER_SEARCH: usize = 50;
/// Maximum number of additional names of a user that a `Deny` statement can match. Limited because they take
/// up space in the session token.
const ALIASES_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Directory {
    settings: LdapSection,
    user_bases: Vec<String>,
    group_bases: Vec<String>,
    /// The attributes that are read from a user's entry: first the name attributes, starting with the
    /// preferred one, and then [`GROUP_NUMBER`].
    user_attributes: Vec<String>,
    tls: Option<Arc<ClientConfig>>,
    refused_binds: Mutex<RefusedBinds>,
    pub(crate) sign_ins: SignIns,
}

/// The names of one user.
#[derive(Clone, Copy)]
struct Names<'a> {
    /// The user's name as it is spelled in the directory.
    in_directory: &'a str,
    /// The name with which the user was found; `None` if they were found by their DN.
    typed: Option<&'a str>,
    /// The name that policies see in the variable `ldap:username`.
    in_policies: &'a str,
}

impl Directory {
    pub(crate) fn new(settings: &LdapSection) -> Result<Directory, IntegrationsError> {
        settings.check().map_err(IntegrationsError)?;
        let bases = |text: &str| {
            if settings.follows_minio {
                text.split(';').map(str::trim).filter(|base| !base.is_empty()).map(str::to_owned).collect()
            } else {
                vec![text.to_owned()]
            }
        };
        let mut user_attributes = match &settings.user_filter {
            Some(filter) if settings.follows_minio => filter::name_attributes(filter),
            _ => vec![settings.user_name.clone()],
        };
        user_attributes.push(GROUP_NUMBER.to_owned());
        Ok(Directory {
            settings: settings.clone(),
            user_bases: bases(&settings.users),
            group_bases: bases(&settings.groups),
            user_attributes,
            tls: settings.tls()?,
            refused_binds: Mutex::default(),
            sign_ins: SignIns::default(),
        })
    }

    /// The settings that administrators may see.
    pub(crate) fn shown(&self) -> Vec<(&'static str, String)> {
        self.settings.shown()
    }

    pub(crate) async fn sign_in(&self, typed: &str, password: &str) -> SignInResult {
        let wrong = || SignInError::Rejected("the user name or the password is wrong".to_owned());
        // An LDAP server may treat a bind with an empty password as anonymous and report success for any
        // name, so an empty password is rejected here.
        if password.is_empty() {
            return Err(wrong());
        }
        let mut ldap = self.connect().await?;
        let user = self.user_by_name(&mut ldap, typed).await?.ok_or_else(wrong)?;
        let names = self.names_of(&user, Some(typed.trim())).ok_or_else(wrong)?;
        let who = self.holder_of(&mut ldap, &user, names).await?;
        let bound = ldap.simple_bind(&user.dn, password).await.map_err(unavailable)?;
        match bound.rc {
            0 => {}
            INVALID_CREDENTIALS => return Err(wrong()),
            _ => return Err(SignInError::Rejected(format!("the directory refuses the user: {bound}"))),
        }
        let _ = ldap.unbind().await;
        Ok(who)
    }

    /// Looks up the user with this DN or name, and returns the identity that a sign-in would produce. Returns
    /// `None` if the directory has no such user who can sign in.
    pub(crate) async fn describe(&self, name: &str) -> Result<Option<SignedIn>, SignInError> {
        let mut ldap = self.connect().await?;
        let typed = (!is_dn(name)).then(|| name.trim());
        let found = match typed {
            Some(typed) => self.user_by_name(&mut ldap, typed).await?,
            None => self.user_by_dn(&mut ldap, name, &self.settings.filter_for_any_user()).await?,
        };
        let Some(user) = found else {
            return self.visible_user_bases(&mut ldap).await.map(|_| None);
        };
        let hidden = || {
            SignInError::Unavailable(format!("it does not show the {} of {name}", self.settings.user_name))
        };
        let who = self.holder_of(&mut ldap, &user, self.names_of(&user, typed).ok_or_else(hidden)?).await?;
        let _ = ldap.unbind().await;
        Ok(Some(who))
    }

    /// Looks up a user who has signed in before, and returns their current identity and groups. Returns
    /// `None` if their entry is gone or no longer matches the filter.
    async fn describe_again(
        &self,
        ldap: &mut Ldap,
        known: &SignedIn,
    ) -> Result<Option<SignedIn>, SignInError> {
        let claim =
            |key: &str| known.claims.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
        let dn = claim("ldap:user").unwrap_or_default();
        let typed = claim(TYPED_NAME);
        let filter = match typed {
            Some(typed) => self.settings.filter_for_user(typed),
            None => self.settings.filter_for_any_user(),
        };
        let Some(user) = self.user_by_dn(ldap, dn, &filter).await? else {
            return self.visible_user_bases(ldap).await.map(|_| None);
        };
        // An entry may lose its name attribute and still match the filter. Its groups must still be
        // refreshed, so fall back to the known name.
        let former = Names { in_directory: &known.subject, typed, in_policies: &known.subject };
        let mut names = self.names_of(&user, typed).unwrap_or(former);
        if self.settings.follows_minio {
            names.in_policies = claim("ldap:username").unwrap_or(names.in_policies);
        }
        match self.holder_of(ldap, &user, names).await {
            // The user is in too many groups to sign in, so their access keys lose all group rights too.
            Err(SignInError::Rejected(_)) => Ok(Some(SignedIn { groups: Vec::new(), ..known.clone() })),
            who => who.map(Some),
        }
    }

    /// Searches for the user with this name. Returns `None` unless exactly one entry matches.
    async fn user_by_name(&self, ldap: &mut Ldap, name: &str) -> Result<Option<Entry>, SignInError> {
        let filter = self.settings.filter_for_user(name.trim());
        let bases = match &self.user_bases[..] {
            [_] => self.user_bases.clone(),
            _ => self.visible_user_bases(ldap).await?,
        };
        Ok(only(search(ldap, &bases, &filter, &self.user_attributes).await?))
    }

    async fn user_by_dn(
        &self,
        ldap: &mut Ldap,
        dn: &str,
        filter: &str,
    ) -> Result<Option<Entry>, SignInError> {
        if !self.user_bases.iter().any(|base| is_below(dn, base)) {
            return Ok(None);
        }
        read(ldap, dn, filter, &self.user_attributes).await
    }

    /// Returns the base DNs for users that are visible in the directory. An invisible base is taken to have
    /// been deleted together with its users. Fails if no base is visible, because the lookup account may have
    /// lost its rights, in which case every user would appear to be deleted.
    async fn visible_user_bases(&self, ldap: &mut Ldap) -> Result<Vec<String>, SignInError> {
        let mut visible = Vec::new();
        for base in &self.user_bases {
            if base.is_empty() || read(ldap, base, ANY_ENTRY, &["1.1"]).await?.is_some() {
                visible.push(base.clone());
            }
        }
        if visible.is_empty() {
            return Err(SignInError::Unavailable(format!(
                "it does not show {}",
                self.user_bases.join(" or ")
            )));
        }
        Ok(visible)
    }

    /// Returns the names of a user, or `None` if the entry has no name.
    fn names_of<'a>(&self, user: &'a Entry, typed: Option<&'a str>) -> Option<Names<'a>> {
        let name = user.name().map(String::as_str);
        if !self.settings.follows_minio {
            return name.map(|name| Names { in_directory: name, typed, in_policies: name });
        }
        // The user filter may match on attributes that the node cannot read, so the entry may show no name.
        // In that case use the name in the DN, which has only one spelling, unlike the name that the user
        // typed.
        let in_directory = name.or(typed.and(user.name_in_dn.as_deref()))?;
        Some(Names { in_directory, typed, in_policies: typed.unwrap_or(in_directory) })
    }

    async fn holder_of(&self, ldap: &mut Ldap, user: &Entry, names: Names<'_>) -> SignInResult {
        let mut groups = self.groups_of(ldap, user, names).await?;
        groups.push(user.dn.clone());
        let mut claims = vec![("ldap:user", user.dn.as_str()), ("ldap:username", names.in_policies)];
        claims.extend(names.typed.map(|typed| (TYPED_NAME, typed)));
        if self.settings.follows_minio {
            let aliases =
                user.all_names.iter().map(String::as_str).filter(|alias| *alias != names.in_directory);
            let in_directory = std::iter::once(names.in_directory).chain(aliases.take(ALIASES_MAX));
            claims.extend(in_directory.map(|name| (DIRECTORY_NAMES, name)));
        }
        Ok(SignedIn {
            provider: "ldap".to_owned(),
            subject: names.in_directory.to_owned(),
            groups,
            claims: claims.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
            ..SignedIn::default()
        })
    }

    /// Looks up a user or group by DN. The entry must lie below a base DN that is configured for its kind.
    /// Users can also be looked up by name.
    pub(crate) async fn find(&self, kind: EntryKind, name: &str) -> LookupResult {
        let is_user = kind == EntryKind::User;
        let typed = (!is_dn(name)).then(|| name.trim());
        let is_among_groups =
            self.settings.has_groups() && self.group_bases.iter().any(|base| is_below(name, base));
        let mut ldap = self.connect().await?;
        let found = match typed {
            Some(typed) if is_user => self.user_by_name(&mut ldap, typed).await?,
            None if is_user => self.user_by_dn(&mut ldap, name, ANY_ENTRY).await?,
            None if is_among_groups => read(&mut ldap, name, ANY_ENTRY, &["cn"]).await?,
            _ => None,
        };
        let Some(entry) = found else { return Ok(None) };
        let groups = match self.names_of(&entry, typed) {
            _ if !is_user => Vec::new(),
            Some(names) => self.groups_of(&mut ldap, &entry, names).await?,
            None => return Ok(None),
        };
        let _ = ldap.unbind().await;
        Ok(normalized_dn(&entry.dn).map(|dn| DirectoryEntry::new(dn, groups)))
    }

    /// Connects to the directory, and binds as the lookup account if one is configured.
    async fn connect(&self) -> Result<Ldap, SignInError> {
        let LdapSection { url, bind_dn, .. } = &self.settings;
        let mut settings = LdapConnSettings::new()
            .set_conn_timeout(CONNECT_TIMEOUT)
            .set_starttls(self.settings.starts_tls());
        if let Some(tls) = &self.tls {
            settings = settings.set_config(tls.clone());
        }
        let (connection, mut ldap) =
            LdapConnAsync::with_settings(settings, url).await.map_err(|error| match error {
                // Before the first bind, only the request for TLS can have a result.
                LdapError::LdapResult { result } => SignInError::Unavailable(format!(
                    "it does not offer TLS ({result}); give it a certificate, or send passwords unencrypted with `start_tls = false` in [ldap]"
                )),
                error => unavailable(error),
            })?;
        // The task that drives the connection exits when `ldap` is dropped.
        tokio::spawn(connection.drive());
        if let Some(dn) = bind_dn {
            self.bind_for_lookups(&mut ldap, dn).await?;
        }
        Ok(ldap)
    }

    async fn bind_for_lookups(&self, ldap: &mut Ldap, dn: &str) -> Result<(), SignInError> {
        // Only one bind as the lookup account runs at a time. Otherwise concurrent sign-ins would all try a
        // password that the directory has just begun to refuse.
        let mut refused_binds = self.refused_binds.lock().await;
        let password = self.settings.bind_password().map_err(SignInError::Unavailable)?;
        refused_binds.begin(&password, Instant::now()).map_err(|pause| {
            SignInError::Unavailable(format!(
                "it has refused the password of the lookup account; the same password is tried again in {} seconds",
                pause.as_secs() + 1
            ))
        })?;
        let bound =
            ldap.with_timeout(CONNECT_TIMEOUT).simple_bind(dn, &password).await.map_err(unavailable)?;
        match bound.rc {
            0 => refused_binds.note_success(),
            INVALID_CREDENTIALS => refused_binds.note_refusal(password, Instant::now()),
            _ => {}
        }
        let refused = |error| SignInError::Unavailable(format!("it has refused the lookup account: {error}"));
        bound.success().map(drop).map_err(refused)
    }

    /// The names and the DNs of the groups of a user.
    async fn groups_of(
        &self,
        ldap: &mut Ldap,
        user: &Entry,
        names: Names<'_>,
    ) -> Result<Vec<String>, SignInError> {
        // `memberUid` is case-sensitive, so the search must include the name as the directory spells it.
        let name = names.in_directory;
        let settings = &self.settings;
        if !settings.has_groups() {
            return Ok(Vec::new());
        }
        let mut filters = vec![settings.filter_for_groups(&user.dn, name)];
        if names.in_policies != name {
            filters.push(settings.filter_for_groups(&user.dn, names.in_policies));
        }
        if settings.has_posix_groups() {
            filters = vec![format!("(memberUid={})", ldap_escape(name))];
            // A user's primary group does not list its members, so it is found by its group number.
            let primary =
                |number| format!("(&(objectClass=posixGroup)({GROUP_NUMBER}={}))", ldap_escape(number));
            filters.extend(user.group_number.as_deref().map(primary));
        }
        let mut names = BTreeSet::new();
        let mut seen = BTreeSet::new();
        while !filters.is_empty() {
            let any = filters.split_off(filters.len().saturating_sub(GROUPS_PER_SEARCH)).concat();
            for group in search(ldap, &self.group_bases, &format!("(|{any})"), &["cn"]).await? {
                // Ignore a group name that looks like a DN. Otherwise a group could gain the policies of
                // another entry by using that entry's DN as its name.
                names.extend(group.name().filter(|name| !is_dn(name)).cloned());
                names.insert(group.dn.clone());
                // Groups may contain each other, so `seen` breaks cycles. The group's DN is also passed as
                // its name, so that a group cannot inherit the groups of a user with the same name.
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

fn only(mut entries: Vec<Entry>) -> Option<Entry> {
    if entries.len() == 1 { entries.pop() } else { None }
}

/// Reads the entry with this DN. Returns `None` if it does not exist or does not match `filter`.
async fn read(
    ldap: &mut Ldap,
    dn: &str,
    filter: &str,
    attributes: &[impl AsRef<str>],
) -> Result<Option<Entry>, SignInError> {
    let attributes: Vec<&str> = attributes.iter().map(AsRef::as_ref).collect();
    let found = ldap.search(dn, Scope::Base, filter, &attributes).await.map_err(unavailable)?;
    if NO_SUCH_ENTRY.contains(&found.1.rc) {
        return Ok(None);
    }
    let (found, _) = found.success().map_err(unavailable)?;
    Ok(only(found.into_iter().filter_map(|entry| Entry::from_result(entry, &attributes)).collect()))
}

/// Returns the entries below any of the `bases` that match `filter`, without duplicates. Fails if the server
/// returns an incomplete result.
async fn search(
    ldap: &mut Ldap,
    bases: &[String],
    filter: &str,
    attributes: &[impl AsRef<str>],
) -> Result<Vec<Entry>, SignInError> {
    let attributes: Vec<&str> = attributes.iter().map(AsRef::as_ref).collect();
    let mut entries = Vec::new();
    for base in bases {
        let found = ldap.search(base, Scope::Subtree, filter, &attributes).await;
        let (found, _) = found.and_then(ldap3::SearchResult::success).map_err(unavailable)?;
        entries.extend(found.into_iter().filter_map(|entry| Entry::from_result(entry, &attributes)));
    }
    // One base may lie below another, so remove duplicate entries.
    let mut seen = BTreeSet::new();
    entries.retain(|entry| seen.insert(entry.dn.clone()));
    Ok(entries)
}
