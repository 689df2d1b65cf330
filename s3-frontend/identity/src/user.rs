//! Users.

use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::names::{check_iam_name, check_name, check_path, names_in_arn};
use crate::permissions::Holder;
use crate::record::{AccessKey, Group, RateLimits, User, UserQuota, in_account};
use crate::tags::check_identity_tags;
use std::collections::BTreeMap;

/// The maximum number of groups that a user can belong to.
const GROUPS_MAX: usize = 500;

impl Edit<'_> {
    /// Adds a user without any permissions.
    pub fn create_user(
        &mut self,
        account: &str,
        name: &str,
        path: &str,
        tags: BTreeMap<String, String>,
    ) -> Result<User, IdentityError> {
        check_name("user", name)?;
        check_path(path)?;
        self.check_arn_is_free(account, name, &format!("{path}{name}"))?;
        check_identity_tags(&tags)?;
        // Read the account, so that the edit conflicts with a concurrent removal of the account.
        self.account(account)?;
        let user = User {
            id: self.random_text("AIDA", 17),
            path: path.to_owned(),
            created_unix_ms: self.now_unix_ms,
            tags,
            ..User::default()
        };
        self.add(&in_account(account, name), &user)?;
        Ok(user)
    }

    /// Changes the name and the path of a user. An argument that is `None` leaves that value unchanged. The
    /// user keeps all access keys, but a change of name ends the sessions that have the user's permissions.
    pub fn move_user(
        &mut self,
        account: &str,
        name: &str,
        new_name: Option<&str>,
        new_path: Option<&str>,
    ) -> Result<(), IdentityError> {
        let former = in_account(account, name);
        let mut user: User = self.get(&former)?;
        if let Some(path) = new_path {
            check_path(path)?;
            path.clone_into(&mut user.path);
        }
        self.check_arn_is_free(account, name, &format!("{}{}", user.path, new_name.unwrap_or(name)))?;
        let Some(new_name) = new_name.filter(|new| *new != name) else {
            self.set(&former, &user);
            return Ok(());
        };
        check_iam_name("user", new_name)?;
        self.add(&in_account(account, new_name), &user)?;
        self.remove::<User>(&former);
        for access_key in &user.keys {
            let key: AccessKey = self.get(access_key)?;
            let owner = Some((new_name.to_owned(), user.id.clone()));
            self.set(access_key, &AccessKey { user: owner, ..key });
        }
        Ok(())
    }

    /// Fails if the path and name of a user other than `own` concatenate to `path_and_name`. Two such users
    /// would have the same ARN, so policies could not distinguish them: for example, the user `a/b` and the
    /// user `b` with the path `/a/`.
    fn check_arn_is_free(
        &mut self,
        account: &str,
        own: &str,
        path_and_name: &str,
    ) -> Result<(), IdentityError> {
        for name in names_in_arn(path_and_name).filter(|name| *name != own) {
            let other: Option<User> = self.find(&in_account(account, name))?;
            if other.is_some_and(|other| other.path + name == path_and_name) {
                return Err(
                    Problem::EntityAlreadyExists.because(format!("User with name {name} already exists."))
                );
            }
        }
        Ok(())
    }

    /// Removes a user together with the user's access keys, group memberships, quota and inline policies.
    pub fn delete_user(&mut self, account: &str, name: &str) -> Result<(), IdentityError> {
        let path = in_account(account, name);
        let user: User = self.get(&path)?;
        for group in &user.groups {
            self.count_member(account, group, -1)?;
        }
        self.detach_all(account, &user.permissions, user.boundary.as_ref())?;
        for key in &user.keys {
            self.remove::<AccessKey>(key);
        }
        self.remove::<UserQuota>(&UserQuota::path(account, user.id_hash()));
        self.remove::<User>(&path);
        Ok(())
    }

    /// Fails with `DeleteConflict` if a user still has access keys, groups or policies. IAM makes this check
    /// before it removes a user.
    pub fn check_user_has_nothing(&mut self, account: &str, name: &str) -> Result<(), IdentityError> {
        let user: User = self.get(&in_account(account, name))?;
        for (is_left, first) in [
            (!user.keys.is_empty(), "delete access keys"),
            (!user.groups.is_empty(), "remove users from group"),
        ] {
            if is_left {
                let message = format!("Cannot delete entity, must {first} first.");
                return Err(Problem::DeleteConflict.because(message));
            }
        }
        self.check_has_no_policies(account, Holder::User(name))
    }

    /// Disables or enables a user. All requests of a disabled user are refused.
    pub fn set_user_disabled(
        &mut self,
        account: &str,
        name: &str,
        is_disabled: bool,
    ) -> Result<(), IdentityError> {
        self.update(account, name, |user: &mut User| {
            user.is_disabled = is_disabled;
            Ok(())
        })
    }

    pub fn set_user_limits(
        &mut self,
        account: &str,
        name: &str,
        limits: RateLimits,
    ) -> Result<(), IdentityError> {
        self.update(account, name, |user: &mut User| {
            user.limits = limits;
            Ok(())
        })
    }

    /// Replaces the quota of a user.
    pub fn set_user_quota(
        &mut self,
        account: &str,
        name: &str,
        quota: UserQuota,
    ) -> Result<(), IdentityError> {
        let user: User = self.get(&in_account(account, name))?;
        let path = UserQuota::path(account, user.id_hash());
        if quota == UserQuota::default() {
            self.remove::<UserQuota>(&path)
        } else {
            self.set(&path, &quota)
        }
        Ok(())
    }

    /// Adds a user to a group. Does nothing if the user is already a member.
    pub fn add_to_group(&mut self, account: &str, user: &str, group: &str) -> Result<(), IdentityError> {
        let is_new = self.update(account, user, |user: &mut User| {
            let is_new = user.groups.insert(group.to_owned());
            if user.groups.len() > GROUPS_MAX {
                let message = format!("A user can be in at most {GROUPS_MAX} groups.");
                return Err(Problem::LimitExceeded.because(message));
            }
            Ok(is_new)
        })?;
        self.count_member(account, group, i32::from(is_new))
    }

    /// Takes a user out of a group.
    pub fn remove_from_group(&mut self, account: &str, user: &str, group: &str) -> Result<(), IdentityError> {
        self.update(account, user, |record: &mut User| {
            if record.groups.remove(group) {
                Ok(())
            } else {
                Err(Problem::NoSuchEntity.because(format!("User {user} is not in group {group}.")))
            }
        })?;
        self.count_member(account, group, -1)
    }

    /// Adds `by` to a group's member count, which prevents the group's removal while it has members.
    fn count_member(&mut self, account: &str, group: &str, by: i32) -> Result<(), IdentityError> {
        // Tolerate a missing group when a member leaves, because another site may have removed the group.
        if by < 0 && self.find::<Group>(&in_account(account, group))?.is_none() {
            return Ok(());
        }
        self.update(account, group, |group: &mut Group| {
            group.members = group.members.saturating_add_signed(by);
            Ok(())
        })
    }
}
