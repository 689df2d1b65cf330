//! Requests that write a metadata file: the creation of a table or a view, and commits.

use crate::catalog::Catalog;
use crate::entry::Entry;
use crate::error::{Result, invalid, unmet};
use crate::file::sha256;
use crate::json::{Object, to_text};
use crate::limits::{
    EXPIRED_MAX, KEY_BYTES_MAX, METADATA_BYTES_MAX, REQUEST_BYTES_MAX, TRANSACTION_TABLES_MAX, UPDATES_MAX,
};
use crate::location;
use crate::memory::MemoryCount;
use crate::metadata::{self, Finished, Metadata};
use crate::name::{Kind, Name, Namespace};
use crate::table::{DEFAULT_FORMAT_VERSION, Table};
use crate::view::View;
use std::collections::BTreeSet;
use uuid::Uuid;

/// A request that creates or updates one table or view.
#[derive(Debug)]
pub struct Commit {
    kind: Kind,
    name: Name,
    work: Work,
    /// The request as JSON text, which takes less memory than the parsed form while the commit waits.
    request: String,
    memory_bytes: u64,
    /// The location that a `CreateTableRequest` specifies.
    location: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    /// A `CreateTableRequest` or a `CreateViewRequest`.
    Create,
    Stage,
    /// A commit with `assert-create`, which follows a staged creation.
    CreateByUpdates,
    Update,
}

/// The external inputs of a commit: the bucket, the current time and a random UUID.
#[derive(Clone, Debug)]
pub struct Context {
    bucket: String,
    unix_ms: i64,
    uuid: Uuid,
}

impl Context {
    /// Creates a context for the warehouse in `bucket`. Every attempt of every commit needs fresh `random`
    /// bytes.
    pub fn new(bucket: &str, unix_ms: u64, random: [u8; 16]) -> Context {
        Context {
            bucket: bucket.to_owned(),
            unix_ms: i64::try_from(unix_ms).unwrap_or(i64::MAX),
            uuid: uuid::Builder::from_random_bytes(random).into_uuid(),
        }
    }
}

/// The metadata file that a commit makes.
#[derive(Debug)]
pub struct NewFile {
    /// The catalog entry that points to the new file.
    pub entry: Entry,
    /// The JSON content of the new file.
    pub bytes: Vec<u8>,
    /// The keys of earlier metadata files in the table's folder that should be deleted after the commit,
    /// according to the table's properties.
    pub expired: Vec<String>,
}

impl Commit {
    /// Parses a `CreateTableRequest` or a `CreateViewRequest`.
    pub fn parse_creation(kind: Kind, namespace: Namespace, body: &[u8]) -> Result<Commit> {
        let request = Object::parse_untrusted(body, REQUEST_BYTES_MAX)?;
        let name = Name::new(namespace, request.require("name")?)?;
        let is_staged = kind == Kind::Table && request.get_or_default("stage-create")?;
        let work = if is_staged { Work::Stage } else { Work::Create };
        let location = if kind == Kind::Table { request.get("location")? } else { None };
        Ok(Commit { location, ..Commit::new(kind, name, work, &request) })
    }

    fn new(kind: Kind, name: Name, work: Work, request: &Object) -> Commit {
        let request = to_text(request);
        let memory_bytes = MemoryCount::of(request.as_bytes()).bytes_for_request();
        Commit { kind, name, work, request, memory_bytes, location: None }
    }

    /// Parses a `CommitTableRequest` or a `CommitViewRequest`.
    pub fn parse(kind: Kind, name: Name, body: &[u8]) -> Result<Commit> {
        Commit::of_request(kind, name, &Object::parse_untrusted(body, REQUEST_BYTES_MAX)?)
    }

