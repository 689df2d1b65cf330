//! The access control lists of a bucket and its objects in the form of policies, for questions about many requests.
//!
//! What must hold: no object is read, so the policies for objects allow the most that any object can allow.

use super::is_about_existing_object;
use crate::server::access::acl::{Acl, AclOf, Grantee, Permission};
use crate::server::access::bucket::BucketAccess;
use buckets_policy::{Action, Document, PolicyKind};
use serde_json::json;
use std::sync::LazyLock;

const ONLY_OWN_OBJECTS: &str = "only objects that the sender's account owns";
/// The actions that the access control list of an object can allow.
const OF_OBJECT_ACL: [Action; 6] = [
    Action::GetObject,
    Action::GetObjectVersion,
    Action::GetObjectAcl,
    Action::GetObjectVersionAcl,
    Action::PutObjectAcl,
    Action::PutObjectVersionAcl,
];

/// The further actions for which the account that owns an object needs no consent of the bucket's account.
static OF_OWNER: LazyLock<Vec<String>> = LazyLock::new(|| {
    let is_further =
        |action: &&Action| is_about_existing_object(**action, false) && !OF_OBJECT_ACL.contains(action);
    Action::ALL.iter().filter(is_further).map(Action::to_string).collect()
});

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    BucketAcl,
    ObjectAcls,
    Ownership,
}

/// Access that does not come from the bucket's policy, in the form of a policy.
pub(super) struct AclPolicy {
    pub(super) document: Document,
    source: Source,
    /// Whether only accounts that are named in a list, or own an object, can have this access.
    pub(super) is_for_named: bool,
}

impl AclPolicy {
    /// Returns the policies for a bucket, which are none unless the bucket has access control lists.
    /// `ignores_public` is true if Block Public Access leaves only the grants to named accounts in force.
    pub(super) fn all_of(access: &BucketAccess, ignores_public: bool) -> Vec<AclPolicy> {
        if !access.has_acls() {
            return Vec::new();
        }
        let bucket = access.info.name.as_str();
        let of = AclOf::Bucket { owns_object: true };
        let of_bucket = access.acl.as_ref().and_then(|acl| acl.policy(bucket, of, ignores_public));
        let grants = vec![(Grantee::AllUsers, Permission::FullControl)];
        let widest = Acl { owner: access.info.owner.to_string(), grants };
        let objects = format!("arn:aws:s3:::{bucket}/*");
        let statement =
            json!({ "Effect": "Allow", "Principal": "*", "Action": *OF_OWNER, "Resource": objects });
        let of_owners =
            Document::parse(&json!({ "Statement": statement }).to_string(), PolicyKind::Bucket(bucket));
        [
            (of_bucket, Source::BucketAcl, false),
            (widest.policy(bucket, AclOf::Object, false), Source::ObjectAcls, ignores_public),
            (of_owners.ok(), Source::Ownership, true),
        ]
        .into_iter()
        .filter_map(|(document, source, is_for_named)| {
            Some(AclPolicy { document: document?, source, is_for_named })
        })
        .collect()
    }

    pub(super) fn name(&self) -> &'static str {
        match self.source {
            Source::BucketAcl => "the bucket's ACL",
            Source::ObjectAcls => "object ACLs",
            Source::Ownership => "the ownership of objects",
        }
    }

    /// Returns on what it depends whether `action` is allowed.
    pub(super) fn limit(&self, action: Action) -> Option<&'static str> {
        match (self.source, action) {
            (Source::ObjectAcls, _) => {
                Some("only objects whose own ACL allows it, or that the sender's account owns")
            }
            (Source::Ownership, _) | (_, Action::DeleteObject | Action::DeleteObjectVersion) => {
                Some(ONLY_OWN_OBJECTS)
            }
            (_, Action::PutObjectAcl | Action::PutObjectTagging) => Some("only in an upload"),
            _ => None,
        }
    }
}
