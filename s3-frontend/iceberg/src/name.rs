//! The names of namespaces, tables and views. They are compared byte by byte.

use crate::error::{Result, invalid};
use crate::json::Object;
use crate::limits::{FOLDER_NAME_BYTES_MAX, NAME_BYTES_MAX};
use std::collections::BTreeMap;
use std::fmt;

/// The properties of a namespace, a table or a view.
pub type Properties = BTreeMap<String, String>;

/// Whether a name refers to a table or a view. A table and a view cannot have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A table.
    Table,
    /// A view.
    View,
}

impl Kind {
    /// Returns the capitalized name of the kind, for the start of a message.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Kind::Table => "Table",
            Kind::View => "View",
        }
    }
}

/// The name of a namespace. Nested namespaces sort directly after their parent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Namespace(Vec<String>);

impl Namespace {
    /// Creates a namespace name from its levels, and validates them.
    pub fn new(levels: Vec<String>) -> Result<Namespace> {
        if levels.is_empty() {
            return Err(invalid("A namespace needs at least one level."));
        }
        check_name(&levels.join("."))?;
        levels.iter().try_for_each(|level| check_name(level))?;
        Ok(Namespace(levels))
    }

    /// Returns the levels of the name, outermost first.
    pub fn levels(&self) -> &[String] {
        &self.0
    }

    /// Returns the parent folder for the folders of the namespace's tables, without a trailing slash. No two
    /// namespaces have the same folder.
    pub fn folder(&self) -> String {
        self.0.iter().map(|level| escape(level)).collect::<Vec<_>>().join("/")
    }

    /// Returns the parent namespace, or `None` for a top-level namespace.
    pub(crate) fn parent(&self) -> Option<Namespace> {
        (self.0.len() > 1).then(|| Namespace(self.0[..self.0.len() - 1].to_vec()))
    }

    /// Returns all namespaces that contain this namespace, outermost first.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = Namespace> {
        (1..self.0.len()).map(|levels| Namespace(self.0[..levels].to_vec()))
    }
}

/// The name of a table or a view.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The namespace that contains the table or view.
    pub namespace: Namespace,
    /// The name within the namespace.
    pub name: String,
}

impl Name {
    /// Creates the name of a table or a view, and validates it.
    pub fn new(namespace: Namespace, name: String) -> Result<Name> {
        check_name(&name)?;
        Ok(Name { namespace, name })
    }

    pub(crate) fn of_identifier(identifier: &Object) -> Result<Name> {
        Name::new(Namespace::new(identifier.require("namespace")?)?, identifier.require("name")?)
    }

    /// Returns the folder for a new table or view. `uuid` makes the folder unique.
    pub(crate) fn new_folder(&self, uuid: uuid::Uuid) -> String {
        let name = escape(&self.name);
        let name = &name[..name.floor_char_boundary(FOLDER_NAME_BYTES_MAX)];
        format!("{}/{name}-{}", self.namespace.folder(), uuid.simple())
    }
}

impl fmt::Display for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("."))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.namespace, self.name)
    }
}

/// Validates a name. Control characters are forbidden, because a control character separates the levels of a
/// namespace in URLs.
fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        return Err(invalid(format!(
            "A name must have 1 to {NAME_BYTES_MAX} bytes, and no control characters."
        )));
    }
    Ok(())
}

/// Escapes a name for use in a key, so that it means the same in a URL, a path and a policy. The escape
/// character is `!`, because some clients decode `%` in locations.
fn escape(name: &str) -> String {
    let mut escaped = String::new();
    for (index, character) in name.char_indices() {
        if character.is_alphanumeric() || matches!(character, '-' | '_') || (character == '.' && index > 0) {
            escaped.push(character);
        } else {
            escaped.extend(character.encode_utf8(&mut [0; 4]).bytes().map(|byte| format!("!{byte:02X}")));
        }
    }
    escaped
}