    /// Parses a `CommitTransactionRequest`.
    pub fn parse_transaction(body: &[u8]) -> Result<Vec<Commit>> {
        let requests: Vec<Object> =
            Object::parse_untrusted(body, REQUEST_BYTES_MAX)?.require("table-changes")?;
        if requests.len() > TRANSACTION_TABLES_MAX {
            return Err(invalid(format!(
                "A transaction can change at most {TRANSACTION_TABLES_MAX} tables."
            )));
        }
        let mut names = BTreeSet::new();
        let commit = |request: &Object| {
            let name = Name::of_identifier(&request.require("identifier")?)?;
            if !names.insert(name.clone()) {
                return Err(invalid(format!("The transaction names {name} twice.")));
            }
            Commit::of_request(Kind::Table, name, request)
        };
        requests.iter().map(commit).collect()
    }

    fn of_request(kind: Kind, name: Name, request: &Object) -> Result<Commit> {
        let requirements: Vec<Object> = request.get_or_default("requirements")?;
        let updates: Vec<Object> = request.require("updates")?;
        if updates.len().max(requirements.len()) > UPDATES_MAX {
            return Err(invalid(format!(
                "A commit can have at most {UPDATES_MAX} updates and requirements."
            )));
        }
        let kinds = requirements.iter().map(|one| one.require("type")).collect::<Result<Vec<String>>>()?;
        let work = match kinds.iter().filter(|kind| *kind == "assert-create").count() {
            0 => Work::Update,
            all if all == kinds.len() && kind == Kind::Table => Work::CreateByUpdates,
            _ => return Err(invalid("assert-create is for tables, and allows no other requirement.")),
        };
        Ok(Commit::new(kind, name, work, request))
    }

    /// Returns the name of the table or view.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Returns the length of the request's JSON in bytes.
    pub fn request_bytes(&self) -> usize {
        self.request.len()
    }

    /// Returns the maximum memory that [`Commit::apply`] needs for the request, excluding the memory for the
    /// metadata file.
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// The folder that the client has chosen in a `CreateTableRequest`, if that folder is valid in this bucket.
    pub fn requested_folder(&self, bucket: &str) -> Option<&str> {
        location::folder(bucket, self.location.as_ref()?).ok()
    }

    /// Whether this is a staged creation: the client only requests the metadata of a new table, and commits
    /// the table later.
    pub fn is_staged(&self) -> bool {
        self.work == Work::Stage
    }

    /// Whether the commit creates a table that was staged earlier. In that case the client specifies the
    /// table's UUID.
    pub fn completes_staged(&self) -> bool {
        self.work == Work::CreateByUpdates
    }

