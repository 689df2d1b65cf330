//! The variables for sign-in with an LDAP directory.

use super::instance::Instance;
use crate::config::NodeConfig;
use crate::minio_cli::environment::Environment;
use crate::minio_cli::error::ServerError;
use buckets_integrations::LdapSection;

/// Sets `config.ldap`.
pub(super) fn apply(
    environment: &Environment<'_>,
    names: &[String],
    config: &mut NodeConfig,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    for directory in Instance::all(environment, names, "MINIO_IDENTITY_LDAP", "SERVER_ADDR") {
        if directory.is_off("ENABLE")? {
            continue;
        }
        // SRV lookups are not supported. With `SRV_RECORD_NAME`, `SERVER_ADDR` names a DNS domain rather than
        // a server, so ignoring the variable would send passwords to the wrong host.
        directory.refuse("SRV_RECORD_NAME", "name a server in SERVER_ADDR")?;
        let section = section(&directory)?;
        if section.skips_verification {
            warnings.push(format!(
                "{} is on: anybody who can change the network traffic can read passwords and sign in",
                directory.name("TLS_SKIP_VERIFY")
            ));
        }
        if config.ldap.replace(section).is_some() {
            return Err(directory.error("SERVER_ADDR", "another directory is configured; remove one of them"));
        }
    }
    Ok(())
}

fn section(directory: &Instance<'_>) -> Result<LdapSection, ServerError> {
    let start_tls = directory.is_on("SERVER_STARTTLS")?;
    let scheme = if directory.is_on("SERVER_INSECURE")? || start_tls { "ldap" } else { "ldaps" };
    let bases = |key: &str| {
        let list = directory.required(key)?;
        if list.split(';').all(|base| base.trim().is_empty()) {
            return Err(directory.error(key, "it must have a DN, or several with semicolons between them"));
        }
        Ok(list)
    };
    let user_filter = directory.required("USER_DN_SEARCH_FILTER")?;
    let user_name = match user_filter.split_once("=%s").and_then(|(before, _)| before.rsplit('(').next()) {
        Some(attribute) => attribute,
        // The filter has no `attribute=%s` term, so use a placeholder. The node ignores `user_name`,
        // and derives the name attributes from the filter itself.
        None if user_filter.contains("%s") => "name",
        None => return Err(directory.error("USER_DN_SEARCH_FILTER", "it must be a filter such as (uid=%s)")),
    };
    let bind_dn = directory.text("LOOKUP_BIND_DN");
    let bind_password = directory.secret("LOOKUP_BIND_PASSWORD");
    if bind_dn.is_some() && bind_password.is_none() {
        let what = "it is required with LOOKUP_BIND_DN; for anonymous lookups, set neither";
        return Err(directory.error("LOOKUP_BIND_PASSWORD", what));
    }
    let has_groups =
        ["GROUP_SEARCH_BASE_DN", "GROUP_SEARCH_FILTER"].iter().any(|key| directory.text(key).is_some());
    let mut section = LdapSection {
        url: format!("{scheme}://{}", directory.required("SERVER_ADDR")?),
        start_tls: Some(start_tls),
        ca_file: None,
        bind_dn,
        bind_password_file: None,
        bind_password,
        users: bases("USER_DN_SEARCH_BASE_DN")?,
        user_name: user_name.to_owned(),
        user_filter: Some(user_filter),
        groups: if has_groups { bases("GROUP_SEARCH_BASE_DN")? } else { String::new() },
        group_member: if has_groups { "member" } else { "" }.to_owned(),
        group_filter: has_groups.then(|| directory.required("GROUP_SEARCH_FILTER")).transpose()?,
        nested_groups: false,
        follows_minio: true,
        skips_verification: false,
    };
    section.skips_verification = directory.is_on("TLS_SKIP_VERIFY")? && section.has_tls();
    Ok(section)
}
