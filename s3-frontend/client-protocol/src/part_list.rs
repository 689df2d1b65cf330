//! Writes the body of CompleteMultipartUpload.

use quick_xml::escape::partial_escape;

/// The parts of a multipart upload, which are numbered from 1 in the order in which they are added, unless the caller gives the numbers.
#[derive(Debug, Default)]
pub struct PartList {
    /// The XML element of each part.
    elements: Vec<String>,
}

impl PartList {
    /// Adds the next part. `etag` is not XML-escaped and includes its quotes, as in a header.
    pub fn push(&mut self, etag: &str) {
        self.push_with_checksum(etag, None);
    }

    /// Adds the next part, with an optional checksum. `checksum` is the name of the XML element, such as
    /// `ChecksumCRC32`, and the value in Base64.
    pub fn push_with_checksum(&mut self, etag: &str, checksum: Option<(&str, &str)>) {
        self.push_numbered(self.count() + 1, etag, checksum);
    }

    /// Adds a part of an upload whose part numbers may have gaps. The parts must be added in ascending order.
    pub fn push_numbered(&mut self, number: usize, etag: &str, checksum: Option<(&str, &str)>) {
        let etag = partial_escape(etag);
        let checksum = checksum.map(|(name, value)| format!("<{name}>{}</{name}>", partial_escape(value)));
        let checksum = checksum.unwrap_or_default();
        self.elements
            .push(format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>{checksum}</Part>"));
    }

    pub fn count(&self) -> usize {
        self.elements.len()
    }

    /// The body of CompleteMultipartUpload.
    pub fn document(&self) -> String {
        let namespace = "http://s3.amazonaws.com/doc/2006-03-01/";
        let parts = self.elements.concat();
        format!("<CompleteMultipartUpload xmlns=\"{namespace}\">{parts}</CompleteMultipartUpload>")
    }
}

impl<Etag: AsRef<str>> FromIterator<Etag> for PartList {
    fn from_iter<Etags: IntoIterator<Item = Etag>>(etags: Etags) -> PartList {
        let mut parts = PartList::default();
        for etag in etags {
            parts.push(etag.as_ref());
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_numbered_and_their_etags_are_escaped_once() {
        let copied = crate::element(b"<Result><ETag>&#34;a&amp;b&quot;</ETag></Result>", "ETag");
        let mut parts: PartList = copied.into_iter().collect();
        parts.push_with_checksum("\"c\"", Some(("ChecksumCRC32", "AAAAAA==")));
        assert_eq!(
            parts.document(),
            "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
             <Part><PartNumber>1</PartNumber><ETag>\"a&amp;b\"</ETag></Part>\
             <Part><PartNumber>2</PartNumber><ETag>\"c\"</ETag><ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part>\
             </CompleteMultipartUpload>"
        );
    }
}
