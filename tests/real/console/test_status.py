"""In Chromium: the status page keeps names to itself, and the console tells what is current, old or unknown."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from argosy.gateway.public_views import VERBS

from ...browser import open_tab
from ...waiting import wait_until
from ..cluster import Cluster, running
from ..ingress.clients import get, needs_haproxy
from ..ingress.test_cluster import ports
from .running import console, send

pytestmark = [pytest.mark.usefixtures("own_network"), needs_haproxy]

#: A card must go within this time, by the browser's clock.
GONE_MS = 5000
TICK_MS = 1000
HOUR_S = 3600
SERVER = """import http.server, os
class Broken(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_error(500)
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Broken).serve_forever()
"""
ON_M1 = "[X-Fleet]\nMachineMetadata=first=yes\n"


@pytest.fixture(scope="module")
def cluster(own_network: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three machines with an ingress, and the application ``shop`` on the first."""
    with running(tmp_path_factory.mktemp("status"), metadata={"m1": {"first": "yes"}}) as made:
        made.ok("ingress", "enable")
        deploy(made, "shop", "ExecStart=/bin/sleep 10000")
        yield made


@pytest.fixture(scope="module")
def url(cluster: Cluster) -> Iterator[str]:
    with console(cluster, endpoint=cluster.transport(1)) as address:
        yield address


def deploy(cluster: Cluster, name: str, service: str) -> None:
    folder = cluster.home / name
    folder.mkdir()
    (folder / "web.service").write_text(f"[Service]\n{service}\n{ON_M1}")
    cluster.ok("app", "deploy", str(folder))


def failures(cluster: Cluster) -> list[str]:
    """Return the ids of the failures that ``doctor`` reports."""
    return [problem["id"] for problem in cluster.ask("doctor", seconds=60)["problems"] if problem["is_failure"]]


