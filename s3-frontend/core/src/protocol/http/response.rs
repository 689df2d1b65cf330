//! Response heads.
//!
//! What must hold: a header value must never reach the output with a line break in it, because that would let
//! a client inject headers.

use crate::protocol::date::DateText;
use memchr::memmem;

/// The HTTP statuses that have a reason phrase and a request counter in the metrics. Any other status is sent
/// with an empty reason phrase.
pub(crate) const STATUSES: &[(u16, &str)] = &[
    (100, "Continue"),
    (200, "OK"),
    (201, "Created"),
    (202, "Accepted"),
    (204, "No Content"),
    (206, "Partial Content"),
    (301, "Moved Permanently"),
    (302, "Found"),
    (303, "See Other"),
    (304, "Not Modified"),
    (307, "Temporary Redirect"),
    (308, "Permanent Redirect"),
    (400, "Bad Request"),
    (401, "Unauthorized"),
    (403, "Forbidden"),
    (404, "Not Found"),
    (405, "Method Not Allowed"),
    (406, "Not Acceptable"),
    (408, "Request Timeout"),
    (409, "Conflict"),
    (410, "Gone"),
    (411, "Length Required"),
    (412, "Precondition Failed"),
    (413, "Content Too Large"),
    (416, "Range Not Satisfiable"),
    (421, "Misdirected Request"),
    (422, "Unprocessable Content"),
    (426, "Upgrade Required"),
    (431, "Request Header Fields Too Large"),
    (500, "Internal Server Error"),
    (501, "Not Implemented"),
    (502, "Bad Gateway"),
    (503, "Service Unavailable"),
    (505, "HTTP Version Not Supported"),
    (507, "Insufficient Storage"),
];

/// The reason phrase of a status.
pub(crate) fn reason(status: u16) -> &'static str {
    STATUSES.iter().find(|(known, _)| *known == status).map_or("", |(_, reason)| reason)
}

/// The interim response to `Expect: 100-continue`.
pub(crate) const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// A response head, written into a buffer that the connection reuses.
#[derive(Debug)]
pub struct ResponseHead {
    status: u16,
    out: Vec<u8>,
}

impl ResponseHead {
    /// Starts a response head in `buffer`, discarding the buffer's previous content.
    pub(crate) fn start(mut buffer: Vec<u8>, status: u16, date: &DateText<29>) -> ResponseHead {
        buffer.clear();
        let mut head = ResponseHead { status, out: buffer };
        head.write_status(status);
        head.out.extend_from_slice(b"\r\nServer: Buckets\r\nDate: ");
        head.out.extend_from_slice(date.as_bytes());
        head.out.extend_from_slice(b"\r\n");
        head
    }

    fn write_status(&mut self, status: u16) {
        self.out.extend_from_slice(b"HTTP/1.1 ");
        push_number(&mut self.out, u64::from(status));
        self.out.push(b' ');
        self.out.extend_from_slice(reason(status).as_bytes());
    }

    pub(crate) fn status(&self) -> u16 {
        self.status
    }

    /// Replaces the status, and keeps the headers.
    pub(crate) fn with_status(mut self, status: u16) -> ResponseHead {
        let mut rest = std::mem::take(&mut self.out);
        rest.drain(..rest.iter().position(|byte| *byte == b'\r').unwrap_or_default());
        self.write_status(status);
        self.out.append(&mut rest);
        ResponseHead { status, out: self.out }
    }

