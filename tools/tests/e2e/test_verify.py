"""`bucketsctl verify` says whether everything that was stored is there."""

import json

import damage
from bucketsd import Bucketsd, run
from deployment import Deployment
from test_replaced_disks import check, fill, until


def verify(server, status):
    done = server.control("verify", "--json")
    assert done.returncode == status, (done, server.log_tail())
    return json.loads(done.stdout)


def test_a_lost_disk_is_reported_until_its_chunks_are_back():
    with Bucketsd(name="verified").format() as server:
        server.start()
        bodies = fill(server, 12)
        server.settle()
        # The chunks of a disk that was late are written afterwards.
        server.control("info", "--wait=30", check=True)
        found = verify(server, 0)
        assert found["verdict"] == "safe" and found["versions"] == len(bodies) and found["compared"] == 1, found
        assert found["chunks"] > 0 and found["unreferencedChunks"] == 0, found
        assert "nothing is missing" in server.control("verify").stdout

        lost = server.disks[1]
        damage.empty(lost)
        until(server, "missing", lost)
        found = verify(server, 3)
        assert found["verdict"] == "degraded" and found["unreachableChunks"] > 0 and found["silentReplicas"], found
        assert len(found["unsearchedDisks"]) == 1 and str(lost) in found["unsearchedDisks"][0], found
        assert found["missingChunks"] == found["unreadableCount"] == 0, found
        text = server.control("verify").stdout
        assert "on disks that do not answer" in text and "bucketsctl disk list" in text, text

        server.control("disk", "replace", lost, "--disks", ",".join(str(disk) for disk in server.disks), check=True)
        until(server, "ok", lost)
        found = verify(server, 0)
        assert found["versions"] == len(bodies) and found["unreferencedChunks"] == 0, found


def test_the_disks_of_stopped_nodes_are_verified_on_one_machine():
    def verify_offline(disks, status):
        done = run("bucketsctl", "verify", "--offline", "--disks", disks, "--json")
        assert done.returncode == status, done
        return json.loads(done.stdout) if done.stdout else done.stderr

    with Deployment(nodes=3, disks=1, ec="2+1") as deployment:
        first = deployment.format().start().nodes[0]
        bodies = fill(first, 12)
        disks = f"{deployment.directory}/node{{1...3}}/disk1"
        assert "stop the bucketsd" in verify_offline(disks, 1)
        first.control("info", "--wait=30", check=True)
        for node in deployment.nodes:
            assert node.terminate() == 0
        found = verify_offline(disks, 0)
        assert found["versions"] == len(bodies) and found["chunks"] > 0 and found["compared"] == 1, found

        # Those of one machine are no majority.
        found = verify_offline(first.disks[0], 4)
        assert len(found["unsearchedDisks"]) == 2 and found["unverified"], found
        check(deployment.start().nodes[0], bodies)
