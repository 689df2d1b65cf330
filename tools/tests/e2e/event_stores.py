"""Redis, Mosquitto and PostgreSQL as targets of events: Debian's servers, each read with its own command.

Each asks for a password, has TLS if it gets a CA, and keeps its data when it runs again.
"""

import contextlib
import json
import os
import pathlib
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from bucketsd import TARGET, free_port, wait_until
from certificates import Authority
from programs import running

PASSWORD = "hidden /#@%&+:"


class Unpacked:
    """A server whose packages are in the folder `package` below the target folder."""

    package: str

    def __init__(self, directory: pathlib.Path, authority: Authority | None = None) -> None:
        self.root = TARGET / self.package
        if not (self.root / "usr").exists():
            pytest.skip(f"{self.package} is not installed")
        self.directory = directory / self.package
        self.directory.mkdir()
        self.port = free_port()
        self.ca = authority.pem if authority else None
        self.certificate, self.key = authority.issue(self.package) if authority else (None, None)
        libraries = ":".join(map(str, self.root.glob("**/lib/*-linux-gnu")))
        self.environment = {**os.environ, "LD_LIBRARY_PATH": libraries}

    def output(self, *command: object) -> str:
        done = subprocess.run([*map(str, command)], env=self.environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done
        return done.stdout


class Redis(Unpacked):
    package = "redis"

    def keys(self, name: str) -> dict[str, str]:
        """MinIO's keys for a target."""
        return {"address": f"127.0.0.1:{self.port}", "key": name, "password": PASSWORD} | ({"tls": "on"} if self.ca else {})

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        tls = ["--tls-port", self.port, "--tls-cert-file", self.certificate, "--tls-key-file", self.key, "--tls-auth-clients", "no"]
        ports = ["--port", 0, *tls] if self.ca else ["--port", self.port]
        options = ["--bind", "127.0.0.1", "--dir", self.directory, "--requirepass", PASSWORD, *ports]
        with running([self.root / "usr/bin/redis-server", *options], self.port, env=self.environment):
            yield

    def ask(self, *command: object) -> Any:
        tls = ["--tls", "--cacert", self.ca] if self.ca else []
        return json.loads(self.output(self.root / "usr/bin/redis-cli", "--json", "-p", self.port, "-a", PASSWORD, *tls, *command))

    def namespace(self, name: str) -> dict[str, Any]:
        """The record of each object."""
        return {key: json.loads(entry)["Records"][0] for key, entry in self.ask("hgetall", name).items()}

    def records(self, name: str) -> list[Any]:
        """All that have arrived."""
        entries = [entry for text in self.ask("lrange", name, 0, -1) for entry in json.loads(text)]
        assert all(entry["EventTime"] == entry["Event"][0]["eventTime"] for entry in entries)
        return [entry["Event"][0] for entry in entries]


class Mosquitto(Unpacked):
    """It keeps the messages for one subscriber."""

    package = "mosquitto"

    def __init__(self, directory: pathlib.Path, authority: Authority | None = None) -> None:
        super().__init__(directory, authority)
        self.received: list[Any] = []
        passwords = self.directory / "passwords"
        self.output(self.root / "usr/bin/mosquitto_passwd", "-c", "-b", passwords, "ann", PASSWORD)
        tls = f"certfile {self.certificate}\nkeyfile {self.key}\n" if self.ca else ""
        # Root would otherwise become a user who cannot read these files.
        (self.directory / "settings").write_text(
            f"user root\npassword_file {passwords}\npersistence true\npersistence_location {self.directory}/\n"
            f"queue_qos0_messages true\nlistener {self.port} 127.0.0.1\n{tls}"
        )

    def keys(self, name: str) -> dict[str, str]:
        return {"broker": f"{'ssl' if self.ca else 'tcp'}://127.0.0.1:{self.port}", "topic": name, "username": "ann", "password": PASSWORD}

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        with running([self.root / "usr/sbin/mosquitto", "-c", self.directory / "settings"], self.port, env=self.environment):
            self.receive()
            yield

    def receive(self) -> None:
        login = ["-h", "127.0.0.1", "-p", self.port, "-u", "ann", "-P", PASSWORD, *(["--cafile", self.ca] if self.ca else [])]
        command = [self.root / "usr/bin/mosquitto_sub", *login, "-c", "-i", "test", "-q", 2, "-t", "#", "-W", 1, "-F", "%j"]
        done = subprocess.run([*map(str, command)], env=self.environment, capture_output=True, text=True, timeout=60)
        assert "Timed out" in done.stderr, done
        self.received += map(json.loads, done.stdout.splitlines())

    def records(self, name: str) -> list[Any]:
        self.receive()
        return [json.loads(message["payload"])["Records"][0] for message in self.received if message["topic"] == name]


class Postgres(Unpacked):
    package = "postgres"

    def __init__(self, directory: pathlib.Path, authority: Authority | None = None) -> None:
        super().__init__(directory, authority)
        self.programs = next(self.root.glob("usr/lib/postgresql/*/bin"))
        # It refuses to run as root. This other user owns the same files.
        self.as_user = ["unshare", "--user", "--map-user=1", "--map-group=1"] if os.geteuid() == 0 else []
        self.environment |= {"PGDATA": str(self.directory / "data"), "PGPASSWORD": PASSWORD}
        (password := self.directory / "password").write_text(PASSWORD)
        options = ["--no-sync", "--no-locale", "--encoding=UTF8", "--auth=scram-sha-256", "--username=ann", f"--pwfile={password}"]
        self.output(*self.as_user, self.programs / "initdb", *options)
        self.login = f"host=127.0.0.1 port={self.port} user=ann dbname=postgres"

    def keys(self, name: str) -> dict[str, str]:
        return {"connection_string": f"{self.login} password='{PASSWORD}' sslmode={'verify-full' if self.ca else 'disable'}", "table": name}

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        tls = ["--ssl=on", f"--ssl_cert_file={self.certificate}", f"--ssl_key_file={self.key}"] if self.ca else []
        options = ["-h", "127.0.0.1", "-p", self.port, "-k", "", "--fsync=off", "--jit=off", *tls]
        with running([*self.as_user, self.programs / "postgres", *options], self.port, env=self.environment):
            try:
                wait_until(lambda: subprocess.run([self.programs / "pg_isready", "-qd", self.login], env=self.environment).returncode == 0)
                yield
            finally:
                # After SIGTERM, it would wait for its clients.
                self.output(*self.as_user, self.programs / "pg_ctl", "stop", "--mode=fast")

    def psql(self) -> list[str]:
        return [str(self.programs / "psql"), "-XAtq", "-d", self.login]

    def ask(self, statements: str) -> list[Any]:
        """Each row is one value in JSON."""
        return [json.loads(line) for line in self.output(*self.psql(), "-c", statements).splitlines()]

    def rows(self, name: str, columns: str) -> list[Any]:
        table = '"' + name.replace('"', '""') + '"'
        exists = name in self.ask("SELECT to_json(tablename) FROM pg_tables")
        return self.ask(f"SELECT json_build_array({columns}) FROM {table}") if exists else []

    def namespace(self, name: str) -> dict[str, Any]:
        return {key: entry["Records"][0] for key, entry in self.rows(name, "key, value")}

    def records(self, name: str) -> list[Any]:
        rows = self.rows(name, "event_time = (event_data #>> '{Records,0,eventTime}')::timestamptz, event_data")
        assert all(has_its_time for has_its_time, _ in rows)
        return [entry["Records"][0] for _, entry in rows]
