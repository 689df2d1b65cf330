"""A real API server of Kubernetes with its etcd. There is no kubelet and no controller, so no pod runs."""

import contextlib
import json
import pathlib
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from bucketsd import TARGET, clean_environment, free_port, wait_until
from certificates import Authority
from programs import program, running

PROGRAMS = TARGET / "kubernetes/bin"


class ApiServer:
    def __init__(self, directory: pathlib.Path) -> None:
        self.directory = directory
        self.authority = Authority(directory)
        self.token = secrets.token_hex()
        self.port = free_port()
        self.url = f"https://127.0.0.1:{self.port}"

    @contextlib.contextmanager
    def run(self) -> Iterator["ApiServer"]:
        if not (PROGRAMS / "kube-apiserver").exists():
            pytest.skip("kube-apiserver is not installed")
        certificate, key = self.authority.issue("api")
        (tokens := self.directory / "tokens").write_text(f"{self.token},admin,1,system:masters\n")
        etcd_port = free_port()
        etcd_url = f"http://127.0.0.1:{etcd_port}"
        etcd = [PROGRAMS / "etcd", f"--data-dir={self.directory}/etcd", f"--listen-peer-urls=http://127.0.0.1:{free_port()}"]
        etcd += [f"--listen-client-urls={etcd_url}", f"--advertise-client-urls={etcd_url}"]
        api = [PROGRAMS / "kube-apiserver", f"--etcd-servers={etcd_url}", f"--token-auth-file={tokens}", f"--secure-port={self.port}"]
        api += ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]
        api += [f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--service-account-issuer={self.url}"]
        api += [f"--service-account-key-file={certificate}", f"--service-account-signing-key-file={key}"]
        with running(etcd, etcd_port), running(api, self.port):
            wait_until(lambda: self.send("/readyz")[0] == 200, seconds=180)
            yield self

    def send(self, path: str, document: Any = None) -> tuple[int, bytes]:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, document and json.dumps(document).encode(), headers)
        try:
            with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=self.authority.pem), timeout=60) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def ask(self, path: str, document: Any = None) -> Any:
        """Reads a resource, or creates `document`."""
        status, body = self.send(path, document)
        assert status < 300, body
        return json.loads(body)


class Namespace:
    """A new namespace that admits only pods of the security standard `restricted`."""

    def __init__(self, api: ApiServer) -> None:
        self.api = api
        self.name = f"test-{secrets.token_hex(4)}"
        api.ask("/api/v1/namespaces", {"metadata": {"name": self.name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        self.ask("serviceaccounts", {"metadata": {"name": "default"}})

    def ask(self, path: str, document: Any = None, group: str = "api") -> Any:
        return self.api.ask(f"/{group}/v1/namespaces/{self.name}/{path}", document)

    def install(self, chart: pathlib.Path, values: dict[str, Any], code: int = 0) -> str:
        """Installs or upgrades the release `store`, and returns what Helm prints."""
        command = [program("helm"), "upgrade", "--install", "store", chart, "--namespace", self.name, "--values", "-"]
        command += ["--kube-apiserver", self.api.url, "--kube-token", self.api.token, "--kube-ca-file", self.api.authority.pem]
        environment = {"PATH": clean_environment()["PATH"], "HOME": str(self.api.directory)}
        done = subprocess.run(command, input=yaml.safe_dump(values), env=environment, capture_output=True, text=True, timeout=180)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    def admitted_pod(self, workload: str) -> Any:
        """The spec of a pod that the controller would create, as the API server accepts it."""
        spec = self.ask(workload, group="apis/apps")["spec"]
        pod = spec["template"]
        pod["metadata"]["name"] = "pod"
        for name in (claim["metadata"]["name"] for claim in spec.get("volumeClaimTemplates", [])):
            pod["spec"]["volumes"].append({"name": name, "persistentVolumeClaim": {"claimName": name}})
        return self.ask("pods?dryRun=All", pod)["spec"]
