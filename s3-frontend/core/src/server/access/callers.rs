//! A core's cache of callers, the holders of access keys.
//!
//! What must hold:
//! - Cached data is derived from the newest identity records on this node, so revoking a key or a permission
//!   takes effect as soon as the change reaches this node.
//! - Decrypted secret keys are not cached, only the signing keys derived from them.
//! - Evicting a caller does not discard the unreported time at which its key was last used.

use super::parsing::ParsingLimit;
use super::root_proofs::{RootProofs, SlowHash};
use super::usage::QuotaHolder;
use crate::protocol::limits::{CALLER_POLICIES_BYTES_MAX, CALLERS_MAX};
use crate::protocol::s3::auth::signing::SigningKey;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::server::options::RootKey;
use crate::server::telemetry::log_limit::{Line, LogLimit};
use arc_swap::ArcSwap;
use buckets_admin_api::Quota;
use buckets_engine::api::{AccountId, IdentityRecords};
use buckets_engine::object::store::Store;
use buckets_identity::claim_rules::ConfiguredProviders;
use buckets_identity::person::LEVEL_OF_DEFAULT_LAPSE;
use buckets_identity::sites::denial_record;
use buckets_identity::{
    AccessKey, Account, Caller, CallerError, DEFAULT_ACCOUNT, Holders, PublicAccessBlock, SessionKey,
    UserQuota, account_record, canonical_id, get, list,
};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

/// One core's cache of callers.
pub struct Callers {
    store: Store,
    root_key: Arc<ArcSwap<RootKey>>,
    pub root_proofs: RootProofs,
    providers: Option<ConfiguredProviders>,
    known: RefCell<CachedCallers>,
    parsing: ParsingLimit,
    /// Rate-limits log lines about unreadable identity records, because anyone who knows an affected access
    /// key can trigger them.
    unreadable: LogLimit,
}

/// The cached data that is derived from one version of the identity records.
#[derive(Default)]
struct CachedCallers {
    records: Arc<IdentityRecords>,
    /// Callers keyed by access key, each with its encrypted secret key. For the root key the encrypted key is
    /// empty, because root's secret is not stored here.
    of_keys: HashMap<String, (Rc<Caller>, Vec<u8>)>,
    /// Callers with temporary credentials, keyed by access key. Each session has its own access key.
    of_sessions: HashMap<String, Rc<Caller>>,
    /// The callers of links, keyed by the link's name. No signed request can find these callers.
    of_links: HashMap<String, Rc<Caller>>,
    /// Cached signing keys, keyed by access key. Their callers are also in `of_keys` or `of_sessions`, which
    /// bounds the number of entries.
    signers: HashMap<String, Signer>,
    /// The last-use times of access keys that have not been reported yet, in Unix milliseconds. They are kept
    /// here when their callers are evicted.
    last_uses: HashMap<String, u64>,
    /// The root key that was in effect when the callers were cached. It is tracked because one of the callers
    /// may be the root user.
    root_key_of_callers: Arc<RootKey>,
    /// The total size of the policies of the cached callers. See [`Caller::policy_bytes`].
    policy_bytes: usize,
    session_key: Option<Rc<SessionKey>>,
    /// All accounts, keyed by canonical user id. Built on the first lookup.
    by_canonical_id: Option<HashMap<String, AccountId>>,
    accounts: HashMap<AccountId, Rc<Account>>,
    /// The members of groups and the holders of policies, keyed by account. Each entry is built on first use.
    holders: HashMap<String, Rc<Holders>>,
    /// The cached quotas of the owners and creators of buckets, including entries for holders without a
    /// quota.
    quotas: HashMap<QuotaHolder, Quota>,
}

/// The sender of a signed request, with a cached signing key.
struct Signer {
    caller: Rc<Caller>,
    is_session: bool,
    scope: String,
    /// The signing key for `scope`.
    key: SigningKey,
}

