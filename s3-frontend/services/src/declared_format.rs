//! The admin requests with which a starting node finds out what has changed in its declaration. Only the
//! node's own set-up can send these requests.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const PATH: &str = "/buckets/admin/v1/declared";
/// The maximum number of items in one request.
pub const ITEMS_MAX: usize = 200;

/// A declared account, bucket, identity or access key.
#[derive(Clone, Serialize, Deserialize)]
pub struct Item {
    pub name: String,
    /// A digest of the declared form of each part, keyed by the part's name. Being absent is a form, too.
    pub parts: BTreeMap<String, String>,
}

/// How the declared form of a part differs from the form that was recorded last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
    /// The part has never been declared in this form.
    New,
    /// The part had this form before, as in the old file of a node.
    Former,
}

/// The parts of an item that have changed, keyed by name.
pub type Changes = BTreeMap<String, Form>;

/// The response to [`Request::Compare`]: for each item its changes, or `None` if the item has no record. The
/// whole response is `None` while the format level does not allow records.
pub type Comparison = Option<Vec<Option<Changes>>>;

#[derive(Serialize, Deserialize)]
pub enum Request {
    Compare(Vec<Item>),
    /// Makes the forms of these items the forms that were recorded last.
    Record(Vec<Item>),
    /// Changes an access key in one step, which keeps the key disabled if it is. An empty `policy` removes the
    /// key's policy.
    ChangeKey {
        access_key: String,
        secret_key: Option<String>,
        policy: Option<String>,
    },
}
