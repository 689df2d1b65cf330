//! Tells the operator of a live migration about the multipart uploads that are open at the source. Only the source
//! knows their ids and parts, so they cannot continue in this deployment.
//!
//! What must hold: an empty listing does not prove that no upload is open. An old MinIO lists uploads only for an
//! exact key, and applications can begin further uploads until they are switched.

use super::Migration;
use buckets_client::sigv4::escape_path;
use buckets_client_protocol::Element;
use buckets_tools_node::text::escape::tell;

/// The number of keys that are named for each bucket.
const NAMED_MAX: usize = 5;

/// The advice for the switch, which is given whatever the source has listed.
pub(super) const BEFORE_SWITCH: &str = "multipart uploads that began at the source cannot continue here: switch each application \
                                        between its uploads, or let the source complete them before --finish";

impl Migration<'_> {
    /// Names the uploads on the first page that the source lists for each of `buckets`, and returns their number.
    pub(super) fn tell_open_uploads(&self, buckets: &[String]) -> usize {
        let Ok(source) = self.source.server() else { return 0 };
        let mut count = 0;
        for bucket in buckets {
            let listed = source.send("GET", &escape_path(&format!("/{bucket}")), &[("uploads", "")], b"");
            let Some(page) = listed.ok().and_then(|listed| Element::parse(&listed)) else { continue };
            let keys =
                Vec::from_iter(page.children_named("Upload").filter_map(|upload| upload.text_of("Key")));
            if !keys.is_empty() {
                tell(format_args!(
                    "bucketsctl: {bucket}: at least {} multipart uploads are open at the source, and cannot continue here: {}",
                    keys.len(),
                    keys[..keys.len().min(NAMED_MAX)].join(", ")
                ));
            }
            count += keys.len();
        }
        count
    }
}
