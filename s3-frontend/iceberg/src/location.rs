//! Locations, which are URLs such as `s3://bucket/folder`, and the keys that they name.

use crate::error::{Result, invalid};
use crate::limits::FOLDER_BYTES_MAX;

pub(crate) fn url(bucket: &str, key: &str) -> String {
    format!("s3://{bucket}/{key}")
}

/// The key of a location in this bucket. It has nothing that a client would normalize, or that a policy would take for a pattern.
pub(crate) fn key<'a>(bucket: &str, location: &'a str) -> Result<&'a str> {
    let path = ["s3://", "s3a://", "s3n://"].iter().find_map(|scheme| location.strip_prefix(scheme));
    let Some(key) = path.and_then(|path| path.strip_prefix(bucket)?.strip_prefix('/')) else {
        return Err(invalid(format!("The location {location} is not below s3://{bucket}/, the warehouse.")));
    };
    let is_special = |character: char| character.is_control() || matches!(character, '*' | '?' | '$' | '#');
    if key.split('/').any(|part| matches!(part, "" | "." | "..")) || key.contains(is_special) {
        return Err(invalid(format!(
            "The location {location} has a part that is empty, `.` or `..`, or one of the characters * ? $ #."
        )));
    }
    Ok(key)
}

/// The folder of a table with this location, without a slash at the end.
pub(crate) fn folder<'a>(bucket: &str, location: &'a str) -> Result<&'a str> {
    let folder = key(bucket, location.trim_end_matches('/'))?;
    if folder.len() > FOLDER_BYTES_MAX {
        return Err(invalid(format!("A folder can have at most {FOLDER_BYTES_MAX} bytes.")));
    }
    Ok(folder)
}

/// The part of a key below a folder.
pub(crate) fn below<'a>(folder: &str, key: &'a str) -> Option<&'a str> {
    key.strip_prefix(folder)?.strip_prefix('/')
}
