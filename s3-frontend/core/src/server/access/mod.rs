//! One core's caches for access control: the callers who send requests, and who may do what with each bucket.

pub mod acl;
pub mod bucket;
pub(crate) mod callers;
pub(crate) mod initiator;
pub(super) mod last_uses;
mod parsing;
pub mod root_proofs;
pub mod usage;
pub mod widening;

use super::options::Options;
use super::telemetry::log_limit::LogLimit;
use bucket::BucketAccessCache;
use buckets_engine::object::store::Store;
use buckets_identity::claim_rules::ConfiguredProviders;
use callers::Callers;
use root_proofs::SlowHash;
use usage::UsageCache;

pub struct Access {
    pub callers: Callers,
    pub buckets: BucketAccessCache,
    pub usages: UsageCache,
    pub refused_sign_ins: LogLimit,
}

impl Access {
    pub(crate) fn new(store: &Store, options: &Options, slow_hash: SlowHash) -> Access {
        let providers = match &options.identity_providers {
            Some(providers) => providers.configured(),
            None => Some(ConfiguredProviders::default()),
        };
        Access {
            callers: Callers::new(store.clone(), options.root_key.clone(), providers, slow_hash),
            buckets: BucketAccessCache::new(store.clone(), options.minio.compression.clone()),
            usages: UsageCache::new(store.clone()),
            refused_sign_ins: LogLimit::default(),
        }
    }
}
