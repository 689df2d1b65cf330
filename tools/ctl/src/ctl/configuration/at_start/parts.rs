//! Divides a declared item into parts, which a start applies independently of each other.
//!
//! A part is a field of the item, such as `enabled`, or one entry of a collection, such as `groups/apps` or
//! `settings/policy`. So a change of one part leaves alone what an operator has done to the other parts.

use buckets_s3_services::declared_format::{Changes, Form};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The fields that are lists of names.
const LISTS: [&str; 2] = ["groups", "policies"];
/// The fields that are maps.
const MAPS: [&str; 3] = ["inlinePolicies", "settings", "tags"];

#[derive(Clone, Default, PartialEq)]
pub(in crate::ctl::configuration) struct Parts(pub(in crate::ctl::configuration) BTreeMap<String, Value>);

impl Parts {
    pub(in crate::ctl::configuration) fn split(item: &impl Serialize) -> Parts {
        let mut parts = BTreeMap::new();
        let Value::Object(fields) = json!(item) else { unreachable!("each kind of item is a struct") };
        for (field, value) in fields {
            match value {
                Value::Array(names) if LISTS.contains(&field.as_str()) => {
                    let names = names.iter().filter_map(Value::as_str);
                    parts.extend(names.map(|name| (format!("{field}/{name}"), Value::Bool(true))));
                }
                Value::Object(entries) if MAPS.contains(&field.as_str()) => {
                    parts.extend(entries.into_iter().map(|(name, value)| (format!("{field}/{name}"), value)));
                }
                value => drop(parts.insert(field, value)),
            }
        }
        Parts(parts)
    }

    /// Returns the item that has these parts. All other fields of the item have their default values.
    pub(in crate::ctl::configuration) fn join<T: DeserializeOwned>(&self) -> T {
        let mut lists: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        let mut item = Value::Object(Map::new());
        for (part, value) in &self.0 {
            match part.split_once('/') {
                Some((field, name)) if LISTS.contains(&field) => lists.entry(field).or_default().push(name),
                Some((field, name)) => item[field][name] = value.clone(),
                None => item[part] = value.clone(),
            }
        }
        for (field, names) in lists {
            item[field] = json!(names);
        }
        let Ok(item) = serde_json::from_value(item) else {
            unreachable!("each part comes from an item of this kind, and each field has a default")
        };
        item
    }

    /// Gives `part` the form that it has in `wanted`.
    pub(in crate::ctl::configuration) fn adopt(&mut self, part: &str, wanted: &Parts) {
        match wanted.0.get(part) {
            Some(value) => self.0.insert(part.to_owned(), value.clone()),
            None => self.0.remove(part),
        };
    }

    /// Adopts the parts that have a new form in `wanted`.
    pub(super) fn adopt_new(&mut self, changes: Option<&Changes>, wanted: &Parts) {
        for (part, _) in changes.into_iter().flatten().filter(|(_, form)| **form == Form::New) {
            self.adopt(part, wanted);
        }
    }
}

/// What a start does with one part of an item that exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    Keep,
    Apply,
    /// The part is applied only if it is a policy or a membership, and does not allow more.
    ApplyIfNoWider,
}

impl Rule {
    /// `changes` is `None` if the item has no record.
    pub(super) fn new(changes: Option<&Changes>, part: &str) -> Rule {
        match changes.map(|changes| changes.get(part)) {
            Some(None) => Rule::Keep,
            Some(Some(Form::New)) => Rule::Apply,
            Some(Some(Form::Former)) | None => Rule::ApplyIfNoWider,
        }
    }
}
