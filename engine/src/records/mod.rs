//! The contents of the indexes: the keys of rows, and the records that the rows store. Nothing in this module
//! does I/O.

pub(crate) mod format_level;
#[cfg(test)]
pub(crate) mod golden;
pub mod lifecycle_rules;
pub mod manifest;
pub(crate) mod packages;
pub(crate) mod remote;
pub(crate) mod root_copy;
pub(crate) mod root_state;
pub mod rows;
