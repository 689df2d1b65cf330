//! Prepares one bucket of a running deployment to receive the objects of a backup.
//!
//! What must hold: the settings of an existing bucket do not change. Restored objects become readable only to
//! the people who could read them according to the backup, unless the operator passes `--force`.

use super::buckets::name_of;
use super::format::{BucketRequest, PreparedBucket};
use super::{buckets, destination, read_encrypted, restore};
use crate::admin::AdminResult;
use crate::sites::bucket_settings::{access_hashes, field_of};
use buckets_engine::api::{BucketDocument, ObjectError};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<PreparedBucket> {
    let BucketRequest { source, bucket: wanted, force, finishes, options } =
        read_encrypted(call, body).await?;
    call.note_details(
        || json!({ "restoreBucket": { "source": source, "name": wanted.name, "force": force, "options": options } }),
    );
    restore::check_deployment(call, &source)?;
    if wanted.gateway.is_some() {
        return Err(ObjectError::Conflict("the objects of a gateway bucket are in its store".into()).into());
    }
    if options.replaces || options.to.is_some() {
        call.store.check_restore_as_new()?;
    }
    if let Some(to) = &options.to {
        return destination::check(call, &wanted, &to.bucket, force).await;
    }
    let has_lifecycle = wanted.settings.contains_key(&field_of(BucketDocument::Lifecycle));
    let present = call.store.buckets().await?.into_iter().find(|bucket| bucket.name == wanted.name);
    let Some(present) = present else {
        if finishes.is_some() {
            return Err(ObjectError::NoSuchBucket.into());
        }
        // The restore of the whole deployment has left this bucket out, or the bucket was removed since.
        if !force && wanted.may_grant_access() && restore::is_running_in_use(call) {
            return Err(ObjectError::Conflict(format!(
                "the bucket {} has a policy or ACLs in the backup, so other people might read its objects; to restore it anyway, \
                 add --force",
                wanted.name
            ))
            .into());
        }
        let id = if options.dry_run {
            String::new()
        } else {
            buckets::prepare(call, &wanted).await?;
            call.store.bucket(&wanted.name).await?.id.to_string()
        };
        return Ok(PreparedBucket { id, is_new: true, differing: Vec::new(), has_lifecycle });
    };
    let id = present.id.to_string();
    if let Some(created) = finishes {
        if created != id {
            return Err(ObjectError::NoSuchBucket.into());
        }
        buckets::finish(call, &wanted).await?;
        return Ok(PreparedBucket { id, is_new: false, differing: Vec::new(), has_lifecycle });
    }
    let own = buckets::export(call, &present, &mut Vec::new()).await?;
    let of_access =
        access_hashes(&present).filter(|(field, _)| own.settings.get(field) != wanted.settings.get(field));
    let mut access: Vec<String> = of_access.map(|(field, _)| name_of(&field)).collect();
    access.extend((own.owner != wanted.owner).then(|| "account".to_owned()));
    if !access.is_empty() && !force {
        return Err(ObjectError::Conflict(format!(
            "the access to the bucket {} differs from that in the backup ({}), so other people might read its objects; to restore them \
             anyway, add --force",
            wanted.name,
            access.join(", ")
        ))
        .into());
    }
    let differing = own.differences(&wanted);
    let has_lifecycle = present.settings.lifecycle.is_some();
    Ok(PreparedBucket { id, is_new: false, differing, has_lifecycle })
}
