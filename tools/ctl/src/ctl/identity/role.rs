//! `bucketsctl role`

use super::{IdentityArgs, joined, remove};
use crate::ctl::table::Table;
use crate::ctl::{CtlError, Output, write_json};
use buckets_admin_api::{Identities, IdentityRequest, RoleDefinition};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum RoleCommand {
    /// List the roles with their policies, and who may assume them
    List(IdentityArgs),
    /// Print a role with its trust policy and its inline policies, in the format of `bucketsctl export`
    Show(NamedArgs),
    /// Remove a role with its inline policies; its sessions end at once
    Remove(NamedArgs),
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct NamedArgs {
    /// The role
    #[arg(value_name = "ROLE")]
    name: String,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Serialize)]
struct Listed {
    name: String,
    #[serde(flatten)]
    role: RoleDefinition,
}

pub(in crate::ctl) fn run(command: RoleCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        RoleCommand::List(common) => {
            let roles: Vec<Listed> =
                roles(common)?.into_iter().map(|(name, role)| Listed { name, role }).collect();
            let mut table = Table::new(&["ROLE", "POLICIES", "INLINE POLICIES", "TRUSTS"]);
            for Listed { name, role } in &roles {
                table.row(vec![
                    name.clone(),
                    joined(&Vec::from_iter(role.policies.iter().cloned())),
                    joined(&Vec::from_iter(role.inline_policies.keys().cloned())),
                    joined(&Vec::from_iter(trusted(&role.trust))),
                ]);
            }
            out.show(&roles, |out| table.write(out))
        }
        RoleCommand::Show(NamedArgs { name, common }) => {
            let role = roles(common)?.remove(&name);
            write_json(out, &role.ok_or_else(|| CtlError::NoSuchIdentity(format!("role {name}")))?)?;
            Ok(Exit::Ok)
        }
        RoleCommand::Remove(NamedArgs { name, common }) => {
            let (account, client) = common.connect()?;
            remove(out, &client, &IdentityRequest::RemoveRole { account, name: name.clone() }, &name)
        }
    }
}

fn roles(common: IdentityArgs) -> Result<BTreeMap<String, RoleDefinition>, CtlError> {
    let (account, client) = common.connect()?;
    let all: Identities = client.identities(&IdentityRequest::Export { account })?;
    Ok(all.roles)
}

/// Returns the principals that the `Allow` statements of a trust policy name. Conditions are ignored.
fn trusted(trust: &Value) -> BTreeSet<String> {
    let statements = &trust["Statement"];
    let statements = statements.as_array().map_or(std::slice::from_ref(statements), Vec::as_slice);
    let allowing = statements.iter().filter(|statement| statement["Effect"] == "Allow");
    allowing.flat_map(|statement| strings(&statement["Principal"])).collect()
}

/// Returns all strings in a JSON value.
fn strings(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(strings).collect(),
        Value::Object(fields) => fields.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}
