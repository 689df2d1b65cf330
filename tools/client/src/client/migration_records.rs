//! The requests for the records and notes of migrations.

use super::AdminClient;
use super::admin::to_json;
use crate::error::AdminClientError;
use buckets_admin_api::{
    BucketMigration, DEPLOYMENT_ID_PATH, MIGRATION_NOTES_PATH, MIGRATION_RECORDS_PATH, MigrationRecordChange,
    NOTE_CHANGES_MAX, NoteChange, Notes,
};

/// What the notes of a migration are about.
#[derive(Clone, Copy, Debug)]
pub enum NotesOf<'a> {
    /// The settings of the bucket with this name. The notes have at most 4 KiB together, and end with the bucket.
    Bucket(&'a str),
    /// The users and keys from the source with this [`buckets_admin_api::SourceIdentity::name`].
    Users(&'a str),
}

impl<'a> NotesOf<'a> {
    fn query(self) -> [(&'a str, &'a str); 1] {
        match self {
            NotesOf::Bucket(name) => [("bucket", name)],
            NotesOf::Users(source) => [("source", source)],
        }
    }
}

impl AdminClient {
    /// Returns the id of the deployment. The request needs no permission.
    pub fn deployment_id(&self) -> Result<String, AdminClientError> {
        self.ask("GET", DEPLOYMENT_ID_PATH, &[], b"")
    }

    /// Returns what the deployment knows about the migration of a bucket.
    pub fn migration_of(&self, bucket: &str) -> Result<BucketMigration, AdminClientError> {
        self.ask("GET", MIGRATION_RECORDS_PATH, &[("bucket", bucket)], b"")
    }

    /// Records that a migration by copying has begun or finished.
    pub fn change_migration_record(&self, change: &MigrationRecordChange) -> Result<(), AdminClientError> {
        self.send("POST", MIGRATION_RECORDS_PATH, &[], &to_json(change)).map(drop)
    }

    /// Returns the notes of a migration. A bucket that does not exist has none.
    pub fn migration_notes(&self, of: NotesOf<'_>) -> Result<Notes, AdminClientError> {
        self.ask("GET", MIGRATION_NOTES_PATH, &of.query(), b"")
    }

    /// Changes the notes of a migration from `present` to `next`. Only the notes that differ are sent. Fails with
    /// `OperationAborted` if somebody else has changed one of those notes. The call can be repeated after a
    /// failure. Returns false, and stores nothing, if the deployment's format level does not allow notes yet.
    pub fn set_migration_notes(
        &self,
        of: NotesOf<'_>,
        present: &Notes,
        next: &Notes,
    ) -> Result<bool, AdminClientError> {
        let names = present.keys().chain(next.keys().filter(|name| !present.contains_key(*name)));
        let changes: Vec<NoteChange> = names
            .filter(|name| present.get(*name) != next.get(*name))
            .map(|name| NoteChange {
                name: name.clone(),
                present: present.get(name).cloned(),
                next: next.get(name).cloned(),
            })
            .collect();
        for changes in changes.chunks(NOTE_CHANGES_MAX) {
            match self.send("POST", MIGRATION_NOTES_PATH, &of.query(), &to_json(&changes)) {
                Err(AdminClientError::Refused { status: 409, message, .. })
                    if message.contains("upgrade finish") =>
                {
                    return Ok(false);
                }
                sent => drop(sent?),
            }
        }
        Ok(true)
    }
}
