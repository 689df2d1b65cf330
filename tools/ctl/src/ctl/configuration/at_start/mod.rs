//! Creates what is declared for the start of a node: the file of `--apply`, `MINIO_DEFAULT_BUCKETS`, and the empty folders of a new volume.
//!
//! A pass reads what exists, and creates the rest. After an error it is repeated, because another node may have been faster.
//!
//! What must hold:
//! - What exists is not changed.
//! - Any number of nodes may do this at once, and each may be killed at any moment. So an identity is created by one request, and a bucket is
//!   marked until it has its settings.

mod buckets;
mod declaration;

use super::apply::{Action, Change, account_differences, differences, key_changes, new_account, perform};
use super::export::{accounts, bucket_names};
use super::{Configuration, DEFAULT_ACCOUNT};
use crate::ctl::CtlError;
use buckets_admin_api::{Identities, IdentityRequest};
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_tools_node::config::NodeConfig;
use buckets_tools_node::daemon::set_up::{OwnNode, Step};
use declaration::Declaration;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

const PASS_PAUSE: Duration = Duration::from_millis(100);
/// The lowest limit is one request per second.
const LIMIT_PAUSES_MS: [u64; 3] = [100, 1000, 1000];
/// How often the same change may be refused before the start fails.
const REFUSALS_MAX: usize = 8;
/// How long an unavailable deployment keeps the ports for clients closed, and the time between the warnings about it.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::ctl) fn plan(config: &NodeConfig) -> Result<Vec<Step>, String> {
    let folders = config.bucket_folders.clone();
    let declaration = Declaration::of(config)?;
    if declaration.wanted == Configuration::default() {
        return Ok(Vec::new());
    }
    Ok(vec![Box::new(move |node: &OwnNode| {
        create_missing(node, &declaration)?;
        folders.forget();
        Ok(())
    })])
}

fn create_missing(node: &OwnNode, declaration: &Declaration) -> Result<(), String> {
    let mut refusals = BTreeMap::<String, usize>::new();
    let mut warned = Instant::now();
    loop {
        let mut pass = Pass { root: &node.client, declaration, warnings: BTreeSet::new() };
        let Err(failure) = pass.run() else {
            for warning in pass.warnings {
                tracing::warn!("{warning}");
            }
            tracing::info!("finished creating the declared buckets and identities");
            return Ok(());
        };
        let Failure { what, error } = &failure;
        if !failure.is_unavailable() {
            let count = refusals.entry(what.clone()).or_default();
            *count += 1;
            if *count == REFUSALS_MAX {
                return Err(format!(
                    "a declaration cannot be applied ({what}): {error}; correct it, and start again"
                ));
            }
        } else if warned.elapsed() >= WARNING_INTERVAL {
            warned = Instant::now();
            tracing::warn!(%error, "not ready: the declared buckets and identities wait for the deployment; see `bucketsctl info`");
            node.admit_clients();
        }
        std::thread::sleep(PASS_PAUSE);
    }
}

/// Repeats a request that exceeds the rate limit of a bucket or an account. A new pass would use up the limit before it gets this far.
fn within_limits<T>(request: impl FnMut() -> Result<T, AdminClientError>) -> Result<T, AdminClientError> {
    let is_limited = |error: &AdminClientError| matches!(error, AdminClientError::Refused { code, .. } if code == "SlowDown");
    retry(LIMIT_PAUSES_MS.map(Duration::from_millis), is_limited, request)
}

struct Failure {
    what: String,
    error: Box<CtlError>,
}

impl Failure {
    fn of(what: &str, error: impl Into<CtlError>) -> Failure {
        Failure { what: what.to_owned(), error: Box::new(error.into()) }
    }

    fn reading(error: impl Into<CtlError>) -> Failure {
        Failure::of("reading what exists", error)
    }

    fn is_unavailable(&self) -> bool {
        match &*self.error {
            CtlError::Client(AdminClientError::Refused { status: 409, code, .. }) => {
                code == "OperationAborted"
            }
            CtlError::Client(error) => error.is_temporary(),
            _ => false,
        }
    }
}

struct Pass<'a> {
    root: &'a AdminClient,
    declaration: &'a Declaration,
    /// Only those of the last pass are logged.
    warnings: BTreeSet<String>,
}

/// An account of the declaration.
struct Account<'a> {
    /// `None`: the default account.
    name: Option<&'a str>,
    wanted: &'a Configuration,
    /// Signs as its root user.
    owner: AdminClient,
    present_buckets: Vec<String>,
}

