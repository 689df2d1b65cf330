"""Podman for one test file, with a store, a network and process ids of its own: nothing of it is visible outside, or outlives it."""

import contextlib
import os
import pathlib
import resource
import shutil
import subprocess
import tempfile

import pytest

from bucketsd import clean_environment, wait_until
from programs import program
from releases import NATIVE, output_of, released

ALONE = ["unshare", "--mount", "--net", "--pid", "--mount-proc", "--fork", "--kill-child"]
# The shell stays, to collect the processes that end.
SERVICE = """
for folder in /run /dev/shm /var/lib; do mount -t tmpfs tmpfs $folder; done
ip link set lo up
podman --root "$1/store" system service --time 0 "unix://$1/socket" &
wait
"""
SETTINGS = """
[containers]
default_ulimits = ["nofile={files}:{files}", "nproc=4096:4096"]
log_driver = "k8s-file"
http_proxy = false
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "{directory}/networks"
"""


class Podman:
    def __init__(self, directory):
        self.url = f"unix://{directory}/socket"
        self.environment = clean_environment() | {"DOCKER_HOST": self.url, "HOME": str(directory)}
        self.pid = None

    def __call__(self, *arguments):
        return output_of("podman", "--url", self.url, *arguments, env=self.environment).strip()

    def attempt(self, *arguments):
        command = ["podman", "--url", self.url, *map(str, arguments)]
        return subprocess.run(command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def log(self, container):
        return self.attempt("logs", container).stdout

    def compose(self, file, *arguments, **variables):
        return output_of(program("docker-compose"), "--file", file, *arguments, env=self.environment | variables, timeout=240)

    def beside(self, *command, **variables):
        """The output of a program that runs in the namespaces of the service. They have the published ports, and no socket of Docker."""
        enter = ["nsenter", "--target", self.pid, "--net", "--mount", f"--pid=/proc/{self.pid}/ns/pid_for_children"]
        return output_of(*enter, *command, env=self.environment | variables, timeout=600)

    def load_image(self):
        name = self("load", "--input", released(NATIVE, "oci.tar")).split()[-1]
        self("tag", name, "buckets", "docker.io/library/buckets")


@contextlib.contextmanager
def service():
    if os.geteuid() != 0 or subprocess.run([*ALONE, program("podman"), "--version"], capture_output=True).returncode != 0:
        pytest.skip("needs root and namespaces")
    # The path of a socket must be short.
    directory = pathlib.Path(tempfile.mkdtemp(prefix="podman-"))
    podman, settings = Podman(directory), directory / "containers.conf"
    settings.write_text(SETTINGS.format(directory=directory, files=resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    process = subprocess.Popen([*ALONE, "sh", "-ec", SERVICE, "sh", directory], env=podman.environment | {"CONTAINERS_CONF": str(settings)})
    podman.pid = process.pid
    try:
        wait_until(lambda: podman.attempt("version").returncode == 0, tell=lambda: podman.attempt("version").stdout)
        yield podman
    finally:
        process.kill()
        process.wait()
        shutil.rmtree(directory, ignore_errors=True)
