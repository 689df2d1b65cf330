//! All names of a warehouse, and the bytes in which they are stored.
//!
//! What must hold: the namespace of every entry exists, and so does every namespace around another one.

use crate::change::{Change, Replacement};
use crate::entry::Entry;
use crate::error::{Cause, Result, invalid};
use crate::json::to_text;
use crate::limits::{CATALOG_BYTES_MAX, NAMESPACE_BYTES_MAX};
use crate::location::below;
use crate::name::{Kind, Name, Namespace, Properties};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Not;
use std::sync::Arc;

const FORMAT: u32 = 1;

/// The namespaces, tables and views of a warehouse. A clone shares them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    counter: u64,
    namespaces: BTreeMap<Arc<Namespace>, Arc<Properties>>,
    entries: BTreeMap<Arc<Name>, Arc<Entry>>,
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
    entries: BTreeMap<Cow<'a, str>, StoredEntry<'a>>,
}

#[derive(Deserialize, Serialize)]
struct StoredEntry<'a> {
    #[serde(default, skip_serializing_if = "Not::not")]
    view: bool,
    #[serde(default, skip_serializing_if = "Not::not")]
    chosen: bool,
    folder: Cow<'a, str>,
    /// Relative to the folder, or a slash and the whole key.
    file: Cow<'a, str>,
    sha256: Cow<'a, str>,
}

impl StoredEntry<'_> {
    fn of(entry: &Entry) -> StoredEntry<'_> {
        StoredEntry {
            view: entry.kind == Kind::View,
            chosen: entry.is_chosen,
            folder: Cow::from(&entry.folder),
            file: below(&entry.folder, &entry.file)
                .map_or_else(|| format!("/{}", entry.file).into(), Cow::from),
            sha256: Cow::from(&entry.sha256),
        }
    }

    fn into_entry(self) -> Result<Entry> {
        // A restore reads what a user may have written, and folders become parts of policies.
        let folder = crate::location::folder("", &crate::location::url("", &self.folder))?.to_owned();
        Ok(Entry {
            kind: if self.view { Kind::View } else { Kind::Table },
            file: self
                .file
                .strip_prefix('/')
                .map_or_else(|| format!("{folder}/{}", self.file), str::to_owned),
            folder,
            sha256: self.sha256.into_owned(),
            is_chosen: self.chosen,
        })
    }
}

impl Catalog {
    /// Reads what [`Catalog::to_bytes`] has written.
    pub fn parse(bytes: &[u8]) -> Result<Catalog> {
        let stored: Stored<'_> =
            serde_json::from_slice(bytes).map_err(|error| invalid(format!("Malformed catalog: {error}")))?;
        if stored.format != FORMAT {
            return Err(invalid(format!("The catalog has the unknown format {}.", stored.format)));
        }
        let mut catalog = Catalog { counter: stored.counter, ..Catalog::default() };
        for StoredNamespace { name, properties, entries } in stored.namespaces {
            let namespace = Namespace::new(name.into_owned())?;
            catalog.create_namespace(&namespace, &properties)?;
            for (name, entry) in entries {
                let name = Name::new(namespace.clone(), name.into_owned())?;
                catalog.entries.insert(Arc::new(name), Arc::new(entry.into_entry()?));
            }
        }
        Ok(catalog)
    }

