//! Sites: deployments that keep their buckets, objects and identities in sync, in every direction.
//!
//! Objects are *pushed*: each change is a row in a queue of its partition, as for replication ([`send`]).
//! Differences that no queued change covers are found by comparing digests ([`compare`]). Buckets and
//! identities are *pulled* by the core that leads the root group ([`follow`]). Changed identities are also
//! pushed before an object is sent.
//!
//! What must hold:
//! - Every message can be lost, duplicated or delayed. Sites that have received the same changes must still
//!   be equal.
//! - No object arrives before an access change that was acknowledged before the object was written
//!   ([`bucket_access`], [`identity_push`]).
//! - A site that was restored from a backup propagates nothing until it has caught up, except to another
//!   restored site ([`history`], [`restore`]).
//! - No client request waits for another site, except a read of something that is missing at this site
//!   ([`fetch`]).

mod addresses;
mod anti_entropy;
pub(crate) mod birth;
mod bucket_access;
mod bucket_removal;
mod buckets;
mod channel;
mod compare;
mod deliver;
mod denials;
mod fetch;
mod follow;
#[cfg(test)]
mod golden;
mod greeting;
mod group;
mod history;
mod history_record;
mod identities;
mod identity_push;
mod ineffective;
mod join;
mod link;
mod lww_map;
mod message;
mod paused_buckets;
mod restore;
mod send;
mod serve;
mod state;
mod status;
mod traffic;
mod worker;

pub(crate) use addresses::check_ways_back;
pub(crate) use bucket_removal::check_removal;
pub(crate) use buckets::settings as bucket_settings;
pub(crate) use deliver::deliver;
pub(crate) use fetch::fetch;
pub(crate) use history_record::lowest_level;
pub(crate) use join::change;
pub(crate) use lww_map::count_items;
pub(crate) use restore::report::awaits_confirmation;
pub(crate) use restore::start::{confirm, may_lack_settings};
pub(crate) use serve::serve;
pub(crate) use state::SiteState;
pub(crate) use status::{is_site, other_sites, status};
pub(crate) use traffic::Traffic;
pub(crate) use worker::work_with_sites;
