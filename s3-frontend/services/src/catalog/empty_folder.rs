//! Determines whether the folder of a new table was empty, in which case a purge may delete the folder later.
//!
//! A staged table is not stored anywhere, and its client fills the folder before the commit that creates the
//! table. So if the folder is empty at staging, the catalog embeds a mark in the table's UUID, and the client
//! sends that UUID back with the commit.

use super::scope::Scope;
use crate::admin::session_key::session_key;
use crate::warehouse::error::CatalogResult;
use crate::warehouse::uuid_mark::{is_marked, marked};
use buckets_engine::api::{ListEntry, ListRequest};
use buckets_iceberg::{Catalog, Commit, Entry, Kind};
use buckets_s3_core::protocol::s3::error::S3Error;

/// The placeholder for the folder in a UUID mark when the catalog chooses the table's folder. The real name
/// cannot be used, because it contains the UUID.
const CHOSEN_FOLDER: &str = "";

/// Returns the random bytes for the UUID of a new table. The bytes carry the mark for an empty folder in two
/// cases: the commit requests a folder that is empty, or it stages a table whose folder the catalog chooses.
pub(super) async fn new_uuid(scope: &Scope<'_>, commit: &Commit) -> CatalogResult<[u8; 16]> {
    let uuid = scope.call.env.random_id();
    let folder = match commit.requested_folder(&scope.bucket.name) {
        Some(folder) if is_empty(scope, folder).await? => folder,
        None if commit.is_staged() => CHOSEN_FOLDER,
        _ => return Ok(uuid),
    };
    Ok(marked(&*Box::pin(session_key(scope.call)).await?, &scope.bucket, folder, uuid))
}

/// Records in a new table's entry whether the table owns its folder. `uuid` is the table's UUID.
pub(super) async fn decide_ownership(
    scope: &Scope<'_>,
    catalog: &Catalog,
    commit: &Commit,
    entry: &mut Entry,
    uuid: Option<[u8; 16]>,
) -> CatalogResult<()> {
    if entry.kind != Kind::Table || commit.is_staged() {
        return Ok(());
    }
    let has_mark = |folder: &str| is_marked(scope.call, &scope.bucket, folder, uuid);
    // A table owns a folder that the catalog has chosen for it. If the commit completes a staged table, its
    // UUID must also carry the mark for such a folder, because the client could have copied the UUID from the
    // name of a folder that already has files.
    if entry.is_chosen() && (!commit.completes_staged() || has_mark(CHOSEN_FOLDER)) {
        return Ok(());
    }
    entry.disown_folder();
    // A table never owns a folder that contains a namespace's folder, because other tables will be created
    // there and may leave files in it.
    if !catalog.has_namespace_in(&scope.bucket.name, &entry.folder) {
        entry.was_empty = has_mark(&entry.folder) || is_empty(scope, &entry.folder).await?;
    }
    Ok(())
}

/// Whether the folder has no objects, apart from the marker that some clients write for an empty folder.
async fn is_empty(scope: &Scope<'_>, folder: &str) -> CatalogResult<bool> {
    let prefix = format!("{folder}/");
    let request = ListRequest { prefix: prefix.clone(), max_keys: 2, ..ListRequest::default() };
    let store = scope.call.store.only(scope.bucket.id);
    let page = Box::pin(store.list(&scope.bucket.name, request)).await.map_err(S3Error::from)?;
    let is_marker = |entry: &ListEntry| matches!(entry, ListEntry::Object(object) if object.key == prefix);
    Ok(page.next.is_none() && page.entries.iter().all(is_marker))
}
