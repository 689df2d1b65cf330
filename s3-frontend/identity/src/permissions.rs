//! The policies of users, groups and roles.

use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::names::check_iam_name;
use crate::policy::is_builtin;
use crate::record::{Group, Permissions, Policy, Role, User, get_of_account, in_account};
use buckets_policy::{PolicyKind, minio, policy_chars};

/// The maximum number of managed policies that can be attached to a user, group or role. MinIO has no limit,
/// and its users attach one policy for each bucket.
const ATTACHED_MAX: usize = 500;
/// The maximum total number of characters in the inline policies of a user, group or role.
const INLINE_CHARS_MAX: usize = 10_240;
/// The maximum total bytes of the inline policies of a user, group or role, including white space, because
/// policies are stored verbatim.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// A user, group or role that can have policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder<'a> {
    /// The user of this name.
    User(&'a str),
    /// The group of this name.
    Group(&'a str),
    /// The role of this name.
    Role(&'a str),
}

/// Selects one of a policy's usage counters: `attachments` or `boundaries`.
type UseCount = fn(&mut Policy) -> &mut u32;
const ATTACHMENTS: UseCount = |policy| &mut policy.attachments;
const BOUNDARIES: UseCount = |policy| &mut policy.boundaries;

impl Edit<'_> {
    /// Attaches a managed policy to a user, group or role. Does nothing if the policy is already attached.
    pub fn attach_policy(
        &mut self,
        account: &str,
        holder: Holder<'_>,
        policy: &str,
    ) -> Result<(), IdentityError> {
        self.count_use(account, policy, ATTACHMENTS, 0)?;
        let is_new = self.change_permissions(account, holder, |permissions| {
            let is_new = permissions.attached.insert(policy.to_owned());
            if permissions.attached.len() > ATTACHED_MAX {
                let message =
                    format!("A user, group or role can have at most {ATTACHED_MAX} attached policies.");
                return Err(Problem::LimitExceeded.because(message));
            }
            Ok(is_new)
        })?;
        self.count_use(account, policy, ATTACHMENTS, i32::from(is_new))
    }

    /// Detaches a managed policy from a user, group or role.
    pub fn detach_policy(
        &mut self,
        account: &str,
        holder: Holder<'_>,
        policy: &str,
    ) -> Result<(), IdentityError> {
        let had =
            self.change_permissions(account, holder, |permissions| Ok(permissions.attached.remove(policy)))?;
        if had {
            self.count_use(account, policy, ATTACHMENTS, -1)
        } else {
            Err(Problem::NoSuchEntity.because(format!("Policy {policy} is not attached.")))
        }
    }

    /// Adds or replaces a policy that belongs to one user, group or role.
    pub fn put_inline_policy(
        &mut self,
        account: &str,
        holder: Holder<'_>,
        name: &str,
        text: &str,
    ) -> Result<(), IdentityError> {
        check_iam_name("policy", name)?;
        let records = self.records();
        let stored = match holder {
            Holder::User(name) => get_of_account::<User>(records, account, name).map(|user| user.permissions),
            Holder::Group(name) => {
                get_of_account::<Group>(records, account, name).map(|group| group.permissions)
            }
            Holder::Role(name) => get_of_account::<Role>(records, account, name).map(|role| role.permissions),
        };
        let stored = stored.and_then(|mut permissions| permissions.inline.remove(name));
        let text = &*minio::keep_restrictions(text, stored.as_deref(), PolicyKind::Identity);
        self.check_policy(name, text, PolicyKind::Identity, stored.as_deref())?;
        self.change_permissions(account, holder, |permissions| {
            permissions.inline.insert(name.to_owned(), text.to_owned());
            let texts = || permissions.inline.values();
            let chars: usize = texts().map(|text| policy_chars(&minio::original(text, PolicyKind::Identity))).sum();
            let bytes: usize = texts().map(String::len).sum();
            if chars > INLINE_CHARS_MAX || bytes > INLINE_BYTES_MAX {
                let message = format!(
                    "The inline policies of a user, group or role can have at most {INLINE_CHARS_MAX} characters together, \
                     and {INLINE_BYTES_MAX} bytes with white space."
                );
                return Err(Problem::LimitExceeded.because(message));
            }
            Ok(())
        })
    }

    /// Removes an inline policy of a user, group or role.
    pub fn delete_inline_policy(
        &mut self,
        account: &str,
        holder: Holder<'_>,
        name: &str,
    ) -> Result<(), IdentityError> {
        let missing =
            || Problem::NoSuchEntity.because(format!("The policy with name {name} cannot be found."));
        self.change_permissions(account, holder, |permissions| {
            permissions.inline.remove(name).map(drop).ok_or_else(missing)
        })
    }

    /// Limits a user or role to what a managed policy allows; `None` removes the limit.
    pub fn set_boundary(
        &mut self,
        account: &str,
        holder: Holder<'_>,
        policy: Option<&str>,
    ) -> Result<(), IdentityError> {
        if let Some(policy) = policy {
            self.count_use(account, policy, BOUNDARIES, 1)?;
        }
        let replace = |former: &mut Option<String>| Ok(std::mem::replace(former, policy.map(str::to_owned)));
        let former = match holder {
            Holder::User(name) => self.update(account, name, |user: &mut User| replace(&mut user.boundary)),
            Holder::Role(name) => self.update(account, name, |role: &mut Role| replace(&mut role.boundary)),
            Holder::Group(_) => Err(Problem::InvalidInput.because("Groups have no permissions boundary.")),
        };
        match former? {
            Some(former) => self.count_use(account, &former, BOUNDARIES, -1),
            None => Ok(()),
        }
    }

    /// Fails with `DeleteConflict` if `holder` still has policies. IAM makes this check before it removes a
    /// user, group or role.
    pub fn check_has_no_policies(&mut self, account: &str, holder: Holder<'_>) -> Result<(), IdentityError> {
        self.change_permissions(account, holder, |permissions| {
            let first = match permissions {
                Permissions { attached, .. } if !attached.is_empty() => "detach all policies",
                Permissions { inline, .. } if !inline.is_empty() => "delete policies",
                _ => return Ok(()),
            };
            let message = format!("Cannot delete entity, must {first} first.");
            Err(Problem::DeleteConflict.because(message))
        })
    }

    /// Decrements the usage counters of all managed policies of a user, group or role that is being removed.
    pub(crate) fn detach_all(
        &mut self,
        account: &str,
        permissions: &Permissions,
        boundary: Option<&String>,
    ) -> Result<(), IdentityError> {
        let attached = permissions.attached.iter().map(|policy| (policy, ATTACHMENTS));
        attached
            .chain(boundary.map(|policy| (policy, BOUNDARIES)))
            .try_for_each(|(policy, count)| self.count_use(account, policy, count, -1))
    }

    fn change_permissions<T>(
        &mut self,
        account: &str,
        holder: Holder<'_>,
        change: impl FnOnce(&mut Permissions) -> Result<T, IdentityError>,
    ) -> Result<T, IdentityError> {
        match holder {
            Holder::User(name) => self.update(account, name, |user: &mut User| change(&mut user.permissions)),
            Holder::Group(name) => {
                self.update(account, name, |group: &mut Group| change(&mut group.permissions))
            }
            Holder::Role(name) => self.update(account, name, |role: &mut Role| change(&mut role.permissions)),
        }
    }

    /// Adds `by` to a usage counter of a policy, which prevents the policy's removal while it is in use.
    /// Built-in policies have no counters. Fails if the policy does not exist, unless `by` is negative.
    fn count_use(
        &mut self,
        account: &str,
        policy: &str,
        count: UseCount,
        by: i32,
    ) -> Result<(), IdentityError> {
        let path = in_account(account, policy);
        match self.find::<Policy>(&path)? {
            Some(mut record) => {
                let count = count(&mut record);
                *count = count.saturating_add_signed(by);
                self.set(&path, &record);
                Ok(())
            }
            None if is_builtin(policy) || by < 0 => Ok(()),
            None => Err(Problem::NoSuchEntity
                .because(format!("Policy {policy} does not exist or is not attachable."))),
        }
    }
}
