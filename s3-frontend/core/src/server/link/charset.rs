//! Tells browsers that a linked text file is in UTF-8. Most clients upload text without naming its character set,
//! and browsers then assume an old encoding of the visitor's region.

use crate::server::response::{Response, ResponseBody};

/// The number of bytes at the start of a file that are examined.
const EXAMINED_BYTES: usize = 16 << 10;
/// HTML and CSS name their own character set within this many bytes.
const DECLARATION_BYTES: usize = 1024;

/// Adds `charset=utf-8` to the content type of a text file, unless the file seems to have another encoding.
pub(super) fn add(response: &mut Response) {
    let Response { head, body } = response;
    let start = match body {
        ResponseBody::Blocks { first, .. }
            if head.status() == 200 && head.value("Content-Encoding").is_none() =>
        {
            Some(&first[..first.len().min(EXAMINED_BYTES)])
        }
        _ => None,
    };
    if head.value("Content-Type").is_some_and(|content_type| needs_utf8(content_type, start))
        && let Some(content_type) = head.remove("Content-Type")
    {
        head.header("Content-Type", &format!("{}; charset=utf-8", content_type.trim_end_matches([';', ' '])));
    }
}

/// `start` is the beginning of the file, or `None` if the response does not have it.
fn needs_utf8(content_type: &str, start: Option<&[u8]>) -> bool {
    let content_type = content_type.to_ascii_lowercase();
    let (essence, parameters) = content_type.split_once(';').unwrap_or((&content_type, ""));
    // `start` may end in the middle of a character.
    let is_utf8 = |start: &[u8]| str::from_utf8(start).err().is_none_or(|error| error.error_len().is_none());
    let declares_charset = |start: &[u8]| {
        start[..start.len().min(DECLARATION_BYTES)]
            .windows(7)
            .any(|word| word.eq_ignore_ascii_case(b"charset"))
    };
    let is_unlabelled_text = match essence.trim() {
        // XML is in UTF-8 unless its first line names another encoding.
        "text/xml" => false,
        "text/html" | "text/css" => start.is_some_and(|start| !declares_charset(start)),
        "application/json" | "application/javascript" => true,
        essence => essence.starts_with("text/"),
    };
    is_unlabelled_text && !parameters.contains("charset") && start.is_none_or(is_utf8)
}
