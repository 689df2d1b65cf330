//! Groups.

use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::names::{check_iam_name, check_name, check_path};
use crate::record::{Group, User, in_account, list_of_account};

/// The maximum number of members of a group that can be renamed. Renaming changes the records of all members
/// in one edit.
const RENAMED_MEMBERS_MAX: u32 = 1000;

impl Edit<'_> {
    /// Adds a group without members.
    pub fn create_group(&mut self, account: &str, name: &str, path: &str) -> Result<Group, IdentityError> {
        check_name("group", name)?;
        check_path(path)?;
        let group = Group {
            id: self.random_text("AGPA", 17),
            path: path.to_owned(),
            created_unix_ms: self.now_unix_ms,
            ..Group::default()
        };
        self.add(&in_account(account, name), &group)?;
        Ok(group)
    }

    /// Changes the name and the path of a group. An argument that is `None` leaves that value unchanged. The
    /// group keeps its members.
    pub fn move_group(
        &mut self,
        account: &str,
        name: &str,
        new_name: Option<&str>,
        new_path: Option<&str>,
    ) -> Result<(), IdentityError> {
        let former = in_account(account, name);
        let mut group: Group = self.get(&former)?;
        if let Some(path) = new_path {
            check_path(path)?;
            path.clone_into(&mut group.path);
        }
        let Some(new_name) = new_name.filter(|new| *new != name) else {
            self.set(&former, &group);
            return Ok(());
        };
        check_iam_name("group", new_name)?;
        if group.members > RENAMED_MEMBERS_MAX {
            let message = format!("A group with more than {RENAMED_MEMBERS_MAX} users cannot be renamed.");
            return Err(Problem::LimitExceeded.because(message));
        }
        self.add(&in_account(account, new_name), &group)?;
        self.remove::<Group>(&former);
        for (user, mut record) in list_of_account::<User>(self.records(), account) {
            if record.groups.remove(name) {
                record.groups.insert(new_name.to_owned());
                self.set(&in_account(account, user), &record);
            }
        }
        Ok(())
    }

    /// Removes a group. Fails if the group still has members.
    pub fn delete_group(&mut self, account: &str, name: &str) -> Result<(), IdentityError> {
        let path = in_account(account, name);
        let group: Group = self.get(&path)?;
        if group.members > 0 {
            let message =
                format!("Cannot delete entity, must remove users from group first ({} left).", group.members);
            return Err(Problem::DeleteConflict.because(message));
        }
        self.detach_all(account, &group.permissions, None)?;
        self.remove::<Group>(&path);
        Ok(())
    }

    /// Disables or enables a group. A disabled group grants nothing, but its denials stay in force.
    pub fn set_group_disabled(
        &mut self,
        account: &str,
        name: &str,
        is_disabled: bool,
    ) -> Result<(), IdentityError> {
        self.update(account, name, |group: &mut Group| {
            group.is_disabled = is_disabled;
            Ok(())
        })
    }
}
