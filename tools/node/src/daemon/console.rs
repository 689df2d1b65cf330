//! The built files of the web console (`tools/console`), which are embedded in the executable.

use buckets_s3_core::server::ConsoleFiles;
use rust_embed::RustEmbed;
use std::borrow::Cow;

// Declares `Files`, with the folder that `build.rs` has chosen.
include!(concat!(env!("OUT_DIR"), "/console_files.rs"));

impl ConsoleFiles for Files {
    fn get(&self, path: &str) -> Option<Cow<'static, [u8]>> {
        <Files as RustEmbed>::get(path).map(|file| file.data)
    }
}
