//! `bucketsctl upgrade`: shows the format level and finishes upgrades.

mod encryption;

use super::configuration::policy_changes;
use super::table::Table;
use super::{Consent, CtlError, Output, ServerArgs, or_unknown, secret};
use buckets_admin_api::{NodeCondition, ServerInfo, TopologyChange};
use buckets_client::{AdminClient, AdminClientError};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::{self, Write};

/// A deployment below this format level has run release 0.4.0 or an earlier release, in which some policies
/// and settings had another effect.
const LEVEL_OF_SAFE_DEFAULTS: u16 = 12;
/// From this format level on, the master key can protect the stored secrets.
const LEVEL_OF_PROTECTED_SECRETS: u16 = 13;

#[derive(Debug, clap::Args)]
pub(super) struct UpgradeArgs {
    /// Finish an upgrade [default: only show the levels, and the policies and settings whose effect changes]
    #[arg(value_enum)]
    action: Option<Action>,
    /// Change nothing, only show what finishing the upgrade would change, or why it is not possible
    #[arg(long, requires = "action")]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Action {
    /// Raise the format level to the newest one that all nodes support; older versions cannot be used afterwards
    Finish,
}

#[derive(Serialize)]
struct Levels {
    level: Option<u16>,
    nodes: Vec<NodeLevel>,
    /// A sentence for each policy or setting that has another effect than in release 0.4.0.
    changes: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeLevel {
    name: String,
    condition: NodeCondition,
    newest_level: Option<u16>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Finished {
    level: Option<u16>,
    raised: bool,
    replaced_secret: bool,
    /// Whether the stored secrets have moved to the deployment key, which the master key protects.
    protected_secrets: bool,
}

pub(super) fn run(args: UpgradeArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let client = args.server.connect()?;
    let Some(Action::Finish) = args.action else {
        let info = client.info()?;
        let mut levels = levels(&info);
        if info.level.is_some_and(|level| level < LEVEL_OF_SAFE_DEFAULTS) {
            levels.changes = changes(&client, &info)?;
        }
        return out.show(&levels, |out| write_text(out, &levels));
    };
    // This dry run fails if a node does not respond or runs an older version. It cannot check gateways,
    // because no node knows their versions.
    client.change_topology(&TopologyChange::FinishUpgrade {}, true)?;
    // Fetch the state only after the dry run, which waits for any node that has just started.
    let before = client.info()?;
    let raising = consequence(&before);
    let raised = raising.is_some();
    // The nodes of 0.4.0 cannot be asked about their secret.
    let replaced_secret =
        newest_level(&before) >= Some(LEVEL_OF_SAFE_DEFAULTS) && client.must_replace_secret()?;
    // A server of 0.5.0 does not know this question.
    let protected_secrets = match client.must_renew_secrets() {
        Err(AdminClientError::Refused { status: 400 | 404 | 405 | 501, .. })
            if newest_level(&before).or(before.level) < Some(LEVEL_OF_PROTECTED_SECRETS) =>
        {
            false
        }
        answer => answer?,
    };
    if !raised && !replaced_secret && !protected_secrets {
        return out.show(
            &Finished { level: before.level, raised, replaced_secret, protected_secrets },
            |out| {
                writeln!(
                    out,
                    "nothing to finish: no node supports a later format level than {}",
                    or_unknown(before.level)
                )
            },
        );
    }
    let consequences = [
        raising.as_deref(),
        replaced_secret.then_some(secret::CONSEQUENCE),
        protected_secrets.then_some(secret::CONSEQUENCE_OF_PROTECTION),
    ];
    let consequence = Vec::from_iter(consequences.into_iter().flatten()).join(" ");
    if args.dry_run {
        let finished = Finished { level: newest_level(&before), raised, replaced_secret, protected_secrets };
        return out.show(&finished, |out| writeln!(out, "{consequence}"));
    }
    args.consent.ask(&consequence)?;
    if raised {
        client.change_topology(&TopologyChange::FinishUpgrade {}, false)?;
    }
    let level = client.info()?.level;
    if replaced_secret {
        client.replace_secret().map_err(|error| {
            CtlError::Other(format!(
                "the format level is {}, but the secret is not replaced: {error}",
                or_unknown(level)
            ))
        })?;
    }
    if protected_secrets {
        client.renew_secrets().map_err(|error| {
            CtlError::Other(format!(
                "the format level is {}, but the master key does not protect the stored secrets yet, so repeat the command: {error}",
                or_unknown(level)
            ))
        })?;
    }
    out.show(&Finished { level, raised, replaced_secret, protected_secrets }, |out| {
        writeln!(
            out,
            "the format level is now {}; nodes and gateways of older versions are refused",
            or_unknown(level)
        )?;
        let steps =
            [replaced_secret.then_some(secret::REPLACED), protected_secrets.then_some(secret::PROTECTED)];
        steps.into_iter().flatten().try_for_each(|step| writeln!(out, "{step}"))
    })
}

/// Returns a sentence for each policy or setting that has another effect than in release 0.4.0.
fn changes(client: &AdminClient, info: &ServerInfo) -> Result<Vec<String>, CtlError> {
    let examine = || Ok([policy_changes(client)?, encryption::changes(client, info)?].concat());
    match examine() {
        Err(CtlError::Client(AdminClientError::Refused { status: 403, .. })) => Ok(vec![
            "the policies and settings were not examined: run this command with root's keys".to_owned(),
        ]),
        changes => changes,
    }
}

/// Returns the newest format level that all nodes support. Returns `None` for a single server, or if the
/// level of any node is unknown.
fn newest_level(info: &ServerInfo) -> Option<u16> {
    info.nodes.iter().map(|node| node.newest_level).min().flatten()
}

/// Describes what finishing the upgrade would change. Returns `None` if it would change nothing.
fn consequence(before: &ServerInfo) -> Option<String> {
    let newest = newest_level(before);
    (before.can_finish_upgrade || newest > before.level).then(|| {
        format!(
            "The format level changes from {} to {}: nodes and gateways of older versions will be refused. No node knows the versions of \
             gateways, so make sure that they run the new one.",
            or_unknown(before.level),
            newest.map_or_else(|| "that of this version".to_owned(), |level| level.to_string())
        )
    })
}

fn levels(info: &ServerInfo) -> Levels {
    let nodes = info.nodes.iter().map(|node| NodeLevel {
        name: node.name.clone(),
        condition: node.condition,
        newest_level: node.newest_level,
    });
    Levels { level: info.level, nodes: nodes.collect(), changes: Vec::new() }
}

fn write_text(out: &mut dyn Write, levels: &Levels) -> io::Result<()> {
    writeln!(out, "format level {}", or_unknown(levels.level))?;
    if !levels.nodes.is_empty() {
        let mut table = Table::new(&["NODE", "STATE", "UNDERSTANDS UP TO"]);
        for node in &levels.nodes {
            table.row(vec![node.name.clone(), node.condition.to_string(), or_unknown(node.newest_level)]);
        }
        table.write(out)?;
    }
    if !levels.changes.is_empty() {
        writeln!(out, "what changes as soon as the nodes run this version:")?;
        levels.changes.iter().try_for_each(|change| writeln!(out, "  {change}"))?;
    }
    if levels.nodes.iter().any(|node| node.newest_level > levels.level) {
        writeln!(out, "when all nodes run the new version: bucketsctl upgrade finish")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::DiskCondition;
    use buckets_tools_node::fixture::{info, written};

    #[test]
    fn an_unfinished_upgrade_shows_the_next_step() {
        let mut info = info([DiskCondition::Ok; 4]);
        (info.nodes[1].condition, info.nodes[1].newest_level) = (NodeCondition::Unreachable, None);
        let text = |info: &ServerInfo| written(|out| write_text(out, &levels(info)));
        let expected = "\
format level 1
NODE     STATE        UNDERSTANDS UP TO
n1:9100  up           2
n2:9100  unreachable  ?
when all nodes run the new version: bucketsctl upgrade finish
";
        assert_eq!(text(&info), expected);
        info.nodes[1].newest_level = Some(2);
        assert!(consequence(&info).unwrap().starts_with("The format level changes from 1 to 2: "));
        info.nodes[1].newest_level = None;
        info.level = Some(2);
        assert!(text(&info).ends_with("?\n"), "{}", text(&info));
        // A single node without a name is not listed.
        info.nodes.clear();
        assert_eq!(consequence(&info), None);
        info.can_finish_upgrade = true;
        assert!(consequence(&info).unwrap().contains(" from 2 to that of this version: "));
    }
}
