//! Computes the partition of a key and the disks of an object, which every request does first.

use buckets_ring::id::{BucketId, ObjectId};
use buckets_ring::{KeyHash, place};
use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use std::hint::black_box;

fn key_hash(c: &mut Criterion) {
    let bucket = BucketId::from_bytes([1; 16]);
    let mut group = c.benchmark_group("key_hash");
    for len in [16, 64, 256, 1024] {
        let key = vec![b'k'; len];
        group.bench_function(BenchmarkId::from_parameter(len), |b| {
            b.iter(|| KeyHash::new(black_box(bucket), black_box(&key)).partition(256));
        });
    }
    group.finish();
}

fn chunks_to_places(c: &mut Criterion) {
    let object = ObjectId::from_bytes([5; 16]);
    let mut group = c.benchmark_group("place");
    for n in [4u8, 6, 20, 32] {
        group.bench_function(BenchmarkId::from_parameter(n), |b| {
            b.iter(|| place(black_box(object), n, 0));
        });
        assert_eq!(place(object, n, 0).as_slice().len(), usize::from(n));
    }
    group.finish();
}

criterion_group!(benches, key_hash, chunks_to_places);
criterion_main!(benches);
