//! Prints the results of commands, and asks the user for confirmation.

use super::terminal::width;
use super::{CtlError, watch};
use buckets_tools_node::text::escape::Escaped;
use buckets_tools_node::verdict::Exit;
use rustix::termios::tcgetwinsize;
use std::fmt;
use std::io::{self, IsTerminal, Write};

/// The `--json` output of commands that only confirm what they did, for example `{"removed":"alice"}`.
#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Confirmation<'a> {
    Created(&'a str),
    Changed(&'a str),
    Removed(&'a str),
    Restored(&'a str),
    Dropped(bool),
}

/// The user's confirmation of an irreversible action.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Consent {
    /// Do not ask for confirmation, although the action cannot be undone; required without a terminal
    #[arg(long)]
    yes: bool,
}

impl Consent {
    /// Whether `--yes` was given.
    pub(super) fn is_given(&self) -> bool {
        self.yes
    }

    /// Asks the user for confirmation, unless `--yes` was given. `consequence` is a sentence that describes
    /// the irreversible change.
    pub(super) fn ask(&self, consequence: &str) -> Result<(), CtlError> {
        if self.yes { Ok(()) } else { confirm(consequence, "This cannot be undone. Continue?") }
    }
}

/// Shows `consequence` and `question`, and fails unless the user answers yes. Without a terminal, it fails and
/// advises `--yes`.
pub(super) fn confirm(consequence: &str, question: &str) -> Result<(), CtlError> {
    if !io::stdin().is_terminal() {
        return Err(CtlError::Other(format!("{consequence} To skip this question, add --yes")));
    }
    write!(Escaped(io::stderr()), "{consequence} {question} [y/N] ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CtlError::Other("nothing was changed".to_owned())),
    }
}

/// Moves the cursor to the upper left corner and clears the screen.
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[J";

/// The destination and format of a command's results. Text written through its `Write` implementation is
/// [`Escaped`].
pub(super) struct Output<'a> {
    pub(super) to: &'a mut dyn Write,
    /// Whether `--json` was given.
    pub(super) is_json: bool,
}

impl Output<'_> {
    /// Writes a result as JSON if `--json` was given, and otherwise in human-readable form by calling `text`.
    pub(super) fn show(
        &mut self,
        result: &impl serde::Serialize,
        text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<Exit, CtlError> {
        if self.is_json {
            write_json(self, result)?
        } else {
            text(self)?
        }
        Ok(Exit::Ok)
    }

    /// Writes binary content without escaping. Fails if standard output is a terminal.
    pub(super) fn write_binary(&mut self, content: &[u8]) -> io::Result<()> {
        if io::stdout().is_terminal() {
            return Err(io::Error::other("it is a terminal; redirect it, or name a file with --output"));
        }
        self.to.write_all(content)?;
        self.to.flush()
    }

    /// Like [`Self::show`], but for a result that replaces the previous one. Redraws the screen on a
    /// terminal, or writes one line of JSON with `--json`.
    pub(super) fn update(
        &mut self,
        result: &impl serde::Serialize,
        text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        // The output is buffered and written in one call, so that the screen does not flicker.
        let mut screen = Vec::new();
        if self.is_json {
            watch::line(&mut Escaped(&mut screen), result)?;
        } else {
            text(&mut Escaped(&mut screen))?;
            if io::stdout().is_terminal() {
                let (rows, columns) =
                    tcgetwinsize(io::stdout()).map_or((0, 0), |size| (size.ws_row, size.ws_col));
                let top = top_of(&String::from_utf8_lossy(&screen), rows.into(), columns.into());
                screen = [CLEAR_SCREEN, top.as_bytes()].concat();
            }
        }
        self.to.write_all(&screen)?;
        self.to.flush()
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Escaped(&mut *self.to).write(bytes)
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) -> io::Result<()> {
        Escaped(&mut *self.to).write_fmt(text)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Truncates `text` so that a terminal can show it without scrolling the first lines away. If `rows` or
/// `columns` is 0, the size is unknown and the whole text is returned.
fn top_of(text: &str, rows: usize, columns: usize) -> String {
    let rows_of = |line: &str| width(line).div_ceil(columns.max(1)).max(1);
    // The text needs fewer than `rows` rows to fit, because the cursor occupies the row below it.
    if rows == 0 || columns == 0 || text.lines().map(rows_of).sum::<usize>() < rows {
        return text.to_owned();
    }
    let mut left = rows.saturating_sub(2);
    let mut top = String::new();
    for line in text.lines() {
        let Some(rest) = left.checked_sub(rows_of(line)) else { break };
        left = rest;
        top.push_str(line);
        top.push('\n');
    }
    top + "...\n"
}

/// Writes an indented JSON value and a newline.
pub(super) fn write_json(out: &mut dyn Write, value: &impl serde::Serialize) -> io::Result<()> {
    serde_json::to_writer_pretty(&mut *out, value)?;
    writeln!(out)
}

/// Formats a value, or returns `?` if it is unknown. An unknown value is never shown as zero.
pub(super) fn or_unknown(value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| "?".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::top_of;

    #[test]
    fn the_first_lines_stay_on_the_screen() {
        let text = "safe\n0123456789\nlast\n";
        assert_eq!(top_of(text, 5, 8), text);
        assert_eq!(top_of(text, 4, 8), "safe\n...\n");
        assert_eq!(top_of(text, 4, 10), text);
        assert_eq!(top_of(text, 0, 0), text);
    }
}
