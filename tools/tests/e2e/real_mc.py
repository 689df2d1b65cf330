"""Runs MinIO's `mc` in a terminal, which some of its commands need."""

import contextlib
import os
import pathlib
import re
import select
import subprocess
import termios
import time
from collections.abc import Callable, Iterator

from programs import program

SECONDS_MAX = 120
TERMINAL_CODES = re.compile(r"\x1b\[[\d;?]*[a-zA-Z]|\r")


class Mc:
    """`aliases` are URLs with keys."""

    def __init__(self, directory: pathlib.Path, **aliases: str) -> None:
        self.directory = directory
        self.program = str(program("mc"))
        self.environment = {"HOME": str(directory), "PATH": os.environ["PATH"], "TERM": "dumb", "MC_DISABLE_PAGER": "true"}
        self.environment |= {f"MC_HOST_{name}": url for name, url in aliases.items()}
        # What is typed after each prompt.
        self.replies: dict[str, str] = {}
        # Without this file, it would create aliases of public servers.
        (directory / ".mc").mkdir(exist_ok=True)
        (directory / ".mc/config.json").write_text('{"version": "10", "aliases": {}}')

    def piped(self, *words: str) -> str:
        """The output of a command that must succeed."""
        command = [self.program, *words]
        done = subprocess.run(command, cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=SECONDS_MAX)
        assert done.returncode == 0, done
        return done.stdout

    def subcommands(self, *words: str) -> Iterator[str]:
        """All that its help lists below these words."""
        listed = re.search(r"^COMMANDS:\n(.*?)\n\s*\n", self.piped(*words, "--help"), re.S | re.M)
        if not listed:
            yield " ".join(words)
            return
        for name in re.findall(r"^  (?!help\b)([\w-]+)", listed[1], re.M):
            yield from self.subcommands(*words, name)

    def run(self, line: str, until: str | None = None, meanwhile: Callable[[], object] = lambda: None) -> tuple[int | None, str]:
        """The exit code and the output. The code is `None` if it still ran when it had printed `until`, or when the time was up."""
        ours, theirs = os.openpty()
        termios.tcsetwinsize(ours, (100, 250))
        command = ["setsid", "--ctty", "bash", "-c", f'exec "$0" --no-color {line}', self.program]
        process = subprocess.Popen(command, cwd=self.directory, env=self.environment, stdin=theirs, stdout=theirs, stderr=theirs)
        os.close(theirs)
        printed = b""
        text = ""
        end = time.monotonic() + SECONDS_MAX
        try:
            # Reading fails once the program has ended.
            with contextlib.suppress(OSError):
                while time.monotonic() < end and not (until and re.search(until, text, re.S)):
                    if select.select([ours], [], [], 0.5)[0]:
                        printed += os.read(ours, 1 << 16)
                        text = TERMINAL_CODES.sub("", printed.decode(errors="replace"))
                        for prompt in filter(text.endswith, self.replies):
                            os.write(ours, f"{self.replies[prompt]}\n".encode())
                    else:
                        meanwhile()
                return None, text
            return process.wait(SECONDS_MAX), text
        finally:
            process.kill()
            process.wait()
            os.close(ours)
