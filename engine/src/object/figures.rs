//! Exchanges statistics ([figures](crate::stats::figures)) between nodes.

use super::store::Store;
use crate::map::NodeState;
use crate::net::message::request;
use crate::stats::figures::{CollectFigures, Totals};
use crate::times;
use bytes::Bytes;
use futures::future::join_all;

impl Store {
    /// Sets the callback that collects this node's statistics when another node requests them.
    pub fn collect_figures_with(&self, collect: CollectFigures) {
        self.core.hooks.figures.replace(Some(collect));
    }

    /// Returns the statistics of the other nodes that answer within a second.
    pub async fn figures_of_others(&self, query: &str) -> Vec<Bytes> {
        let core = &self.core;
        let request = request::GetFigures { query: query.to_owned() };
        let asked = core.map.other_nodes().filter(|node| core.map.node(*node).state() == NodeState::Up);
        let requests: Vec<_> =
            asked.map(|node| core.nodes.ask_node(node, request.clone(), times::QUESTION_TIMEOUT)).collect();
        join_all(requests).await.into_iter().filter_map(|figures| figures.ok()?.0).collect()
    }

    /// Returns the totals over all cores of this node, or `None` if a core does not answer.
    pub async fn totals(&self) -> Option<Totals> {
        let ask = |number| self.core.call(number, async |core| core.nodes.totals());
        let mut sum = Totals::default();
        for totals in join_all((0..self.core.cores()).map(ask)).await {
            sum.add(totals.ok()?);
        }
        Some(sum)
    }
}
