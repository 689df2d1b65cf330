//! Tests that everything a bucket stores has a row in `SETTINGS`, the list that drives the transfer of
//! settings to sites, backups, exports and migrations.

use buckets_engine::api::{BucketDocument, BucketFeatures, BucketSettings, NewBucket};
use buckets_s3_services::setting_list::{Api, Local, SETTINGS, Short, Stored};

/// Returns the settings that a bucket stores in fields rather than in documents. Fails to compile if a bucket
/// has a field that is not named here. Give a new field a row in `SETTINGS`, or explain why it is not a
/// setting.
fn stored_in_fields() -> Vec<Stored> {
    // The name, the location and the owner are transferred when the bucket is created.
    let NewBucket { name: _, location: _, owner: _, needs_record: _, has_lock: _, documents: _ } =
        NewBucket::default();
    // `lifecycle` and `notification` are stored as documents. The notification document also contains the
    // change feed setting and the replication rules.
    let BucketSettings {
        versioning: _,
        lock: _,
        encryption: _,
        lifecycle: _,
        notification: _,
        feed: _,
        sharing,
    } = BucketSettings::default();
    // Snapshots, their epoch and the layers of a fork are content rather than settings. Sites and a live
    // migration belong to the deployment.
    let BucketFeatures {
        schedule: _,
        deduplication: _,
        remote: _,
        epoch: _,
        snapshots: _,
        lower: _,
        sites: _,
    } = &*sharing.unwrap_or_default();
    let short = [Short::Versioning, Short::Lock, Short::Encryption, Short::Deduplication];
    let local = [Local::Replication, Local::SnapshotSchedule, Local::Gateway];
    short.map(Stored::Short).into_iter().chain(local.map(Stored::Local)).collect()
}

#[test]
fn everything_that_a_bucket_stores_has_one_row() {
    let documents = (0..=u8::MAX).filter_map(BucketDocument::of_code).map(Stored::Document);
    let all: Vec<Stored> = documents.chain(stored_in_fields()).collect();
    for stored in &all {
        let rows = SETTINGS.iter().filter(|setting| setting.stored == *stored).count();
        assert_eq!(rows, 1, "{stored:?} needs one row in setting_list.rs");
    }
    assert_eq!(SETTINGS.len(), all.len());
}

#[test]
fn a_part_travels_with_a_document_that_is_set_at_the_same_time() {
    for part in SETTINGS {
        let Api::PartOf(name) = part.api else { continue };
        let whole = SETTINGS.iter().find(|setting| setting.name == name).unwrap();
        assert!(matches!(whole.api, Api::S3(_)) && whole.when == part.when, "{part:?}");
    }
}
