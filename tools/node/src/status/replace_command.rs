//! Completes the commands that concerns suggest with the flags that connect them to the deployment.
//!
//! What must hold: when run on the node of the disks and with the same environment, a completed command
//! connects in the same way as `bucketsctl info` did or, for the web console, with the keys of the node.

use crate::config::{NodeConfig, REGION_DEFAULT};
use crate::keys::credentials::{ACCESS_KEY_VARIABLE, Origin, SECRET_KEY_VARIABLE};
use crate::status::health_summary::REPLACE_COMMAND;
use crate::text::escape::shell_word;
use buckets_admin_api::{Concern, ServerInfo};
use buckets_text::HttpUrl;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// The configuration file of this machine's node. Commands fall back to it for the node's disks, and for the
/// server's address and credentials.
pub const INSTALLED_CONFIG: &str = "/etc/buckets/node.toml";

/// The subcommands that concerns suggest with all their arguments, and that connect to a running server. Commands
/// that work on the files of a stopped node must not be listed, because they have no `--endpoint`.
const CONNECTING: &[&str] = &[
    "disk remove",
    "job ",
    "key sso status",
    "master-key set-aside",
    "node admit",
    "node remove",
    "node undrain",
    "rebalance schedule",
    "recover ",
    "scrub resume",
    "secret replace",
    "set recode",
    "set reserve",
    "site confirm",
    "site status",
    "upgrade finish",
    "worker list",
];

/// How a command has to be run so that it reaches the deployment.
#[derive(Clone)]
pub struct Invocation {
    /// The flags for connecting to the server, except `--endpoint`.
    pub flags: Vec<String>,
    /// Whether a file is read that names the node's disks.
    pub has_config: bool,
    /// Must be false if the keys are in environment variables, which `sudo` would drop.
    pub needs_sudo: bool,
}

/// How a command on this node's machine reaches this node, according to the node's own settings.
#[derive(Clone)]
pub(crate) struct OwnAccess {
    invocation: Invocation,
    /// The file with root's keys, unless the command finds the keys by itself.
    credentials: Option<PathBuf>,
    /// The variables from which the node has root's keys, if no file has the keys.
    variables: Option<[&'static str; 2]>,
    /// The address for plain HTTP, or `None` if the node serves only HTTPS.
    http: Option<SocketAddr>,
}

impl OwnAccess {
    /// `origin` is where the node has found root's keys.
    pub(crate) fn new(config: &NodeConfig, origin: &Origin) -> OwnAccess {
        let is_installed = config.path.as_deref() == Some(Path::new(INSTALLED_CONFIG));
        let file = match (&config.path, &config.cluster) {
            (Some(path), _) => Some(("--config", path)),
            (None, Some(cluster)) if *origin == Origin::Configuration => {
                Some(("--cluster", &cluster.file.path))
            }
            (None, _) => None,
        };
        let mut flags = Vec::new();
        if let Some((flag, path)) = file
            && !is_installed
        {
            flags.extend([flag.to_owned(), absolute(path).display().to_string()]);
        }
        if config.region != REGION_DEFAULT {
            flags.extend(["--region".to_owned(), config.region.clone()]);
        }
        let credentials = match origin {
            Origin::File(path) | Origin::Generated(path) if config.credentials.file.is_none() => {
                Some(absolute(path))
            }
            _ => None,
        };
        let needs_sudo = is_installed && !matches!(origin, Origin::Environment | Origin::MinioEnvironment);
        OwnAccess {
            invocation: Invocation { flags, has_config: file.is_some(), needs_sudo },
            credentials,
            variables: match origin {
                Origin::Environment => Some([ACCESS_KEY_VARIABLE, SECRET_KEY_VARIABLE]),
                Origin::MinioEnvironment => Some(["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"]),
                _ => None,
            },
            http: config.serves_http.then_some(config.listen),
        }
    }

