"""Sessions of OpenSSH's `sftp`. Each row includes the login."""

import subprocess

from bucketsd import free_port

from ..run import Run
from ..work import MIB, SMALL, random_bytes, repeat

OPTIONS = ["-F", "none", "-oBatchMode=no", "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=known", "-oPubkeyAuthentication=no"]


def sftp(run: Run, n: int) -> None:
    port = free_port()
    host_key = run.folder() / "host"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", host_key], check=True)
    store = run.start(f"--sftp=address=127.0.0.1:{port}", f"--sftp=ssh-private-key={host_key}")
    store.s3.create_bucket("one")
    store.add_user("alice", "alice-password", "readwrite")
    password = store.home / "password"
    password.write_text("#!/bin/sh\necho alice-password\n")
    password.chmod(0o700)
    large_mib = max(1, n // 3)
    (store.home / "large").write_bytes(random_bytes(large_mib * MIB))
    for number in range(n):
        (store.home / f"k{number}").write_bytes(SMALL)

    def session(*lines: str) -> None:
        variables = {"SSH_ASKPASS": str(password), "SSH_ASKPASS_REQUIRE": "force"}
        store.command("sftp", *OPTIONS, "-P", port, "-b", "-", "alice@127.0.0.1", variables=variables, text="\n".join(lines) + "\n")

    with run.meter("SFTP login", 3):
        repeat(lambda: session("pwd"), 3, 1)
    with run.meter("SFTP put of 1 KiB", n):
        session("put k[0-9]* /one/")
    with run.meter("SFTP get of 1 KiB", n):
        session(*(f"get /one/k{number} copy" for number in range(n)))
    with run.meter("SFTP ls -l, per file", 10 * n):
        session(*["ls -l /one"] * 10)
    with run.meter("SFTP put, per MiB", large_mib):
        session("put large /one/")
    with run.meter("SFTP get, per MiB", large_mib):
        session("get /one/large copy")
