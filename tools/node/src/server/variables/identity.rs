//! The variables for sign-in with LDAP.

use super::instance::Instance;
use crate::config::NodeConfig;
use crate::server::environment::Environment;
use crate::server::error::ServerError;
use buckets_integrations::LdapSection;

pub(super) fn apply(
    environment: &Environment<'_>,
    names: &[String],
    config: &mut NodeConfig,
) -> Result<(), ServerError> {
    for directory in Instance::all(environment, names, "MINIO_IDENTITY_LDAP", "SERVER_ADDR") {
        if directory.is_off("ENABLE")? {
            continue;
        }
        if config.ldap.replace(ldap(&directory)?).is_some() {
            return Err(directory.error("SERVER_ADDR", "another directory is configured; remove one of them"));
        }
    }
    Ok(())
}

fn ldap(directory: &Instance<'_>) -> Result<LdapSection, ServerError> {
    let start_tls = directory.is_on("SERVER_STARTTLS")?;
    let scheme = if directory.is_on("SERVER_INSECURE")? || start_tls { "ldap" } else { "ldaps" };
    let base = |key: &str| match directory.required(key)? {
        several if several.contains(';') => Err(directory.error(key, "it must be a single DN")),
        one => Ok(one),
    };
    let user_filter = directory.required("USER_DN_SEARCH_FILTER")?;
    let user_name = user_filter.split_once("=%s").and_then(|(before, _)| before.rsplit('(').next());
    let no_name = || directory.error("USER_DN_SEARCH_FILTER", "it must be a filter such as (uid=%s)");
    let has_groups =
        ["GROUP_SEARCH_BASE_DN", "GROUP_SEARCH_FILTER"].iter().any(|key| directory.text(key).is_some());
    Ok(LdapSection {
        url: format!("{scheme}://{}", directory.required("SERVER_ADDR")?),
        start_tls,
        ca_file: None,
        bind_dn: directory.text("LOOKUP_BIND_DN"),
        bind_password_file: None,
        bind_password: directory.secret("LOOKUP_BIND_PASSWORD"),
        users: base("USER_DN_SEARCH_BASE_DN")?,
        user_name: user_name.ok_or_else(no_name)?.to_owned(),
        user_filter: Some(user_filter),
        groups: if has_groups { base("GROUP_SEARCH_BASE_DN")? } else { String::new() },
        group_member: if has_groups { "member" } else { "" }.to_owned(),
        group_filter: has_groups.then(|| directory.required("GROUP_SEARCH_FILTER")).transpose()?,
        nested_groups: false,
    })
}
