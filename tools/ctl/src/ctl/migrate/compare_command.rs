//! `bucketsctl compare`: runs the [comparison](super::comparison) alone.

use super::comparison::{Compared, Difference};
use super::key_plan::Mode;
use super::unlisted::Searched;
use super::{ANSWER_TIMEOUT, Migration, TaskArgs};
use crate::ctl::progress::interruption;
use crate::ctl::{CtlError, Output, ServerArgs, bucket_name};
use buckets_tools_node::text::escape::shell_path;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use signal_hook::consts::{SIGINT, SIGTERM};
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct CompareArgs {
    /// URL of the server that was migrated, such as http://minio:9000
    #[arg(value_name = "SOURCE", required_unless_present = "from_disks", requires = "source_credentials")]
    source: Option<String>,
    /// File with the keys for the source, as for `bucketsctl migrate`
    #[arg(long, value_name = "FILE")]
    source_credentials: Option<PathBuf>,
    /// Instead of a server, read the folders that `bucketsctl migrate --from-disks` has read, or the
    /// volume of MinIO that the node has converted in place
    #[arg(long, value_name = "PATTERN", num_args = 1.., conflicts_with_all = ["source", "source_credentials"])]
    from_disks: Vec<String>,
    /// Compare the plain files in the folder of --from-disks with this bucket. With --bucket, compare that bucket
    /// of MinIO's drives with this one
    #[arg(long, value_name = "BUCKET", requires = "from_disks", conflicts_with_all = ["source", "users"])]
    into: Option<String>,
    /// File with MinIO's static key for the encrypted data on its drives, as NAME:KEY [default:
    /// MINIO_KMS_SECRET_KEY]
    #[arg(long, value_name = "FILE", conflicts_with = "source")]
    source_kms_key: Option<PathBuf>,
    /// Read the drives although a MinIO with unknown folders runs on this machine. If that MinIO does use the
    /// drives, its writes are missed
    #[arg(long, conflicts_with = "source")]
    source_is_stopped: bool,
    /// Region with which requests to the source are signed at first
    #[arg(long, value_name = "NAME", default_value = "us-east-1")]
    source_region: String,
    /// A bucket to compare; may be repeated [default: all that the source has]
    #[arg(long, value_name = "BUCKET", value_delimiter = ',', value_parser = bucket_name)]
    bucket: Vec<String>,
    /// Also compare the users, groups, policies and access keys of MinIO
    #[arg(long)]
    users: bool,
    /// Read the bodies whose ETags are no hashes from both sides, and compare their bytes
    #[arg(long)]
    read_twice: bool,
    /// Do not search for the keys that MinIO does not list, such as a/b beside an object a. They may then be
    /// missing although both sides agree
    #[arg(long, conflicts_with = "from_disks")]
    lose_unlisted_keys: bool,
    /// Continue an interrupted comparison after the position that it has printed
    #[arg(long, value_name = "BUCKET/KEY")]
    after: Option<String>,
    /// Keys that are examined at the same time
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=1000))]
    parallel: u16,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Verdict {
    /// Whether the comparison has come to its end, and has found no difference.
    agrees: bool,
    #[serde(flatten)]
    compared: Compared,
    /// Present only after a search for keys that MinIO does not list.
    #[serde(skip_serializing_if = "Option::is_none")]
    search: Option<Searched>,
    differences: Vec<Difference>,
    /// The value for `--after`, if the comparison has not come to its end.
    continue_after: Option<String>,
}

pub(in crate::ctl) fn run(args: CompareArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let mut task = TaskArgs {
        source: args.source,
        source_credentials: args.source_credentials,
        from_disks: args.from_disks,
        into: args.into,
        source_kms_key: args.source_kms_key,
        source_is_stopped: args.source_is_stopped,
        source_region: args.source_region,
        bucket: args.bucket,
        read_twice: args.read_twice,
        lose_unlisted_keys: args.lose_unlisted_keys,
        parallel: args.parallel,
        finish: true,
        dry_run: true,
        ..TaskArgs::default()
    };
    let source = task.open_source(args.server.access.ca.as_deref())?;
    let destination = args.server.connect()?.with_answer_timeout(ANSWER_TIMEOUT);
    let source = source.apart_from(&destination)?;
    let mut migration = Migration {
        is_stopped: interruption(&[SIGINT, SIGTERM])?,
        ..Migration::new(&source, &destination, &task)
    };
    migration.refuse_own_address()?;
    let mut buckets = source.buckets(task.bucket.clone(), &|name, why| migration.report(name, why))?;
    let after = args.after.as_deref().map_or(("", ""), |after| after.split_once('/').unwrap_or((after, "")));
    if args.after.is_some() && buckets.iter().all(|bucket| bucket.name != after.0) {
        return Err(CtlError::Other(format!("--after: {} is not among the buckets to compare", after.0)));
    }
    migration.converted = migration.read_conversion(&mut buckets)?;
    if migration.converted.is_none() {
        migration
            .find_removed_buckets(&task, &Vec::from_iter(buckets.iter().map(|bucket| bucket.name.as_str())));
        migration.leave_out_live(&mut buckets)?;
    }
    if args.users {
        migration.compare_users()?;
    }
    buckets.iter().for_each(|bucket| migration.compare_settings(bucket));
    migration.walk_buckets(&buckets, Mode::Compare, after);

    let differences = migration.problems.all();
    let continue_after = migration.comparison.unfinished();
    let count = differences.len();
    let (exit, conclusion) = match &continue_after {
        Some(position) => {
            let position = shell_path(Path::new(position));
            (
                Exit::Error,
                format!(
                    "the comparison is not complete, with {count} differences so far; to continue, add --after {position}"
                ),
            )
        }
        None if count > 0 => (Exit::Degraded, format!("{count} differences, see the messages")),
        None if args.after.is_some() => (Exit::Ok, "both sides agree after that position".to_owned()),
        None => (Exit::Ok, "both sides agree".to_owned()),
    };
    let compared = migration.comparison.result().unwrap_or_default();
    let search = migration.search.result();
    out.show(&Verdict { agrees: exit == Exit::Ok, compared, search, differences, continue_after }, |out| {
        search.map_or(Ok(()), |search| search.write(out))?;
        compared.write(out)?;
        writeln!(out, "{conclusion}")
    })?;
    Ok(exit)
}
