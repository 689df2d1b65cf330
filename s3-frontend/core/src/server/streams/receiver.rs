//! The recipient of a long-running response, such as an archive, an event stream or a live trace of requests.
//!
//! What must hold: once the recipient loses its permission or its access key, the response ends at the next
//! call of `Receiver::check`. A live stream calls `check` before each poll, and an archive calls it before
//! each object.

use crate::protocol::s3::object_headers::header_of;
use crate::server::Shared;
use crate::server::link_creator;
use buckets_engine::api::{ACL, BucketInfo, ObjectError, ObjectInfo, VersionId};
use buckets_engine::object::store::Store;
use buckets_identity::{Caller, PublicAccessBlock};
use std::rc::Rc;
use std::sync::Arc;

pub struct Receiver {
    pub(in crate::server) caller: Option<Rc<Caller>>,
    /// The session token, if the caller uses temporary credentials.
    pub(in crate::server) token: Option<String>,
    /// The bucket that the response concerns, and the public access block of the bucket's owner.
    pub(in crate::server) bucket: Option<(Arc<BucketInfo>, PublicAccessBlock)>,
    /// Set for an archive if the audit log records reads.
    pub(in crate::server) audit_read: Option<AuditRead>,
}

/// Adds a read to the audit log, given the object's bucket, key and version.
pub(in crate::server) type AuditRead = Box<dyn Fn(&str, &str, Option<VersionId>)>;

impl Receiver {
    /// Returns the bucket's name, or an empty string if the response concerns no bucket.
    pub(crate) fn bucket_name(&self) -> &str {
        self.bucket.as_ref().map_or("", |(bucket, _)| &bucket.name)
    }

    /// Returns a store that is tied to the receiver's bucket. Its reads fail if a different bucket has taken
    /// the same name.
    pub(crate) fn store(&self, shared: &Shared) -> Store {
        self.bucket.as_ref().map_or_else(|| shared.store.clone(), |(bucket, _)| shared.store.only(bucket.id))
    }

    /// Must be called before the first byte of an object is sent, so that the audit log also names the objects of
    /// a download that is broken off.
    pub(crate) fn note_read(&self, key: &str, object: &ObjectInfo) {
        if let Some(audit_read) = &self.audit_read {
            audit_read(self.bucket_name(), key, object.version);
        }
    }

    /// Fails if the permissions may have changed, or if the bucket was deleted or replaced by another with
    /// the same name.
    pub(crate) fn check(&self, shared: &Shared) -> Result<(), ObjectError> {
        let Shared { store, access, .. } = shared;
        let is_same_caller = self.caller.as_ref().is_none_or(|caller| {
            let found = link_creator::newest(shared, caller, self.token.as_deref());
            found.is_ok_and(|newest| Rc::ptr_eq(&newest, caller) || newest == *caller)
        });
        let is_same_bucket = self.bucket.as_ref().is_none_or(|(known, block)| {
            let is_same = |bucket: &BucketInfo| bucket.id == known.id && bucket.documents == known.documents;
            store.look_at_bucket(&known.name, is_same) == Some(true)
                && access.callers.public_access_block(known.owner) == *block
        });
        if is_same_caller && is_same_bucket {
            Ok(())
        } else {
            Err(ObjectError::Conflict("the permissions or the bucket have changed".to_owned()))
        }
    }
}

/// The properties of an object on which the permission to read it can depend.
#[derive(PartialEq)]
pub(crate) struct CheckedObject {
    /// A hash of the object's tags.
    tagging: u64,
    acl: Option<String>,
}

impl CheckedObject {
    pub(crate) fn from_info(info: &ObjectInfo) -> CheckedObject {
        CheckedObject { tagging: info.seen.tagging, acl: header_of(&info.headers, ACL).map(str::to_owned) }
    }

    /// Returns the memory that this value needs, including its ACL.
    pub(crate) fn held_bytes(&self) -> usize {
        size_of::<CheckedObject>() + self.acl.as_ref().map_or(0, String::len)
    }
}
