//! `bucketsctl access check` and `bucketsctl policy simulate`: whether a user may do something.

use super::IdentityArgs;
use crate::ctl::{CtlError, Output};
use buckets_admin_api::{AccessAnswer, AccessCheck, AccessQuestion, IdentityRequest, Simulation};
use buckets_client::AdminClient;
use buckets_tools_node::text::escape;
use buckets_tools_node::verdict::Exit;
use std::collections::BTreeMap;
use std::io::{self, Write};

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct QuestionArgs {
    /// The user (- for unsigned requests)
    #[arg(value_name = "USER")]
    user: String,
    /// The action, such as s3:GetObject
    #[arg(value_name = "ACTION")]
    action: String,
    /// The bucket, BUCKET/FOLDER/ or BUCKET/KEY
    #[arg(value_name = "RESOURCE", default_value = "", hide_default_value = true)]
    resource: String,
    /// A condition key with its value, such as aws:SourceIp=10.1.2.3 or s3:prefix=a/; may be repeated
    #[arg(long = "condition", value_name = "KEY=VALUE", value_parser = condition)]
    conditions: Vec<(String, String)>,
    #[command(flatten)]
    common: IdentityArgs,
}

impl QuestionArgs {
    fn connect(self) -> Result<(AccessQuestion, AdminClient), CtlError> {
        let QuestionArgs { user, action, resource, conditions: given, common } = self;
        let (account, client) = common.connect()?;
        let user = if user == "-" { String::new() } else { user };
        let resource = resource.trim_start_matches("s3://").trim_start_matches("arn:aws:s3:::").to_owned();
        let mut conditions = BTreeMap::<String, Vec<String>>::new();
        for (key, value) in given {
            conditions.entry(key).or_default().push(value);
        }
        Ok((
            AccessQuestion { account, user, is_sender: false, action, resource, draft: None, conditions },
            client,
        ))
    }
}

fn condition(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE, such as aws:SourceIp=10.1.2.3")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(super) fn simulate(args: QuestionArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (question, client) = args.connect()?;
    let simulation: Simulation = client.identities(&IdentityRequest::Simulate(question))?;
    let verdict = if simulation.is_allowed { "allowed" } else { "denied" };
    out.show(&simulation, |out| writeln!(out, "{verdict}: {}", simulation.reason))
}

pub(super) fn check(args: QuestionArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (question, client) = args.connect()?;
    let check: AccessCheck = client.identities(&IdentityRequest::Check(question))?;
    let exit = out.show(&check, |out| write_text(out, &check))?;
    // A script that knows only two answers must not take this one for either of them.
    Ok(if check.answer == AccessAnswer::Depends { Exit::Degraded } else { exit })
}

fn write_text(out: &mut dyn Write, check: &AccessCheck) -> io::Result<()> {
    let verdict = match check.answer {
        AccessAnswer::Yes => "allowed",
        AccessAnswer::No => "denied",
        AccessAnswer::Depends => "depends",
    };
    writeln!(out, "{verdict}: {}", escape::line(&check.reason))?;
    for case in &check.cases {
        writeln!(out, "  {} by {}", escape::line(&case.resource), escape::line(&case.by))?;
        for limit in &case.limits {
            writeln!(out, "    {}", escape::line(limit))?;
        }
    }
    Ok(())
}
