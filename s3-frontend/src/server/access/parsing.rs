//! Limits the time that a core spends on parsing the policies of each account's callers.
//!
//! What must hold: an account cannot keep a core busy by making it forget and parse long policies again and again. Callers with short
//! policies, and those of other accounts, are never refused because of it.

use crate::s3::error::{Code, S3Result};
use buckets_env::Instant;
use buckets_identity::{CallerError, parse_at_most};
use std::cell::RefCell;
use std::collections::HashMap;
use std::time::Duration;

/// Bytes of each caller's policies that do not count. Other requests can have documents of this length, too.
const FREE_BYTES: usize = 32 << 10;
/// An account may have a megabyte parsed per second.
const MICROS_PER_BYTE: u64 = 1;
/// How far it may be ahead of that rate.
const BURST: Duration = Duration::from_secs(4);

/// For each account that is ahead of the rate on one core: until when.
#[derive(Default)]
pub(super) struct ParsingLimit(RefCell<HashMap<String, Instant>>);

impl ParsingLimit {
    /// The result of `load`, which makes a caller of this account. Fails with `SlowDown` if that needs more than the account may have now.
    pub(super) fn run<T>(
        &self,
        account: &str,
        now: Instant,
        load: impl FnOnce() -> Result<T, CallerError>,
    ) -> S3Result<Result<T, CallerError>> {
        let ahead_until = self.0.borrow().get(account).map_or(now, |until| now.max(*until));
        let bytes_max = if ahead_until.since(now) > BURST { FREE_BYTES } else { usize::MAX };
        let (loaded, bytes) = parse_at_most(bytes_max, load);
        if bytes > FREE_BYTES {
            let cost = Duration::from_micros((bytes - FREE_BYTES) as u64 * MICROS_PER_BYTE);
            let mut accounts = self.0.borrow_mut();
            accounts.retain(|_, until| *until > now);
            accounts.insert(account.to_owned(), ahead_until.after(cost));
        }
        if matches!(loaded, Err(CallerError::Postponed)) {
            let message = "Too many callers of this account with long policies have sent requests lately.";
            return Err(Code::SlowDown.with_message(message));
        }
        Ok(loaded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_identity::{Caller, DEFAULT_ACCOUNT, Records, Session, SessionOf, SessionPolicies};

    #[test]
    fn only_long_policies_of_an_account_that_is_ahead_are_postponed() {
        let (limit, records) = (ParsingLimit::default(), Records::default());
        // A session after so many others, each with a policy of a little more than 1,900 bytes.
        let is_loaded = |account: &str, seconds: u64, inherited: usize| {
            let policy = |number: usize| {
                let id = format!("{number}{}", "x".repeat(1900));
                let text = format!(
                    r#"{{"Statement":{{"Sid":"{id}","Effect":"Allow","Action":"*","Resource":"*"}}}}"#
                );
                SessionPolicies { text: Some(text), ..SessionPolicies::default() }
            };
            let mut session = Session::new(DEFAULT_ACCOUNT, SessionOf::Root {}, policy(0), 0, 900, &|| 1);
            session.inherited = (1..=inherited).map(policy).collect();
            let now = Instant::default().after(Duration::from_secs(seconds));
            limit
                .run(account, now, || Caller::of_session(&records, &session, "root"))
                .map(Result::unwrap)
                .is_ok()
        };
        assert_eq!((0..20).filter(|_| is_loaded("greedy", 0, 250)).count(), 9);
        assert!(is_loaded("greedy", 0, 10));
        assert!(is_loaded("other", 0, 250));
        assert!(is_loaded("greedy", 1, 250));
    }
}
