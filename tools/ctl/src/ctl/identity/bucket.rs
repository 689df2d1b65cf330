//! `bucketsctl bucket`

mod history;

use super::limit::{self, LimitArgs};
use super::quota::{NewQuota, describe, describe_use};
use super::{ServerArgs, date};
use crate::ctl::removal_notice;
use crate::ctl::table::Table;
use crate::ctl::{Confirmation, Consent, CtlError, Output, Switch, bucket_name};
use buckets_admin_api::{BucketUsage, COMPRESSION_PATH, Compression, ETags, KEEP_PARAMETER, LimitHolder};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError};
use buckets_client_protocol::element;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::Write;

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum BucketCommand {
    /// List buckets with their usage
    List(ServerArgs),
    /// Create a bucket
    Create(CreateArgs),
    /// Create a bucket that begins with the objects of another one, without copying them
    ///
    /// Neither sees what is written to the other afterwards.
    Fork(ForkArgs),
    /// Remove an empty bucket, or a fork
    Remove(RemoveArgs),
    /// Show the growth of a bucket, or of all of them; with --json also for every hour of the last week
    History(history::HistoryArgs),
    /// Show or set how much a bucket may hold
    ///
    /// Setting one limit removes those that you leave out.
    Quota(QuotaArgs),
    /// Show or set whether a bucket keeps old versions of objects that are replaced or deleted
    Versioning(VersioningArgs),
    /// Show or set which new objects of a bucket are compressed, and whether responses are compressed
    Compression(CompressionArgs),
    /// Show or set whether identical parts of a bucket's objects are stored only once
    #[command(visible_alias = "dedup")]
    Deduplication(DeduplicationArgs),
    /// Show or set how the ETags of a bucket's new objects are computed
    #[command(name = "etags")]
    ETags(ETagsArgs),
    /// Show or set whether new objects are also encrypted in buckets that have no default encryption
    DefaultEncryption(DefaultEncryptionArgs),
    /// Show or set how many requests to a bucket each node accepts
    ///
    /// Setting one limit removes those that you leave out.
    Limit(LimitArgs),
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct CreateArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,
    /// Keep the versions of objects that are replaced or deleted
    #[arg(long)]
    versioning: bool,
    /// Allow retention periods and legal holds, which require versioning
    #[arg(long)]
    object_lock: bool,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ForkArgs {
    /// The bucket whose objects it gets
    #[arg(value_name = "SOURCE", value_parser = bucket_name)]
    source: String,
    /// The new bucket
    #[arg(value_name = "FORK", value_parser = bucket_name)]
    name: String,
    /// The name or the version of a snapshot of the source [default: the source as it is now]
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    snapshot: Option<String>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct DeduplicationArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,
    /// `on` also applies to existing objects; after `off`, what is stored once stays so
    #[arg(value_enum)]
    state: Option<Switch>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct RemoveArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,
    /// Remove a fork with all data that was written to it; refused if the bucket is not a fork
    #[arg(long)]
    discard_fork: bool,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct QuotaArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,
    #[command(flatten)]
    new: NewQuota,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct VersioningArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,
    /// Whether old versions are kept; `off` removes none
    #[arg(value_enum)]
    state: Option<Switch>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct CompressionArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,
    /// Whether new objects are compressed; existing ones do not change
    #[arg(value_enum)]
    state: Option<Switch>,
    /// Compress objects whose keys end with this [default without --type: .txt,.log,.csv,.json,.tar,.xml,.bin]
    #[arg(long, value_name = "SUFFIX", value_delimiter = ',', requires = "state")]
    suffix: Vec<String>,
    /// Compress objects with this content type, such as text/plain or text/* [default without --suffix:
    /// text/*,application/json,application/xml,binary/octet-stream]
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', requires = "state")]
    types: Vec<String>,
    /// Whether clients that accept gzip get text objects and listings compressed; some S3 clients cannot
    /// handle compressed responses
    #[arg(long, value_enum, value_name = "STATE")]
    gzip: Option<Switch>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ETagsArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,
    /// The algorithm; existing objects keep their ETags
    #[arg(value_enum)]
    digest: Option<Digest>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct DefaultEncryptionArgs {
    /// For all buckets and accounts; existing objects do not change
    #[arg(value_enum)]
    state: Option<Switch>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Digest {
    /// The MD5 of the object, as most programs expect
    Md5,
    /// The CRC64NVME of the object: large uploads take less than half of the CPU time, and the ETag ends with -1 as after a multipart upload
    #[value(name = "crc64nvme")]
    Crc64Nvme,
}

/// The key suffixes that are compressed by default, which match MinIO's defaults.
const COMPRESSED_SUFFIXES: [&str; 7] = [".txt", ".log", ".csv", ".json", ".tar", ".xml", ".bin"];
const COMPRESSED_TYPES: [&str; 4] = ["text/*", "application/json", "application/xml", "binary/octet-stream"];

fn compression(state: Switch, suffixes: Vec<String>, types: Vec<String>) -> Result<Compression, CtlError> {
    let given = Compression { suffixes, types, gzip: false };
    let is_default = given == Compression::default();
    match state {
        Switch::Off if is_default => Ok(given),
        Switch::Off => Err(CtlError::Other(
            "`off` stops the compression of all new objects, so it cannot be used with --suffix or --type"
                .to_owned(),
        )),
        Switch::On if is_default => Ok(Compression {
            suffixes: COMPRESSED_SUFFIXES.map(str::to_owned).to_vec(),
            types: COMPRESSED_TYPES.map(str::to_owned).to_vec(),
            gzip: false,
        }),
        Switch::On => Ok(given),
    }
}

/// Enables or suspends versioning. `path` is the URL path of the bucket.
fn set_versioning(client: &AdminClient, path: &str, state: Switch) -> Result<(), AdminClientError> {
    let status = if state == Switch::On { "Enabled" } else { "Suspended" };
    let document = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    client.send("PUT", path, &[("versioning", "")], document.as_bytes()).map(drop)
}

/// Sets a bucket's compression. `kept` names the part of the setting that the server should leave unchanged,
/// because someone else may have changed that part since it was read.
fn change_compression(
    client: &AdminClient,
    name: &str,
    new: &Compression,
    kept: Option<&str>,
) -> Result<(), AdminClientError> {
    let Some(kept) = kept else { return client.set_compression(name, new) };
    let body = serde_json::to_vec(new).unwrap_or_default();
    client.send("POST", COMPRESSION_PATH, &[("bucket", name), (KEEP_PARAMETER, kept)], &body).map(drop)
}

/// Fetches the usage and settings of the bucket with this name.
fn find(client: &AdminClient, name: &str) -> Result<BucketUsage, CtlError> {
    let found = client.buckets()?.into_iter().find(|bucket| bucket.name == name);
    found.ok_or_else(|| CtlError::NoSuchIdentity(format!("bucket {name}")))
}

pub(in crate::ctl) fn run(command: BucketCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        BucketCommand::Limit(args) => limit::run(args, LimitHolder::Bucket, out),
        BucketCommand::List(server) => {
            let buckets = server.connect()?.buckets()?;
            out.show(&buckets, |out| {
                table(&buckets).write(out)?;
                for (name, source) in
                    buckets.iter().filter_map(|bucket| Some((&bucket.name, bucket.fork_of.as_ref()?)))
                {
                    writeln!(
                        out,
                        "{name} is a fork of {}; only what was written to it counts",
                        source.bucket
                    )?;
                }
                for gateway in buckets.iter().filter(|bucket| bucket.is_gateway) {
                    writeln!(out, "{} is a gateway bucket; only its cache counts", gateway.name)?;
                }
                Ok(())
            })
        }
        BucketCommand::Create(CreateArgs { name, versioning, object_lock, server }) => {
            let client = server.connect()?;
            let path = format!("/{}", escape_path(&name));
            // Check first whether the bucket exists. CreateBucket succeeds for an existing bucket, whose
            // versioning this command would then change.
            match client.send("GET", &path, &[("location", "")], b"") {
                Ok(_) => return Err(CtlError::Other(format!("there is already a bucket {name}"))),
                Err(AdminClientError::Refused { status: 400 | 404, .. }) => {}
                Err(AdminClientError::Refused { status: 403, .. }) if !versioning => {}
                Err(error) => return Err(error.into()),
            }
            let lock: &[_] = if object_lock { &[("x-amz-bucket-object-lock-enabled", "true")] } else { &[] };
            client.send_with("PUT", &path, &[], lock, b"")?;
            if versioning {
                set_versioning(&client, &path, Switch::On).map_err(|error| {
                    CtlError::Other(format!(
                        "{name} was created, but without versioning ({error}); to enable it: bucketsctl bucket versioning {name} on"
                    ))
                })?;
            }
            out.show(&Confirmation::Created(&name), |out| writeln!(out, "{name}: created"))
        }
        BucketCommand::Fork(ForkArgs { source, name, snapshot, server }) => {
            let client = server.connect()?;
            let path = format!("/{}", escape_path(&name));
            let mut headers = vec![("x-tigris-fork-source-bucket", source.as_str())];
            headers.extend(
                snapshot.as_deref().map(|snapshot| ("x-tigris-fork-source-bucket-snapshot", snapshot)),
            );
            client.send_with("PUT", &path, &[], &headers, b"")?;
            out.show(&Confirmation::Created(&name), |out| {
                writeln!(out, "{name}: created as a fork of {source}")
            })
        }
        BucketCommand::Deduplication(DeduplicationArgs { name, state, server }) => {
            let client = server.connect()?;
            let explain = |out: &mut dyn Write, is_on| {
                if is_on {
                    writeln!(
                        out,
                        "{name}: identical parts of more than 1 MiB are stored once, unless they are encrypted"
                    )
                } else {
                    writeln!(out, "{name}: objects are not deduplicated")
                }
            };
            let Some(state) = state else {
                let is_on = find(&client, &name)?.deduplication;
                return out.show(&is_on, |out| explain(out, is_on));
            };
            client.set_deduplication(&name, state == Switch::On)?;
            out.show(&Confirmation::Changed(&name), |out| explain(out, state == Switch::On))
        }
        BucketCommand::Remove(RemoveArgs { name, discard_fork: true, server }) => {
            let client = server.connect()?;
            let path = format!("/{}", escape_path(&name));
            if find(&client, &name)?.fork_of.is_none() {
                return Err(CtlError::Other(format!("{name} is no fork, so nothing was removed")));
            }
            client.send_with("DELETE", &path, &[], &[("x-minio-force-delete", "true")], b"")?;
            out.show(&Confirmation::Removed(&name), |out| writeln!(out, "{name}: removed"))
        }
        BucketCommand::Remove(RemoveArgs { name, discard_fork: false, server }) => {
            let client = server.connect()?;
            match client.send("DELETE", &format!("/{}", escape_path(&name)), &[], b"") {
                Err(AdminClientError::Refused { code, .. }) if code == "BucketNotEmpty" => {
                    return Err(CtlError::Other(match find(&client, &name) {
                        Ok(bucket) if bucket.snapshots > 0 => format!(
                            "{name} is not empty, and has snapshots; first remove them and their forks: \
                             bucketsctl snapshot list {name}"
                        ),
                        Ok(bucket) if bucket.fork_of.is_some() => format!(
                            "{name} is a fork that is not empty; to remove it anyway: bucketsctl bucket remove {name} --discard-fork"
                        ),
                        _ => format!(
                            "{name} is not empty; to delete all objects in it, with their old versions: \
                             bucketsctl batch delete {name} --all-versions"
                        ),
                    }));
                }
                removed => removed?,
            };
            out.show(&Confirmation::Removed(&name), |out| writeln!(out, "{name}: removed"))
        }
        BucketCommand::History(args) => history::run(args, out),
        BucketCommand::Quota(QuotaArgs { name, new, server }) => {
            let client = server.connect()?;
            let Some(quota) = new.given() else {
                let bucket = find(&client, &name)?;
                let described = describe_use(&bucket.quota, bucket.quota_usage);
                return out.show(&bucket.quota, |out| writeln!(out, "{name}: {described}"));
            };
            client.set_quota(&name, &quota)?;
            out.show(&Confirmation::Changed(&name), |out| writeln!(out, "{name}: {}", describe(&quota)))
        }
        BucketCommand::Compression(CompressionArgs { name, state, suffix, types, gzip, server }) => {
            let stored = state.map(|state| compression(state, suffix, types)).transpose()?;
            let client = server.connect()?;
            let present = find(&client, &name)?.compression;
            if stored.is_none() && gzip.is_none() {
                return out.show(&present, |out| writeln!(out, "{name}: {}", describe_compression(&present)));
            }
            // A setting that the command line does not specify keeps its current value.
            let kept = if stored.is_none() { Some("objects") } else { gzip.is_none().then_some("gzip") };
            let gzip = gzip.map_or(present.gzip, |gzip| matches!(gzip, Switch::On));
            let compression = Compression { gzip, ..stored.unwrap_or(present) };
            change_compression(&client, &name, &compression, kept)?;
            out.show(&Confirmation::Changed(&name), |out| {
                writeln!(out, "{name}: {}", describe_compression(&compression))
            })
        }
        BucketCommand::ETags(ETagsArgs { name, digest, server }) => {
            let client = server.connect()?;
            let explain = |out: &mut dyn Write, etags| {
                writeln!(
                    out,
                    "{name}: the ETags of new objects are computed from their {}",
                    digest_name(etags)
                )
            };
            let etags = match digest {
                None => {
                    let present = find(&client, &name)?.etags;
                    return out.show(&present, |out| explain(out, present));
                }
                Some(Digest::Md5) => ETags::Md5,
                Some(Digest::Crc64Nvme) => ETags::Crc64Nvme,
            };
            client.set_etags(&name, etags)?;
            out.show(&Confirmation::Changed(&name), |out| explain(out, etags))
        }
        BucketCommand::DefaultEncryption(DefaultEncryptionArgs { state, server }) => {
            let client = server.connect()?;
            let explain = |out: &mut dyn Write, is_on| {
                if is_on {
                    writeln!(out, "all new objects are encrypted")
                } else {
                    writeln!(out, "new objects are encrypted if their bucket or the request asks for it")
                }
            };
            let Some(state) = state else {
                let is_on = client.encrypts_by_default()?;
                return out.show(&is_on, |out| explain(out, is_on));
            };
            client.encrypt_by_default(state == Switch::On)?;
            out.show(&Confirmation::Changed("default-encryption"), |out| explain(out, state == Switch::On))
        }
        BucketCommand::Versioning(VersioningArgs { name, state, consent, server }) => {
            let client = server.connect()?;
            let path = format!("/{}", escape_path(&name));
            if state == Some(Switch::Off) {
                removal_notice::of_suspended_versioning(&client, &name, None, Some(&consent))?;
            }
            if let Some(state) = state {
                set_versioning(&client, &path, state)?;
            }
            let status = element(&client.send("GET", &path, &[("versioning", "")], b"")?, "Status");
            out.show(&Versioning { status: status.as_deref() }, |out| {
                writeln!(out, "{name}: {}", describe_versioning(status.as_deref()))
            })
        }
    }
}

fn table(buckets: &[BucketUsage]) -> Table {
    let mut table = Table::new(&[
        "BUCKET",
        "ACCOUNT",
        ">OBJECTS",
        ">OLD VERSIONS",
        ">SIZE",
        "QUOTA",
        "COMPRESSION",
        "ETAGS",
        "CREATED",
    ]);
    for bucket in buckets {
        table.row(vec![
            bucket.name.clone(),
            match &bucket.account_name {
                Some(name) => format!("{name} ({})", bucket.account),
                None => bucket.account.clone(),
            },
            bucket.objects.to_string(),
            bucket.noncurrent_versions.to_string(),
            ByteSize(bucket.bytes).to_string(),
            describe_use(&bucket.quota, bucket.quota_usage),
            summarize_compression(&bucket.compression).to_owned(),
            digest_name(bucket.etags).to_owned(),
            date(bucket.created_unix_ms),
        ]);
    }
    table
}

/// A bucket's versioning status, spelled as in the response of GetBucketVersioning.
#[derive(Serialize)]
struct Versioning<'a> {
    /// `Enabled` or `Suspended`, or `null` if versioning was never enabled.
    status: Option<&'a str>,
}

fn describe_versioning(status: Option<&str>) -> &'static str {
    match status {
        Some("Enabled") => "old versions of replaced and deleted objects are kept",
        Some(_) => "existing versions are kept, but what is written from now on has no versions",
        None => "objects have no versions: what is replaced or deleted is gone",
    }
}

