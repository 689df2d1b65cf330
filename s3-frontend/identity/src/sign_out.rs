//! Ends a session before it expires. Sessions are not stored, so a record marks each ended session until that
//! session has expired.
//!
//! What must hold:
//! - The sessions that an ended session has started end with it.
//! - The number of these records is limited for each account, and for each key or person within the account.
//!   So nobody fills the space for identities, or uses up an account's limit alone.

use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::record::{Record, Records, list_of_account, row};
use crate::session::{Session, SessionOf};
use serde::{Deserialize, Serialize};

/// The first format level at which sessions can be ended.
pub const LEVEL: u16 = 12;

/// The maximum number of records of ended sessions in one account.
const OF_ACCOUNT_MAX: usize = 20_000;
/// The maximum number of records of ended sessions for one access key or person.
const OF_OWNER_MAX: usize = 1000;
/// How long a record is kept after its session has expired, in case the clocks of the nodes differ: one day.
const KEPT_MS: u64 = 86_400_000;
/// The maximum number of outdated records that one sign-out removes.
const REMOVED_MAX: usize = 100;

/// The expiry of an ended session, in Unix milliseconds.
#[derive(Serialize, Deserialize)]
struct EndedSession(u64);

impl Record for EndedSession {
    // Like all records below `sessions/`, these are not copied to backups or other sites, where the sessions
    // are not valid anyway.
    const KIND: &'static str = "sessions/ended";
    const NOUN: &'static str = "Session";
}

/// Returns a hash of the access key, person or role that has started a session.
fn owner_of(session: &Session) -> String {
    let owner = match (&session.parent_key, &session.of) {
        (Some(key), _) => key.clone(),
        (None, SessionOf::Federated { provider, subject, .. }) => format!("{provider}/{subject}"),
        (None, SessionOf::Role { id, .. }) => id.clone(),
        (None, _) => String::new(),
    };
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(owner.as_bytes()))
}

/// Returns the path of the record that would end `session`.
pub(crate) fn path_of(session: &Session) -> String {
    format!("{}/{}/{}", session.account, owner_of(session), session.access_key)
}

pub(crate) fn has_ended(records: &Records, path: &str) -> bool {
    records.contains_key(&row::<EndedSession>(path))
}

impl Edit<'_> {
    /// Ends a session, and removes the account's records of sessions that have expired since they ended.
    pub fn end_session(&mut self, session: &Session) -> Result<(), IdentityError> {
        if session.origin.is_some() {
            let message = "Another session has started this session. Sign out of the first session.";
            return Err(Problem::InvalidInput.because(message));
        }
        let Session { account, expires_unix_ms, .. } = session;
        let owner = owner_of(session);
        let (outdated, kept): (Vec<_>, Vec<_>) = list_of_account(self.records(), account)
            .partition(|(_, EndedSession(expired))| expired.saturating_add(KEPT_MS) < self.now_unix_ms);
        let of_owner = kept.iter().filter(|(name, _)| name.starts_with(&owner)).count();
        if kept.len() >= OF_ACCOUNT_MAX || of_owner >= OF_OWNER_MAX {
            return Err(Problem::LimitExceeded.because(
                "Too many sessions have signed out recently. To end this session, change your password, or \
                 ask an administrator to revoke your access.",
            ));
        }
        for (name, _) in outdated.into_iter().take(REMOVED_MAX) {
            self.remove::<EndedSession>(&format!("{account}/{name}"));
        }
        self.set(&path_of(session), &EndedSession(*expires_unix_ms));
        Ok(())
    }
}
