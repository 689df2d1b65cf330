//! The one way from the text of a policy to a [`Document`].
//!
//! What must hold: no decision uses a translation of release 0.4.0 as it is stored, wherever the text comes
//! from: a disk, a backup, an export, another site or a session token.

use crate::document::Document;
use crate::error::PolicyError;
use crate::minio;
use crate::size::check_size;
use crate::statement::PolicyKind;

impl Document {
    /// Reads and checks a document.
    pub fn parse(json: &str, kind: PolicyKind<'_>) -> Result<Document, PolicyError> {
        check_size(json, kind)?;
        let document = Document::compile(json, kind)?;
        Ok(match minio::narrow(json, kind)? {
            Some(narrowed) => Document::compile(&narrowed.text, kind)?.stored_as(json),
            None => document,
        })
    }
}
