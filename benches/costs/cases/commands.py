"""The commands of bucketsctl for backups, migrations, batches and snapshots.

MinIO has no such commands, so the label of each row names the program that a user of MinIO would run instead.
"""

import dataclasses
import pathlib
import random
import time

from comparison import servers
from comparison.commands import source_arguments
from plain_files import fill as write_files

from ..run import Run
from ..store import Store
from ..work import KIB, MIB, each, fill, numbered_keys


def passphrase_file(store: Store) -> pathlib.Path:
    file = store.home / "passphrase"
    file.write_text("a long passphrase\n")
    return file


def back_up_and_restore(run: Run, store: Store, keys: list[str]) -> None:
    copy = store.home / "copy"
    passphrase = f"--passphrase-file={passphrase_file(store)}"
    for label, flags in (("backup (MinIO: mc mirror to a folder)", ["--init"]), ("backup without changes", [])):
        with run.meter(f"{label}, per object", len(keys), with_client=True):
            if run.is_buckets:
                store.ctl("backup", copy, passphrase, *flags)
            else:
                store.mc("mirror", "--quiet", "a/one", copy)
    target = run.start()
    with run.meter("restore (MinIO: mc mirror from a folder), per object", len(keys), with_client=True):
        if run.is_buckets:
            target.ctl("backup", "restore", copy, passphrase)
        else:
            target.s3.create_bucket("one")
            target.mc("mirror", "--quiet", copy, "a/one")
    # The dry run has to find the deleted tenth of the keys.
    target.s3.delete_all("one", keys[::10])
    with run.meter("dry run of a restore (MinIO: mc mirror --dry-run), per object", len(keys), with_client=True):
        if run.is_buckets:
            assert keys[0] in target.ctl("backup", "restore", copy, passphrase, "--only=one", "--replace", "--dry-run")
        else:
            target.mc("mirror", "--quiet", "--overwrite", "--dry-run", copy, "a/one")
    target.kill()


def migrate(run: Run, source: Store, unit: str, units: int) -> Store:
    """Returns the new store."""
    target = run.start()
    with run.meter(f"migrate (MinIO: mc mirror), both servers, per {unit}", units, with_client=True):
        if run.is_buckets:
            target.ctl("migrate", *source_arguments(target.home, source.running), "--yes")
        else:
            target.s3.create_bucket("one")
            source.mc("mirror", "--quiet", "a/one", "b/one", other=target)
    return target


def migrate_and_compare(run: Run, source: Store, n: int) -> None:
    target = migrate(run, source, "object", n)
    with run.meter("compare (MinIO: mc diff), both servers, per object", n, with_client=True):
        if run.is_buckets:
            target.ctl("compare", *source_arguments(target.home, source.running))
        else:
            source.mc("diff", "a/one", "b/one", other=target)
    target.kill()


def batches_and_snapshots(run: Run, store: Store, n: int) -> None:
    with run.meter("batch copy (MinIO: mc cp -r), per object", n, with_client=True):
        if run.is_buckets:
            store.ctl("batch", "copy", "one", "--to", "two")
        else:
            store.mc("cp", "--quiet", "-r", "a/one/", "a/two")
    if run.is_buckets:
        with run.meter("snapshot of n objects", 1):
            store.ctl("snapshot", "create", "two", "before")
        with run.meter("batch tag, per object", n, with_client=True):
            store.ctl("batch", "tag", "two", "--tag", "a=b")
    with run.meter("batch delete (MinIO: mc rm -r), per object", n, with_client=True):
        if run.is_buckets:
            store.ctl("batch", "delete", "two", "--yes")
        else:
            store.mc("rm", "-r", "--force", "a/two")
    if run.is_buckets:
        with run.meter("snapshot diff, per object", n, with_client=True):
            store.ctl("snapshot", "diff", "two", "before")
        with run.meter("dry run of a snapshot restore, per object", n, with_client=True):
            store.ctl("snapshot", "restore", "two", "before", "--dry-run")
        with run.meter("snapshot restore, per object", n, with_client=True):
            store.ctl("snapshot", "restore", "two", "before", "--yes")


def salvage(run: Run, store: Store, unit: str, units: int) -> None:
    if run.is_buckets:
        store.stop()
        with run.meter(f"salvage to files, per {unit}", units, with_client=True):
            store.ctl("salvage", "data", "--to", "files")


def tools(run: Run, n: int) -> None:
    store = run.start_with_bucket(versioned=True)
    keys = numbered_keys(n)
    fill(store.s3, keys)
    store.s3.create_bucket("two")
    back_up_and_restore(run, store, keys)
    migrate_and_compare(run, store, n)
    batches_and_snapshots(run, store, n)
    store.kill()
    began = time.monotonic()
    store.start()
    run.rows.append(dataclasses.replace(run.row("start after kill -9 with n objects", run.cpu_us()), seconds=time.monotonic() - began))
    salvage(run, store, "object", 2 * n)


def large_tools(run: Run, n: int) -> None:
    """n is the amount of data in MiB."""
    store = run.start_with_bucket()
    count = n // 8
    each(lambda i: store.s3.put(f"/one/k{i}", random.Random(i).randbytes(8 * MIB)), range(count), 2)
    passphrase = passphrase_file(store)
    if run.is_buckets:
        backup = [str(store.binaries / "bucketsctl"), "backup", "copy", "--init", f"--passphrase-file={passphrase}"]
    else:
        # Like bucketsctl, restic hashes, compresses and encrypts. restic cannot read a bucket, so it gets the objects as files.
        # Its repository is created beforehand, so that each program derives the key from the passphrase once.
        write_files(store.home / "originals", count, 8 * MIB)
        restic = [servers.installed("restic"), "--quiet", "--repo=copy", f"--password-file={passphrase}"]
        store.command(*restic, "init")
        backup = [*restic, "backup", "originals"]
    with run.meter("backup (MinIO: restic from a folder), per MiB", 8 * count, with_client=True):
        store.command(*backup)
    migrate(run, store, "MiB", 8 * count)
    salvage(run, store, "MiB", 8 * count)


def imports(run: Run, n: int) -> None:
    """Copies n files of 4 KiB, and then a hundredth as many files of 8 MiB. `--finish` includes a comparison."""
    large = max(1, n // 100)
    for unit, units, files, size in (("file", n, n, 4 * KIB), ("MiB", 8 * large, large, 8 * MIB)):
        store = run.start()
        folder = run.folder()
        write_files(folder, files, size)
        if run.is_buckets:
            copy = [store.binaries / "bucketsctl", "migrate", "--from-disks", folder, "--into", "files", "--finish"]
        else:
            copy = [servers.installed("rclone"), "copy", "--quiet", folder, "a:files"]
        with run.meter(f"import of plain files (MinIO: rclone copy), per {unit}", units, with_client=True):
            store.command(*copy)
        assert len(store.s3.keys("files")) == files
        store.kill()
