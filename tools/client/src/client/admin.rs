//! The requests of the admin API.

use super::AdminClient;
use crate::connection::Response;
use crate::credentials::Credentials;
use crate::error::AdminClientError;
use crate::retry::retry;
use buckets_admin_api::catalogs::{
    self, CatalogContents, CatalogDrop, CatalogRestore, CatalogUsage, DroppedNames, RestoredCatalog,
};
use buckets_admin_api::{
    ACTIVITY_PATH, AFTER_PARAMETER, Activity, BATCH_JOBS_PATH, BUCKETS_PATH, BYTES_PARAMETER, BatchJob,
    BatchRequest, BucketUsage, COMPRESSION_PATH, Compression, CpuProfile, DEDUPLICATION_PATH,
    DEFAULT_ENCRYPTION_PATH, DISK_SPEED_PATH, DRAIN_PATH, DRY_RUN_PARAMETER, DiskSpeed, ETAGS_PATH, ETags,
    EVENT_TARGETS_PATH, EventTarget, FILTER_PARAMETER, FORMER_MASTER_KEYS_PATH, GROUP_PARAMETER,
    GiveUpPartitions, IDENTITIES_PATH, INFO_PATH, IdentityRequest, LOST_BODIES_PARAMETER, LOST_OBJECTS_PATH,
    LOST_PARTITIONS_PATH, LiveMigration, LiveRequests, LogWarning, LostObjects, MIGRATIONS_PATH,
    MigrationRequest, NETWORK_SPEED_PATH, NODE_PARAMETER, NetworkSpeed, PROFILE_PATH, PartitionsGivenUp,
    Quota, REMOTES_PATH, RENEW_SECRETS_PATH, REPLACE_DEPLOYMENT_KEY_PATH, REPLACE_SECRET_PATH,
    REQUEST_PARAMETER, REQUESTS_PATH, RemoteChange, Remotes, RenewedSecrets, ReplacedDeploymentKey,
    RewindRequest, SCRUB_PATH, SECONDS_PARAMETER, SET_ASIDE_DEPLOYMENT_KEY_PATH, SHARING_PATH,
    SLOW_REQUESTS_PATH, SNAPSHOTS_PATH, STALLS_PATH, STORED_MASTER_KEYS_PATH, ScrubChange, ScrubChanged,
    ServerInfo, SessionCredentials, SharingInfo, SlowRequest, SnapshotRequest, Snapshots, Stalls, StopCheck,
    TOPOLOGY_FILE_PATH, TOPOLOGY_PATH, TopologyChange, TopologyMoves, TraceFilter, USAGE_HISTORY_PATH,
    UsageSample, VERIFY_PATH, VerifyRequest, WARNINGS_PATH, WORKERS_PATH, Workers,
};
use buckets_admin_api::{AccessReport, BUCKET_ACCESS_PATH, FROM_PARAMETER, PUBLIC_ACCESS_PATH};
use buckets_admin_api::{CreatedKey, SECRET_KEY_PATH, SecretKeyChange};
use buckets_admin_api::{FOLDER_USAGE_PATH, FolderUsage, FolderUsageRequest};
use buckets_admin_api::{LINKS_PATH, LinkInfo, Links, NewLink, RESUME_LINK_PATH};
use buckets_admin_api::{
    NOTIFICATION_TARGETS_PATH, NotificationTargetChange, NotificationTargetInfo, ReleaseEvents,
    SET_ASIDE_EVENTS_PATH,
};
use buckets_admin_api::{REPLICATION_TARGETS_PATH, ReplicationTargetInfo, ReplicationTargetRequest};
use buckets_admin_api::{SITE_CONFIRMATION_PATH, SITES_PATH, SiteRequest, Sites};
use buckets_admin_api::{SSO_KEYS_PATH, SsoKeyRequest, SsoKeys};
use buckets_admin_api::{WAYS_PATH, WayQuery, Ways};
use buckets_ring::TopologyJson;
use buckets_ring::id::GroupId;
use buckets_s3_core::protocol::s3::auth::metrics_token;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// The pauses before each retry of a request that a busy server has refused.
const SLOW_DOWN_PAUSES: [Duration; 3] =
    [Duration::from_millis(20), Duration::from_millis(200), Duration::from_secs(1)];

