//! Creates declared buckets with their settings, which takes several requests.
//!
//! A later start must tell a bucket whose creation was interrupted from one whose settings somebody has removed. So:
//! 1. The bucket is created with the tag [`MARK`].
//! 2. Every node that finds the tag writes the settings. The policy is the last one, because it may deny further requests.
//! 3. The tag is removed.

use super::{Account, Failure, Pass, within_limits};
use crate::ctl::configuration::apply::{Change, bucket_differences, set};
use crate::ctl::configuration::{Bucket, xml};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError};
use serde_json::{Value, json};

const MARK: &str = "buckets:unfinished";

impl Pass<'_> {
    pub(super) fn create_buckets(&mut self, account: &Account<'_>) -> Result<(), Failure> {
        let mut existing = Vec::new();
        for (name, wanted) in &account.wanted.buckets {
            let bucket = DeclaredBucket { owner: &account.owner, name, wanted };
            if account.present_buckets.contains(name) {
                existing.push(bucket);
            } else if wanted.gateway {
                self.warnings
                    .insert(format!("bucket {name} is not created: add it with `bucketsctl gateway add`"));
            } else if let Err(error) = bucket.create() {
                self.fail_or_warn(name, Failure::of(&format!("bucket {name}: create"), error))?;
            } else {
                existing.push(bucket);
            }
        }
        // A bucket that receives logs may need its policy first.
        existing.sort_by_key(|bucket| bucket.setting("logging").is_some());
        for bucket in existing {
            self.finish(&bucket).or_else(|failure| self.fail_or_warn(bucket.name, failure))?;
        }
        Ok(())
    }

    fn fail_or_warn(&mut self, bucket: &str, failure: Failure) -> Result<(), Failure> {
        match self.declaration.origins.get(bucket) {
            Some(origin) if !failure.is_unavailable() => {
                self.warnings
                    .insert(format!("{origin} is not applied ({}): {}", failure.what, failure.error));
                Ok(())
            }
            _ => Err(failure),
        }
    }

    fn finish(&mut self, bucket: &DeclaredBucket<'_>) -> Result<(), Failure> {
        let name = bucket.name;
        let failed = |error: AdminClientError| Failure::of(&format!("bucket {name}: tagging"), error);
        if !bucket.is_marked().map_err(failed)? {
            return Ok(());
        }
        if bucket.read("policy").map_err(failed)?.is_none() {
            for change in bucket.changes() {
                // Another node may have finished the bucket, and serve clients who change it.
                if !bucket.is_marked().map_err(failed)? {
                    return Ok(());
                }
                self.change(bucket.owner, change)?;
            }
        }
        match bucket.remove_mark() {
            Err(AdminClientError::Refused { status: 403, .. }) => {
                self.warnings.insert(format!(
                    "bucket {name} has its settings, but its policy does not let this node remove the tag {MARK}: remove it yourself"
                ));
                Ok(())
            }
            removed => removed.map_err(failed),
        }
    }
}

struct DeclaredBucket<'a> {
    owner: &'a AdminClient,
    name: &'a str,
    wanted: &'a Bucket,
}

impl DeclaredBucket<'_> {
    fn path(&self) -> String {
        format!("/{}", escape_path(self.name))
    }

    fn setting(&self, name: &str) -> Option<&Value> {
        self.wanted.settings.as_ref()?.get(name)
    }

    /// What follows the creation, without the tags. Each change can be repeated.
    fn changes(&self) -> Vec<Change> {
        let mut others = self.wanted.clone();
        if let Some(settings) = &mut others.settings {
            settings.retain(|setting, _| setting != "policy" && setting != "tagging");
        }
        let mut changes = Vec::new();
        bucket_differences(self.name, &others, Some(&Bucket::default()), &mut changes);
        changes.extend(self.setting("policy").map(|policy| Change {
            what: format!("bucket {}: policy", self.name),
            action: set(self.name, "policy", policy.clone()),
        }));
        changes
    }

    fn create(&self) -> Result<(), AdminClientError> {
        let mut document = json!({ "LocationConstraint": self.wanted.location });
        if self.setting("tagging").is_some() || !self.changes().is_empty() {
            let mut tags = self.setting("tagging").map(tags_of).unwrap_or_default().to_vec();
            tags.push(json!({ "Key": MARK, "Value": "true" }));
            document["Tags"] = json!({ "Tag": tags });
        }
        let lock = self.wanted.object_lock.then_some(("x-amz-bucket-object-lock-enabled", "true"));
        let body = xml::to_xml("CreateBucketConfiguration", &document);
        match within_limits(|| self.owner.send_with("PUT", &self.path(), &[], lock.as_slice(), &body)) {
            Ok(_) => tracing::info!("declared: bucket {}: create", self.name),
            Err(AdminClientError::Refused { code, .. }) if code == "BucketAlreadyOwnedByYou" => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// `None` if it is not set, or if the bucket's policy hides it.
    fn read(&self, setting: &str) -> Result<Option<Vec<u8>>, AdminClientError> {
        match within_limits(|| self.owner.send("GET", &self.path(), &[(setting, "")], b"")) {
            Err(AdminClientError::Refused { status: 403 | 404, code, .. }) if code != "NoSuchBucket" => {
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }

    fn is_marked(&self) -> Result<bool, AdminClientError> {
        let tagging = self.read("tagging")?.and_then(|document| xml::to_json(&document));
        Ok(tagging.is_some_and(|(_, tagging)| tags_of(&tagging).iter().any(|tag| tag["Key"] == MARK)))
    }

    fn remove_mark(&self) -> Result<(), AdminClientError> {
        let (method, body) = match self.setting("tagging") {
            Some(tagging) => ("PUT", xml::to_xml("Tagging", tagging)),
            None => ("DELETE", Vec::new()),
        };
        within_limits(|| self.owner.send(method, &self.path(), &[("tagging", "")], &body)).map(drop)
    }
}

fn tags_of(tagging: &Value) -> &[Value] {
    match &tagging["TagSet"]["Tag"] {
        Value::Array(tags) => tags,
        Value::Null => &[],
        tag => std::slice::from_ref(tag),
    }
}
