//! The context of one catalog request: its warehouse, and the caller's permissions in it.
//!
//! | to | the caller needs |
//! |---|---|
//! | load a table or a view | `s3:GetObject` on its metadata file |
//! | commit to a table or a view | `s3:GetObject` on its metadata file, and `s3:PutObject` in its folder |
//! | drop, rename or move a table or a view | `s3:DeleteObject` in its folder |
//! | add a name to a namespace, or change a namespace | `s3:PutObject` in the folder of the namespace |
//! | create a namespace inside another one | `s3:PutObject` in the folders of both namespaces |
//! | drop a namespace | `s3:DeleteObject` in the namespace's folder |
//! | learn which names a namespace has | `s3:ListBucket` or `s3:GetObject` in the namespace's folder |

use crate::warehouse;
use crate::warehouse::error::{CatalogError, CatalogResult};
use crate::warehouse::files::{self, File, Purpose, is_damage};
use crate::warehouse::group_commit;
use buckets_engine::api::BucketInfo;
use buckets_iceberg::{
    Author, Catalog, Change, Entry, Kind, MemoryCount, Name, Namespace, Places, Replacement,
};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::{Resource, is_bucket_name};
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::admission::RequestPermit;
use buckets_s3_core::server::call::{Call, CallState};
use buckets_s3_core::server::op::as_caller::{AsCaller, InnerRequest};
use buckets_s3_core::server::response::Response;
use buckets_s3_core::server::services::catalog::{self, Memory, Request, compute};
use serde_json::{Value, json};
use std::rc::Rc;
use std::sync::Arc;

/// The maximum number of attempts for a request whose tables keep being changed by other requests.
const ATTEMPTS_MAX: usize = 10;
/// The number of request bytes that a core scans for the memory estimate before it may yield to other
/// requests.
const COUNTED_AT_ONCE_BYTES: usize = 64 << 10;

pub(super) struct Scope<'a> {
    pub(super) call: &'a Call<'a>,
    pub(super) request: Request<'a>,
    pub(super) bucket: Arc<BucketInfo>,
    access: Rc<BucketAccess>,
}

