//! Prints the list of everything that gives access: for `bucketsctl access list`, and in the messages of the
//! commands that end a user or a key.

use super::{IdentityArgs, date};
use crate::ctl::{CtlError, Output, bucket_name};
use buckets_admin_api::{Way, WayKind, WayQuery, Ways};
use buckets_client::AdminClient;
use buckets_tools_node::text::escape;
use buckets_tools_node::verdict::Exit;
use std::io::{self, Write};
use std::sync::mpsc;
use std::time::Duration;

/// A message names at most this many ways that go on sending objects or their names elsewhere.
const NAMED_MAX: usize = 10;
/// How long ending a user or key waits for the count of what ends too.
const COUNT_TIME_MAX: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ListArgs {
    /// Only what this user has or has made, and all whose creator is not recorded
    #[arg(long, value_name = "USER", conflicts_with_all = ["key", "bucket"])]
    user: Option<String>,
    /// Only what was made with this access key, and all whose creator is not recorded
    #[arg(long, value_name = "ACCESS_KEY", conflicts_with_all = ["account", "bucket"])]
    key: Option<String>,
    /// Only what can lead into this bucket
    #[arg(long, value_name = "BUCKET", value_parser = bucket_name, conflicts_with = "account")]
    bucket: Option<String>,
    #[command(flatten)]
    common: IdentityArgs,
}

pub(super) fn list(args: ListArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let ListArgs { user, key, bucket, common } = args;
    let (account, client) = common.connect()?;
    let [account, user, key, bucket] = [&account, &user, &key, &bucket].map(Option::as_deref);
    let all = client.ways(WayQuery { account, user, key, bucket, kinds: &[] })?;
    out.show(&all, |out| {
        match user.or(key) {
            Some(subject) => {
                writeln!(out, "These end with {subject}:")?;
                all.ways
                    .iter()
                    .filter(|way| way.ends_with_subject)
                    .try_for_each(|way| write_way(out, way))?;
                let mut others = all.ways.iter().filter(|way| !way.ends_with_subject).peekable();
                if others.peek().is_some() {
                    writeln!(out)?;
                    writeln!(out, "These outlive {subject}, who may have made them:")?;
                }
                others.try_for_each(|way| write_way(out, way))?;
            }
            None => all.ways.iter().try_for_each(|way| write_way(out, way))?,
        }
        all.notes.iter().try_for_each(|note| writeln!(out, "{note}"))
    })
}

fn write_way(out: &mut dyn Write, way: &Way) -> io::Result<()> {
    writeln!(out, "{}", escape::line(&summary(way)))?;
    if let Some(why) = &way.closed_because {
        writeln!(out, "  closed   {}", escape::line(why))?;
    }
    if way.kind != WayKind::Session {
        let key = way.creator_key.as_ref().map(|key| format!(" with the key {key}")).unwrap_or_default();
        let time = way.created_unix_ms.map(|unix_ms| format!(", {}", date(unix_ms))).unwrap_or_default();
        let creator = format!("{}{key}{time}", way.creator.as_deref().unwrap_or("unknown"));
        writeln!(out, "  made by  {}", escape::line(&creator))?;
    }
    writeln!(out, "  to end   {}", escape::line(&way.end_commands.join(" && ")))
}

/// Returns a line with the kind and name of a way, and what the way reaches.
pub(in crate::ctl) fn summary(way: &Way) -> String {
    let bucket = way.bucket.as_ref().map(|bucket| format!("{bucket}: ")).unwrap_or_default();
    let name = if way.name.is_empty() { String::new() } else { format!(" {}", way.name) };
    format!("{bucket}{}{name}: {}", way.kind.noun(), way.reaches)
}

/// What the message about the end of a user or key says about the ways of one kind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mention {
    /// The ways end too, and the message counts them with these nouns for one and for several.
    Counted(&'static str, &'static str),
    /// The ways go on sending objects or their names to other servers, and the message names them.
    Named,
    /// The help of the command says what happens to the ways, or they give nothing to a user who has ended.
    None,
}

