//! Downtime before a write must not extend the object's retention or delay its expiry. The clock lags that
//! are recorded for this purpose survive a split.

use super::{OBJECTS, content, one_node, split};
use crate::downtime::{DAY, HOUR, create_locked_bucket, removes};
use crate::model::nodes::Nodes;
use crate::model::{BUCKET, put_into};
use crate::nodes::run_nodes;
use buckets_engine::api::WriteCondition;
use buckets_env::sim::{SimOptions, Simulation};
use std::time::Duration;

#[test]
fn durations_are_freed_of_earlier_downtime_in_both_halves() {
    let simulation =
        Simulation::with_options(0, SimOptions { run_until_max: DAY * 30, ..SimOptions::default() });
    let nodes = Nodes::format(&simulation, one_node());
    run_nodes(simulation, nodes, async |_, nodes, env| {
        let store = nodes.store(&env, 0, 0).await;
        create_locked_bucket(&store).await;
        nodes.crash(0);
        env.sleep(DAY * 20).await;
        nodes.start(0);
        let store = nodes.store(&env, 0, 0).await;
        let mut written = Vec::new();
        for number in 0..OBJECTS {
            let key = format!("days{number}");
            let version = put_into(&store, BUCKET, &key, content(0), WriteCondition::Always).await;
            written.push((key, version.unwrap()));
        }
        split(&store).await;
        // Reading the lag starts the lock clocks of both halves before the pause.
        assert!(store.lock_clock_lag().await > DAY * 19);
        nodes.nodes[0].pause(DAY * 2 + HOUR);
        env.sleep(DAY * 2 + HOUR + Duration::from_secs(10)).await;
        for (key, version) in written {
            assert!(store.head(BUCKET, &key, None).await.is_err(), "{key}");
            assert!(removes(&store, &key, version).await, "{key}");
        }
    });
}