impl Callers {
    pub(super) fn new(
        store: Store,
        root_key: Arc<ArcSwap<RootKey>>,
        providers: Option<ConfiguredProviders>,
        slow_hash: SlowHash,
    ) -> Callers {
        Callers {
            root_proofs: RootProofs::new(store.clone(), slow_hash),
            store,
            root_key,
            providers,
            known: RefCell::default(),
            parsing: ParsingLimit::default(),
            unreadable: LogLimit::default(),
        }
    }

    /// Returns the identity provider settings from which the sessions and keys of externally authenticated
    /// people get their permissions. The settings change only with a restart.
    pub fn providers(&self) -> Option<&ConfiguredProviders> {
        self.providers.as_ref()
    }

    /// Returns the newest identity records that this node has.
    pub fn records(&self) -> Arc<IdentityRecords> {
        self.update();
        self.known.borrow().records.clone()
    }

    fn update(&self) {
        let newer = self.store.newer_identities(&self.known.borrow().records);
        if let Some(records) = newer {
            let last_uses = self.take_last_uses();
            self.known.replace(CachedCallers { records, last_uses, ..CachedCallers::default() });
        }
    }

    /// Removes and returns the last-use times of access keys, in Unix milliseconds. Each use is returned only
    /// once.
    pub(crate) fn take_last_uses(&self) -> HashMap<String, u64> {
        let mut known = self.known.borrow_mut();
        known.collect_last_uses();
        std::mem::take(&mut known.last_uses)
    }

    /// Puts back last-use times that could not be reported.
    pub(crate) fn keep_last_uses(&self, uses: HashMap<String, u64>) {
        let mut known = self.known.borrow_mut();
        for (access_key, unix_ms) in uses {
            // An existing entry is newer than the time that is put back, so keep it.
            known.last_uses.entry(access_key).or_insert(unix_ms);
        }
    }

    /// Returns the holder of an access key, together with the secret key.
    pub fn find(
        &self,
        access_key: &str,
        token: Option<&str>,
        unix_ms: u64,
    ) -> S3Result<(Rc<Caller>, String)> {
        let loaded = self.check_loaded();
        self.find_in_records(access_key, token, unix_ms).map_err(|refusal| loaded.err().unwrap_or(refusal))
    }

    /// Fails with status 503 until this node has loaded the identity records. Clients retry a 503, but would
    /// not retry an authentication error.
    pub fn check_loaded(&self) -> S3Result<()> {
        if self.store.has_loaded_identities() {
            return Ok(());
        }
        let message = "This node has not loaded the users yet. If this persists, `bucketsctl info` with root's keys says why.";
        Err(Code::ServiceUnavailable.with_message(message))
    }

    fn find_in_records(
        &self,
        access_key: &str,
        token: Option<&str>,
        unix_ms: u64,
    ) -> S3Result<(Rc<Caller>, String)> {
        self.update();
        let root = self.root_key.load();
        self.known.borrow_mut().follow(&root);
        let found = match token.filter(|token| !token.is_empty()) {
            Some(token) => self.of_session(&root, access_key, token)?,
            None if access_key == root.access_key => {
                let of_keys = &mut self.known.borrow_mut().of_keys;
                let known = of_keys.get(access_key).map(|(caller, _)| caller.clone());
                let caller = known.unwrap_or_else(|| {
                    let caller = Rc::new(Caller::of_root_key(access_key, root.fingerprint()));
                    of_keys.insert(access_key.to_owned(), (caller.clone(), Vec::new()));
                    caller
                });
                (caller, root.secret_key.clone())
            }
            None => self.of_key(access_key)?,
        };
        let is_expired = self.is_expired(&found.0, unix_ms);
        match token {
            Some(_) if is_expired => Err(Code::ExpiredToken.into()),
            None if is_expired => {
                Err(S3Error { message: "The access key has expired.".into(), ..unknown(access_key) })
            }
            _ => Ok(found),
        }
    }

    fn is_expired(&self, caller: &Caller, unix_ms: u64) -> bool {
        let has_passed = |end: Option<u64>| end.is_some_and(|end| end <= unix_ms);
        // The format level is read here, because a cached caller outlasts the end of an upgrade.
        has_passed(caller.expires_unix_ms)
            || has_passed(caller.lapses_unix_ms) && self.store.topology().level >= LEVEL_OF_DEFAULT_LAPSE
    }