/// The response timeout for changes that involve a remote system. It is long because the server may first
/// have to test the remote store, or to empty a cache.
const REMOTE_CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

/// Adds the notes of a page that the earlier pages did not have.
fn add_new_notes(all: &mut Vec<String>, of_page: Vec<String>) {
    for note in of_page {
        if !all.contains(&note) {
            all.push(note);
        }
    }
}

impl AdminClient {
    /// Returns a client for the same server that acts as the root user of `account`, with temporary
    /// credentials.
    pub fn as_root_of(&self, account: &str) -> Result<AdminClient, AdminClientError> {
        let request = IdentityRequest::AssumeRoot { account: account.to_owned() };
        let SessionCredentials { access_key, secret_key, session_token } = self.identities(&request)?;
        let credentials = Credentials { access_key, secret_key };
        Ok(AdminClient { credentials, session_token: Some(session_token), ..self.clone() })
    }

    /// The state of the deployment.
    pub fn info(&self) -> Result<ServerInfo, AdminClientError> {
        self.ask("GET", INFO_PATH, &[], b"")
    }

    /// Returns statistics about the requests of clients.
    pub fn activity(&self) -> Result<Activity, AdminClientError> {
        self.ask("GET", ACTIVITY_PATH, &[], b"")
    }

    /// Returns the background workers of `node`, or of all nodes if `node` is `None`.
    pub fn workers(&self, node: Option<&str>) -> Result<Workers, AdminClientError> {
        self.ask("GET", WORKERS_PATH, node.map(|node| (NODE_PARAMETER, node)).as_slice(), b"")
    }

    /// Returns the client requests that match `filter` and were traced after the position `after`, which
    /// comes from the previous response.
    pub fn live_requests(&self, after: &str, filter: &TraceFilter) -> Result<LiveRequests, AdminClientError> {
        let filter = String::from_utf8(to_json(filter)).unwrap_or_default();
        let query = [(AFTER_PARAMETER, after), (FILTER_PARAMETER, filter.as_str())];
        self.ask("GET", REQUESTS_PATH, &query, b"")
    }

    /// All batch jobs, the oldest one first.
    pub fn batch_jobs(&self) -> Result<Vec<BatchJob>, AdminClientError> {
        self.ask("GET", BATCH_JOBS_PATH, &[], b"")
    }

    /// Starts a batch job that makes objects what they were at an earlier time.
    pub fn start_rewind(&self, request: &RewindRequest) -> Result<BatchJob, AdminClientError> {
        self.ask("POST", BATCH_JOBS_PATH, &[], &to_json(request))
    }

    /// Starts, pauses, resumes or cancels a batch job.
    pub fn change_batch_job(&self, request: &BatchRequest) -> Result<BatchJob, AdminClientError> {
        self.ask("POST", BATCH_JOBS_PATH, &[], &to_json(request))
    }

    /// Returns the buckets that are or were in a live migration.
    pub fn migrations(&self) -> Result<Vec<LiveMigration>, AdminClientError> {
        self.ask("GET", MIGRATIONS_PATH, &[], b"")
    }

    /// Begins or finishes the live migration of a bucket.
    pub fn change_migration(&self, request: &MigrationRequest) -> Result<(), AdminClientError> {
        self.send("POST", MIGRATIONS_PATH, &[], &to_json(request)).map(drop)
    }

    /// Starts, pauses or resumes the scrubs of all disks.
    pub fn change_scrubs(&self, change: ScrubChange) -> Result<ScrubChanged, AdminClientError> {
        self.ask("POST", SCRUB_PATH, &[], &to_json(&change))
    }

    /// Returns the slow requests that the nodes have recorded, or only the request with this `id`.
    pub fn slow_requests(&self, id: Option<&str>) -> Result<Vec<SlowRequest>, AdminClientError> {
        let query = id.map(|id| (REQUEST_PARAMETER, id));
        self.ask("GET", SLOW_REQUESTS_PATH, query.as_slice(), b"")
    }

    /// Returns the stalls of all nodes, grouped by cause. A stall is a slow iteration of a core's event loop,
    /// or a slow log flush.
    pub fn stalls(&self) -> Result<Stalls, AdminClientError> {
        self.ask("GET", STALLS_PATH, &[], b"")
    }

