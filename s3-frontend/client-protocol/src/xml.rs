//! Parses the XML responses of servers with quick-xml. Unlike a deserializer, the tree of elements preserves whitespace around
//! a key and the order of elements with different names.

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

/// The maximum nesting depth of a document. Real responses of stores are five levels deep.
pub(crate) const DEPTH_MAX: usize = 16;

/// The error for a response that is not XML, or lacks a required element.
#[derive(Debug)]
pub struct Malformed;

#[derive(Debug, Default)]
pub struct Element {
    pub name: String,
    pub text: String,
    /// Whether the element has the attribute `Encoded="true"`, with which Azure marks a percent-encoded name.
    pub is_encoded: bool,
    pub children: Vec<Element>,
}

impl Element {
    /// Parses a whole document and returns its root element, or `None` if the document is malformed or nested
    /// too deeply.
    pub fn parse(document: &[u8]) -> Option<Element> {
        Element::read(document, None)
    }

    /// Reads up to the end of the first element called `name`, or of the root, and returns that element.
    fn read(document: &[u8], name: Option<&str>) -> Option<Element> {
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
                    (element, _) if name == Some(&*element.name) => return Some(element),
                    (element, Some(parent)) => parent.children.push(element),
                    (root, None) => return name.is_none().then_some(root),
                },
                (Event::Eof, _) => return None,
                _ => {}
            }
            if open.len() > DEPTH_MAX {
                return None;
            }
        }
    }

    pub fn from_response(document: &[u8]) -> Result<Element, Malformed> {
        Element::parse(document).ok_or(Malformed)
    }

    pub fn children_named(&self, name: &str) -> impl Iterator<Item = &Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    pub fn child(&self, name: &str) -> Option<&Element> {
        self.children_named(name).next()
    }

    /// Returns the text of the first child with this name, or `None` if that child is missing or its text is
    /// empty.
    pub fn text_of(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| &*child.text).filter(|text| !text.is_empty())
    }

    pub fn required(&self, name: &str) -> Result<&str, Malformed> {
        self.text_of(name).ok_or(Malformed)
    }
}

/// Returns the text of the first element called `name`, at any depth. The rest of the document is not read, so
/// it may be cut off.
pub fn element(document: &[u8], name: &str) -> Option<String> {
    Element::read(String::from_utf8_lossy(document).as_bytes(), Some(name)).map(|found| found.text)
}

/// Resolves a reference such as `&amp;` or `&#13;` to its character. `name` is the part between `&` and `;`.
pub(crate) fn referenced_character(name: &str) -> Option<char> {
    unescape(&format!("&{name};")).ok()?.chars().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_is_found_however_the_server_writes_it() {
        for document in [
            &b"<Code> a&lt;b</Code>"[..],
            b"<?xml version=\"1.0\"?>\n<Error xmlns=\"x\"><Code id=\"1\"> a&#60;b</Code></Error>",
            b"<s3:Error><s3:Code><![CDATA[ a<b]]></s3:Code></s3:Error>",
            b"<Error><!-- <Code>c</Code> --><Key>\xfc</Key><Code> a&lt;b</Code><Message>cut o",
        ] {
            assert_eq!(element(document, "Code").as_deref(), Some(" a<b"), "{document:?}");
        }
        for document in ["", "Code", "<Error/>", "<Error><Code>a", &"<A>".repeat(100_000)] {
            assert_eq!(element(document.as_bytes(), "Code"), None);
        }
    }
}
