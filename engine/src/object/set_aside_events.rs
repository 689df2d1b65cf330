//! Sends again or discards the notifications that are set aside, in all partitions.

use super::store::Store;
use crate::api::{ObjectError, Release};
use crate::net::message::partition_op;
use crate::records::format_level::SET_ASIDE_EVENTS;
use std::cell::Cell;

const PARTITIONS_AT_ONCE: usize = 16;

impl Store {
    /// Releases the notifications for `target` that are set aside, and returns their number.
    pub async fn release_events(&self, target: &str, how: Release) -> Result<u64, ObjectError> {
        SET_ASIDE_EVENTS.check(&self.topology())?;
        let sum = Cell::new(0);
        self.core
            .in_all_partitions(PARTITIONS_AT_ONCE, async |range| {
                let mut until = None;
                loop {
                    let release = partition_op::ReleaseEvents { target: target.to_owned(), how, until };
                    let released = self.core.ask_group(range.group, release).await?;
                    if released.count == 0 {
                        return Ok(());
                    }
                    sum.set(sum.get() + released.count);
                    until = Some(released.until);
                }
            })
            .await?;
        Ok(sum.get())
    }
}
