//! Runs an engine in this process.

use buckets_engine::format::DiskSizes;
use buckets_engine::map::NodeMap;
use buckets_engine::node::{self, CoreSetup, NodeOptions, ScrubOptions};
use buckets_engine::peers::Network;
use buckets_env::real::{self, CoreHandle, CoreOptions, CoreWaker};
use buckets_env::{CoreReceiver, CoreSender, Env, WakeCore, core_queue};
use std::io;
use std::sync::Arc;

/// Returns the options for an engine that runs no background work.
pub fn idle_node() -> NodeOptions {
    NodeOptions {
        cache_bytes: None,
        // With `OnDemand`, a log that is still short is not extended, which matters because the disk may be
        // full.
        disk_sizes: DiskSizes::OnDemand,
        hard_disks: false,
        sizing: Default::default(),
        upload_age_max: None,
        heal_after: None,
        pack_after: None,
        unpacked_bytes_max: node::UNPACKED_BYTES_MAX,
        rebalance_every: None,
        scrub: ScrubOptions { every: None, bytes_per_second_max: 1 },
        lifecycle_day: node::DAY,
        versions: node::VERSIONS,
        limits: buckets_engine::limits::Limits::USUAL,
        master_keys: None,
        stored_keys: Default::default(),
        key_service: None,
        remotes: None,
        events_waiting_max: node::EVENTS_WAITING_MAX,
        drops_events: false,
        always_encrypts: false,
        maintains: false,
    }
}

/// The cores of a node, each with a message queue.
pub struct Cores<T> {
    pub queues: Vec<CoreSender<T>>,
    handles: Vec<CoreHandle>,
}

impl<T: Send + 'static> Cores<T> {
    /// Runs `main` on each core, passing the core's number and its message queue. Each queue holds at most
    /// `waiting_max` messages.
    pub fn start<F: Future<Output = ()> + 'static>(
        map: Arc<NodeMap>,
        options: &NodeOptions,
        network: Option<&Network>,
        waiting_max: usize,
        main: impl FnOnce(usize, Env, CoreSetup, CoreReceiver<T>) -> F + Clone + Send + 'static,
    ) -> io::Result<Cores<T>> {
        let count = map.own_node().cores().unwrap_or(1);
        real::set_core_count(usize::from(count));
        let wakers = (0..count).map(|_| CoreWaker::new()).collect::<io::Result<Vec<_>>>()?;
        let woken: Vec<Arc<dyn WakeCore>> =
            wakers.iter().map(|waker| waker.clone() as Arc<dyn WakeCore>).collect();
        let setups = node::connect(map, woken.clone(), options, network);
        let mut cores = Cores { queues: Vec::new(), handles: Vec::new() };
        for (index, (setup, waker)) in setups.into_iter().zip(wakers).enumerate() {
            let (queue, messages) = core_queue(waiting_max, woken[index].clone());
            let name = format!("core-{index}");
            let main = main.clone();
            let options = CoreOptions { cpu: None, index, name };
            let handle = real::run_core(options, waker, move |env| main(index, env, setup, messages))?;
            cores.handles.push(handle);
            cores.queues.push(queue);
        }
        Ok(cores)
    }

    /// Waits until all cores have exited.
    pub fn join(self) {
        self.handles.into_iter().for_each(CoreHandle::join);
    }
}
