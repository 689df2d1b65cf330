//! The list of all operations. A new feature adds its operations here, and gets no random test of its own.

mod access;
pub mod buckets;
pub mod catalogs;
pub mod classes;
mod faults;
mod links;
pub mod migration;
mod objects;
mod rollback;
mod sequences;
pub mod sharing;
pub mod sites;
mod topology;
mod uploads;

use super::run::Run;
use super::state::Target;

/// A group of operations that a seed enables or disables as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// Always on.
    Objects,
    Appends,
    Uploads,
    /// Objects of several megabytes.
    LargeUploads,
    Versions,
    Locks,
    Encryption,
    Buckets,
    Rules,
    Snapshots,
    Forks,
    Deduplication,
    Tiers,
    ClassSets,
    Migration,
    Sites,
    Access,
    Topology,
    Upgrades,
    Faults,
    Catalogs,
}

/// Which key a step uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    AnyKey,
    /// If the step's key has no version, the next key that has a version is used.
    Object,
}

/// Runs an operation. Returns `None` if the operation had no effect: it did not apply to the present state,
/// was refused, or got no response.
pub type Action = fn(&mut Run, &Target) -> Option<()>;

pub struct Operation {
    pub name: &'static str,
    pub feature: Feature,
    /// The relative frequency of the operation, before each seed applies its own random factor.
    pub weight: u64,
    pub needs: Needs,
    pub run: Action,
}

const fn operation(
    name: &'static str,
    feature: Feature,
    weight: u64,
    needs: Needs,
    run: Action,
) -> Operation {
    Operation { name, feature, weight, needs, run }
}

use Feature::{
    Access, Appends, Buckets, Catalogs, ClassSets, Deduplication, Encryption, Faults, Forks, LargeUploads,
    Locks, Migration, Objects, Rules, Sites, Snapshots, Tiers, Topology, Upgrades, Uploads, Versions,
};
use Needs::{AnyKey, Object};

