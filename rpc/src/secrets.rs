//! The deployment's secret, and how it is rotated while the nodes run.
//!
//! What must hold: at any time, every node accepts the secret with which any other node connects. So all nodes
//! take one [`SecretStep`] before any node takes the next.

use crate::session::Secret;
use arc_swap::ArcSwap;
use std::sync::Arc;

/// The secrets that a node has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentSecrets {
    /// The secret with which this node authenticates itself when it connects.
    pub current: Secret,
    /// A second secret that is accepted from other nodes during a rotation: either the next or the previous
    /// secret.
    pub other: Option<Secret>,
    /// The previous secret at the end of a rotation. It only decrypts what is stored.
    pub former: Option<Secret>,
    /// A number that grows with each [`SecretChange`], and identifies the newest copy of a cluster file.
    pub revision: u64,
    /// Whether an earlier release has derived `current` from the first root password.
    pub is_from_password: bool,
}

/// The steps of a rotation, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretStep {
    /// The node also accepts the new secret.
    Offer,
    /// The node connects and encrypts with the new secret, and still accepts the former secret.
    Use,
    /// The node keeps the former secret only to decrypt.
    RefuseFormer,
    /// The node forgets the former secret.
    DropFormer,
}

/// An order to take one step of a rotation.
#[derive(Clone, Debug)]
pub struct SecretChange {
    /// The step.
    pub step: SecretStep,
    /// The revision of the secrets after the step.
    pub revision: u64,
    /// The secret that the rotation introduces.
    pub new: Secret,
}

impl DeploymentSecrets {
    /// Returns all accepted secrets, starting with the current one.
    pub fn iter(&self) -> impl Iterator<Item = &Secret> {
        std::iter::once(&self.current).chain(&self.other)
    }

    /// Returns all secrets that decrypt what is stored, starting with the current one.
    pub fn decrypting(&self) -> impl Iterator<Item = &Secret> {
        self.iter().chain(&self.former)
    }

    /// Returns the secrets after `change`, or `None` if another change has overtaken it. A change may be
    /// repeated.
    pub fn after(&self, change: &SecretChange) -> Option<DeploymentSecrets> {
        let new = change.new.clone();
        let previous = self.decrypting().find(|secret| **secret != new).cloned();
        let (current, other, former) = match change.step {
            SecretStep::Offer => (self.current.clone(), Some(new), None),
            SecretStep::Use => (new, previous, None),
            SecretStep::RefuseFormer => (new, None, previous),
            SecretStep::DropFormer => (new, None, None),
        };
        let next =
            DeploymentSecrets { current, other, former, revision: change.revision, is_from_password: false };
        (next.revision > self.revision || next == *self).then_some(next)
    }
}

impl From<Secret> for DeploymentSecrets {
    fn from(current: Secret) -> DeploymentSecrets {
        DeploymentSecrets { current, other: None, former: None, revision: 0, is_from_password: false }
    }
}

/// The secrets of a running node. Clones share them.
#[derive(Clone, Debug)]
pub struct SharedSecrets(Arc<ArcSwap<DeploymentSecrets>>);

impl SharedSecrets {
    /// Returns the secrets that are currently in effect.
    pub fn load(&self) -> Arc<DeploymentSecrets> {
        self.0.load_full()
    }

    /// Replaces the secrets in this value and all its clones.
    pub fn replace(&self, newer: DeploymentSecrets) {
        self.0.store(Arc::new(newer));
    }
}

impl<T: Into<DeploymentSecrets>> From<T> for SharedSecrets {
    fn from(secrets: T) -> SharedSecrets {
        SharedSecrets(Arc::new(ArcSwap::from_pointee(secrets.into())))
    }
}

/// What has become of the secret with which a connection was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretStatus {
    /// The node opens new connections with this secret.
    Current,
    /// The node accepts the secret, but opens new connections with another one.
    Accepted,
    /// The node no longer accepts the secret.
    Refused,
}

/// Follows the [`SecretStatus`] of one connection. It compares the secrets only after they were replaced.
pub struct SecretWatch {
    secret: Secret,
    secrets: SharedSecrets,
    known: Option<(Arc<DeploymentSecrets>, SecretStatus)>,
}

impl SecretWatch {
    /// Watches `secret` among the `secrets` of this node.
    pub fn new(secret: Secret, secrets: SharedSecrets) -> SecretWatch {
        SecretWatch { secret, secrets, known: None }
    }

    /// Returns the present status.
    pub fn status(&mut self) -> SecretStatus {
        let newest = self.secrets.0.load();
        if let Some((known, status)) = &self.known
            && Arc::ptr_eq(known, &newest)
        {
            return *status;
        }
        let status = match newest.iter().position(|secret| *secret == self.secret) {
            Some(0) => SecretStatus::Current,
            Some(_) => SecretStatus::Accepted,
            None => SecretStatus::Refused,
        };
        self.known = Some((Arc::clone(&newest), status));
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(byte: u8) -> Secret {
        Secret::new(&[byte; 32]).unwrap()
    }

    #[test]
    fn a_step_can_be_repeated_but_not_taken_late() {
        let steps = [SecretStep::Offer, SecretStep::Use, SecretStep::RefuseFormer, SecretStep::DropFormer];
        let changes = Vec::from_iter((1..).zip(steps).map(|(revision, step)| SecretChange {
            step,
            revision,
            new: secret(2),
        }));
        let shared = SharedSecrets::from(secret(1));
        let mut watch = SecretWatch::new(secret(1), shared.clone());
        let mut seen = Vec::new();
        for (at, change) in changes.iter().enumerate() {
            let next = shared.load().after(change).unwrap();
            assert_eq!(next.after(change).as_ref(), Some(&next));
            assert_eq!(next.after(&SecretChange { new: secret(3), ..change.clone() }), None);
            assert!(changes[..at].iter().all(|late| next.after(late).is_none()));
            let decrypts_former = next.decrypting().any(|known| *known == secret(1));
            shared.replace(next);
            seen.push((watch.status(), decrypts_former));
        }
        use SecretStatus::{Accepted, Current, Refused};
        assert_eq!(seen, [(Current, true), (Accepted, true), (Refused, true), (Refused, false)]);
        assert_eq!(shared.load().current, secret(2));
    }
}
