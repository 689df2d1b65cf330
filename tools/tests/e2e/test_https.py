"""S3 over HTTPS and HTTP at the same time. Certificates are selected by SNI and reloaded without a restart."""

import http.client
import json
import re
import signal
import socket
import ssl
import subprocess
import time

import boto3
import botocore.auth
import botocore.awsrequest
import botocore.config
import botocore.credentials
import botocore.exceptions
import httpx
import pytest

from bodies import KIB, MIB, assert_same, body
from bucketsd import Bucketsd, free_port, run, wait_until


def self_signed(directory, *names):
    directory.mkdir()
    run("bucketsctl", "tls", "self-signed", *names, "--out", directory, check=True)
    return directory / "certificate.pem", directory / "key.pem"


@pytest.fixture
def node():
    with Bucketsd(name="https").format() as server:
        server.https_port = free_port()
        server.own = self_signed(server.directory / "own", "localhost", "127.0.0.1")
        server.other = self_signed(server.directory / "other", "files.example.org")
        server.arguments += ["--https-listen", f"127.0.0.1:{server.https_port}"]
        for certificate, key in (server.own, server.other):
            server.arguments += ["--https-certificate", certificate, "--https-key", key]
        yield server.start()


def client(node, **config):
    return boto3.client(
        "s3",
        endpoint_url=f"https://localhost:{node.https_port}",
        aws_access_key_id=node.access_key,
        aws_secret_access_key=node.secret_key,
        region_name="us-east-1",
        verify=str(node.own[0]),
        config=botocore.config.Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}, **config),
    )


