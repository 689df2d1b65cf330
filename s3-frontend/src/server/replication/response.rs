//! The response of a target of replication, and what is read from it.

use crate::protocol::s3::xml::reader;

/// The response of another server.
#[derive(Clone, Debug, Default)]
pub struct HttpResponse {
    /// Its status.
    pub status: u16,
    /// Names in lower case.
    pub headers: Vec<(String, String)>,
    /// The begin of its body.
    pub body: Vec<u8>,
}

impl HttpResponse {
    pub(in crate::server) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The text of an element of its document.
    pub(in crate::server) fn element(&self, wanted: &str) -> Option<String> {
        let mut found = None;
        let read = reader::read(&self.body, |path, text| {
            if path == wanted {
                found = Some(text.trim().to_owned());
            }
            Ok(())
        });
        read.ok().and(found)
    }
}
