//! The tests of cores, files and sockets once more, without io_uring. A process has one back end, so they run in a child.

use crate::support::on_core;
use std::process::Command;

#[test]
fn cores_files_and_sockets_behave_the_same_with_epoll() {
    if std::env::var_os("BUCKETS_IO").is_some_and(|backend| backend == "epoll") {
        assert_eq!(on_core(|env| async move { env.io_report().backend }), "epoll");
        return;
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["real_cores::", "real_epoll::", "real_files::", "real_tcp::"]).env("BUCKETS_IO", "epoll");
    // Its slow disk is a pipe, which pread refuses. `disk_threads` has a test with a disk that hangs.
    child.args(["--skip", "a_small_file_that_is_read_slowly"]);
    let output = child.output().unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && said.contains("real_tcp::"), "{said}");
}
