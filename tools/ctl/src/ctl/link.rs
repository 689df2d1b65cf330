//! `bucketsctl link`

use super::identity::date;
use super::table::Table;
use super::{Confirmation, CtlError, Output, ServerArgs};
use buckets_admin_api::{LinkInfo, LinkState, NewLink};
use buckets_client::AdminClient;
use buckets_identity::link::{hash_of, is_folder, name_of};
use buckets_tools_node::text::age::AgeLimit;
use buckets_tools_node::text::escape::{line, tell};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::{self, Write};

#[derive(Debug, clap::Subcommand)]
pub(super) enum LinkCommand {
    /// Create a link to a file or a folder, and print its URL
    Create {
        /// A file, a folder with a slash at its end, or a whole bucket
        #[arg(value_name = "BUCKET[/PATH]")]
        path: String,
        /// How long the link works, such as 12h, 90d or never [default: as long as you may choose, up to 30d]
        #[arg(long, value_name = "AGE")]
        expires: Option<AgeLimit>,
        /// Share whatever is stored under the file's name, and not only the content that the file has now
        #[arg(long)]
        follow: bool,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// List your links that have not expired, each with its state
    List {
        #[arg(value_name = "BUCKET")]
        bucket: Option<String>,
        /// Also list the links of other users, without their URLs
        #[arg(long)]
        all: bool,
        /// List only the links that this access key or its sessions have made
        #[arg(long, value_name = "ACCESS_KEY", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        key: Option<String>,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Let links work again that a restore has suspended
    ///
    /// A restored link may have been revoked after the backup. The exit code is 3 if one of the links does not work afterwards.
    Resume {
        /// The names that `link list --all` shows, or the links' URLs
        #[arg(value_name = "LINK", required_unless_present = "all")]
        links: Vec<String>,
        /// Resume all suspended links
        #[arg(long, conflicts_with = "links")]
        all: bool,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// End a link at once
    Revoke {
        /// The name that `link list` shows, or the link's URL
        #[arg(value_name = "LINK")]
        link: String,
        #[command(flatten)]
        server: ServerArgs,
    },
}

/// A link with its whole URL, which only the key that made the link gets.
#[derive(Serialize)]
struct ShownLink {
    #[serde(flatten)]
    info: LinkInfo,
    url: Option<String>,
}

impl ShownLink {
    fn new(endpoint: &str, info: LinkInfo) -> ShownLink {
        let endpoint = info.public_url.as_deref().unwrap_or(endpoint);
        let url = info.path.as_ref().map(|path| format!("{endpoint}{path}"));
        ShownLink { info, url }
    }
}

pub(super) fn run(command: LinkCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        LinkCommand::Create { path, expires, follow, server } => {
            let path = path.strip_prefix("s3://").unwrap_or(&path);
            let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
            let expires_seconds = expires.map(|AgeLimit(age)| age.map_or(0, |age| age.as_secs()));
            let new =
                NewLink { bucket: bucket.to_owned(), key: key.to_owned(), expires_seconds, follows: follow };
            let client = server.connect()?;
            let link = ShownLink::new(&client.url(), client.create_link(&new)?);
            out.show(&link, |out| {
                // Only the URL goes to standard output, so that a script can use it.
                tell_terms(&link.info, follow);
                writeln!(out, "{}", link.url.as_deref().unwrap_or_default())
            })
        }
        LinkCommand::List { bucket, all, key, server } => {
            let client = server.connect()?;
            let mut links = client.links(bucket.as_deref(), key.as_deref(), all)?;
            links.sort_by_key(|link| link.created_unix_ms);
            let endpoint = client.url();
            let links: Vec<ShownLink> =
                links.into_iter().map(|link| ShownLink::new(&endpoint, link)).collect();
            out.show(&links, |out| write_list(out, &links))
        }
        LinkCommand::Resume { links, all, server } => resume(&server.connect()?, &links, all, out),
        LinkCommand::Revoke { link, server } => {
            let name = name_in(&link);
            server.connect()?.revoke_link(&name)?;
            out.show(&Confirmation::Removed(&name), |out| writeln!(out, "revoked the link {name}"))
        }
    }
}

/// Says for how long a new link works, and what it serves. `follows` is whether `--follow` was given.
fn tell_terms(link: &LinkInfo, follows: bool) {
    let end = link.expires_unix_ms.map_or_else(|| "it is revoked".to_owned(), date);
    let session = if link.is_of_session { ", or until your session ends" } else { "" };
    let limit = link.reason.as_ref().map(|reason| format!(", but {reason}")).unwrap_or_default();
    tell(format_args!("the link {} works until {end}{session}{limit}", link.name));
    if link.shares_one_content {
        tell(
            "it stops working if the file gets other content; a link made with --follow would serve that content",
        );
    } else if !follows && !is_folder(&link.key) {
        tell(
            "it also serves any later file with this name; new links share only one content after `bucketsctl upgrade \
             finish`, here and at all sites",
        );
    }
}

/// Returns the state of a link in words, with its reason.
pub(super) fn state_text(link: &LinkInfo) -> String {
    let state = link.state.name();
    match (&link.reason, link.state) {
        (Some(reason), LinkState::Works) => format!("{state}, but {reason}"),
        (None, _) | (_, LinkState::Suspended) => state.to_owned(),
        (Some(reason), _) => format!("{state}: {reason}"),
    }
}

/// Returns the name of a link with its target and its creator.
pub(super) fn title(link: &LinkInfo) -> String {
    format!("the link {} to {}/{}, of {}", link.name, link.bucket, link.key, creator_name(link))
}

fn creator_name(link: &LinkInfo) -> &str {
    link.creator.splitn(6, ':').last().unwrap_or_default()
}

/// Resumes the links in `named` or, with `wants_all`, all suspended links that have not ended.
fn resume(
    client: &AdminClient,
    named: &[String],
    wants_all: bool,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let mut links = client.links(None, None, true)?;
    if wants_all {
        links.retain(|link| link.is_suspended);
    } else {
        let names: Vec<String> = named.iter().map(|text| name_in(text)).collect();
        links.retain(|link| names.contains(&link.name));
        if let Some(name) = names.iter().find(|name| links.iter().all(|link| link.name != **name)) {
            return Err(CtlError::Other(format!("nothing was resumed, because there is no link {name}")));
        }
    }
    let mut resumed = Vec::new();
    let mut unchanged = Vec::new();
    for link in links {
        // A link whose key is disabled stays suspended, or else enabling the key would open the link unnoticed.
        if link.state == LinkState::Suspended {
            resumed.push(client.resume_link(&link.name)?);
        } else {
            unchanged.push(link);
        }
    }
    out.show(&serde_json::json!({ "resumed": resumed, "unchanged": unchanged }), |out| {
        for (verb, links) in [("resumed", &resumed), ("not resumed:", &unchanged)] {
            for link in links {
                writeln!(out, "{}", line(&format!("{verb} {} ({})", title(link), state_text(link))))?;
            }
        }
        if resumed.is_empty() && unchanged.is_empty() {
            writeln!(out, "no link is suspended")
        } else {
            Ok(())
        }
    })?;
    let all_work = resumed.iter().chain(&unchanged).all(|link| link.state == LinkState::Works);
    Ok(if all_work { Exit::Ok } else { Exit::Degraded })
}

/// Returns the name of the link whose URL or secret is `text`, or else `text` itself. The secret is not sent to the
/// server, which would show it in its trace of requests.
fn name_in(text: &str) -> String {
    let below = text.split_once("/_share/").map_or(text, |(_, below)| below);
    let secret = below.split(['/', '?']).next().unwrap_or_default();
    name_of(secret, &hash_of(secret)).unwrap_or_else(|| text.to_owned())
}

fn write_list(out: &mut dyn Write, links: &[ShownLink]) -> io::Result<()> {
    if links.is_empty() {
        return writeln!(out, "there are no links");
    }
    let mut table = Table::new(&["NAME", "LEADS TO", "CREATOR", "KEY", "EXPIRES", "STATE", "URL"]);
    for ShownLink { info, url } in links {
        table.row(vec![
            info.name.clone(),
            format!("{}/{}", info.bucket, info.key),
            creator_name(info).to_owned(),
            info.access_key.as_deref().unwrap_or("-").to_owned(),
            info.expires_unix_ms.map_or_else(|| "never".to_owned(), date),
            state_text(info),
            url.as_deref().unwrap_or("-").to_owned(),
        ]);
    }
    table.write(out)
}
