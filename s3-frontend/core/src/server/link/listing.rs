//! Lists what a visitor of a folder's link may see. The folder's page and its zip file both come from this
//! listing.
//!
//! What must hold:
//! - An object is listed only if the link may read the object, and may list every folder between the requested
//!   folder and the object.
//! - A subfolder is known only through such an object, so the name of a subfolder that hides all of its content
//!   is hidden too.

use crate::protocol::http::target::Target;
use crate::protocol::s3::error::S3Result;
use crate::protocol::s3::route::Operation;
use crate::server::access::bucket::BucketAccess;
use crate::server::authorize::Subject;
use crate::server::call::{Call, NewValues};
use buckets_engine::api::{ListEntry, ListRequest, ObjectSummary};
use buckets_identity::link::has_dot_segment;
use buckets_policy::Action;
use std::rc::Rc;

/// The number of keys that are fetched at the start, and after a large subfolder was skipped. The next subfolder
/// may be skipped after its first key, too. The number grows to `KEYS_MAX` while the keys are used.
const KEYS_MIN: usize = 64;
const KEYS_MAX: usize = 1000;

/// The objects below a folder that a link may show, in the order of their keys.
pub(in crate::server) struct Listing<'a> {
    call: &'a Call<'a>,
    bucket: Rc<BucketAccess>,
    /// The request for the next keys, or `None` if all keys have been fetched.
    request: Option<ListRequest>,
    fetched: std::vec::IntoIter<ListEntry>,
    folder: &'a str,
    /// A folder that the link may list, as it may list every folder between `folder` and this one.
    listable: String,
    /// The subfolder whose remaining keys are left out.
    skipped: Option<String>,
    /// Whether the last key that was examined is hidden because the link may not read its object.
    is_last_unreadable: bool,
}

impl<'a> Listing<'a> {
    /// Begins to list `folder`, which the link must be allowed to list. `after` is the key of an object or of a
    /// subfolder.
    pub(in crate::server) fn new(
        call: &'a Call<'a>,
        folder: &'a str,
        after: Option<&str>,
    ) -> S3Result<Listing<'a>> {
        let bucket = call.allowed_bucket()?;
        let depends_on_objects = call.depends_on_objects(&bucket);
        let request = ListRequest {
            prefix: folder.to_owned(),
            after: after.map(str::to_owned),
            with_acls: depends_on_objects,
            with_metadata: depends_on_objects,
            max_keys: KEYS_MIN,
            ..ListRequest::default()
        };
        let subfolder = after.filter(|after| after.len() > folder.len() && after.ends_with('/'));
        Ok(Listing {
            call,
            bucket,
            request: Some(request),
            fetched: Vec::new().into_iter(),
            folder,
            listable: folder.to_owned(),
            skipped: subfolder.map(str::to_owned),
            is_last_unreadable: false,
        })
    }

    /// Returns the next object of the folder or of any of its subfolders.
    pub(in crate::server) async fn next_object(&mut self) -> S3Result<Option<ObjectSummary>> {
        loop {
            self.call.env.yield_if_needed().await;
            match self.fetched.next() {
                Some(ListEntry::Object(object)) if self.is_visible(&object).await? => {
                    return Ok(Some(object));
                }
                Some(_) => {}
                None => match self.request.take() {
                    Some(request) => self.fetch(request).await?,
                    None => return Ok(None),
                },
            }
        }
    }

    /// Returns the next file or subfolder that is directly in the folder.
    pub(super) async fn next_entry(&mut self) -> S3Result<Option<ListEntry>> {
        while let Some(object) = self.next_object().await? {
            let key: &str = &object.key;
            if let Some(slash) = key[self.folder.len()..].find('/') {
                let subfolder = key[..=self.folder.len() + slash].to_owned();
                self.skipped = Some(subfolder.clone());
                return Ok(Some(ListEntry::Prefix(subfolder)));
            }
            // The object that stands for the folder itself is no entry.
            if key != self.folder {
                return Ok(Some(ListEntry::Object(object)));
            }
        }
        Ok(None)
    }

    async fn fetch(&mut self, mut request: ListRequest) -> S3Result<()> {
        if self.is_last_unreadable
            && let Some(after) = &request.after
        {
            self.skip_closed_folder(after).await;
        }
        if let (Some(skipped), Some(after)) = (&self.skipped, &mut request.after)
            && after.starts_with(skipped)
        {
            // The few keys of the subfolder that sort after `end` are fetched, and `is_visible` leaves them out.
            let end = format!("{skipped}{}", char::MAX);
            if *after < end {
                (*after, request.max_keys) = (end, KEYS_MIN);
            }
        }
        let page = self.call.allowed_store()?.list(self.call.bucket(), request.clone()).await?;
        let max_keys = KEYS_MAX.min(4 * request.max_keys);
        self.request = page.next.map(|next| ListRequest { after: Some(next), max_keys, ..request });
        self.fetched = page.entries.into_iter();
        Ok(())
    }

    /// Skips the outermost folder of `key` in which the policies let the link read nothing, if there is such a
    /// folder. Otherwise each request of a visitor would examine all keys of that folder.
    async fn skip_closed_folder(&mut self, key: &str) {
        let Some(path) = key.strip_prefix(self.folder) else { return };
        let lengths = path.match_indices('/').map(|(slash, _)| slash + 1);
        for length in std::iter::once(0).chain(lengths) {
            let folder = &key[..self.folder.len() + length];
            if !self.call.may_read_in(&self.bucket, folder) {
                self.skipped = Some(folder.to_owned());
                return;
            }
            self.call.env.yield_if_needed().await;
        }
    }

    async fn is_visible(&mut self, object: &ObjectSummary) -> S3Result<bool> {
        self.is_last_unreadable = false;
        let key: &str = &object.key;
        let Some(path) = key.strip_prefix(self.folder) else { return Ok(false) };
        if self.skipped.as_ref().is_some_and(|skipped| key.starts_with(skipped)) || has_dot_segment(path) {
            return Ok(false);
        }
        for (slash, _) in path.match_indices('/') {
            let subfolder = &key[..=self.folder.len() + slash];
            if self.listable.starts_with(subfolder) {
                continue;
            }
            if !may_list(self.call, &self.bucket, subfolder).await? {
                self.skipped = Some(subfolder.to_owned());
                return Ok(false);
            }
            subfolder.clone_into(&mut self.listable);
        }
        let is_readable = self.call.is_allowed_on_listed(Action::GetObject, &self.bucket, object).await?;
        self.is_last_unreadable = !is_readable;
        Ok(is_readable)
    }
}

/// Whether the link may list `folder`, and may show an object in it.
pub(super) async fn is_visible_folder(call: &Call<'_>, folder: &str) -> S3Result<bool> {
    let mut listing = Listing::new(call, folder, None)?;
    Ok(may_list(call, &listing.bucket, folder).await? && listing.next_object().await?.is_some())
}

/// Whether a request for the page of `folder` would be allowed.
async fn may_list(call: &Call<'_>, bucket: &BucketAccess, folder: &str) -> S3Result<bool> {
    let page = Call {
        caller: call.caller.clone(),
        operation: Operation::ListObjectsV2,
        target: &Target::of_parameter("delimiter", "/"),
        new_values: &NewValues { listed_key: Some(folder.to_owned()), ..NewValues::default() },
        ..*call
    };
    let subject = Subject { bucket: call.bucket(), key: folder, version: None, is_new: false };
    Ok(page.simulate(Action::ListBucket, subject, Some(bucket)).await?.decision.is_allowed())
}
