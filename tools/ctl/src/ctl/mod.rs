//! The commands of `bucketsctl`.
//!
//! Invariants: every command has `--json`. Results go to standard output. Errors go to standard error, as one
//! sentence that includes what to do. The exit code agrees with the text.

mod backup;
mod batch;
mod batch_progress;
mod catalog;
mod change;
mod command_synonyms;
mod completions;
mod configuration;
mod copy_headers;
mod describe;
mod diag;
mod disk;
mod event;
mod first_files;
mod format;
mod former_copies;
mod gateway;
mod identity;
mod ignored_settings;
mod info;
mod job;
mod key_list;
mod link;
mod listing;
mod local;
mod local_endpoint;
mod log;
mod master_key;
pub mod mc;
mod migrate;
mod new_disks;
mod node;
mod object_attributes;
mod output;
mod overview;
mod past_time;
mod profile;
mod progress;
mod prometheus;
mod rebalance;
mod recover;
mod remote;
mod removal_notice;
mod replication;
mod rewind;
mod rewind_text;
mod salvage;
mod scrub;
mod seconds;
mod secret;
mod selection;
mod set;
pub mod set_up;
mod site;
mod slow_requests;
mod snapshot;
mod speedtest;
mod stored_secrets;
mod table;
mod target;
mod terminal;
mod tier;
mod tls;
mod top;
mod topology;
mod trace;
mod upgrade;
mod usage;
mod verify;
mod version;
mod volume;
mod watch;
mod worker;

use buckets_text::text_file;
use buckets_tools_node::format::FormatDisksError;
use buckets_tools_node::text::escape::{self, tell};
use buckets_tools_node::verdict::Exit;
use clap::{Parser, Subcommand};
use output::{Confirmation, Consent, Output, or_unknown, write_json};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use target::{
    AccessArgs, FastDeviceArgs, INSTALLED_CONFIG, OwnDisksArgs, ServerArgs, installed_config, own_disks,
    start_command,
};

const EXIT_CODES: &str = "Exit codes:
  0  done; or the state was shown and is safe
  1  error
  2  wrong usage
  3  the state was shown: degraded
  4  the state was shown: at risk";

/// The `display_order` that places an option at the end of the help, just before `--help`, which clap puts
/// last.
const LAST: usize = 900;