    /// Completes the commands in `info`. `reached_at` is the URL at which the caller has reached the node.
    /// That URL may lead through a proxy or a container's mapped port, so it is used only for HTTPS, whose
    /// certificate needs the right name.
    pub(crate) fn complete(&self, info: &mut ServerInfo, reached_at: &str) {
        let url = match self.http {
            Some(address) if address.ip().is_unspecified() => {
                format!("http://{}:{}", Ipv4Addr::LOCALHOST, address.port())
            }
            Some(address) => format!("http://{address}"),
            None => reached_at.to_owned(),
        };
        let mut invocation = self.invocation.clone();
        if let Some(file) = &self.credentials {
            invocation
                .flags
                .extend(["--credentials".to_owned(), intact_copy(file, info).display().to_string()]);
        }
        invocation.complete(info, &url);
        if let Some([user, password]) = self.variables {
            let step = format!("in a new shell, first export {user} and {password} as for the node");
            info.attention.iter_mut().for_each(|concern| add_step(concern, &step));
        }
    }
}

/// Adds `step` to the text of `concern`, if the concern has a command that connects to the server.
fn add_step(concern: &mut Concern, step: &str) {
    let connects = |command: &str| command.contains("bucketsctl ") && command.contains(" --endpoint ");
    if concern.command.as_deref().is_some_and(connects) {
        concern.detail = format!("{}; {step}", concern.detail);
    } else if let Some((text, ending)) = concern.detail.rsplit_once(": ")
        && connects(ending)
    {
        concern.detail = format!("{text} ({step}): {ending}");
    }
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns `file` or, if `file` lies on a disk, its copy on a disk that is in service. `bucketsd server` keeps
/// root's keys on all of its disks, and the disk from which it has read them may be the lost one.
fn intact_copy(file: &Path, info: &ServerInfo) -> PathBuf {
    let on_disk = info.disks().find_map(|disk| file.strip_prefix(&disk.path).ok());
    let intact = info.disks().find(|disk| disk.condition.is_in_service());
    match on_disk.zip(intact) {
        Some((on_disk, intact)) => Path::new(&intact.path).join(on_disk),
        None => file.to_owned(),
    }
}

impl Invocation {
    /// Gives the commands in `info` all the flags they need. That includes a command that ends the text of a
    /// concern. `url` is a URL of the node that has reported `info`.
    pub fn complete(&self, info: &mut ServerInfo, url: &str) {
        let mut concerns = std::mem::take(&mut info.attention);
        for concern in &mut concerns {
            if let Some(command) = &concern.command {
                let url = url_for(place_of(info, concern), info, url);
                if command.starts_with(REPLACE_COMMAND) {
                    concern.command = Some(self.command(command, info, &url));
                } else if let Some(completed) = self.connecting(command, &url) {
                    concern.command = Some(completed);
                }
            }
            if let Some((text, ending)) = concern.detail.rsplit_once(": ")
                && let Some(completed) = self.connecting(ending, url)
            {
                concern.detail = format!("{text}: {completed}");
            }
        }
        info.attention = concerns;
    }

    /// Returns `command` with its flags if it is one of [`CONNECTING`], and no prose follows it.
    fn connecting(&self, command: &str, url: &str) -> Option<String> {
        let rest = command.strip_prefix("bucketsctl ")?;
        if !CONNECTING.iter().any(|known| rest.starts_with(known)) || rest.contains([';', ',', '`']) {
            return None;
        }
        let sudo = if self.needs_sudo { "sudo " } else { "" };
        let mut words = vec![format!("{sudo}{command} --endpoint {}", shell_word(url))];
        // Each flag is followed by its value. These commands have no `--cluster`.
        let flags = self.flags.chunks(2).filter(|flag| flag[0] != "--cluster").flatten();
        words.extend(flags.map(|word| shell_word(word)));
        Some(words.join(" "))
    }

    fn command(&self, command: &str, info: &ServerInfo, url: &str) -> String {
        let command = if self.needs_sudo { command } else { command.trim_start_matches("sudo ") };
        let mut words = vec![command.to_owned()];
        // In a single-node deployment without a configuration file, pass all disks with `--disks`. If the
        // node is stopped before the command runs, the command can learn about the deployment only from the
        // node's other disks.
        if info.nodes.len() <= 1 && !self.has_config && info.disks().all(|disk| !disk.path.contains(',')) {
            let disks: Vec<&str> = info.disks().map(|disk| disk.path.as_str()).collect();
            words.push(format!("--disks {}", shell_word(&disks.join(","))));
        }
        words.push(format!("--endpoint {}", shell_word(url)));
        words.extend(self.flags.iter().map(|word| shell_word(word)));
        words.join(" ")
    }
}

/// Returns the node on which the command suggested by `concern` (a problem that the server reports) has to
/// run. Returns `None` if the concern names neither a node nor a disk with a known node.
pub fn place_of<'a>(info: &'a ServerInfo, concern: &'a Concern) -> Option<&'a str> {
    let disk = info.disks().find(|disk| concern.disk == Some(disk.number));
    concern.node.as_deref().or_else(|| disk?.node.as_deref())
}

/// Returns the server URL to use in a command that runs on `node`. A loopback address is replaced by the
/// server's host if `node` is another machine, where loopback would not reach this server.
fn url_for(node: Option<&str>, info: &ServerInfo, url: &str) -> String {
    let answering = info.nodes.iter().find(|node| node.own).map(|node| host_of(&node.name));
    let host = HttpUrl::parse(url).map_or("", |url| url.host);
    match answering.zip(node.map(host_of)) {
        Some((answering, there))
            if answering != there && HttpUrl::is_loopback(host) && !HttpUrl::is_loopback(answering) =>
        {
            url.replacen(host, answering, 1)
        }
        _ => url.to_owned(),
    }
}

fn host_of(authority: &str) -> &str {
    authority.rsplit_once(':').map_or(authority, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::info;
    use crate::status::health_summary::explained;
    use buckets_admin_api::DiskCondition;

    #[test]
    fn the_command_for_the_console_names_the_nodes_address_and_an_intact_copy_of_the_keys() {
        let command = |http: Option<&str>| {
            let access = OwnAccess {
                invocation: Invocation { flags: Vec::new(), has_config: false, needs_sudo: false },
                credentials: Some("/mnt/disk0/.buckets.sys/credentials.toml".into()),
                variables: None,
                http: http.map(|address| address.parse().unwrap()),
            };
            let mut conditions = [DiskCondition::Ok; 4];
            conditions[0] = DiskCondition::Missing;
            let mut info = explained(info(conditions));
            access.complete(&mut info, "https://s3.example.com");
            info.attention.remove(0).command.unwrap()
        };
        assert_eq!(
            command(Some("[::]:9000")),
            "bucketsctl disk replace /mnt/disk0 --node n1:9100 --endpoint http://127.0.0.1:9000 \
             --credentials /mnt/disk1/.buckets.sys/credentials.toml"
        );
        assert!(command(None).contains(" --endpoint https://s3.example.com "));
    }

    #[test]
    fn other_commands_connect_to_the_same_server() {
        let ok = DiskCondition::Ok;
        let missing = DiskCondition::Missing;
        let mut info = info([ok, missing, missing, ok]);
        (info.sets[0].writable, info.sets[0].full) = (false, true);
        let mut info = explained(info);
        let flags = ["--cluster", "/cluster.toml", "--region", "north"].map(str::to_owned).into();
        Invocation { flags, has_config: true, needs_sudo: false }.complete(&mut info, "http://n1:9007");
        let flags = "--endpoint http://n1:9007 --region north";
        let recover = format!("permanently lost: bucketsctl recover 1 2 {flags}");
        assert!(info.attention.iter().any(|found| found.detail.ends_with(&recover)), "{:?}", info.attention);
        let release = Some(format!("bucketsctl set reserve off {flags}"));
        assert!(info.attention.iter().any(|found| found.command == release), "{:?}", info.attention);
    }

    #[test]
    fn the_command_reaches_the_server_from_the_node_of_the_disk() {
        let command = |disk: usize, url, needs_sudo| {
            let mut conditions = [DiskCondition::Ok; 4];
            conditions[disk] = DiskCondition::Missing;
            let flags = ["--ca", "/my ca.pem"].map(str::to_owned).into();
            let invocation = Invocation { flags, has_config: needs_sudo, needs_sudo };
            let mut info = explained(info(conditions));
            invocation.complete(&mut info, url);
            info.attention.remove(0).command.unwrap()
        };
        assert_eq!(
            command(1, "http://127.0.0.1:9000", false),
            "bucketsctl disk replace /mnt/disk1 --node n2:9100 --endpoint http://n1:9000 --ca '/my ca.pem'"
        );
        for (disk, url) in [(0, "http://127.0.0.1:9000"), (1, "https://s3.example.com")] {
            let command = command(disk, url, true);
            assert!(command.starts_with("sudo ") && command.contains(url), "{command}");
        }
    }
}
