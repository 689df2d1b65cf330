//! Finds flags and environment variables that seem to choose the server or the keys, but have no effect.
//!
//! What must hold:
//! - A command is refused if a setting names another server than the one that it would use. The command does
//!   not follow that setting instead, because root's keys must not go to an address that was set for other
//!   programs, which may be that of another store. The other settings cause a warning.
//! - A variable that a flag overrides, or that agrees with the choice, causes no message.
//! - No message shows the value of a variable, because a URL may contain a password.

use super::CtlError;
use super::local_endpoint::{DEFAULT_ENDPOINT, endpoint_of};
use buckets_client::AdminClient;
use buckets_tools_node::keys::credentials::Origin;
use buckets_tools_node::text::escape::Escaped;
use std::io::{self, Write};
use std::path::Path;

const CHOOSE_SERVER: &str = "to choose the server, use --endpoint or BUCKETS_ENDPOINT";

/// What the user has chosen with flags, or with the `BUCKETS_` variables that stand for flags.
pub(super) struct Flags<'a> {
    pub(super) has_endpoint: bool,
    pub(super) has_ca: bool,
    pub(super) has_region: bool,
    /// Whether a configuration file or a cluster file was named.
    pub(super) has_config: bool,
    /// The value of `listen` in the file of `--config`.
    pub(super) listen: Option<String>,
    pub(super) credentials: Option<&'a Path>,
}

/// Fails if a setting names another server than that of `client`. Otherwise prints a line on standard error
/// for each setting that `client` does not follow.
pub(super) fn check(
    client: &AdminClient,
    flags: &Flags<'_>,
    env: impl Fn(&str) -> Option<String>,
) -> Result<(), CtlError> {
    let env = |name: &str| env(name).filter(|value| !value.is_empty());
    if let Some(setting) = names_other_server(client, flags, &env) {
        let origin = client.origin().unwrap_or("elsewhere");
        return Err(CtlError::Other(format!(
            "nothing was done: {setting} names another server than {}, which goes with the keys from {origin}; {CHOOSE_SERVER}",
            client.url()
        )));
    }
    let warnings = [about_profile(client, flags, &env), about_keys(client, flags, &env)];
    for warning in warnings.into_iter().flatten().chain(about_connection(client, flags, &env)) {
        // The command has to run even if standard error is closed.
        let _ = writeln!(Escaped(io::stderr()), "warning: {warning}");
    }
    Ok(())
}

/// Returns the name of a setting whose server is not the server of `client`.
fn names_other_server(
    client: &AdminClient,
    flags: &Flags<'_>,
    env: &impl Fn(&str) -> Option<String>,
) -> Option<&'static str> {
    if flags.has_endpoint {
        return None;
    }
    let url = client.url();
    let listens_elsewhere = |listen: &str| !is_same_server(&endpoint_of(listen), &url);
    if let Some(listen) = &flags.listen {
        return listens_elsewhere(listen).then_some("`listen` of --config");
    }
    let differs = |name: &&str| env(name).is_some_and(|other| !is_same_server(&other, &url));
    if let Some(name) = ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"].into_iter().find(differs) {
        return Some(name);
    }
    let is_ignored =
        uses_default_server(client, flags, env) && !has_origin(client, &Origin::MinioEnvironment);
    (is_ignored && listens_elsewhere(&env("MINIO_ADDRESS")?)).then_some("MINIO_ADDRESS")
}

/// Whether `client` uses the default address only because nothing that applies to its keys names a server.
fn uses_default_server(
    client: &AdminClient,
    flags: &Flags<'_>,
    env: &impl Fn(&str) -> Option<String>,
) -> bool {
    let is_named = flags.has_endpoint || flags.listen.is_some() || env("AWS_ENDPOINT_URL").is_some();
    !is_named && client.url() == DEFAULT_ENDPOINT
}

fn about_profile(
    client: &AdminClient,
    flags: &Flags<'_>,
    env: &impl Fn(&str) -> Option<String>,
) -> Option<String> {
    (uses_default_server(client, flags, env) && env("AWS_PROFILE").is_some())
        .then(|| format!("AWS_PROFILE is ignored. Requests go to {DEFAULT_ENDPOINT}; {CHOOSE_SERVER}"))
}

fn about_keys(
    client: &AdminClient,
    flags: &Flags<'_>,
    env: &impl Fn(&str) -> Option<String>,
) -> Option<String> {
    // A client that signs in with a password has no keys yet.
    let access_key = &client.credentials().access_key;
    if access_key.is_empty() {
        return None;
    }
    let origin = client.origin()?;
    if let Some(file) = flags.credentials {
        if has_origin(client, &Origin::File(file.to_owned())) {
            return None;
        }
        let reason = if file.exists() { "other keys take precedence" } else { "its file does not exist" };
        return Some(format!("--credentials is ignored, because {reason}. The keys are from {origin}"));
    }
    // Keys that were found without being named take precedence over the keys that S3 clients use for the
    // same server. The command may then have more rights than the user expects.
    let are_named = flags.has_config || has_origin(client, &Origin::Environment);
    let has_other_keys = env("AWS_ENDPOINT_URL").is_some_and(|url| is_same_server(&url, &client.url()))
        && env("AWS_ACCESS_KEY_ID").is_some_and(|other| other != *access_key);
    (has_other_keys && !are_named)
        .then(|| format!("AWS_ACCESS_KEY_ID is ignored. The keys are from {origin}"))
}

/// Somebody whose keys are taken from the variables of S3 clients expects their other variables to apply, too.
fn about_connection(
    client: &AdminClient,
    flags: &Flags<'_>,
    env: &impl Fn(&str) -> Option<String>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if !has_origin(client, &Origin::ClientEnvironment) {
        return warnings;
    }
    let region = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(|name| Some((name, env(name)?)));
    if let Some((name, region)) = region
        && !flags.has_region
        && region != client.signing_region()
    {
        let used = client.signing_region();
        warnings.push(format!(
            "{name} is ignored. Requests are signed for {used}; to choose the region, use --region"
        ));
    }
    let has_other_ca = env("AWS_CA_BUNDLE").is_some_and(|file| Some(file) != env("SSL_CERT_FILE"));
    if has_other_ca && !flags.has_ca && client.url().starts_with("https:") {
        warnings.push("AWS_CA_BUNDLE is ignored; to trust a CA, use --ca or BUCKETS_CA".to_owned());
    }
    warnings
}

fn has_origin(client: &AdminClient, origin: &Origin) -> bool {
    client.origin() == Some(origin.to_string().as_str())
}

/// Compares two URLs, without the differences in spelling that are usual for one server.
fn is_same_server(one: &str, other: &str) -> bool {
    let plain = |url: &str| {
        let url = url.trim_end_matches('/').to_ascii_lowercase().replacen("//localhost:", "//127.0.0.1:", 1);
        url.strip_prefix("http://").unwrap_or(&url).to_owned()
    };
    plain(one) == plain(other)
}
