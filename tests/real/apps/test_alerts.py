"""A site goes down with real Docker and HAProxy: who is told, and what the console and the doctor say."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest
from playwright.sync_api import expect

from argosy.cli.demo.lab.network import in_network
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ...browser import chromium, open_tab
from ...outside.recipients import TOKEN, webhook
from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS
from ..console.running import call, console
from ..ingress.test_haproxy import bundle
from ..network.clients import connect
from ..network.site import Site, missing, running_site
from .project import Project

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
OWN_PROXY = """defaults
  mode http
  timeout client 5s
frontend own
  bind :9443 ssl crt {certificate} {options}
  http-request return status {status}
"""
BROKEN_SITE = """defaults
  mode http
  timeout client 5s
frontend broken
  bind :9500
  http-request return status 500 if { path / }
  http-request return status 200
"""


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    with running_site(tmp_path_factory.mktemp("alerts"), 1, 0) as site:
        site.ok("ingress", "enable")
        project = Project(site, "watched", "shop")
        project.deploy("--route", "web=shop.test,tls=none")
        yield project


def visit(site: Site, host: str = "shop.test") -> int:
    with closing(connect(site.client.process, site[1].address, host)) as connection:
        connection.request("GET", "/")
        return connection.getresponse().status


def test_a_target_is_told_of_an_outage_while_the_heartbeat_goes_on(shop: Project) -> None:
    site = shop.site
    with ExitStack() as stack:
        with in_network(site[1].process):
            hook = stack.enter_context(webhook())
            monitor = stack.enter_context(webhook())
        site.ok("notify", "add", hook.url)
        site.ok("notify", "heartbeat", f"http://{monitor.address}/{TOKEN}")
        wait_until("the site", lambda: visit(site) == 200)
        shop.read("web", "echo hunter2 > /data/broken")
        wait_until("the outage", lambda: visit(site) == 503)
        wait_until("the alarm", lambda: hook.posts, 120 + PATIENCE_S)
        assert hook.titles == ["Argosy: outage of shop.test; unhealthy unit shop-web.service"]
        message = hook.posts[0].json["message"]
        assert "hunter2" not in message and "Details: argosy unit why shop-web.service" in message
        assert "hunter2" in site.ok("unit", "why", "shop-web.service")
        shop.read("web", "rm /data/broken")
        wait_until("the end of the outage", lambda: "resolved: outage of shop.test" in hook.titles[-1], 60 + PATIENCE_S)
        assert visit(site) == 200 and len(monitor.gets) > 2 and "heartbeat: ok" in site.ok("notify", "list")
        assert TOKEN not in site.host_logs() + site.ok("cluster", "export")
        site.ok("notify", "heartbeat", "--remove")
        site.ok("notify", "remove", "json")


def test_the_console_shows_windows_and_obstacles_as_app_status_does(shop: Project) -> None:
    site = shop.site
    site.ok("app", "maintenance", "on", "shop")
    assert visit(site) == 503 and "maintenance" in site.ok("ingress", "list")
    with (
        in_network(site.client.process),
        console(site, context=site.folder / "h1/context.toml") as url,
        chromium() as browser,
        open_tab(browser, url) as tab,
    ):
        main = tab.page.get_by_role("main")
        main.get_by_role("link", name="shop", exact=True).first.click()
        route = main.get_by_role("row").filter(has_text="shop.test")
        expect(route.locator(".badge.warn")).to_have_text("maintenance")
        status = shop.status()
        assert status["survival"]["obstacles"]
        advice = [finding for finding in status["findings"] if not finding["is_trouble"]]
        expect(main.locator(".advice h3")).to_have_text([finding["summary"] for finding in advice], ignore_case=True)
        for finding in advice:
            expect(main).to_contain_text(finding["fix"])
        main.get_by_role("button", name="End maintenance").click()
        tab.page.get_by_role("dialog").get_by_role("button", name="End maintenance").click()
        expect(tab.page.get_by_role("dialog")).to_contain_text("The window is closed.")
        tab.page.keyboard.press("Escape")
        expect(route.locator(".badge.ok")).to_have_text("serving")
        assert visit(site) == 200
        assert call(url, "app.maintenance", name="shop", is_on=False, html="<p>").status == 403

        shop.run(1, "deploy", "--maintenance", MIGRATION="1")
        commands = main.locator(".trouble.bad").filter(has_text="Visitors get the maintenance page").locator("code")
        way_back = shop.status()["way_back"].split("'")[-2]
        expect(commands).to_have_text([way_back, "argosy app maintenance off shop", "argosy app stop shop"])
    site.ok("app", "maintenance", "off", "shop")


def test_a_message_has_the_error_of_restic_and_a_site_that_only_seems_to_run(shop: Project) -> None:
    site = shop.site
    repository = site.folder / "backups"
    (site.folder / "password").write_text("hunter2")
    site.ok("secret", "set", "restic-password", "--file", "password")
    site.ok("app", "backup", "shop", str(repository), "--every", "yearly")
    (repository / "keys").rename(site.folder / "keys")
    assert site.argosy("unit", "restart", "backup.shop.service").returncode == 1
    site.submit({"deaf.service": "[Service]\nExecStart=/bin/sleep 9999\n[X-Argosy]\nPort=http\nRoute=deaf.test\n"})
    site.ok("unit", "start", "deaf")
    with ExitStack() as stack:
        with in_network(site[1].process):
            hook = stack.enter_context(webhook())
        site.ok("notify", "add", hook.url)
        wait_until("the alarm", lambda: "outage of deaf.test" in "".join(hook.titles), 120 + PATIENCE_S)
        site.ok("notify", "remove", "json")
    text = "\n".join(post.json["message"] for post in hook.posts)
    assert "the ingress of h1 cannot connect" in text and "Reason: exit status 1; restic: " in text, text


def test_a_site_that_answers_only_errors_behind_a_passing_check_is_reported(shop: Project) -> None:
    site = shop.site
    (site.folder / "broken.cfg").write_text(BROKEN_SITE)
    haproxy = shutil.which("haproxy", path=SEARCH_PATH)
    text = f"[Service]\nExecStart={haproxy} -db -f {site.folder}/broken.cfg\n[X-Argosy]\n{STAYS}\nPort=http:9500\n"
    site.submit({"broken.service": f"{text}HealthCheck=http://:9500/health\nRoute=broken.test,tls=none\n"})
    site.ok("unit", "start", "broken")
    with ExitStack() as stack:
        with in_network(site[1].process):
            hook = stack.enter_context(webhook())
        site.ok("notify", "add", hook.url)

        def is_reported() -> bool:
            messages = "".join(post.json["message"] for post in hook.posts)
            return visit(site, "broken.test") == 500 and "broken.test answers with errors" in messages

        wait_until("the alarm", is_reported, 120 + PATIENCE_S)
        site.ok("notify", "remove", "json")
    assert "500" in site.ok("ingress", "logs", "--route", "broken.test", "--status", "5xx")
    site.ok("unit", "destroy", "broken")


def test_the_doctor_warns_of_an_own_proxy_until_any_remedy_is_applied(shop: Project) -> None:
    site = shop.site
    folder = site.folder
    haproxy = shutil.which("haproxy", path=SEARCH_PATH)
    text = f"[Service]\nExecStart={haproxy} -db -f {folder}/own.cfg\n[X-Argosy]\n{STAYS}\nPort=https:9443\n"
    site.submit(
        {
            "own.service": f"{text}HealthCheck=tcp://:9443\nRoute=tls:own.example.test,port=9443,protocol=proxy\n",
            "wiki.service": "[Service]\nExecStart=/bin/sleep 9999\n[X-Argosy]\nPort=http\nRoute=wiki.example.test\n",
        }
    )
    site.ok("unit", "start", "wiki")

    def warnings(name: str = "*.example.test", alpn: str = "h2,http/1.1", status: int = 200) -> list[str]:
        (folder / "own.pem").write_bytes(bundle(name))
        options = f"accept-proxy alpn {alpn}"
        (folder / "own.cfg").write_text(
            OWN_PROXY.format(certificate=folder / "own.pem", options=options, status=status)
        )
        site.ok("unit", "restart", "own")
        wait_until(
            "its route",
            lambda: ("passthrough", "serving") in [(r["tls"], r["state"]) for r in site.json("ingress", "list")],
        )
        report = json.loads(site.argosy("doctor", "--json").stdout)
        assert report["checks"]["certificates"] != "unchecked", report["unchecked"]
        return [problem["summary"] for problem in report["problems"] if problem["id"].startswith("coalescing/")]

    assert warnings() == ["own.service can receive the requests for wiki.example.test"]
    assert warnings(name="own.example.test") == warnings(alpn="http/1.1") == warnings(status=421) == []
