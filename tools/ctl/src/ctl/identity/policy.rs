//! `bucketsctl policy`

use super::access_check::{self, QuestionArgs};
use super::{IdentityArgs, change, read_policy, remove};
use crate::ctl::table::Table;
use crate::ctl::{CtlError, Output};
use buckets_admin_api::{IdentityRequest, PolicyHolder, PolicyInfo};
use buckets_tools_node::verdict::Exit;
use std::path::PathBuf;

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum PolicyCommand {
    /// List the policies, built-in ones included
    List(IdentityArgs),
    /// Print the document of a policy
    Show(NamedArgs),
    /// Add or replace a policy, with a document in the format of AWS IAM
    Put(PutArgs),
    /// Remove a policy that is not attached to anybody
    Remove(NamedArgs),
    /// Attach a policy to a user or a group
    Attach(AttachArgs),
    /// Detach a policy from a user or a group
    Detach(AttachArgs),
    /// Show whether one request would be allowed, and which statement decides
    ///
    /// The request comes from the address and over the connection of this command, unless --condition gives other
    /// values. `access check` answers for all requests.
    Simulate(QuestionArgs),
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct NamedArgs {
    /// The policy
    #[arg(value_name = "POLICY")]
    name: String,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct PutArgs {
    /// The policy
    #[arg(value_name = "POLICY")]
    name: String,
    /// The file with its document (- for standard input)
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("holder").required(true).args(["user", "group"]))]
pub(in crate::ctl) struct AttachArgs {
    /// The policy
    #[arg(value_name = "POLICY")]
    name: String,
    /// The user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// The group
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    #[command(flatten)]
    common: IdentityArgs,
}

pub(in crate::ctl) fn run(command: PolicyCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        PolicyCommand::List(common) => {
            let (account, client) = common.connect()?;
            let policies: Vec<PolicyInfo> = client.identities(&IdentityRequest::ListPolicies { account })?;
            let mut table = Table::new(&["POLICY", "BUILT IN", "ATTACHED"]);
            for policy in &policies {
                // Attachments are not counted for built-in policies, so the ATTACHED column stays empty for
                // these policies.
                let (is_builtin, attached) = if policy.is_builtin {
                    ("yes", String::new())
                } else {
                    ("no", policy.attachments.to_string())
                };
                table.row(vec![policy.name.clone(), is_builtin.to_owned(), attached]);
            }
            out.show(&policies, |out| table.write(out))
        }
        PolicyCommand::Show(NamedArgs { name, common }) => {
            let (account, client) = common.connect()?;
            let policies: Vec<PolicyInfo> = client.identities(&IdentityRequest::ListPolicies { account })?;
            let found = policies.into_iter().find(|policy| policy.name == name);
            let policy = found.ok_or_else(|| CtlError::NoSuchIdentity(format!("policy {name}")))?;
            // The policy is JSON, in which a carriage return can only be white space, so removing it is safe.
            out.show(&policy, |out| out.write_all(format!("{}\n", policy.text.replace('\r', "")).as_bytes()))
        }
        PolicyCommand::Put(PutArgs { name, file, common }) => {
            let text = read_policy(&file)?;
            let (account, client) = common.connect()?;
            let request = IdentityRequest::PutPolicy { account, name: name.clone(), text };
            change(out, &client, &request, &name, &format!("stored {name}"))
        }
        PolicyCommand::Remove(NamedArgs { name, common }) => {
            let (account, client) = common.connect()?;
            let request = IdentityRequest::RemovePolicy { account, name: name.clone() };
            remove(out, &client, &request, &name)
        }
        PolicyCommand::Attach(args) => attach(args, true, out),
        PolicyCommand::Detach(args) => attach(args, false, out),
        PolicyCommand::Simulate(args) => access_check::simulate(args, out),
    }
}

fn attach(
    AttachArgs { name, user, group, common }: AttachArgs,
    is_attached: bool,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let (holder, to) = match (user, group) {
        (Some(user), _) => (format!("user {user}"), PolicyHolder::User(user)),
        (None, group) => {
            let group = group.unwrap_or_default();
            (format!("group {group}"), PolicyHolder::Group(group))
        }
    };
    let (account, client) = common.connect()?;
    let done = if is_attached {
        format!("{holder} has {name} now")
    } else {
        format!("{holder} no longer has {name}")
    };
    let request = IdentityRequest::AttachPolicy { account, name: name.clone(), to, is_attached };
    change(out, &client, &request, &name, &done)
}
