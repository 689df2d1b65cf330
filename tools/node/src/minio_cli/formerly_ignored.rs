//! Variables that a deployment may have ignored under Buckets 0.4.0, and that allow more or check less when a
//! node carries them out.
//!
//! Invariant: such a variable takes effect only after the operator has confirmed it. A node that has started
//! once with this check records that in its folders. The operator has set any further variable since then,
//! so the variable needs no confirmation.

use super::defaults_mark::DefaultsMark;
use super::environment::{Environment, parse_switch};
use super::error::ServerError;
use super::key_files::{self, CONFIRMED_FILE};
use buckets_ring::Endpoint;
use std::collections::BTreeMap;

const CONFIRMED_TEXT: &str = "# This node carries out all of MinIO's variables that it gets.\n";

#[derive(Debug, Default)]
pub(super) struct FormerlyIgnored {
    /// The names of the variables, each with the lowest mark with which Buckets 0.4.0 carries it out.
    marks: BTreeMap<String, DefaultsMark>,
    /// Whether `--confirm-variables` was given.
    is_confirmed: bool,
}

impl FormerlyIgnored {
    /// Finds the variables that allow more or check less. `names` lists all environment variables of the
    /// process.
    pub(super) fn find(
        environment: &Environment<'_>,
        names: &[String],
        is_confirmed: bool,
    ) -> FormerlyIgnored {
        let mut marks = BTreeMap::new();
        for name in names.iter().chain(environment.names_in_file()) {
            // A variable that the node has not read has no effect, such as the URL of a disabled target.
            if environment.was_read(name)
                && let Some(value) = environment.text(name)
                && let Some(mark) = carried_out_from(name, &value)
            {
                marks.insert(name.clone(), mark);
            }
        }
        // The files of MinIO's image can name other root keys. The preset master key only protects.
        let presets = environment.names_of_presets().filter(|name| !name.starts_with("MINIO_KMS_"));
        marks.extend(presets.map(|name| (name.to_owned(), DefaultsMark::Second)));
        FormerlyIgnored { marks, is_confirmed }
    }

    /// Fails if a deployment with `mark` has variables that the operator has not confirmed.
    pub(super) fn check(&self, mark: DefaultsMark, folders: &[Endpoint]) -> Result<(), ServerError> {
        if mark == DefaultsMark::Third || key_files::find(folders, CONFIRMED_FILE).is_some() {
            return Ok(());
        }
        let ignored = self.marks.iter().filter(|(_, needed)| mark < **needed);
        let names: Vec<&str> = ignored.map(|(name, _)| name.as_str()).collect();
        if !names.is_empty() && !self.is_confirmed {
            return Err(ServerError::UnconfirmedVariables(names.join(", ")));
        }
        // A full or failed disk must not prevent the start. Without the file, the next start checks again.
        if let Err(error) = key_files::store(folders, CONFIRMED_FILE, CONFIRMED_TEXT) {
            tracing::warn!("{error}");
        }
        Ok(())
    }
}

/// Returns the lowest mark with which Buckets 0.4.0 carries out the variable as this release does. Returns
/// `None` if the variable with this value neither allows more nor checks less.
fn carried_out_from(name: &str, value: &str) -> Option<DefaultsMark> {
    let name = name.strip_prefix("MINIO_")?;
    let begins = |start: &str| name.starts_with(start);
    let is_on = parse_switch(value) == Some(true);
    let has_any = |words: &[&str]| words.iter().any(|word| value.contains(word));
    // With a directory, `ldap:username` becomes the typed name, so a policy can match other paths.
    let needs_third = begins("IDENTITY_LDAP_SERVER_ADDR")
        || is_on && (begins("IDENTITY_LDAP_TLS_SKIP_VERIFY") || begins("IDENTITY_OPENID_CLAIM_USERINFO"))
        || begins("NOTIFY_POSTGRES_CONNECTION_STRING")
            && has_any(&["sslmode"])
            && !has_any(&["sslmode=verify-full", "sslmode=disable"]);
    let needs_second = match name {
        "API_CORS_ALLOW_ORIGIN" | "BROWSER_REDIRECT_URL" => true,
        "DEFAULT_BUCKETS" => has_any(&[":download", ":upload", ":public"]),
        "PROMETHEUS_AUTH_TYPE" => value.eq_ignore_ascii_case("public"),
        "COMPRESSION_ALLOW_ENCRYPTION" => is_on,
        _ => {
            let is_target = begins("NOTIFY_") || begins("AUDIT_WEBHOOK_");
            begins("IDENTITY_OPENID_CONFIG_URL") || is_target && is_on && name.contains("_ENABLE")
        }
    };
    if needs_third { Some(DefaultsMark::Third) } else { needs_second.then_some(DefaultsMark::Second) }
}
