//! An index with a million rows of a partition on real files: point reads, pages of a listing, and a full scan. The rows do not fit into
//! the cache. The "cached" cases repeat reads of a few rows.

#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on fails")]

use buckets_benches::{BenchCore, BenchDir, is_measured};
use buckets_env::Env;
use buckets_index::{BlockCache, Index, IndexOptions, Position, WriteBatch};
use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use std::cell::LazyCell;
use std::ops::Bound;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Rows per page of a listing.
const PAGE: u64 = 1000;
/// The size of the manifest of a small object.
const VALUE_BYTES: usize = 110;
/// The size of the block cache, which holds about a tenth of the rows.
const CACHE_BYTES: usize = 16 << 20;

fn rows() -> u64 {
    if is_measured() { 1_000_000 } else { 3 * PAGE }
}

fn key(row: u64) -> Bytes {
    // Starts with row kind and bucket, as in a partition.
    Bytes::from(format!("o0123456789abcdefphotos/2024/{row:09}.jpg"))
}

fn value(row: u64) -> Bytes {
    let mut value = vec![row as u8; VALUE_BYTES];
    value[..8].copy_from_slice(&row.to_le_bytes());
    Bytes::from(value)
}

/// Maps a step number to a pseudo-random row. The mapping is the same in every run.
fn scattered(step: u64) -> u64 {
    step.wrapping_mul(0x9e37_79b9_7f4a_7c15) % rows()
}

/// An index whose rows were written in scattered order, flushed and compacted.
async fn filled(env: Env, dir: PathBuf) -> Index {
    let options = IndexOptions::new(BlockCache::new(CACHE_BYTES));
    let index = Index::open(&env, dir, [1; 16], options).await.unwrap();
    // Coprime to the number of rows, so that each row is written once.
    let stride = 700_001;
    for (number, row) in (0..rows()).map(|at| at * stride % rows()).enumerate() {
        let mut batch = WriteBatch::new();
        batch.put(key(row), value(row));
        index.apply(batch, Position { index: number as u64 + 1, term: 1 });
        index.back_pressure().await.unwrap();
        env.yield_if_needed().await;
    }
    index.flush().await.unwrap();
    // Compactions continue after a flush, so wait until they have stopped.
    let mut before = 0;
    while index.counters().compacted_bytes != before {
        before = index.counters().compacted_bytes;
        env.sleep(Duration::from_secs(1)).await;
    }
    index
}

/// The measured operations.
#[derive(Clone, Copy)]
enum Operation {
    Get,
    /// A point read of a missing key.
    Miss,
    /// A scan over this number of rows.
    Walk(u64),
}

impl Operation {
    /// Runs the operation starting at `row`, whose key is `key`. Panics if the result is wrong.
    async fn run(self, index: &Index, row: u64, key: &Bytes) {
        match self {
            Operation::Get => {
                let value = index.get(key).await.unwrap().unwrap();
                assert_eq!(value[..8], row.to_le_bytes());
            }
            Operation::Miss => assert_eq!(index.get(key).await.unwrap(), None),
            Operation::Walk(count) => {
                let mut scan = index.scan(Bound::Included(key.clone()), Bound::Unbounded);
                for row in row..row + count {
                    let (_, value) = scan.next().await.unwrap().unwrap();
                    assert_eq!(value[..8], row.to_le_bytes());
                }
            }
        }
    }
}

fn index(c: &mut Criterion) {
    let dir = BenchDir::new(env!("CARGO_TARGET_TMPDIR"), "index");
    let core = LazyCell::new(|| {
        let path = dir.path();
        BenchCore::start(|env| filled(env, path))
    });
    let mut group = c.benchmark_group("index");
    // Registers one benchmark. `first` maps a step number to the row at which that step starts.
    let mut bench = |name, operation: Operation, first: fn(u64) -> u64| {
        if let Operation::Walk(count) = operation {
            group.throughput(Throughput::Elements(count));
        }
        // Passes continue with new steps, because the rows of the previous pass are in the cache.
        let mut next = 0;
        group.bench_function(name, |b| {
            b.iter_custom(|steps| {
                let from = next;
                next += steps;
                core.run(move |index| async move {
                    let rows = (from..next).map(|step| {
                        let row = first(step);
                        let suffix = if matches!(operation, Operation::Miss) { "~" } else { "" };
                        (row, Bytes::from([&key(row)[..], suffix.as_bytes()].concat()))
                    });
                    let rows: Vec<(u64, Bytes)> = rows.collect();
                    let began = Instant::now();
                    for (row, key) in &rows {
                        operation.run(&index, *row, key).await;
                    }
                    began.elapsed()
                })
            });
        });
    };
    bench("get, cached", Operation::Get, |step| scattered(step % 16));
    bench("get", Operation::Get, scattered);
    bench("get of what is not there", Operation::Miss, scattered);
    bench("page of 1,000, cached", Operation::Walk(PAGE), |step| scattered(step % 4) % (rows() - PAGE));
    bench("page of 1,000", Operation::Walk(PAGE), |step| scattered(step) % (rows() - PAGE));
    bench("walk of all rows", Operation::Walk(rows()), |_| 0);
    group.finish();
}

criterion_group! {
    name = benches;
    config = Criterion::default().sample_size(20);
    targets = index
}
criterion_main!(benches);
