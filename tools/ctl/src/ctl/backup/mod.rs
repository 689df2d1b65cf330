//! `bucketsctl export --passphrase-file` and `bucketsctl restore`, which save and restore a deployment's
//! identities and bucket settings. The commands of `bucketsctl backup` reuse this code.
//!
//! What must hold: the passphrase stays on this machine, and no secret is shown or written unencrypted.

mod choices;
mod command;
mod counts;
mod expiry;
mod files;
mod generation;
mod later_keys;
mod links;
mod notes;
mod removal;
mod target;

pub(super) use command::{BackupArgs, run};
pub(super) use target::{StoreArgs, absolute, showing};

use super::progress::show_progress;
use super::{CtlError, Output, ServerArgs};
use buckets_admin_api::backup::EXPIRY_PATH;
use buckets_backup::composed;
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_identity::access_key_record;
use buckets_identity::link::{self, Link};
use buckets_identity::sites::rank;
use buckets_s3_services::backup_format::{
    Answer, Backup, Bucket, ExpiryRequest, FROM_PARAMETER, PATH, Page, Record, Request, Source, Stage, Step,
};
use buckets_s3_services::{decrypt_minio_answer, encrypt_minio_request};
use buckets_tools_node::random;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::verdict::Exit;
use choices::Choices;
use notes::Notes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PASSPHRASE_CHARS_MIN: usize = 8;
/// Number of records sent in one restore request. A record is at most 64 KiB, which bounds the size of the
/// request.
const RECORDS_PER_REQUEST: usize = 32;
/// The delay before each retry of a request that failed with 503, in milliseconds.
const PAUSES_MS: [u64; 5] = [100, 500, 1000, 2000, 4000];

#[derive(Debug, clap::Args)]
pub(super) struct RestoreArgs {
    /// The backup (- for standard input)
    #[arg(required_unless_present = "abandon")]
    file: Option<PathBuf>,
    /// The file with the backup's passphrase (- for standard input)
    #[arg(long, value_name = "FILE", required_unless_present = "abandon")]
    passphrase_file: Option<PathBuf>,
    /// Use this after the objects have been copied, to switch on lifecycle rules, replication, notifications
    /// and quotas
    #[arg(long)]
    finish: bool,
    /// Leave out this bucket; can be repeated
    #[arg(long, value_name = "BUCKET")]
    skip: Vec<String>,
    /// Restore into a deployment that is in use: what exists there stays as it is, and missing access keys
    /// come back disabled
    #[arg(long, conflicts_with = "finish")]
    force: bool,
    /// Disable all access keys that are not in the backup, such as keys that an intruder has added
    #[arg(long, conflicts_with = "abandon")]
    disable_later_keys: bool,
    #[command(flatten)]
    choices: Choices,
    /// Abandon an unfinished restore whose backup is lost; the settings that --finish would switch on stay
    /// off
    #[arg(long, conflicts_with_all = ["file", "passphrase_file", "finish", "skip", "force", "trial", "take_over"])]
    abandon: bool,
    #[command(flatten)]
    server: ServerArgs,
}

fn other<T>(why: impl Into<String>) -> Result<T, CtlError> {
    Err(CtlError::Other(why.into()))
}

fn send(
    client: &AdminClient,
    method: &str,
    path: &str,
    query: &[(&str, &str)],
    body: &[u8],
) -> Result<Vec<u8>, CtlError> {
    let is_busy = |error: &AdminClientError| {
        matches!(error, AdminClientError::Refused { status: 503, .. })
            || method == "GET" && error.is_interruption()
    };
    Ok(retry(PAUSES_MS.map(Duration::from_millis), is_busy, || client.send(method, path, query, body))?)
}

