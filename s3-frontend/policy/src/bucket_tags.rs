//! The tags of a bucket without ABAC, which can take access away, but cannot grant it.
//!
//! What must hold: a `Deny` applies if it matches with these tags or without them. An `Allow` never sees them.

use crate::key::{ConditionKey, KeyName};
use crate::request::Context;
use crate::value::Value;

/// A view of a request's condition keys that includes the bucket's hidden tags.
pub(crate) struct WithBucketTags<'a>(pub(crate) &'a dyn Context);

impl Context for WithBucketTags<'_> {
    fn value(&self, key: &ConditionKey, nth: usize) -> Option<Value<'_>> {
        if KeyName::OF_BUCKET_TAGS.contains(&key.name) && !self.0.replaces(key) {
            if nth == 0 { self.0.bucket_tag(&key.detail).map(Value::Text) } else { None }
        } else {
            self.0.value(key, nth)
        }
    }

    fn was_checked(&self, name: KeyName) -> bool {
        self.0.was_checked(name)
    }

    fn hides_existing_tags(&self) -> bool {
        self.0.hides_existing_tags()
    }

    fn replaces(&self, key: &ConditionKey) -> bool {
        self.0.replaces(key)
    }

    fn snapshot_names(&self) -> &[String] {
        self.0.snapshot_names()
    }

    fn snapshot_sources(&self) -> &[String] {
        self.0.snapshot_sources()
    }
}
