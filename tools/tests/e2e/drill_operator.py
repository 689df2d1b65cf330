"""The operator of a drill, who runs only the commands that messages and the manual name.

Each command counts, except `info`, with which every runbook begins, and the start and stop of a server.
"""

import contextlib
import http.client
import json
import re
import shlex
import time

from bucketsd import REPOSITORY, run, wait_until
from drill_losses import Losses
from generations import Backup, new_server
from wire import Wire

COMMANDS_MAX = 5
# How long a server may need to become ready or to say why it does not, and `info` to notice that a problem has ended.
PATIENCE_SECONDS = 90
MANUAL = "".join((REPOSITORY / "docs/reference" / page).read_text() for page in ("runbooks.md", "backup.md"))


def command_in(text, start):
    """The words of the last command in a message that begins with `bucketsctl START` and has arguments, or None."""
    found = re.findall(rf"bucketsctl ({start} [^`;\n]+)", re.sub(r"\n +(?!bucketsctl| )", " ", text))
    return shlex.split(found[-1]) if found else None


class Operator:
    def __init__(self, node, earlier, servers, owners, wants_outdated):
        """`earlier` is the backup from before the accident, or None. New servers are entered into the ExitStack `servers`.

        `owners` has the keys for the buckets of other accounts."""
        self.owners = owners
        self.wants_outdated = wants_outdated
        self.node = node
        self.earlier = earlier
        self.servers = servers
        self.salvaged = Backup(node.directory, node.directory / "salvaged")
        self.began = time.monotonic()
        self.commands = []
        # Each command with its output, for the message of a failure.
        self.transcript = []
        self.losses = Losses()
        self.places_from_earlier = set()
        # The bucket, key and version id of each unreadable version that the operator has deleted.
        self.deleted = set()
        self.has_removed_snapshot = False

    def count(self, command):
        self.commands.append(command)
        print(f"{time.monotonic() - self.began:5.1f} s: {command[:100]}")
        assert len(self.commands) <= COMMANDS_MAX, f"more than {COMMANDS_MAX} commands: {self.commands}"

    def run(self, *arguments, statuses=(0,)):
        self.count(shlex.join(map(str, arguments)))
        done = run("bucketsctl", *arguments, environment=self.node.environment(), timeout=300, cwd=self.node.directory)
        output = done.stdout + done.stderr
        self.transcript.append(f"$ bucketsctl {self.commands[-1]}\n{output}exit code {done.returncode}")
        self.losses.text += output
        assert done.returncode in statuses and "panicked" not in output, self.commands[-1]
        return done

    def by_manual(self, text, *arguments, statuses=(0,)):
        assert text in MANUAL, f"the manual does not name {text}"
        return self.run(*arguments, statuses=statuses)

    # Finding the problem

    def start(self):
        """Starts the damaged server, and returns whether it is ready."""
        node = self.node.spawn()

        def has_decided():
            if node.process.poll() is not None or node.ask("/ready")[0] == 200:
                return True
            return re.search("cannot open a disk|only copy|read-only", node.log())

        wait_until(has_decided, PATIENCE_SECONDS, node.log_tail)
        return node.process.poll() is None and node.ask("/ready")[0] == 200

    def problem(self):
        """What `info` says if it reports a problem, or why the server has ended."""
        if self.node.process.poll() is not None:
            text = self.node.log().splitlines()[-1]
        else:
            done = self.node.control("info")
            text = done.stdout + done.stderr
            # The file system of the machine that runs the tests may be nearly full, which no accident has caused.
            if done.returncode == 0 and not re.search(r"^! (?!disk \S+ is nearly full)", text, re.MULTILINE):
                return None
        return text

    def scrub(self):
        """Stands for the scrub that would have run within two weeks."""
        began = time.time() * 1000
        self.by_manual("bucketsctl scrub start", "scrub", "start")

        def has_ended():
            info = self.node.info()
            (scrub,) = (disk["scrub"] for group in info["sets"] for disk in group["disks"])
            return not scrub or (scrub["completedUnixMs"] or 0) >= began or ".tbl" in (self.problem() or "")

        wait_until(has_ended, 2 * PATIENCE_SECONDS, self.problem)

    # The ways back

    def recover(self):
        """Follows the advice until `info` reports no problem."""
        problem = self.problem()
        if problem is None or "run `bucketsctl scrub start`" in problem:
            self.scrub()
        while (problem := self.problem()) is not None:
            self.transcript.append(f"$ bucketsctl info\n{problem}")
            self.follow(problem)
            self.wait_for_health()
        print(f"{time.monotonic() - self.began:5.1f} s: info reports no problem")

    def wait_for_health(self):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while self.problem() is not None and time.monotonic() < deadline:
            time.sleep(0.3)

    def follow(self, advice):
        words = " ".join(advice.split())
        if "`bucketsctl verify` names" in words and not command_in(advice, "disk check"):
            self.replace_unreadable_objects(advice)
        elif salvage := command_in(advice, "salvage"):
            self.salvage(salvage)
        else:
            self.stop()
            check = command_in(advice, "disk check") or ["disk", "check", self.node.folders[0]]
            done = self.by_manual("bucketsctl disk check /mnt/disk1", *check, statuses=(1, 4))
            salvage = command_in(done.stdout + done.stderr, "salvage")
            assert salvage, "disk check names no salvage"
            self.salvage(salvage)

    def stop(self):
        if self.node.process.poll() is None:
            self.node.terminate(90)

    def replace_server(self):
        self.node = self.servers.enter_context(new_server()).start()

    def restore_lost_folder(self):
        self.replace_server()
        # Exit code 4 says that the object with SSE-C is lost.
        self.restore_earlier(statuses=(4,))

    def restore_earlier(self, *more, statuses=(0,)):
        arguments = self.earlier.arguments(["restore"], more)
        return self.by_manual("bucketsctl backup restore /mnt/usb/buckets --passphrase-file passphrase", *arguments, statuses=statuses)

    def restore_places(self, places):
        """Takes from the earlier backup what each (bucket, prefix) lacks. Exit code 3 says that keys were overwritten after the backup."""
        self.places_from_earlier |= places
        only = [word for bucket, prefix in sorted(places) for word in ("--only", f"{bucket}/{prefix}")]
        done = self.restore_earlier(*only, "--accept-loss", statuses=(0, 1, 3, 4))
        if done.returncode == 1 and "--force" in done.stderr:
            done = self.restore_earlier(*only, "--accept-loss", "--force", statuses=(0, 3, 4))
        assert done.returncode != 1 or "the generation has no object in" in done.stderr

    def has_asked_earlier_for(self, bucket, key):
        return any(bucket == asked and key.startswith(prefix) for asked, prefix in self.places_from_earlier)

    def salvage(self, command):
        self.stop()
        places = {"TARGET": self.salvaged.target, "FILE": self.salvaged.passphrase, "FOLDER...": self.node.folders[0]}
        done = self.run(*(places.get(word, word) for word in command), statuses=(0, 3, 4))
        if self.wants_outdated and "repeat the salvage with --include-outdated and a new target" in done.stdout:
            places["TARGET"] = self.node.directory / "with-outdated"
            done = self.run(*(places.get(word, word) for word in command), "--include-outdated", statuses=(4,))
        self.losses.read_salvage(done.stdout)
        restore = command_in(done.stdout, "backup restore")
        assert restore, "the salvage names no restore"
        self.replace_server()
        self.run(*restore, statuses=(0, 4))
        if self.earlier and (places := self.losses.places()):
            self.restore_places(places)

    def replace_unreadable_objects(self, advice):
        """Mends what the earlier backup has, and deletes the other versions. If a lock forbids that, the salvage is the way out."""
        report = json.loads(self.by_manual("bucketsctl verify", "verify", "--json", statuses=(4,)).stdout)
        names = "".join(entry["object"] + "\n" for entry in report["unreadableObjects"])
        self.losses.text += names
        versions = {(bucket, unescape(key), id) for bucket, key, id in re.findall(r"^([a-z]+)/(.*), version (\S+)", names, re.MULTILINE)}
        if self.earlier and versions:
            # A restore refuses forks, and mends their objects with those of their sources.
            self.restore_places({(bucket, key) for bucket, key, _ in versions if bucket != "fork"})
            versions = {version for version in versions if not self.is_readable(*version)}
        if versions and not self.delete(versions):
            self.salvage(command_in(advice, "salvage"))
        elif self.has_unreadable_snapshot(names):
            self.by_manual("remove the snapshots that have them", "snapshot", "remove", "photos", "monday")
            self.has_removed_snapshot = True

    def has_unreadable_snapshot(self, names):
        keys = re.findall(r"^photos(?:--snapshot-\w+)?/([^,]*)", names, re.MULTILINE)
        return not all(self.is_readable("photos--snapshot-monday", key) for key in keys)

    def connect(self, bucket):
        return Wire(self.node, 60, *self.owners.get(bucket, ()))

    def is_readable(self, bucket, key, version=None):
        """The server breaks off its answer if the damage is not in the first block."""
        with self.connect(bucket) as wire, contextlib.suppress(OSError, http.client.HTTPException):
            return wire.request("GET", f"/{bucket}/{key}", [("versionId", version)] if version else []).status < 500
        return False

    def delete(self, versions):
        """Returns whether all the versions could be deleted."""
        self.count("(delete the unreadable versions)")
        for bucket, key, version in sorted(versions):
            with self.connect(bucket) as wire:
                if wire.request("DELETE", f"/{bucket}/{key}", [("versionId", version)]).status != 204:
                    return False
            self.deleted.add((bucket, key, version))
        return True


def unescape(key):
    return re.sub(r"\\(.)", lambda escaped: {"t": "\t"}.get(escaped[1], escaped[1]), key)