/// Posts a JSON request, encrypted with the client's secret key, and parses the response.
fn post_encrypted<T: DeserializeOwned>(
    client: &AdminClient,
    path: &str,
    request: &impl Serialize,
) -> Result<T, CtlError> {
    let text = json!(request).to_string();
    let body = encrypt_minio_request(text.as_bytes(), &client.credentials().secret_key, random::bytes());
    serde_json::from_slice(&send(client, "POST", path, &[], &body)?)
        .map_err(|error| CtlError::Answer(error.to_string()))
}

/// Fails if the node runs release 0.4.0 or an earlier one. Such a node does not compare objects with the
/// backup, so a restore would count overwritten objects as being there already.
fn check_release(client: &AdminClient) -> Result<(), CtlError> {
    // This request examines nothing, and earlier releases do not know its route.
    let request = ExpiryRequest::Incoming { keys: Vec::new(), rules_of_new_bucket: Some(Default::default()) };
    match client.send("POST", EXPIRY_PATH, &[], json!(request).to_string().as_bytes()) {
        Err(AdminClientError::Refused { status: 405, .. }) => other(
            "nothing was restored, because the node runs an earlier release than this program; upgrade the node, or restore with \
             the bucketsctl of the node's release",
        ),
        // The requests of the restore meet any other failure again, and retry or report it.
        _ => Ok(()),
    }
}

fn check_new_passphrase(passphrase: &str) -> Result<(), CtlError> {
    if composed(passphrase).chars().count() < PASSPHRASE_CHARS_MIN {
        return other(format!(
            "a passphrase must have at least {PASSPHRASE_CHARS_MIN} characters; `openssl rand -hex 32` generates a good one"
        ));
    }
    Ok(())
}

fn without_buckets(mut backup: Backup, names: &[String]) -> Result<Backup, CtlError> {
    if let Some(name) = names.iter().find(|name| backup.buckets.iter().all(|bucket| bucket.name != **name)) {
        return other(format!("the backup has no bucket {name}"));
    }
    backup.buckets.retain(|bucket| !names.contains(&bucket.name));
    Ok(backup)
}

fn is_key(record: &Record) -> bool {
    record.name.starts_with(&access_key_record(""))
}

fn tell_left_out(backup: &Backup) {
    for what in &backup.left_out {
        tell(format_args!("bucketsctl: not in the backup: {what}"));
    }
}

pub(super) fn export(
    client: &AdminClient,
    passphrase_file: &Path,
    output: Option<&Path>,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let output = output.filter(|path| *path != Path::new("-"));
    let existing = output.and_then(|path| path.canonicalize().ok());
    if existing.is_some() && existing == passphrase_file.canonicalize().ok() {
        return other("the backup would replace its own passphrase; choose another --output");
    }
    let passphrase = files::read_passphrase(passphrase_file)?;
    check_new_passphrase(&passphrase)?;
    let backup = fetch(client);
    show_progress("");
    let backup = backup?;
    tell_left_out(&backup);
    let file = backup.encrypt(&composed(&passphrase), random::bytes());
    let Some(path) = output else {
        out.write_binary(&file)?;
        return Ok(Exit::Ok);
    };
    files::replace(path, &file)
        .map_err(|error| CtlError::Other(format!("{} cannot be written: {error}", path.display())))?;
    let buckets = backup.buckets.len();
    let keys = backup.records.iter().filter(|record| is_key(record)).count();
    out.show(&json!({ "buckets": buckets, "accessKeys": keys, "leftOut": backup.left_out }), |out| {
        writeln!(out, "{}: {buckets} buckets and {keys} access keys, without objects", path.display())
    })
}

