//! Determines from the URLs which nodes have moved. A node is named after its original address, and keeps
//! that name when it moves.
//!
//! Invariants:
//! - URLs count as new addresses only if they name as many nodes as the deployment has or once had, but not the
//!   same nodes. URLs and nodes are matched by their order.
//! - A command line may be older than the last added or removed node. So the URL of a removed node counts as a
//!   new address only if the disks of this process confirm a move.
//! - Empty folders cannot confirm the order, so a node with empty folders does not take the name of a node
//!   whose URL may merely have shifted to another position.
//! - Nothing is stored, so a start with other URLs corrects a mistake.

use super::error::ServerError;
use super::first_start;
use super::layout::Layout;
use crate::cluster::{Addresses, ClusterFile};
use crate::local_disks;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::topology::TopologyDisk;
use buckets_ring::{Endpoint, FormatJson, TopologyJson};
use std::collections::BTreeSet;

/// Returns the name of the node with the URL `own`, and the new addresses of the nodes that have moved.
pub(super) fn find(
    layout: &Layout,
    own: &NodeAddress,
    file: &ClusterFile,
    topology: &TopologyJson,
) -> Result<(NodeAddress, Addresses), ServerError> {
    let history = History::of(file, topology);
    let names = &history.present;
    let folders = layout.folders_of(Some(own));
    let formats: Vec<FormatJson> =
        local_disks::identify_all(&folders).iter().filter_map(local_disks::format_on).collect();
    let owners = owners_of(&formats, topology);
    if owners.is_empty() && !formats.is_empty() && formats.iter().all(|format| format.replaces.is_none()) {
        // The disks were removed, or have yet to be added, so this node takes the place of no other node.
        return Ok((own.clone(), Addresses::new()));
    }
    let given = distinct(layout.pools.iter().flatten().filter_map(Endpoint::node));
    let moved = history.moves(given, own, &owners);
    let name = moved.iter().find(|(_, address)| *address == own).map_or(own, |(name, _)| name).clone();
    let order = names.iter().map(NodeAddress::name).collect::<Vec<_>>().join(", ");
    // Each URL is matched to the node at the same position, and `name` is the node that was matched to this
    // process's URL. If `name` also appears as a URL at another position, the URLs have probably shifted by
    // mistake. If every URL differs from the node at its position, the shift is harmless, because no node
    // then expects a different node at this address.
    let has_slipped = moved.len() < names.len() && moved.values().any(|address| *address == name);
    if has_slipped && first_start::is_due(&folders) {
        let what = format!(
            "by its position, this empty node would replace {}, which the URLs also list. Nothing was \
             changed. Give its URL in the place of the lost node, in this order: {order}; or, if that \
             position is right, run `bucketsctl disk replace` here",
            name.name()
        );
        return Err(ServerError::setting("the URLs", what));
    }
    if owners.is_empty() || owners.contains(&name) {
        return Ok((name, moved));
    }
    if owners.contains(own) {
        // The disks confirm that this node has not moved: only the order of the URLs has changed.
        return Ok((own.clone(), Addresses::new()));
    }
    let what = format!(
        "the deployment has no node {} with these disks, which belong to {}. Nothing was changed. Mount the right disks; or, if nodes have \
         moved, give the present URLs of all nodes in this order: {order}",
        own.name(),
        owners[0].name()
    );
    Err(ServerError::setting("the URLs", what))
}

/// The nodes of a deployment in order: first the nodes of the first start, in the order of its URLs, then the
/// other nodes in the order in which they were added.
struct History {
    /// All nodes, including the removed ones.
    ever: Vec<NodeAddress>,
    /// The number of nodes at the first start.
    first: usize,
    present: Vec<NodeAddress>,
}

impl History {
    fn of(file: &ClusterFile, topology: &TopologyJson) -> History {
        let mut disks: Vec<&TopologyDisk> = topology.sets.iter().flat_map(|set| &set.disks).collect();
        disks.sort_by_key(|disk| disk.number);
        let first = file.nodes();
        let ever = distinct(first.iter().chain(disks.iter().filter_map(|disk| disk.endpoint.node())));
        let with_disks: BTreeSet<_> =
            topology.disks().filter_map(|(.., disk)| disk.endpoint.node()).collect();
        let present = ever.iter().filter(|name| with_disks.contains(name)).cloned().collect();
        History { ever, first: first.len(), present }
    }

    fn was_removed(&self, node: &NodeAddress) -> bool {
        self.ever.contains(node) && !self.present.contains(node)
    }