    /// Returns the catalog entry that the commit changes, or `None` if the commit creates a new entry.
    pub fn base<'a>(&self, catalog: &'a Catalog) -> Result<Option<&'a Entry>> {
        match self.work {
            Work::Update => catalog.require(self.kind, &self.name).map(Some),
            Work::CreateByUpdates if catalog.require(self.kind, &self.name).is_ok() => {
                Err(unmet("table already exists"))
            }
            _ => catalog.check_vacant(self.kind, &self.name).map(|()| None),
        }
    }

    /// Checks the requirements and applies the updates. `base` is the entry from [`Commit::base`] together
    /// with the content of its metadata file. Returns `None` if the commit is for an existing table or view
    /// and contains no updates.
    pub fn apply(&self, base: Option<(&Entry, &[u8])>, context: &Context) -> Result<Option<NewFile>> {
        let request = Object::parse(self.request.as_bytes())?;
        let updates: Vec<Object> = match self.work {
            Work::Create | Work::Stage => Vec::new(),
            Work::CreateByUpdates | Work::Update => request.require("updates")?,
        };
        let mut metadata: Box<dyn Metadata> = match (self.work, base) {
            (Work::Create | Work::Stage, None) => self.create(&request)?,
            (Work::CreateByUpdates, None) => Box::new(Table::empty(first_format(&updates)?)?),
            (Work::Update, Some((_, bytes))) => {
                let requirements: Vec<Object> = request.get_or_default("requirements")?;
                let mut metadata: Box<dyn Metadata> = match self.kind {
                    Kind::Table => Box::new(Table::read(Object::parse(bytes)?)?),
                    Kind::View => Box::new(View::read(Object::parse(bytes)?)?),
                };
                requirements.iter().try_for_each(|one| metadata::require(&mut *metadata, one))?;
                if updates.is_empty() {
                    return Ok(None);
                }
                metadata
            }
            _ => {
                return Err(invalid(format!(
                    "The commit does not apply to the current state of {}.",
                    self.name
                )));
            }
        };
        updates.iter().try_for_each(|update| metadata::update(&mut *metadata, update, context.unix_ms))?;
        self.write(metadata, base.map(|(entry, _)| entry), context).map(Some)
    }

    fn create(&self, request: &Object) -> Result<Box<dyn Metadata>> {
        let mut metadata: Box<dyn Metadata> = match self.kind {
            Kind::Table => Box::new(Table::create(request)?),
            Kind::View => Box::new(View::create(request)?),
        };
        metadata.common().location =
            request.get_or_default::<String>("location")?.trim_end_matches('/').to_owned();
        Ok(metadata)
    }

    fn write(
        &self,
        mut metadata: Box<dyn Metadata>,
        base: Option<&Entry>,
        context: &Context,
    ) -> Result<NewFile> {
        let bucket = &context.bucket;
        let common = metadata.common();
        let uuid = *common.uuid.get_or_insert(context.uuid);
        if common.location.is_empty() && base.is_none() {
            common.location = location::url(bucket, &self.name.new_folder(uuid));
        }
        let folder = location::folder(bucket, &common.location)?.to_owned();
        // Permissions, credentials and purges all apply to the table's folder, so `write.metadata.path` is
        // honoured only if it lies inside that folder.
        let wanted =
            common.properties.get("write.metadata.path").and_then(|path| location::folder(bucket, path).ok());
        let inside = wanted.filter(|wanted| location::below(&folder, wanted).is_some());
        let files = inside.map_or_else(|| format!("{folder}/metadata"), str::to_owned);
        let previous = base.map(|entry| location::url(bucket, &entry.file));
        let Finished { file, expired } = metadata.finish(previous.as_deref(), context.unix_ms)?;
        let bytes = to_text(&file).into_bytes();
        if bytes.len() > METADATA_BYTES_MAX {
            return Err(invalid(format!(
                "The metadata of {} would be larger than {} MiB. Expire some of its snapshots.",
                self.name,
                METADATA_BYTES_MAX >> 20
            )));
        }
        let number = base.map_or(0, |entry| file_number(&entry.file).saturating_add(1));
        let key = format!("{files}/{number:05}-{}.metadata.json", context.uuid);
        // The metadata log of a registered file can name any object, so only metadata files inside the
        // table's folder may be deleted.
        let is_own = |key: &&str| location::below(&folder, key).is_some() && key.ends_with(".metadata.json");
        let expired = expired.iter().filter_map(|url| location::key(bucket, url).ok()).filter(is_own);
        let expired =
            expired.filter(|key| key.len() <= KEY_BYTES_MAX).take(EXPIRED_MAX).map(str::to_owned).collect();
        Ok(NewFile { entry: Entry::new(self.kind, &folder, Some(uuid), key, sha256(&bytes)), bytes, expired })
    }
}

/// Returns the initial format version of the table that `updates` create: the version of the first
/// `upgrade-format-version` update, which may be lower than the default, or else the default.
fn first_format(updates: &[Object]) -> Result<u8> {
    for update in updates {
        if update.require::<String>("action")? == "upgrade-format-version" {
            return update.require("format-version");
        }
    }
    Ok(DEFAULT_FORMAT_VERSION)
}

/// Returns the number with which the name of a metadata file begins, or 0 if there is none. The number only
/// helps people to find the newest file.
fn file_number(key: &str) -> u32 {
    let name = key.rsplit('/').next().unwrap_or_default();
    name.split('-').next().and_then(|number| number.parse().ok()).unwrap_or(0)
}
