//! Parses the XML responses of remote stores. Unlike a deserializer, this parser preserves whitespace around
//! a key and the order of elements with different names.

use super::failure::Failure;
use buckets_s3_core::protocol::s3::xml::reader::referenced_character;
use quick_xml::Reader;
use quick_xml::events::Event;

/// The maximum nesting depth of a document. Real responses of stores are five levels deep.
const DEPTH_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Element {
    pub(super) name: String,
    pub(super) text: String,
    /// Whether the element has the attribute `Encoded="true"`, with which Azure marks a percent-encoded name.
    pub(super) is_encoded: bool,
    pub(super) children: Vec<Element>,
}

impl Element {
    /// Parses a whole document and returns its root element, or `None` if the document is malformed or nested
    /// too deeply.
    pub(super) fn parse(document: &[u8]) -> Option<Element> {
        let mut reader = Reader::from_reader(document);
        reader.config_mut().expand_empty_elements = true;
        let mut open: Vec<Element> = Vec::new();
        loop {
            match (reader.read_event().ok()?, open.last_mut()) {
                (Event::Start(start), _) => {
                    let name = start.local_name().into_inner().to_owned();
                    let is_encoded =
                        start.try_get_attribute("Encoded").ok()?.is_some_and(|flag| flag.value == "true");
                    open.push(Element { name, is_encoded, ..Element::default() });
                }
                (Event::Text(text), Some(element)) => element.text.push_str(&text),
                (Event::GeneralRef(name), Some(element)) => element.text.push(referenced_character(&name)?),
                (Event::CData(text), Some(element)) => element.text.push_str(&text),
                (Event::End(_), _) => match (open.pop()?, open.last_mut()) {
                    (element, Some(parent)) => parent.children.push(element),
                    (root, None) => return Some(root),
                },
                (Event::Eof, _) => return None,
                _ => {}
            }
            if open.len() > DEPTH_MAX {
                return None;
            }
        }
    }

    pub(super) fn from_response(document: &[u8]) -> Result<Element, Failure> {
        Element::parse(document).ok_or_else(Failure::malformed)
    }

    pub(super) fn child(&self, name: &str) -> Option<&Element> {
        self.children.iter().find(|child| child.name == name)
    }

    /// Returns the text of the first child with this name, or `None` if that child is missing or its text is
    /// empty.
    pub(super) fn text_of(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| &*child.text).filter(|text| !text.is_empty())
    }

    pub(super) fn required(&self, name: &str) -> Result<&str, Failure> {
        self.text_of(name).ok_or_else(Failure::malformed)
    }
}
