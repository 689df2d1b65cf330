//! `bucketsctl replication`

use super::remote::read_secret;
use super::table::Table;
use super::{Confirmation, CtlError, Output, ServerArgs};
use buckets_admin_api::{
    RemoteKeys, RemoteLocation, ReplicationTargetChange, ReplicationTargetInfo, ReplicationTargetRequest,
};
use buckets_tools_node::verdict::Exit;
use std::collections::BTreeSet;
use std::path::PathBuf;

#[derive(Debug, clap::Subcommand)]
pub(super) enum ReplicationCommand {
    /// Manage the buckets of other servers that replication rules can name
    #[command(subcommand)]
    Target(TargetCommand),
}

#[derive(Debug, clap::Subcommand)]
pub(super) enum TargetCommand {
    /// Add a replication target, or replace the keys of an existing target
    ///
    /// The server first checks that the keys work and that the bucket has versioning. All nodes use the target at once.
    Add {
        /// The URL of the other server
        #[arg(long, value_name = "URL")]
        remote_endpoint: String,
        /// The region of the other server [default: us-east-1]
        #[arg(long, value_name = "NAME")]
        remote_region: Option<String>,
        /// The bucket on the other server
        #[arg(long = "bucket", value_name = "NAME")]
        remote_bucket: String,
        /// The access key for the other server
        #[arg(long, value_name = "ID")]
        remote_access_key: String,
        /// File with the secret key (- for standard input)
        #[arg(long, value_name = "FILE")]
        remote_secret_file: PathBuf,
        /// A bucket of this deployment that may use the target; repeat the flag for each such bucket
        #[arg(long = "source-bucket", value_name = "NAME")]
        source_buckets: Vec<String>,
        /// Accept new rules that destroy the copy of a version when the version is permanently deleted. The target then no
        /// longer protects against mistakes or stolen keys
        #[arg(long)]
        allow_permanent_deletes: bool,
        #[command(flatten)]
        target: TargetArgs,
    },
    /// List the replication targets, and whether they respond
    List(ServerArgs),
    /// Remove a target that is not used by any replication rule
    Remove(TargetArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct TargetArgs {
    /// The name of the target; rules write it as arn:aws:s3:::NAME
    name: String,
    #[command(flatten)]
    server: ServerArgs,
}

pub(super) fn run(command: ReplicationCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let ReplicationCommand::Target(command) = command;
    match command {
        TargetCommand::Add {
            remote_endpoint,
            remote_region,
            remote_bucket,
            remote_access_key,
            remote_secret_file,
            source_buckets,
            allow_permanent_deletes,
            target: TargetArgs { name, server },
        } => {
            let secret_key = read_secret(&remote_secret_file)?;
            let keys = RemoteKeys::AccessKey { access_key: remote_access_key, secret_key };
            let location = RemoteLocation {
                endpoint: Some(remote_endpoint),
                region: remote_region,
                bucket: remote_bucket,
                ..RemoteLocation::default()
            };
            let location = location.checked_with(&keys).map_err(CtlError::Other)?;
            let shown = location.to_string();
            let change = ReplicationTargetChange::Add {
                name: name.clone(),
                location,
                keys,
                allows_permanent_deletes: allow_permanent_deletes,
            };
            let request =
                ReplicationTargetRequest { change, source_buckets: source_buckets.into_iter().collect() };
            server.connect()?.change_replication_target(&request)?;
            out.show(&Confirmation::Created(&name), |out| {
                writeln!(
                    out,
                    "target {name} works: {shown}; replication rules can name it as arn:aws:s3:::{name}"
                )
            })
        }
        TargetCommand::List(server) => {
            let targets = server.connect()?.replication_targets()?;
            out.show(&targets, |out| {
                if targets.is_empty() {
                    writeln!(out, "there are no targets; `bucketsctl replication target add` adds one")
                } else {
                    table(&targets).write(out)
                }
            })
        }
        TargetCommand::Remove(TargetArgs { name, server }) => {
            let change = ReplicationTargetChange::Remove { name: name.clone() };
            let request = ReplicationTargetRequest { change, source_buckets: BTreeSet::new() };
            server.connect()?.change_replication_target(&request)?;
            out.show(&Confirmation::Removed(&name), |out| writeln!(out, "target {name} removed"))
        }
    }
}

fn table(targets: &[ReplicationTargetInfo]) -> Table {
    let mut table =
        Table::new(&["TARGET", "LOCATION", "STORED IN", "STATE", "PERMANENT DELETES", "SOURCE BUCKETS"]);
    for target in targets {
        table.row(vec![
            target.name.clone(),
            target.location.to_string(),
            if target.is_configured { "configuration" } else { "deployment" }.to_owned(),
            target.failure.as_ref().map_or_else(|| "ok".to_owned(), |cause| format!("failing: {cause}")),
            if target.allows_permanent_deletes { "allowed" } else { "-" }.to_owned(),
            Vec::from_iter(target.source_buckets.iter().map(String::as_str)).join(", "),
        ]);
    }
    table
}
