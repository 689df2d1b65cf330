//! Chooses among the places in which the operator can name a flush mode.

use buckets_admin_api::FlushMode;

pub(crate) const FLUSH_VARIABLE: &str = "BUCKETS_FLUSH";

/// Returns the flush mode from the flag, the environment variable or the configuration file, in this order of
/// precedence. `env` looks up environment variables.
pub fn wanted_flush(
    flag: Option<FlushMode>,
    of_file: Option<FlushMode>,
    env: impl Fn(&str) -> Option<String>,
) -> Result<Option<FlushMode>, String> {
    let text = env(FLUSH_VARIABLE).filter(|text| !text.is_empty());
    let of_variable =
        text.map(|text| text.parse().map_err(|why| format!("{FLUSH_VARIABLE}: {why}"))).transpose()?;
    Ok(flag.or(of_variable).or(of_file))
}