    /// Returns the value of the first header called `name`. The name is compared case-sensitively.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        let lines = std::str::from_utf8(&self.out).unwrap_or_default().split("\r\n");
        lines
            .filter_map(|line| line.split_once(": "))
            .find(|(known, _)| *known == name)
            .map(|(_, value)| value)
    }

    /// Removes a header and returns its value.
    pub(crate) fn remove(&mut self, name: &str) -> Option<String> {
        let value = self.value(name)?.to_owned();
        let line = format!("\r\n{name}: {value}");
        let start = memmem::find(&self.out, line.as_bytes())?;
        self.out.drain(start..start + line.len());
        Some(value)
    }

    /// Adds a header. Control characters in the value become spaces, so that text from a client cannot start
    /// a new line.
    pub fn header(&mut self, name: &str, value: &str) {
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b": ");
        let start = self.out.len();
        self.out.extend_from_slice(value.as_bytes());
        for byte in &mut self.out[start..] {
            *byte = if byte.is_ascii_control() { b' ' } else { *byte };
        }
        self.out.extend_from_slice(b"\r\n");
    }

    pub(crate) fn number(&mut self, name: &str, value: u64) {
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b": ");
        push_number(&mut self.out, value);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Adds the `ETag` header, putting quotes around `etag`.
    pub(crate) fn etag(&mut self, etag: &str) {
        self.out.extend_from_slice(b"ETag: \"");
        self.out.extend_from_slice(etag.as_bytes());
        self.out.extend_from_slice(b"\"\r\n");
    }

    /// Terminates the head with an empty line and returns the buffer.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.out.extend_from_slice(b"\r\n");
        self.out
    }
}

/// Appends `value` in decimal.
pub(crate) fn push_number(out: &mut Vec<u8>, mut value: u64) {
    let mut digits = [0u8; 20];
    let mut start = digits.len();
    loop {
        start -= 1;
        digits[start] = b'0' + (value % 10) as u8;
        value /= 10;
        if value == 0 {
            break;
        }
    }
    out.extend_from_slice(&digits[start..]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::date::imf_fixdate;

    #[test]
    fn a_head_is_written_in_full() {
        let mut head = ResponseHead::start(b"old".to_vec(), 206, &imf_fixdate(784_111_777));
        head.etag("abc");
        head.number("Content-Length", 10);
        head.header("x-amz-meta-a", "b");
        assert_eq!(
            String::from_utf8(head.finish()).unwrap(),
            "HTTP/1.1 206 Partial Content\r\nServer: Buckets\r\nDate: Sun, 06 Nov 1994 08:49:37 GMT\r\n\
             ETag: \"abc\"\r\nContent-Length: 10\r\nx-amz-meta-a: b\r\n\r\n"
        );
    }

    #[test]
    fn the_statuses_of_restores_and_catalogs_are_known() {
        let reasons = [202, 401, 406, 422].map(reason);
        assert_eq!(reasons, ["Accepted", "Unauthorized", "Not Acceptable", "Unprocessable Content"]);
    }

    #[test]
    fn the_status_can_change() {
        let mut head = ResponseHead::start(Vec::new(), 200, &imf_fixdate(0));
        head.header("a", "b");
        let head = head.with_status(404);
        assert_eq!((head.status(), head.value("a"), head.value("b")), (404, Some("b"), None));
        assert!(head.finish().starts_with(b"HTTP/1.1 404 Not Found\r\nServer: "));
    }

    #[test]
    fn a_header_can_be_removed() {
        let mut head = ResponseHead::start(Vec::new(), 200, &imf_fixdate(0));
        head.etag("a");
        head.header("b", "c");
        assert_eq!((head.remove("ETag"), head.remove("ETag")), (Some("\"a\"".to_owned()), None));
        assert!(head.finish().ends_with(b"GMT\r\nb: c\r\n\r\n"));
    }

    #[test]
    fn a_value_cannot_start_a_new_line() {
        let mut head = ResponseHead::start(Vec::new(), 200, &imf_fixdate(0));
        head.header("Content-Type", "a\r\nSet-Cookie: b");
        assert!(
            String::from_utf8(head.finish()).unwrap().ends_with("Content-Type: a  Set-Cookie: b\r\n\r\n")
        );
    }

    #[test]
    fn numbers_are_decimal() {
        for value in [0, 7, 10, 4096, u64::MAX] {
            let mut out = Vec::new();
            push_number(&mut out, value);
            assert_eq!(out, value.to_string().into_bytes());
        }
    }
}
