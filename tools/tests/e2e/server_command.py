"""Runs `bucketsd server` as MinIO's users do."""

import pathlib
import socket
import subprocess

from bucketsd import Bucketsd, clean_environment, free_port, run
from programs import program

NODE_PORT_OFFSET = 10000
ACCEPT_STORED_KEY = "BUCKETS_ACCEPT_STORED_MASTER_KEY"
BODY = bytes(range(256)) * 1000


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


class Server(Bucketsd):
    """One node. Its folders are below its directory, and its home directory does not exist."""

    def __init__(self, *folders: str, **variables: str) -> None:
        super().__init__(name="server")
        while not is_free(self.port + NODE_PORT_OFFSET):
            self.port = free_port()
        self.access_key, self.secret_key = "minioadmin", "minioadmin"
        self.folders = [str(self.directory / folder) for folder in folders]
        self.variables = variables

    def environment(self) -> dict[str, str]:
        home = {"HOME": str(self.directory / "home"), "XDG_CONFIG_HOME": ""}
        root = {"MINIO_ROOT_USER": self.access_key, "MINIO_ROOT_PASSWORD": self.secret_key}
        # Many tests encrypt an object to check that the keys in the folders survive. test_stored_master_key.py tests the default.
        stored_key = {ACCEPT_STORED_KEY: "on"}
        return {**home, **root, **stored_key, "MINIO_ADDRESS": f"{self.host}:{self.port}", **self.variables}

    def command(self) -> list[str]:
        return ["server", "--cores", "1", *self.folders, *self.with_small_cache()]

    def spawn(self, arguments: list[str] | None = None, environment: dict[str, str] | None = None) -> "Server":
        super().spawn(arguments or self.command(), environment or self.environment())
        return self

    def url_with_keys(self) -> str:
        """An alias for mc."""
        return f"http://{self.access_key}:{self.secret_key}@{self.host}:{self.port}"

    def make_older(self, mark: str | None = "# Keep this line: server defaults 2\n") -> "Server":
        """Gives a new deployment the mark of version 0.3.0, or no mark, as if this release had never started on it."""
        assert self.start().terminate() == 0
        file = pathlib.Path(self.folders[0]) / ".buckets.sys/defaults"
        file.unlink()
        if mark:
            file.write_text(mark)
        return self

    def confirm_variables(self, *names: str) -> "Server":
        """Checks that exactly these variables stop the start, and starts once with the flag that the refusal names."""
        named, _, advice = self.refusal().removeprefix("bucketsd: ").partition(": ")
        assert named.split(", ") == sorted(names) and "--confirm-variables" in advice, (named, advice)
        self.spawn([*self.command(), "--confirm-variables"]).wait_ready()
        assert self.terminate() == 0
        return self

    def refusal(self) -> str:
        """Why it does not start."""
        done = run("bucketsd", *self.command(), environment=self.environment())
        assert done.returncode == 1, done
        return str(done.stderr.splitlines()[-1])

    def beside(self, *arguments: object, check: bool = True) -> str:
        """bucketsctl with the variables of the node, as `docker exec` runs it."""
        return str(run("bucketsctl", *arguments, check=check, environment=self.environment()).stdout)

    def tool(self, name: str, *arguments: object) -> str:
        """The output of mc or curl."""
        environment = {**clean_environment(), "HOME": str(self.directory / "client")}
        done = subprocess.run([program(name), *map(str, arguments)], env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, (done, self.log_tail())
        return done.stdout

    def store_encrypted(self) -> None:
        s3 = self.client(retries=3)
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="object", Body=BODY, ServerSideEncryption="AES256")

    def has_encrypted(self, *keys: str) -> bool:
        return bool(self.client(*keys, retries=3).get_object(Bucket="kept", Key="object")["Body"].read() == BODY)


def give_urls(nodes: list[Server], disks: int = 1) -> None:
    """Gives all nodes the URLs of all."""
    for node in nodes:
        node.folders = [f"{other.endpoint}{disk}" for other in nodes for disk in other.disks[:disks]]
