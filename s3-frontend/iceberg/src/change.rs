//! Changes to a catalog, and the parsing of requests that change only the catalog and write no metadata file.

use crate::entry::Entry;
use crate::error::{Cause, Result};
use crate::json::Object;
use crate::limits::{NAMESPACE_BYTES_MAX, REQUEST_BYTES_MAX};
use crate::location;
use crate::name::{Kind, Name, Namespace, Properties};

/// One atomic change of a catalog.
#[derive(Clone, Debug)]
pub enum Change {
    /// Creates a namespace and any missing ancestors.
    CreateNamespace(Namespace, Properties),
    /// Removes an empty namespace.
    DropNamespace(Namespace),
    /// Removes a namespace with all namespaces, tables and views inside it.
    DropNamespaceWithContents(Namespace),
    /// Changes the properties of a namespace.
    SetProperties {
        /// The namespace.
        namespace: Namespace,
        /// The new values.
        updates: Properties,
        /// The keys to remove.
        removals: Vec<String>,
    },
    /// Creates, changes and removes entries. A rename removes one and creates another.
    Replace(Vec<Replacement>),
    /// Removes a table whose folder is deleted afterwards. Applies only if the table still has this entry and
    /// nothing else uses the folder.
    Purge(Name, Entry),
}

/// A compare-and-swap of the entry of one name. It applies only if the name still has the expected entry.
#[derive(Clone, Debug)]
pub struct Replacement {
    pub(crate) name: Name,
    pub(crate) old: Option<Entry>,
    pub(crate) new: Option<Entry>,
}

impl Replacement {
    /// Creates a replacement of the entry `old` with `new`. For either one, `None` means that the name has no
    /// entry.
    pub fn new(name: Name, old: Option<Entry>, new: Option<Entry>) -> Replacement {
        Replacement { name, old, new }
    }
}

impl Change {
    /// Parses a `CreateNamespaceRequest`.
    pub fn parse_new_namespace(body: &[u8]) -> Result<(Namespace, Properties)> {
        let request = Object::parse_untrusted(body, NAMESPACE_BYTES_MAX)?;
        Ok((Namespace::new(request.require("namespace")?)?, request.get_or_default("properties")?))
    }

    /// Parses an `UpdateNamespacePropertiesRequest`.
    pub fn parse_properties(namespace: Namespace, body: &[u8]) -> Result<Change> {
        let request = Object::parse_untrusted(body, NAMESPACE_BYTES_MAX)?;
        let updates: Properties = request.get_or_default("updates")?;
        let removals: Vec<String> = request.get_or_default("removals")?;
        if let Some(key) = removals.iter().find(|key| updates.contains_key(*key)) {
            return Err(Cause::Contradictory.with(format!("The property {key} is both set and removed.")));
        }
        Ok(Change::SetProperties { namespace, updates, removals })
    }

    /// Parses a `RenameTableRequest` into the old and the new name.
    pub fn parse_rename(body: &[u8]) -> Result<(Name, Name)> {
        let request = Object::parse_untrusted(body, REQUEST_BYTES_MAX)?;
        let source = Name::of_identifier(&request.require("source")?)?;
        Ok((source, Name::of_identifier(&request.require("destination")?)?))
    }
}

/// A request to register an existing metadata file as a table or a view.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The name of the new table or view.
    pub name: Name,
    /// The key of the file.
    pub file: String,
    /// Whether the request may replace an existing table with the same name.
    pub overwrites: bool,
}

impl Registration {
    /// Parses a `RegisterTableRequest` or a `RegisterViewRequest` for the warehouse in this bucket.
    pub fn parse(kind: Kind, bucket: &str, namespace: Namespace, body: &[u8]) -> Result<Registration> {
        let request = Object::parse_untrusted(body, REQUEST_BYTES_MAX)?;
        Ok(Registration {
            name: Name::new(namespace, request.require("name")?)?,
            file: location::key(bucket, &request.require::<String>("metadata-location")?)?.to_owned(),
            overwrites: kind == Kind::Table && request.get_or_default("overwrite")?,
        })
    }
}
