//! Presents the configuration of a node in the terms of `mc admin config`. Disabled features are omitted.
//!
//! Invariant: no password or token setting is copied. URLs may contain secrets, which the S3 server removes
//! before it shows them.

use crate::audit::AuditedRequests;
use crate::config::NodeConfig;
use crate::keys::master_keys::KeySource;
use buckets_integrations::{LdapSection, OpenIdSection};
use std::time::Duration;

/// A subsystem, and its keys and values.
pub(crate) type Entry = (String, Vec<(&'static str, String)>);

pub(crate) fn from_config(config: &NodeConfig) -> Vec<Entry> {
    let region = if config.accepts_any_region { "" } else { config.region.as_str() };
    let mut all = vec![
        entry("site", &[("region", region)]),
        entry("region", &[("name", region)]),
        entry(
            "api",
            &[
                ("cors_allow_origin", &config.minio.cors_origins.join(",")),
                ("root_access", switch(!config.minio.refuses_root)),
                ("stale_uploads_expiry", &duration(config.upload_age_max)),
            ],
        ),
        entry(
            "scanner",
            &[
                ("scrub_every", &duration(config.scrub.every)),
                ("scrub_rate_max", &config.scrub.bytes_per_second_max.to_string()),
            ],
        ),
        entry("heal", &[("heal_after", &duration(config.heal_after))]),
        entry("browser", &[("enable", switch(config.console))]),
    ];
    if let Some(rules) = &config.minio.compression {
        all.push(entry(
            "compression",
            &[
                ("enable", "on"),
                ("extensions", &rules.suffixes.join(",")),
                ("mime_types", &rules.types.join(",")),
            ],
        ));
    }
    if let Some(url) = &config.audit.webhook {
        let is_on = config.audit.log != Some(AuditedRequests::Off);
        all.push(entry("audit_webhook", &[("enable", switch(is_on)), ("endpoint", url)]));
    }
    all.extend(config.openid.iter().map(openid));
    all.extend(config.ldap.iter().map(ldap));
    all
}

/// Returns the key name given in MINIO_KMS_SECRET_KEY. Returns `None` if a key service is configured, because
/// the name would then refer to a key of that service.
pub(super) fn default_key_name(config: &NodeConfig) -> Option<String> {
    match &config.master_keys {
        Some(KeySource::Minio { key, .. }) if config.kms.is_none() && !key.name.is_empty() => {
            Some(key.name.clone())
        }
        _ => None,
    }
}

fn openid(provider: &OpenIdSection) -> Entry {
    let name = format!("identity_openid:{}", provider.name.replace(char::is_whitespace, "_"));
    let below_issuer = format!("{}/.well-known/openid-configuration", provider.issuer.trim_end_matches('/'));
    let role_policy = provider.minio.as_ref().map(|minio| minio.role_policies.join(",")).unwrap_or_default();
    entry(
        name.trim_end_matches(':'),
        &[
            ("enable", "on"),
            ("display_name", &provider.name),
            ("config_url", provider.discovery_url.as_deref().unwrap_or(&below_issuer)),
            ("client_id", &provider.audience),
            ("claim_name", &provider.policy_claim),
            ("claim_userinfo", switch(provider.asks_user_info())),
            ("role_policy", &role_policy),
            ("scopes", &provider.scopes.replace(' ', ",")),
        ],
    )
}

fn ldap(directory: &LdapSection) -> Entry {
    let (scheme, address) = directory.url.split_once("://").unwrap_or_default();
    let by_name = format!("({}=%s)", directory.user_name);
    let member = if directory.group_member.eq_ignore_ascii_case("memberUid") { "%s" } else { "%d" };
    let by_member = match directory.group_member.as_str() {
        "" => String::new(),
        attribute => format!("({attribute}={member})"),
    };
    entry(
        "identity_ldap",
        &[
            ("enable", "on"),
            ("server_addr", address.rsplit('@').next().unwrap_or_default()),
            ("server_insecure", switch(scheme == "ldap" && !directory.has_tls())),
            ("server_starttls", switch(directory.starts_tls())),
            ("tls_skip_verify", switch(directory.skips_verification)),
            ("lookup_bind_dn", directory.bind_dn.as_deref().unwrap_or_default()),
            ("user_dn_search_base_dn", &directory.users),
            ("user_dn_search_filter", directory.user_filter.as_deref().unwrap_or(&by_name)),
            ("group_search_base_dn", &directory.groups),
            ("group_search_filter", directory.group_filter.as_deref().unwrap_or(&by_member)),
        ],
    )
}

fn entry(subsystem: &str, pairs: &[(&'static str, &str)]) -> Entry {
    (subsystem.to_owned(), pairs.iter().map(|&(key, value)| (key, value.to_owned())).collect())
}

fn switch(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

fn duration(duration: Option<Duration>) -> String {
    match duration.map(|duration| duration.as_secs()) {
        None => "never".to_owned(),
        Some(seconds) if seconds.is_multiple_of(3600) => format!("{}h", seconds / 3600),
        Some(seconds) if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
        Some(seconds) => format!("{seconds}s"),
    }
}
