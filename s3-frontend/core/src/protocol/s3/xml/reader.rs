//! Reads XML.
//!
//! What must hold:
//! - The caller limits the size of a document. The reader limits its depth, the length of names and texts,
//!   and the number of elements in each parent, before the caller sees them. Time and memory are therefore
//!   linear in the size.
//! - A DOCTYPE, and with it any custom entity, is an error. Text mixed with child elements is also an error,
//!   because no caller would look at it.
//! - Namespace prefixes are ignored, as clients send all kinds. Callers see the root element by the name that
//!   AWS documents.
//! - Other tasks can run while `read_with_pauses` parses a document. The large documents of DeleteObjects and
//!   CompleteMultipartUpload are parsed that way.

use super::documents::Schema;
use crate::protocol::limits::{
    XML_DEPTH_MAX, XML_ELEMENTS_MAX, XML_NAME_BYTES_MAX, XML_NAMES_MAX, XML_TEXT_BYTES_MAX,
};
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesRef, BytesStart, Event};

/// Number of XML events (elements, texts, comments) that are parsed before yielding to other tasks. Parsing
/// them takes about 5 µs.
const EVENTS_PER_PAUSE: usize = 32;

/// The error for an element that does not match the schema of its document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the XML is malformed")]
pub struct MalformedXml;

/// Why a document was refused, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{fault} at /{path}")]
pub struct XmlError {
    fault: Fault,
    path: String,
}

impl XmlError {
    pub(crate) fn is_of_syntax(&self) -> bool {
        self.fault == Fault::Syntax
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Fault {
    #[error("invalid XML")]
    Syntax,
    #[error("an unknown, incomplete or invalid element")]
    Schema,
    #[error("text where only elements belong")]
    StrayText,
    #[error("more than {XML_DEPTH_MAX} levels of elements")]
    Depth,
    #[error("a name of more than {XML_NAME_BYTES_MAX} bytes")]
    LongName,
    #[error("a text of more than {XML_TEXT_BYTES_MAX} bytes")]
    LongText,
    #[error("more than {XML_NAMES_MAX} different elements")]
    Names,
    #[error("more than {0} of this element")]
    Count(usize),
}

/// Parses a small document, and calls `visit` at the end of each element. `visit` receives the path of
/// element names from the root (`Delete/Object/Key`) and the element's text, which is empty if the element
/// has children.
pub fn read(
    document: &[u8],
    mut visit: impl FnMut(&str, &str) -> Result<(), MalformedXml>,
) -> Result<(), XmlError> {
    let mut reader = DocumentReader::new(document);
    while reader.read_event(&mut visit).map_err(|fault| reader.error(fault))? {}
    Ok(())
}

/// Like [`read`], but for a large document: it regularly calls `pause` to let other tasks run.
pub(crate) async fn read_with_pauses(
    document: &[u8],
    pause: impl AsyncFn(),
    mut visit: impl FnMut(&str, &str) -> Result<(), MalformedXml>,
) -> Result<(), XmlError> {
    let mut reader = DocumentReader::new(document);
    loop {
        for _ in 0..EVENTS_PER_PAUSE {
            if !reader.read_event(&mut visit).map_err(|fault| reader.error(fault))? {
                return Ok(());
            }
        }
        pause().await;
    }
}

/// Resolves a reference such as `&amp;` or `&#13;` to its character. `name` is the part between `&` and `;`.
pub fn referenced_character(name: &str) -> Option<char> {
    match resolve_xml_entity(name) {
        Some(text) => text.chars().next(),
        None => BytesRef::new(name).resolve_char_ref().ok()?,
    }
}

/// The state of reading a document.
struct DocumentReader<'a> {
    reader: quick_xml::Reader<&'a [u8]>,
    schema: Option<&'static Schema>,
    path: String,
    open: Vec<OpenElement>,
    had_root: bool,
}

/// The content read so far of an element that is still open.
#[derive(Default)]
struct OpenElement {
    text: String,
    /// The names of the element's children, each with its number of occurrences.
    children: Vec<(String, usize)>,
}

impl<'a> DocumentReader<'a> {
    fn new(document: &'a [u8]) -> DocumentReader<'a> {
        let document = document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document);
        let reader = quick_xml::Reader::from_reader(document);
        DocumentReader { reader, schema: None, path: String::new(), open: Vec::new(), had_root: false }
    }

