//! The execution of client requests on the partition's leader.

pub(super) mod append;
pub(super) mod catch_up;
pub(super) mod copy_up;
pub(super) mod damaged_renames;
pub(super) mod delete;
pub(super) mod forks;
pub(super) mod get;
pub(super) mod header_change;
pub(super) mod list;
pub(super) mod list_intact;
pub(super) mod list_layer;
pub(super) mod list_together;
pub(super) mod loans;
pub(super) mod lock_change;
pub(super) mod multipart;
pub(super) mod overlay;
pub(super) mod put;
pub(super) mod rename;
pub(super) mod restore_expiry;
pub(super) mod sites;
pub(super) mod snapshot_barrier;
