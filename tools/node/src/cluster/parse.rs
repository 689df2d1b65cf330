//! Reads and checks the cluster file.

use super::{Addresses, ClusterError, ClusterFile, SECRET_BYTES};
use crate::keys::credentials::CredentialsSection;
use crate::text::toml_file;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_engine::format::DiskSizes;
use buckets_ring::endpoint::{self, EndpointError, NodeAddress, Scheme};
use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::plan::Change;
use buckets_ring::topology::{
    LEVEL_NEWEST, NewDisk, TopologyError, TopologySet, partitions_default, partitions_max,
};
use buckets_ring::{BlockChecksum, Coding, Endpoint, TopologyJson};
use buckets_rpc::secrets::DeploymentSecrets;
use buckets_rpc::session::Secret;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The permission bits of users who are neither the owner nor in the group.
const MODE_OTHERS: u32 = 0o007;

/// The file as written. Not `Debug`, because it contains the secret.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    deployment: String,
    secret: String,
    other_secret: Option<String>,
    former_secret: Option<String>,
    #[serde(default)]
    secret_revision: u64,
    ec: String,
    checksum: Option<String>,
    partitions: Option<u16>,
    #[serde(default)]
    small_disks: bool,
    #[serde(default = "first_level")]
    level: u16,
    #[serde(default)]
    credentials: WrittenCredentials,
    pools: Vec<WrittenPool>,
    #[serde(default)]
    addresses: BTreeMap<String, String>,
}

/// The format level of a cluster file that has no `level` setting.
fn first_level() -> u16 {
    1
}

/// The `[credentials]` section of the cluster file.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenCredentials {
    access_key: Option<String>,
    secret_key: Option<String>,
}

/// One `[[pools]]` section of the cluster file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenPool {
    endpoints: Vec<String>,
    /// The disks of `endpoints`, in the same order, if they were formatted before this file existed.
    formatted: Option<Vec<WrittenDisk>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenDisk {
    id: String,
    bytes: u64,
}

impl ClusterFile {
    /// Reads and checks a file.
    pub fn load(path: &Path) -> Result<ClusterFile, ClusterError> {
        let text = toml_file::read(path)?;
        let mode = std::fs::metadata(path).map_or(0, |metadata| metadata.permissions().mode());
        let exposed_mode = (mode & MODE_OTHERS != 0).then_some(mode & 0o777);
        Ok(ClusterFile { exposed_mode, ..ClusterFile::parse(path, &text)? })
    }

