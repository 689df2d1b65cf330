//! Completes the disk replacement commands that `bucketsctl info` suggests. The server knows the disks and
//! their node, but not the flags with which the operator connects to the server.
//!
//! What must hold: when run on the node of the disks and with the same environment, the suggested command
//! connects to the deployment in the same way as `bucketsctl info` did.

use super::ServerArgs;
use super::target::{installed_config, variable};
use buckets_admin_api::{Concern, ServerInfo};
use buckets_text::HttpUrl;
use buckets_tools_node::status::health_summary::REPLACE_COMMAND;
use buckets_tools_node::text::escape::shell_word;

/// The connection flags and environment with which `bucketsctl info` was run, so that the commands it
/// suggests connect in the same way.
pub(super) struct Invocation {
    /// The flags that were given for connecting to the server, except `--endpoint`.
    flags: Vec<String>,
    /// Whether a configuration file is read, which names the node's disks.
    has_config: bool,
    needs_sudo: bool,
}

impl Invocation {
    pub(super) fn for_server(server: &ServerArgs) -> Invocation {
        let has_config = server.config.is_some() || installed_config().is_some();
        // Suggest `sudo` only if there is a configuration file. Without one, the keys are usually in
        // environment variables, which `sudo` would drop.
        Invocation {
            flags: server.flags(),
            has_config,
            needs_sudo: has_config && variable("SUDO_USER").is_some(),
        }
    }

    /// Returns a copy of `info` in which the disk replacement commands have all the flags they need. `url` is
    /// the URL at which the server responded.
    pub(super) fn complete(&self, info: &ServerInfo, url: &str) -> ServerInfo {
        let complete = |concern: &Concern| {
            let command = concern.command.as_ref().map(|command| {
                if command.starts_with(REPLACE_COMMAND) {
                    self.command(command, info, &url_for(place_of(info, concern), info, url))
                } else {
                    command.clone()
                }
            });
            Concern { command, ..concern.clone() }
        };
        ServerInfo { attention: info.attention.iter().map(complete).collect(), ..info.clone() }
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
pub(super) fn place_of<'a>(info: &'a ServerInfo, concern: &'a Concern) -> Option<&'a str> {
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
    use buckets_admin_api::DiskCondition;
    use buckets_tools_node::fixture::info;
    use buckets_tools_node::status::health_summary::explained;

    #[test]
    fn the_command_reaches_the_server_from_the_node_of_the_disk() {
        let command = |disk: usize, url, needs_sudo| {
            let mut conditions = [DiskCondition::Ok; 4];
            conditions[disk] = DiskCondition::Missing;
            let flags = ["--ca", "/my ca.pem"].map(str::to_owned).into();
            let invocation = Invocation { flags, has_config: needs_sudo, needs_sudo };
            invocation.complete(&explained(info(conditions)), url).attention.remove(0).command.unwrap()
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
