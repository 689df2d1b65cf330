//! Applies what has changed in the buckets and identities that are declared for the start of a node. The
//! declarations come from the file given with `--apply`, from `MINIO_DEFAULT_BUCKETS`, and from the empty
//! folders of a new volume.
//!
//! A pass asks which parts of the declaration have changed, reads what exists, applies the changes, and
//! records the declared forms. After an error the pass is repeated, because another node may have created the
//! same item first, or may have begun to apply another declaration.
//!
//! What must hold:
//! - Any number of nodes may run passes concurrently, and each node may be killed at any moment. An identity
//!   is therefore created by a single request, and a bucket is marked as unfinished until it has all its
//!   settings.
//! - An unchanged part does nothing, so what an operator has changed or removed stays so. A new form of a
//!   part is applied. A former form, or a part of an existing item that has no record, is applied only if it
//!   is a policy or membership that does not allow more. Differences are reported in the log and in
//!   `bucketsctl info`.
//! - An invalid file prevents every start, because the file may end somebody's access.
//! - A rejected change prevents the start only in a new deployment, which is still empty or has never served
//!   clients. In any other deployment, a tenant or an upgrade may have caused the rejection, and neither may
//!   keep a node from starting.
//! - A declaration whose record is unavailable, as without the master key, is applied as soon as the record can be
//!   read. The node serves in the meantime.

mod bucket_updates;
mod buckets;
pub(super) mod comparison;
mod declaration;
mod failures;
mod history;
mod identities;
mod keys;
pub(super) mod parts;
mod report;
mod sites;

use super::action::Action;
use super::apply::perform;
use super::differences::{Change, Stage, account_differences, new_account};
use super::export::{accounts, bucket_names};
use super::role_order::define_while_possible;
use super::{AccountSettings, Configuration, DEFAULT_ACCOUNT};
use buckets_admin_api::{Identities, IdentityRequest};
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_tools_node::config::NodeConfig;
use buckets_tools_node::daemon::set_up::{OwnNode, Step};
use declaration::Declaration;
use failures::{Failure, Failures, PATIENCE};
use history::{History, account_parts, item_name};
use parts::Rule;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

const PASS_PAUSE: Duration = Duration::from_millis(100);
/// The pause between passes while the record of the declaration is unavailable.
const RECORD_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause after a pass that has lost a race.
const CONFLICT_PAUSE_MAX: Duration = Duration::from_secs(15);
/// The delay before each retry of a rate-limited request, in milliseconds. A pause of one second suffices
/// even for the lowest possible rate limit, which is one request per second.
const LIMIT_PAUSES_MS: [u64; 3] = [100, 1000, 1000];
/// How long the client ports stay closed while the deployment is unavailable. Also the interval between the
/// warnings about an unavailable deployment.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::ctl) fn plan(config: &NodeConfig) -> Result<Vec<Step>, String> {
    let folders = config.bucket_folders.clone();
    let declaration = Declaration::from_config(config)?;
    if declaration.wanted == Configuration::default() {
        return Ok(Vec::new());
    }
    Ok(vec![Box::new(move |node: &OwnNode| {
        apply_changes(node, &declaration)?;
        folders.forget();
        Ok(())
    })])
}

