"""The console in Chromium: actions, roles, links, the keyboard, and text that looks like markup.

Every tab also fails its test on a script's error, a violation of the content security policy, or a request to another
site (``tests/browser.py``).
"""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from ...browser import open_tab
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, running
from .running import audit, console, granted

pytestmark = [pytest.mark.usefixtures("own_network")]
MARKUP = "<img src=/ui/probe.svg onerror=alert(1)><i id=probe>"
SERVICE = "[Service]\nExecStart=/bin/sh -c 'echo {}; exec sleep 10000'\n[X-Argosy]\n" + STAYS + "\nUpdate=monitor 1s\n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One machine with ``web@1`` and ``db``."""
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        made.submit("web@", SERVICE.format("first"))
        made.submit("db", SERVICE.format("db"))
        made.start("web@1", "db")
        yield made


@pytest.fixture(scope="module")
def url(cluster: Cluster) -> Iterator[str]:
    with console(cluster) as found:
        yield found


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True).first


def confirm(page: Page, name: str, value: str = "") -> None:
    """Choose an action, confirm it, and close the dialog once it has succeeded."""
    button(page.get_by_role("main"), name).click()
    dialog = page.get_by_role("dialog")
    if value:
        dialog.locator("input").fill(value)
    button(dialog, name).click()
    expect(dialog.locator(".notice.ok")).to_be_visible()
    button(dialog, "Close").click()


def commands(cluster: Cluster, verb: str) -> list[tuple[str, str, str]]:
    return [(who, about, result) for who, logged, about, result in audit(cluster) if logged == verb]


def test_a_restart_needs_confirmation_and_is_audited(cluster: Cluster, url: str, browser: Browser) -> None:
    before = cluster.row("db")["pid_or_container"]
    with open_tab(browser, f"{url}#/units/db.service") as tab:
        page = tab.page
        button(page, "Restart").click()
        expect(page.get_by_role("dialog")).to_contain_text("argosy unit restart db")
        button(page, "Cancel").click()
        confirm(page, "Restart")
        wait_until("a new process", lambda: cluster.row("db")["pid_or_container"] not in (before, None))
        assert commands(cluster, "unit.restart") == [("administrator", "units db.service", "done")]
        page.get_by_role("link", name="Audit log").click()
        expect(page.get_by_role("row").filter(has_text="unit.restart").first).to_contain_text("administrator")


def test_a_template_is_scaled_and_rolled_back(cluster: Cluster, url: str, browser: Browser) -> None:
    cluster.ok("unit", "update", str(cluster.write_unit("web@.service", SERVICE.format("second"))))
    with open_tab(browser, f"{url}#/units/web@.service") as tab:
        confirm(tab.page, "Scale", "2")
        expect(tab.page.get_by_role("row", name="web@2 active").first).to_be_visible()
        tab.page.get_by_role("link", name="File", exact=True).click()
        confirm(tab.page, "Roll back")
    wait_until("the first version", lambda: cluster.log("web@2")[-1:] == ["first"])
    assert len(commands(cluster, "unit.scale")) == len(commands(cluster, "unit.rollback")) == 1


def test_an_application_is_rolled_back(cluster: Cluster, url: str, browser: Browser) -> None:
    (folder := cluster.home / "blog").mkdir()
    for version in ("first", "second"):
        (folder / "web.service").write_text(SERVICE.format(version))
        cluster.ok("app", "deploy", str(folder))
    with open_tab(browser, f"{url}#/apps/blog") as tab:
        confirm(tab.page, "Roll back")
        expect(tab.page.get_by_role("main")).to_contain_text("Release 3 ·")
    assert cluster.ask("app.releases", name="blog")[-1]["restores"] == 1
    assert commands(cluster, "app.rollback") == [("administrator", "name blog; to 1", "done")]


def test_a_machine_is_drained_by_keyboard(cluster: Cluster, url: str, browser: Browser) -> None:
    def press(target: Locator) -> None:
        expect(target).to_be_visible()
        expect(target).to_be_enabled()
        for _ in range(60):
            if target.evaluate("element => element === document.activeElement"):
                page.keyboard.press("Enter")
                return
            page.keyboard.press("Tab")
        pytest.fail(f"Tab does not reach {target}")

    with open_tab(browser, url) as tab:
        page, main, dialog = tab.page, tab.page.get_by_role("main"), tab.page.get_by_role("dialog")
        expect(page.get_by_role("link", name="Keys")).to_be_visible()
        page.keyboard.type("gm")
        expect(main.get_by_role("heading", level=1)).to_have_text("Machines")
        press(main.get_by_role("link", name="m1", exact=True))
        press(button(main, "Drain"))
        expect(dialog).to_be_visible()
        page.keyboard.press("Escape")
        expect(dialog).to_have_count(0)
        press(button(main, "Drain"))
        expect(dialog.locator("input")).to_be_focused()
        expect(dialog).to_contain_text("cannot leave")
        page.keyboard.type(f"{MARKUP}\n")
        press(button(dialog, "Close"))
        expect(main).to_contain_text(f"It is draining ({MARKUP})")
        page.get_by_role("link", name="Overview").first.click()
        drain = main.get_by_role("row").filter(has_text="to cancel: argosy machine undrain m1")
        expect(drain).to_contain_text(MARKUP)
        press(drain.get_by_role("link", name="m1"))
        press(button(main, "End drain"))
        press(button(dialog, "End drain"))
        press(button(dialog, "Close"))
    wait_until("the machine", lambda: cluster.states()["m1"] == "ready")
    assert len(commands(cluster, "machine.drain")) == len(commands(cluster, "machine.undrain")) == 1