    /// The newest warnings in the logs of all nodes.
    pub fn warnings(&self) -> Result<Vec<LogWarning>, AdminClientError> {
        self.ask("GET", WARNINGS_PATH, &[], b"")
    }

    /// Returns the targets to which notification rules can refer.
    pub fn event_targets(&self) -> Result<Vec<EventTarget>, AdminClientError> {
        self.ask("GET", EVENT_TARGETS_PATH, &[], b"")
    }

    /// Measures the speed of all disks. At most `bytes` bytes are written to each disk.
    pub fn measure_disks(&self, bytes: u64) -> Result<Vec<DiskSpeed>, AdminClientError> {
        let bytes = bytes.to_string();
        self.ask("POST", DISK_SPEED_PATH, &[(BYTES_PARAMETER, &bytes)], b"")
    }

    /// Measures the network between the nodes. The result is empty if there is only one node.
    pub fn measure_network(&self) -> Result<Vec<NetworkSpeed>, AdminClientError> {
        self.ask("POST", NETWORK_SPEED_PATH, &[], b"")
    }

    /// Records a CPU profile of `node` for `seconds`. If `node` is `None`, the node that receives the request
    /// is profiled.
    pub fn profile(&self, node: Option<&str>, seconds: u64) -> Result<CpuProfile, AdminClientError> {
        // The timeout is extended, because resolving the function names can take a minute on a busy node.
        let answer_timeout = 2 * self.answer_timeout + Duration::from_secs(seconds);
        let client = AdminClient { answer_timeout, ..self.clone() };
        let seconds = seconds.to_string();
        let mut query = vec![(SECONDS_PARAMETER, seconds.as_str())];
        query.extend(node.map(|node| (NODE_PARAMETER, node)));
        client.ask("POST", PROFILE_PATH, &query, b"")
    }