/// Repeats the pass that reads what exists and applies what has changed, until all changes are applied or
/// their failures are final.
fn apply_changes(node: &OwnNode, declaration: &Declaration) -> Result<(), String> {
    let root = &node.client;
    let mut failures = Failures::default();
    let mut is_new = node.has_never_served().then_some(true);
    let mut warned = Instant::now();
    let mut conflict_pause = PASS_PAUSE;
    let mut lacks_record_since = None;
    loop {
        let began = Instant::now();
        failures.begin_pass();
        let mut pass = Pass {
            root,
            declaration,
            is_new: false,
            is_current: false,
            failures: &mut failures,
            history: History::default(),
            differences: BTreeSet::new(),
        };
        let result = pass.begin(&mut is_new).and_then(|()| pass.run());
        let lacks_record = result.as_ref().is_err_and(Failure::lacks_record);
        match pass.failures.tolerate(result) {
            Ok(accounts) if pass.failures.are_final() => {
                return pass.conclude(node, &accounts.unwrap_or_default());
            }
            Ok(_) => {}
            Err(failure) if failure.is_conflict() => {
                // Lets the other node finish its pass, so that two nodes do not keep taking the claim in turns.
                conflict_pause = (2 * conflict_pause).max(began.elapsed()).min(CONFLICT_PAUSE_MAX);
                std::thread::sleep(conflict_pause);
            }
            Err(Failure { error, .. }) if warned.elapsed() >= WARNING_INTERVAL => {
                warned = Instant::now();
                tracing::warn!(%error, "the declared buckets and identities wait for the deployment; see `bucketsctl info`");
                node.admit_clients();
            }
            Err(_) => {}
        }
        if is_new == Some(true) || !is_available(root) {
            failures.keep_waiting();
        } else if lacks_record {
            failures.keep_waiting();
            if lacks_record_since.get_or_insert(began).elapsed() >= PATIENCE {
                node.become_ready();
            }
            std::thread::sleep(RECORD_PAUSE);
        }
        std::thread::sleep(PASS_PAUSE);
    }
}

/// Sends a ListBuckets request, which needs a quorum and makes the node fetch the newest identities. With
/// stale identities, existing items could appear to be missing.
fn refresh(root: &AdminClient) -> Result<(), AdminClientError> {
    root.send("GET", "/", &[("max-buckets", "1")], b"").map(drop)
}

fn is_available(root: &AdminClient) -> bool {
    root.send("GET", "/minio/health/ready", &[], b"").is_ok()
        && refresh(root).err().is_none_or(|error| is_limited(&error))
}

/// Returns whether the deployment contains nothing that a client could have created.
fn is_empty(root: &AdminClient) -> Result<bool, Failure> {
    let identities = || root.identities::<Identities>(&IdentityRequest::Export { account: None });
    Ok(bucket_names(root).map_err(Failure::reading)?.is_empty()
        && accounts(root).map_err(Failure::reading)?.into_values().eq([AccountSettings::default()])
        && identities().map_err(Failure::reading)? == Identities::default())
}

fn is_limited(error: &AdminClientError) -> bool {
    matches!(error, AdminClientError::Refused { code, .. } if code == "SlowDown")
}

/// Retries a request that exceeds the rate limit of a bucket or an account. Starting a new pass instead would
/// not help, because the earlier requests of the new pass would use up the limit again.
fn within_limits<T>(request: impl FnMut() -> Result<T, AdminClientError>) -> Result<T, AdminClientError> {
    retry(LIMIT_PAUSES_MS.map(Duration::from_millis), is_limited, request)
}

struct Pass<'a> {
    root: &'a AdminClient,
    declaration: &'a Declaration,
    /// Whether the deployment counts as new: it was empty when this start first looked, or an earlier start
    /// has recorded that it never served clients. Always false unless `is_current` is true.
    is_new: bool,
    /// Whether this site is known not to be an outdated restore from a backup, according to
    /// [`sites::is_current`]. The value is queried before the pass reads the existing buckets and identities.
    is_current: bool,
    failures: &'a mut Failures,
    history: History,
    /// Differences between the declaration and the existing items. Only the differences from the last pass
    /// are reported.
    differences: BTreeSet<String>,
}

/// A change, with the name of the declared item that the change belongs to.
struct Planned {
    item: String,
    change: Change,
}

/// An account of the declaration.
struct Account<'a> {
    /// The account's name, or `None` for the default account.
    name: Option<&'a str>,
    wanted: &'a Configuration,
    /// A client that signs its requests as the account's root user.
    owner: AdminClient,
    present_buckets: Vec<String>,
}

