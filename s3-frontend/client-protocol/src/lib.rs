//! What all clients of S3 servers share, inside a node and in the tools: the XML documents, the meaning of
//! errors, and when to retry or redirect a request. No I/O happens here.

#![allow(missing_docs, reason = "names that say everything need no comment")]

pub mod listing;
mod part_list;
pub mod redirect;
pub mod refusal;
mod xml;

pub use part_list::PartList;
pub use xml::{Element, Malformed, element};
