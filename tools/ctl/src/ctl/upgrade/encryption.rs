//! The encryption settings whose effect changes with the upgrade to format level 12.
//!
//! The running server may be the older release, so only requests that this release knows are sent. It does
//! not report where its master key is, so the sentences state that condition.

use buckets_admin_api::{BucketUsage, ServerInfo};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError};
use buckets_client_protocol::element;

const IF_STORED: &str =
    "if the master key lies in the data folders, as with `bucketsd server` without a key of your own";
const REMEDY: &str = "start the nodes with MINIO_KMS_SECRET_KEY, or with BUCKETS_ACCEPT_STORED_MASTER_KEY=on";

/// Returns one sentence for each setting that is affected, and for the objects that are encrypted already.
pub(super) fn changes(client: &AdminClient, info: &ServerInfo) -> Result<Vec<String>, AdminClientError> {
    let has_encrypted = info.deployment_key.is_some();
    let mut settings = Vec::new();
    let mut sentences = Vec::new();
    let encrypts_all = client.encrypts_by_default()?;
    if encrypts_all {
        settings.push("the default encryption of the deployment".to_owned());
    }
    for bucket in client.buckets()? {
        let name = &bucket.name;
        // With a default for the deployment, every bucket reports a default encryption.
        if !encrypts_all && has_element(client, &bucket, "encryption", "SSEAlgorithm")? {
            settings.push(format!("the default encryption of the bucket {name}"));
        }
        if has_encrypted && has_element(client, &bucket, "replication", "Bucket")? {
            sentences.push(format!(
                "the replication of the bucket {name}: copies of encrypted objects will be encrypted, and fail if the target cannot encrypt"
            ));
        }
    }
    if has_encrypted {
        settings.insert(0, "the encrypted objects".to_owned());
        sentences.push(format!(
            "{}: {IF_STORED}, uploads keep working, but new encryption settings and the end of the upgrade will be refused, and the \
             deployment will not count as safe; {REMEDY}, and see \"Retire a stored key\" in docs/reference/encryption.md",
            settings.join(", ")
        ));
    } else {
        let refused = |setting| format!("{setting}: {IF_STORED}, uploads will be refused; {REMEDY}");
        sentences.extend(settings.into_iter().map(refused));
    }
    Ok(sentences)
}

/// Returns whether the bucket has the document `setting` with an element `name`. Returns false for a bucket
/// whose settings the caller may not read, not even as the root of its account.
fn has_element(
    client: &AdminClient,
    bucket: &BucketUsage,
    setting: &str,
    name: &str,
) -> Result<bool, AdminClientError> {
    let path = escape_path(&format!("/{}", bucket.name));
    let get = |client: &AdminClient| client.send("GET", &path, &[(setting, "")], b"");
    let document = match get(client) {
        Err(AdminClientError::Refused { status: 403, .. }) => {
            client.as_root_of(&bucket.account).and_then(|root| get(&root))
        }
        document => document,
    };
    match document {
        Ok(document) => Ok(element(&document, name).is_some()),
        Err(AdminClientError::Refused { status: 400..=499 | 501, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
