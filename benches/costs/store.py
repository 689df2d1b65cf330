"""A deployment that a case can stop and start again, and the commands that a user runs against it."""

import contextlib
import os
import pathlib
import signal
import subprocess

from comparison import commands, servers

from .s3 import Client

COMMAND_SECONDS_MAX = 600


class Store:
    def __init__(self, server: servers.Server, setup: servers.Setup, home: pathlib.Path, binaries: pathlib.Path) -> None:
        self.server = server
        self.setup = setup
        # The working directory of the commands. A single node has its data in the subfolder `data`.
        self.home = home
        self.binaries = binaries
        self.processes = contextlib.ExitStack()
        # Empty while the nodes are down.
        self.pids: list[int] = []

    def start(self) -> None:
        """The nodes get new ports at each start, so `s3` is a new client afterwards."""
        self.running = self.processes.enter_context(self.server.run(self.home, self.setup))
        self.pids = [node.pid for node in (self.running, *self.running.other_nodes)]
        self.s3 = Client(int(self.running.url.rpartition(":")[2]), self.running.access_key, self.running.secret_key)
        self.s3.get("/")

    def kill(self) -> None:
        self.pids = []
        self.processes.close()

    def stop(self) -> None:
        for pid in self.pids:
            os.kill(pid, signal.SIGTERM)
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        self.kill()

    def command(self, *words: object, other: Store | None = None, variables: dict[str, str] | None = None, text: str = "") -> str:
        """Returns the output. mc and rclone know this store as `a`, and the other one as `b`. `text` is the standard input."""
        aliases = {"a": self.running} | ({"b": other.running} if other else {})
        environment = commands.environment(self.home, self.running, **aliases) | (variables or {})
        line = list(map(str, words))
        done = subprocess.run(line, cwd=self.home, env=environment, input=text, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX)
        if done.returncode:
            raise ChildProcessError(f"{' '.join(line[:4])} exited with {done.returncode}: {done.stdout[-500:]} {done.stderr[-500:]}")
        return done.stdout

    def ctl(self, *words: object) -> str:
        return self.command(self.binaries / "bucketsctl", *words)

    def mc(self, *words: object, other: Store | None = None) -> str:
        return self.command(servers.installed("mc"), *words, other=other)

    def add_user(self, name: str, password: str, *policies: str) -> None:
        self.mc("admin", "user", "add", "a", name, password)
        self.mc("admin", "policy", "attach", "a", *policies, "--user", name)
