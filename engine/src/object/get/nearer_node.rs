//! Finds a node that could serve a read with much less network traffic between nodes.
//!
//! What must hold: if all nodes have the same map, the chosen node does not choose another node in turn. The
//! chosen node stores at least half of the requested data, so no other node can store more of that data.

use super::{ObjectReader, Source};
use crate::map::{MappedNode, NodeIndex, NodeMap, NodeState};
use crate::partition::borrowing::LENDERS_MAX;
use crate::records::manifest::Part;
use std::collections::BTreeMap;
use std::ops::Range;

impl ObjectReader {
    /// Returns a node that serves clients and stores more of `range` than this node does, by at least half of
    /// the range's length. The range should span several stripes, because each data chunk is assumed to
    /// contain an equal share of it.
    ///
    /// For a range within one borrowed part, looks up the version that stores the part's bytes (its lender).
    pub async fn find_nearer_node(&self, range: &Range<u64>) -> Option<&MappedNode> {
        let mut lent = None;
        let mut range = range.clone();
        for _ in 0..LENDERS_MAX {
            let source = lent.as_ref().unwrap_or(&self.source);
            let Source::Chunked { manifest, .. } = source else { return None };
            let (within, first) = manifest.parts_in(range.clone()).next()?;
            let Some(borrowed) = first.borrowed().cloned() else {
                return self.nearer_node_of(source, &range);
            };
            if within.end - within.start != range.end - range.start {
                return self.nearer_node_of(source, &range);
            }
            range = borrowed.in_lender(within);
            lent = Some(Source::of_lender(&self.core, &borrowed.lender, &range, None).await.ok()?);
        }
        None
    }

    fn nearer_node_of(&self, source: &Source, range: &Range<u64>) -> Option<&MappedNode> {
        let Source::Chunked { manifest, owner, .. } = source else { return None };
        let map = &*self.core.map;
        let partition = map.partition_for(owner.bucket, &owner.key);
        let mut stored_bytes = BTreeMap::<NodeIndex, u64>::new();
        let mut start = 0;
        for part in manifest.parts() {
            let end = start + part.body_len();
            let wanted = range.end.min(end).saturating_sub(range.start.max(start));
            start = end;
            if wanted == 0 {
                continue;
            }
            let Some(part) = part.own() else { continue };
            // Nodes send each other the bytes as they are stored, which may be compressed.
            let stored = u128::from(wanted) * u128::from(part.size) / u128::from(part.body_len());
            let of_chunk = (stored as u64).div_ceil(part.placement.k.max(1).into());
            for node in nodes_with_data(map, partition, part) {
                *stored_bytes.entry(node).or_default() += of_chunk;
            }
        }
        let own = stored_bytes.remove(&map.own).unwrap_or(0);
        let needed = own + (range.end - range.start).div_ceil(2);
        // The state of a node that gets no heartbeats from this node may be stale, so such a node is not
        // chosen. Reading from its disks starts the heartbeats.
        let serves =
            |node: &&MappedNode| node.is_watched() && node.state() == NodeState::Up && !node.is_draining();
        let nearer = stored_bytes.into_iter().filter(|(_, bytes)| *bytes >= needed);
        nearer.map(|(node, _)| map.node(node)).find(serves)
    }
}

/// Returns the node of each readable data chunk of `part`.
fn nodes_with_data(map: &NodeMap, partition: u16, part: &Part) -> impl Iterator<Item = NodeIndex> {
    let placement = &part.placement;
    let places = placement.disks.iter().take(placement.k.into()).enumerate();
    places.filter_map(move |(number, place)| {
        let is_missing = placement.missing & (1 << number) != 0
            || map.may_be_missing(partition, *place, placement.generation);
        let disk = map.disk_to_read(partition, *place, placement.generation)?;
        (!is_missing && map.is_readable(disk)).then(|| map.disk(disk).node)
    })
}
