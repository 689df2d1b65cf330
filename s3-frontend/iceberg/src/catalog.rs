//! All names in a warehouse, and their stored representation.
//!
//! What must hold: the namespace of every entry exists, and so does the parent of every nested namespace.

use crate::change::{Change, Replacement};
use crate::entry::Entry;
use crate::error::{Cause, Result, invalid};
use crate::json::to_text;
use crate::limits::{NAMESPACE_BYTES_MAX, PATHS_MAX};
use crate::location::{self, below};
use crate::name::{Kind, Name, Namespace, Properties};
use crate::room::{Author, may_grow, may_grow_entry};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Not;
use std::sync::Arc;

const FORMAT: u32 = 1;
/// The memory overhead of a string in addition to its bytes: its allocation, and its slot in a collection
/// that may be half empty.
const STRING_BYTES: usize = 64;
/// The memory overhead of a namespace or an entry in addition to its strings. This includes the B-tree node
/// for the properties of a namespace.
const ITEM_BYTES: usize = 640;

/// The namespaces, tables and views of a warehouse. Clones share these items instead of copying them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    counter: u64,
    namespaces: BTreeMap<Arc<Namespace>, Arc<Properties>>,
    entries: BTreeMap<Arc<Name>, Arc<Entry>>,
    /// For each namespace, the id (a short hash) of the user whose share of the catalog's space the namespace
    /// counts against. A namespace that is missing from this map is charged to nobody.
    namespace_shares: BTreeMap<Arc<Namespace>, Arc<str>>,
    /// For each entry, the id (a short hash) of the user whose share of the catalog's space the entry counts
    /// against. An entry that is missing from this map is charged to nobody.
    entry_shares: BTreeMap<Arc<Name>, Arc<str>>,
}

#[derive(Deserialize, Serialize)]
struct Stored<'a> {
    format: u32,
    counter: u64,
    namespaces: Vec<StoredNamespace<'a>>,
}

#[derive(Deserialize, Serialize)]
struct StoredNamespace<'a> {
    name: Cow<'a, [String]>,
    properties: Cow<'a, Properties>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    share: Option<Cow<'a, str>>,
    entries: BTreeMap<Cow<'a, str>, StoredEntry<'a>>,
}

#[derive(Deserialize, Serialize)]
struct StoredEntry<'a> {
    #[serde(default, skip_serializing_if = "Not::not")]
    view: bool,
    #[serde(default, skip_serializing_if = "Not::not")]
    chosen: bool,
    folder: Cow<'a, str>,
    /// The key of the metadata file, relative to `folder`. A file outside the folder is stored as a slash
    /// followed by the complete key.
    file: Cow<'a, str>,
    sha256: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    paths: Option<Cow<'a, [String]>>,
    #[serde(default, skip_serializing_if = "Not::not")]
    empty: bool,
    #[serde(default, skip_serializing_if = "Not::not")]
    elsewhere: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    share: Option<Cow<'a, str>>,
}

impl StoredEntry<'_> {
    fn from_entry<'a>(entry: &'a Entry, share: Option<&'a Arc<str>>) -> StoredEntry<'a> {
        StoredEntry {
            view: entry.kind == Kind::View,
            chosen: entry.is_chosen,
            folder: Cow::from(&entry.folder),
            file: below(&entry.folder, &entry.file)
                .map_or_else(|| format!("/{}", entry.file).into(), Cow::from),
            sha256: Cow::from(&entry.sha256),
            paths: entry.other_paths.as_deref().map(Cow::from),
            empty: entry.was_empty,
            elsewhere: entry.writes_elsewhere,
            share: share.map(|share| Cow::from(&**share)),
        }
    }

    fn into_entry(self) -> Result<Entry> {
        // Validate the folder, because folders are inserted into access policies, and a restore reads a copy
        // of the catalog that a user may have forged.
        let folder = location::folder("", &location::url("", &self.folder))?.to_owned();
        let is_valid = |path: &String| location::path("", &location::url("", path)) == Some(path);
        let paths = self.paths.as_deref().unwrap_or_default();
        if paths.len() > PATHS_MAX || !paths.iter().all(is_valid) {
            return Err(invalid(format!(
                "The table in {folder} has too many paths, or a path that is not valid."
            )));
        }
        Ok(Entry {
            kind: if self.view { Kind::View } else { Kind::Table },
            file: self
                .file
                .strip_prefix('/')
                .map_or_else(|| format!("{folder}/{}", self.file), str::to_owned),
            folder,
            sha256: self.sha256.into_owned(),
            is_chosen: self.chosen,
            other_paths: self.paths.map(Cow::into_owned),
            was_empty: self.empty,
            writes_elsewhere: self.elsewhere,
        })
    }
}

