"""bucketsctl refuses settings that name another server than the one of its keys, and warns of other settings without effect."""

import os
import subprocess

import pytest

from bucketsd import BINARIES, Bucketsd, clean_environment, free_port, run

UNSHARE = ["unshare", "--map-root-user", "--net"]


class AtDefaultAddress(Bucketsd):
    """A node that listens on the default address, in a network namespace of its own."""

    def wrapper(self):
        return [*UNSHARE, "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]

    def inside(self, *command, **variables):
        namespace = f"/proc/{self.process.pid}/ns/net"
        assert os.readlink(namespace) != os.readlink("/proc/self/ns/net")
        enter = ["nsenter", "--target", str(self.process.pid), "--user", "--net", "--preserve-credentials"]
        environment = clean_environment() | {"HOME": str(self.directory), "XDG_CONFIG_HOME": ""} | variables
        return subprocess.run([*enter, *map(str, command)], env=environment, capture_output=True, text=True, timeout=60)

    def ask(self, path, timeout=10):
        if os.readlink(f"/proc/{self.process.pid}/ns/net") == os.readlink("/proc/self/ns/net"):
            return 0, "the namespace does not exist yet"
        done = self.inside("curl", "--silent", "--fail", "--noproxy", "*", self.endpoint + path)
        return (200 if done.returncode == 0 else 0), done.stdout + done.stderr


def write_keys(file, node):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f'access_key = "{node.access_key}"\nsecret_key = "{node.secret_key}"\n')
    file.chmod(0o600)
    return file


def client_keys(node):
    return {"AWS_ACCESS_KEY_ID": node.access_key, "AWS_SECRET_ACCESS_KEY": node.secret_key}


def root_keys(node):
    return {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}


def test_no_request_goes_to_the_default_address_if_a_variable_names_another_server(tmp_path):
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode != 0:
        pytest.skip("network namespaces are not allowed")
    with AtDefaultAddress().format() as node:
        node.port = 9000
        file = write_keys(tmp_path / "keys.toml", node.start())

        def warnings(*flags, **variables):
            done = node.inside(BINARIES / "bucketsctl", "bucket", "list", "--json", *flags, **variables)
            assert done.returncode == 0 and "warning" not in done.stdout, done
            return done.stderr

        other = "http://user:password@127.0.0.1:9123"
        assert warnings(**root_keys(node), AWS_PROFILE="a").startswith("warning: AWS_PROFILE is ignored")
        for name, value in {"AWS_ENDPOINT_URL": other, "AWS_ENDPOINT_URL_S3": other, "MINIO_ADDRESS": ":9123"}.items():
            done = node.inside(BINARIES / "bucketsctl", "user", "add", "alice", **root_keys(node), **{name: value})
            assert done.returncode == 1 and f"{name} names another server than http://127.0.0.1:9000" in done.stderr, done
            assert "use --endpoint or BUCKETS_ENDPOINT" in done.stderr and "password" not in done.stderr
            listed = node.inside(BINARIES / "bucketsctl", "user", "list", **root_keys(node))
            assert listed.returncode == 0 and "alice" not in listed.stdout, listed
            assert warnings("--credentials", file, "--endpoint", node.endpoint, **{name: value}) == ""
            assert warnings("--credentials", file, BUCKETS_ENDPOINT=node.endpoint, **{name: value}) == ""
        for same in ("", "http://localhost:9000/"):
            assert warnings("--credentials", file, AWS_ENDPOINT_URL=same, MINIO_ADDRESS=":9000") == ""

        # Temporary credentials give way to the default file.
        write_keys(node.directory / ".config/buckets/credentials.toml", node)
        temporary = {"AWS_ACCESS_KEY_ID": "alice", "AWS_SECRET_ACCESS_KEY": "alice-secret", "AWS_SESSION_TOKEN": "token"}
        assert warnings(**temporary, AWS_ENDPOINT_URL=node.endpoint).startswith("warning: AWS_ACCESS_KEY_ID is ignored. The keys are from")

        bench = ["--credentials", file, "--bucket", "bench", "--rw", "put", "--ops", "1"]
        done = node.inside(BINARIES / "bucketsbench", *bench, AWS_ENDPOINT_URL=other)
        assert done.returncode != 0 and "AWS_ENDPOINT_URL names another server" in done.stderr, done
        done = node.inside(BINARIES / "bucketsbench", *bench, "--endpoint", node.endpoint, AWS_ENDPOINT_URL=other)
        assert done.returncode == 0, done


def test_other_settings_without_effect_are_named(server, tmp_path):
    def warnings(*flags, **variables):
        environment = {"HOME": str(tmp_path), "XDG_CONFIG_HOME": ""} | variables
        return run("bucketsctl", "bucket", "list", *flags, environment=environment).stderr

    named = ["--endpoint", server.endpoint]
    file = write_keys(tmp_path / "keys.toml", server)
    assert warnings(*named, "--credentials", file, **client_keys(server)) == ""
    assert warnings(*named, "--credentials", file, **root_keys(server)) == (
        "warning: --credentials is ignored, because other keys take precedence. "
        "The keys are from the environment (BUCKETS_ROOT_ACCESS_KEY)\n"
    )
    assert "its file does not exist" in warnings(*named, "--credentials", tmp_path / "mistyped.toml", **client_keys(server))

    assert warnings(*named, **client_keys(server), AWS_REGION="us-east-1", AWS_CA_BUNDLE="ca.pem") == ""
    assert "AWS_DEFAULT_REGION is ignored" in warnings(*named, **client_keys(server), AWS_DEFAULT_REGION="eu-west-1")
    assert warnings(*named, "--region", "us-east-1", **client_keys(server), AWS_DEFAULT_REGION="eu-west-1") == ""
    https = server.endpoint.replace("http:", "https:")
    assert "AWS_CA_BUNDLE is ignored" in warnings("--endpoint", https, **client_keys(server), AWS_CA_BUNDLE="ca.pem")

    (config := tmp_path / "node.toml").write_text(f'listen = "127.0.0.1:{free_port()}"\n')
    refusal = warnings("--config", config, **client_keys(server), AWS_ENDPOINT_URL=server.endpoint)
    assert "nothing was done: `listen` of --config names another server" in refusal
    config.write_text(f'listen = "127.0.0.1:{server.port}"\n')
    assert warnings("--config", config, **root_keys(server), AWS_ENDPOINT_URL=f"http://127.0.0.1:{free_port()}") == ""