impl<'a> Scope<'a> {
    pub(super) async fn open(
        call: &'a Call<'a>,
        request: Request<'a>,
        bucket: &str,
        permit: &mut RequestPermit<'_>,
    ) -> CatalogResult<Scope<'a>> {
        if !is_bucket_name(bucket) {
            return Err(CatalogError::invalid("The warehouse must be the name of a bucket."));
        }
        let access = call.bucket_access(bucket).await?;
        catalog::limit(call, permit, &access)?;
        Ok(Scope { call, request, bucket: access.info.clone(), access })
    }

    pub(super) fn as_caller(&self) -> AsCaller<'_> {
        self.call.as_caller().only(self.bucket.id)
    }

    pub(super) fn location(&self, key: &str) -> String {
        format!("s3://{}/{key}", self.bucket.name)
    }

    /// Returns the S3 settings with which a client accesses table files. The endpoint is the address at which
    /// the client reached the catalog.
    pub(super) fn storage_settings(&self) -> Value {
        let region = catalog::region(self.call, &self.bucket);
        json!({
            "s3.endpoint": self.request.endpoint(),
            "s3.path-style-access": "true",
            "s3.region": region,
            "client.region": region,
        })
    }

    pub(super) fn answer(&self, document: &Value) -> Response {
        Response::document(self.call.start_response(200), "application/json", document.to_string())
    }

    /// Builds a response that contains `metadata` and the members of the JSON object `fields`. `file` is the
    /// key of the metadata file, or `None` for a staged table.
    pub(super) fn answer_with_metadata(
        &self,
        file: Option<&str>,
        metadata: &[u8],
        mut fields: Value,
    ) -> Response {
        if let Some(file) = file {
            fields["metadata-location"] = self.location(file).into();
        }
        let fields = fields.to_string();
        let document = [b"{\"metadata\":", metadata, b",", &fields.as_bytes()[1..]].concat();
        Response::document(self.call.start_response(200), "application/json", document)
    }

    /// Parses the body of the request with `parse`, after estimating and reserving the memory that parsing
    /// needs.
    pub(super) async fn parse<T: Send + 'static>(
        &self,
        body: &[u8],
        parse: impl FnOnce(&[u8]) -> buckets_iceberg::Result<T> + Send + 'static,
    ) -> CatalogResult<T> {
        let mut count = MemoryCount::default();
        for piece in body.chunks(COUNTED_AT_ONCE_BYTES) {
            count.add(piece);
            self.call.env.yield_if_needed().await;
        }
        let memory = Memory::reserve_counted(self.call, body.len(), count.bytes_for_request()).await?;
        let body = body.to_vec();
        let (parsed, _memory) = compute(self.call, body.len(), move || (parse(&body), memory)).await?;
        Ok(parsed?)
    }

    pub(super) async fn catalog(&self) -> CatalogResult<Arc<Catalog>> {
        group_commit::current(self.call, &self.bucket).await.map_err(CatalogError::of_read)
    }

    pub(super) async fn change(&self, change: Change) -> CatalogResult<()> {
        group_commit::change(self.call, &self.bucket, change, self.author()).await
    }

    fn may_write_everywhere(&self) -> bool {
        let state = CallState::default();
        self.unlogged_call(&state).check_all_objects(Action::PutObject, &self.access).is_ok()
    }

    fn author(&self) -> Author {
        if self.may_write_everywhere() {
            return Author::of_whole_bucket();
        }
        Author::of_part(self.call.caller.as_ref().map(|caller| caller.limited_user.as_str()))
    }

    /// Adds to a table's entry each path of `places` in which the caller may write. Returns whether a path
    /// was added.
    ///
    /// Fails if a table property directs new files to a new path in which the caller may not write. Other
    /// writers would put files there, and the catalog could not protect those files.
    pub(super) async fn add_paths(&self, entry: &mut Entry, places: &Places) -> CatalogResult<bool> {
        if entry.kind != Kind::Table {
            return Ok(false);
        }
        entry.add_paths([]);
        entry.writes_elsewhere = places.writes_elsewhere;
        let mut has_added = false;
        for path in places.paths() {
            if entry.covers(path) {
                continue;
            }
            if self.may_write_in(path).await? {
                entry.add_paths([path]);
                has_added = true;
            } else if places.write_paths.iter().any(|write_path| write_path == path) {
                let location = self.location(path);
                let why =
                    format!("A property of the table directs files to {location}, where you may not write.");
                return Err(CatalogError::new(403, "ForbiddenException", why));
            }
            self.call.env.yield_if_needed().await;
        }
        Ok(has_added)
    }

    async fn may_write_in(&self, path: &str) -> CatalogResult<bool> {
        if path.is_empty() {
            return Ok(self.may_write_everywhere());
        }
        // The literal key `path/*` is tested, because a policy for all of `path/*` matches it, while a policy
        // for only part of the path does not.
        self.may(Operation::PutObject, &format!("{path}/*")).await
    }

    /// Runs `attempt` with the current catalog. Retries if it fails because an entry changed concurrently, up
    /// to `ATTEMPTS_MAX` attempts in total.
    pub(super) async fn with_catalog<T>(
        &self,
        mut attempt: impl AsyncFnMut(&Catalog) -> CatalogResult<T>,
    ) -> CatalogResult<T> {
        for _ in 1..ATTEMPTS_MAX {
            match attempt(&*self.catalog().await?).await {
                Err(error) if error.is_stale() => {}
                result => return result,
            }
        }
        attempt(&*self.catalog().await?).await
    }

    /// Fails unless the bucket may have a catalog.
    pub(super) fn check_bucket(&self) -> CatalogResult<()> {
        Ok(warehouse::check_bucket(self.call, &self.bucket)?)
    }

    /// Fails unless the caller may place a table or view at the location in `entry`.
    pub(super) async fn check_new_place(&self, entry: &Entry) -> CatalogResult<()> {
        self.check_table(Operation::PutObject, &entry.folder).await?;
        Ok(warehouse::check_place(self.call, &self.bucket, entry).await?)
    }

    /// Fails unless the caller may perform `operation` on the metadata files of the table in `folder`.
    pub(super) async fn check_table(&self, operation: Operation, folder: &str) -> CatalogResult<()> {
        Ok(self.check(operation, &format!("{folder}/metadata/")).await?)
    }

    /// Fails unless the caller may perform `operation` in the folder of `namespace`.
    pub(super) async fn check_namespace(
        &self,
        operation: Operation,
        namespace: &Namespace,
    ) -> CatalogResult<()> {
        Ok(self.check(operation, &format!("{}/", namespace.folder())).await?)
    }

    /// Fails unless the caller may perform `operation` on `key`. For a listing, `key` is the prefix.
    pub(super) async fn check(&self, operation: Operation, key: &str) -> S3Result<()> {
        check(self.as_caller(), &self.bucket.name, operation, key).await
    }

    /// Whether the caller may see the names in `namespace`, or the top-level namespaces if it is `None`. A
    /// negative result is not recorded as a denial in the audit log.
    pub(super) async fn may_know(&self, namespace: Option<&Namespace>) -> CatalogResult<bool> {
        let prefix = namespace.map_or_else(String::new, |namespace| format!("{}/", namespace.folder()));
        Ok(self.may(Operation::ListObjectsV2, &prefix).await?
            || namespace.is_some() && self.may(Operation::GetObject, &prefix).await?)
    }

    /// Makes the same permission check as [`Scope::check`], but returns `false` if access is denied, and does
    /// not record the denial in the audit log.
    async fn may(&self, operation: Operation, key: &str) -> CatalogResult<bool> {
        let state = CallState::default();
        match check(self.unlogged_call(&state).as_caller(), &self.bucket.name, operation, key).await {
            Ok(()) => Ok(true),
            Err(error) if error.code == Code::AccessDenied => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns a copy of the request's `Call` whose authorization decisions are not written to the audit log.
    fn unlogged_call<'b>(&'b self, state: &'b CallState) -> Call<'b> {
        let Call { shared, head, target, operation, resource, context, signature, .. } = *self.call;
        let call = Call::new(shared, head, target, operation, resource, context, state);
        Call { caller: self.call.caller.clone(), signature, ..call }
    }

    /// Makes a preliminary permission check for a commit to the table `name`. Fails unless the caller may
    /// write in the folder of the namespace or of the table, or the table does not exist and the caller may
    /// see the names in the namespace. The exact permission depends on the commit's body, and is checked
    /// later.
    pub(super) async fn check_may_commit(&self, name: &Name) -> CatalogResult<()> {
        if self.may(Operation::PutObject, &format!("{}/", name.namespace.folder())).await? {
            return Ok(());
        }
        match self.catalog().await?.entry(name) {
            Some(entry) => self.check_table(Operation::PutObject, &entry.folder).await,
            None => self.check_may_know(&name.namespace).await,
        }
    }

    /// Fails unless the caller may see the names in `namespace`.
    pub(super) async fn check_may_know(&self, namespace: &Namespace) -> CatalogResult<()> {
        if self.may_know(Some(namespace)).await? {
            Ok(())
        } else {
            self.check_namespace(Operation::ListObjectsV2, namespace).await
        }
    }

    /// Passes on the result of a catalog lookup of `name`. As in S3, only a caller who may see the names in
    /// the namespace learns that the name does not exist. Other callers are denied access.
    pub(super) async fn reveal<T>(&self, name: &Name, found: buckets_iceberg::Result<T>) -> CatalogResult<T> {
        if found.as_ref().is_err_and(|error| error.status() == 404) {
            self.check_may_know(&name.namespace).await?;
        }
        Ok(found?)
    }

    /// Returns the entry of a table or view, after checking that the caller may load it.
    pub(super) async fn readable(&self, kind: Kind, name: &Name) -> CatalogResult<Entry> {
        let catalog = self.catalog().await?;
        let entry = self.reveal(name, catalog.require(kind, name)).await?;
        self.check(Operation::GetObject, &entry.file).await.map_err(|error| self.of_file(error, entry))?;
        Ok(entry.clone())
    }

    /// Reads a metadata file as the caller.
    pub(super) async fn read(&self, key: &str, purpose: Purpose) -> S3Result<File> {
        let open = async || self.as_caller().open(&self.bucket.name, key).await;
        let file = Box::pin(files::read(self.call, purpose, open)).await?;
        self.call.audit_read(&self.bucket.name, key, None);
        Ok(file)
    }

    /// Reads the metadata file of an entry, and verifies it against the hash in the entry.
    pub(super) async fn read_metadata(
        &self,
        name: &Name,
        entry: &Entry,
        purpose: Purpose,
    ) -> CatalogResult<File> {
        let error = match self.read(&entry.file, purpose).await {
            Ok(file) if entry.matches_unpacked(&file.content) => return Ok(file),
            Ok(_) => Code::NoSuchKey.into(),
            Err(error) => error,
        };
        if is_damage(&error) {
            // A later commit or a purge may have deleted the file. To detect this, a no-op change is tried on
            // a copy of the current catalog. The change fails as stale if the entry has changed, and the file
            // is then not reported as damaged.
            let unchanged = Replacement::new(name.clone(), Some(entry.clone()), Some(entry.clone()));
            Catalog::clone(&*self.catalog().await?).apply(&Change::Replace(vec![unchanged]))?;
        }
        Err(self.of_file(error, entry))
    }

    fn of_file(&self, error: S3Error, entry: &Entry) -> CatalogError {
        if is_damage(&error) {
            CatalogError::of_read(warehouse::damaged_file(&self.bucket.name, &entry.file))
        } else {
            error.into()
        }
    }
}

async fn check(as_caller: AsCaller<'_>, bucket: &str, operation: Operation, key: &str) -> S3Result<()> {
    let request = match operation {
        Operation::ListObjectsV2 => InnerRequest::list(bucket, key, false),
        _ => InnerRequest::new(operation, Resource::Object { bucket, key }),
    };
    as_caller.request(request, async |_| Ok(())).await
}