impl Catalog {
    /// Parses a catalog from the JSON that [`Catalog::to_bytes`] produces.
    pub fn parse(bytes: &[u8]) -> Result<Catalog> {
        let stored: Stored<'_> =
            serde_json::from_slice(bytes).map_err(|error| invalid(format!("Malformed catalog: {error}")))?;
        if stored.format != FORMAT {
            return Err(invalid(format!("The catalog has the unknown format {}.", stored.format)));
        }
        let mut catalog = Catalog { counter: stored.counter, ..Catalog::default() };
        for StoredNamespace { name, properties, share, entries } in stored.namespaces {
            let namespace = Namespace::new(name.into_owned())?;
            // Require the parent to exist. Otherwise a few bytes in a forged copy of the catalog could
            // implicitly create a hundred ancestor namespaces.
            if let Some(parent) = namespace.parent() {
                catalog.properties(&parent)?;
            }
            catalog.create_namespace(&namespace, &properties)?;
            for (name, mut entry) in entries {
                let name = Arc::new(Name::new(namespace.clone(), name.into_owned())?);
                catalog.entry_shares.extend(entry.share.take().map(|share| (name.clone(), share.into())));
                catalog.entries.insert(name, Arc::new(entry.into_entry()?));
            }
            catalog.namespace_shares.extend(share.map(|share| (Arc::new(namespace), share.into())));
        }
        Ok(catalog)
    }