def test_the_role_decides_what_is_offered_and_what_is_done(cluster: Cluster, browser: Browser) -> None:
    context = granted(cluster, "olga", "--role", "operator", "--units", "web@*")
    with console(cluster, context=context) as own, open_tab(browser, f"{own}#/units/db.service?tab=logs") as tab:
        page, main = tab.page, tab.page.get_by_role("main")
        expect(main).to_contain_text("is not one of your units")
        expect(button(main, "Restart")).to_have_count(0)
        expect(page.get_by_role("link", name=re.compile("Keys|Audit log"))).to_have_count(0)
        page.goto(f"{own}#/machines/m1")
        expect(main).to_contain_text("Supervisor")
        expect(button(main, "Drain")).to_have_count(0)
        assert not [entry for entry in audit(cluster) if entry[0] == "olga"], "looking around is not refused"

        page.goto(f"{own}#/units/web@1.service")
        button(main, "Restart").click()
        expect(button(page.get_by_role("dialog"), "Restart")).to_be_enabled()
        cluster.ask("access.grant", name="olga", role="reader")
        button(page.get_by_role("dialog"), "Restart").click()
        expect(page.get_by_role("dialog")).to_contain_text("your role is reader")
    refused = ("olga", "units web@1.service", "forbidden")
    wait_until("the audit entry", lambda: refused in commands(cluster, "unit.restart"))


def test_a_link_survives_a_reload_and_opens_in_another_console(cluster: Cluster, url: str, browser: Browser) -> None:
    with open_tab(browser, f"{url}#/units/db.service") as tab:
        tab.page.get_by_role("link", name="Logs", exact=True).click()
        tab.page.reload()
        expect(tab.page.get_by_role("region", name="Log")).to_contain_text("db")
        link = tab.page.url
        assert link == f"{url}#/units/db.service?tab=logs" and tab.page.context.cookies() == []
    with console(cluster, link, context=granted(cluster, "rita")) as other, open_tab(browser, other) as tab:
        expect(tab.page.get_by_role("region", name="Log")).to_contain_text("db")
        expect(tab.page.get_by_role("complementary")).to_contain_text("rita")


def test_markup_stays_text_and_logs_are_live(cluster: Cluster, url: str, browser: Browser) -> None:
    said = cluster.home / "said"
    said.touch()
    cluster.submit("talk", f"[Unit]\nDescription={MARKUP}\n[Service]\nExecStart=/usr/bin/tail -F {said}\n")
    cluster.start("talk")
    cluster.ask("kv.put", key=MARKUP.replace("/", "|"), value=MARKUP)
    cluster.ask("machine.metadata", machine="m1", metadata={"rack": "<i>7</i>"})
    with open_tab(browser, f"{url}#/units/talk.service?tab=logs") as tab:
        page, main = tab.page, tab.page.get_by_role("main")
        expect(main).to_contain_text("Following")
        said.write_text(f"{MARKUP}\n")
        expect(main.get_by_role("region", name="Log")).to_contain_text(MARKUP)
        for view, text in (
            ("units/talk.service?tab=file", f"Description={MARKUP}"),
            ("keys", MARKUP.replace("/", "|")),
            (f"keys/{quote(MARKUP.replace('/', '|'))}", MARKUP),
            ("audit", MARKUP.replace("/", "|")),
            ("machines/m1", "rack=<i>7</i>"),
            (f"apps/{quote(MARKUP, safe='')}", MARKUP),
        ):
            assert page.locator("main i, main img").count() == 0
            page.goto(f"{url}#/{view}")
            expect(main).to_contain_text(text)
        assert page.locator("main i, main img").count() == 0


def test_every_section_fits_a_phone(url: str, browser: Browser) -> None:
    with open_tab(browser, url, width=375, dark=True) as tab:
        links = tab.page.get_by_role("navigation", name="Sections").get_by_role("link")
        expect(links.filter(has_text="Audit log")).to_be_attached()
        for link in links.all():
            link.click()
            expect(link).to_have_attribute("aria-current", "page")
            expect(tab.page.locator("[aria-busy]")).to_have_count(0)
            assert tab.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), tab.page.url


class OtherSite(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def test_a_page_on_another_port_can_neither_read_nor_act(cluster: Cluster, url: str, browser: Browser) -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), OtherSite) as site, browser.new_context() as context:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        page, statuses = context.new_page(), []
        page.on("response", lambda response: statuses.append(response.status))
        page.goto(f"http://127.0.0.1:{site.server_port}/")
        site.shutdown()
        outcomes = page.evaluate(
            """async (url) => {
                const body = JSON.stringify({verb: "unit.restart-rolling", arguments: {units: ["db"]}});
                const tries = [
                    fetch(url + "ui/v1/session"),
                    fetch(url + "ui/v1/call", {method: "POST", body, headers: {"Content-Type": "application/json"}}),
                    fetch(url + "ui/v1/call", {method: "POST", body, mode: "no-cors"}),
                ];
                const frame = Object.assign(document.createElement("iframe"), {src: url});
                await new Promise((loaded) => { frame.onload = loaded; document.body.append(frame); });
                return (await Promise.allSettled(tries)).map(({status}) => status);
            }""",
            url,
        )
        assert outcomes == ["rejected"] * 3 and 200 not in statuses[1:]
    assert commands(cluster, "unit.restart-rolling") == []
