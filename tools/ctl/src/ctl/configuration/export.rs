//! `bucketsctl export`

pub(super) use super::notes::note;
use super::{
    AccountSettings, Bucket, Configuration, DEFAULT_ACCOUNT, extensions, s3_settings, stored_policies, xml,
};
use crate::ctl::{CtlError, Output, ServerArgs, backup, write_json};
use buckets_admin_api::{AccountInfo, BucketUsage, Identities, IdentityRequest, LimitHolder, RemoteKind};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_s3_services::minio_format::buckets::add_missing_filters;
use buckets_s3_services::minio_format::policy::translate_bucket_policy;
use buckets_s3_services::setting_list::Extension;
use buckets_tools_node::verdict::Exit;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The HTTP status that S3 returns for a setting that was never set.
const NOT_SET: u16 = 404;
/// Error codes with status 400 that any request can get, and that therefore do not mean that a setting is
/// unsupported.
const NOT_ABOUT_SETTINGS: [&str; 5] = [
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidToken",
    "RequestTimeout",
    "TokenRefreshRequired",
];
/// Page size for ListBuckets. AWS refuses to list very many buckets without pagination.
const LISTED_BUCKETS_MAX: &str = "1000";
/// The delay before each retry of a request that failed with a temporary server error, in milliseconds.
const PAUSES_MS: [u64; 7] = [50, 200, 500, 1000, 2000, 4000, 8000];
/// The owner id that MinIO reports for every user.
const MINIO_OWNER: &str = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4";

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ExportArgs {
    /// Only buckets, for example from another S3 server
    #[arg(long)]
    buckets_only: bool,
    /// Write a backup for `restore` instead, with all secrets, encrypted with the passphrase in this file (- for standard input)
    #[arg(long, value_name = "FILE", conflicts_with = "buckets_only")]
    passphrase_file: Option<PathBuf>,
    /// The file for the backup; it is replaced only by a complete one [default: standard output]
    #[arg(long, value_name = "FILE", requires = "passphrase_file")]
    output: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

pub(in crate::ctl) fn export(args: ExportArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let ca = args.server.access.ca.clone();
    let client = args.server.connect()?;
    if let Some(passphrase_file) = &args.passphrase_file {
        return backup::export(&client, passphrase_file, args.output.as_deref(), out);
    }
    let client = if args.buckets_only { client.following_redirects(ca.as_deref()) } else { client };
    let mut configuration = read(&client, !args.buckets_only)?;
    let is_minio = is_of_minio(&list_buckets(&client)?);
    if args.buckets_only && !is_minio {
        mark_gateways(&client, &mut configuration.buckets);
    }
    if !args.buckets_only {
        note_hidden_fields(&configuration.buckets);
        match allowed(client.encrypts_by_default())? {
            Some(is_on) => configuration.default_encryption = is_on.then_some(true),
            None => note_denied("the default encryption of the deployment"),
        }
        // Errors are ignored, because the caller may lack the permissions for these requests.
        if client
            .remotes()
            .is_ok_and(|all| all.remotes.iter().any(|remote| remote.kind != RemoteKind::Migration))
        {
            note(
                "the locations and keys of tiers and gateway buckets are left out; in another deployment, add them before `bucketsctl apply`, or export with --passphrase-file",
            );
        }
        if client.replication_targets().is_ok_and(|all| all.iter().any(|target| !target.is_configured)) {
            note(
                "the targets of replication are left out; in another deployment, add them before `bucketsctl apply`, or export with --passphrase-file",
            );
        }
        if client.notification_targets().is_ok_and(|all| all.iter().any(|target| !target.is_configured)) {
            note(
                "the targets of notifications are left out; in another deployment, add them before `bucketsctl apply`, or export with --passphrase-file",
            );
        }
        let accounts = accounts(&client)?;
        if accounts.is_empty() {
            note_denied("the settings of the account, and all other accounts");
        }
        for (name, settings) in accounts {
            if name == DEFAULT_ACCOUNT {
                configuration.settings = Some(settings).filter(|settings| *settings != Default::default());
                continue;
            }
            let buckets = match allowed(client.as_root_of(&name))? {
                Some(root) => read_buckets(&root)?,
                None => {
                    note(&format!("account {name}: its buckets are left out, only root sees them"));
                    BTreeMap::new()
                }
            };
            let account = with_identities(&client, Some(&name), buckets)?;
            note_hidden_fields(&account.buckets);
            configuration.accounts.insert(name, Configuration { settings: Some(settings), ..account });
        }
    }
    if is_minio {
        translate_from_minio(&mut configuration.buckets);
    }
    write_json(out, &configuration)?;
    Ok(Exit::Ok)
}

/// Sets the `gateway` flag of gateway buckets. Without the flag, `bucketsctl apply` would create a plain
/// bucket in place of a gateway bucket.
fn mark_gateways(client: &AdminClient, buckets: &mut BTreeMap<String, Bucket>) {
    // Errors are ignored, because other S3 servers support neither this request nor gateway buckets.
    let Ok(usages) = client.buckets() else { return };
    for usage in usages {
        if let Some(bucket) = buckets.get_mut(&usage.name) {
            bucket.gateway = usage.is_gateway;
        }
    }
}

/// Warns about the bucket fields that [`with_identities`] could not read for lack of permission.
fn note_hidden_fields(buckets: &BTreeMap<String, Bucket>) {
    for (name, bucket) in buckets {
        if bucket.quota.is_none() {
            note_denied(&format!("the quota, compression, ETags and limits of bucket {name}"));
        } else if bucket.limits.is_none() {
            note_denied(&format!("the limits of bucket {name}"));
        }
    }
}

fn note_denied(what: &str) {
    note(&format!("left out for lack of permission: {what}"));
}

pub(super) fn is_of_minio(buckets: &Value) -> bool {
    buckets["Owner"]["ID"] == MINIO_OWNER
}

/// Translates the settings of MinIO buckets so that they have the same effect in Buckets.
pub(super) fn translate_from_minio(buckets: &mut BTreeMap<String, Bucket>) {
    for (name, bucket) in buckets {
        let Some(settings) = &mut bucket.settings else { continue };
        translate_bucket_policy(name, settings).iter().for_each(|text| note(text));
        settings.get_mut("lifecycle").into_iter().for_each(add_missing_filters);
    }
}

/// Reads the current configuration of the caller's account.
pub(super) fn read(client: &AdminClient, with_users: bool) -> Result<Configuration, CtlError> {
    let buckets = read_buckets(client)?;
    if with_users {
        with_identities(client, None, buckets)
    } else {
        Ok(Configuration { buckets, ..Configuration::default() })
    }
}

/// Fetches the settings of each account, keyed by name. The map is empty if the caller may not list accounts.
pub(super) fn accounts(client: &AdminClient) -> Result<BTreeMap<String, AccountSettings>, CtlError> {
    let found: Option<Vec<AccountInfo>> = allowed(client.identities(&IdentityRequest::ListAccounts {}))?;
    let settings = |account: AccountInfo| {
        let settings = AccountSettings {
            id: (account.name != DEFAULT_ACCOUNT).then_some(account.id),
            quota_bytes: account.quota_bytes,
            quota_objects: account.quota_objects,
            public_access_block: account.public_access_block,
            limits: account.limits,
        };
        (account.name, settings)
    };
    Ok(found.unwrap_or_default().into_iter().map(settings).collect())
}

/// Fetches the buckets of the client's account, with their S3 settings.
pub(super) fn read_buckets(client: &AdminClient) -> Result<BTreeMap<String, Bucket>, CtlError> {
    let read = |name: String| {
        let mut bucket = read_bucket(client, &name)?;
        stored_policies::narrow_bucket(&name, &mut bucket);
        Ok((name, bucket))
    };
    bucket_names(client)?.into_iter().map(read).collect()
}

/// Builds a configuration from `buckets`, adding the bucket settings and the identities that the admin API
/// reports. `account` is `None` for the caller's own account.
pub(super) fn with_identities(
    client: &AdminClient,
    account: Option<&str>,
    mut buckets: BTreeMap<String, Bucket>,
) -> Result<Configuration, CtlError> {
    for usage in allowed(client.buckets())?.unwrap_or_default() {
        if let Some(bucket) = buckets.get_mut(&usage.name) {
            add_usage(client, bucket, &usage)?;
        }
    }
    let mut configuration = Configuration { buckets, ..stored_identities(client, account)? };
    stored_policies::narrow_identities(&mut configuration);
    Ok(configuration)
}

/// Fetches the identities of an account, with their policies as they are stored. `account` is `None` for the
/// caller's own account.
pub(super) fn stored_identities(
    client: &AdminClient,
    account: Option<&str>,
) -> Result<Configuration, CtlError> {
    let account = account.map(str::to_owned);
    let Identities { policies, groups, roles, users, open_id_providers } =
        client.identities(&IdentityRequest::Export { account })?;
    Ok(Configuration { policies, groups, roles, users, open_id_providers, ..Configuration::default() })
}

/// Adds the settings that only the admin API reports, such as the quota, to one bucket.
pub(super) fn add_usage(
    client: &AdminClient,
    bucket: &mut Bucket,
    usage: &BucketUsage,
) -> Result<(), CtlError> {
    bucket.gateway = usage.is_gateway;
    for (_, extension) in extensions::all() {
        match extension {
            Extension::Quota => bucket.quota = Some(usage.quota),
            Extension::Compression => bucket.compression = Some(usage.compression.clone()),
            Extension::ETags => bucket.etags = Some(usage.etags),
            Extension::Deduplication => bucket.deduplication = usage.deduplication.then_some(true),
            Extension::SnapshotSchedule => bucket.snapshot_schedule = usage.snapshot_schedule,
            Extension::Limits => {
                let of = LimitHolder::Bucket(usage.name.clone());
                let limits = client.identities(&IdentityRequest::Limit { account: None, of, limits: None });
                bucket.limits = allowed(limits)?;
            }
        }
    }
    Ok(())
}

/// Converts a 403 error to `None`, so that the command can continue without settings that only administrators
/// may read, such as quotas and limits.
pub(super) fn allowed<T>(answer: Result<T, AdminClientError>) -> Result<Option<T>, CtlError> {
    match answer {
        Err(AdminClientError::Refused { status: 403, .. }) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

/// Fetches a document, retrying if the server is temporarily busy.
pub(super) fn get(
    client: &AdminClient,
    path: &str,
    query: &[(&str, &str)],
) -> Result<Vec<u8>, AdminClientError> {
    patiently(|| client.send_with("GET", path, query, super::STORED_FORM, b""))
}

/// Retries a request, up to a fixed number of times, while the server is busy.
pub(super) fn patiently<T>(
    request: impl FnMut() -> Result<T, AdminClientError>,
) -> Result<T, AdminClientError> {
    let is_busy = |error: &AdminClientError| {
        matches!(error, AdminClientError::Refused { .. } | AdminClientError::Answer { .. })
            && error.is_temporary()
    };
    retry(PAUSES_MS.map(Duration::from_millis), is_busy, request)
}

/// Fetches the first page of ListBuckets.
pub(super) fn list_buckets(client: &AdminClient) -> Result<Value, CtlError> {
    page_of_buckets(client, None)
}

fn page_of_buckets(client: &AdminClient, token: Option<&str>) -> Result<Value, CtlError> {
    let mut query = vec![("max-buckets", LISTED_BUCKETS_MAX)];
    query.extend(token.map(|token| ("continuation-token", token)));
    let listed =
        xml::to_json(&get(client, "/", &query)?).filter(|(root, _)| root.contains("ListAllMyBuckets"));
    listed.map(|(_, document)| document).ok_or_else(|| CtlError::Answer("ListBuckets".to_owned()))
}

/// Returns the bucket entries of a ListBuckets response.
pub(super) fn listed_buckets(document: &Value) -> &[Value] {
    match &document["Buckets"]["Bucket"] {
        Value::Array(list) => list,
        single => std::slice::from_ref(single),
    }
}

pub(in crate::ctl) fn bucket_names(client: &AdminClient) -> Result<Vec<String>, CtlError> {
    let mut names = Vec::new();
    let mut tokens = Vec::<String>::new();
    loop {
        let document = page_of_buckets(client, tokens.last().map(String::as_str))?;
        names.extend(
            listed_buckets(&document).iter().filter_map(|bucket| bucket["Name"].as_str()).map(str::to_owned),
        );
        match document["ContinuationToken"].as_str() {
            None | Some("") => return Ok(names),
            Some(token) if tokens.iter().any(|known| known == token) => {
                return Err(client
                    .answer("the list of buckets continues with the same page again".to_owned())
                    .into());
            }
            Some(token) => tokens.push(token.to_owned()),
        }
    }
}

pub(super) fn read_bucket(client: &AdminClient, name: &str) -> Result<Bucket, CtlError> {
    read_bucket_with(client, name, |_, error| Err(error))
}

/// Fetches a bucket's location and S3 settings. `denied` is called for each setting that the caller may not
/// read. If `denied` returns `Ok`, the setting is omitted. Otherwise this function fails with the returned
/// error.
pub(super) fn read_bucket_with(
    client: &AdminClient,
    name: &str,
    mut denied: impl FnMut(&'static str, AdminClientError) -> Result<(), AdminClientError>,
) -> Result<Bucket, CtlError> {
    let path = format!("/{}", escape_path(name));
    let location = match get(client, &path, &[("location", "")]) {
        Err(AdminClientError::Refused { status: 405 | 501, .. }) => None,
        Err(error @ AdminClientError::Refused { status: 403, .. }) => {
            denied("location", error).map(|()| None)?
        }
        location => xml::to_json(&location?).map(|(_, location)| location),
    };
    let mut settings = BTreeMap::new();
    for setting in s3_settings() {
        match read_setting(client, &path, setting) {
            Err(CtlError::Client(error @ AdminClientError::Refused { status: 403, .. })) => {
                denied(setting, error)?
            }
            value => settings.extend(value?.map(|value| (setting.to_owned(), value))),
        }
    }
    Ok(Bucket {
        location: location.as_ref().and_then(Value::as_str).unwrap_or_default().to_owned(),
        object_lock: settings.contains_key("object-lock"),
        settings: Some(settings),
        ..Bucket::default()
    })
}

/// Fetches the document of a bucket setting. Returns `None` if the setting is not set, or if the server does
/// not support it. A private ACL and a disabled `abac` setting count as not set.
pub(super) fn read_setting(
    client: &AdminClient,
    path: &str,
    setting: &str,
) -> Result<Option<Value>, CtlError> {
    let document = match get(client, path, &[(setting, "")]) {
        Ok(document) => document,
        Err(AdminClientError::Refused { status: NOT_SET | 405 | 501, .. }) => return Ok(None),
        // Other S3 servers may respond with 400 to a setting that they do not support.
        Err(AdminClientError::Refused { status: 400, code, .. })
            if !NOT_ABOUT_SETTINGS.contains(&code.as_str()) =>
        {
            note(&format!("{path}?{setting}: treated as not set, because the server answers 400 {code}"));
            return Ok(None);
        }
        Err(error) => return Err(error.into()),
    };
    let invalid = || CtlError::Answer(format!("{path}?{setting}"));
    let mut value = match xml::to_json(&document) {
        // A server that does not recognize the query parameter treats the request as a listing of objects.
        Some((root, _)) if root == "ListBucketResult" => return Ok(None),
        Some((root, _)) if root == "Error" => return Err(client.refusal(200, &document).into()),
        _ if document.trim_ascii().is_empty() => return Ok(None),
        _ if setting == "policy" => {
            return serde_json::from_slice(&document).map(Some).map_err(|_| invalid());
        }
        found => found.ok_or_else(invalid)?.1,
    };
    if setting == "acl" {
        // The owner is not exported, because the bucket will belong to the user who applies the file.
        let owner = value.as_object_mut().and_then(|fields| fields.remove("Owner")).unwrap_or_default();
        let grant = &value["AccessControlList"]["Grant"];
        let grantee = &grant["Grantee"];
        // A grantee without an id counts as the owner, because MinIO does not identify the grantee.
        let is_owner = grantee["URI"].is_null() && (grantee["ID"].is_null() || grantee["ID"] == owner["ID"]);
        if grant.is_null() || (is_owner && grant["Permission"] == "FULL_CONTROL") {
            return Ok(None);
        }
    }
    // SeaweedFS returns an empty rule if a bucket has no ownership controls.
    let has_no_ownership = setting == "ownershipControls" && value["Rule"]["ObjectOwnership"] == "";
    if has_no_ownership || setting == "abac" && value["Status"] != "Enabled" {
        return Ok(None);
    }
    // An empty document means that nothing is set.
    Ok(Some(value).filter(|value| value.as_str() != Some("")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::{ok, serve};
    use buckets_tools_node::keys::credentials::Credentials;

    #[test]
    fn a_request_that_fails_does_not_mean_that_nothing_is_set() {
        for (code, expected) in
            [("InvalidRequest", Some(None)), ("RequestTimeout", None), ("ExpiredToken", None)]
        {
            let body = format!("<Error><Code>{code}</Code><Message>No</Message></Error>");
            let answer = format!("HTTP/1.1 400 No\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            let (endpoint, _requests) = serve(vec![answer]);
            let credentials = Credentials { access_key: "root".to_owned(), secret_key: "secret".to_owned() };
            let client = AdminClient::new(&endpoint, credentials, "us-east-1").unwrap();
            assert_eq!(read_setting(&client, "/b", "policy").ok(), expected, "{code}");
        }
    }

    #[test]
    fn all_pages_of_buckets_are_read() {
        let page = |name: &str, next: &str| {
            let buckets = format!("<Buckets><Bucket><Name>{name}</Name></Bucket></Buckets>");
            ok(&format!(
                "<ListAllMyBucketsResult>{buckets}<ContinuationToken>{next}</ContinuationToken></ListAllMyBucketsResult>"
            ))
        };
        let busy = "HTTP/1.1 503 Slow Down\r\ncontent-length: 0\r\n\r\n".to_owned();
        let (endpoint, requests) = serve(vec![page("a", "t+1"), busy, page("b", "")]);
        let credentials = Credentials { access_key: "root".to_owned(), secret_key: "secret".to_owned() };
        let client = AdminClient::new(&endpoint, credentials, "us-east-1").unwrap();
        assert_eq!(bucket_names(&client).unwrap(), ["a", "b"]);
        assert!(requests.iter().last().unwrap().starts_with("GET /?continuation-token=t%2B1&"));
    }

    #[test]
    fn minio_is_recognized_by_the_owner_of_its_buckets() {
        let listed = |owner: &str| {
            let text = format!(
                "<ListAllMyBucketsResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Owner><ID>{owner}</ID>\
                 <DisplayName>minio</DisplayName></Owner><Buckets/></ListAllMyBucketsResult>"
            );
            xml::to_json(text.as_bytes()).unwrap().1
        };
        assert!(is_of_minio(&listed(MINIO_OWNER)) && !is_of_minio(&listed("another")));
    }
}
