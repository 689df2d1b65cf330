//! Tests on a real file system in which a copy replaces a directory of an open disk.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use crate::rig::{self, Content};
use buckets_disk::{Disk, DiskOptions, FormatMode};
use buckets_env::Env;
use buckets_env::real::{CoreOptions, CoreWaker, run_core};
use buckets_ring::format::BlockChecksum;
use buckets_ring::id::GroupId;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const CONTENT: Content = Content { seed: 1, blocks: 2, block_bytes: 4096, last_block_bytes: 100 };

fn run(program: &str, flag: &str, paths: [&Path; 2]) {
    assert!(Command::new(program).arg(flag).args(paths).status().unwrap().success(), "{program} {paths:?}");
}

async fn swap_and_put_back(env: Env, place: PathBuf, swapped: &str, has_fast_device: bool) {
    let [path, swapped, original, copy] = ["disk", swapped, "original", "copy"].map(|name| place.join(name));
    let options =
        || DiskOptions { fast_device: has_fast_device.then(|| place.join("fast")), ..rig::options() };
    let format = rig::format_json(BlockChecksum::Xxh3);
    Disk::format(&env, &path, &format, FormatMode::New, &options()).await.unwrap();
    let disk = Disk::open(&env, &path, options()).await.unwrap();
    disk.record_use().await.unwrap();
    disk.replica(GroupId(1)).await.unwrap();
    disk.check_identity().await.unwrap();

    fs::rename(&swapped, &original).unwrap();
    run("cp", "-a", [&original, &copy]);
    run("cp", "-a", [&copy, &swapped]);
    // The following calls create, list, rename and remove files before the swap has been detected.
    rig::write(&disk, rig::chunk(1, 0), &CONTENT, b"owner").await.unwrap();
    disk.replica(GroupId(2)).await.unwrap();
    disk.remove_replica(GroupId(1)).await.unwrap();
    disk.write_root_copy(b"rows").await.unwrap();
    let reason = disk.check_identity().await.unwrap_err().to_string();
    assert!(reason.contains("another directory"), "{reason}");
    disk.fence(&reason);
    disk.close().await.unwrap_err();

    let former = disk.directories();
    let open_again = async || Disk::inspect(&env, &path, options(), Some(&former)).await?.open().await;
    assert!(open_again().await.is_err());
    if has_fast_device {
        // Even after a restart the copy must not open, because it would modify the files on the other device,
        // which it shares with the original.
        assert!(Disk::open(&env, &path, options()).await.is_err());
    }
    run("diff", "-r", [&swapped, &copy]);

    fs::remove_dir_all(&swapped).unwrap();
    fs::rename(&original, &swapped).unwrap();
    let disk = open_again().await.unwrap();
    assert!(rig::holds(&disk, rig::chunk(1, 0), &CONTENT).await);
    assert_eq!(disk.groups(), [GroupId(2)]);
    assert_eq!(disk.read_root_copy().await.unwrap().unwrap(), b"rows");
    assert_eq!(disk.counters().replicas_damaged, 0);
    disk.close().await.unwrap();
}

#[test]
fn the_original_gets_all_writes_and_the_copy_none() {
    let place = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("displaced-{}", std::process::id()));
    for (swapped, has_fast_device) in [
        ("disk", false),
        ("disk/.buckets.sys", false),
        ("disk/.buckets.sys/space", false),
        ("disk/.buckets.sys/groups", false),
        ("disk", true),
        ("fast", true),
    ] {
        let inside = place.clone();
        let options = CoreOptions { cpu: None, index: 0, name: "disk".to_owned() };
        let test = move |env| swap_and_put_back(env, inside, swapped, has_fast_device);
        run_core(options, CoreWaker::new().unwrap(), test).unwrap().join();
        fs::remove_dir_all(&place).unwrap();
    }
}