    /// The catalog as JSON.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut entries = self.entries().peekable();
        let namespaces = self.namespaces().map(|(namespace, properties)| StoredNamespace {
            name: namespace.levels().into(),
            properties: Cow::Borrowed(properties),
            entries: std::iter::from_fn(|| entries.next_if(|(name, _)| name.namespace == *namespace))
                .map(|(name, entry)| (Cow::from(&name.name), StoredEntry::of(entry)))
                .collect(),
        });
        to_text(&Stored { format: FORMAT, counter: self.counter, namespaces: namespaces.collect() })
            .into_bytes()
    }

    /// Tells the states of a catalog apart, also those with the same names.
    pub fn counter(&self) -> u64 {
        self.counter
    }

    /// Whoever stores the catalog raises its counter.
    pub fn set_counter(&mut self, counter: u64) {
        self.counter = counter;
    }

    /// Whether it has no namespace.
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// All namespaces, in the order of their names.
    pub fn namespaces(&self) -> impl Iterator<Item = (&Namespace, &Properties)> {
        self.namespaces.iter().map(|(namespace, properties)| (&**namespace, &**properties))
    }

    /// All tables and views, in the order of their names.
    pub fn entries(&self) -> impl Iterator<Item = (&Name, &Entry)> {
        self.entries.iter().map(|(name, entry)| (&**name, &**entry))
    }

    /// The table or view with this name.
    pub fn entry(&self, name: &Name) -> Option<&Entry> {
        self.entries.get(name).map(|entry| &**entry)
    }

    /// The properties of a namespace that must exist.
    pub fn properties(&self, namespace: &Namespace) -> Result<&Properties> {
        let properties = self.namespaces.get(namespace).map(|properties| &**properties);
        properties
            .ok_or_else(|| Cause::NoSuchNamespace.with(format!("Namespace does not exist: {namespace}")))
    }

    /// A table or a view that must exist.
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

    /// The change that gives a table or a view another name.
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

    /// Another table or view that may have files in this folder.
    pub fn other_user_of(&self, folder: &str, except: &Name) -> Option<&Name> {
        self.users_of(folder).find(|name| *name != except)
    }

    /// The tables and views that may have files in this folder.
    pub fn users_of<'a>(&'a self, folder: &str) -> impl Iterator<Item = &'a Name> {
        let overlaps = move |entry: &Entry| {
            entry.folder == folder
                || below(folder, &entry.folder).is_some()
                || below(&entry.folder, folder).is_some()
                || below(folder, &entry.file).is_some()
        };
        self.entries().filter(move |(_, entry)| overlaps(entry)).map(|(name, _)| name)
    }

    /// The change that drops a table whose whole folder is deleted afterwards.
    pub fn purge(&self, name: &Name) -> Result<Change> {
        let entry = self.require(Kind::Table, name)?;
        self.check_purge(name, entry)?;
        Ok(Change::Purge(name.clone(), entry.clone()))
    }

    fn check_purge(&self, name: &Name, entry: &Entry) -> Result<()> {
        let refusal = match self.other_user_of(&entry.folder, name) {
            Some(other) => format!("{other} uses its folder, too"),
            None if !entry.is_chosen => {
                "the catalog did not choose its folder, which may have other files".to_owned()
            }
            None => return Ok(()),
        };
        Err(invalid(format!("Cannot purge {name}: {refusal}. Drop it without a purge.")))
    }

    /// Applies all of a change, or nothing of it.
    pub fn apply(&mut self, change: &Change) -> Result<()> {
        let mut next = self.clone();
        match change {
            Change::CreateNamespace(namespace, properties) => next.create_namespace(namespace, properties)?,
            Change::DropNamespace(namespace) => next.drop_namespace(namespace)?,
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
            let bytes = next.to_bytes().len();
            if bytes > CATALOG_BYTES_MAX && bytes > self.to_bytes().len() {
                return Err(invalid(format!(
                    "The catalog is full: its names and properties take {} MiB. Drop tables, or use another bucket.",
                    CATALOG_BYTES_MAX >> 20
                )));
            }
        }
        *self = next;
        Ok(())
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
        if self.namespaces.keys().any(|other| other.levels().starts_with(namespace.levels()))
            || self.entries.keys().any(|name| name.namespace == *namespace)
        {
            return Err(Cause::NotEmpty.with(format!("Namespace {namespace} is not empty.")));
        }
        Ok(())
    }

    fn replace(&mut self, Replacement { name, old, new }: &Replacement) -> Result<()> {
        if self.entry(name) != old.as_ref() {
            return Err(Cause::Stale.with(format!("Cannot commit: {name} was changed by another request.")));
        }
        self.properties(&name.namespace)?;
        match new {
            Some(entry) => self.entries.insert(Arc::new(name.clone()), Arc::new(entry.clone())),
            None => self.entries.remove(name),
        };
        Ok(())
    }
}

/// A full catalog still takes commits that stay in their folders, and drops.
fn may_grow(change: &Change) -> bool {
    match change {
        Change::CreateNamespace(..) | Change::SetProperties { .. } => true,
        Change::DropNamespace(_) | Change::Purge(..) => false,
        Change::Replace(replacements) => replacements.iter().any(|Replacement { old, new, .. }| {
            new.as_ref().is_some_and(|new| {
                old.as_ref().is_none_or(|old| old.folder != new.folder)
                    || below(&new.folder, &new.file).is_none()
            })
        }),
    }
}
