//! `bucketsctl topology`: plans a deployment, and shows the topology that is stored on disks, without a running server.

mod new;
mod show;

use super::{CtlError, Output};
use buckets_tools_node::verdict::Exit;

#[derive(Debug, clap::Subcommand)]
pub(super) enum TopologyCommand {
    /// Write the cluster file of a new deployment of several nodes, and show the effect of losing nodes
    New(new::NewArgs),
    /// Show the sets and disks that are stored on this machine's disks, and any problems
    Show(show::ShowArgs),
}

pub(super) fn run(command: TopologyCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        TopologyCommand::New(args) => new::run(args, out),
        TopologyCommand::Show(args) => show::run(args, out),
    }
}
