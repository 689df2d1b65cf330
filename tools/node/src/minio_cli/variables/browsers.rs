//! The variables about browsers: the allowed origins, the address of links, and the console's address and sessions.

use super::{ORIGINS, duration};
use crate::config::{NodeConfig, PublicUrl};
use crate::minio_cli::environment::Environment;
use crate::minio_cli::error::ServerError;
use buckets_s3_core::server::Compatibility;
use buckets_text::HttpUrl;
use std::time::Duration;

const URL: &str = "MINIO_BROWSER_REDIRECT_URL";
const SERVER_URL: &str = "MINIO_SERVER_URL";
const SESSION: &str = "MINIO_BROWSER_SESSION_DURATION";
/// The session duration that the console requests.
const SESSION_DURATION: Duration = Duration::from_secs(12 * 3600);

pub(super) fn apply(
    environment: &Environment<'_>,
    config: &mut NodeConfig,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    let all = || Vec::from_iter((config.compatibility == Compatibility::Minio).then(|| "*".to_owned()));
    config.minio.cors_origins = environment.list(ORIGINS).unwrap_or_else(all);
    for origin in &mut config.minio.cors_origins {
        *origin = as_browsers_send(origin);
        if !can_match(origin) {
            warnings.push(format!(
                "{ORIGINS}: `{origin}` allows nothing; write an origin with its scheme and without a path, such as https://app.example.com"
            ));
        }
    }
    if let Some(url) = environment.text(SERVER_URL) {
        match PublicUrl::parse(&url) {
            Some(url) => config.public_url = config.public_url.take().or(Some(url)),
            None => warnings
                .push(format!("{SERVER_URL} is ignored: it must be a URL such as https://s3.example.com")),
        }
    }
    if !config.console {
        return Ok(());
    }
    let scheme = if config.https.is_some() { "https" } else { "http" };
    let console = &mut config.minio.console;
    console.own_port = config.console_listen.map(|address| (scheme, address.port()));
    console.redirects_browsers = environment.switch("MINIO_BROWSER_REDIRECT")? != Some(false);
    if let Some(url) = environment.text(URL) {
        let invalid = || ServerError::setting(URL, "it must be a URL such as https://example.com/storage/");
        let (origin, path) = split_url(&url).ok_or_else(invalid)?;
        // Normalize the origin, because the requests that a browser signs contain the host in lower case and
        // without the default port.
        console.origin = Some(as_browsers_send(origin));
        path.trim_end_matches('/').trim_end_matches("/buckets/console").clone_into(&mut console.prefix);
        if let Some(prefix) = &config.path_prefix
            && !["", prefix.as_str()].contains(&console.prefix.as_str())
        {
            let why =
                format!("the console is served below the path prefix {}; use that path", prefix.as_str());
            return Err(ServerError::setting(URL, why));
        }
    }
    if let Some(wanted) = duration::from_variable(environment, SESSION)? {
        let fact = "sessions of the console last 12 hours";
        if wanted < SESSION_DURATION {
            return Err(ServerError::setting(SESSION, format!("{fact}; remove the variable to accept that")));
        }
        warnings.push(format!("{SESSION} is ignored: {fact}"));
    }
    Ok(())
}

/// Returns an origin as browsers write it: in lower case, without the default port, and without a slash at the
/// end.
fn as_browsers_send(origin: &str) -> String {
    let origin = origin.trim_end_matches('/');
    let lower = origin.to_ascii_lowercase();
    let default_port = match lower.split_once("://") {
        Some(("https", _)) => ":443",
        Some(("http", _)) => ":80",
        // Browsers do not normalize the hosts of other schemes.
        _ => return origin.to_owned(),
    };
    lower.strip_suffix(default_port).unwrap_or(&lower).to_owned()
}

/// Whether any `Origin` header can match this pattern. A wildcard may stand for the scheme.
fn can_match(pattern: &str) -> bool {
    match pattern.split_once("://") {
        Some((_, host)) => !host.contains('/'),
        None => pattern == "null" || pattern.contains('*'),
    }
}

/// Splits an HTTP or HTTPS URL into its origin and its path.
fn split_url(url: &str) -> Option<(&str, &str)> {
    let path = HttpUrl::parse(url)?.path;
    (!path.contains("//") && path.is_ascii() && !path.contains('@'))
        .then(|| url.split_at(url.len() - path.len()))
}
