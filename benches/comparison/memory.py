"""Limits the memory of a server, page cache included, with a control group below the one of this process."""

import contextlib
import os
import pathlib
from collections.abc import Iterator

ROOT = pathlib.Path("/sys/fs/cgroup")
ADVICE = "With cgroup v2, start this with `systemd-run --user --scope --property Delegate=yes`; with v1, start it as root."


class NotAllowed(Exception):
    pass


def create(undo: contextlib.ExitStack, parent: pathlib.Path, role: str) -> pathlib.Path:
    group = parent / f"buckets-compare-{os.getpid()}-{role}"
    group.mkdir()
    undo.callback(group.rmdir)
    return group


def limit_v1(undo: contextlib.ExitStack, own: pathlib.Path, limit_bytes: int) -> pathlib.Path:
    group = create(undo, own, "server")
    (group / "memory.limit_in_bytes").write_text(str(limit_bytes))
    (group / "memory.swappiness").write_text("0")
    return group


def limit_v2(undo: contextlib.ExitStack, own: pathlib.Path, limit_bytes: int) -> pathlib.Path:
    controllers = own / "cgroup.subtree_control"
    if "memory" not in controllers.read_text().split():
        # Only a group without processes can limit its children, so this process moves to a child meanwhile.
        (create(undo, own, "client") / "cgroup.procs").write_text(str(os.getpid()))
        undo.callback((own / "cgroup.procs").write_text, str(os.getpid()))
        controllers.write_text("+memory")
        undo.callback(controllers.write_text, "-memory")
    group = create(undo, own, "server")
    (group / "memory.max").write_text(str(limit_bytes))
    if (swap := group / "memory.swap.max").exists():
        swap.write_text("0")
    return group


@contextlib.contextmanager
def limited(mib: int) -> Iterator[pathlib.Path]:
    """Returns the folder of a new group. Its processes must end before the block does."""
    with contextlib.ExitStack() as undo:
        try:
            lines = (line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
            own = {controller: path.lstrip("/") for _, controller, path in lines}
            if "memory" in own:
                group = limit_v1(undo, ROOT / "memory" / own["memory"], mib << 20)
            else:
                group = limit_v2(undo, ROOT / own.get("", ""), mib << 20)
        except OSError as error:
            raise NotAllowed(f"The servers' memory cannot be limited: {error}. {ADVICE}") from None
        yield group


def has_killed(group: pathlib.Path) -> bool:
    """Whether a process was killed for exceeding the limit."""
    files = [file for name in ("memory.oom_control", "memory.events") if (file := group / name).exists()]
    return any(line.startswith("oom_kill ") and line != "oom_kill 0" for file in files for line in file.read_text().splitlines())