    /// The catalog as JSON.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut entries = self.entries().peekable();
        let namespaces = self.namespaces().map(|(namespace, properties)| StoredNamespace {
            entries: std::iter::from_fn(|| entries.next_if(|(name, _)| name.namespace == *namespace))
                .map(|(name, entry)| {
                    (Cow::from(&name.name), StoredEntry::from_entry(entry, self.entry_shares.get(name)))
                })
                .collect(),
            ..self.stored_namespace(namespace, properties)
        });
        to_text(&Stored { format: FORMAT, counter: self.counter, namespaces: namespaces.collect() })
            .into_bytes()
    }

    /// Returns the stored form of a namespace, without its entries.
    fn stored_namespace<'a>(
        &'a self,
        namespace: &'a Namespace,
        properties: &'a Properties,
    ) -> StoredNamespace<'a> {
        StoredNamespace {
            name: namespace.levels().into(),
            properties: Cow::Borrowed(properties),
            share: self.namespace_shares.get(namespace).map(|share| Cow::from(&**share)),
            entries: BTreeMap::new(),
        }
    }

    /// Returns an estimate of the memory that the catalog takes, in bytes.
    pub fn memory_bytes(&self) -> usize {
        fn item_bytes<'a>(strings: impl Iterator<Item = &'a String>) -> usize {
            ITEM_BYTES + strings.map(|string| STRING_BYTES + string.len()).sum::<usize>()
        }
        let namespaces = self.namespaces().map(|(namespace, properties)| {
            item_bytes(namespace.levels().iter().chain(properties.keys()).chain(properties.values()))
        });
        let entries = self.entries().map(|(name, entry)| {
            let strings = [&name.name, &entry.folder, &entry.file, &entry.sha256];
            item_bytes(
                name.namespace.levels().iter().chain(strings).chain(entry.other_paths.iter().flatten()),
            )
        });
        namespaces.chain(entries).sum()
    }

    /// Returns the state counter, which is increased when a changed catalog is stored. It distinguishes the
    /// states of a catalog even if they contain the same names.
    pub fn counter(&self) -> u64 {
        self.counter
    }

    /// Sets the state counter. The code that stores the catalog is responsible for increasing it.
    pub fn set_counter(&mut self, counter: u64) {
        self.counter = counter;
    }

    /// Whether the catalog has no namespaces.
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// All namespaces, in the order of their names.
    pub fn namespaces(&self) -> impl Iterator<Item = (&Namespace, &Properties)> {
        self.namespaces.iter().map(|(namespace, properties)| (&**namespace, &**properties))
    }

    /// Whether `folder` is, or contains, a folder in which the new tables of a namespace are placed.
    ///
    /// The catalog places tables in the folder that is named after the namespace. Clients such as Trino place them in the folder that the
    /// namespace's property `location` names.
    pub fn has_namespace_in(&self, bucket: &str, folder: &str) -> bool {
        self.namespaces().any(|(namespace, properties)| {
            let given_folder = properties.get("location").and_then(|url| location::path(bucket, url));
            location::contains(folder, &namespace.folder())
                || given_folder.is_some_and(|given_folder| location::contains(folder, given_folder))
        })
    }

    /// All tables and views, in the order of their names.
    pub fn entries(&self) -> impl Iterator<Item = (&Name, &Entry)> {
        self.entries.iter().map(|(name, entry)| (&**name, &**entry))
    }

    /// The table or view with this name.
    pub fn entry(&self, name: &Name) -> Option<&Entry> {
        self.entries.get(name).map(|entry| &**entry)
    }

    /// Returns the properties of a namespace, or an error if the namespace does not exist.
    pub fn properties(&self, namespace: &Namespace) -> Result<&Properties> {
        let properties = self.namespaces.get(namespace).map(|properties| &**properties);
        properties
            .ok_or_else(|| Cause::NoSuchNamespace.with(format!("Namespace does not exist: {namespace}")))
    }

    /// Returns the entry of a table or a view, or an error if there is no entry with this name and kind.
    pub fn require(&self, kind: Kind, name: &Name) -> Result<&Entry> {
        self.entry(name).filter(|entry| entry.kind == kind).ok_or_else(|| {
            let cause = if kind == Kind::View { Cause::NoSuchView } else { Cause::NoSuchTable };
            cause.with(format!("{} does not exist: {name}", kind.title()))
        })
    }

    /// Checks that a new table or view can get this name.
    pub fn check_vacant(&self, kind: Kind, name: &Name) -> Result<()> {
        self.properties(&name.namespace)?;
        let Some(entry) = self.entry(name) else { return Ok(()) };
        let other = if entry.kind == kind { "" } else { " with same name" };
        Err(Cause::AlreadyExists.with(format!("{}{other} already exists: {name}", entry.kind.title())))
    }

    /// Returns the change that renames a table or a view.
    pub fn rename(&self, kind: Kind, from: &Name, to: &Name) -> Result<Change> {
        let entry = self.require(kind, from)?;
        self.properties(&to.namespace)?;
        if let Some(other) = self.entry(to) {
            let message = format!("Cannot rename {from} to {to}. {} already exists", other.kind.title());
            return Err(Cause::AlreadyExists.with(message));
        }
        Ok(Change::Replace(vec![
            Replacement::new(from.clone(), Some(entry.clone()), None),
            Replacement::new(to.clone(), None, Some(entry.clone())),
        ]))
    }

    /// Returns a table or view, other than `except`, that may have files in `folder`.
    pub fn other_user_of(&self, folder: &str, except: &Name) -> Option<&Name> {
        self.users_of(folder).find(|name| *name != except)
    }

    /// The tables and views that may have files in this folder.
    pub fn users_of<'a>(&'a self, folder: &str) -> impl Iterator<Item = &'a Name> {
        self.entries().filter(move |(_, entry)| entry.uses(folder)).map(|(name, _)| name)
    }

    /// Returns the change that drops a table whose whole folder is deleted afterwards. Fails if the table
    /// does not own its folder, or if another table or view uses the folder.
    pub fn purge(&self, name: &Name) -> Result<Change> {
        let entry = self.require(Kind::Table, name)?;
        self.check_purge(name, entry)?;
        Ok(Change::Purge(name.clone(), entry.clone()))
    }

    fn check_purge(&self, name: &Name, entry: &Entry) -> Result<()> {
        let refusal = match self.other_user_of(&entry.folder, name) {
            Some(other) => format!("{other} uses its folder, too"),
            None if !entry.owns_folder() => {
                "the catalog did not choose its folder, which may have other files".to_owned()
            }
            None => return Ok(()),
        };
        Err(invalid(format!("Cannot purge {name}: {refusal}. Drop it without a purge.")))
    }

    /// Applies a change atomically, with the space limits of an author who may write everywhere in the
    /// bucket.
    pub fn apply(&mut self, change: &Change) -> Result<()> {
        self.apply_as(change, &Author::of_whole_bucket())
    }

    /// Like [`Catalog::apply`], but enforces the space limits of `author`, which are lower if the author may
    /// write to only part of the bucket.
    pub fn apply_as(&mut self, change: &Change, author: &Author) -> Result<()> {
        let mut next = self.clone();
        match change {
            Change::CreateNamespace(namespace, properties) => next.create_namespace(namespace, properties)?,
            Change::DropNamespace(namespace) => next.drop_namespace(namespace)?,
            Change::DropNamespaceWithContents(namespace) => next.drop_with_contents(namespace)?,
            Change::SetProperties { namespace, updates, removals } => {
                let mut properties = next.properties(namespace)?.clone();
                removals.iter().for_each(|key| _ = properties.remove(key));
                properties.extend(updates.clone());
                if to_text(&properties).len() > NAMESPACE_BYTES_MAX {
                    let kib = NAMESPACE_BYTES_MAX >> 10;
                    return Err(invalid(format!(
                        "The properties of a namespace can take at most {kib} KiB."
                    )));
                }
                next.namespaces.insert(Arc::new(namespace.clone()), Arc::new(properties));
            }
            Change::Replace(replacements) => replacements.iter().try_for_each(|one| next.replace(one))?,
            Change::Purge(name, entry) => {
                next.replace(&Replacement::new(name.clone(), Some(entry.clone()), None))?;
                next.check_purge(name, entry)?;
            }
        }
        if may_grow(change) {
            next.charge(change, self, author);
            let bytes = next.to_bytes().len();
            let checked = author.check_room(bytes, next.share_bytes(author));
            if checked.is_err() && bytes > self.to_bytes().len() {
                return checked;
            }
        }
        *self = next;
        Ok(())
    }

    /// Charges `author` for the namespaces and entries that `change` has created, or may have made larger
    /// than they were in `before`.
    fn charge(&mut self, change: &Change, before: &Catalog, author: &Author) {
        fn assign<K: Ord + Clone>(shares: &mut BTreeMap<Arc<K>, Arc<str>>, key: &K, author: &Author) {
            match &author.share {
                Some(share) => shares.insert(Arc::new(key.clone()), share.clone()),
                None => shares.remove(key),
            };
        }
        match change {
            Change::CreateNamespace(namespace, _) => {
                for created in namespace.ancestors().chain([namespace.clone()]) {
                    if !before.namespaces.contains_key(&created) {
                        assign(&mut self.namespace_shares, &created, author);
                    }
                }
            }
            Change::SetProperties { namespace, .. } => {
                let bytes =
                    |catalog: &Catalog| catalog.properties(namespace).map_or(0, |found| to_text(found).len());
                if bytes(self) > bytes(before) {
                    assign(&mut self.namespace_shares, namespace, author);
                }
            }
            Change::Replace(replacements) => {
                for replacement in replacements.iter().filter(|one| may_grow_entry(one)) {
                    assign(&mut self.entry_shares, &replacement.name, author);
                }
            }
            Change::DropNamespace(_) | Change::DropNamespaceWithContents(_) | Change::Purge(..) => {}
        }
    }

    /// Returns the stored size of the namespaces and entries that are charged to `author`.
    fn share_bytes(&self, author: &Author) -> usize {
        let Some(own) = &author.share else { return 0 };
        let namespaces =
            self.namespace_shares.iter().filter(|(_, share)| *share == own).filter_map(|(namespace, _)| {
                Some(to_text(&self.stored_namespace(namespace, self.namespaces.get(namespace)?)).len())
            });
        let entries = self.entry_shares.iter().filter(|(_, share)| *share == own).filter_map(|(name, _)| {
            Some(to_text(&(&name.name, StoredEntry::from_entry(self.entry(name)?, Some(own)))).len())
        });
        namespaces.chain(entries).sum()
    }

    /// Replaces or removes an entry of a catalog that is being restored, without enforcing the limits on
    /// catalog space.
    pub fn correct_entry(&mut self, name: &Name, entry: Option<Entry>) -> Result<()> {
        self.replace(&Replacement::new(name.clone(), self.entry(name).cloned(), entry))
    }

    fn create_namespace(&mut self, namespace: &Namespace, properties: &Properties) -> Result<()> {
        if self.namespaces.contains_key(namespace) {
            return Err(Cause::AlreadyExists.with(format!("Namespace already exists: {namespace}")));
        }
        for ancestor in namespace.ancestors() {
            self.namespaces.entry(Arc::new(ancestor)).or_default();
        }
        self.namespaces.insert(Arc::new(namespace.clone()), Arc::new(properties.clone()));
        Ok(())
    }

    fn drop_namespace(&mut self, namespace: &Namespace) -> Result<()> {
        self.properties(namespace)?;
        self.namespaces.remove(namespace);
        self.namespace_shares.remove(namespace);
        if self.namespaces.keys().any(|other| other.levels().starts_with(namespace.levels()))
            || self.entries.keys().any(|name| name.namespace == *namespace)
        {
            return Err(Cause::NotEmpty.with(format!("Namespace {namespace} is not empty.")));
        }
        Ok(())
    }

    fn drop_with_contents(&mut self, namespace: &Namespace) -> Result<()> {
        self.properties(namespace)?;
        let stays = |other: &Namespace| !other.levels().starts_with(namespace.levels());
        self.namespaces.retain(|other, _| stays(other));
        self.namespace_shares.retain(|other, _| stays(other));
        self.entries.retain(|name, _| stays(&name.namespace));
        self.entry_shares.retain(|name, _| stays(&name.namespace));
        Ok(())
    }

    fn replace(&mut self, Replacement { name, old, new }: &Replacement) -> Result<()> {
        if self.entry(name) != old.as_ref() {
            return Err(Cause::Stale.with(format!("Cannot commit: {name} was changed by another request.")));
        }
        self.properties(&name.namespace)?;
        if let Some(entry) = new {
            if entry.other_paths.as_ref().is_some_and(|paths| paths.len() > PATHS_MAX) {
                return Err(invalid(format!(
                    "{name} cannot have files in more than {PATHS_MAX} other folders."
                )));
            }
            self.entries.insert(Arc::new(name.clone()), Arc::new(entry.clone()));
        } else {
            self.entries.remove(name);
            self.entry_shares.remove(name);
        }
        Ok(())
    }
}
