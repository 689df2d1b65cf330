//! Writes XML.
//!
//! What must hold: every valid key can be read back. As in S3, characters that XML 1.0 does not allow are
//! written as character references. Clients whose parsers reject such references use `encoding-type=url`.

use crate::protocol::date::{self, DateText};
use crate::protocol::http::response::push_number;
use crate::protocol::http::target::{Slash, encode_into};

/// The namespace of S3's documents.
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// The start of every document.
pub(crate) const DECLARATION: &[u8] = b"<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

pub struct XmlWriter {
    out: Vec<u8>,
    /// The root element, which `into_bytes` closes. Empty if there is no element to close.
    root: &'static str,
    /// The most recently formatted date, in Unix milliseconds and as text. It is cached because objects that were
    /// written together often have the same date.
    last_date: Option<(u64, DateText<24>)>,
}

impl XmlWriter {
    pub fn document() -> XmlWriter {
        XmlWriter { out: DECLARATION.to_vec(), root: "", last_date: None }
    }

    /// Starts a document whose root element has S3's namespace. `into_bytes` closes the root.
    pub(crate) fn with_root(root: &'static str) -> XmlWriter {
        let mut xml = XmlWriter { root, ..XmlWriter::document() };
        xml.open_with(root, &[("xmlns", NAMESPACE)]);
        xml
    }

    /// Reserves capacity, so that a long document is not copied as it grows.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    /// Starts a fragment, which can be appended to a document with [`XmlWriter::add`].
    pub fn part() -> XmlWriter {
        XmlWriter { out: Vec::new(), root: "", last_date: None }
    }

    pub fn add(&mut self, part: &XmlWriter) {
        self.out.extend_from_slice(&part.out);
    }

    /// Returns the number of bytes written so far.
    pub fn len(&self) -> usize {
        self.out.len()
    }

    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// Appends raw markup, or text that needs no escaping. With long pieces this is faster than `open`,
    /// `text` and `close`, which matters for elements that occur 1,000 times in a document.
    #[inline]
    pub(crate) fn markup<const N: usize>(&mut self, pieces: [&str; N]) {
        for piece in &pieces {
            self.out.extend_from_slice(piece.as_bytes());
        }
    }

    pub fn open(&mut self, name: &str) {
        self.markup(["<", name, ">"]);
    }

    pub fn open_with(&mut self, name: &str, attributes: &[(&str, &str)]) {
        self.markup(["<", name]);
        for &(attribute, value) in attributes {
            self.markup([" ", attribute, "=\""]);
            escape(value, &mut self.out);
            self.markup(["\""]);
        }
        self.markup([">"]);
    }

    pub fn close(&mut self, name: &str) {
        self.markup(["</", name, ">"]);
    }

    /// Writes `<name>text</name>`, escaping the text.
    pub fn text(&mut self, name: &str, text: &str) {
        self.open(name);
        escape(text, &mut self.out);
        self.close(name);
    }

    /// Writes `<name>text</name>` for text that needs no escaping, such as our own names and numbers.
    pub(crate) fn plain(&mut self, name: &str, text: &str) {
        debug_assert!(!text.contains(needs_escape), "{text} has to be escaped");
        self.markup(["<", name, ">", text, "</", name, ">"]);
    }

    /// Like [`XmlWriter::text`], but for messages: characters that XML does not allow are replaced, so that
    /// every parser can read the document.
    pub fn lossy_text(&mut self, name: &str, text: &str) {
        let is_allowed = |c: char| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
        if text.chars().all(is_allowed) {
            self.text(name, text);
        } else {
            let allowed = text.chars().map(|c| if is_allowed(c) { c } else { '\u{fffd}' });
            self.text(name, &allowed.collect::<String>());
        }
    }

    /// Writes escaped text into the currently open element.
    pub fn content(&mut self, text: &str) {
        escape(text, &mut self.out);
    }

    /// Writes URL-encoded text into the currently open element. Such text needs no XML escaping.
    pub(crate) fn url_encoded_content(&mut self, text: &str) {
        encode_into(text, Slash::Keep, &mut self.out);
    }

    pub fn number(&mut self, name: &str, value: u64) {
        self.open(name);
        self.number_content(value);
        self.close(name);
    }

    /// Writes a number into the currently open element.
    pub(crate) fn number_content(&mut self, value: u64) {
        push_number(&mut self.out, value);
    }

    pub fn boolean(&mut self, name: &str, value: bool) {
        self.plain(name, if value { "true" } else { "false" });
    }

    /// Writes an element with a timestamp. The time is truncated to whole seconds, because clients compare it
    /// with dates in HTTP headers, which have no fractions of a second.
    pub fn date(&mut self, name: &str, unix_ms: u64) {
        self.exact_date(name, unix_ms / 1000 * 1000);
    }

