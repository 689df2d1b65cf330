//! Computes which data a topology change would move, and which failures the resulting topology survives.

pub mod change;
pub(crate) mod file_systems;
pub(crate) mod kept_chunks;
pub mod node_loss;
pub mod recode;
pub(crate) mod refusal;