    /// Like [`Callers::find`], but for the sender of a request whose signature was verified earlier. Fails if
    /// the access key's secret key has changed since, because the access key may then belong to someone else.
    pub fn find_again(
        &self,
        caller: &Caller,
        token: Option<&str>,
        unix_ms: u64,
    ) -> S3Result<(Rc<Caller>, String)> {
        let found = self.find(&caller.access_key, token, unix_ms)?;
        if found.0.has_same_secret_key(caller) { Ok(found) } else { Err(unknown(&caller.access_key)) }
    }

    /// Like [`Callers::find`], but returns the signing key for `scope` instead of the secret key. The signing
    /// key is cached, so that a stored secret key is not decrypted for every request.
    pub fn find_signer(
        &self,
        access_key: &str,
        token: Option<&str>,
        unix_ms: u64,
        scope: &str,
    ) -> S3Result<(Rc<Caller>, SigningKey)> {
        self.update();
        let is_session = token.is_some_and(|token| !token.is_empty());
        let known = self.known.borrow_mut().signer(&self.root_key.load(), access_key, is_session, scope);
        let known_key = match known {
            Some((caller, key)) if !is_session && !self.is_expired(&caller, unix_ms) => {
                return Ok((caller, key));
            }
            // A session can reuse its cached signing key, but its token has to be verified for every request.
            Some((_, key)) if is_session => Some(key),
            // Do not reuse the signing key of an expired access key, which may just have been renewed with
            // another secret key.
            _ => None,
        };
        let (caller, secret_key) = self.find(access_key, token, unix_ms)?;
        if let Some(key) = known_key {
            return Ok((caller, key));
        }
        let key = SigningKey::derive(&secret_key, scope);
        let signer = Signer { caller: caller.clone(), is_session, scope: scope.to_owned(), key: key.clone() };
        self.known.borrow_mut().keep_signer(access_key, signer);
        Ok((caller, key))
    }

    /// Returns the caller of the link `name`. `load` builds that caller if it is not cached.
    pub(crate) fn find_link(
        &self,
        name: &str,
        unix_ms: u64,
        load: impl FnOnce() -> S3Result<Caller>,
    ) -> S3Result<Rc<Caller>> {
        self.check_loaded()?;
        self.update();
        let root = self.root_key.load_full();
        self.known.borrow_mut().follow(&root);
        let cached = self.known.borrow().of_links.get(name).cloned();
        let caller = match cached {
            Some(caller) => caller,
            None => {
                let records = self.known.borrow().records.clone();
                let caller = Rc::new(load()?);
                let mut known = self.known.borrow_mut();
                // Another core may have published a revocation during `load`, which has then cleared the cache.
                if Arc::ptr_eq(&records, &known.records) && Arc::ptr_eq(&root, &known.root_key_of_callers) {
                    known.make_space_for(&caller);
                    known.of_links.insert(name.to_owned(), caller.clone());
                }
                caller
            }
        };
        if self.is_expired(&caller, unix_ms) { Err(Code::AccessDenied.into()) } else { Ok(caller) }
    }

    /// Runs `load`, which builds a caller of `account`, and returns its result. Fails with `SlowDown` if too
    /// many policies have been parsed for the account recently.
    pub fn within_limit<T>(
        &self,
        account: &str,
        load: impl FnOnce() -> Result<T, CallerError>,
    ) -> S3Result<Result<T, CallerError>> {
        Ok(self.parsing.run(account, self.store.env().now(), load)?.0)
    }