class Watched:
    """A page whose clock runs only when the test says so, and the verbs that it has sent."""

    def __init__(self, page: Page) -> None:
        self.page = page
        self.sent: list[str] = []
        self._open: set[object] = set()
        page.on("request", lambda request: self._open.add(request))
        page.on("requestfinished", lambda request: self._open.discard(request))
        page.on("requestfailed", lambda request: self._open.discard(request))
        page.on("request", lambda request: self.sent.append((request.post_data_json or {}).get("verb", "")))

    def run_for(self, milliseconds: int) -> None:
        """Advance the clock, and let the cluster answer at once, however slow this machine is."""
        for _ in range(milliseconds // TICK_MS):
            self.page.clock.run_for(TICK_MS)
            wait_until("the answers", lambda: self.page.title() and not self._open)
        self.page.clock.run_for(50)  # This draws them.


@contextmanager
def paused(browser: Browser, url: str, text: str) -> Iterator[Watched]:
    """Open a view, and run its clock until it shows a text."""
    with open_tab(browser, url) as tab:
        page = tab.page
        page.clock.install(time=time.time() - HOUR_S)
        page.clock.pause_at(time.time())
        page.reload()
        watched = Watched(page)

        def is_shown() -> bool:
            watched.run_for(TICK_MS)
            return text in page.inner_text("body")

        wait_until(text, is_shown)
        watched.run_for(TICK_MS)
        watched.sent.clear()
        yield watched


def test_the_status_page_does_not_name_a_site_that_fails(cluster: Cluster, browser: Browser) -> None:
    (cluster.home / "server.py").write_text(SERVER)
    keys = "[X-Argosy]\nPort=http\nRoute=payroll.localhost,tls=none"
    deploy(cluster, "wages", f"ExecStart={sys.executable} -IS {cluster.home}/server.py\n{keys}")
    public = f"http://127.0.0.1:{cluster.client_port(2)}/"

    def is_named() -> bool:
        get(ports(cluster)[0], "payroll.localhost/")
        return any("payroll" in row["detail"] for row in cluster.ask("app.list", routes=True))

    try:
        wait_until("the route's trouble", is_named, look_s=0.3)
        with open_tab(browser, public) as tab:
            main = tab.page.locator("main")
            for view, title in (("", "Overview"), ("apps", "Applications"), ("apps/wages", "wages")):
                get(ports(cluster)[0], "payroll.localhost/")
                tab.page.goto(f"{public}#/{view}")
                expect(main.get_by_role("heading", level=1)).to_have_text(title)
                expect(main).to_contain_text("degraded")
                assert "payroll" not in tab.page.content()
            expect(main).to_contain_text("Routing problem")
        arguments = {"app.list": '{"routes":true}', "machine.show": '{"machine":"m1"}'}
        arguments |= dict.fromkeys(("unit.why", "unit.history"), '{"unit":"wages-web"}')
        for verb in VERBS:
            answer = send(
                public, "GET", "/ui/v1/call?" + urlencode({"verb": verb, "arguments": arguments.get(verb, "")})
            )
            assert answer.status == 200 and "payroll" not in answer.text, verb
    finally:
        cluster.ok("app", "remove", "wages")


def test_nothing_is_said_to_be_fine_before_it_is_known(cluster: Cluster, url: str, browser: Browser) -> None:
    wait_until("no failure", lambda: not failures(cluster))
    held: list[Route] = []

    def hold_doctor(route: Route) -> None:
        if route.request.post_data_json["verb"] == "doctor":
            held.append(route)
        else:
            route.fallback()

    with open_tab(browser, url) as tab:
        page = tab.page
        main = page.locator("main")
        page.route("**/ui/v1/call", hold_doctor)
        page.reload()
        expect(main).to_contain_text("Checking the cluster")
        assert page.locator(".calm").count() == 0
        held.pop().fulfill(status=500, json={"error": {"code": "failed", "message": "the report has failed"}})
        expect(main).to_contain_text("Not everything could be checked: the report has failed")
        assert page.locator(".calm").count() == 0
        page.unroute_all(behavior="ignoreErrors")
        page.reload()
        expect(page.locator(".calm")).to_contain_text(re.compile(r"Nothing has failed.*Last full check: \d+ s ago"))
    with open_tab(browser, f"http://127.0.0.1:{cluster.client_port(2)}/") as tab:
        expect(tab.page.locator(".calm")).to_contain_text("This page sees no problem")


@pytest.mark.parametrize("view", ["", "apps/shop"])
def test_a_stopped_service_is_counted_until_it_is_started(
    cluster: Cluster, url: str, browser: Browser, view: str
) -> None:
    cluster.ok("unit", "stop", "shop-web")
    with paused(browser, f"{url}#/{view}", "shop-web.service is stopped") as watched:
        expect(watched.page).to_have_title(re.compile(r"^\(1\) "))
        expect(watched.page.locator(".sidebar .count")).to_have_text("1")
        cluster.start("shop-web")
        watched.run_for(GONE_MS)
        assert "is stopped" not in watched.page.inner_text("main") and not watched.page.title().startswith("(")
        assert "doctor" not in watched.sent


def test_a_failure_that_cannot_be_checked_again_shows_its_age(cluster: Cluster, url: str, browser: Browser) -> None:
    def as_older_host(route: Route) -> None:
        if route.request.post_data_json["verb"] == "doctor.recheck":
            route.fulfill(status=400, json={"error": {"code": "bad_request", "message": "unknown command"}})
        else:
            route.fallback()

    cluster.ok("unit", "stop", "shop-web")
    with paused(browser, url, "is stopped") as watched:
        card = watched.page.locator(".trouble").filter(has_text="is stopped")
        assert "checked" not in card.inner_text()
        watched.page.route("**/ui/v1/call", as_older_host)
        watched.run_for(GONE_MS + TICK_MS)
        expect(card).to_contain_text(re.compile(r"checked \d+ s ago"))
        watched.page.unroute_all(behavior="ignoreErrors")
    cluster.start("shop-web")


def test_the_cards_of_a_lost_machine_go_when_it_is_back(cluster: Cluster, url: str, browser: Browser) -> None:
    cluster.local("kill", "m3")
    try:
        wait_until("its loss", lambda: cluster.states()["m3"] == "lost")
        with open_tab(browser, f"{url}#/machines") as tab:
            row = tab.page.get_by_role("row").filter(has_text="m3")
            expect(row.get_by_role("cell").nth(4)).to_have_text("0")
            row.get_by_role("link", name="m3").click()
            expect(tab.page.locator(".about")).to_have_text("0 units")
        with paused(browser, url, "The cluster stops if one more voter fails") as watched:
            cluster.local("boot", "m3")
            cluster.await_whole()
            wait_until("no failure", lambda: not failures(cluster))
            watched.run_for(GONE_MS)
            assert watched.page.locator(".troubles:not(.advice) .trouble").all_inner_texts() == []
            assert "doctor" not in watched.sent
    finally:
        if cluster.states()["m3"] == "lost":
            cluster.local("boot", "m3")