    /// Fetches the node's metrics, with a token for this client's keys.
    pub fn metrics(&self) -> Result<String, AdminClientError> {
        let Credentials { access_key, secret_key } = self.credentials();
        let expires = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1);
        let token = metrics_token::create(access_key, secret_key, expires.as_second());
        let session = self.session_token.as_ref().map(|token| format!("x-amz-security-token: {token}\r\n"));
        // Unlike `/metrics`, this path also takes a token at a node of version 0.4.0.
        let head = format!(
            "GET {}/minio/prometheus/metrics HTTP/1.1\r\nhost: {}\r\nauthorization: Bearer {token}\r\n{}connection: close\r\n\r\n",
            self.path_prefix,
            self.authority,
            session.unwrap_or_default()
        );
        let Response { status, body, .. } = self.exchange(head.as_bytes())?;
        match status {
            200 => Ok(String::from_utf8_lossy(&body).into_owned()),
            _ => Err(self.refusal(status, &body)),
        }
    }

    /// Runs one step of a verification. The response type `T` depends on the request.
    pub fn verify<T: DeserializeOwned>(&self, request: &VerifyRequest) -> Result<T, AdminClientError> {
        self.ask("POST", VERIFY_PATH, &[], &to_json(request))
    }

    /// Returns all buckets with their usage.
    pub fn buckets(&self) -> Result<Vec<BucketUsage>, AdminClientError> {
        self.ask("GET", BUCKETS_PATH, &[], b"")
    }

    /// Returns the usage history of `bucket`, or of all buckets together if `bucket` is `None`.
    pub fn usage_history(&self, bucket: Option<&str>) -> Result<Vec<UsageSample>, AdminClientError> {
        let query: Vec<(&str, &str)> = bucket.map(|bucket| ("bucket", bucket)).into_iter().collect();
        self.ask("GET", USAGE_HISTORY_PATH, &query, b"")
    }

    /// Returns all pages of the report of who can reach `bucket`. Without a bucket, the report shows what
    /// strangers can reach.
    pub fn access_report(&self, bucket: Option<&str>) -> Result<AccessReport, AdminClientError> {
        let path = if bucket.is_some() { BUCKET_ACCESS_PATH } else { PUBLIC_ACCESS_PATH };
        let mut all = AccessReport::default();
        loop {
            let from = all.next.as_deref().map(|from| (FROM_PARAMETER, from));
            let query: Vec<(&str, &str)> =
                bucket.map(|bucket| ("bucket", bucket)).into_iter().chain(from).collect();
            let page: AccessReport = self.ask("GET", path, &query, b"")?;
            all.entries.extend(page.entries);
            all.ways.extend(page.ways);
            add_new_notes(&mut all.notes, page.notes);
            all.next = page.next;
            if all.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// Returns all pages of the list of everything that gives access.
    pub fn ways(&self, query: WayQuery<'_>) -> Result<Ways, AdminClientError> {
        let WayQuery { account, user, key, bucket, kinds } = query;
        let kinds = Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(",");
        let mut all = Ways::default();
        loop {
            let given = [
                ("account", account),
                ("user", user),
                ("key", key),
                ("bucket", bucket),
                ("kinds", Some(kinds.as_str())),
                (FROM_PARAMETER, all.next.as_deref()),
            ];
            let query = Vec::from_iter(given.into_iter().filter_map(|(name, value)| Some((name, value?))));
            let page: Ways = self.ask("GET", WAYS_PATH, &query, b"")?;
            all.ways.extend(page.ways);
            add_new_notes(&mut all.notes, page.notes);
            all.next = page.next;
            if all.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// Replaces the quota of a bucket.
    pub fn set_quota(&self, bucket: &str, quota: &Quota) -> Result<(), AdminClientError> {
        self.send("POST", BUCKETS_PATH, &[("bucket", bucket)], &to_json(quota)).map(drop)
    }

    /// Sets which new objects of a bucket are compressed.
    pub fn set_compression(&self, bucket: &str, compression: &Compression) -> Result<(), AdminClientError> {
        self.send("POST", COMPRESSION_PATH, &[("bucket", bucket)], &to_json(compression)).map(drop)
    }

    /// Sets how the ETags of a bucket's new objects are computed.
    pub fn set_etags(&self, bucket: &str, etags: ETags) -> Result<(), AdminClientError> {
        self.send("POST", ETAGS_PATH, &[("bucket", bucket)], &to_json(&etags)).map(drop)
    }

    /// Sets whether identical parts of a bucket's objects are stored only once.
    pub fn set_deduplication(&self, bucket: &str, is_on: bool) -> Result<(), AdminClientError> {
        self.send("POST", DEDUPLICATION_PATH, &[("bucket", bucket)], &to_json(&is_on)).map(drop)
    }

    /// The buckets that have an Iceberg catalog.
    pub fn catalogs(&self) -> Result<Vec<CatalogUsage>, AdminClientError> {
        self.ask("GET", catalogs::CATALOGS_PATH, &[], b"")
    }

    /// The tables and views of a bucket.
    pub fn catalog_contents(&self, bucket: &str) -> Result<CatalogContents, AdminClientError> {
        self.ask("GET", catalogs::CONTENTS_PATH, &[("bucket", bucket)], b"")
    }

    /// Drops a table, a view, a namespace or everything from the Iceberg catalog of a bucket, without
    /// deleting any files.
    pub fn drop_from_catalog(
        &self,
        bucket: &str,
        what: &CatalogDrop,
    ) -> Result<DroppedNames, AdminClientError> {
        self.ask("POST", catalogs::DROP_PATH, &[("bucket", bucket)], &to_json(what))
    }

    /// Performs one step of finding what takes the space in a folder. A step changes nothing, so it is
    /// repeated after an interruption.
    pub fn folder_usage(&self, request: &FolderUsageRequest) -> Result<FolderUsage, AdminClientError> {
        let body = to_json(request);
        retry(SLOW_DOWN_PAUSES, AdminClientError::is_interruption, || {
            self.ask("POST", FOLDER_USAGE_PATH, &[], &body)
        })
    }

    /// Restores the Iceberg catalog of a bucket from a saved copy.
    pub fn restore_catalog(
        &self,
        bucket: &str,
        request: &CatalogRestore,
    ) -> Result<RestoredCatalog, AdminClientError> {
        self.ask("POST", catalogs::CATALOGS_PATH, &[("bucket", bucket)], &to_json(request))
    }

    /// Creates a lasting link.
    pub fn create_link(&self, new: &NewLink) -> Result<LinkInfo, AdminClientError> {
        self.ask("POST", LINKS_PATH, &[], &to_json(new))
    }

    /// The sender's links or, with `wants_all`, all links that the sender administers. With `access_key`, only the
    /// links of that key.
    pub fn links(
        &self,
        bucket: Option<&str>,
        access_key: Option<&str>,
        wants_all: bool,
    ) -> Result<Vec<LinkInfo>, AdminClientError> {
        let all = if wants_all { "true" } else { "false" };
        let mut links = Vec::new();
        let mut after = String::new();
        loop {
            let query = [
                ("after", after.as_str()),
                ("all", all),
                ("bucket", bucket.unwrap_or_default()),
                ("accessKey", access_key.unwrap_or_default()),
            ];
            let page: Links = self.ask("GET", LINKS_PATH, &query, b"")?;
            links.extend(page.links);
            let Some(next) = page.next else { return Ok(links) };
            after = next;
        }
    }

    /// Ends the suspension of the link with this name.
    pub fn resume_link(&self, name: &str) -> Result<LinkInfo, AdminClientError> {
        self.ask("POST", RESUME_LINK_PATH, &[("name", name)], b"")
    }

    /// Revokes the link with this name.
    pub fn revoke_link(&self, name: &str) -> Result<(), AdminClientError> {
        self.send("DELETE", LINKS_PATH, &[("name", name)], b"").map(drop)
    }

    /// The snapshots of a bucket.
    pub fn snapshots(&self, bucket: &str) -> Result<Snapshots, AdminClientError> {
        self.ask("GET", SNAPSHOTS_PATH, &[("bucket", bucket)], b"")
    }

    /// Sends a snapshot request whose response has a body, and parses the body as `T`.
    pub fn ask_snapshots<T: DeserializeOwned>(
        &self,
        bucket: &str,
        request: &SnapshotRequest,
    ) -> Result<T, AdminClientError> {
        self.ask("POST", SNAPSHOTS_PATH, &[("bucket", bucket)], &to_json(request))
    }

    /// Sends a snapshot request whose response has no body.
    pub fn change_snapshots(&self, bucket: &str, request: &SnapshotRequest) -> Result<(), AdminClientError> {
        self.send("POST", SNAPSHOTS_PATH, &[("bucket", bucket)], &to_json(request)).map(drop)
    }

    /// Tiers, gateway buckets, and the sources of live migrations.
    pub fn remotes(&self) -> Result<Remotes, AdminClientError> {
        self.ask("GET", REMOTES_PATH, &[], b"")
    }

    /// Adds, changes or removes a tier or a gateway bucket, or configures intelligent tiering.
    pub fn change_remote(&self, change: &RemoteChange) -> Result<(), AdminClientError> {
        let client = self.clone().with_answer_timeout(REMOTE_CHANGE_TIMEOUT);
        client.send("POST", REMOTES_PATH, &[], &to_json(change)).map(drop)
    }

    /// Returns the targets to which notification rules can refer, with the backlog of each target.
    pub fn notification_targets(&self) -> Result<Vec<NotificationTargetInfo>, AdminClientError> {
        self.ask("GET", NOTIFICATION_TARGETS_PATH, &[], b"")
    }

    /// Adds, replaces or removes a target of notifications.
    pub fn change_notification_target(
        &self,
        change: &NotificationTargetChange,
    ) -> Result<(), AdminClientError> {
        let client = self.clone().with_answer_timeout(REMOTE_CHANGE_TIMEOUT);
        client.send("POST", NOTIFICATION_TARGETS_PATH, &[], &to_json(change)).map(drop)
    }

    /// Sends again or discards the events that are set aside, and returns their number.
    pub fn release_events(&self, request: &ReleaseEvents) -> Result<u64, AdminClientError> {
        let client = self.clone().with_answer_timeout(REMOTE_CHANGE_TIMEOUT);
        client.ask("POST", SET_ASIDE_EVENTS_PATH, &[], &to_json(request))
    }

    /// Returns the targets to which replication rules can refer.
    pub fn replication_targets(&self) -> Result<Vec<ReplicationTargetInfo>, AdminClientError> {
        self.ask("GET", REPLICATION_TARGETS_PATH, &[], b"")
    }

    /// Adds or removes a target of replication.
    pub fn change_replication_target(
        &self,
        change: &ReplicationTargetRequest,
    ) -> Result<(), AdminClientError> {
        let client = self.clone().with_answer_timeout(REMOTE_CHANGE_TIMEOUT);
        client.send("POST", REPLICATION_TARGETS_PATH, &[], &to_json(change)).map(drop)
    }

    /// Returns this site and the other sites, with their replication lag.
    pub fn sites(&self) -> Result<Sites, AdminClientError> {
        self.ask("GET", SITES_PATH, &[], b"")
    }

    /// Adds, changes, compares or removes sites.
    pub fn change_sites(&self, request: &SiteRequest) -> Result<(), AdminClientError> {
        let client = self.clone().with_answer_timeout(REMOTE_CHANGE_TIMEOUT);
        client.send("POST", SITES_PATH, &[], &to_json(request)).map(drop)
    }

    /// Confirms that this site was not restored from a backup. Normally another site gives this confirmation.
    pub fn confirm_site(&self) -> Result<(), AdminClientError> {
        self.send("POST", SITE_CONFIRMATION_PATH, &[], b"").map(drop)
    }

    /// Returns how much space copies and deduplication save, and how much space snapshots use.
    pub fn sharing(&self) -> Result<SharingInfo, AdminClientError> {
        self.ask("GET", SHARING_PATH, &[], b"")
    }

    /// Whether new objects are also encrypted in buckets without a default encryption.
    pub fn encrypts_by_default(&self) -> Result<bool, AdminClientError> {
        self.ask("GET", DEFAULT_ENCRYPTION_PATH, &[], b"")
    }

    /// Sets whether new objects are also encrypted in buckets without a default encryption.
    pub fn encrypt_by_default(&self, is_on: bool) -> Result<(), AdminClientError> {
        self.send(if is_on { "POST" } else { "DELETE" }, DEFAULT_ENCRYPTION_PATH, &[], b"").map(drop)
    }

    /// Sends a request about identities, and parses the JSON response as `T`.
    pub fn identities<T: DeserializeOwned>(&self, request: &IdentityRequest) -> Result<T, AdminClientError> {
        let answer = self.send_identity_request(IDENTITIES_PATH, &[], request)?;
        serde_json::from_slice(&answer).map_err(|error| self.answer(error.to_string()))
    }

    /// Sends a request about identities whose response has no body.
    pub fn change_identities(&self, request: &IdentityRequest) -> Result<(), AdminClientError> {
        self.send_identity_request(IDENTITIES_PATH, &[], request).map(drop)
    }

    /// Like `change_identities`, but the policy of a new access key may have statements that can never take
    /// effect.
    pub fn copy_identities(&self, request: &IdentityRequest) -> Result<(), AdminClientError> {
        let headers = [(buckets_admin_api::KEEP_INEFFECTIVE_HEADER, "true")];
        self.send_identity_request(IDENTITIES_PATH, &headers, request).map(drop)
    }

    /// Replaces the secret key of an access key.
    pub fn change_secret_key(&self, change: &SecretKeyChange) -> Result<CreatedKey, AdminClientError> {
        let answer = self.send_identity_request(SECRET_KEY_PATH, &[], change)?;
        serde_json::from_slice(&answer).map_err(|error| self.answer(error.to_string()))
    }

    /// Returns the long-lived access keys of users who sign in with OpenID Connect or LDAP.
    pub fn sso_keys(&self) -> Result<SsoKeys, AdminClientError> {
        self.ask("GET", SSO_KEYS_PATH, &[], b"")
    }

    /// Sends a request about the access keys of OpenID Connect or LDAP users. If the response has no body,
    /// `T` is `()`.
    pub fn change_sso_keys<T: DeserializeOwned>(
        &self,
        request: &SsoKeyRequest,
    ) -> Result<T, AdminClientError> {
        let answer = self.send_identity_request(SSO_KEYS_PATH, &[], request)?;
        let answer = if answer.is_empty() { b"null" } else { &answer[..] };
        serde_json::from_slice(answer).map_err(|error| self.answer(error.to_string()))
    }

    /// Signs in as a user of the server's LDAP directory, and returns a client for the same server with that
    /// session's credentials.
    pub fn signed_in_with_ldap(&self, user: &str, password: &str) -> Result<AdminClient, AdminClientError> {
        let [user, password] = [user, password].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
        let form = format!(
            "Action=AssumeRoleWithLDAPIdentity&Version=2011-06-15&DurationSeconds=900&LDAPUsername={user}&LDAPPassword={password}"
        );
        let content_type = [("content-type", "application/x-www-form-urlencoded")];
        let answer = self.clone().anonymous().send_with("POST", "/", &[], &content_type, form.as_bytes())?;
        let answer = String::from_utf8_lossy(&answer);
        // No XML unescaping is needed, because the generated credentials contain no characters that XML
        // escapes.
        let text = |name: &str| {
            let found = answer.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split_once('<'));
            found.map(|(text, _)| text.to_owned()).ok_or_else(|| self.answer(format!("it has no {name}")))
        };
        let credentials =
            Credentials { access_key: text("AccessKeyId")?, secret_key: text("SecretAccessKey")? };
        Ok(AdminClient { credentials, session_token: Some(text("SessionToken")?), ..self.clone() })
    }

    /// Sends an identity request, and retries it after `SlowDown`, which guarantees that nothing was changed.
    /// The server also returns `SlowDown` if the sender's own identity has changed during the request, so
    /// that the retry is authorized again. Other errors are not retried, because it is unknown whether the
    /// change was made.
    fn send_identity_request(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        request: &impl Serialize,
    ) -> Result<Vec<u8>, AdminClientError> {
        let body = to_json(request);
        let is_slow_down =
            |error: &_| matches!(error, AdminClientError::Refused { code, .. } if code == "SlowDown");
        retry(SLOW_DOWN_PAUSES, is_slow_down, || self.send_with("POST", path, &[], headers, &body))
    }

    /// Queries whether a node may be stopped: the progress of its drain, and how reads and writes would be
    /// affected without the node.
    pub fn stop_check(&self, node: &str) -> Result<StopCheck, AdminClientError> {
        self.ask("GET", DRAIN_PATH, &[(NODE_PARAMETER, node)], b"")
    }

    /// Makes a node hand over the leadership of its partitions, as soon as other nodes can lead them. The
    /// drain lasts until [`AdminClient::undrain`] or the node's next start.
    pub fn drain(&self, node: &str) -> Result<(), AdminClientError> {
        self.send("POST", DRAIN_PATH, &[(NODE_PARAMETER, node)], b"").map(drop)
    }

    /// Cancels the drain of a node.
    pub fn undrain(&self, node: &str) -> Result<(), AdminClientError> {
        self.send("DELETE", DRAIN_PATH, &[(NODE_PARAMETER, node)], b"").map(drop)
    }

    /// Returns the data that still has to move between disks.
    pub fn moves(&self) -> Result<TopologyMoves, AdminClientError> {
        self.ask("GET", TOPOLOGY_PATH, &[], b"")
    }

    pub fn topology(&self) -> Result<TopologyJson, AdminClientError> {
        let file = self.send("GET", TOPOLOGY_FILE_PATH, &[], b"")?;
        TopologyJson::parse(&file).map_err(|error| self.answer(error.to_string()))
    }

    /// Changes the topology, and returns the resulting data moves. With `is_dry_run`, only returns the moves
    /// that the change would cause.
    pub fn change_topology(
        &self,
        change: &TopologyChange,
        is_dry_run: bool,
    ) -> Result<TopologyMoves, AdminClientError> {
        let dry_run = [(DRY_RUN_PARAMETER, "true")];
        self.ask("POST", TOPOLOGY_PATH, if is_dry_run { &dry_run } else { &[] }, &to_json(change))
    }

    /// Returns the Raft groups of the partitions that are lost because their disks were declared lost.
    pub fn lost_partitions(&self) -> Result<Vec<GroupId>, AdminClientError> {
        self.ask("GET", LOST_PARTITIONS_PATH, &[], b"")
    }

    /// Returns one page of the keys of a lost partition, starting after `after`. Returns `None` if no replica
    /// is left.
    pub fn lost_objects(
        &self,
        group: GroupId,
        after: Option<&str>,
    ) -> Result<Option<LostObjects>, AdminClientError> {
        let group = group.0.to_string();
        let mut query = vec![(GROUP_PARAMETER, group.as_str())];
        query.extend(after.map(|after| (AFTER_PARAMETER, after)));
        self.ask("GET", LOST_OBJECTS_PATH, &query, b"")
    }

    /// Returns one page of a partition's keys whose bodies were stored in other partitions that were
    /// abandoned as lost.
    pub fn objects_with_lost_bodies(
        &self,
        group: GroupId,
        after: Option<&str>,
    ) -> Result<LostObjects, AdminClientError> {
        let group = group.0.to_string();
        let mut query = vec![(GROUP_PARAMETER, group.as_str()), (LOST_BODIES_PARAMETER, "true")];
        query.extend(after.map(|after| (AFTER_PARAMETER, after)));
        self.ask("GET", LOST_OBJECTS_PATH, &query, b"")
    }

    /// Permanently discards all objects of the given lost partitions.
    pub fn give_up_partitions(&self, groups: Vec<GroupId>) -> Result<PartitionsGivenUp, AdminClientError> {
        self.ask("POST", LOST_PARTITIONS_PATH, &[], &to_json(&GiveUpPartitions { groups }))
    }

    /// Returns the stored secrets that the disks have revealed, or that cannot be decrypted.
    pub fn stored_secrets(&self) -> Result<buckets_admin_api::StoredSecrets, AdminClientError> {
        self.ask("GET", buckets_admin_api::STORED_SECRETS_PATH, &[], b"")
    }

    /// Returns whether the stored secrets have yet to move to the deployment key. Fails if they cannot do so now.
    pub fn must_renew_secrets(&self) -> Result<bool, AdminClientError> {
        self.ask("GET", RENEW_SECRETS_PATH, &[], b"")
    }

    /// Re-encrypts the stored secrets with the current secret of the cluster file, or with the deployment key.
    pub fn renew_secrets(&self) -> Result<RenewedSecrets, AdminClientError> {
        self.ask("POST", RENEW_SECRETS_PATH, &[], b"")
    }

    /// Returns whether the deployment's secret is derived from a password, or is only partly replaced.
    pub fn must_replace_secret(&self) -> Result<bool, AdminClientError> {
        self.ask("GET", REPLACE_SECRET_PATH, &[], b"")
    }

    /// Replaces the secret in the cluster files that the nodes keep in their folders.
    pub fn replace_secret(&self) -> Result<RenewedSecrets, AdminClientError> {
        self.ask("POST", REPLACE_SECRET_PATH, &[], b"")
    }

    /// Replaces the key that encrypts the data keys of new objects.
    pub fn replace_deployment_key(&self) -> Result<ReplacedDeploymentKey, AdminClientError> {
        self.ask("POST", REPLACE_DEPLOYMENT_KEY_PATH, &[], b"")
    }

    /// Creates a new deployment key after the master keys were lost. The previous deployment key is set
    /// aside, not deleted.
    pub fn set_aside_deployment_key(&self) -> Result<ReplacedDeploymentKey, AdminClientError> {
        self.ask("POST", SET_ASIDE_DEPLOYMENT_KEY_PATH, &[], b"")
    }

    /// Returns the server's explanation if it refuses to encrypt because its master key lies in a data
    /// folder. Returns `None` otherwise, also if the server does not answer this question.
    pub fn refusal_of_stored_key(&self) -> Option<String> {
        match self.send("GET", STORED_MASTER_KEYS_PATH, &[], b"") {
            Err(AdminClientError::Refused { status: 501, message, .. }) => Some(message),
            _ => None,
        }
    }

    /// Retires the master keys that lie in the data folders, and replaces the deployment key.
    pub fn retire_stored_master_keys(&self) -> Result<ReplacedDeploymentKey, AdminClientError> {
        self.ask("DELETE", STORED_MASTER_KEYS_PATH, &[], b"")
    }

    /// Removes the master keys that were replaced.
    pub fn drop_former_master_keys(&self) -> Result<(), AdminClientError> {
        self.send("DELETE", FORMER_MASTER_KEYS_PATH, &[], b"").map(drop)
    }

    /// Sends a request like [`Self::send`], and parses the response as JSON.
    pub(super) fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<T, AdminClientError> {
        let answer = self.send(method, path, query, body)?;
        serde_json::from_slice(&answer).map_err(|error| self.answer(error.to_string()))
    }
}

pub(super) fn to_json(request: &impl Serialize) -> Vec<u8> {
    let Ok(json) = serde_json::to_vec(request) else { unreachable!("every request can be written as JSON") };
    json
}