    /// Returns the moves that the nodes of the URLs `given` state. `own` is the URL of this process, and
    /// `owners` are the nodes whose disks it has.
    fn moves(&self, given: Vec<NodeAddress>, own: &NodeAddress, owners: &[NodeAddress]) -> Addresses {
        let by_position = |names: &[NodeAddress], urls: &[NodeAddress]| -> Addresses {
            let pairs = names.iter().cloned().zip(urls.iter().cloned());
            pairs.filter(|(name, url)| name != url && self.present.contains(name)).collect()
        };
        let mut current = given.clone();
        if current.len() > self.present.len() {
            // Ignore the URLs of removed nodes, which may still be on the command line.
            current.retain(|node| !self.was_removed(node));
        }
        let states_moves =
            current.len() == self.present.len() && current.iter().any(|node| !self.present.contains(node));
        let moved = if states_moves { by_position(&self.present, &current) } else { Addresses::new() };
        let former = self.is_former_list(&given).then(|| by_position(&self.ever, &given));
        let is_confirmed = |moves: &Addresses| owners.iter().any(|owner| moves.get(owner) == Some(own));
        if is_confirmed(&moved) && !former.as_ref().is_some_and(is_confirmed) {
            moved
        } else if let Some(former) = former {
            former
        } else if current.iter().any(|node| self.was_removed(node)) {
            Addresses::new()
        } else {
            moved
        }
    }

    /// Whether `given` lists the nodes that the deployment had before later nodes were added, possibly with new
    /// addresses for some of them.
    fn is_former_list(&self, given: &[NodeAddress]) -> bool {
        let Some(former) = self.ever.get(..given.len()).filter(|former| former.len() >= self.first) else {
            return false;
        };
        let pairs = || former.iter().zip(given);
        // A list without a removed node has the later nodes at earlier positions. So only an unchanged URL at
        // or behind the position of a removed node shows that the list still has that node.
        let last_removed = former.iter().rposition(|name| self.was_removed(name));
        pairs().all(|(name, url)| name == url || !self.ever.contains(url))
            && last_removed <= pairs().rposition(|(name, url)| name == url)
    }
}

/// The nodes that have the disks with these identities.
fn owners_of(formats: &[FormatJson], topology: &TopologyJson) -> Vec<NodeAddress> {
    let disks = topology.disks().filter(|(.., disk)| formats.iter().any(|format| format.disk == disk.uuid));
    distinct(disks.filter_map(|(.., disk)| disk.endpoint.node()))
}

fn distinct<'a>(nodes: impl Iterator<Item = &'a NodeAddress>) -> Vec<NodeAddress> {
    let mut seen = BTreeSet::new();
    nodes.filter(|node| seen.insert(*node)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a host.
    fn nodes(letters: &str) -> Vec<NodeAddress> {
        letters.chars().map(|host| format!("http://{host}:9100").parse().unwrap()).collect()
    }

    /// Returns the moves in a deployment that began with three nodes, each as the name and the new address.
    /// `own` is the URL of the process, followed by the node whose disks it has.
    fn moves(ever: &str, present: &str, given: &str, own: &str) -> String {
        let history = History { ever: nodes(ever), first: 3, present: nodes(present) };
        let own = nodes(own);
        let moved = history.moves(nodes(given), &own[0], &own[1..]);
        Vec::from_iter(moved.iter().map(|(name, url)| format!("{}{}", name.host, url.host))).join(" ")
    }

    #[test]
    fn urls_from_before_nodes_were_added_and_removed_state_no_move() {
        for (ever, present, given) in [
            ("abcd", "acd", "abc"),
            ("abcd", "abd", "abc"),
            ("abcd", "acd", "abcd"),
            ("abcde", "ade", "acd"),
            ("abcde", "acde", "abcd"),
            // The removed node had moved.
            ("abcd", "acd", "axc"),
        ] {
            for own in ["aa", "a", "b"] {
                assert_eq!(
                    moves(ever, present, given, own),
                    "",
                    "{given} at {own}, with {present} of {ever}"
                );
            }
        }
    }

    #[test]
    fn former_urls_still_state_the_moves_of_their_time() {
        assert_eq!(moves("abcd", "abcd", "xyz", "xa"), "ax by cz");
        assert_eq!(moves("abcd", "acd", "abz", "aa"), "cz");
        assert_eq!(moves("abcd", "acd", "abz", "zc"), "cz");
        assert_eq!(moves("abcd", "acd", "xbc", "xa"), "ax");
    }

    #[test]
    fn urls_of_the_present_nodes_state_moves() {
        assert_eq!(moves("abc", "abc", "ayc", "aa"), "by");
        assert_eq!(moves("abc", "abc", "cab", "aa"), "");
        assert_eq!(moves("abcd", "acd", "acz", "aa"), "dz");
        assert_eq!(moves("abcd", "abd", "abz", "aa"), "dz");
        assert_eq!(moves("abcd", "acd", "xyz", "x"), "ax cy dz");
        // Only the disks can show that a node has moved to the address of a removed node.
        assert_eq!(moves("abcd", "abd", "abc", "cd"), "dc");
        assert_eq!(moves("abcd", "abd", "abc", "c"), "");
    }
}
