"""The web console in Chromium, with deployments of its own: nodes behind a load balancer, a history of usage, and sites."""

import contextlib
import json
import re

import pytest
from playwright.sync_api import expect

import test_console
from bodies import MIB, assert_same, body
from bucketsd import REPOSITORY, Bucketsd, free_port, wait_until
from server_command import Server, give_urls
from site_deployments import deployments
from test_console import go, sign_in
from test_console_access import enter, show
from test_console_creation import fill_in
from test_console_folders import button, names, saved
from test_proxies import start_nginx
from test_server_nodes import start
from wire import Wire

browser = test_console.browser
page = test_console.page


@pytest.mark.long
def test_a_session_works_on_all_nodes_behind_a_load_balancer_and_outlasts_one(page, tmp_path):
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server()) for _ in range(3)]
        give_urls(nodes)
        start(nodes)
        port = free_port()
        site = (REPOSITORY / "deploy/nginx.conf").read_text().replace("listen 9000", f"listen 127.0.0.1:{port}")
        site = re.sub(r"\bnode(\d):9000", lambda found: f"127.0.0.1:{nodes[int(found[1]) - 1].port}", site)
        site = site.replace("location / {", "location / { add_header X-Upstream $upstream_addr;")
        stack.enter_context(start_nginx(tmp_path, port, site))
        upstreams = set()
        page.on("response", lambda answer: "/admin/v1/" in answer.url and answer.ok and upstreams.add(answer.headers["x-upstream"]))

        sign_in(page, nodes[0].access_key, nodes[0].secret_key, f"http://127.0.0.1:{port}")
        go(page, "Live requests")
        expect(button(page, "Pause")).to_be_visible()
        for number, node in enumerate(nodes):
            node.client(retries=3).create_bucket(Bucket=f"from-node-{number}")
            expect(page.get_by_role("table", name="Requests").get_by_role("link", name=f"from-node-{number}").first).to_be_visible()

        go(page, "Buckets")
        button(page, "Create bucket").click()
        fill_in(page, {"Name": "shared"})
        button(page, "Create").click()
        # This file is sent in parts.
        content = body(40 * MIB, "video")
        (tmp_path / "video.mp4").write_bytes(content)
        page.get_by_label("Files", exact=True).set_input_files(tmp_path / "video.mp4")
        expect(names(page)).to_have_text(["video.mp4"])
        assert upstreams >= {f"127.0.0.1:{node.port}" for node in nodes}

        nodes[2].kill()
        page.reload()
        page.get_by_label("Select video.mp4").check()
        assert_same(saved(page, "Download").path().read_bytes(), content)


@pytest.mark.full
def test_the_chart_shows_the_recorded_usage_of_its_bucket(page):
    # With days of 24 seconds, the node records the usage every second.
    with Bucketsd(name="usage", k=1, m=1, arguments=["--lifecycle-day", "24s"]).format() as node:
        s3 = node.start().client()
        for name, size in (("small", MIB), ("large", 2 * MIB)):
            s3.create_bucket(Bucket=name)
            s3.put_object(Bucket=name, Key="object", Body=body(size, name))
        wait_until(lambda: [sample["bytes"] for sample in history(node)[-3:]] == [3 * MIB] * 3, tell=lambda: history(node))
        enter(page, node)
        chart = page.get_by_role("figure").filter(has_text="Size over time")
        for path, size in (("", "3 MiB"), ("buckets/small/settings", "1 MiB"), ("buckets/large/settings", "2 MiB")):
            show(page, path)
            expect(chart).to_contain_text(size)
            expect(chart.locator("canvas")).to_be_visible()


def history(node: Bucketsd) -> list[dict]:
    with Wire(node) as wire:
        return json.loads(wire.request("GET", "/buckets/admin/v1/buckets/history").body)


@pytest.mark.full
def test_a_wrong_url_of_this_site_is_not_saved(page):
    with deployments("east", "west") as (east, west):
        assert "west cannot reach east" in east.add(west, "--own-url", west.endpoint, check=False).stderr
        assert east.others() == west.others() == {}
        east.add(west)
        enter(page, east)
        go(page, "Sites")
        button(page, "Edit this site’s URL").click()
        fill_in(page, {"URL of this site": f"http://127.0.0.1:{free_port()}"})
        button(page, "Save").click()
        expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("west keeps the former URL of east")
        assert json.loads(east.control("site", "status", "--json").stdout)["own"]["url"] == east.endpoint
        moved = east.endpoint.replace("127.0.0.1", "localhost")
        fill_in(page, {"URL of this site": moved})
        button(page, "Save").click()
        expect(page.get_by_text(f"This is the site east at {moved}.")).to_be_visible()
        assert west.others()["east"]["address"]["url"] == moved
        west.client().create_bucket(Bucket="from-west")
        west.client().put_object(Bucket="from-west", Key="cat")
        west.wait_until_sent()
        assert east.keys("from-west") == ["cat"]
