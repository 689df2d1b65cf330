//! The set-up step of a node on MinIO's volume: creates the buckets with their settings and sources, and the users.
//!
//! What must hold:
//! - No client is admitted before the import is recorded. So an interrupted one is repeated, and a recorded one never brings back what
//!   clients have deleted.
//! - A bucket that would lack its versioning, object lock or encryption stops the start. Any other refused setting grants nothing, and is
//!   reported at each start.

use super::failure;
use crate::ctl::CtlError;
use crate::ctl::configuration::{Existing, Outcome, SourceBucket, copy_stored_users, stored_buckets};
use crate::ctl::migrate::from_disks::check_stopped;
use buckets_admin_api::MigrationRequest;
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_minio_drives::Drives;
use buckets_tools_node::config::NodeConfig;
use buckets_tools_node::daemon::set_up::{OwnNode, Step};
use buckets_tools_node::volume::{ACCESS_SETTINGS, Import, Volume, last_write};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// How often, and after which pause, the node is asked whether its partitions have leaders.
const READY_ATTEMPTS: usize = 1200;
const READY_PAUSE: Duration = Duration::from_millis(50);
/// The same for an import that has met a temporary error.
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_secs(1);
const PROGRESS_BUCKETS: usize = 100;

pub(in crate::ctl) fn plan(config: &NodeConfig) -> Result<Vec<Step>, String> {
    let Some(volume) = config.minio_volume.clone() else { return Ok(Vec::new()) };
    let has_readable_users = || volume.drives().is_ok_and(|drives| drives.identities().is_ok());
    if let Some(import) =
        volume.import().filter(|import| import.users_unreadable.is_none() || !has_readable_users())
    {
        log_problems(&import);
        return Ok(Vec::new());
    }
    let step: Step = Box::new(move |node: &OwnNode| {
        run(&volume, &node.client)
            .map_err(|error| format!("MinIO's volume cannot be served, and its files are unchanged: {error}"))
    });
    Ok(vec![step])
}

fn run(volume: &Volume, client: &AdminClient) -> Result<(), CtlError> {
    let drives = volume.drives().map_err(failure)?;
    check_stopped(&drives, false)?;
    last_write::record(&drives.roots().map(Path::to_owned).collect::<Vec<_>>()).map_err(failure)?;
    let ask_ready = || client.send("GET", "/minio/health/ready", &[], b"");
    retry(repeat_n(READY_PAUSE, READY_ATTEMPTS), AdminClientError::is_temporary, ask_ready)?;
    let has_served = volume.import().is_some();
    let existing = if has_served { Existing::Keep } else { Existing::Update };
    let may_pass = |error: &CtlError| matches!(error, CtlError::Client(error) if is_temporary(error));
    let import = retry(repeat_n(PAUSE, ATTEMPTS), may_pass, || {
        let mut import = volume.import().map_or_else(|| import_buckets(&drives, client), Ok)?;
        import.users_unreadable = drives.identities().err().map(|error| error.to_string());
        if import.users_unreadable.is_none() {
            let root = &client.credentials().access_key;
            import.problems.extend(problems_of(copy_stored_users(&drives, root, client, existing, false)?)?);
            import.problems.extend(config_problems(&drives, has_served));
        }
        Ok(import)
    })?;
    log_problems(&import);
    tracing::info!(
        buckets = import.buckets.len(),
        "MinIO's volume is imported, and is converted in the background"
    );
    volume.set_import(import).map_err(failure)
}

fn import_buckets(drives: &Drives, client: &AdminClient) -> Result<Import, CtlError> {
    let unix_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let mut import = Import {
        unix_ms,
        buckets: Vec::new(),
        bucket_inodes: BTreeMap::new(),
        users_unreadable: None,
        problems: Vec::new(),
    };
    let reported = RefCell::new(Vec::new());
    let mut buckets = stored_buckets(drives, Vec::new(), &|name, why| {
        reported.borrow_mut().push((name.to_owned(), why.to_string()))
    })?;
    for (name, why) in reported.into_inner() {
        let problem = format!("bucket {name}: {why}");
        // Its objects would be answered with 404.
        if buckets.iter().all(|bucket| bucket.name != name) {
            return Err(failure(problem));
        }
        import.problems.push(problem);
    }
    // The node allows the same origins as MinIO did. A bucket's rule would override later changes of its variable.
    buckets.iter_mut().for_each(SourceBucket::remove_cors);
    for (done, bucket) in buckets.iter().enumerate() {
        if done % PROGRESS_BUCKETS == 0 {
            tracing::info!(done, all = buckets.len(), "importing MinIO's buckets");
        }
        let name = &bucket.name;
        let problems = match bucket.apply(client, true, false) {
            Ok(outcomes) => problems_of(outcomes)?,
            Err(CtlError::Client(AdminClientError::Refused { code, .. })) if code == "InvalidBucketName" => {
                import.problems.push(format!("folder {name}: no bucket can have this name"));
                continue;
            }
            Err(CtlError::Client(error)) if is_temporary(&error) => return Err(error.into()),
            Err(error) => return Err(failure(format!("bucket {name}: {error}"))),
        };
        if drives.settings(name).map_err(failure)?.contains_key("encryption")
            && let Err(error) = client.send("GET", &format!("/{name}"), &[("encryption", "")], b"")
        {
            return Err(failure(format!(
                "bucket {name} would store plain text: {error}; {}",
                problems.join("; ")
            )));
        }
        import.problems.extend(problems);
        client.change_migration(&MigrationRequest::BeginOnVolume { bucket: name.clone() })?;
        import.buckets.push(name.clone());
        import.bucket_inodes.insert(name.clone(), drives.bucket_inodes(name));
    }
    Ok(import)
}

/// Names what was set with `mc admin config`. A first start has demanded variables for the limits of access.
fn config_problems(drives: &Drives, has_served: bool) -> Vec<String> {
    let mut settings = drives.configured().unwrap_or_else(|error| vec![error.to_string()]);
    settings.retain(|setting| has_served || ACCESS_SETTINGS.iter().all(|(demanded, _)| setting != demanded));
    settings.iter().map(|setting| format!("`mc admin config`: {setting}")).collect()
}

fn is_temporary(error: &AdminClientError) -> bool {
    match error {
        AdminClientError::Unsuitable(_) => false,
        AdminClientError::Refused { status: 409, code, .. } => code == "OperationAborted",
        error => error.is_temporary(),
    }
}

/// The changes that were refused for good. Fails if one may succeed later.
fn problems_of(outcomes: Vec<Outcome>) -> Result<Vec<String>, AdminClientError> {
    let failed = outcomes.into_iter().filter_map(|(what, done)| Some((what, done.err()?)));
    failed
        .map(|(what, error)| if is_temporary(&error) { Err(error) } else { Ok(format!("{what}: {error}")) })
        .collect()
}

fn log_problems(import: &Import) {
    if let Some(why) = &import.users_unreadable {
        tracing::warn!("MinIO's users were not imported: {why}");
    }
    for problem in &import.problems {
        tracing::warn!("not imported from MinIO: {problem}");
    }
}