    /// Parses and checks the text of a cluster file. `path` is used for error messages, and is not read.
    pub fn parse(path: &Path, text: &str) -> Result<ClusterFile, ClusterError> {
        let invalid =
            |field: String, what: String| ClusterError::Field { path: path.to_owned(), field, what };
        let written: Written = toml_file::parse(path, text)?;
        // The errors for `deployment` and for the secrets do not quote the value, because the secret may have
        // been written into the wrong field.
        let deployment = uuid::Uuid::parse_str(&written.deployment)
            .map(DeploymentId)
            .map_err(|_| invalid("deployment".to_owned(), "it is not a UUID".to_owned()))?;
        let secret = |field: &str, text: &str| {
            let what = format!("it is not the base64 of {SECRET_BYTES} bytes");
            secret_of(text).ok_or_else(|| invalid(field.to_owned(), what))
        };
        let other = written.other_secret.as_deref().map(|text| secret("other_secret", text));
        let former = written.former_secret.as_deref().map(|text| secret("former_secret", text));
        let secrets = DeploymentSecrets {
            current: secret("secret", &written.secret)?,
            other: other.transpose()?,
            former: former.transpose()?,
            revision: written.secret_revision,
            is_from_password: written.secret_revision == 0 && text.contains(super::compose::SERVER_HEADING),
        };
        let coding: Coding =
            written.ec.parse().map_err(|error| invalid("ec".to_owned(), format!("{error}")))?;
        let block_checksum = match written.checksum.as_deref().map(str::parse) {
            Some(Err(error)) => return Err(invalid("checksum".to_owned(), format!("{error}"))),
            Some(Ok(kind)) => kind,
            None => BlockChecksum::default(),
        };
        if written.level > LEVEL_NEWEST {
            let error = TopologyError::LaterLevel { found: written.level.into() };
            return Err(invalid("level".to_owned(), error.to_string()));
        }
        if written.pools.is_empty() {
            return Err(invalid("pools".to_owned(), "there are none; name disks in [[pools]]".to_owned()));
        }
        let mut written_disks = Vec::new();
        let mut endpoints = Vec::new();
        let mut seen = BTreeSet::new();
        let mut sets = Vec::new();
        for (pool, patterns) in written.pools.iter().map(|pool| &pool.endpoints).enumerate() {
            let field = || format!("pools[{pool}].endpoints");
            let disks = pool_disks(patterns).map_err(|what| invalid(field(), what))?;
            written_disks.extend(disks.iter().cloned());
            if let Some((first, other)) = mixed_schemes(&written_disks) {
                let what = format!(
                    "`{first}` and `{other}` have different schemes; use https for all, or http for all"
                );
                return Err(invalid(field(), what));
            }
            let disks: Vec<Endpoint> = disks.into_iter().map(|disk| disk.with_scheme(Scheme::Http)).collect();
            if let Some(duplicate) = disks.iter().find(|disk| !seen.insert((*disk).clone())) {
                return Err(invalid(field(), EndpointError::Duplicate(duplicate.to_string()).to_string()));
            }
            let grouped = endpoint::group(&disks, usize::from(coding.n()))
                .map_err(|error| invalid(field(), error.to_string()))?;
            let number = u16::try_from(pool).map_err(|_| invalid(field(), "too many pools".to_owned()))?;
            match &written.pools[pool].formatted {
                None => sets.extend(grouped.iter().map(|set| new_set(deployment, number, coding, set))),
                Some(formatted) => {
                    let local =
                        if written.pools.len() == 1 { local_sets(coding, &disks, formatted) } else { None };
                    let what = "it must list the id and size of each disk of `endpoints`, all on one node, and there must be no other pool";
                    let local =
                        local.ok_or_else(|| invalid(format!("pools[{pool}].formatted"), what.to_owned()))?;
                    sets.extend(local);
                }
            }
            endpoints.extend(disks);
        }
        if coding.m() == 0 && endpoints.len() > 1 {
            let what = "1+0 is for a single disk; choose a code with parity chunks, such as 1+1 or 2+2";
            return Err(invalid("ec".to_owned(), what.to_owned()));
        }
        // `partitions` has no default, because a default would have to be the same in all releases.
        let Some(partitions) = written.partitions else {
            let default = partitions_default(endpoints.len());
            let what = format!(
                "it is missing; for a new deployment with these disks write `partitions = {default}`"
            );
            return Err(invalid("partitions".to_owned(), what));
        };
        let min = sets.len();
        let max = partitions_max(endpoints.len());
        if !(min..=max).contains(&usize::from(partitions)) {
            let what = format!("{partitions} is not possible; with these disks use {min} to {max}");
            return Err(invalid("partitions".to_owned(), what));
        }
        let mut topology = TopologyJson::found(deployment, sets, Some(partitions));
        // Use the file's level, not this build's: a node or gateway that starts with this topology must be
        // able to connect to nodes that are not upgraded yet.
        topology.level = written.level;
        topology.keeps_reserve = true;
        topology.check().map_err(|error| invalid("pools".to_owned(), error.to_string()))?;
        if let Some(node) = endpoints[0].node()
            && written.pools[0].formatted.is_some()
        {
            topology = topology
                .after(&Change::NameNode { node: node.clone() })
                .map_err(|error| invalid("pools".to_owned(), error.to_string()))?;
        }
        Ok(ClusterFile {
            path: path.to_owned(),
            deployment,
            secrets,
            coding,
            block_checksum,
            disk_sizes: if written.small_disks { DiskSizes::Dev } else { DiskSizes::Full },
            credentials: CredentialsSection {
                access_key: written.credentials.access_key,
                secret_key: written.credentials.secret_key,
                file: None,
            },
            tls: written_disks.first().is_some_and(|disk| scheme(disk) == Some(Scheme::Https)),
            addresses: addresses_of(&written.addresses)
                .map_err(|what| invalid("addresses".to_owned(), what))?,
            endpoints,
            topology,
            exposed_mode: None,
        })
    }
}