    fn of_key(&self, access_key: &str) -> S3Result<(Rc<Caller>, String)> {
        let mut known = self.known.borrow_mut();
        if !known.of_keys.contains_key(access_key) {
            let key = get::<AccessKey>(&known.records, access_key).ok_or_else(|| unknown(access_key))?;
            let load = || Caller::of_key(&known.records, access_key, self.providers());
            let (loaded, parsed_bytes) = self.parsing.run(&key.account, self.store.env().now(), load)?;
            let (caller, sealed) = loaded.map_err(|error| self.refusal(access_key, &error))?;
            let caller = Rc::new(caller);
            self.parsing.keep(&caller, parsed_bytes);
            known.make_space_for(&caller);
            known.of_keys.insert(access_key.to_owned(), (caller, sealed));
        }
        let (caller, sealed) = &known.of_keys[access_key];
        let Some(secret_key) = self.store.decrypt_secret(access_key, sealed) else {
            self.store.check_seal()?;
            if let Some(Line { suppressed }) = self.unreadable.line(self.store.env().now()) {
                tracing::error!(
                    access_key,
                    suppressed,
                    "the secret key of a user cannot be decrypted: was the deployment's secret changed, or the node started without its \
                     cluster file, or the master key set aside? Otherwise give the access key a new secret key"
                );
            }
            return Err(unknown(access_key));
        };
        Ok((caller.clone(), secret_key))
    }

    fn of_session(&self, root: &RootKey, access_key: &str, token: &str) -> S3Result<(Rc<Caller>, String)> {
        let session_key = self.key_of_tokens()?;
        let mut session = session_key.open(token).ok_or(Code::InvalidToken)?;
        if session.access_key != access_key {
            return Err(Code::InvalidToken.into());
        }
        let is_of_root = session.parent_key.as_deref() == Some(&*root.access_key);
        let fingerprint = is_of_root.then(|| root.fingerprint());
        if let Some(proof) = session.root_proof.take() {
            let proved = fingerprint.filter(|fingerprint| self.root_proofs.matches(&proof, *fingerprint));
            session.root_secret = Some(proved.ok_or(Code::ExpiredToken)?);
        }
        if session.root_secret != fingerprint {
            // Root's key has changed since the session was issued, and root's former access key may now
            // belong to a user.
            return Err(Code::ExpiredToken.into());
        }
        let mut known = self.known.borrow_mut();
        if let Some(caller) = known.of_sessions.get(access_key) {
            return Ok((caller.clone(), session.secret_key));
        }
        let claims = session_key.claims(token).ok_or(Code::InvalidToken)?;
        let load = || {
            Caller::of_session_with_providers(
                &known.records,
                &session,
                &root.access_key,
                claims,
                self.providers(),
            )
        };
        let (caller, parsed_bytes) = self.parsing.run(&session.account, self.store.env().now(), load)?;
        let caller = Rc::new(caller.map_err(|error| self.refusal(access_key, &error))?);
        self.parsing.keep(&caller, parsed_bytes);
        known.make_space_for(&caller);
        known.of_sessions.insert(access_key.to_owned(), caller.clone());
        Ok((caller, session.secret_key))
    }

    fn refusal(&self, access_key: &str, error: &CallerError) -> S3Error {
        if *error == CallerError::PoliciesTooLong {
            let message = format!(
                "The caller is refused: {error}. Detach some policies, or remove the user from groups."
            );
            return Code::AccessDenied.with_message(message);
        }
        if let CallerError::Unreadable(_) = error {
            if let Some(Line { suppressed }) = self.unreadable.line(self.store.env().now()) {
                tracing::error!(access_key, %error, suppressed, "requests are refused because the user's policies cannot be read");
            }
            return Code::AccessDenied.with_message("A policy of the user cannot be read.");
        }
        unknown(access_key)
    }

    /// Returns the key that checks session tokens. Fails with status 503 while this node cannot decrypt that key,
    /// and with `InvalidToken` if no token can be valid.
    pub fn key_of_tokens(&self) -> S3Result<Rc<SessionKey>> {
        if let Some(key) = self.session_key() {
            return Ok(key);
        }
        self.store.check_seal()?;
        Err(Code::InvalidToken.into())
    }

