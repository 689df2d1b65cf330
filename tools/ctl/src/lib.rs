//! The parts of `bucketsctl`: its commands, clusters on this machine, and checks of stopped nodes.

#![allow(missing_docs, reason = "names that say everything need no comment")]

pub mod ctl;
pub mod local;
pub mod offline;
pub mod torture;
mod verification;
