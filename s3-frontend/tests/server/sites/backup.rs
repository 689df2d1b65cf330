//! A copy of all files of a stopped node.

use buckets_env::sim::SimNode;
use std::collections::BTreeMap;
use std::path::PathBuf;

pub struct Backup {
    node: SimNode,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Backup {
    /// Stops the node, and copies its files.
    pub fn take(node: &SimNode) -> Backup {
        node.crash();
        let files = node.files("/").into_iter().map(|file| (file.clone(), node.peek_file(file).unwrap()));
        Backup { node: node.clone(), files: files.collect() }
    }

    /// Stops the node, and replaces its files.
    pub fn put_back(&self) {
        self.node.crash();
        self.node.run(0, |env| async move {
            for file in self.node.files("/") {
                env.remove_file(&file).await.unwrap();
                env.sync_dir(file.parent().unwrap()).await.unwrap();
            }
            for (file, content) in &self.files {
                env.create_dir_all(file.parent().unwrap()).await.unwrap();
                env.write_file_durably(file, content).await.unwrap();
            }
        });
    }
}