    /// Writes an element with a timestamp that keeps its milliseconds.
    pub(crate) fn exact_date(&mut self, name: &str, unix_ms: u64) {
        self.open(name);
        self.date_content(unix_ms);
        self.close(name);
    }

    /// Writes a timestamp with its milliseconds into the currently open element.
    pub(crate) fn date_content(&mut self, unix_ms: u64) {
        let (_, date) = match self.last_date {
            Some(last) if last.0 == unix_ms => last,
            _ => *self.last_date.insert((unix_ms, date::iso8601_millis(unix_ms))),
        };
        self.out.extend_from_slice(date.as_bytes());
    }

    /// Writes an `ETag` element, with quotes. `etag` is not escaped, so it must be an ETag that this server
    /// generated.
    pub(crate) fn etag(&mut self, etag: impl AsRef<[u8]>) {
        self.markup(["<ETag>&quot;"]);
        self.out.extend_from_slice(etag.as_ref());
        self.markup(["&quot;</ETag>"]);
    }

    pub fn into_bytes(mut self) -> Vec<u8> {
        if !self.root.is_empty() {
            self.close(self.root);
        }
        self.out
    }
}

fn escape(text: &str, out: &mut Vec<u8>) {
    // Fast path: most texts are short and need no escaping.
    if !text.bytes().fold(false, |any, byte| any | MAY_NEED_ESCAPE[usize::from(byte)]) {
        out.extend_from_slice(text.as_bytes());
        return;
    }
    let mut rest = text;
    while let Some(at) = rest.find(|c: char| needs_escape(c)) {
        let (plain, after) = rest.split_at(at);
        out.extend_from_slice(plain.as_bytes());
        let mut characters = after.chars();
        match characters.next() {
            Some('&') => out.extend_from_slice(b"&amp;"),
            Some('<') => out.extend_from_slice(b"&lt;"),
            Some('>') => out.extend_from_slice(b"&gt;"),
            Some('"') => out.extend_from_slice(b"&quot;"),
            Some(other) => out.extend_from_slice(format!("&#x{:X};", other as u32).as_bytes()),
            None => {}
        }
        rest = characters.as_str();
    }
    out.extend_from_slice(rest.as_bytes());
}

/// For each byte, whether it can be the first byte of a character that `needs_escape` matches. 0xef starts
/// U+FFFE and U+FFFF, but also characters that need no escaping.
static MAY_NEED_ESCAPE: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0;
    while byte < table.len() {
        table[byte] = matches!(byte as u8, b'&' | b'<' | b'>' | b'"' | 0..=0x1f | 0x7f | 0xef);
        byte += 1;
    }
    table
};

fn needs_escape(character: char) -> bool {
    matches!(character, '&' | '<' | '>' | '"' | '\0'..='\x1f' | '\x7f' | '\u{fffe}' | '\u{ffff}')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::s3::xml::reader;

    #[test]
    fn documents_are_written_in_order() {
        let mut xml = XmlWriter::with_root("A");
        xml.text("B", "a & <b> \"c\"\r\n\u{1}\u{20ac}\u{ffff}");
        xml.number("C", 12);
        xml.boolean("D", false);
        for unix_ms in [1_255_369_830_999, 1_255_369_830_000, 1_255_369_831_000] {
            xml.date("E", unix_ms);
        }
        xml.etag("f-1");
        assert_eq!(
            String::from_utf8(xml.into_bytes()).unwrap(),
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<A xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
             <B>a &amp; &lt;b&gt; &quot;c&quot;&#xD;&#xA;&#x1;\u{20ac}&#xFFFF;</B><C>12</C><D>false</D>\
             <E>2009-10-12T17:50:30.000Z</E><E>2009-10-12T17:50:30.000Z</E><E>2009-10-12T17:50:31.000Z</E>\
             <ETag>&quot;f-1&quot;</ETag></A>"
        );
    }

    #[test]
    fn lossy_text_is_always_valid_xml() {
        let mut xml = XmlWriter::document();
        xml.lossy_text("A", "a\u{1}\u{ffff}\u{10000}\u{20ac}");
        assert!(
            String::from_utf8(xml.into_bytes())
                .unwrap()
                .ends_with("<A>a\u{fffd}\u{fffd}\u{10000}\u{20ac}</A>")
        );
    }

    proptest::proptest! {
        #[test]
        fn every_text_is_read_back(text in "\\PC{0,40}|[\\t\\r\\n -~]{0,40}") {
            let mut xml = XmlWriter::with_root("A");
            xml.text("B", &text);
            let mut found = None;
            reader::read(&xml.into_bytes(), |path, value| {
                if path == "A/B" {
                    found = Some(value.to_owned());
                }
                Ok(())
            })
            .unwrap();
            proptest::prop_assert_eq!(found, Some(text));
        }
    }
}
