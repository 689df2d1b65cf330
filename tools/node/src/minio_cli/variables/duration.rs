//! Durations as MinIO writes them, such as `24h` and `1h30m`.

use crate::minio_cli::environment::Environment;
use crate::minio_cli::error::ServerError;
use std::time::Duration;

pub(super) fn from_variable(
    environment: &Environment<'_>,
    name: &str,
) -> Result<Option<Duration>, ServerError> {
    let invalid =
        || ServerError::setting(name, "it must be a duration of at least a second, such as 24h or 1h30m");
    let parse = |text: &str| buckets_text::duration::parse(text).filter(|duration| duration.as_secs() > 0);
    environment.text(name).map(|text| parse(&text).ok_or_else(invalid)).transpose()
}