def shown(node, name=None, version=None):
    """The certificate that the server shows for the SNI name `name`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if version:
        context.minimum_version = context.maximum_version = version
    with socket.create_connection(("127.0.0.1", node.https_port), 10) as plain:
        with context.wrap_socket(plain, server_hostname=name) as encrypted:
            return ssl.DER_cert_to_PEM_cert(encrypted.getpeercert(binary_form=True)).split()


def test_odd_handshakes_do_not_fill_the_log(node):
    outgoing = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    hello = outgoing.read()

    def answer(sent):
        with socket.create_connection(("127.0.0.1", node.https_port), 10) as connection:
            connection.sendall(sent)
            return connection.recv(1)

    # Python leaves out a server name that is an address. The answer is a handshake record.
    assert answer(hello.replace(b"localhost", b"127.0.0.1")) == b"\x16"
    warning_alert, early_data = bytes.fromhex("15030300020164"), bytes.fromhex("170303000100")
    for sent in (hello.replace(b"localhost", b"host:9000"), warning_alert + hello, early_data):
        answer(sent)
    assert node.terminate() == 0 and "rustls" not in node.log()


def test_the_load_generator_uses_https_and_checks_the_certificate(node):
    keys = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}

    def bench(ca, timeout):
        # Half of the connections are not encrypted.
        endpoint = f"https://127.0.0.1:{node.https_port},{node.endpoint}"
        job = ["--rw", "mixed", "--size", "1-300KiB", "--objects", 40, "--ops", 400, "--iodepth", 4, "--verify", "--timeout", timeout]
        return run("bucketsbench", "--endpoint", endpoint, "--ca", ca, *job, environment=keys)

    done = bench(node.own[0], "5s")
    assert done.returncode == 0, done.stdout + done.stderr
    done = bench(node.other[0], "1s")
    assert done.returncode == 1 and "invalid peer certificate" in done.stderr, done.stdout + done.stderr


def test_objects_of_every_size_go_both_ways(node):
    s3 = client(node)
    s3.create_bucket(Bucket="https")
    to_itself = {"TargetBucket": "https", "TargetPrefix": "log/"}
    s3.put_bucket_logging(Bucket="https", BucketLoggingStatus={"LoggingEnabled": to_itself})
    for size in (0, 1, 100, 17 * KIB, 300 * KIB, 9 * MIB + 1):
        data = body(size, f"https {size}")
        s3.put_object(Bucket="https", Key=f"k{size}", Body=data)
        assert_same(s3.get_object(Bucket="https", Key=f"k{size}")["Body"].read(), data)
        # The same node over HTTP.
        assert_same(node.client().get_object(Bucket="https", Key=f"k{size}")["Body"].read(), data)
    data = body(40 * MIB, "ranges")
    s3.put_object(Bucket="https", Key="large", Body=data)
    part = s3.get_object(Bucket="https", Key="large", Range="bytes=1000001-30000000")["Body"].read()
    assert_same(part, data[1000001:30000001])
    # A node that stops writes the log of the bucket, which says how each request came. It also ends idle connections as TLS
    # demands: otherwise `recv` raises an error.
    context = ssl.create_default_context(cafile=node.own[0])
    with socket.create_connection(("127.0.0.1", node.https_port), 10) as plain:
        with context.wrap_socket(plain, server_hostname="localhost", suppress_ragged_eofs=False) as idle:
            idle.sendall(b"GET /health HTTP/1.1\r\nHost: h\r\n\r\n")
            assert idle.recv(4096).endswith(b"\r\n\r\nok\n")
            assert node.terminate() == 0
            assert idle.recv(1) == b""
    s3 = node.start().client()
    keys = [item["Key"] for item in s3.list_objects_v2(Bucket="https", Prefix="log/")["Contents"]]
    log = "".join(s3.get_object(Bucket="https", Key=key)["Body"].read().decode() for key in keys)
    assert len(re.findall(r" SigV4 TLS_AES_\w+ AuthHeader localhost:\d+ TLSv1\.3 ", log)) == 15
    assert len(re.findall(r" SigV4 - AuthHeader 127\.0\.0\.1:\d+ - ", log)) == 6

    # Policies know the version of TLS. Plain HTTP has none.
    s3 = client(node)
    statement = {
        "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::https/*",
        "Condition": {"NumericEquals": {"s3:TlsVersion": "1.3"}},
    }  # fmt: skip
    s3.put_bucket_policy(Bucket="https", Policy=json.dumps({"Version": "2012-10-17", "Statement": statement}))
    with pytest.raises(botocore.exceptions.ClientError, match="AccessDenied"):
        s3.get_object(Bucket="https", Key="k1")
    node.client().get_object(Bucket="https", Key="k1")


def test_a_batch_job_has_the_tls_version_of_its_start(node):
    s3 = node.client()
    s3.create_bucket(Bucket="jobs")
    s3.put_object(Bucket="jobs", Key="key", Body=b"")
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectTagging", "Resource": "arn:aws:s3:::jobs/*"}
    statement["Condition"] = {"NumericEquals": {"s3:TlsVersion": "1.3"}}
    s3.put_bucket_policy(Bucket="jobs", Policy=json.dumps({"Version": "2012-10-17", "Statement": statement}))
    url = f"https://localhost:{node.https_port}/buckets/admin/v1/batch-jobs"
    task = json.dumps({"start": {"action": {"tag": {"tags": {"by": "job"}}}, "objects": {"bucket": "jobs"}}})
    request = botocore.awsrequest.AWSRequest("POST", url, data=task.encode())
    botocore.auth.S3SigV4Auth(botocore.credentials.Credentials(node.access_key, node.secret_key), "s3", "us-east-1").add_auth(request)
    trusted = ssl.create_default_context(cafile=node.own[0])
    httpx.post(url, content=task, headers=dict(request.headers), verify=trusted, timeout=60).raise_for_status()

    def job():
        return json.loads(node.control("job", "list", "--json").stdout)["batchJobs"][-1]

    wait_until(lambda: job()["state"] != "running")
    assert (job()["done"], job()["failed"]) == (0, 1)


def test_the_location_of_a_completed_upload_is_https(node):
    s3 = client(node)
    s3.create_bucket(Bucket="https")
    upload = s3.create_multipart_upload(Bucket="https", Key="key")["UploadId"]
    etag = s3.upload_part(Bucket="https", Key="key", UploadId=upload, PartNumber=1, Body=b"part")["ETag"]
    parts = {"Parts": [{"ETag": etag, "PartNumber": 1}]}
    done = s3.complete_multipart_upload(Bucket="https", Key="key", UploadId=upload, MultipartUpload=parts)
    assert done["Location"] == f"https://localhost:{node.https_port}/https/key"


def test_certificates_are_chosen_by_name_and_renewed_by_sighup(node):
    own, other = (pair[0].read_text().split() for pair in (node.own, node.other))
    assert shown(node, "localhost") == shown(node, "elsewhere.net") == shown(node) == own
    assert shown(node, "files.example.org") == other
    assert shown(node, version=ssl.TLSVersion.TLSv1_2) == own

    open_before = http.client.HTTPSConnection("localhost", node.https_port, context=ssl.create_default_context(cafile=node.own[0]))
    open_before.request("GET", "/health")
    assert open_before.getresponse().read() is not None
    newer = self_signed(node.directory / "newer", "localhost")
    for old, new in zip(node.own, newer):
        old.write_bytes(new.read_bytes())
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: shown(node) == newer[0].read_text().split(), 10, node.log_tail)
    open_before.request("GET", "/health")
    assert open_before.getresponse().status == 200

    # Invalid files are ignored.
    node.own[1].write_text("no key")
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: "the old certificates stay in use" in node.log(), 10, node.log_tail)
    assert shown(node) == newer[0].read_text().split()


@pytest.mark.long
def test_each_pair_is_renewed_without_a_signal_once_it_is_whole(node):
    before = shown(node)
    newer = self_signed(node.directory / "newer", "localhost")
    node.own[0].write_bytes(newer[0].read_bytes())
    wait_until(lambda: "the old certificates stay in use" in node.log(), tell=node.log_tail)

    linked = self_signed(node.directory / "linked", "files.example.org")
    node.other[0].parent.rename(node.directory / "former")
    node.other[0].parent.symlink_to(linked[0].parent)
    wait_until(lambda: shown(node, "files.example.org") == linked[0].read_text().split(), tell=node.log_tail)
    assert shown(node) == before

    node.own[1].write_bytes(newer[1].read_bytes())
    wait_until(lambda: shown(node) == newer[0].read_text().split(), tell=node.log_tail)


def test_bucketsctl_trusts_the_ca_that_it_is_told(node):
    root = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
    command = ["info", "--endpoint", f"https://localhost:{node.https_port}"]
    assert "disks ok" in run("bucketsctl", *command, "--wait=30", "--ca", node.own[0], environment=root, check=True).stdout
    assert run("bucketsctl", *command, environment={**root, "SSL_CERT_FILE": str(node.own[0])}).returncode == 0
    for arguments in (["--ca", node.other[0]], []):
        refused = run("bucketsctl", *command, *arguments, environment=root)
        assert refused.returncode == 1 and "--ca" in refused.stderr, refused.stderr
    # A certificate for clients has its own metric.
    assert node.metric("buckets_https_certificate_expiry_timestamp_seconds") > time.time()


def test_info_names_a_certificate_that_expires_soon_until_it_is_renewed(node):
    def info(*arguments, host="localhost"):
        root = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
        done = run("bucketsctl", "info", "--endpoint", f"https://{host}:{node.https_port}", *arguments, environment=root)
        return done.stdout + done.stderr

    def issue(days):
        request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=a -addext subjectAltName=DNS:localhost"
        files = ["-out", node.own[0], "-keyout", node.own[1]]
        subprocess.run(["openssl", *request.split(), "-days", str(days), *files], check=True, capture_output=True)

    issue(2)
    wait_until(lambda: re.search("^! a certificate for clients expires in ", info("--ca", node.own[0]), re.MULTILINE))
    # openssl marks a self-signed certificate as a CA. Each refusal gives only the advice that helps.
    assert "UnknownIssuer" in info() and "if it is self-signed" in info()
    other_name = info("--ca", node.own[0], host="127.0.0.1")
    assert "use a host name that the certificate has" in other_name and "--ca" not in other_name
    issue(90)
    wait_until(lambda: "disks ok" in (shown := info("--ca", node.own[0])) and "certificate" not in shown)


def test_who_speaks_http_there_is_told(node):
    connection = http.client.HTTPConnection("127.0.0.1", node.https_port, timeout=10)
    connection.request("GET", "/")
    answer = connection.getresponse()
    assert answer.status == 400 and b"HTTPS" in answer.read()


def test_what_is_missing_is_named(node):
    for arguments in (["--https-listen", ":0"], ["--https-certificate", node.own[0], "--https-key", node.own[1]]):
        refused = run("bucketsd", "--disks", node.pattern, *arguments)
        assert refused.returncode == 1 and "required together" in refused.stderr, refused.stderr
    swapped = ["--https-listen", ":0", "--https-certificate", node.own[0], "--https-key", node.other[1]]
    refused = run("bucketsd", "--disks", node.pattern, *swapped)
    assert refused.returncode == 1 and "is not the key of the certificate" in refused.stderr, refused.stderr
