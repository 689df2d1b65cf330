//! Creates tables and views, and commits to them.
//!
//! 1. For each table, the request reads its metadata file, checks the requirements, and writes the next file under a new name.
//! 2. One change of the catalog points to all new files, if every table still has the entry that was read.
//! 3. Otherwise the request begins again, but only for the tables that have changed.
//!
//! What must hold: a new file is deleted only if it is certain that no catalog points to it, or ever will.

use super::credentials;
use super::error::CatalogResult;
use super::scope::{File, Scope};
use buckets_iceberg::{Catalog, Change, Commit, Context, Entry, NewFile, Replacement};
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::response::Response;
use buckets_s3_core::server::services::catalog::{Memory, compute};
use serde_json::{Value, json};
use std::sync::Arc;

/// The commit of one table, and how far it is.
struct Part {
    commit: Arc<Commit>,
    prepared: Option<Prepared>,
}

/// What a commit makes of one state of its table.
struct Prepared {
    old: Option<Entry>,
    /// The same as `old` if the commit has only requirements.
    new: Entry,
    /// Earlier metadata files to delete after the commit.
    expired: Vec<String>,
}

/// Creates or changes one table or view, and answers with its metadata.
pub(super) async fn one(scope: &Scope<'_>, commit: Commit) -> CatalogResult<Response> {
    scope.call.note_details(|| json!({ "name": commit.name().to_string() }));
    let mut parts = [Part { commit: Arc::new(commit), prepared: None }];
    let attempt = async |catalog: &Catalog| {
        let commit = parts[0].commit.clone();
        discard(scope, &mut parts[0]).await;
        let (prepared, file) = prepare(scope, catalog, &commit).await?;
        let Prepared { old, new, .. } = parts[0].prepared.insert(prepared);
        let fields = match old {
            None => credentials::fields(scope, commit.name(), new).await?,
            Some(_) => json!({}),
        };
        if commit.is_staged() {
            return Ok(scope.answer_with_metadata(None, &file.bytes, fields));
        }
        let key = new.file.clone();
        scope.change(replacements(&parts)).await?;
        Ok(scope.answer_with_metadata(Some(&key), &file.bytes, fields))
    };
    let result = scope.with_catalog(attempt).await;
    clean_up(scope, &mut parts, result).await
}

/// Changes several tables, or none of them.
pub(super) async fn several(scope: &Scope<'_>, commits: Vec<Commit>) -> CatalogResult<Response> {
    let names = || commits.iter().map(|commit| commit.name().to_string()).collect::<Value>();
    scope.call.note_details(|| json!({ "names": names() }));
    // Nobody has been authorized for anything.
    if commits.is_empty() {
        return Ok(scope.call.empty(204));
    }
    let mut parts: Vec<_> =
        commits.into_iter().map(|commit| Part { commit: Arc::new(commit), prepared: None }).collect();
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
    clean_up(scope, &mut parts, result).await
}

/// Works out the next metadata file of a table, and writes it unless the table is only staged.
async fn prepare(
    scope: &Scope<'_>,
    catalog: &Catalog,
    commit: &Arc<Commit>,
) -> CatalogResult<(Prepared, File)> {
    let call = scope.call;
    let name = commit.name();
    let base = commit.base(catalog);
    if base.as_ref().is_err_and(|error| error.status() == 409) || matches!(base, Ok(None)) {
        scope.check_namespace(Operation::PutObject, &name.namespace).await?;
    }
    let old = scope.reveal(name, base).await?.cloned();
    scope.check_bucket()?;
    let File { bytes, memory } = match &old {
        Some(old) => {
            scope.check_table(Operation::PutObject, &old.folder).await?;
            scope.read_metadata(name, old, commit.request_bytes()).await?
        }
        None => File { bytes: Vec::new(), memory: Memory::reserve(call, commit.request_bytes()).await? },
    };
    let context = Context::new(&scope.bucket.name, call.env.unix_millis(), call.env.random_id());
    let json_bytes = bytes.len() + commit.request_bytes();
    let apply = {
        let commit = commit.clone();
        let old = old.clone();
        move || commit.apply(old.as_ref().map(|old| (old, &bytes[..])), &context).map(|new| (new, bytes))
    };
    let (NewFile { entry: new, bytes, mut expired, .. }, old) =
        match (compute(call, json_bytes, apply).await??, old) {
            ((Some(new), _), old) => (new, old),
            ((None, bytes), Some(old)) => {
                return Ok((
                    Prepared { new: old.clone(), old: Some(old), expired: Vec::new() },
                    File { bytes, memory },
                ));
            }
            ((None, _), None) => unreachable!("a new table has a file"),
        };
    if old.as_ref().is_none_or(|old| old.folder != new.folder) {
        // The rights to the table move with it, and the caller may be allowed to drop it there.
        if let Some(old) = &old {
            scope.check_table(Operation::DeleteObject, &old.folder).await?;
        }
        scope.check_new_place(&new).await?;
    }
    // A table that was registered in this folder may still need the files.
    if !expired.is_empty() && catalog.other_user_of(&new.folder, name).is_some() {
        expired.clear();
    }
    if !commit.is_staged() {
        let headers = [("content-type", "application/json")];
        scope.as_caller().logged().put(&scope.bucket.name, &new.file, &headers, &bytes).await?;
    }
    Ok((Prepared { old, new, expired }, File { bytes, memory }))
}

fn replacements(parts: &[Part]) -> Change {
    let replacement = |part: &Part| {
        let Some(Prepared { old, new, .. }) = &part.prepared else { unreachable!("every part is prepared") };
        Replacement::new(part.commit.name().clone(), old.clone(), Some(new.clone()))
    };
    Change::Replace(parts.iter().map(replacement).collect())
}

/// Deletes the files that the outcome has made useless.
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

/// A file that stays, for example because the caller may not delete, only takes space until an engine removes orphan files.
async fn delete(scope: &Scope<'_>, key: &str) {
    let _ = scope.as_caller().logged().delete(&scope.bucket.name, key).await;
}
