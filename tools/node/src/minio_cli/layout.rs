//! The folders of the command line, and the erasure code that MinIO would choose for them.

use super::environment::Environment;
use super::error::ServerError;
use crate::cluster::Addresses;
use buckets_ring::endpoint::{self, EndpointError, NodeAddress, Scheme};
use buckets_ring::topology::MemberState;
use buckets_ring::{Coding, Endpoint, TopologyJson};
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

const PARITY_VARIABLE: &str = "MINIO_STORAGE_CLASS_STANDARD";
const SET_DISKS_VARIABLE: &str = "MINIO_ERASURE_SET_DRIVE_COUNT";
/// Number of disks in MinIO's largest erasure set.
const SET_DISKS_MAX: u8 = 16;

#[derive(Debug)]
pub(super) struct Layout {
    /// The folders of each pool: absolute paths, or URLs with the scheme `http` and the inter-node port. No
    /// pool is empty.
    pub(super) pools: Vec<Vec<Endpoint>>,
    pub(super) is_https: bool,
    /// The inter-node port minus the S3 port.
    pub(super) port_offset: u16,
    parity: Option<u8>,
    set_disks: Option<u8>,
}

impl Layout {
    /// Parses the folder patterns of the command line. `port` is the default for URLs without a port.
    pub(super) fn parse(
        patterns: &[String],
        port: u16,
        port_offset: u16,
        environment: &Environment<'_>,
    ) -> Result<Layout, ServerError> {
        let expand = |pattern: &String| -> Result<Vec<Endpoint>, ServerError> {
            endpoint::expand_pattern(pattern)?.iter().map(|text| folder(text, port)).collect()
        };
        let mut pools = patterns.iter().map(expand).collect::<Result<Vec<_>, _>>()?;
        let all = pools.concat();
        let scheme = |disk: &Endpoint| disk.node().map(|node| node.scheme);
        let first = scheme(all.first().ok_or(ServerError::NoFolders)?);
        // Called only for validation: rejects duplicates, and a mix of paths and URLs.
        endpoint::expand(&all.iter().map(Endpoint::to_string).collect::<Vec<_>>())?;
        if all.iter().any(|disk| scheme(disk) != first) {
            return Err(ServerError::MixedSchemes);
        }
        let mut places = BTreeSet::new();
        if let Some(disk) =
            all.iter().find(|disk| !places.insert((disk.node().map(|node| &node.host), disk.path())))
        {
            return Err(ServerError::SharedFolder(disk.path().to_owned()));
        }
        // Each pattern is a separate pool only if all patterns contain ranges. Otherwise all folders form one
        // pool.
        if !patterns.iter().all(|pattern| pattern.contains('{')) {
            pools = vec![all];
        }
        for disk in pools.iter_mut().flatten() {
            *disk = between_nodes(disk, port_offset)?;
        }
        Ok(Layout {
            pools,
            is_https: first == Some(Scheme::Https),
            port_offset,
            parity: number(environment, PARITY_VARIABLE, "EC:")?,
            set_disks: number(environment, SET_DISKS_VARIABLE, "")?,
        })
    }

    /// Returns the nodes that the URLs name. The set is empty if the folders are local paths.
    pub(super) fn nodes(&self) -> BTreeSet<&NodeAddress> {
        self.pools.iter().flatten().filter_map(Endpoint::node).collect()
    }

    pub(super) fn folders_of(&self, node: Option<&NodeAddress>) -> Vec<Endpoint> {
        self.pools.iter().flatten().filter(|disk| disk.node() == node).cloned().collect()
    }

    /// The erasure code of a new deployment.
    pub(super) fn coding(&self) -> Result<Coding, ServerError> {
        if self.pools.iter().flatten().count() == 1 {
            return Ok(Coding::SINGLE);
        }
        let disks = self.disks_per_set()?;
        let parity_max = disks / 2;
        let parity = self.parity.unwrap_or(parity_max.min(4));
        let coding = (1..=parity_max).contains(&parity).then(|| Coding::new(disks - parity, parity));
        coding.flatten().ok_or_else(|| {
            let what =
                format!("EC:{parity} is not possible in sets of {disks} disks; use EC:1 to EC:{parity_max}");
            ServerError::setting(PARITY_VARIABLE, what)
        })
    }