impl<'a> Pass<'a> {
    fn run(&mut self) -> Result<(), Failure> {
        // This needs a quorum, and makes the node fetch the newest identities. With older ones, what exists could seem to be missing.
        self.root.send("GET", "/", &[("max-buckets", "1")], b"").map_err(Failure::reading)?;
        let accounts = self.create_accounts()?;
        let mut changes = Vec::new();
        for account in &accounts {
            let request = IdentityRequest::Export { account: account.name.map(str::to_owned) };
            let present: Identities = self.root.identities(&request).map_err(Failure::reading)?;
            self.set_account(account, &present)?;
            changes.extend(self.missing_identities(account, &present)?);
        }
        // The policies of roles and buckets may name users of any account.
        changes.sort_by_key(|change| change.action.stage());
        changes.into_iter().try_for_each(|change| self.change(self.root, change))?;
        accounts.iter().try_for_each(|account| self.create_buckets(account))
    }

    fn create_accounts(&self) -> Result<Vec<Account<'a>>, Failure> {
        let wanted = &self.declaration.wanted;
        let account = |name, wanted, owner: AdminClient| {
            let present_buckets = bucket_names(&owner).map_err(Failure::reading)?;
            Ok::<_, Failure>(Account { name, wanted, owner, present_buckets })
        };
        let mut all = vec![account(None, wanted, self.root.clone())?];
        if wanted.accounts.is_empty() {
            return Ok(all);
        }
        let known = accounts(self.root).map_err(Failure::reading)?;
        for (name, wanted) in &wanted.accounts {
            if !known.contains_key(name) {
                self.change(self.root, new_account(name, wanted))?;
            }
            let owner = self.root.as_root_of(name).map_err(Failure::reading)?;
            all.push(account(Some(name.as_str()), wanted, owner)?);
        }
        Ok(all)
    }

    /// The settings of an account count as missing until it has a bucket or a user. So they come first.
    fn set_account(&mut self, account: &Account<'_>, present: &Identities) -> Result<(), Failure> {
        let mut changes = Vec::new();
        if let Some(wanted) = &account.wanted.settings {
            let name = account.name.unwrap_or(DEFAULT_ACCOUNT);
            let present = accounts(self.root).map_err(Failure::reading)?.remove(name).unwrap_or_default();
            changes = account_differences(name, wanted, &present);
            // A slower node must not lift the block that a faster one has set.
            if changes.iter().any(|change| {
                matches!(change.action, Action::Identity(IdentityRequest::BlockPublicAccess { .. }))
            }) {
                changes.retain(|change| !matches!(change.action, Action::BlockMeanwhile(_)));
            }
        }
        if let Some(is_on) = account.wanted.default_encryption
            && is_on != self.root.encrypts_by_default().map_err(Failure::reading)?
        {
            let what = "default encryption".to_owned();
            match is_on {
                true => changes.push(Change { what, action: Action::EncryptByDefault(true) }),
                false => self.keep(&what),
            }
        }
        for change in changes {
            match account.present_buckets.is_empty() && present.users.is_empty() {
                true => self.change(self.root, change)?,
                false => self.keep(&change.what),
            }
        }
        Ok(())
    }

    fn missing_identities(
        &mut self,
        account: &Account<'_>,
        present: &Identities,
    ) -> Result<Vec<Change>, Failure> {
        let wanted = account.wanted;
        let missing = Configuration {
            policies: self.missing("policy", &wanted.policies, &present.policies),
            groups: self.missing("group", &wanted.groups, &present.groups),
            roles: self.missing("role", &wanted.roles, &present.roles),
            users: self.missing("user", &wanted.users, &present.users),
            open_id_providers: self.missing(
                "OpenID provider",
                &wanted.open_id_providers,
                &present.open_id_providers,
            ),
            ..Configuration::default()
        };
        let mut changes = differences(account.name, &missing, &Configuration::default());
        // Nobody would learn a generated secret key.
        key_changes::generate_none(&mut changes, |_| true);
        let keys = key_changes::present(self.root, account.name, wanted).map_err(Failure::reading)?;
        changes.extend(key_changes::missing(self.root, account.name, wanted, &keys));
        Ok(changes)
    }

    fn missing<T: Clone + PartialEq>(
        &mut self,
        kind: &str,
        wanted: &BTreeMap<String, T>,
        present: &BTreeMap<String, T>,
    ) -> BTreeMap<String, T> {
        let mut missing = BTreeMap::new();
        for (name, wanted) in wanted {
            match present.get(name) {
                None => drop(missing.insert(name.clone(), wanted.clone())),
                Some(present) if present != wanted => self.keep(&format!("{kind} {name}")),
                Some(_) => {}
            }
        }
        missing
    }

    fn keep(&mut self, what: &str) {
        self.warnings.insert(format!(
            "{what} differs from its declaration and stays as it is; `bucketsctl apply` changes it"
        ));
    }

    fn change(&self, owner: &AdminClient, Change { what, action }: Change) -> Result<(), Failure> {
        within_limits(|| perform(self.root, owner, action.clone()))
            .map_err(|error| Failure::of(&what, error))?;
        tracing::info!("declared: {what}");
        Ok(())
    }
}
