//! Converts between S3's XML documents and JSON. An element becomes a string or an object, repeated elements
//! become a list, and attribute names get the prefix `@`.

use buckets_s3_core::protocol::s3::xml::reader::referenced_character;
use quick_xml::events::{BytesDecl, BytesEnd, BytesStart, BytesText, Event};
use quick_xml::{Reader, Writer};
use serde_json::{Map, Value};

/// Maximum nesting depth of the elements in a document.
const DEPTH_MAX: usize = 32;

/// Returns the root element's name and content. Returns `None` if the document is not valid XML, is nested
/// deeper than `DEPTH_MAX`, or mixes text with child elements or attributes.
pub fn to_json(document: &[u8]) -> Option<(String, Value)> {
    let mut reader = Reader::from_reader(document);
    loop {
        match reader.read_event().ok()? {
            Event::Start(start) => return Some((name(&start), content(&mut reader, &start, DEPTH_MAX)?)),
            Event::Empty(start) => {
                return Some((name(&start), with_attributes(&start, Map::new(), String::new())?));
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

fn name(start: &BytesStart<'_>) -> String {
    start.name().into_inner().to_owned()
}

fn content(reader: &mut Reader<&[u8]>, start: &BytesStart<'_>, depth: usize) -> Option<Value> {
    let mut elements = Map::new();
    let mut text = String::new();
    loop {
        let (child, value) = match reader.read_event().ok()? {
            Event::Start(child) => {
                let value = content(reader, &child, depth.checked_sub(1)?)?;
                (name(&child), value)
            }
            Event::Empty(child) => (name(&child), with_attributes(&child, Map::new(), String::new())?),
            Event::Text(part) => {
                text.push_str(&part);
                continue;
            }
            Event::CData(part) => {
                text.push_str(&part);
                continue;
            }
            Event::GeneralRef(name) => {
                text.push(referenced_character(&name)?);
                continue;
            }
            Event::End(_) => return with_attributes(start, elements, text),
            Event::Eof => return None,
            _ => continue,
        };
        match elements.get_mut(&child) {
            Some(Value::Array(list)) => list.push(value),
            Some(first) => *first = Value::Array(vec![first.take(), value]),
            None => drop(elements.insert(child, value)),
        }
    }
}

/// Builds the JSON value of an element from its attributes, children and text. Namespace declarations are
/// dropped, because S3 has only one namespace.
fn with_attributes(start: &BytesStart<'_>, mut elements: Map<String, Value>, text: String) -> Option<Value> {
    for attribute in start.attributes().flatten() {
        let key = attribute.key.into_inner();
        if !key.starts_with("xmlns") {
            elements.insert(format!("@{key}"), Value::String(attribute.value.into_owned()));
        }
    }
    let is_blank = text.trim().is_empty();
    if !elements.is_empty() {
        // A JSON object cannot hold the text, so mixed content is rejected. Dropping the text is unsafe: a
        // lifecycle rule that lost its prefix would apply to all objects.
        return is_blank.then_some(Value::Object(elements));
    }
    // Text is not trimmed, because prefixes and tags may begin or end with a space. Blank text with a line
    // break is only the server's indentation, and counts as empty.
    Some(Value::String(if is_blank && text.contains('\n') { String::new() } else { text }))
}

/// Rewrites a setting into the form that [`to_json`] produces, so that the two can be compared: numbers and
/// booleans become strings, and a list with a single item becomes that item.
pub fn normalize(value: &mut Value) -> Result<(), &'static str> {
    match value {
        Value::Null => return Err("null is not a value; leave the field out"),
        Value::Bool(_) | Value::Number(_) => *value = value.to_string().into(),
        Value::String(_) => {}
        Value::Array(items) => {
            items.iter_mut().try_for_each(normalize)?;
            if let [only] = items.as_mut_slice() {
                *value = only.take();
            }
        }
        Value::Object(fields) if fields.is_empty() => *value = "".into(),
        Value::Object(fields) => fields.values_mut().try_for_each(normalize)?,
    }
    Ok(())
}

/// Serializes `value` as an XML document whose root element is named `root`.
pub fn to_xml(root: &str, value: &Value) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new());
    let written = writer
        .write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))
        .and_then(|()| write(&mut writer, root, value));
    let Ok(()) = written else { unreachable!("memory takes everything") };
    writer.into_inner()
}

fn write(writer: &mut Writer<Vec<u8>>, name: &str, value: &Value) -> std::io::Result<()> {
    if let Value::Array(list) = value {
        return list.iter().try_for_each(|value| write(writer, name, value));
    }
    let mut start = BytesStart::new(name);
    let elements = value.as_object().into_iter().flatten();
    let (attributes, elements): (Vec<_>, Vec<_>) = elements.partition(|(key, _)| key.starts_with('@'));
    for (key, value) in attributes {
        if key == "@xsi:type" {
            start.push_attribute(("xmlns:xsi", "http://www.w3.org/2001/XMLSchema-instance"));
        }
        start.push_attribute((&key[1..], value.as_str().unwrap_or_default()));
    }
    writer.write_event(Event::Start(start))?;
    match value {
        Value::Object(_) => elements.into_iter().try_for_each(|(key, value)| write(writer, key, value))?,
        Value::String(text) => writer.write_event(Event::Text(BytesText::new(text)))?,
        other => writer.write_event(Event::Text(BytesText::new(&other.to_string())))?,
    }
    writer.write_event(Event::End(BytesEnd::new(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_text_is_dropped() {
        assert_eq!(to_json(b"<A><B>a<![CDATA[&b]]>/</B></A>").unwrap().1, json!({ "B": "a&b/" }));
        assert_eq!(to_json(b"<A><B xml:space='preserve'>a/</B></A>"), None);
        assert_eq!(to_json(b"<A><B/>a/</A>"), None);
    }

    #[test]
    fn documents_survive_both_ways() {
        let text = "<?xml version=\"1.0\"?><Tagging xmlns=\"http://s3\"><TagSet><Tag><Key>a&amp;b</Key><Value/></Tag>\
            <Tag><Key>c</Key><Value>d </Value></Tag></TagSet></Tagging>";
        let (root, value) = to_json(text.as_bytes()).unwrap();
        let expected =
            json!({ "TagSet": { "Tag": [{ "Key": "a&b", "Value": "" }, { "Key": "c", "Value": "d " }] } });
        assert_eq!((root.as_str(), &value), ("Tagging", &expected));
        assert_eq!(to_json(&to_xml(&root, &value)), Some((root, value)));
        let grantee = "<A><Grantee xmlns:xsi=\"x\" xsi:type=\"Group\"><URI>u</URI></Grantee></A>";
        let (root, value) = to_json(grantee.as_bytes()).unwrap();
        assert_eq!(value, json!({ "Grantee": { "@xsi:type": "Group", "URI": "u" } }));
        assert_eq!(to_json(&to_xml(&root, &value)), Some((root, value)));
        assert_eq!(to_json(b"<A>\n  <B>\n  </B>\n</A>").unwrap().1, json!({ "B": "" }));
        assert_eq!(to_json(b"<A><B></A>"), None);
        assert_eq!(to_json("<A>".repeat(100).as_bytes()), None);
    }
}
