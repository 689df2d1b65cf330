//! `bucketsctl access secrets`: the stored secrets that an operator should replace.

use super::table::Table;
use super::{CtlError, Output, ServerArgs};
use buckets_admin_api::{StoredSecret, StoredSecrets};
use buckets_tools_node::text::escape;
use buckets_tools_node::verdict::Exit;
use std::io::{self, Write};

pub(super) fn run(server: ServerArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let secrets = server.connect()?.stored_secrets()?;
    out.show(&secrets, |out| write_text(out, &secrets))
}

fn write_text(out: &mut dyn Write, secrets: &StoredSecrets) -> io::Result<()> {
    if !secrets.is_protected {
        writeln!(
            out,
            "no master key protects the stored secrets, so none are listed: with `bucketsd server` or without a cluster file, each disk reveals \
             all of them; to protect them, see \"Secret keys of users\" in docs/reference/encryption.md"
        )?;
    } else if secrets.exposed.is_empty() {
        writeln!(out, "the master key has protected each stored secret from its beginning")?;
    } else {
        writeln!(
            out,
            "these secrets are older than their protection by the master key, so a disk may still reveal them:"
        )?;
        write_table(out, &secrets.exposed)?;
    }
    write_lost(out, &secrets.lost)
}

pub(super) fn write_lost(out: &mut dyn Write, lost: &[StoredSecret]) -> io::Result<()> {
    if lost.is_empty() {
        return Ok(());
    }
    writeln!(out, "these secrets cannot be decrypted, and so do not work:")?;
    write_table(out, lost)
}

fn write_table(out: &mut dyn Write, secrets: &[StoredSecret]) -> io::Result<()> {
    let mut table = Table::new(&["KIND", "NAME", "ACCOUNT", "REPLACE OR END IT WITH"]);
    for StoredSecret { kind, name, account, command } in secrets {
        let cells = [kind.as_str(), name, account.as_deref().unwrap_or("-"), command];
        table.row(cells.iter().map(|cell| escape::line(cell).to_string()).collect());
    }
    table.write(out)
}
