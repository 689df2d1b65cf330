//! `bucketsctl account`

use super::limit::{self, LimitArgs};
use super::quota::{NewQuota, describe, describe_use};
use super::{change, create_key, remove};
use crate::ctl::table::Table;
use crate::ctl::{CtlError, Output, ServerArgs};
use buckets_admin_api::{AccountInfo, AccountUsage, IdentityRequest, LimitHolder, PublicAccessBlock, Quota};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum AccountCommand {
    /// Create an account and print the keys of its root user; the secret key is not shown again
    Add(NamedArgs),
    /// List the accounts
    List(ServerArgs),
    /// Remove an account that has no buckets and no users
    Remove(NamedArgs),
    /// Block all public access to the buckets of an account, whatever their policies say
    BlockPublic(NamedArgs),
    /// Let bucket policies decide about public access again
    AllowPublic(NamedArgs),
    /// Show or set how many requests all users of an account combined may send to each node
    ///
    /// Setting one limit removes those that you leave out.
    Limit(LimitArgs),
    /// Show or set how much all buckets of an account may hold in total
    ///
    /// Setting one limit removes those that you leave out.
    Quota(QuotaArgs),
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct QuotaArgs {
    /// Name of the account
    #[arg(value_name = "ACCOUNT")]
    name: String,
    #[command(flatten)]
    new: NewQuota,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct NamedArgs {
    /// Name of the account
    #[arg(value_name = "ACCOUNT")]
    name: String,
    #[command(flatten)]
    server: ServerArgs,
}

pub(in crate::ctl) fn run(command: AccountCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        AccountCommand::Add(NamedArgs { name, server }) => {
            let client = server.connect()?;
            create_key(out, &client, &IdentityRequest::AddAccount { name, id: None })?;
            Ok(Exit::Ok)
        }
        AccountCommand::List(server) => {
            let client = server.connect()?;
            let accounts: Vec<AccountInfo> = client.identities(&IdentityRequest::ListAccounts {})?;
            let mut table = Table::new(&[
                "ACCOUNT",
                "ID",
                ">BUCKETS",
                ">OBJECTS",
                ">OLD VERSIONS",
                ">SIZE",
                "QUOTA",
                ">USERS",
                "PUBLIC ACCESS",
            ]);
            for account in &accounts {
                let unknown = || "-".to_owned();
                let [objects, versions, size] = match account.usage {
                    Some(AccountUsage { objects, noncurrent_versions, bytes }) => {
                        [objects.to_string(), noncurrent_versions.to_string(), ByteSize(bytes).to_string()]
                    }
                    None => [unknown(), unknown(), unknown()],
                };
                table.row(vec![
                    account.name.clone(),
                    account.id.clone(),
                    account.buckets.to_string(),
                    objects,
                    versions,
                    size,
                    describe_use(&quota_of(account), account.quota_usage),
                    account.users.to_string(),
                    describe_block(account.public_access_block).to_owned(),
                ]);
            }
            out.show(&accounts, |out| table.write(out))
        }
        AccountCommand::Remove(NamedArgs { name, server }) => {
            let client = server.connect()?;
            let request = IdentityRequest::RemoveAccount { account: name.clone() };
            remove(out, &client, &request, &name)
        }
        AccountCommand::BlockPublic(args) => set_block(args, PublicAccessBlock::ALL, out),
        AccountCommand::AllowPublic(args) => set_block(args, PublicAccessBlock::default(), out),
        AccountCommand::Limit(args) => limit::run(args, LimitHolder::Account, out),
        AccountCommand::Quota(QuotaArgs { name, new, server }) => {
            let client = server.connect()?;
            let Some(quota) = new.given() else {
                let accounts: Vec<AccountInfo> = client.identities(&IdentityRequest::ListAccounts {})?;
                let account =
                    accounts.into_iter().find(|account| [&account.name, &account.id].contains(&&name));
                let account = account.ok_or_else(|| CtlError::NoSuchIdentity(format!("account {name}")))?;
                let quota = quota_of(&account);
                let described = describe_use(&quota, account.quota_usage);
                return out.show(&quota, |out| writeln!(out, "{name}: {described}"));
            };
            let Quota { bytes, objects } = quota;
            let request = IdentityRequest::SetAccountQuota { account: name.clone(), bytes, objects };
            change(out, &client, &request, &name, &format!("{name}: {}", describe(&quota)))
        }
    }
}

fn quota_of(account: &AccountInfo) -> Quota {
    Quota { bytes: account.quota_bytes, objects: account.quota_objects }
}

fn describe_block(block: PublicAccessBlock) -> &'static str {
    match block {
        PublicAccessBlock::ALL => "blocked",
        block if block == PublicAccessBlock::default() => "by policy",
        _ => "partly blocked",
    }
}

fn set_block(
    NamedArgs { name, server }: NamedArgs,
    block: PublicAccessBlock,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let client = server.connect()?;
    let request = IdentityRequest::BlockPublicAccess { account: Some(name.clone()), block };
    let done = match block {
        PublicAccessBlock::ALL => format!("{name}: all public access is blocked"),
        _ => format!("{name}: bucket policies decide about public access"),
    };
    change(out, &client, &request, &name, &done)
}
