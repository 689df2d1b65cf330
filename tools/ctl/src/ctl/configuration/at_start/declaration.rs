//! Combines the file, `MINIO_DEFAULT_BUCKETS` and the names of folders. For each bucket, the first of them that names it counts.

use crate::ctl::bucket_name;
use crate::ctl::configuration::{Bucket, Configuration, file};
use buckets_tools_node::config::NodeConfig;
use std::collections::BTreeMap;

const VARIABLE: &str = "MINIO_DEFAULT_BUCKETS";

pub(super) struct Declaration {
    pub(super) wanted: Configuration,
    /// Where the buckets come from that are not in the file. An invalid one is only a warning: MinIO and earlier releases start with it.
    pub(super) origins: BTreeMap<String, &'static str>,
}

impl Declaration {
    pub(super) fn of(config: &NodeConfig) -> Result<Declaration, String> {
        let wanted = config.apply.as_deref().map(file::load).transpose()?.unwrap_or_default();
        let mut declaration = Declaration { wanted, origins: BTreeMap::new() };
        // `docker run --env-file` keeps the quotes around a value, and a comment after it.
        let list = config.default_buckets.as_deref().and_then(|list| list.split('#').next());
        let list = list.unwrap_or_default().trim().trim_matches(['"', '\'']);
        let mut listed = BTreeMap::new();
        for entry in list.split([',', ';']).flat_map(str::split_whitespace) {
            let (name, access) = entry.split_once(':').unwrap_or((entry, "none"));
            if let Err(why) = bucket_name(name) {
                tracing::warn!("{VARIABLE}: `{entry}` is ignored: {why}");
                continue;
            }
            if *listed.entry(name).or_insert(access) != access {
                tracing::warn!("{VARIABLE}: bucket {name} gets no policy: it is listed with different ones");
                listed.insert(name, "none");
            }
        }
        for (name, access) in listed {
            let policy = file::anonymous_policy(name, access).unwrap_or_else(|why| {
                tracing::warn!("{VARIABLE}: bucket {name} gets no policy: {why}");
                None
            });
            let settings = Some(policy.into_iter().map(|policy| ("policy".to_owned(), policy)).collect());
            declaration.add(name, Bucket { settings, ..Bucket::default() }, VARIABLE);
        }
        for name in &config.bucket_folders.names {
            declaration.add(name, Bucket::default(), "an empty folder");
        }
        Ok(declaration)
    }

    fn add(&mut self, name: &str, bucket: Bucket, origin: &'static str) {
        let mut accounts = self.wanted.accounts.values().chain(std::iter::once(&self.wanted));
        if !accounts.any(|account| account.buckets.contains_key(name)) {
            self.wanted.buckets.insert(name.to_owned(), bucket);
            self.origins.insert(name.to_owned(), origin);
        }
    }
}