fn fetch(client: &AdminClient) -> Result<Backup, CtlError> {
    let mut backup = Backup::default();
    let mut next = Some(String::new());
    while let Some(from) = next {
        let answer = send(client, "GET", PATH, &[(FROM_PARAMETER, &from)], b"")?;
        let text = decrypt_minio_answer(&answer, &client.credentials().secret_key);
        let page: Option<Page> = text.and_then(|text| serde_json::from_slice(&text).ok());
        let page = page.ok_or_else(|| {
            CtlError::Answer("a backup; use the bucketsctl of the server's release".to_owned())
        })?;
        backup.source = page.part.source;
        backup.records.extend(page.part.records);
        backup.buckets.extend(page.part.buckets);
        backup.left_out.extend(page.part.left_out);
        show_progress(&format!("read {} records and {} buckets", backup.records.len(), backup.buckets.len()));
        next = page.next;
    }
    Ok(backup)
}

fn refuse_encrypted<T>(why: &str) -> Result<T, CtlError> {
    other(format!("nothing was restored, because the backup needs encryption: {why}"))
}

pub(super) fn restore(args: RestoreArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (false, Some(file), Some(passphrase_file)) = (args.abandon, &args.file, &args.passphrase_file) else {
        return abandon(&args.server.connect()?, out);
    };
    if file == passphrase_file {
        return other("the backup and its passphrase must come from different files");
    }
    let backup = files::read_backup(file, &files::read_passphrase(passphrase_file)?)?;
    let backup = without_buckets(backup, &args.skip)?;
    let client = args.server.connect()?;
    check_release(&client)?;
    let backup = args.choices.apply(&client, backup)?;
    tell_left_out(&backup);
    let gateways: Vec<String> = backup
        .buckets
        .iter()
        .filter(|bucket| bucket.gateway.is_some())
        .map(|bucket| bucket.name.clone())
        .collect();
    let goal = if args.finish { Stage::Finished } else { Stage::Prepared };
    let run = Run::new(&client, &backup, goal, &args.choices)?;
    if backup.encrypts()
        && !args.finish
        && let Some(why) = run.client.refusal_of_stored_key()
    {
        return refuse_encrypted(&why);
    }
    // A restore can only be finished if its first run has made the choice about outside stores.
    if !args.finish {
        args.choices.check_outside_stores(&client, &backup)?;
    }
    let before = run.step(Step::Begin { force: args.force })?.stage;
    let mut notes = Notes::default();
    if before < goal {
        let done = run.restore(&backup, &mut notes);
        show_progress("");
        done?;
        notes.links = links::review(&run.client, &backup)?;
    }
    if before < Stage::Prepared || args.disable_later_keys {
        later_keys::review(&run.client, &backup, args.disable_later_keys)?;
    }
    let stage = before.max(goal);
    let result =
        json!({ "stage": stage, "changed": before < goal, "gatewayBuckets": gateways, "notes": notes });
    out.show(&result, |out| {
        notes.write_counts(out)?;
        if before >= goal && !args.disable_later_keys {
            writeln!(out, "this was done before, so nothing has changed")?;
        }
        if stage == Stage::Finished {
            return writeln!(out, "the restore is finished");
        }
        if !gateways.is_empty() {
            writeln!(
                out,
                "these gateway buckets need no copy, and refuse writes until --finish: {}",
                gateways.join(", ")
            )?;
        }
        writeln!(
            out,
            "users, keys and buckets are restored; copy the objects, then repeat this command with --finish"
        )
    })?;
    Ok(if notes.has_differences() { Exit::Degraded } else { Exit::Ok })
}

fn abandon(client: &AdminClient, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    send(client, "DELETE", PATH, &[], b"")?;
    out.show(&json!({ "abandoned": true }), |out| {
        writeln!(out, "the restore is abandoned; set lifecycle rules, replication, notifications and quotas yourself")?;
        writeln!(out, "a gateway bucket refuses writes until you remove the statement UntilTheRestoreIsFinished from its policy")
    })
}

/// One of the two runs of a restore: the first prepares the deployment, and the second finishes the restore
/// after the objects have been copied.
struct Run {
    client: AdminClient,
    source: Source,
    goal: Stage,
    accepted: BTreeSet<String>,
    accepts_expiry: bool,
}

