"""A reload succeeds only if everything in the node's files has taken effect."""

import re
import shlex
import subprocess

from bucketsd import REPOSITORY, Bucketsd, run
from certificates import Authority
from deployment import Deployment
from errors import refused
from server_command import Server

NEW_SECRET_KEY = "another-secret-key-of-root"


def reload(process):
    """Runs the command of the systemd unit, and returns its error, or None after a success."""
    (command,) = re.findall(r"^ExecReload=/usr/local/bin/(.*)$", (REPOSITORY / "deploy/systemd/bucketsd.service").read_text(), re.MULTILINE)
    done = run(*shlex.split(command.replace("$MAINPID", str(process.pid))))
    assert done.returncode == (1 if done.stderr else 0), done
    return done.stderr or None


def test_a_reload_names_what_has_not_taken_effect_in_the_configuration():
    with Bucketsd() as node:
        settings = f'[credentials]\naccess_key = "{node.access_key}"\nsecret_key = "{node.secret_key}"\n'
        node.configure(settings).format().spawn(environment={}).wait_ready()
        file = node.directory / "node.toml"
        assert reload(node.process) is None
        newer = settings.replace(node.secret_key, NEW_SECRET_KEY)
        for text, problem in [
            (newer + "[limits", "node.toml is not valid"),
            (settings.replace(node.secret_key, "short"), "root's old keys stay in use"),
            ("signature_v2 = false\n" + settings, "need a restart: signature_v2"),
        ]:
            file.write_text(text)
            assert problem in reload(node.process)
            node.client().list_buckets()
        file.write_text(newer)
        assert reload(node.process) is None
        with refused(403, "SignatureDoesNotMatch"):
            node.client().list_buckets()
        node.client(secret_key=NEW_SECRET_KEY).list_buckets()


def test_a_reload_fails_for_new_keys_that_another_source_overrides():
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (node,) = deployment.format().nodes
        node.configure(f'[credentials]\naccess_key = "{node.access_key}"\nsecret_key = "{node.secret_key}"\n')
        deployment.start()
        text = deployment.file.read_text()
        deployment.file.write_text(text.replace(node.secret_key, NEW_SECRET_KEY))
        for _ in range(2):
            assert "root's new keys in the cluster file are not in use" in reload(node.process)
        deployment.file.write_text(text + "[pools")
        assert "old secret stays in use" in reload(node.process)
        deployment.file.write_text(text.replace(node.secret_key, NEW_SECRET_KEY))
        (node.directory / "node.toml").write_text("")
        assert reload(node.process) is None
        node.client(secret_key=NEW_SECRET_KEY).list_buckets()


def test_a_reload_fails_for_a_new_password_in_the_variables_of_minio():
    with Server("data") as node:
        (file := node.directory / "minio.env").write_text(f"MINIO_ROOT_PASSWORD={node.secret_key}\n")
        node.variables["MINIO_CONFIG_ENV_FILE"] = str(file)
        node.start()
        assert reload(node.process) is None
        file.write_text(f"MINIO_ROOT_PASSWORD={NEW_SECRET_KEY}\n")
        assert "only when it starts" in reload(node.process)


def test_a_reload_fails_for_a_certificate_a_master_key_or_an_audit_log_that_it_cannot_use():
    with Bucketsd() as node:
        certificate, key = Authority(node.directory).issue("store")
        (master_keys := node.directory / "master.keys").touch(0o600)
        master_keys.write_text("01" * 32)
        (logs := node.directory / "logs").mkdir()
        https = f'https_listen = "127.0.0.1:0"\nhttps = [{{certificate = "{certificate}", key = "{key}"}}]\n'
        node.configure(f'{https}master_keys = "master.keys"\n[audit]\nlog = "all"\nfile = "logs/audit.log"\n').format().start()
        assert reload(node.process) is None
        for path, problem in [(key, "old certificates stay"), (master_keys, "former master keys stay"), (logs, "audit log continues")]:
            moved = path.rename(path.with_name("moved"))
            assert problem in reload(node.process)
            moved.rename(path)
            assert reload(node.process) is None


def test_a_process_that_is_no_node_gets_no_signal():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        assert "nothing was reloaded" in reload(other)
    assert other.returncode == 0