impl<'a> Pass<'a> {
    /// Begins a pass. `is_new` carries the value of `self.is_new` from pass to pass, because the deployment
    /// stops being empty once a pass has created something. `is_new` is `None` until the value is known.
    fn begin(&mut self, is_new: &mut Option<bool>) -> Result<(), Failure> {
        refresh(self.root).map_err(Failure::reading)?;
        self.is_current = sites::is_current(self.root).map_err(Failure::reading)?;
        self.is_new = self.is_current && is_new.map_or_else(|| is_empty(self.root), Ok)?;
        *is_new = Some(self.is_new);
        Ok(())
    }

    /// Applies the changes of accounts, identities and buckets. Returns the accounts that could be read.
    fn run(&mut self) -> Result<Vec<Account<'a>>, Failure> {
        let wanted = &self.declaration.wanted;
        self.history = History::read(self.root, wanted).map_err(Failure::reading_record)?;
        let known = if wanted.accounts.is_empty() {
            BTreeMap::new()
        } else {
            accounts(self.root).map_err(Failure::reading)?
        };
        let others = wanted.accounts.iter().map(|(name, wanted)| (Some(name.as_str()), wanted));
        let mut accounts = Vec::new();
        let mut changes: Vec<Planned> = Vec::new();
        for (name, wanted) in std::iter::once((None, wanted)).chain(others) {
            if let Some(name) = name
                && !known.contains_key(name)
                && self.history.changes(&item_name(Some(name), history::ACCOUNT, "")).is_some()
            {
                self.keep_removed(&format!("account {name}"));
                continue;
            }
            let prepared = self.prepare_account(name, wanted, &known);
            if let Some((account, planned)) = self.failures.tolerate(prepared)? {
                accounts.push(account);
                changes.extend(planned);
            }
        }
        // Order the changes of all accounts by stage, because the policies of roles and buckets may refer to
        // users of any account.
        for stage in Stage::ALL {
            let of_stage = changes.extract_if(.., |planned| planned.change.action.stage() == stage);
            self.apply_stage(stage, of_stage.collect())?;
        }
        for account in &accounts {
            let applied = self.apply_buckets(account);
            self.failures.tolerate(applied)?;
        }
        let recorded = self.history.record(self.root);
        self.failures
            .tolerate(recorded.map_err(|error| Failure::new("recording what was applied", error)))?;
        Ok(accounts)
    }

    /// Applies the `changes` of one stage, and marks the items of the accepted changes as handled.
    fn apply_stage(&mut self, stage: Stage, mut changes: Vec<Planned>) -> Result<(), Failure> {
        if stage == Stage::Roles {
            define_while_possible(&mut changes, |role| {
                let is_defined = self.change(self.root, role.change.clone()).is_ok();
                if is_defined {
                    self.history.mark_handled(&role.item);
                }
                is_defined
            });
        }
        for Planned { item, change } in changes {
            let changed = self.change(self.root, change);
            if self.failures.tolerate(changed)?.is_some() {
                self.history.mark_handled(&item);
            }
        }
        Ok(())
    }

    /// Finishes the last pass and reports its failures and differences. In a new deployment, any failure of
    /// that pass is returned as an error, unless it concerns a bucket from `MINIO_DEFAULT_BUCKETS` or from an
    /// empty folder.
    fn conclude(mut self, node: &OwnNode, accounts: &[Account<'_>]) -> Result<(), String> {
        if self.is_new
            && let Some(failure) = self.failures.last.iter().find(|failure| failure.origin.is_none())
        {
            node.record_never_served();
            return Err(format!("{failure}; correct it, and start again"));
        }
        self.compare_buckets(accounts);
        report::failures(node, self.failures);
        report::differences(node, self.differences);
        if self.history.waits_for_upgrade {
            report::missing_records(node);
        }
        tracing::info!("finished creating the declared buckets and identities");
        Ok(())
    }

    /// Creates an account if it is not in `known`, and applies the account's settings with `set_account`.
    /// Returns the account, and the changes of its identities.
    fn prepare_account(
        &mut self,
        name: Option<&'a str>,
        wanted: &'a Configuration,
        known: &BTreeMap<String, AccountSettings>,
    ) -> Result<(Account<'a>, Vec<Planned>), Failure> {
        let reading = format!("account {}: reading what exists", name.unwrap_or(DEFAULT_ACCOUNT));
        let mut owner = self.root.clone();
        if let Some(name) = name {
            if !known.contains_key(name) {
                self.change(self.root, new_account(name, wanted))?;
            }
            owner = self.root.as_root_of(name).map_err(|error| Failure::new(&reading, error))?;
        }
        let present_buckets = bucket_names(&owner).map_err(|error| Failure::new(&reading, error))?;
        let account = Account { name, wanted, owner, present_buckets };
        let request = IdentityRequest::Export { account: name.map(str::to_owned) };
        let present: Identities =
            self.root.identities(&request).map_err(|error| Failure::new(&reading, error))?;
        self.set_account(&account, &present)?;
        let mut planned = self.plan_identities(&account, present);
        planned.extend(self.update_keys(&account)?);
        Ok((account, planned))
    }

    /// Applies the changed settings of an account. An account without a record gets its settings only while
    /// it has no bucket and no user. This function must therefore run before the account's buckets and users
    /// are created.
    fn set_account(&mut self, account: &Account<'_>, present: &Identities) -> Result<(), Failure> {
        let item = item_name(account.name, history::ACCOUNT, "");
        let changed = self.history.changes(&item).cloned();
        let is_fresh = changed.is_none() && account.present_buckets.is_empty() && present.users.is_empty();
        let mut changes = Vec::new();
        if let Some(wanted) = &account.wanted.settings {
            let name = account.name.unwrap_or(DEFAULT_ACCOUNT);
            let present = accounts(self.root).map_err(Failure::reading)?.remove(name).unwrap_or_default();
            let mut parts = account_parts(if is_fresh { wanted } else { &present });
            parts.adopt_new(changed.as_ref(), &account_parts(wanted));
            let target: AccountSettings = parts.join();
            for kept in account_differences(name, wanted, &target) {
                self.keep(&kept.what);
            }
            changes = account_differences(name, &target, &present);
            // Skip the interim public access block, so that a slower node cannot lift the final block that a
            // faster node has already set.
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
            if is_fresh && is_on || Rule::new(changed.as_ref(), history::DEFAULT_ENCRYPTION) == Rule::Apply {
                changes.push(Change { what, action: Action::EncryptByDefault(is_on) })
            } else {
                self.keep(&what)
            }
        }
        // A refused setting does not hold back the changes of identities, which may end somebody's access.
        // In a fresh account it does, because the setting would never be applied once the account has users.
        let changed = changes.into_iter().try_for_each(|change| self.change(self.root, change));
        let outcome = if is_fresh { changed.map(Some)? } else { self.failures.tolerate(changed)? };
        if outcome.is_some() {
            self.history.mark_handled(&item);
        }
        Ok(())
    }

    fn keep_removed(&mut self, what: &str) {
        self.differences.insert(format!("{what} is declared, but was removed"));
    }

    fn keep(&mut self, what: &str) {
        self.differences.insert(format!("{what} differs from its declaration"));
    }

    fn change(&self, owner: &AdminClient, Change { what, action }: Change) -> Result<(), Failure> {
        sites::check(self.is_current)
            .and_then(|()| self.history.check_claim(self.root))
            .and_then(|()| within_limits(|| perform(self.root, owner, action.clone())))
            .map_err(|error| Failure::new(&what, error))?;
        tracing::info!("declared: {what}");
        Ok(())
    }
}