impl Run {
    fn new(client: &AdminClient, backup: &Backup, goal: Stage, choices: &Choices) -> Result<Run, CtlError> {
        Ok(Run {
            client: client.clone(),
            source: backup.source.clone(),
            goal,
            accepted: choices.accepted(backup)?,
            accepts_expiry: choices.accept_expiry,
        })
    }

    fn step(&self, step: Step) -> Result<Answer, CtlError> {
        let request =
            Request { source: self.source.clone(), goal: self.goal, step, accepted: self.accepted.clone() };
        post_encrypted(&self.client, PATH, &request)
    }

    fn step_with_notes(&self, step: Step, notes: &mut Notes) -> Result<(), CtlError> {
        self.step(step)?.notes.into_iter().for_each(|note| notes.add_item(note));
        Ok(())
    }

    /// Restores the records and the buckets of a backup and, in the run that prepares the deployment, the
    /// access keys and links. These come last, so that applications find their buckets complete. If a bucket is
    /// rejected, everything else is still restored, and the function then returns an error.
    fn restore(&self, backup: &Backup, notes: &mut Notes) -> Result<(), CtlError> {
        let (keys, others): (Vec<_>, Vec<_>) = backup.records.iter().cloned().partition(is_key);
        let (mut links, mut others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|record| record.name.starts_with(link::PREFIX));
        let mut restored_buckets = Vec::new();
        // Store account names first, so that a name which is already taken stops the run before the account
        // with that name is stored.
        others.sort_by_key(|record| (!record.name.starts_with("account-name/"), rank(&record.name)));
        self.records("records", &others, notes)?;
        let count = backup.buckets.len();
        let mut refused = 0;
        for (index, bucket) in backup.buckets.iter().cloned().enumerate() {
            show_progress(&format!("{index} of {count} buckets"));
            let name = bucket.name.clone();
            match self.bucket(bucket, notes) {
                Ok(()) => restored_buckets.push(name),
                Err(CtlError::Client(AdminClientError::Refused {
                    status: 400 | 404 | 409, message, ..
                })) => {
                    show_progress("");
                    tell(format_args!("bucketsctl: bucket {name}: {message}"));
                    refused += 1;
                }
                Err(error) => return Err(error),
            }
        }
        if self.goal == Stage::Prepared {
            self.records("access keys", &keys, notes)?;
            // A link must not lead into another bucket that has the name of a skipped or rejected bucket.
            restored_buckets.sort();
            links.retain(|record| {
                let link = serde_json::from_str::<Link>(&record.text);
                link.is_ok_and(|link| restored_buckets.binary_search(&link.bucket).is_ok())
            });
            // The node suspends each link. A node of version 0.5.0 would not, but it skips a suspended link.
            for record in &mut links {
                if let Ok(link) = serde_json::from_str::<Link>(&record.text) {
                    record.text = json!(Link { is_suspended: true, ..link }).to_string();
                }
            }
            self.records("links", &links, notes)?;
        }
        if refused > 0 {
            return other(format!(
                "{refused} of {count} buckets are not restored; remove the cause or add --skip BUCKET, and repeat the command"
            ));
        }
        self.step(Step::End).map(drop)
    }

    fn bucket(&self, mut bucket: Bucket, notes: &mut Notes) -> Result<(), CtlError> {
        if self.goal == Stage::Finished && !self.accepts_expiry {
            expiry::disable_in_settings(&self.client, &mut bucket, true, notes)?;
        }
        self.step_with_notes(Step::Bucket(Box::new(bucket)), notes)
    }

    fn records(&self, what: &str, records: &[Record], notes: &mut Notes) -> Result<(), CtlError> {
        for (index, some) in records.chunks(RECORDS_PER_REQUEST).enumerate() {
            show_progress(&format!("{} of {} {what}", index * RECORDS_PER_REQUEST, records.len()));
            self.step_with_notes(Step::Records(some.to_vec()), notes)?;
        }
        Ok(())
    }
}