    /// Returns the key that protects session tokens, if the deployment has one.
    pub fn session_key(&self) -> Option<Rc<SessionKey>> {
        self.update();
        let mut known = self.known.borrow_mut();
        if known.session_key.is_none() {
            let loaded =
                SessionKey::load(&known.records, |name, sealed| self.store.decrypt_secret(name, sealed));
            known.session_key = loaded.map(Rc::new);
        }
        known.session_key.clone()
    }

    pub(crate) fn public_access_block(&self, account: AccountId) -> PublicAccessBlock {
        self.account(account).public_access_block.unwrap_or_default()
    }

    /// The record of an account.
    pub fn account(&self, id: AccountId) -> Rc<Account> {
        self.update();
        let mut known = self.known.borrow_mut();
        let CachedCallers { records, accounts, .. } = &mut *known;
        let found = accounts.entry(id).or_insert_with(|| {
            let mut account = get::<Account>(records, id.as_str()).unwrap_or_default();
            if records.contains_key(&denial_record(&account_record(id.as_str()))) {
                // This site has rejected a change to the account that came from another site. That change
                // might have blocked public access, so public access is blocked to be safe.
                let block = account.public_access_block.get_or_insert_default();
                block.ignore_public_acls = true;
                block.restrict_public_buckets = true;
            }
            Rc::new(account)
        });
        found.clone()
    }

    /// Returns the members of an account's groups and the holders of its policies, according to `records`.
    /// The result is cached for each version of the records.
    pub async fn holders(&self, records: &Arc<IdentityRecords>, account: &str) -> Rc<Holders> {
        let are_known = || Arc::ptr_eq(records, &self.known.borrow().records);
        if are_known()
            && let Some(holders) = self.known.borrow().holders.get(account)
        {
            return holders.clone();
        }
        let env = self.store.env();
        let holders = Rc::new(Holders::read(records, account, async || env.yield_if_needed().await).await);
        // Cache the result only if the records have not changed during the read.
        if are_known() {
            self.known.borrow_mut().holders.insert(account.to_owned(), holders.clone());
        }
        holders
    }

    /// The quota of a user or account.
    pub fn quota(&self, holder: QuotaHolder) -> Quota {
        self.update();
        let mut known = self.known.borrow_mut();
        let CachedCallers { records, quotas, .. } = &mut *known;
        *quotas.entry(holder).or_insert_with(|| match holder {
            QuotaHolder::Account(id) => {
                let account = get::<Account>(records, id.as_str()).unwrap_or_default();
                Quota { bytes: account.quota_bytes, objects: account.quota_objects }
            }
            QuotaHolder::User(account, id_hash) => {
                let UserQuota { bytes, objects } = UserQuota::of(records, account.as_str(), id_hash);
                Quota { bytes, objects }
            }
        })
    }

    /// Returns the account that has this canonical user id.
    pub(crate) fn account_of_canonical_id(&self, id: &str) -> Option<AccountId> {
        self.update();
        let mut known = self.known.borrow_mut();
        let CachedCallers { records, by_canonical_id, .. } = &mut *known;
        let by_canonical_id = by_canonical_id.get_or_insert_with(|| {
            let accounts = list::<Account>(records).map(|(id, _)| id).chain([DEFAULT_ACCOUNT]);
            accounts.filter_map(|id| Some((canonical_id(id), AccountId::parse(id)?))).collect()
        });
        by_canonical_id.get(id).copied()
    }
}

impl CachedCallers {
    /// Returns the cached caller and signing key for this access key and scope, if any.
    fn signer(
        &mut self,
        root: &Arc<RootKey>,
        access_key: &str,
        is_session: bool,
        scope: &str,
    ) -> Option<(Rc<Caller>, SigningKey)> {
        self.follow(root);
        let signer = self.signers.get(access_key)?;
        let is_same = signer.is_session == is_session && signer.scope == scope;
        is_same.then(|| (signer.caller.clone(), signer.key.clone()))
    }

    /// Caches a signing key, unless its scope is too long. The signature has not been verified yet, so anyone
    /// can send any scope.
    fn keep_signer(&mut self, access_key: &str, signer: Signer) {
        const SCOPE_BYTES_MAX: usize = 128;
        if signer.scope.len() <= SCOPE_BYTES_MAX {
            self.signers.insert(access_key.to_owned(), signer);
        }
    }

