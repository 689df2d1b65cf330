//! The default erasure code of a local cluster.
//!
//! Invariant: with several nodes, reads and writes continue after the loss of any one node. This module does
//! no I/O.

use buckets_ring::Coding;
use buckets_ring::coding::CHUNKS_OF_A_KIND_MAX;

/// Sets with at most this many disks are preferred.
const SET_DISKS_PREFERRED_MAX: usize = 12;

/// Chooses an erasure code for `nodes` nodes with `disks` disks each. Prefers the largest set size of up to
/// twelve disks that divides the total number of disks. About a third of the chunks are parity, or more if
/// that is needed to survive the loss of a node.
///
/// Returns `None` if no code tolerates the loss of a node. A single-node cluster gets a code that only
/// tolerates the loss of disks.
pub(crate) fn for_nodes(nodes: usize, disks: usize) -> Option<Coding> {
    let all = nodes * disks;
    let widths =
        |range: std::ops::RangeInclusive<usize>| range.filter(move |width| all.is_multiple_of(*width));
    let preferred = widths(2..=SET_DISKS_PREFERRED_MAX).rev();
    let wider = widths(SET_DISKS_PREFERRED_MAX + 1..=2 * usize::from(CHUNKS_OF_A_KIND_MAX));
    preferred.chain(wider).find_map(|width| of_width(width, nodes))
}

/// The code for a set of `width` disks on `nodes` nodes.
fn of_width(width: usize, nodes: usize) -> Option<Coding> {
    if nodes == 1 {
        let m = (width / 3).max(width.min(4) / 2);
        return Coding::new((width - m) as u8, m as u8);
    }
    // A set is filled with the first disk of every node, then the second disk of every node, and so on. So
    // one node holds at most `on_one_node` disks of a set.
    let on_one_node = width.div_ceil(nodes);
    let third = (width + 1) / 3;
    let codes = (third.max(1)..width).filter_map(|m| {
        // A set has at most 32 disks, so the casts to `u8` cannot truncate.
        Coding::new((width - m) as u8, m as u8)
    });
    let mut codes = codes.filter(|code| usize::from(code.write_failures_tolerated()) >= on_one_node);
    codes.next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_engine::format::DiskSizes;
    use buckets_ring::BlockChecksum;
    use buckets_tools_node::cluster::{ClusterFile, NewCluster};
    use buckets_tools_node::topology::node_loss::{self, Loss};
    use std::path::Path;

    #[test]
    fn a_third_of_up_to_twelve_disks_is_parity() {
        let table = [
            (3, 4, "8+4"),
            (6, 4, "8+4"),
            (3, 1, "2+1"),
            (3, 2, "4+2"),
            (3, 8, "8+4"),
            (4, 1, "3+1"),
            (4, 4, "5+3"),
            (5, 1, "3+2"),
            (5, 4, "7+3"),
            (12, 1, "8+4"),
            (13, 1, "9+4"),
            (1, 2, "1+1"),
            (1, 3, "2+1"),
            (1, 4, "2+2"),
            (1, 6, "4+2"),
            (1, 24, "8+4"),
        ];
        for (nodes, disks, code) in table {
            assert_eq!(for_nodes(nodes, disks), Some(code.parse().unwrap()), "{nodes} x {disks}");
        }
    }

    #[test]
    fn there_is_no_code_if_one_node_holds_too_much() {
        for (nodes, disks) in [(1, 1), (2, 1), (2, 2), (2, 8), (37, 1)] {
            assert_eq!(for_nodes(nodes, disks), None, "{nodes} x {disks}");
        }
    }

    #[test]
    fn every_node_may_be_lost() {
        for (nodes, disks) in (2..=12).flat_map(|nodes| (1..=8).map(move |disks| (nodes, disks))) {
            let Some(coding) = for_nodes(nodes, disks) else {
                assert!(nodes < 3, "{nodes} x {disks}");
                continue;
            };
            let patterns = [format!("http://node{{1...{nodes}}}:9100/d{{1...{disks}}}")];
            let new = NewCluster {
                coding,
                block_checksum: BlockChecksum::Xxh3,
                partitions: None,
                disk_sizes: DiskSizes::Dev,
                patterns: &patterns,
            };
            let file = ClusterFile::parse(Path::new("cluster.toml"), &new.compose()).unwrap();
            let shares = node_loss::shares(&file.topology(), &file.nodes());
            assert!(
                shares.iter().all(|share| share.loss == Loss::Tolerated),
                "{coding} on {nodes} x {disks}: {shares:?}"
            );
        }
    }
}
