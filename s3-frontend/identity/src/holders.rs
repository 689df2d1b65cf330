//! A reverse index for finding the users of a group and the holders of a policy. The records only store the
//! opposite direction: which groups and policies an identity has.
//!
//! What must hold: the index is derived from one state of the records, and is used only together with that
//! state. No permission is decided with it.

use crate::record::{Group, Permissions, Records, Role, User, list_of_account};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The members of each group of an account, and the holders of each managed policy.
#[derive(Debug, Default)]
pub struct Holders {
    of_groups: BTreeMap<String, Vec<Rc<str>>>,
    of_policies: BTreeMap<String, PolicyHolders>,
}

/// The identities that have a managed policy, either attached or as a permissions boundary. The names are
/// sorted.
#[derive(Debug, Default)]
pub struct PolicyHolders {
    pub users: Vec<Rc<str>>,
    pub groups: Vec<Rc<str>>,
    pub roles: Vec<Rc<str>>,
    /// The number of identities that have the policy attached.
    pub attachments: u32,
    /// The number of identities that have the policy as their permissions boundary.
    pub boundaries: u32,
}

impl Holders {
    /// Reads all users, groups and roles of an account, and calls `pause` after each.
    pub async fn read(records: &Records, account: &str, pause: impl AsyncFn()) -> Holders {
        let mut holders = Holders::default();
        for (name, user) in list_of_account::<User>(records, account) {
            let name = Rc::<str>::from(name);
            for group in user.groups {
                holders.of_groups.entry(group).or_default().push(name.clone());
            }
            holders.add(&name, user.permissions, user.boundary, |policy| &mut policy.users);
            pause().await;
        }
        for (name, group) in list_of_account::<Group>(records, account) {
            holders.add(&name.into(), group.permissions, None, |policy| &mut policy.groups);
            pause().await;
        }
        for (name, role) in list_of_account::<Role>(records, account) {
            holders.add(&name.into(), role.permissions, role.boundary, |policy| &mut policy.roles);
            pause().await;
        }
        holders
    }

    fn add(
        &mut self,
        name: &Rc<str>,
        permissions: Permissions,
        boundary: Option<String>,
        list: fn(&mut PolicyHolders) -> &mut Vec<Rc<str>>,
    ) {
        if let Some(boundary) = boundary {
            let is_attached = permissions.attached.contains(&boundary);
            let policy = self.of_policies.entry(boundary).or_default();
            policy.boundaries += 1;
            if !is_attached {
                list(policy).push(name.clone());
            }
        }
        for attached in permissions.attached {
            let policy = self.of_policies.entry(attached).or_default();
            policy.attachments += 1;
            list(policy).push(name.clone());
        }
    }

    /// The names of a group's users, sorted.
    pub fn of_group(&self, group: &str) -> &[Rc<str>] {
        self.of_groups.get(group).map_or(&[], Vec::as_slice)
    }

    /// Returns the holders of a managed policy, or `None` if nobody has the policy.
    pub fn of_policy(&self, policy: &str) -> Option<&PolicyHolders> {
        self.of_policies.get(policy)
    }
}