/// Administers a Buckets deployment
#[derive(Debug, Parser)]
#[command(name = "bucketsctl", version = buckets_env::release::version(), after_help = EXIT_CODES, propagate_version = true)]
pub struct Cli {
    /// Print JSON; commands that show something live print one line for each update
    #[arg(long, global = true, display_order = LAST)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Format the disks of this machine for a new deployment
    Format(format::FormatArgs),
    /// Write the cluster file of a new deployment, or show stored sets
    #[command(subcommand)]
    Topology(topology::TopologyCommand),
    /// Show how safe the data is, and what to do about any problems
    #[command(visible_alias = "status")]
    Info(info::InfoArgs),
    /// Show the newest warnings and errors of all nodes
    Log(ServerArgs),
    /// Show requests, errors, throughput and latency of each node, live
    Top(top::TopArgs),
    /// Show the requests of clients, live
    Trace(trace::TraceArgs),
    /// Explain why a request was slow
    Why(slow_requests::WhyArgs),
    /// Measure requests, disks and the network, and find the bottleneck
    Speedtest(speedtest::SpeedtestArgs),
    /// Show which functions use the CPU of a node
    ///
    /// Also writes a flame graph, and a file for pprof.
    Profile(profile::ProfileArgs),
    /// Print a scrape job for Prometheus, with its token
    ///
    /// The token can only read metrics. Each run creates an access key, which signs the token. Removing that key revokes the token.
    Prometheus(prometheus::PrometheusArgs),
    /// Write diagnostics for a bug report to a file, without secrets
    ///
    /// The file has the state of the deployment, metrics, warnings, slow requests and settings.
    Diag(diag::DiagArgs),
    /// Run a test cluster on this machine
    #[command(subcommand)]
    Local(local::LocalCommand),
    /// List, drain, label, add and remove nodes
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// List, add, remove and replace disks
    #[command(subcommand)]
    Disk(disk::DiskCommand),
    /// Add and remove erasure sets, and change their erasure code
    #[command(subcommand)]
    Set(set::SetCommand),
    /// Show, pause, limit and cancel work in the background
    #[command(subcommand)]
    Job(job::JobCommand),
    /// Show what the nodes do by themselves, and what has failed
    #[command(subcommand)]
    Worker(worker::WorkerCommand),
    /// Move data from fuller disks to emptier ones, now or at night
    #[command(subcommand)]
    Rebalance(rebalance::RebalanceCommand),
    /// Show and control the verification of all data
    #[command(subcommand)]
    Scrub(scrub::ScrubCommand),
    /// Check that nothing is missing, without reading all data
    ///
    /// Compares all metadata with the chunks, the replicas and the usage.
    Verify(verify::VerifyArgs),
    /// Finish an upgrade, or show which format levels the nodes support
    Upgrade(upgrade::UpgradeArgs),
    /// Continue after half or more of a set's disks are lost for good
    ///
    /// Declares them permanently lost. This is only needed if writes are refused because too many disks are lost. With
    /// --accept-loss, the objects of partitions that have lost most of their disks are given up for good, so that all keys can be written
    /// and listed again.
    Recover(recover::RecoverArgs),
    /// Save the objects of a stopped node as a backup or as files
    ///
    /// Needs no server, also reads damaged folders and read-only mounts, and never writes to them. With --to-backup, it names all that it leaves
    /// out, and prints the command that restores the rest into a new server. With --to, DIR/objects.jsonl lists each object with its metadata,
    /// and what could not be read. The exit code is 4 if something is lost or may be outdated, and 3 if only names of buckets are lost.
    Salvage(salvage::SalvageArgs),
    /// Manage users and their limits
    #[command(subcommand)]
    User(identity::user::UserCommand),
    /// Manage the access keys of users
    #[command(subcommand)]
    Key(identity::key::KeyCommand),
    /// Manage groups of users
    #[command(subcommand)]
    Group(identity::group::GroupCommand),
    /// List, show and remove roles
    ///
    /// To create or change a role, use `bucketsctl apply` or an IAM client.
    #[command(subcommand)]
    Role(identity::role::RoleCommand),
    /// Manage the policies of users and groups
    #[command(subcommand)]
    Policy(identity::policy::PolicyCommand),
    /// Show who can reach what, and what is open to strangers
    #[command(subcommand)]
    Access(identity::access::AccessCommand),
    /// Manage accounts, which have their own buckets, users and policies
    #[command(subcommand)]
    Account(identity::account::AccountCommand),
    /// Manage buckets: usage, quotas, limits, compression, encryption
    #[command(subcommand)]
    Bucket(identity::bucket::BucketCommand),
    /// Show the largest subfolders of a bucket or a folder
    ///
    /// Lists the folder, and shows current objects, old versions and unfinished uploads apart. What you may not list is shown as `?`.
    Usage(usage::UsageArgs),
    /// Take, compare and restore snapshots of buckets
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Share a file or a folder by a link that can be revoked
    #[command(subcommand)]
    Link(link::LinkCommand),
    /// List and restore the Iceberg catalogs of buckets
    #[command(subcommand)]
    Catalog(catalog::CatalogCommand),
    /// Manage remote tiers: storage classes in S3, Azure or Google
    #[command(subcommand)]
    Tier(tier::TierCommand),
    /// Manage the webhooks and message brokers that get events
    #[command(subcommand)]
    Event(event::EventCommand),
    /// Manage the targets that buckets are replicated to
    #[command(subcommand)]
    Replication(replication::ReplicationCommand),
    /// Keep deployments equal, so that each can stand in for the others
    #[command(subcommand)]
    Site(site::SiteCommand),
    /// Manage buckets that stand for a bucket of S3, Azure or Google
    #[command(subcommand)]
    Gateway(gateway::GatewayCommand),
    /// Manage the master keys and the deployment's key for encryption
    #[command(subcommand)]
    MasterKey(master_key::MasterKeyCommand),
    /// Replace the cluster's secret, or re-encrypt the stored keys
    #[command(subcommand)]
    Secret(secret::SecretCommand),
    /// List, restore and limit old versions of objects
    #[command(subcommand)]
    Version(version::VersionCommand),
    /// Delete, copy, move, restore or tag many objects
    #[command(subcommand)]
    Batch(batch::BatchCommand),
    /// Copy all objects, users and settings to a folder or S3 store
    ///
    /// Runs while clients work, and adds an encrypted generation. Only what has changed is copied. The backup is a restic repository, so restic
    /// can read it without Buckets. The exit code is 4 if something could not be read, and 3 if objects with SSE-C were left out or outdated
    /// generations could not be removed.
    Backup(Box<backup::BackupArgs>),
    /// Print accounts, buckets, policies and users as a file for `apply`
    ///
    /// The file also has groups, roles, OpenID providers and all settings of buckets, but no secrets. With --passphrase-file, root gets an
    /// encrypted backup for `restore`, which also has access keys, tiers, gateway buckets and targets.
    Export(configuration::ExportArgs),
    /// Apply a file of accounts, buckets, policies and users
    ///
    /// Buckets in the file get exactly the settings in the file: all others are removed, unless a bucket has no `settings` at all.
    /// Accounts, buckets, policies, groups, roles and users that are not in the file do not change.
    Apply(configuration::ApplyArgs),
    /// When users and settings are lost: restore them from an `export`
    ///
    /// The file of `export --passphrase-file` has no objects. Run this command, copy the objects back, and run it again with --finish. Both
    /// runs can be repeated. The exit code is 3 if something is left different from the backup.
    Restore(backup::RestoreArgs),
    /// Copy from MinIO or its drives, or from any other S3 server
    ///
    /// Run it again until it has little left to copy: each time, it only copies what is missing. Then stop the applications that write to the
    /// source, and run it a last time with --finish. docs/reference/minio.md has all steps.
    Migrate(migrate::MigrateArgs),
    /// Name each difference from the source of a migration
    ///
    /// The command compares keys, versions, sizes, ETags, tags, locks and bucket settings, and changes nothing. It exits with 0 if both sides
    /// agree, and with 3 if they differ. `bucketsctl migrate --finish` runs the same comparison.
    Compare(migrate::CompareArgs),
    /// Free the files of MinIO that a node serves in place
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Create a certificate for tests of HTTPS
    #[command(subcommand)]
    Tls(tls::TlsCommand),
    /// Print a completion script for a shell
    Completions(completions::CompletionsArgs),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Switch {
    On,
    Off,
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum CtlError {
    #[error(transparent)]
    Config(#[from] buckets_tools_node::config::ConfigError),
    #[error(transparent)]
    Credentials(#[from] buckets_tools_node::keys::credentials::CredentialsError),
    #[error(transparent)]
    Format(#[from] buckets_tools_node::format::FormatDisksError),
    #[error(transparent)]
    Replace(#[from] buckets_tools_node::format::replace::ReplaceError),
    #[error(
        "the disks of this node are not known: name them with --disks '/mnt/disk{{1...4}}', --cluster FILE or --config FILE \
         ({INSTALLED_CONFIG} is not there or not readable)"
    )]
    WhichDisks,
    #[error(transparent)]
    Assembly(#[from] buckets_ring::assembly::AssemblyError),
    #[error(transparent)]
    Cluster(#[from] buckets_tools_node::cluster::ClusterError),
    #[error(
        "the deployment has nodes already, and a cluster file; to add another one, see \"Add nodes\" in docs/reference/scaling.md"
    )]
    HasNodes,
    #[error(
        "the server at --endpoint belongs to deployment {found}, but the disks of this machine belong to {expected}; use the server of \
         these disks"
    )]
    OtherServer { found: buckets_ring::id::DeploymentId, expected: buckets_ring::id::DeploymentId },
    #[error(transparent)]
    Local(#[from] crate::local::LocalError),
    #[error(transparent)]
    Torture(#[from] crate::torture::TortureError),
    #[error(transparent)]
    Offline(#[from] crate::offline::OfflineError),
    #[error("{}", not_written(path, error))]
    NotWritten { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Client(#[from] buckets_client::AdminClientError),
    #[error(transparent)]
    Backup(#[from] buckets_backup::BackupError),
    #[error("the answer of the server is not valid: {0}")]
    Answer(String),
    /// An error that is specific to one command, as a complete message.
    #[error("{0}")]
    Other(String),
    #[error("there is no {0}")]
    NoSuchIdentity(String),
    #[error("standard output: {0}")]
    Output(#[from] io::Error),
}

/// The content of a file, or of standard input for `-`.
fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    if path != Path::new("-") {
        return std::fs::read(path);
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a file as text, or standard input if `path` is `-`.
fn read_text(path: &Path) -> io::Result<String> {
    Ok(text_file::decode(&read_bytes(path)?)?)
}

/// Validates a bucket name argument. An empty name or a name with a slash is rejected, because in a request
/// path it would not address a bucket: with a slash, the request would be about an object.
fn bucket_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('/') {
        Err("write only the name of a bucket, without a slash")
    } else {
        Ok(text.to_owned())
    }
}

fn not_written(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    match error.kind() {
        // An existing file is never overwritten, because it may be the only copy of a deployment's secret.
        io::ErrorKind::AlreadyExists => {
            format!("{path} already exists and is not overwritten; choose another name with --out")
        }
        _ => format!("{path} cannot be written: {error}; choose another name with --out"),
    }
}

impl Cli {
    /// Parses this process's command line. Exits the process if the command line does not specify a command
    /// to run.
    pub fn of_process() -> Cli {
        terminal::detect();
        command_synonyms::parse(std::env::args_os()).unwrap_or_else(|error| {
            // The error quotes an argument, which a script may have taken from an untrusted listing. So the
            // arguments are escaped and parsed again for the message.
            let shown = std::env::args_os().map(|word| escape::line(&word.to_string_lossy()));
            command_synonyms::parse(shown).err().unwrap_or(error).exit()
        })
    }

    pub fn run(self, out: &mut dyn Write) -> Exit {
        let out = &mut Output { to: out, is_json: self.json };
        let result = match self.command {
            Command::Format(args) => format::run(args, out),
            Command::Topology(command) => topology::run(command, out),
            Command::Tls(command) => tls::run(command, out),
            Command::Info(args) => info::run(args, out),
            Command::Log(server) => log::run(server, out),
            Command::Top(args) => top::run(args, out),
            Command::Trace(args) => trace::run(args, out),
            Command::Why(args) => slow_requests::run(args, out),
            Command::Verify(args) => verify::run(args, out),
            Command::Speedtest(args) => speedtest::run(args, out),
            Command::Profile(args) => profile::run(args, out),
            Command::Prometheus(args) => prometheus::run(args, out),
            Command::Diag(args) => diag::run(args, out),
            Command::Local(command) => local::run(command, out),
            Command::Node(command) => node::run(command, out),
            Command::Disk(command) => disk::run(command, out),
            Command::Set(command) => set::run(command, out),
            Command::Job(command) => job::run(command, out),
            Command::Worker(command) => worker::run(command, out),
            Command::Rebalance(command) => rebalance::run(command, out),
            Command::Scrub(command) => scrub::run(command, out),
            Command::Upgrade(args) => upgrade::run(args, out),
            Command::Recover(args) => recover::run(args, out),
            Command::Salvage(args) => salvage::run(args, out),
            Command::User(command) => identity::user::run(command, out),
            Command::Key(command) => identity::key::run(command, out),
            Command::Group(command) => identity::group::run(command, out),
            Command::Role(command) => identity::role::run(command, out),
            Command::Policy(command) => identity::policy::run(command, out),
            Command::Access(command) => identity::access::run(command, out),
            Command::Account(command) => identity::account::run(command, out),
            Command::Bucket(command) => identity::bucket::run(command, out),
            Command::Usage(args) => usage::run(args, out),
            Command::Backup(args) => backup::run(*args, out),
            Command::Export(args) => configuration::export(args, out),
            Command::Apply(args) => configuration::apply(args, out),
            Command::Restore(args) => backup::restore(args, out),
            Command::Migrate(args) => migrate::run(args, out),
            Command::Compare(args) => migrate::compare(args, out),
            Command::Volume(command) => volume::run(command, out),
            Command::MasterKey(command) => master_key::run(command, out),
            Command::Secret(command) => secret::run(command, out),
            Command::Snapshot(command) => snapshot::run(command, out),
            Command::Link(command) => link::run(command, out),
            Command::Catalog(command) => catalog::run(command, out),
            Command::Event(command) => event::run(command, out),
            Command::Replication(command) => replication::run(command, out),
            Command::Site(command) => site::run(command, out),
            Command::Tier(command) => tier::run(command, out),
            Command::Gateway(command) => gateway::run(command, out),
            Command::Version(command) => version::run(command, out),
            Command::Batch(command) => batch::run(command, out),
            Command::Completions(args) => completions::run(args, out),
        };
        match result {
            Ok(exit) => exit,
            // The reader has closed the pipe, as `head` does. This is an error, because the rest of the
            // command was neither executed nor shown.
            Err(CtlError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Error,
            Err(CtlError::Format(FormatDisksError::Refused(disks))) if disks.len() > 1 => {
                tell("bucketsctl: nothing was formatted:");
                disks.iter().for_each(|disk| tell(format_args!("  {disk}")));
                Exit::Error
            }
            Err(error) => {
                progress::show_progress("");
                tell(format_args!("bucketsctl: {error}"));
                if matches!(error, CtlError::WhichDisks) { Exit::Usage } else { Exit::Error }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::{DiskCondition, DrainState, ServerInfo, StopCheck, TopologyMoves};
    use buckets_tools_node::fixture::{info, ok, serve};
    use clap::CommandFactory;
    use std::os::unix::net::UnixStream;
    use std::sync::mpsc::Receiver;
    use tempfile::NamedTempFile;

    /// A command for a server that gives these answers, and the requests to it. The file has the credentials.
    fn command(line: &[&str], answers: Vec<String>) -> (Cli, Receiver<String>, NamedTempFile) {
        let credentials = NamedTempFile::new().unwrap();
        let path = credentials.path().to_str().unwrap();
        std::fs::write(path, "access_key = \"root\"\nsecret_key = \"root-secret\"\n").unwrap();
        let (endpoint, requests) = serve(answers);
        let server = ["--endpoint", &endpoint, "--credentials", path];
        let cli = Cli::try_parse_from([&["bucketsctl"][..], line, &server[..]].concat()).unwrap();
        (cli, requests, credentials)
    }

    #[test]
    fn the_command_line_is_well_formed_and_documents_exit_codes() {
        Cli::command().debug_assert();
        assert!(Cli::command().render_long_help().to_string().contains("at risk"));
        let help = Cli::command().find_subcommand_mut("top").unwrap().render_help().to_string();
        let (own, of_server) = help.split_once("\nServer options:\n").unwrap();
        assert!(own.contains("--interval") && of_server.contains("--endpoint"), "{help}");
    }

    #[test]
    fn a_command_whose_reader_is_gone_has_failed() {
        let (mut output, reader) = UnixStream::pair().unwrap();
        drop(reader);
        let cli = Cli::try_parse_from(["bucketsctl", "completions", "bash"]).unwrap();
        assert_eq!(cli.run(&mut output), Exit::Error);
    }

    #[test]
    fn a_drained_node_that_is_needed_does_not_stay_drained() {
        let check = |drain, is_needed| {
            let effect = "writes would fail".to_owned();
            let check = StopCheck { drain, is_needed, effect, writes_tolerate: None, reads_tolerate: None };
            ok(&serde_json::to_string(&check).unwrap())
        };
        let of_earlier_drain = vec![check(DrainState::Drained, true)];
        // Another node is drained at the same time.
        let leading = DrainState::Leading { leads: Some(1) };
        let of_two_drains = vec![check(DrainState::NotDrained, false), ok(""), check(leading, true)];
        for checks in [of_earlier_drain, of_two_drains] {
            let info = serde_json::to_string(&info([DiskCondition::Ok; 4])).unwrap();
            let answers = [vec![ok(&info)], checks, vec![ok("")]].concat();
            let (cli, requests, _credentials) = command(&["node", "drain", "n2"], answers);
            assert_eq!(cli.run(&mut io::sink()), Exit::Error);
            let last = requests.try_iter().last().unwrap();
            assert!(last.starts_with("DELETE /buckets/admin/v1/nodes/drain?node=n2%3A9100 "), "{last}");
        }
    }

    #[test]
    fn removed_disks_can_be_unplugged_when_nothing_moves() {
        for (moves, expected) in [(0, "next: the disks were"), (3, "next: when all moves are finished, ")] {
            let info = ServerInfo { moves, ..info([DiskCondition::Ok; 4]) };
            let [info, change] =
                [serde_json::to_string(&info), serde_json::to_string(&TopologyMoves::default())]
                    .map(|json| ok(&json.unwrap()));
            let (cli, _requests, _credentials) =
                command(&["disk", "remove", "3"], vec![info.clone(), change, info]);
            let mut written = Vec::new();
            assert_eq!(cli.run(&mut written), Exit::Ok);
            let written = String::from_utf8(written).unwrap();
            assert!(written.contains(expected), "{written}");
        }
    }

    #[test]
    fn a_setting_without_a_value_is_shown_and_not_changed() {
        let info = serde_json::to_string(&info([DiskCondition::Ok; 4])).unwrap();
        for line in [["rebalance", "schedule"], ["set", "reserve"], ["job", "throttle"]] {
            let (cli, requests, _credentials) = command(&line, vec![ok(&info)]);
            let mut shown = Vec::new();
            assert_eq!(cli.run(&mut shown), Exit::Ok);
            assert!(!shown.is_empty(), "{line:?}");
            assert!(requests.try_iter().all(|request| request.starts_with("GET ")), "{line:?}");
        }
    }

    #[test]
    fn a_check_that_cannot_run_stops_the_command() {
        let unavailable = "HTTP/1.1 500 Internal Server Error\r\ncontent-length: 0\r\n\r\n".to_owned();
        for line in [&["bucket", "create", "b"][..], &["bucket", "fork", "a", "b"], &["key", "add", "ann"]] {
            let (cli, requests, _credentials) = command(line, vec![unavailable.clone(), ok("")]);
            assert_eq!(cli.run(&mut io::sink()), Exit::Error, "{line:?}");
            assert_eq!(requests.try_iter().count(), 1, "{line:?}");
        }
    }

    #[test]
    fn a_bucket_without_the_wanted_versioning_is_an_error() {
        let [missing, refused] = ["404 Not Found", "503 Service Unavailable"]
            .map(|status| format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n"));
        let (cli, _, _credentials) =
            command(&["bucket", "create", "b", "--versioning"], vec![missing, ok(""), refused]);
        let Command::Bucket(create) = cli.command else { unreachable!() };
        let error = identity::bucket::run(create, &mut Output { to: &mut io::sink(), is_json: false });
        let error = error.unwrap_err().to_string();
        assert!(error.starts_with("b was created, but without versioning ("), "{error}");
    }

    #[test]
    fn a_bucket_without_versioning_is_not_said_to_keep_all_versions() {
        let no_rules = "HTTP/1.1 404 Not Found\r\n\r\n<Code>NoSuchLifecycleConfiguration</Code>".to_owned();
        for (status, exit) in [("", Exit::Error), ("<Status>Enabled</Status>", Exit::Ok)] {
            let versioning = ok(&format!("<VersioningConfiguration>{status}</VersioningConfiguration>"));
            let (cli, requests, _credentials) =
                command(&["version", "keep", "b", "--all"], vec![versioning, no_rules.clone()]);
            assert_eq!(cli.run(&mut io::sink()), exit);
            assert!(requests.recv().unwrap().starts_with("GET /b?versioning= "));
        }
    }

    #[test]
    fn the_name_of_a_bucket_has_no_slash() {
        for line in [
            "bucket create NAME",
            "bucket remove NAME",
            "bucket versioning NAME on",
            "version list NAME cat.jpg",
            "version restore NAME cat.jpg",
            "version keep NAME --all",
            "migrate http://minio:9000 --source-credentials minio.toml --bucket logs,NAME",
        ] {
            for (name, is_accepted) in [("photos", true), ("photos/", false), ("photos/cat.jpg", false)] {
                let line = format!("bucketsctl {}", line.replace("NAME", name));
                assert_eq!(Cli::try_parse_from(line.split(' ')).is_ok(), is_accepted, "{line}");
            }
        }
    }

    #[test]
    fn labels_of_a_node_are_only_removed_on_purpose() {
        let line = ["bucketsctl", "node", "label", "node1"];
        assert!(Cli::try_parse_from(line).is_err());
        assert!(Cli::try_parse_from(line.into_iter().chain(["--rack", ""])).is_ok());
    }

    #[test]
    fn commands_about_accounts_are_in_no_account() {
        let line = ["bucketsctl", "account", "remove", "tenant"];
        assert!(Cli::try_parse_from(line).is_ok());
        assert!(Cli::try_parse_from(line.into_iter().chain(["--account", "other"])).is_err());
    }

    /// The key `alice` belongs to the default account, even if another one has a user of this name.
    #[test]
    fn an_access_key_is_named_without_an_account() {
        for command in ["remove", "disable", "enable"] {
            let line = ["bucketsctl", "key", command, "alice"];
            assert!(Cli::try_parse_from(line).is_ok(), "{command}");
            assert!(
                Cli::try_parse_from(line.into_iter().chain(["--account", "tenant"])).is_err(),
                "{command}"
            );
        }
    }

    #[test]
    fn an_expiry_of_zero_does_not_mean_never() {
        for (age, is_accepted) in [("30d", true), ("never", true), ("0d", false), ("0", false)] {
            let line = ["bucketsctl", "key", "add", "--expires", age];
            assert_eq!(Cli::try_parse_from(line).is_ok(), is_accepted, "{age}");
        }
    }

    #[test]
    fn prepared_disks_are_added_without_naming_others() {
        let token = "07070707-0707-0707-0707-070707070707,0@http://node4:9100/mnt/disk1";
        for command in ["set", "disk"] {
            let line = ["bucketsctl", command, "add", "--endpoint", "http://node1:9000", token];
            assert!(Cli::try_parse_from(line).is_ok(), "{command}");
        }
    }

    #[test]
    fn a_forced_drain_does_not_say_that_the_node_may_be_stopped() {
        let info = ok(&serde_json::to_string(&info([DiskCondition::Ok; 4])).unwrap());
        let effect = "writes would fail".to_owned();
        let check = StopCheck {
            drain: DrainState::Drained,
            is_needed: true,
            effect,
            writes_tolerate: None,
            reads_tolerate: None,
        };
        let check = ok(&serde_json::to_string(&check).unwrap());
        let (cli, _requests, _credentials) =
            command(&["node", "drain", "n2", "--force"], vec![info, check.clone(), ok(""), check]);
        assert_eq!(cli.run(&mut io::sink()), Exit::AtRisk);
    }

    #[test]
    fn a_removal_that_was_cancelled_is_not_done() {
        let before = info([DiskCondition::Ok; 4]);
        let mut removed = before.clone();
        removed.sets[0].disks.retain(|disk| disk.number != 3);
        for (after, exit) in [(&removed, Exit::Ok), (&before, Exit::Error)] {
            let answers = [
                serde_json::to_string(&before),
                serde_json::to_string(&TopologyMoves::default()),
                serde_json::to_string(after),
            ];
            let (cli, _requests, _credentials) =
                command(&["disk", "remove", "3", "--wait"], answers.map(|json| ok(&json.unwrap())).into());
            let mut written = Vec::new();
            assert_eq!(cli.run(&mut written), exit);
            assert_eq!(String::from_utf8(written).unwrap().contains("can be unplugged"), exit == Exit::Ok);
        }
    }

    #[test]
    fn top_fails_if_its_last_update_was_not_shown() {
        let activity = ok(&serde_json::to_string(&buckets_admin_api::Activity::default()).unwrap());
        let (cli, _requests, _credentials) =
            command(&["top", "--count", "1", "--interval", "1"], vec![activity]);
        assert_eq!(cli.run(&mut io::sink()), Exit::Error);
    }

    #[test]
    fn what_a_server_says_is_escaped() {
        let status = ok("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
        let rules = ok(
            "<LifecycleConfiguration><Rule><ID>a\u{9b}2J\nb keeps all</ID><Status>Enabled</Status><Filter/><NoncurrentVersionExpiration>\
             <NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>",
        );
        let (cli, _requests, _credentials) = command(&["version", "keep", "b", "--all"], vec![status, rules]);
        let mut written = Vec::new();
        assert_eq!(cli.run(&mut written), Exit::Ok);
        let written = String::from_utf8(written).unwrap();
        assert!(written.ends_with("earlier: a\\u{9b}2J\\nb keeps all\n"), "{written}");
    }
}
