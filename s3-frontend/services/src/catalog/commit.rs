//! Creates tables and views, and commits changes to them.
//!
//! 1. The request waits a limited time for other commits to the same tables on this node. Then, for each
//!    table, it reads the metadata file, checks the requirements, and writes the next metadata file under a
//!    new name.
//! 2. A single catalog change switches to all new files, provided that every table still has the entry that
//!    was read.
//! 3. Otherwise the request starts over, but only for the tables that have changed.
//!
//! What must hold: a new file is deleted only if it is certain that no catalog points to it, or ever will.

use super::scope::Scope;
use super::{credentials, empty_folder};
use crate::warehouse::error::CatalogResult;
use crate::warehouse::files::{File, Purpose};
use crate::warehouse::group_commit;
use crate::warehouse::table_turns::Turn;
use buckets_iceberg::{Catalog, Change, Commit, Context, Entry, NewFile, Places, Replacement};
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::response::Response;
use buckets_s3_core::server::services::catalog::{Memory, compute};
use serde_json::{Value, json};
use std::sync::Arc;

/// The commit to one table, and its prepared result once there is one.
struct Part {
    commit: Arc<Commit>,
    prepared: Option<Prepared>,
}

/// The result of applying a commit to one state of its table.
struct Prepared {
    old: Option<Entry>,
    /// The table's entry after the commit. It equals `old` if the commit has only requirements and no
    /// updates.
    new: Entry,
    /// Earlier metadata files to delete after the commit.
    expired: Vec<String>,
}

/// The table metadata that the response to a commit contains.
struct Answer {
    json: Vec<u8>,
    _memory: Memory,
}

/// A new metadata file that is not written yet.
struct Applied {
    file: NewFile,
    places: Places,
}

/// Creates or changes one table or view, and responds with its metadata.
pub(super) async fn one(scope: &Scope<'_>, commit: Commit) -> CatalogResult<Response> {
    scope.call.note_details(|| json!({ "name": commit.name().to_string() }));
    let mut parts = [Part { commit: Arc::new(commit), prepared: None }];
    let turns = take_turns(scope, &parts).await;
    let attempt = async |catalog: &Catalog| {
        let commit = parts[0].commit.clone();
        discard(scope, &mut parts[0]).await;
        let (prepared, answer) = prepare(scope, catalog, &commit).await?;
        let Prepared { old, new, .. } = parts[0].prepared.insert(prepared);
        let fields = match old {
            None => credentials::fields(scope, commit.name(), new).await?,
            Some(_) => json!({}),
        };
        if commit.is_staged() {
            return Ok(scope.answer_with_metadata(None, &answer.json, fields));
        }
        let key = new.file.clone();
        scope.change(replacements(&parts)).await?;
        Ok(scope.answer_with_metadata(Some(&key), &answer.json, fields))
    };
    let result = scope.with_catalog(attempt).await;
    drop(turns);
    clean_up(scope, &mut parts, result).await
}

/// Commits to several tables atomically.
pub(super) async fn several(scope: &Scope<'_>, commits: Vec<Commit>) -> CatalogResult<Response> {
    let names = || commits.iter().map(|commit| commit.name().to_string()).collect::<Value>();
    scope.call.note_details(|| json!({ "names": names() }));
    // An empty transaction returns at once. No permission has been checked for it, so it must not touch the
    // catalog.
    if commits.is_empty() {
        return Ok(scope.call.empty(204));
    }
    for commit in &commits {
        scope.check_may_commit(commit.name()).await?;
    }
    let mut parts: Vec<_> =
        commits.into_iter().map(|commit| Part { commit: Arc::new(commit), prepared: None }).collect();
    let turns = take_turns(scope, &parts).await;
    let attempt = async |catalog: &Catalog| {
        for part in &mut parts {
            let entry = catalog.entry(part.commit.name());
            if part.prepared.as_ref().is_none_or(|prepared| prepared.old.as_ref() != entry) {
                discard(scope, part).await;
                part.prepared = Some(prepare(scope, catalog, &part.commit).await?.0);
            }
        }
        scope.change(replacements(&parts)).await?;
        Ok(scope.call.empty(204))
    };
    let result = scope.with_catalog(attempt).await;
    drop(turns);
    clean_up(scope, &mut parts, result).await
}

async fn take_turns(scope: &Scope<'_>, parts: &[Part]) -> Vec<Turn> {
    let names = parts.iter().map(|part| part.commit.name()).collect();
    group_commit::table_turns(scope.call).take(&scope.call.env, scope.bucket.id, names).await
}

