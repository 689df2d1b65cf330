//! `bucketsctl access`: who can reach what.

use super::access_check::{self, QuestionArgs};
use super::date;
use super::ways::{self, ListArgs};
use crate::ctl::{CtlError, Output, ServerArgs, bucket_name};
use buckets_admin_api::{Ability, AccessEntry, AccessHolder, AccessReport, Way, WayKind};
use buckets_tools_node::text::escape;
use buckets_tools_node::verdict::Exit;
use std::io::{self, Write};

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum AccessCommand {
    /// Show the buckets, folders, websites and links that strangers can reach
    Public(ServerArgs),
    /// Show who can read, write or destroy the objects of a bucket
    Bucket(BucketArgs),
    /// List everything that gives access, with its creator and the command that ends it
    ///
    /// The list has access keys, links, roles, batch jobs, the settings that open a bucket or send its objects
    /// elsewhere, tiers and sites.
    List(ListArgs),
    /// Show whether a user may do something: allowed, denied, or on what it depends (exit code 3)
    ///
    /// The answer covers all objects of a bucket or folder, and all values of the condition keys that --condition
    /// does not give.
    Check(QuestionArgs),
    /// Show the stored secrets that a disk may reveal without the master key, and those that cannot be decrypted
    Secrets(ServerArgs),
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct BucketArgs {
    /// The bucket
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    bucket: String,
    #[command(flatten)]
    server: ServerArgs,
}

pub(in crate::ctl) fn run(command: AccessCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (server, bucket) = match command {
        AccessCommand::Secrets(server) => return crate::ctl::stored_secrets::run(server, out),
        AccessCommand::Public(server) => (server, None),
        AccessCommand::Bucket(BucketArgs { bucket, server }) => (server, Some(bucket)),
        AccessCommand::List(args) => return ways::list(args, out),
        AccessCommand::Check(args) => return access_check::check(args, out),
    };
    let report = server.connect()?.access_report(bucket.as_deref())?;
    out.show(&report, |out| write_text(out, &report))
}

fn write_text(out: &mut dyn Write, report: &AccessReport) -> io::Result<()> {
    if report.entries.is_empty() && report.notes.is_empty() {
        writeln!(out, "nothing is open to strangers")?;
    }
    for entry in &report.entries {
        let website = if entry.is_website { " (also as a website)" } else { "" };
        writeln!(out, "{}: {}{website}", entry.bucket, escape::line(&holder(entry)))?;
        if let Some(link) = &entry.link {
            let end = link.expires_unix_ms.map_or_else(|| "it is revoked".to_owned(), date);
            let line = format!("to {}/{}, created by {}, until {end}", entry.bucket, link.key, link.creator);
            writeln!(out, "  {}", escape::line(&line))?;
        }
        if entry.is_website && entry.grants.is_empty() {
            writeln!(out, "  no object is open, so the website serves only redirects and errors")?;
        }
        for grant in &entry.grants {
            let ability = match grant.ability {
                Ability::Read => "read",
                Ability::List => "list",
                Ability::Write => "write",
                Ability::Destroy => "destroy",
                Ability::Manage => "manage",
                Ability::Other => "other",
            };
            let line = format!("{} by {} ({})", grant.resource, grant.by, grant.actions.join(", "));
            writeln!(out, "  {ability:<8} {}", escape::line(&line))?;
            for limit in &grant.limits {
                writeln!(out, "           {}", escape::line(limit))?;
            }
        }
    }
    let (keys, others): (Vec<&Way>, Vec<&Way>) = report.ways.iter().partition(|way| way.kind == WayKind::Key);
    for way in others {
        writeln!(out, "{}", escape::line(&ways::summary(way)))?;
        if way.kind == WayKind::Session && !keys.is_empty() {
            let names = Vec::from_iter(keys.iter().map(|key| key.name.as_str())).join(", ");
            writeln!(out, "  these keys of the bucket's account reach the bucket: {}", escape::line(&names))?;
        }
    }
    report.notes.iter().try_for_each(|note| writeln!(out, "{note}"))
}

fn holder(entry: &AccessEntry) -> String {
    let name = match &entry.account_name {
        Some(account_name) => format!("{account_name} ({})", entry.name),
        None => entry.name.clone(),
    };
    match entry.kind {
        AccessHolder::Anybody => "anybody".to_owned(),
        AccessHolder::AnyAccount => "anybody with a key of another account".to_owned(),
        AccessHolder::Account => format!("account {name}"),
        AccessHolder::Root => format!("the root user of account {name}"),
        AccessHolder::Members => format!("everybody in account {name}"),
        AccessHolder::User => format!("user {name}"),
        AccessHolder::Group => format!("group {name}"),
        AccessHolder::Role => format!("role {name}"),
        AccessHolder::Policy => format!("people who sign in with policy {name}"),
        AccessHolder::Link => format!("anybody with the link {name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::{AccessGrant, AccessLink};
    use buckets_tools_node::fixture::written;

    #[test]
    fn a_grant_is_shown_with_its_statement_and_its_conditions() {
        let grant = AccessGrant {
            ability: Ability::Read,
            resource: "site/a\n*".to_owned(),
            by: "statement 2 of the bucket policy".to_owned(),
            actions: vec!["s3:GetObject".to_owned()],
            limits: vec!["if it rains".to_owned()],
        };
        let entry = AccessEntry {
            bucket: "site".to_owned(),
            is_website: true,
            kind: AccessHolder::Anybody,
            name: String::new(),
            account_name: None,
            link: None,
            grants: vec![grant],
        };
        let closed = AccessEntry { bucket: "closed".to_owned(), grants: Vec::new(), ..entry.clone() };
        let link = AccessLink { key: "a/".to_owned(), creator: "alice".to_owned(), expires_unix_ms: None };
        let of_link = AccessEntry {
            bucket: "site".to_owned(),
            is_website: false,
            kind: AccessHolder::Link,
            name: "12ab".to_owned(),
            account_name: None,
            link: Some(link),
            grants: Vec::new(),
        };
        let report = AccessReport {
            entries: vec![closed, entry, of_link],
            ways: Vec::new(),
            notes: vec!["A note.".to_owned()],
            next: None,
        };
        let expected = "\
closed: anybody (also as a website)
  no object is open, so the website serves only redirects and errors
site: anybody (also as a website)
  read     site/a\\n* by statement 2 of the bucket policy (s3:GetObject)
           if it rains
site: anybody with the link 12ab
  to site/a/, created by alice, until it is revoked
A note.
";
        assert_eq!(written(|out| write_text(out, &report)), expected);
        assert_eq!(
            written(|out| write_text(out, &AccessReport::default())),
            "nothing is open to strangers\n"
        );
    }
}