pub static OPERATIONS: &[Operation] = &[
    operation("put", Objects, 24, AnyKey, objects::put),
    operation("put-if", Objects, 3, AnyKey, objects::put_if),
    operation("copy", Objects, 12, Object, objects::copy),
    operation("copy-during-write", Objects, 3, Object, objects::copy_during_write),
    operation("delete", Objects, 6, Object, objects::delete),
    operation("delete-many", Objects, 2, Object, objects::delete_many),
    operation("tag", Objects, 3, Object, objects::tag),
    operation("get", Objects, 6, AnyKey, objects::get),
    operation("get-partly", Objects, 3, Object, objects::get_partly),
    operation("list", Objects, 3, AnyKey, objects::list),
    operation("read-bucket", Objects, 3, AnyKey, objects::read_bucket),
    operation("wait", Objects, 8, AnyKey, faults::wait),
    operation("verify", Objects, 1, AnyKey, topology::verify),
    operation("append", Appends, 8, Object, objects::append),
    operation("rename", Appends, 8, Object, objects::rename),
    operation("upload-part", Uploads, 5, AnyKey, uploads::upload_part),
    operation("copy-part", Uploads, 7, Object, uploads::copy_part),
    operation("complete", Uploads, 6, AnyKey, uploads::complete),
    operation("abort", Uploads, 1, AnyKey, uploads::abort),
    operation("upload-large", LargeUploads, 2, AnyKey, uploads::upload_large),
    operation("switch-versioning", Versions, 2, AnyKey, buckets::switch_versioning),
    operation("delete-version", Versions, 8, Object, objects::delete_version),
    operation("enable-lock", Locks, 1, AnyKey, buckets::enable_lock),
    operation("legal-hold", Locks, 5, Object, objects::legal_hold),
    operation("retain", Locks, 3, Object, objects::retain),
    operation("put-encrypted", Encryption, 12, AnyKey, objects::put_encrypted),
    operation("encrypt-by-default", Encryption, 1, AnyKey, buckets::encrypt_by_default),
    operation("remove-bucket", Buckets, 2, AnyKey, buckets::remove),
    operation("change-setting", Buckets, 4, AnyKey, buckets::change_other_setting),
    operation("expire", Rules, 2, Object, buckets::expire),
    operation("await-expiry", Rules, 1, AnyKey, buckets::await_expiry),
    operation("remove-rules", Rules, 1, AnyKey, buckets::remove_rules),
    operation("wait-days", Rules, 1, AnyKey, faults::wait_days),
    operation("snapshot", Snapshots, 5, AnyKey, sharing::snapshot),
    operation("snapshot-during-writes", Snapshots, 2, AnyKey, sharing::snapshot_during_writes),
    operation("remove-snapshot", Snapshots, 2, AnyKey, sharing::remove_snapshot),
    operation("restore", Snapshots, 4, AnyKey, sharing::restore),
    operation("fork", Forks, 5, AnyKey, sharing::fork),
    operation("discard-fork", Forks, 1, AnyKey, sharing::discard_fork),
    operation("deduplicate", Deduplication, 4, AnyKey, sharing::deduplicate),
    operation("open-tier", Tiers, 6, AnyKey, classes::open_tier),
    operation("empty-tier", Tiers, 2, AnyKey, classes::empty_tier),
    operation("remove-tier", Tiers, 1, AnyKey, classes::remove_tier),
    operation("tier-intelligently", Tiers, 2, AnyKey, classes::tier_intelligently),
    operation("transition", Tiers, 3, Object, buckets::transition),
    operation("restore-object", Tiers, 2, Object, classes::restore_object),
    operation("check-places", Tiers, 1, AnyKey, classes::check_places),
    operation("verify-without-tier", Tiers, 1, AnyKey, classes::verify_without_tier),
    operation("share-across-tier", Tiers, 3, AnyKey, sequences::share_across_tier),
    operation("interrupt-tiering", Tiers, 1, AnyKey, sequences::interrupt_tiering),
    operation("pause-jobs", Tiers, 1, AnyKey, topology::pause_jobs),
    operation("add-class-set", ClassSets, 5, AnyKey, topology::add_class_set),
    operation("migrate", Migration, 7, AnyKey, migration::migrate),
    operation("reuse-migrated-ids", Migration, 3, AnyKey, sequences::reuse_migrated_ids),
    operation("join", Sites, 3, AnyKey, sites::join),
    operation("cut-link", Sites, 1, AnyKey, sites::cut),
    operation("isolate-site", Sites, 2, AnyKey, sites::isolate),
    operation("conflict", Sites, 6, Object, sites::conflict),
    operation("compare-sites", Sites, 1, AnyKey, sites::compare),
    operation("restore-site", Sites, 2, Object, rollback::restore_site),
    operation("settle", Sites, 5, AnyKey, sites::settle),
    operation("switch-policy", Access, 5, Object, access::switch_policy),
    operation("switch-reader", Access, 3, Object, access::switch_reader),
    operation("switch-acl", Access, 5, Object, access::switch_acl),
    operation("tag-as-secret", Access, 3, Object, access::tag_as_secret),
    operation("read-as-others", Access, 4, Object, access::read_as_others),
    operation("administer-without-right", Access, 1, AnyKey, access::administer_without_right),
    operation("change-identity", Access, 8, AnyKey, access::change_identity),
    operation("create-link", Access, 5, Object, links::create),
    operation("read-link", Access, 4, AnyKey, links::read),
    operation("revoke-link", Access, 2, AnyKey, links::revoke),
    operation("split", Topology, 4, AnyKey, topology::split),
    operation("add-disk", Topology, 1, AnyKey, topology::add_disk),
    operation("remove-disk", Topology, 1, AnyKey, topology::remove_disk),
    operation("add-set", Topology, 1, AnyKey, topology::add_set),
    operation("remove-set", Topology, 1, AnyKey, topology::remove_set),
    operation("recode", Topology, 2, AnyKey, topology::recode),
    operation("upgrade", Upgrades, 8, AnyKey, topology::upgrade),
    operation("restart", Faults, 3, AnyKey, faults::restart),
    operation("upload-across-restarts", Faults, 2, AnyKey, faults::upload_across_restarts),
    operation("stop-node", Faults, 1, AnyKey, faults::stop_node),
    operation("crash-soon", Faults, 4, AnyKey, faults::crash_soon),
    operation("crash-site", Faults, 1, AnyKey, faults::crash_site),
    operation("isolate-node", Faults, 2, AnyKey, faults::isolate_node),
    operation("pause-node", Faults, 1, AnyKey, faults::pause_node),
    operation("fail-disk", Faults, 1, AnyKey, faults::fail_disk),
    operation("lose-disk", Faults, 1, AnyKey, faults::lose_disk),
    operation("fail-stores", Faults, 3, AnyKey, faults::fail_stores),
    operation("end-faults", Faults, 3, AnyKey, faults::end_faults),
    operation("commit", Catalogs, 14, AnyKey, catalogs::commit),
    operation("restore-catalog", Catalogs, 1, AnyKey, catalogs::restore),
    operation("remove-catalog", Catalogs, 1, AnyKey, catalogs::remove),
];
