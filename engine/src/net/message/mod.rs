//! The requests that one core sends to another, and their replies.
//!
//! What must hold:
//! - Everything here is owned data, so that it can move between cores and be encoded for other nodes.
//! - A request identifies the disk or group that it is for, never a memory address.
//! - After a request that may change something, the reply indicates whether it did
//!   ([`Refusal::is_definite`]).
//!
//! Each request is declared once, with the type of its result. The module `typed` describes how that type
//! reaches the caller.

#![allow(missing_docs, reason = "fields whose names and types say everything need no comment")]

pub(crate) mod partition_op;
pub(crate) mod refound_step;
mod reply;
pub(crate) mod request;
pub(crate) mod results;
pub(crate) mod root_op;
pub(crate) mod site_op;
mod typed;

pub use buckets_disk::{Block, ChunkId};
pub use partition_op::{LayerRows, PartitionOp, USAGES_MAX};
pub use refound_step::RefoundStep;
pub use reply::{
    Answer, DiskHeartbeat, Heartbeat, Leadership, LowerLayer, Refusal, Reply, RootRemains, SmallBody,
};
pub use request::{ClientRead, ReadFrom, Request, ScrubChange};
pub use root_op::{EndedPhase, Removal, RootOp};
pub use site_op::SiteOp;
pub(crate) use typed::{TypedRequest, answer};