    /// Clears the cached callers if the root key has changed, because the new or the old root access key may
    /// also be a user's access key.
    fn follow(&mut self, root: &Arc<RootKey>) {
        if !Arc::ptr_eq(&self.root_key_of_callers, root) {
            self.forget_callers();
            self.root_key_of_callers = root.clone();
        }
    }

    fn forget_callers(&mut self) {
        self.collect_last_uses();
        self.of_keys.clear();
        self.of_sessions.clear();
        self.of_links.clear();
        self.signers.clear();
        self.policy_bytes = 0;
    }

    fn collect_last_uses(&mut self) {
        for (access_key, (caller, _)) in &self.of_keys {
            if let Some(unix_ms) = caller.last_use.take() {
                self.last_uses.insert(access_key.clone(), unix_ms);
            }
        }
    }

    /// Accounts for a caller that is about to be cached, and evicts all other callers if there are too many
    /// or their policies are too large. The limit is needed because anyone with an access key can create any
    /// number of sessions, each with its own policy.
    fn make_space_for(&mut self, caller: &Caller) {
        self.policy_bytes += caller.policy_bytes();
        let callers = self.of_keys.len() + self.of_sessions.len() + self.of_links.len();
        if callers >= CALLERS_MAX || self.policy_bytes > CALLER_POLICIES_BYTES_MAX {
            self.forget_callers();
            self.policy_bytes = caller.policy_bytes();
        }
    }
}

fn unknown(access_key: &str) -> S3Error {
    Code::InvalidAccessKeyId.with_detail("AWSAccessKeyId", access_key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_identity::{Session, SessionOf, SessionPolicies};

    #[test]
    fn a_signing_key_is_for_one_scope_and_forgotten_with_the_root_key() {
        const SCOPE: &str = "20130524/us-east-1/s3/aws4_request";
        let mut known = CachedCallers::default();
        let signer = |scope: &str| Signer {
            caller: Rc::new(Caller::root(DEFAULT_ACCOUNT, "AK")),
            is_session: false,
            scope: scope.to_owned(),
            key: SigningKey::derive("s", scope),
        };
        known.keep_signer("AK", signer(SCOPE));
        // This one is too long to replace it.
        known.keep_signer("AK", signer(&SCOPE.replace("east", &"e".repeat(1000))));
        let root = known.root_key_of_callers.clone();
        assert!(known.signer(&root, "AK", false, SCOPE).is_some());
        assert!(known.signer(&root, "AK", true, SCOPE).is_none());
        for (from, to) in [("24/", "25/"), ("us-east-1", "eu-west-1"), ("/s3/", "/sts/")] {
            assert!(known.signer(&root, "AK", false, &SCOPE.replace(from, to)).is_none(), "{to}");
        }
        // It may have another secret key.
        known.signer(&Arc::new(RootKey::clone(&root)), "AK", false, SCOPE);
        assert!(known.signers.is_empty());
    }

    #[test]
    fn policies_of_sessions_do_not_fill_the_memory() {
        let mut known = CachedCallers::default();
        let mut longest = 0;
        for number in 0..2000 {
            let id = format!("{number}{}", "x".repeat(1900));
            let text =
                format!(r#"{{"Statement":{{"Sid":"{id}","Effect":"Allow","Action":"*","Resource":"*"}}}}"#);
            let policies = SessionPolicies { text: Some(text), ..SessionPolicies::default() };
            let session = Session::new(DEFAULT_ACCOUNT, SessionOf::Root {}, policies, 0, 900, &|| number);
            let caller = Caller::of_session(&known.records, &session, "root").unwrap();
            known.make_space_for(&caller);
            known.of_sessions.insert(number.to_string(), Rc::new(caller));
            longest = longest.max(known.of_sessions.len());
        }
        assert!((800..=CALLER_POLICIES_BYTES_MAX / 1900).contains(&longest), "{longest}");
    }
}