/// Parses the `[addresses]` section. An error is a single sentence.
fn addresses_of(written: &BTreeMap<String, String>) -> Result<Addresses, String> {
    let parse = |text: &str| match text.parse::<NodeAddress>() {
        Ok(node) if !node.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) => {
            Ok(NodeAddress { scheme: Scheme::Http, ..node })
        }
        _ => Err(
            "each line needs the name and the address of a node, as in \"node1:9100\" = \"10.0.0.7:9100\""
                .to_owned(),
        ),
    };
    let mut addresses = Addresses::new();
    for (name, address) in written {
        let address = parse(address)?;
        if addresses.values().any(|other| *other == address) {
            return Err(format!("two nodes have the address {}", address.name()));
        }
        if addresses.insert(parse(name)?, address).is_some() {
            return Err(format!("{name} has two addresses"));
        }
    }
    Ok(addresses)
}

pub(crate) fn secret_of(text: &str) -> Option<Secret> {
    let bytes = STANDARD.decode(text).ok().filter(|bytes| bytes.len() == SECRET_BYTES)?;
    Secret::new(&bytes).ok()
}

/// Expands the endpoint patterns of one pool into its disks. An error is a single sentence.
fn pool_disks(patterns: &[String]) -> Result<Vec<Endpoint>, String> {
    if patterns.is_empty() {
        return Err("it names no disks".to_owned());
    }
    let disks = endpoint::expand(patterns).map_err(|error| error.to_string())?;
    for disk in &disks {
        let Some(node) = disk.node() else {
            return Err(format!(
                "`{disk}` is a path; a cluster file names each disk with its node, for example http://node1:9100{}",
                // Use an example path instead of a relative one, which would run into the port number in the
                // message.
                if disk.path().starts_with('/') { disk.path() } else { "/mnt/disk1" }
            ));
        };
        if node.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
            return Err(format!(
                "`{disk}`: {} is not the address of a node; write the node's own address",
                node.host
            ));
        }
    }
    Ok(disks)
}

fn scheme(disk: &Endpoint) -> Option<Scheme> {
    disk.node().map(|node| node.scheme)
}

/// Returns the first disk together with a disk that has a different URL scheme, if there is one.
fn mixed_schemes(disks: &[Endpoint]) -> Option<(&Endpoint, &Endpoint)> {
    let first = disks.first()?;
    disks.iter().find(|disk| scheme(disk) != scheme(first)).map(|other| (first, other))
}

/// Builds the sets of a deployment that was created with local disks. Returns `None` if the disks are not all
/// on one node, or if `formatted` does not contain one valid id for each disk.
fn local_sets(coding: Coding, disks: &[Endpoint], formatted: &[WrittenDisk]) -> Option<Vec<TopologySet>> {
    let is_one_node = disks.iter().all(|disk| disk.node() == disks[0].node());
    if !is_one_node || disks.len() != formatted.len() {
        return None;
    }
    let new = |(disk, known): (&Endpoint, &WrittenDisk)| {
        let uuid = DiskUuid(uuid::Uuid::parse_str(&known.id).ok()?);
        Some(NewDisk { uuid, endpoint: disk.path().parse().ok()?, capacity_bytes: known.bytes })
    };
    let disks: Vec<NewDisk> = disks.iter().zip(formatted).map(new).collect::<Option<_>>()?;
    Some(disks.chunks(usize::from(coding.n())).map(|set| TopologySet::new(0, coding, set.to_vec())).collect())
}

fn new_set(deployment: DeploymentId, pool: u16, coding: Coding, disks: &[Endpoint]) -> TopologySet {
    let disk = |endpoint: &Endpoint| NewDisk {
        uuid: DiskUuid::of_endpoint(deployment, endpoint),
        endpoint: endpoint.clone(),
        // The capacity is left unknown, because the topology has to be the same on every node.
        capacity_bytes: 0,
    };
    TopologySet::new(pool, coding, disks.iter().map(disk).collect())
}