fn mention(kind: WayKind) -> Mention {
    match kind {
        WayKind::Link => Mention::Counted("link", "links"),
        WayKind::BatchJob => Mention::Counted("batch job", "batch jobs"),
        WayKind::Replication | WayKind::Notification | WayKind::Tier | WayKind::Site => Mention::Named,
        WayKind::Key
        | WayKind::Session
        | WayKind::Role
        | WayKind::BucketPolicy
        | WayKind::Acl
        | WayKind::Website
        | WayKind::AccessLog => Mention::None,
    }
}

/// How a command ends a user or a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Disabling,
    NewSecret,
    RemovingKey,
    RemovingUser,
}

/// Runs `change`, which ends the user or key of `subject` and prints its result. Then tells on standard error what
/// else has ended, so that the standard output stays the same for scripts.
pub(super) fn end(
    client: &AdminClient,
    subject: WayQuery<'_>,
    ending: Ending,
    change: impl FnOnce() -> Result<Exit, CtlError>,
) -> Result<Exit, CtlError> {
    // The change can remove the records of links, so they are counted first.
    let lines = consequences(client, subject, ending);
    let exit = change()?;
    lines.iter().for_each(|line| escape::tell(format_args!("{}", escape::line(line))));
    Ok(exit)
}

fn consequences(client: &AdminClient, subject: WayQuery<'_>, ending: Ending) -> Vec<String> {
    let name = subject.user.or(subject.key).unwrap_or_default();
    let is_wanted = |kind: &WayKind| match mention(*kind) {
        Mention::Counted(..) => true,
        Mention::Named => ending == Ending::RemovingUser,
        Mention::None => false,
    };
    let kinds: Vec<WayKind> = WayKind::ALL.iter().copied().filter(is_wanted).collect();
    // Nothing may keep an administrator from ending access, so a failed or slow count only makes the message less exact.
    let Some(all) = list_in_time(client, subject, kinds.clone()) else {
        return vec![format!(
            "the links and batch jobs of {name}, if there are any, have stopped working too"
        )];
    };
    let mut lines = Vec::new();
    for kind in kinds {
        let Mention::Counted(one, several) = mention(kind) else { continue };
        let count = all.ways.iter().filter(|way| way.kind == kind && way.is_open()).count();
        let (noun, verb) = if count == 1 { (one, "has") } else { (several, "have") };
        let until =
            if ending == Ending::Disabling { format!(", until {name} is enabled") } else { String::new() };
        lines.extend(
            (count > 0).then(|| format!("{count} {noun} of {name} {verb} stopped working too{until}")),
        );
    }
    let lasting: Vec<&Way> = all.ways.iter().filter(|way| mention(way.kind) == Mention::Named).collect();
    if !lasting.is_empty() {
        lines.push(
            "these go on, whoever has set them up; `bucketsctl access list` shows how to end each:"
                .to_owned(),
        );
        lines.extend(lasting.iter().take(NAMED_MAX).map(|way| format!("  {}", summary(way))));
        lines
            .extend((lasting.len() > NAMED_MAX).then(|| format!("  and {} more", lasting.len() - NAMED_MAX)));
    }
    lines.extend(all.notes);
    lines
}

/// Returns the ways of `subject`, or `None` if listing them fails or takes longer than [`COUNT_TIME_MAX`].
fn list_in_time(client: &AdminClient, subject: WayQuery<'_>, kinds: Vec<WayKind>) -> Option<Ways> {
    let client = client.clone();
    let names = [subject.account, subject.user, subject.key].map(|name| name.map(str::to_owned));
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let [account, user, key] = names.each_ref().map(Option::as_deref);
        sender.send(client.ways(WayQuery { account, user, key, bucket: None, kinds: &kinds }).ok()).ok()
    });
    receiver.recv_timeout(COUNT_TIME_MAX).ok()?
}
