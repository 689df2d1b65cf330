//! `bucketsctl user`

use super::limit::{self, LimitArgs};
use super::quota::{NewQuota, describe, describe_use};
use super::secret_key::{self, NewSecret};
use super::ways::{self, Ending};
use super::{IdentityArgs, change, create_key, date, joined, read_secret, remove, user_flags};
use crate::ctl::table::Table;
use crate::ctl::{CtlError, Output};
use buckets_admin_api::{IdentityRequest, LimitHolder, Quota, QuotaUsage, UserInfo, UserUsage, WayQuery};
use buckets_client::{AdminClient, AdminClientError};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use std::io::Write;

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum UserCommand {
    /// Create a user and print its keys; the secret key is not shown again
    Add(AddArgs),
    /// List the users with their policies, groups and access keys
    List(IdentityArgs),
    /// Show, for each user, the usage of the buckets that the user has created
    Usage(IdentityArgs),
    /// Change the password of a user, which is the secret key of the access key with the user's name
    ///
    /// Users can change their own password. The user's other access keys stay valid.
    Password(PasswordArgs),
    /// Remove a user and its access keys; its requests are then refused
    Remove(NamedArgs),
    /// Refuse all requests of a user until it is enabled again
    Disable(NamedArgs),
    /// Accept the requests of a disabled user again
    Enable(NamedArgs),
    /// Show or set how many requests a user may send to each node
    ///
    /// Setting one limit removes those that you leave out.
    Limit(LimitArgs),
    /// Show or set how much the buckets that a user has created may hold in total
    ///
    /// Setting one limit removes those that you leave out.
    Quota(QuotaArgs),
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct QuotaArgs {
    /// The user
    #[arg(value_name = "USER")]
    name: String,
    #[command(flatten)]
    new: NewQuota,
    /// Set a quota for a user who has created no bucket yet. The quota limits nothing until the user creates one
    #[arg(long)]
    for_future_buckets: bool,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct AddArgs {
    /// The name, which is also the access key [default: generated]
    #[arg(value_name = "USER")]
    name: Option<String>,
    /// A policy that the user gets, such as readwrite or readonly; may be repeated. Without one, the user has no permissions
    #[arg(long, value_name = "POLICY", value_delimiter = ',')]
    policy: Vec<String>,
    /// A group that the user joins; may be repeated
    #[arg(long, value_name = "GROUP", value_delimiter = ',')]
    group: Vec<String>,
    /// Read the secret key from standard input, one line [default: generated]
    #[arg(long)]
    secret_stdin: bool,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct NamedArgs {
    /// The user
    #[arg(value_name = "USER")]
    name: String,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct PasswordArgs {
    /// The user
    #[arg(value_name = "USER")]
    name: String,
    #[command(flatten)]
    new: NewSecret,
}

pub(in crate::ctl) fn run(command: UserCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        UserCommand::Add(AddArgs { name, policy, group, secret_stdin, common }) => {
            let secret_key = if secret_stdin { Some(read_secret()?) } else { None };
            let may_nothing = policy.is_empty() && group.is_empty();
            let (account, client) = common.connect()?;
            let request = IdentityRequest::AddUser {
                account: account.clone(),
                name,
                secret_key,
                policies: policy,
                groups: group,
            };
            let created = create_key(out, &client, &request)?;
            if may_nothing && !out.is_json {
                let flags = user_flags(&created.user.unwrap_or_default(), account.as_deref());
                writeln!(out, "the user has no permissions yet: bucketsctl policy attach readwrite {flags}")?;
            }
            Ok(Exit::Ok)
        }
        UserCommand::List(common) => {
            let (account, client) = common.connect()?;
            let users: Vec<UserInfo> = client.identities(&IdentityRequest::ListUsers { account })?;
            let mut table = Table::new(&["USER", "STATE", "POLICIES", "GROUPS", "ACCESS KEYS", "CREATED"]);
            for user in &users {
                table.row(vec![
                    user.name.clone(),
                    if user.is_enabled { "enabled" } else { "disabled" }.to_owned(),
                    joined(&user.policies),
                    joined(&user.groups),
                    joined(&user.access_keys),
                    date(user.created_unix_ms),
                ]);
            }
            out.show(&users, |out| table.write(out))
        }
        UserCommand::Usage(common) => {
            let (account, client) = common.connect()?;
            let users: Vec<UserUsage> = client.identities(&IdentityRequest::ListUserUsages { account })?;
            let mut table = Table::new(&["USER", ">BUCKETS", ">OBJECTS", ">OLD VERSIONS", ">SIZE", "QUOTA"]);
            for user in &users {
                table.row(vec![
                    user.name.clone(),
                    user.buckets.to_string(),
                    user.objects.to_string(),
                    user.noncurrent_versions.to_string(),
                    ByteSize(user.bytes).to_string(),
                    describe_use(&user.quota, user.quota_usage),
                ]);
            }
            out.show(&users, |out| table.write(out))
        }
        UserCommand::Remove(NamedArgs { name, common }) => {
            let (account, client) = common.connect()?;
            let request = IdentityRequest::RemoveUser { account: account.clone(), name: name.clone() };
            let subject = WayQuery { account: account.as_deref(), user: Some(&name), ..WayQuery::default() };
            ways::end(&client, subject, Ending::RemovingUser, || remove(out, &client, &request, &name))
        }
        UserCommand::Password(PasswordArgs { name, new }) => secret_key::replace(name, new, out),
        UserCommand::Disable(args) => enable(args, false, out),
        UserCommand::Enable(args) => enable(args, true, out),
        UserCommand::Limit(args) => limit::run(args, LimitHolder::User, out),
        UserCommand::Quota(QuotaArgs { name, new, for_future_buckets, common }) => {
            let (account, client) = common.connect()?;
            let present_quota = || {
                let users: Vec<UserInfo> =
                    client.identities(&IdentityRequest::ListUsers { account: account.clone() })?;
                let user = users.into_iter().find(|user| user.name == name);
                user.map(|user| user.quota).ok_or_else(|| CtlError::NoSuchIdentity(format!("user {name}")))
            };
            let Some(quota) = new.given() else {
                let quota = present_quota()?;
                let usage = usages(&client, account)?.and_then(|users| {
                    // A user who has created no bucket is not listed, and has a usage of zero.
                    let user = users.iter().find(|user| user.name == name);
                    user.map_or(Some(QuotaUsage::default()), |user| user.quota_usage)
                });
                return out.show(&quota, |out| writeln!(out, "{name}: {}", describe_use(&quota, usage)));
            };
            if quota != Quota::default()
                && !for_future_buckets
                && let Some(users) = usages(&client, account.clone())?
                && !users.iter().any(|user| user.name == name && user.buckets > 0)
            {
                if let Err(missing @ CtlError::NoSuchIdentity(_)) = present_quota() {
                    return Err(missing);
                }
                return Err(CtlError::Other(format!(
                    "{name} has created no bucket, so this quota would limit nothing: it does not count what {name} writes to \
                     other buckets; limit such a bucket with `bucketsctl bucket quota`, or repeat with --for-future-buckets"
                )));
            }
            let request = IdentityRequest::SetUserQuota { account, name: name.clone(), quota };
            change(out, &client, &request, &name, &format!("{name}: {}", describe(&quota)))
        }
    }
}

/// Returns the usage of the users who have created buckets, or `None` if the caller may not see the usage or the
/// server cannot compute it at the moment.
fn usages(client: &AdminClient, account: Option<String>) -> Result<Option<Vec<UserUsage>>, CtlError> {
    match client.identities(&IdentityRequest::ListUserUsages { account }) {
        Err(AdminClientError::Refused { status: 403 | 503, .. }) => Ok(None),
        users => Ok(Some(users?)),
    }
}

fn enable(
    NamedArgs { name, common }: NamedArgs,
    is_enabled: bool,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let (account, client) = common.connect()?;
    let request = IdentityRequest::EnableUser { account: account.clone(), name: name.clone(), is_enabled };
    let done = format!("{} {name}", if is_enabled { "enabled" } else { "disabled" });
    let mut send = || change(out, &client, &request, &name, &done);
    let subject = WayQuery { account: account.as_deref(), user: Some(&name), ..WayQuery::default() };
    if is_enabled { send() } else { ways::end(&client, subject, Ending::Disabling, send) }
}
