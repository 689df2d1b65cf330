//! What a change of the topology would move, and which failures it survives.

pub(crate) mod change;
pub mod node_loss;
pub(crate) mod recode;
