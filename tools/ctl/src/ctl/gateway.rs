//! `bucketsctl gateway`

use super::remote::{self, KeyArgs, RemoteArgs};
use super::seconds;
use super::table::Table;
use super::{Confirmation, CtlError, Output, ServerArgs, bucket_name, or_unknown};
use buckets_admin_api::{GatewayCache, RemoteChange, RemoteInfo, RemoteKind};
use buckets_tools_node::text::age::duration;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;

#[derive(Debug, clap::Subcommand)]
pub(super) enum GatewayCommand {
    /// Create a bucket that is a caching proxy for a bucket of S3, Azure or Google
    ///
    /// Its objects are stored there as they are. Users, policies and the audit log are those of this deployment.
    Add {
        /// The size of the gateway bucket's cache on the disks; 0 for none
        #[arg(long, value_name = "SIZE", default_value = "10GiB")]
        cache_size: ByteSize,
        /// How long a cached object is served without checking whether it has changed in the remote store,
        /// such as 0s, 5min or 1d
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = seconds::with_unit)]
        cache_age: u64,
        #[command(flatten)]
        remote: Box<RemoteArgs>,
        #[command(flatten)]
        gateway: GatewayArgs,
    },
    /// List the gateway buckets, their caches, and whether their remote stores respond
    List(ServerArgs),
    /// Show or change the cache of a gateway bucket
    Cache {
        #[command(flatten)]
        gateway: GatewayArgs,
        /// The size of the cache; 0 for none
        #[arg(long, value_name = "SIZE")]
        cache_size: Option<ByteSize>,
        /// How long a cached object is served without checking whether it has changed in the remote store,
        /// such as 0s, 5min or 1d
        #[arg(long, value_name = "TIME", value_parser = seconds::with_unit)]
        cache_age: Option<u64>,
    },
    /// Replace the keys for the store of a gateway bucket
    Keys {
        #[command(flatten)]
        keys: KeyArgs,
        #[command(flatten)]
        gateway: GatewayArgs,
    },
    /// Remove a gateway bucket and its cache; the remote store keeps the objects
    Remove(GatewayArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct GatewayArgs {
    /// The name of the bucket in this deployment
    #[arg(value_parser = bucket_name)]
    bucket: String,
    #[command(flatten)]
    server: ServerArgs,
}

pub(super) fn run(command: GatewayCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        GatewayCommand::Add { gateway: GatewayArgs { bucket, server }, cache_size, cache_age, remote } => {
            let (location, keys) = remote.read()?;
            let cache = GatewayCache { bytes: cache_size.0, seconds: cache_age };
            let shown = location.to_string();
            server.connect()?.change_remote(&RemoteChange::AddGateway {
                bucket: bucket.clone(),
                location,
                keys,
                cache,
            })?;
            out.show(&Confirmation::Created(&bucket), |out| {
                writeln!(out, "{bucket} stands for {shown}; {}", describe(cache))
            })
        }
        GatewayCommand::List(server) => {
            let gateways = remote::list(&server.connect()?, RemoteKind::Gateway)?;
            out.show(&gateways, |out| {
                if gateways.is_empty() {
                    writeln!(out, "there are no gateway buckets; `bucketsctl gateway add` creates one")
                } else {
                    table(&gateways).write(out)
                }
            })
        }
        GatewayCommand::Cache { gateway: GatewayArgs { bucket, server }, cache_size, cache_age: seconds } => {
            let client = server.connect()?;
            let bytes = cache_size.map(|size| size.0);
            if bytes.is_some() || seconds.is_some() {
                client.change_remote(&RemoteChange::SetGatewayCache {
                    bucket: bucket.clone(),
                    bytes,
                    seconds,
                })?;
            }
            let gateway = remote::list(&client, RemoteKind::Gateway)?
                .into_iter()
                .find(|gateway| gateway.name == bucket);
            let known = gateway.and_then(|gateway| gateway.cache);
            let known = known.ok_or_else(|| CtlError::Other(format!("{bucket} is not a gateway bucket")))?;
            // Prefer the values that were just set. Behind a load balancer, `known` may come from a node that
            // has not seen the change yet.
            let cache = GatewayCache {
                bytes: bytes.unwrap_or(known.bytes),
                seconds: seconds.unwrap_or(known.seconds),
            };
            out.show(&cache, |out| writeln!(out, "{bucket}: {}", describe(cache)))
        }
        GatewayCommand::Keys { gateway: GatewayArgs { bucket, server }, keys } => {
            server.connect()?.change_remote(&RemoteChange::SetGatewayKeys {
                bucket: bucket.clone(),
                keys: keys.read()?,
            })?;
            out.show(&Confirmation::Changed(&bucket), |out| {
                writeln!(out, "{bucket}: the new keys work, and are used from now on")
            })
        }
        GatewayCommand::Remove(GatewayArgs { bucket, server }) => {
            server.connect()?.change_remote(&RemoteChange::RemoveGateway { bucket: bucket.clone() })?;
            out.show(&Confirmation::Removed(&bucket), |out| {
                writeln!(out, "{bucket} removed; the remote store keeps its objects")
            })
        }
    }
}

fn describe(GatewayCache { bytes, seconds }: GatewayCache) -> String {
    match (bytes, seconds) {
        (0, _) => "nothing is cached".to_owned(),
        (_, 0) => {
            format!(
                "up to {} are cached, and each read asks the remote store whether the object has changed",
                ByteSize(bytes)
            )
        }
        _ => format!(
            "up to {} are cached, and served for {} without asking the remote store",
            ByteSize(bytes),
            duration(seconds)
        ),
    }
}

fn table(gateways: &[RemoteInfo]) -> Table {
    let mut table = Table::new(&["BUCKET", "LOCATION", ">CACHED", ">CACHE SIZE", ">CACHE AGE", "STATE"]);
    for gateway in gateways {
        table.row(vec![
            gateway.name.clone(),
            remote::location(gateway),
            remote::size(gateway),
            or_unknown(gateway.cache.map(|cache| ByteSize(cache.bytes))),
            or_unknown(gateway.cache.map(|cache| duration(cache.seconds))),
            remote::state(gateway),
        ]);
    }
    table
}