    /// Returns the number of disks per erasure set, which must divide the size of every pool.
    /// MINIO_ERASURE_SET_DRIVE_COUNT may specify the number. Otherwise the largest size that spreads a set
    /// evenly over the nodes is chosen or, if there is no such size, the largest possible size.
    fn disks_per_set(&self) -> Result<u8, ServerError> {
        let divides = |size: &u8| self.pools.iter().all(|pool| pool.len().is_multiple_of(usize::from(*size)));
        let is_even = |size: &u8| {
            self.pools.iter().all(|pool| {
                let nodes = pool.iter().map(Endpoint::node).collect::<BTreeSet<_>>().len();
                nodes.is_multiple_of(usize::from(*size)) || usize::from(*size).is_multiple_of(nodes)
            })
        };
        let mut sizes = (2..=SET_DISKS_MAX).filter(divides);
        let folders = self.pools.iter().map(|pool| pool.len().to_string()).collect::<Vec<_>>().join(" and ");
        match self.set_disks {
            Some(wanted) => sizes.find(|size| *size == wanted).ok_or_else(|| {
                let what = format!(
                    "{wanted} is not a number from 2 to {SET_DISKS_MAX} that divides {folders} folders"
                );
                ServerError::setting(SET_DISKS_VARIABLE, what)
            }),
            None => sizes.max_by_key(|size| (is_even(size), *size)).ok_or(ServerError::NoSetSize(folders)),
        }
    }

    /// Returns warnings if the requested parity differs from the parity of an active set, or if a URL names a
    /// node that the deployment does not have.
    pub(super) fn differences(&self, topology: &TopologyJson, moved: &Addresses) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut codings =
            topology.sets.iter().filter(|set| set.state == MemberState::Active).map(|set| set.coding);
        if let Some(parity) = self.parity
            && let Some(coding) = codings.find(|coding| coding.m() != parity)
        {
            warnings.push(format!(
                "{PARITY_VARIABLE} says EC:{parity}, but the code stays {coding}; `bucketsctl set recode` changes it"
            ));
        }
        // Only nodes are compared here, because startup already reports problems with this node's folders.
        let known: BTreeSet<_> =
            topology.disks().filter_map(|(.., disk)| disk.endpoint.node()).chain(moved.values()).collect();
        let ever = || topology.sets.iter().flat_map(|set| &set.disks).filter_map(|disk| disk.endpoint.node());
        warnings.extend(self.nodes().difference(&known).map(|node| {
            if ever().any(|other| other == *node) {
                return format!("{} was removed from the deployment, so its URLs are ignored", node.name());
            }
            format!(
                "{} is not a node of the deployment; see \"Lost and new disks\" in docs/reference/server.md",
                node.name()
            )
        }));
        warnings
    }
}

/// Parses one folder into an absolute path or a URL with a port. `port` is used if the URL has none.
fn folder(text: &str, port: u16) -> Result<Endpoint, ServerError> {
    let Some((scheme, rest)) = text.split_once("://") else {
        let path =
            absolute(Path::new(text)).map_err(|error| ServerError::Write { path: text.into(), error })?;
        return Ok(path.display().to_string().parse()?);
    };
    match (text.parse(), rest.split_once('/')) {
        (Err(error @ EndpointError::Port(_)), Some((host, path))) => {
            Ok(format!("{scheme}://{host}:{port}/{path}").parse().map_err(|_| error)?)
        }
        (parsed, _) => Ok(parsed?),
    }
}

/// Makes `path` absolute and resolves `..`, which the path of a disk must not contain.
fn absolute(path: &Path) -> std::io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path)?.components() {
        resolved.push(component);
        if component == Component::ParentDir {
            resolved = resolved.canonicalize()?;
        }
    }
    Ok(resolved)
}

/// Returns the folder's endpoint as it appears in a cluster file, with the inter-node port instead of the S3
/// port.
fn between_nodes(disk: &Endpoint, port_offset: u16) -> Result<Endpoint, ServerError> {
    let Some(node) = disk.node() else { return Ok(disk.clone()) };
    let port = node.port.checked_add(port_offset).ok_or_else(|| {
        let what = format!("port {} plus {port_offset} is above 65535; choose a lower offset", node.port);
        ServerError::setting("--node-port-offset", what)
    })?;
    Ok(disk.clone().at(&NodeAddress { scheme: Scheme::Http, host: node.host.clone(), port }))
}

fn number(environment: &Environment<'_>, name: &str, prefix: &str) -> Result<Option<u8>, ServerError> {
    let parse = |text: String| {
        let number = text.trim().strip_prefix(prefix).and_then(|digits| digits.parse().ok());
        number.ok_or_else(|| ServerError::setting(name, format!("`{text}` is not a value such as {prefix}4")))
    };
    environment.get(name).map(parse).transpose()
}
