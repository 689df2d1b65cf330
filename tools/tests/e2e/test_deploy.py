"""The files in deploy/ are accepted by the programs that read them, and refer only to metrics, flags and settings that exist."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess

import kubernetes_validate
import pytest
import yaml

from bucketsd import REPOSITORY, TARGET, clean_environment, free_port, run
from programs import program, running
from releases import output_of
from workflows import run_step, workflow

DEPLOY = REPOSITORY / "deploy"


def metric_names():
    """Those of docs/reference/metrics.md, which test_metrics_page.py compares with a node."""
    names = set()
    for name, kind in re.findall(r"^\| `(\w+)` \| (\w+) \|", (REPOSITORY / "docs/reference/metrics.md").read_text(), re.M):
        names |= {name + suffix for suffix in ("_bucket", "_sum", "_count")} if kind == "histogram" else {name}
    return names


def expressions():
    for group in yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())["groups"]:
        for rule in group["rules"]:
            yield f"alert {rule['alert']}", rule["expr"]
    dashboard = json.loads((DEPLOY / "grafana/dashboards/buckets.json").read_text())
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            yield f"panel {panel['title']}", target["expr"]


def test_alerts_and_dashboard_name_metrics_that_exist():
    names = metric_names()
    for where, expression in expressions():
        used = set(re.findall(r"\b(?:buckets|s3)_[a-z0-9_]+", expression))
        assert used or "up{" in expression, where
        assert used <= names, f"{where} names {used - names}"


def test_alerts_say_what_to_do():
    for group in yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())["groups"]:
        for rule in group["rules"]:
            assert rule["labels"]["severity"] in ("critical", "warning")
            assert rule["annotations"]["summary"] and rule["annotations"]["description"], rule["alert"]


def assert_understood(configuration):
    """Asserts that the only error is about disks or files that do not exist here."""
    done = run("bucketsd", "--config", configuration, environment={"HOME": "/nonexistent"})
    assert done.returncode == 1 and "not valid" not in done.stderr, done.stderr
    assert re.search("/mnt/disk|credentials|/etc/buckets/cluster.toml", done.stderr), done.stderr


def test_the_sample_configuration_is_understood():
    assert_understood(DEPLOY / "node.toml")


def test_files_are_well_formed():
    found = [path for path in DEPLOY.rglob("*.y*ml") if "templates" not in path.parts]
    assert len(found) > 10
    for path in found:
        assert yaml.safe_load(path.read_text()), path


def test_the_chart_is_of_this_version():
    chart = yaml.safe_load((DEPLOY / "helm/buckets/Chart.yaml").read_text())
    assert run("bucketsctl", "--version", check=True).stdout.startswith(f"bucketsctl {chart['appVersion']}+")


def test_the_health_of_each_disk_is_written_to_a_file(tmp_path):
    disks = [path.parent.name for path in pathlib.Path("/sys/block").glob("*/device")]
    if not disks:
        pytest.skip("there are no disks")
    smartctl, written = tmp_path / "smartctl", tmp_path / "run"
    smartctl.write_text('#!/bin/sh\necho "$*"\nexit 8\n')
    smartctl.chmod(0o755)
    written.mkdir()
    # As systemd reads it.
    unit = (DEPLOY / "systemd/buckets-smart.service").read_text()
    (command,) = re.findall(r"^ExecStart=((?:.*\\\n)*.*)$", unit, re.MULTILINE)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "RUNTIME_DIRECTORY": str(written)}
    subprocess.run(shlex.split(command.replace("$$", "$")), env=environment, check=True)
    files = {path.name: path.read_text() for path in written.iterdir()}
    assert files == {f"{disk}.json": f"--json --nocheck standby,3 --health --attributes /dev/{disk}\n" for disk in disks}
    # Disks that sleep keep their last answers.
    smartctl.write_text("#!/bin/sh\necho asleep\nexit 3\n")
    subprocess.run(shlex.split(command.replace("$$", "$")), env=environment, check=True)
    assert {path.name: path.read_text() for path in written.iterdir()} == files


def settings_of(unit):
    return dict(re.findall(r"^(\w+)=(.*)$", (DEPLOY / "systemd" / unit).read_text(), re.MULTILINE))


def test_the_service_for_the_health_of_disks_may_open_them():
    # Each of these gives a unit a list of allowed devices: see systemd.exec(5).
    assert not settings_of("buckets-smart.service").keys() & {"ProtectClock", "PrivateDevices", "DeviceAllow", "DevicePolicy", "RootImage"}


# Helm

ALL_VALUES = """
replicas: 1
image: {tag: latest, pullSecrets: [{name: registry}]}
service: {type: LoadBalancer, annotations: {a: b}}
ingress: {enabled: true, className: nginx, tlsSecret: certificate}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
seccompProfile: {type: Localhost, localhostProfile: buckets.json}
nodeSelector: {disks: nvme}
tolerations: [{key: storage, operator: Exists}]
podAnnotations: {a: b}
priorityClassName: high
serviceAccountName: buckets
extraEnv: [{name: SSL_CERT_FILE, value: /authorities/ca.crt}]
extraEnvFrom: [{secretRef: {name: variables}}]
extraVolumes: [{name: authorities, configMap: {name: ca}}]
extraVolumeMounts: [{name: authorities, mountPath: /authorities}]
"""


@pytest.mark.parametrize("values", ["{}", ALL_VALUES], ids=["defaults", "all values"])
def test_the_chart_fits_the_schemas_of_kubernetes(values, tmp_path):
    chart = DEPLOY / "helm/buckets"
    for action in (["lint", "--strict"], ["template", "buckets"]):
        done = subprocess.run([program("helm"), *action, chart, "--values", "-"], input=values, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
    resources = list(yaml.safe_load_all(done.stdout))
    oldest = re.search(r"\d+\.\d+", yaml.safe_load((chart / "Chart.yaml").read_text())["kubeVersion"])[0]
    for resource in resources:
        # Its schema belongs to the Prometheus operator.
        if resource["kind"] != "ServiceMonitor":
            for version in (oldest, kubernetes_validate.latest_version()):
                kubernetes_validate.validate(resource, version, strict=True)
    (files,) = [resource["stringData"] for resource in resources if resource["kind"] == "Secret"]
    (tmp_path / "node.toml").write_text(files["common.toml"])
    assert_understood(tmp_path / "node.toml")
    for name in ("format.sh", "drain.sh"):
        subprocess.run(["sh", "-n"], input=files[name], text=True, check=True)


def pod_of(values):
    command = [program("helm"), "template", "buckets", DEPLOY / "helm/buckets", "--values", "-"]
    resources = yaml.safe_load_all(subprocess.run(command, input=values, check=True, capture_output=True, text=True).stdout)
    (pod,) = [resource["spec"]["template"]["spec"] for resource in resources if resource["kind"] == "StatefulSet"]
    return pod


@pytest.mark.long
def test_the_pods_meet_the_security_standard_restricted():
    pod = pod_of("{}")
    context = pod["securityContext"]
    assert context["seccompProfile"] == {"type": "RuntimeDefault"} and context["runAsNonRoot"] and context["runAsUser"] != 0
    assert not (pod.keys() | context.keys()) & {"hostNetwork", "hostPID", "hostIPC", "sysctls", "seLinuxOptions", "appArmorProfile"}
    assert {key for volume in pod["volumes"] for key in volume} <= {"name", "configMap", "emptyDir", "projected", "secret"}
    restricted = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
    for container in pod["initContainers"] + pod["containers"]:
        assert container["securityContext"] == restricted
        assert not any("hostPort" in port for port in container.get("ports", []))


@pytest.mark.long
def test_extra_variables_and_volumes_reach_both_containers():
    values, plain, pod = yaml.safe_load(ALL_VALUES), pod_of("{}"), pod_of(ALL_VALUES)
    assert pod["volumes"] == plain["volumes"] + values["extraVolumes"]
    for kind in ("initContainers", "containers"):
        for field, extra in (("env", "extraEnv"), ("envFrom", "extraEnvFrom"), ("volumeMounts", "extraVolumeMounts")):
            assert pod[kind][0][field] == plain[kind][0].get(field, []) + values[extra]


@pytest.mark.long
def test_a_drain_of_zero_seconds_has_a_time_limit():
    pod = pod_of("drainSeconds: 0")
    assert pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][:2] == ["timeout", "1"]


@pytest.mark.long
@pytest.mark.parametrize("mode", ["", "distributed"])
def test_all_pods_serve_sftp_with_one_secret(mode):
    def render(sftp):
        command = [program("helm"), "template", "buckets", DEPLOY / "helm/buckets", "--values", "-"]
        return subprocess.run(command, input=json.dumps({"mode": mode, "sftp": sftp}), capture_output=True, text=True)

    assert "needs sftp.existingSecret" in render({"enabled": True}).stderr
    for off in (render({}), render(None)):
        assert off.returncode == 0 and "sftp" not in off.stdout
    files = {"existingSecret": "keys", "authorizedKeys": "users", "extraHostKeys": ["ecdsa"]}
    done = render({"enabled": True, **files, "extraFlags": ["mac-algos=hmac-sha1"], "service": {"type": "LoadBalancer", "port": 22}})
    assert done.returncode == 0 and "have no effect" not in done.stdout, done
    resources = [resource for resource in yaml.safe_load_all(done.stdout) if resource]
    (workload,) = [resource for resource in resources if resource["kind"] == "StatefulSet"]
    (service,) = [resource for resource in resources if resource["metadata"]["name"].endswith("-sftp")]
    for resource in (workload, service):
        kubernetes_validate.validate(resource, kubernetes_validate.latest_version(), strict=True)
    assert service["spec"]["selector"] == workload["spec"]["selector"]["matchLabels"]
    assert service["spec"]["ports"] == [{"name": "sftp", "port": 22, "targetPort": "sftp"}]
    pod = workload["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    flags = {argument.removeprefix("--sftp=") for argument in container["args"] if argument.startswith("--sftp=")}
    host_keys = {"ssh-private-key=/sftp/ssh_host_key", "ssh-private-key=/sftp/ecdsa"}
    assert flags == {"address=:8022", *host_keys, "authorized-keys=/sftp/users", "mac-algos=hmac-sha1"}
    assert {"name": "sftp", "containerPort": 8022} in container["ports"]
    assert {"name": "sftp-keys", "mountPath": "/sftp", "readOnly": True} in container["volumeMounts"]
    assert {"name": "sftp-keys", "secret": {"secretName": "keys"}} in pod["volumes"]


# Ansible


@pytest.mark.long
def test_the_ansible_role_has_no_faults_that_its_linter_finds(tmp_path):
    shutil.copytree(DEPLOY / "ansible", tmp_path / "ansible")
    environment = clean_environment() | {"HOME": str(tmp_path)}
    done = subprocess.run(
        [program("ansible-lint"), "--offline", "--nocolor"], cwd=tmp_path / "ansible", env=environment, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_settings_that_ansible_writes_are_understood(tmp_path):
    role, written = DEPLOY / "ansible/roles/buckets", tmp_path / "node.toml"
    disks = json.dumps({"buckets_disks": [{"path": "/mnt/disk1"}, {"path": "/mnt/disk2"}]})
    command = ["localhost", "--connection=local", "--module-name=template", f"--args=src={role}/templates/node.toml.j2 dest={written}"]
    command += [f"--extra-vars=@{role}/defaults/main.yml", f"--extra-vars={disks}"]
    environment = clean_environment() | {"HOME": str(tmp_path), "ANSIBLE_REMOTE_TMP": str(tmp_path)}
    done = subprocess.run([program("ansible"), *command], env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert_understood(written)


# Releases


def test_the_workflows_have_no_faults_that_their_linter_finds():
    done = subprocess.run([program("actionlint"), *REPOSITORY.glob(".github/workflows/*.yml")], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_only_a_published_release_whose_images_have_started_is_pushed():
    checks, release, publish = map(workflow, ("checks", "release", "publish"))
    assert "packages" not in {name for each in (checks, release) for job in each["jobs"].values() for name in job.get("permissions", [])}
    assert release["jobs"]["draft"]["needs"] == ["checks", "start"] and "workflow_call" in checks["on"]
    assert publish["on"] == {"release": {"types": ["published"]}}
    assert [job.get("needs") for job in publish["jobs"].values()] == [None, "download", "start"]
    for each in (release, publish):
        assert each["jobs"]["start"]["steps"][-1] == {"run": "deploy/try-image.sh packages"}
    assert release["env"]["REGISTRY"] == publish["env"]["REGISTRY"]


@pytest.mark.parametrize(("gh", "status"), [("echo 1", 0), ("echo 0", 1), ("exit 4", 4)])
def test_a_release_is_pushed_only_after_its_tests(gh, status, tmp_path):
    assert run_step("publish", "Check that the tests have passed for this commit", tmp_path, gh, {}).returncode == status


@pytest.mark.parametrize(("version", "prerelease"), [("1.2.3", "false"), ("1.2.3-rc.1", "true")])
def test_the_draft_has_a_chart_that_names_the_pushed_image(version, prerelease, tmp_path):
    packages, number = tmp_path / "packages", yaml.safe_load((DEPLOY / "helm/buckets/Chart.yaml").read_text())["appVersion"]
    packages.mkdir()
    output_of("sh", "-ec", "touch other.deb; sha256sum other.deb >SHA256SUMS", cwd=packages)
    variables = {"REGISTRY": "registry.test", "GITHUB_REF_NAME": f"v{version}"}
    for step in ("Package the chart", "Package the chart", "Make the draft"):
        done = run_step("release", step, tmp_path, 'printf "%s\\n" "$@"', variables)
        assert done.returncode == 0, done.stderr
    chart = f"buckets-{number}.tgz"
    assert {"--draft", f"--prerelease={prerelease}", f"./{chart}", "./other.deb", "./SHA256SUMS"} <= set(done.stdout.splitlines())
    assert (packages / "SHA256SUMS").read_text().split()[1::2] == ["other.deb", chart]
    for values in ("mode=", "mode=standalone"):
        rendered = output_of(program("helm"), "template", "buckets", packages / chart, "--set", values)
        assert set(re.findall(r"^ +image: (.+)", rendered, re.MULTILINE)) == {f"registry.test/owner/store:{number}"}


@pytest.mark.parametrize("image", ["registry.test/Owner/store", "registry.test/store:1.2.3", "store"])
def test_a_chart_is_not_packaged_with_a_wrong_name_of_the_image(image, tmp_path):
    done = subprocess.run([DEPLOY / "package-chart.sh", tmp_path, image], capture_output=True, text=True)
    assert done.returncode == 1 and "is not REGISTRY/NAME" in done.stderr and not list(tmp_path.iterdir()), done.stderr


@pytest.mark.parametrize(
    "arguments, error",
    [
        ("--arch riscv64", "choose amd64 or arm64"),
        ("--arch", "needs a value"),
        ("--profile dev", "choose dist or release"),
        ("--binaries nowhere", "nowhere/bucketsd is missing"),
        ("--binaries . --arch arm64", "builds nothing"),
        ("arm64", "unknown option"),
    ],
)
def test_a_release_with_wrong_options_makes_nothing(arguments, error, tmp_path):
    done = subprocess.run([DEPLOY / "release.sh", "--out", "out", *arguments.split()], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 1 and error in done.stderr and not list(tmp_path.iterdir()), done.stderr


# Containers and load balancers


def test_the_compose_file_is_valid():
    environment = clean_environment() | {"BUCKETS_ROOT_ACCESS_KEY": "root", "BUCKETS_ROOT_SECRET_KEY": "secret"}
    command = [program("docker-compose"), "--file", DEPLOY / "container/compose.yaml", "config", "--quiet"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert done.returncode == 0 and not done.stderr, done.stderr


NGINX = """
pid {0}/pid;
error_log stderr;
daemon off;
events {{}}
http {{
    access_log off;
    client_body_temp_path {0}/body;
    proxy_temp_path {0}/proxy;
    fastcgi_temp_path {0}/fastcgi;
    uwsgi_temp_path {0}/uwsgi;
    scgi_temp_path {0}/scgi;
    include {0}/buckets.conf;
}}
"""


@pytest.mark.parametrize(
    "name, file, check", [("haproxy", "haproxy.cfg", "-c"), pytest.param("nginx", "nginx.conf", "-t", marks=pytest.mark.long)]
)
def test_load_balancers_pass_requests_on(server, bucket, tmp_path, name, file, check):
    port = free_port()
    # HAProxy also starts if the name of a node does not resolve.
    nodes = r"\bnode[12]:9000" if name == "haproxy" else r"\bnode[123]:9000"
    text = re.sub(nodes, f"127.0.0.1:{server.port}", (DEPLOY / file).read_text())
    text = re.sub(r"^( *bind |    listen ):?9000", rf"\g<1>127.0.0.1:{port}", text, flags=re.MULTILINE)
    (tmp_path / "buckets.conf").write_text(text)
    (tmp_path / "nginx.conf").write_text(NGINX.format(tmp_path))
    files = {"haproxy": ["-f", tmp_path / "buckets.conf"], "nginx": ["-p", tmp_path, "-c", tmp_path / "nginx.conf"]}
    command = [program(name), *files[name]]
    libraries = os.pathsep.join(map(str, (TARGET / name).glob("usr/lib/*-linux-gnu")))
    environment = clean_environment() | {"LD_LIBRARY_PATH": libraries}
    done = subprocess.run([*command, check], env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    with running(command, port, env=environment):
        balanced = server.client(endpoint=f"http://127.0.0.1:{port}")
        balanced.put_object(Bucket=bucket, Key="cat", Body=b"cat")
        assert balanced.get_object(Bucket=bucket, Key="cat")["Body"].read() == b"cat"
        long = {"Metadata": {f"field-{number:03}": "x" * 16 for number in range(80)}, "ContentDisposition": "attachment; " + "x" * 1500}
        balanced.put_object(Bucket=bucket, Key="long", **long)
        answer = balanced.get_object(Bucket=bucket, Key="long", ResponseCacheControl="x" * 18_000)
        assert {name: answer[name] for name in long} == long
        with pytest.raises(balanced.exceptions.NoSuchBucket):
            balanced.list_objects_v2(Bucket="metrics")

        def status(path, authorization):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
                connection.request("GET", f"/{path}", headers={} if authorization is None else {"Authorization": authorization})
                return connection.getresponse().status

        unsigned = ("metrics", "metrics?Signature=x", "metrics?x=?X-Amz-Credential=x", "metrics?x=;X-Amz-Credential=x")
        for path in (*unsigned, "minio/v2/metrics/node", "minio/metrics/v3", "minio/prometheus/metrics"):
            for authorization in (None, "", "Basic YTpi", "Bearer x", "Bearer eyJx", "Bearer eyJx:y"):
                assert status(path, authorization) == 404, (path, authorization)
        assert status("metrics?X-Amz-Credential=x", "Bearer eyJx") == 404
        # nginx resolves `..` before it applies its rules, and passes the path on unchanged. The metrics would answer with 200 or 403.
        for path in ("minio/metrics/v3/../../x", "minio/metrics/v3/%2e%2e%2f%2e%2e/x"):
            assert status(path, None) in (400, 404), path
