//! Sizes a node to the limits of its machine or control group, and logs the resulting restrictions.
//!
//! Invariant: values that the operator has configured are not changed, except that a node never has more cores
//! than fit into its memory.

use crate::config::NodeConfig;
use crate::text::size::ByteSize;
use buckets_engine::sizing::{CORE_BYTES_MIN, Sizing};
use buckets_env::{buffer, real};
use buckets_s3_core::server::Limits;

/// When memory is low, each list of free buffers keeps at most 1/64 of a core's memory.
const FREE_BUFFERS_SHARE: usize = 64;
/// When memory is low, S3 Select queries get 1/4 of the memory.
const QUERY_SHARE: u64 = 4;
/// With less memory than this, socket buffers have a fixed size. When they were allowed to grow, 190
/// concurrent uploads used 300 MiB of socket buffers.
const GROWING_SOCKETS_BYTES_MIN: u64 = 1 << 30;
/// The fixed size of socket buffers when memory is below `GROWING_SOCKETS_BYTES_MIN`. By default, a node
/// serves 1024 concurrent requests per GiB of memory, so one such buffer per request takes 1/4 of the memory.
const SOCKET_BUFFER_BYTES: usize = 256 << 10;
/// A node takes one slow transfer for each 256 KiB of its memory. Such a transfer needs at most half of that,
/// mostly in the kernel's socket buffers.
const MEMORY_PER_SLOW_TRANSFER: u64 = 256 << 10;
/// A node serves at most one request at a time for each MiB of its memory. An upload that waits for memory can
/// already hold a quarter of that.
const MEMORY_PER_REQUEST: u64 = 1 << 20;

/// Returns the number of cores and the limits of the engine. Logs each restriction that the machine's limits
/// cause.
pub(super) fn choose(config: &NodeConfig) -> (usize, Sizing) {
    let memory = real::memory_limit();
    let mut sizing = Sizing::for_memory(memory);
    let (cores, fewer) = config.cores.map_or_else(|| cores(memory), |cores| configured_cores(cores, memory));
    sizing.concessions.extend(fewer);
    // Set the core count now, because the sizes of thread pools depend on it, and the clients of external
    // services start their threads before the cores start.
    real::set_core_count(cores);
    if let (Some(bytes), Some(cache)) = (sizing.memory_bytes(), sizing.cache_bytes()) {
        buffer::limit_free_buffers(bytes as usize / cores / FREE_BUFFERS_SHARE);
        let cache = ByteSize(config.cache_bytes.unwrap_or(cache as u64));
        let configured = config.limits.requests_per_core_max.map(|requests| requests as usize);
        let requests = cores * configured.unwrap_or(limits(&sizing, cores).in_flight_max);
        sizing.concessions.push(format!(
            "with {} of memory, caches get {cache}, buffers are smaller, and at most {requests} requests are served at once",
            ByteSize(bytes)
        ));
    }
    if saves_on_sockets(&sizing) {
        real::limit_socket_buffers(SOCKET_BUFFER_BYTES);
        let size = ByteSize(SOCKET_BUFFER_BYTES as u64);
        sizing
            .concessions
            .push(format!("each connection buffers only {size}, which slows down distant clients"));
    }
    sizing.concessions.iter().for_each(|concession| tracing::info!("{concession}"));
    (cores, sizing)
}

fn saves_on_sockets(sizing: &Sizing) -> bool {
    sizing.memory_bytes().is_some_and(|bytes| bytes < GROWING_SOCKETS_BYTES_MIN)
}

/// Returns how many of the `wanted` cores fit into the memory. The limits of a core cannot shrink below those
/// for [`CORE_BYTES_MIN`], so with more cores, clients could make the node use more memory than it has.
fn fitting_cores(wanted: usize, memory: Option<u64>) -> usize {
    memory.map_or(wanted, |bytes| wanted.min((bytes / CORE_BYTES_MIN).max(1) as usize))
}

/// Returns how many of the `configured` cores fit into the memory, with an explanation if not all of them fit.
fn configured_cores(configured: usize, memory: Option<u64>) -> (usize, Option<String>) {
    let cores = fitting_cores(configured, memory);
    let each = ByteSize(CORE_BYTES_MIN);
    let why = format!(
        "the node uses {cores} of the {configured} configured cores, because each needs {each} of memory"
    );
    (cores, (cores < configured).then_some(why))
}

/// Returns how many cores fit into the memory and the CPU quota, with an explanation if that is fewer than
/// the number of CPUs.
fn cores(memory: Option<u64>) -> (usize, Option<String>) {
    // With more cores than the CPU quota allows, the kernel would throttle all cores most of the time.
    let by_quota = std::thread::available_parallelism().map_or(1, usize::from);
    let cores = fitting_cores(by_quota, memory);
    let why = if cores < by_quota {
        format!("each needs {} of memory", ByteSize(CORE_BYTES_MIN))
    } else {
        "of its CPU quota".to_owned()
    };
    let cpus = rustix::thread::sched_getaffinity(None).map_or(cores, |cpus| cpus.count() as usize);
    (cores, (cores < cpus).then(|| format!("the node uses {cores} of {cpus} CPUs, because {why}")))
}

/// The default limits of each core's server.
pub(super) fn limits(sizing: &Sizing, cores: usize) -> Limits {
    let usual = Limits::default();
    // If socket memory is scarce, limit the connections too, because even a connection whose request is
    // refused has socket buffers.
    let connections = if saves_on_sockets(sizing) { 2 * usual.in_flight_max } else { usual.connections_max };
    let slow_transfers =
        real::memory_limit().map(|bytes| (bytes / MEMORY_PER_SLOW_TRANSFER) as usize / cores);
    let requests = real::memory_limit().map_or(usize::MAX, |bytes| {
        ((bytes / cores as u64).max(CORE_BYTES_MIN) / MEMORY_PER_REQUEST) as usize
    });
    Limits {
        slow_transfers_max: slow_transfers.unwrap_or(usual.slow_transfers_max),
        connections_max: sizing.of_core(connections, cores),
        in_flight_max: usual.in_flight_max.min(requests),
        document_bytes_max: sizing.of_core(usual.document_bytes_max, cores),
        response_bytes_max: sizing.of_core(usual.response_bytes_max, cores),
        query_bytes_max: sizing.memory_bytes().map_or(usual.query_bytes_max, |bytes| bytes / QUERY_SHARE),
        ..usual
    }
}