    fn error(&self, fault: Fault) -> XmlError {
        XmlError { fault, path: self.path.clone() }
    }

    /// Processes the next XML event. Returns false at the end of the document.
    fn read_event(
        &mut self,
        visit: &mut impl FnMut(&str, &str) -> Result<(), MalformedXml>,
    ) -> Result<bool, Fault> {
        match self.reader.read_event().map_err(|_| Fault::Syntax)? {
            Event::Start(element) => self.open(&element)?,
            Event::Empty(element) => {
                self.open(&element)?;
                self.close(visit)?;
            }
            Event::End(_) => self.close(visit)?,
            Event::Text(text) if text.len() > self.text_bytes_max() => return Err(Fault::LongText),
            Event::Text(text) => self.add_text(&text)?,
            Event::GeneralRef(name) => {
                self.add_text(referenced_character(&name).ok_or(Fault::Syntax)?.encode_utf8(&mut [0; 4]))?
            }
            Event::CData(data) => self.add_text(&data)?,
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            Event::Eof if self.had_root && self.open.is_empty() => return Ok(false),
            Event::DocType(_) | Event::Eof => return Err(Fault::Syntax),
        }
        Ok(true)
    }

    fn open(&mut self, element: &BytesStart<'_>) -> Result<(), Fault> {
        if element.name().as_ref().len() > XML_NAME_BYTES_MAX {
            return Err(Fault::LongName);
        }
        if self.open.len() == XML_DEPTH_MAX {
            return Err(Fault::Depth);
        }
        let name = element.local_name().into_inner();
        // quick-xml accepts any name. Reject a name with a slash, which would look like a path of several
        // elements, and an empty name, which would look like its parent.
        if name.is_empty() || name.contains('/') {
            return Err(Fault::Syntax);
        }
        match self.open.last_mut() {
            None if self.had_root => return Err(Fault::Syntax),
            None => {
                (self.had_root, self.schema) = (true, Schema::of_root(name));
                self.path.push_str(self.schema.map_or(name, |schema| schema.root));
            }
            Some(parent) => {
                let count = parent.add_child(name)?;
                self.path.push('/');
                self.path.push_str(name);
                let count_max = self.schema.map_or(XML_ELEMENTS_MAX, |schema| schema.count_max(name));
                if count > count_max {
                    return Err(Fault::Count(count_max));
                }
            }
        }
        self.open.push(OpenElement::default());
        Ok(())
    }

    fn text_bytes_max(&self) -> usize {
        if self.schema.is_some_and(|schema| schema.has_long_texts) { usize::MAX } else { XML_TEXT_BYTES_MAX }
    }

    fn add_text(&mut self, text: &str) -> Result<(), Fault> {
        // In a request document with a known schema, the root element must not contain text.
        let may_have_text = self.open.len() > 1 || self.schema.is_none();
        let bytes_max = self.text_bytes_max();
        match self.open.last_mut().filter(|element| may_have_text && element.children.is_empty()) {
            Some(element) if element.text.len() + text.len() > bytes_max => {
                return Err(Fault::LongText);
            }
            Some(element) => element.text.push_str(text),
            None if text.trim().is_empty() => {}
            None => return Err(Fault::StrayText),
        }
        Ok(())
    }

