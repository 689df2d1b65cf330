"""Long turns of cores and long flushes of logs are counted, and `bucketsctl why` names their causes on all nodes."""

import json
import re
import urllib.request

from bucketsd import free_port, run, wait_until
from deployment import Deployment

DELAY_MS = 40


def total(metrics, name, label=""):
    return sum(float(value) for labels, value in re.findall(rf"^{name}(\{{.*\}})? (\S+)$", metrics, re.M) if label in labels)


def test_the_slow_log_of_another_node_is_named():
    with Deployment(nodes=2, disks=2, ec="2+2") as deployment:
        asked, slow = deployment.nodes
        port = free_port()
        slow.configure(f'metrics_listen = "127.0.0.1:{port}"\n')
        faults = deployment.directory / "faults.json"
        faults.write_text("{}")
        slow.arguments += ["--disk-faults", faults]
        deployment.format().start()
        s3 = asked.client()
        s3.create_bucket(Bucket="stalls")
        new = deployment.directory / "faults.new"
        new.write_text(json.dumps({str(disk): {"delay_ms": DELAY_MS} for disk in slow.disks}))
        new.rename(faults)

        def is_named():
            s3.put_object(Bucket="stalls", Key="key", Body=b"body")
            causes = json.loads(asked.control("why", "--stalls", "--json", check=True).stdout)["causes"]
            longest = [one["longest"] for one in causes if (one["kind"], one["cause"]) == ("flush", "device")]
            return any(one["location"] in map(str, slow.disks) and one["us"] >= DELAY_MS * 1000 for one in longest)

        wait_until(is_named)
        assert re.search(r"^log +device +\d+ ", asked.control("why", "--stalls", check=True).stdout, re.M)
        assert "STALLED" in asked.control("why", check=True).stdout
        assert "cannot be used with" in asked.control("why", "--stalls", "00000000000000FF").stderr

        user = json.loads(asked.control("user", "add", "writer", "--policy", "readwrite", "--json", check=True).stdout)
        keys = {"BUCKETS_ROOT_ACCESS_KEY": "writer", "BUCKETS_ROOT_SECRET_KEY": user["secretKey"]}
        refused = run("bucketsctl", "why", "--stalls", "--endpoint", asked.endpoint, environment=keys)
        assert refused.returncode != 0 and "admin:ServerTrace" in refused.stderr

        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as answer:
            metrics = answer.read().decode()
        assert total(metrics, "buckets_disk_wal_flush_stall_seconds_total", 'cause="device"') >= DELAY_MS / 1000
        for name in ("buckets_core_turn", "buckets_disk_wal_flush"):
            short = total(metrics, f"{name}_seconds_bucket", 'le="0.01"')
            assert short + total(metrics, f"{name}_stalls_total") == total(metrics, f"{name}_seconds_count") > 0

        slow.kill()
        assert "has not reported its stalls" in asked.control("why", "--stalls", check=True).stdout
