//! The admin requests with which a starting node finds out what has changed in its declaration. Only the
//! node's own set-up can send these requests.
//!
//! A start for which [`Request::Compare`] finds changes sends [`Request::Claim`] and [`Request::Begin`],
//! applies the changes, and sends [`Request::Record`]. If a start with another declaration takes the claim in
//! the meantime, the first start is refused, and begins again. So the start that records last has applied its
//! declaration after all changes of the other starts.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const PATH: &str = "/buckets/admin/v1/declared";
/// The maximum number of items in one request.
pub const ITEMS_MAX: usize = 200;
/// The name of the part that is the secret of an access key.
pub const SECRET_KEY: &str = "secretKey";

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
    /// The part had this form before, as in the old file of a node. The form that was recorded last is a former
    /// form, too, if another start has begun to change the part.
    Former,
}

/// The parts of an item that have changed, keyed by name.
pub type Changes = BTreeMap<String, Form>;

/// The response to [`Request::Compare`] and [`Request::Begin`]: for each item its changes, or `None` if the
/// item has no record. The whole response is `None` while the format level does not allow records.
pub type Comparison = Option<Vec<Option<Changes>>>;

#[derive(Serialize, Deserialize)]
pub enum Request {
    Compare(Vec<Item>),
    /// Takes the claim for the declaration with this digest. Starts with the same declaration share the claim.
    Claim(String),
    /// Like `Compare`, but also notes that the changed parts are about to be applied. Fails with
    /// `OperationAborted` if another declaration has the claim.
    Begin {
        claim: String,
        items: Vec<Item>,
    },
    /// Fails with `OperationAborted` unless this declaration still has the claim.
    CheckClaim(String),
    /// Makes the forms of these items the forms that were recorded last. Fails with `OperationAborted` if
    /// another declaration has the claim.
    Record {
        claim: String,
        items: Vec<Item>,
    },
    /// Changes the access key that `item` declares in one step, which keeps the key disabled if it is.
    /// `secret_key` is stored only if its form is still new, and is recorded in the same step. An empty
    /// `policy` removes the key's policy. `claim` is `None` while the format level does not allow records, and
    /// is otherwise checked in the same step.
    ChangeKey {
        claim: Option<String>,
        item: Item,
        access_key: String,
        secret_key: Option<String>,
        policy: Option<String>,
    },
}