    fn close(&mut self, visit: &mut impl FnMut(&str, &str) -> Result<(), MalformedXml>) -> Result<(), Fault> {
        let element = self.open.pop().ok_or(Fault::Syntax)?;
        visit(&self.path, &element.text).map_err(|MalformedXml| Fault::Schema)?;
        self.path.truncate(self.path.rfind('/').unwrap_or(0));
        Ok(())
    }
}

impl OpenElement {
    /// Records a child element, and returns how many children with this name there are so far.
    fn add_child(&mut self, name: &str) -> Result<usize, Fault> {
        if !self.text.trim().is_empty() {
            return Err(Fault::StrayText);
        }
        self.text.clear();
        if let Some((_, count)) = self.children.iter_mut().find(|(known, _)| known == name) {
            *count += 1;
            return Ok(*count);
        }
        if self.children.len() == XML_NAMES_MAX {
            return Err(Fault::Names);
        }
        self.children.push((name.to_owned(), 1));
        Ok(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn walk(document: &str) -> Result<Vec<(String, String)>, XmlError> {
        let mut seen = Vec::new();
        read(document.as_bytes(), |path, text| {
            seen.push((path.to_owned(), text.to_owned()));
            Ok(())
        })?;
        Ok(seen)
    }

    #[test]
    fn elements_are_visited_at_their_end() {
        let seen = walk(
            "\u{feff}<?xml version=\"1.0\"?><!-- c --><s:A xmlns:s='u'> <B>x&amp;<![CDATA[<y>]]>&#x41;</B>\n<C/></s:A>\n",
        )
        .unwrap();
        let seen: Vec<_> = seen.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
        assert_eq!(seen, [("A/B", "x&<y>A"), ("A/C", ""), ("A", "")]);
    }

    #[test]
    fn malformed_documents_are_refused() {
        for document in [
            "",
            "  ",
            "text",
            "<A>",
            "<A></B>",
            "<A/B></A/B>",
            "<A><B/C>x</B/C></A>",
            "<A/><B/>",
            "<A/>text",
            "<A><B></A></B>",
            "<A>&unknown;</A>",
            "<!DOCTYPE a [<!ENTITY b \"c\">]><A>&b;</A>",
            "<!DOCTYPE a><A/>",
            "<A",
            "</A>",
            "<a><a><a><a><a><a><a><a><a/></a></a></a></a></a></a></a></a>",
            &format!("<A>{}</A>", "x".repeat(XML_TEXT_BYTES_MAX + 1)),
            &format!("<A><![CDATA[{}]]></A>", "x".repeat(XML_TEXT_BYTES_MAX + 1)),
        ] {
            assert!(walk(document).is_err(), "{document}");
        }
        assert!(read(b"<A>\xff</A>", |_, _| Ok(())).is_err());
    }

    #[test]
    fn the_caller_sees_nothing_beyond_a_limit() {
        let long = "n".repeat(XML_NAME_BYTES_MAX + 1);
        let different: String = (0..=XML_NAMES_MAX).map(|number| format!("<B{number}/>")).collect();
        let half = "x".repeat(XML_TEXT_BYTES_MAX / 2 + 1);
        let rules = format!("<LifecycleConfiguration>{}", "<Rule/>".repeat(100_000));
        for (document, fault, visits) in [
            (format!("<A><{long}><B/></{long}></A>"), Fault::LongName, 0),
            (format!("<A><{long}:B/></A>"), Fault::LongName, 0),
            (format!("<A>{different}</A>"), Fault::Names, XML_NAMES_MAX),
            (format!("<A>{half}<!---->{half}</A>"), Fault::LongText, 0),
            (format!("<A>{}", "<B/>".repeat(100_000)), Fault::Count(XML_ELEMENTS_MAX), XML_ELEMENTS_MAX),
            (rules, Fault::Count(1000), 1000),
            ("<LegalHold><Status/><Status/></LegalHold>".to_owned(), Fault::Count(1), 1),
            ("<A>text<B/></A>".to_owned(), Fault::StrayText, 0),
            ("<A><B/>text</A>".to_owned(), Fault::StrayText, 1),
            ("<Retention>GOVERNANCE</Retention>".to_owned(), Fault::StrayText, 0),
        ] {
            let mut seen = 0;
            let read = read(document.as_bytes(), |_, _| {
                seen += 1;
                Ok(())
            });
            assert_eq!((read.map_err(|error| error.fault), seen), (Err(fault), visits), "{document:.80}");
        }
    }

    #[test]
    fn the_indentation_of_a_long_list_is_no_long_text() {
        let document = format!("<A>{}</A>", "\n        <B/>".repeat(XML_ELEMENTS_MAX));
        assert_eq!(walk(&document).unwrap().len(), XML_ELEMENTS_MAX + 1);
    }

    #[test]
    fn others_may_run_while_a_large_document_is_read() {
        let document = format!("<A>{}</A>", "<B/>".repeat(100 * EVENTS_PER_PAUSE));
        let pauses = std::cell::Cell::new(0);
        let mut elements = 0;
        let pause = async || pauses.set(pauses.get() + 1);
        let read = read_with_pauses(document.as_bytes(), pause, |_, _| {
            elements += 1;
            Ok(())
        });
        assert_eq!(read.now_or_never(), Some(Ok(())));
        assert_eq!((elements, pauses.get()), (100 * EVENTS_PER_PAUSE + 1, 100));
    }

    proptest::proptest! {
        #[test]
        fn no_text_breaks_the_reader(text in "[<>/A!&;\\[\\]a-c\"'=? -]{0,60}") {
            let _ = walk(&text);
        }
    }
}