/// Computes the next metadata file of a table, and writes it unless the table is only being staged.
async fn prepare(
    scope: &Scope<'_>,
    catalog: &Catalog,
    commit: &Arc<Commit>,
) -> CatalogResult<(Prepared, Answer)> {
    let call = scope.call;
    let name = commit.name();
    let base = commit.base(catalog);
    if base.as_ref().is_err_and(|error| error.status() == 409) || matches!(base, Ok(None)) {
        scope.check_namespace(Operation::PutObject, &name.namespace).await?;
    }
    let old = scope.reveal(name, base).await?.cloned();
    scope.check_bucket()?;
    let commit_bytes = commit.request_bytes();
    let commit_memory_bytes = commit.memory_bytes();
    let random = empty_folder::new_uuid(scope, commit).await?;
    let (json, memory) = match &old {
        Some(old) => {
            scope.check_table(Operation::PutObject, &old.folder).await?;
            let purpose = Purpose::Parse { commit_bytes, commit_memory_bytes };
            let File { content, memory } = scope.read_metadata(name, old, purpose).await?;
            (content.json, memory)
        }
        None => (Vec::new(), Memory::reserve_counted(call, commit_bytes, commit_memory_bytes).await?),
    };
    let context = Context::new(&scope.bucket.name, call.env.unix_millis(), random);
    let json_bytes = json.len() + commit_bytes;
    let work = {
        let commit = commit.clone();
        let bucket = scope.bucket.name.clone();
        let old = old.clone();
        move || (apply(&commit, &bucket, old, &json, &context), Answer { json, _memory: memory })
    };
    let (applied, mut answer) = compute(call, json_bytes, work).await?;
    let Some(Applied { file: NewFile { entry: mut new, bytes, mut expired, .. }, places }) = applied? else {
        let Some(old) = old else { unreachable!("a new table has a file") };
        return Ok((Prepared { new: old.clone(), old: Some(old), expired: Vec::new() }, answer));
    };
    answer.json = bytes;
    let has_new_path = scope.add_paths(&mut new, &places).await?;
    let has_new_folder = old.as_ref().is_none_or(|old| old.folder != new.folder);
    // Moving a table requires permission to drop it from its old folder. Permissions follow the folder, so
    // the caller could otherwise move the table to a folder where they may drop it.
    if has_new_folder && let Some(old) = &old {
        scope.check_table(Operation::DeleteObject, &old.folder).await?;
    }
    if has_new_folder || has_new_path {
        scope.check_new_place(&new).await?;
    }
    if old.is_none() {
        empty_folder::decide_ownership(scope, catalog, commit, &mut new, places.uuid).await?;
    }
    // Expired metadata files are kept if another table uses this folder, because that table may still need
    // them.
    if !expired.is_empty() && catalog.other_user_of(&new.folder, name).is_some() {
        expired.clear();
    }
    if !commit.is_staged() {
        let headers = [("content-type", "application/json")];
        scope.as_caller().logged().put(&scope.bucket.name, &new.file, &headers, &answer.json).await?;
    }
    Ok((Prepared { old, new, expired }, answer))
}

/// Applies a commit to the entry `old`, whose metadata is `json`. The new entry inherits the paths of `old`.
/// Returns `None` if the commit has no updates.
fn apply(
    commit: &Commit,
    bucket: &str,
    old: Option<Entry>,
    json: &[u8],
    context: &Context,
) -> buckets_iceberg::Result<Option<Applied>> {
    let Some(mut file) = commit.apply(old.as_ref().map(|old| (old, json)), context)? else { return Ok(None) };
    if let Some(mut old) = old {
        if !old.knows_paths() {
            old.learn_paths(&Places::of(bucket, json)?);
        }
        file.entry.follow(&old);
    }
    let mut places = Places::of(bucket, &file.bytes)?;
    places.former_paths.retain(|path| !file.entry.covers(path));
    // `former_paths` are the folders of the table's snapshots and earlier metadata files. Only the folders
    // that this commit introduces are kept. Whether a snapshot's folder becomes a path of the table must
    // depend on the permissions of the caller who added the snapshot, not on those of a later caller.
    if !places.former_paths.is_empty() && !json.is_empty() {
        let earlier = Places::of(bucket, json)?.former_paths;
        places.former_paths.retain(|path| !earlier.contains(path));
    }
    Ok(Some(Applied { file, places }))
}

fn replacements(parts: &[Part]) -> Change {
    let replacement = |part: &Part| {
        let Some(Prepared { old, new, .. }) = &part.prepared else { unreachable!("every part is prepared") };
        Replacement::new(part.commit.name().clone(), old.clone(), Some(new.clone()))
    };
    Change::Replace(parts.iter().map(replacement).collect())
}

/// Deletes the metadata files that are no longer needed: the expired files after a successful commit, or the
/// new files after a commit that definitely failed.
async fn clean_up(
    scope: &Scope<'_>,
    parts: &mut [Part],
    result: CatalogResult<Response>,
) -> CatalogResult<Response> {
    for part in parts {
        match &result {
            Ok(_) => {
                for key in part.prepared.iter().flat_map(|prepared| &prepared.expired) {
                    delete(scope, key).await;
                }
            }
            Err(error) if error.may_be_committed() => {}
            Err(_) => discard(scope, part).await,
        }
    }
    result
}

/// Deletes the file of an attempt that was not committed.
async fn discard(scope: &Scope<'_>, part: &mut Part) {
    if let Some(Prepared { old, new, .. }) = part.prepared.take()
        && old.as_ref() != Some(&new)
        && !part.commit.is_staged()
    {
        delete(scope, &new.file).await;
    }
}

/// Deletes a file and ignores errors. A file that remains, for example because the caller may not delete it,
/// only takes up space until a query engine removes orphan files.
async fn delete(scope: &Scope<'_>, key: &str) {
    let _ = scope.as_caller().logged().delete(&scope.bucket.name, key).await;
}
