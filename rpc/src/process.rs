//! Distinguishes different processes that claim to be the same node, as happens after a restart or when the
//! node's machine is cloned.

use std::num::NonZeroU64;

/// A random id that a process chooses when it starts. Gateways send none.
pub type StartId = NonZeroU64;

/// A node's decision on whether to admit a process of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The process is accepted as the node that it claims to be.
    Accepted = 1,
    /// The claimed node has no disks in the topology, so the process may connect like a gateway.
    NoMember = 2,
    /// No process has responded yet at the address of the claimed node.
    Unconfirmed = 3,
    /// A different process is already responding as the claimed node.
    Duplicate = 4,
    /// The process was accepted earlier, but another process of the same node has been accepted since. This
    /// verdict is final.
    Superseded = 5,
}

impl Verdict {
    /// Whether this verdict allows the connection to be used.
    pub fn admits(self) -> bool {
        matches!(self, Verdict::Accepted | Verdict::NoMember)
    }

    /// Decodes a verdict. An unknown verdict from a newer build is treated as `Unconfirmed`, which is a
    /// temporary refusal.
    pub(crate) fn from_byte(byte: u8) -> Verdict {
        let others = [Verdict::Accepted, Verdict::NoMember, Verdict::Duplicate, Verdict::Superseded];
        others.into_iter().find(|verdict| *verdict as u8 == byte).unwrap_or(Verdict::Unconfirmed)
    }
}
