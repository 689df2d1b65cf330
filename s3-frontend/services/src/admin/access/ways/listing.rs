//! What the descriptions of all kinds of ways share: the sender's permissions, and the notes of a page.

use super::scope::Scope;
use crate::terminal_text::shell_word;
use buckets_identity::{Caller, CallerError, Records};
use buckets_policy::{Action, Resource};
use buckets_s3_core::protocol::s3::error::S3Result;
use buckets_s3_core::server::call::Call;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The state of one page of the list.
pub(super) struct Listing<'a> {
    pub(super) call: &'a Call<'a>,
    pub(super) scope: &'a Scope,
    pub(super) records: &'a Records,
    pub(super) notes: RefCell<BTreeSet<String>>,
    /// The callers that were loaded. They are kept, so that a policy which several of them have is parsed once.
    pub(super) holders: RefCell<Vec<Rc<Caller>>>,
}

impl Listing<'_> {
    /// Loads the holder of a key or role of `account`. The inner error says why the holder's requests are refused.
    pub(super) fn holder(
        &self,
        account: &str,
        load: impl FnOnce() -> Result<Caller, CallerError>,
    ) -> S3Result<Result<Rc<Caller>, CallerError>> {
        let holder = self.call.access.callers.within_limit(account, load)?.map(Rc::new);
        self.holders.borrow_mut().extend(holder.iter().cloned());
        Ok(holder)
    }

    /// Whether the sender's own policies allow an admin action in the sender's account.
    pub(super) fn may(&self, action: Action) -> bool {
        self.call.decide_by_identity(action, Resource::Account).is_allowed()
    }

    /// Whether the sender may perform an admin action that concerns the whole deployment.
    pub(super) fn may_in_deployment(&self, action: Action) -> bool {
        self.may(action) && self.call.check_deployment_admin().is_ok()
    }

    /// Notes that some `nouns` are left out, because the sender lacks `action`.
    pub(super) fn leave_out<T>(&self, nouns: &str, action: Action) -> S3Result<Option<T>> {
        self.note(format!("Some {nouns} are left out, because you are not allowed {action}."));
        Ok(None)
    }

    pub(super) fn note(&self, note: String) {
        self.notes.borrow_mut().insert(note);
    }
}

/// Returns a shell command: `start`, followed by the name of what the command ends.
pub(super) fn command(start: &str, name: &str) -> String {
    let separator = if name.starts_with('-') { " -- " } else { " " };
    format!("{start}{separator}{}", shell_word(name))
}