fn digest_name(etags: ETags) -> &'static str {
    match etags {
        ETags::Md5 => "MD5",
        ETags::Crc64Nvme => "CRC64NVME",
    }
}

fn summarize_compression(Compression { suffixes, types, gzip }: &Compression) -> &'static str {
    match (suffixes.is_empty() && types.is_empty(), *gzip) {
        (true, false) => "off",
        (true, true) => "gzip",
        (false, false) => "on",
        (false, true) => "on+gzip",
    }
}

fn describe_compression(Compression { suffixes, types, gzip }: &Compression) -> String {
    let parts: Vec<&str> = suffixes.iter().chain(types).map(String::as_str).collect();
    let answers = if *gzip { "; clients that accept gzip get compressed responses" } else { "" };
    if parts.is_empty() {
        format!("new objects are not compressed{answers}")
    } else {
        format!("compresses new objects with {}{answers}", parts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compression_has_defaults_and_nothing_to_choose_when_it_is_off() {
        let on = compression(Switch::On, Vec::new(), Vec::new()).unwrap();
        assert!(on.suffixes.iter().any(|suffix| suffix == ".log") && !on.types.is_empty());
        let logs = compression(Switch::On, vec![".log".to_owned()], Vec::new()).unwrap();
        assert_eq!(describe_compression(&logs), "compresses new objects with .log");
        let off = compression(Switch::Off, Vec::new(), Vec::new()).unwrap();
        assert_eq!(describe_compression(&off), "new objects are not compressed");
        assert!(compression(Switch::Off, Vec::new(), vec!["*".to_owned()]).is_err());
    }
}
