"""Logs and keys are whole, in Chromium and in the command line; search fields and narrow screens lose nothing."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from ...browser import chromium, open_tab
from ...pictures.views import NARROW
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, running
from .running import call, console

pytestmark = [pytest.mark.usefixtures("own_network")]

#: The quiet service prints before the busy one begins, and amid its lines.
SCRIPTS = {
    "quiet": r"""
        printf '\033[1;31mERROR\033[0m: disk full\nİİİ needle, Needle\n10%%\r20%%\r\n'
        touch $1/begun
        until [ -e $1/half ]; do sleep 0.1; done
        seq -f 'quiet %g' 10
        touch $1/done
    """,
    "busy": """
        until [ -e $1/begun ]; do sleep 0.1; done
        seq -f 'busy %g' 100
        touch $1/half
        until [ -e $1/done ]; do sleep 0.1; done
        seq -f 'busy %g' 101 500
    """,
}
#: Keys, and the names under which they are listed in their folder.
NAMES = {
    b"/raw/\xfe": r"\xfe",
    b"/raw/\xff": r"\xff",
    rb"/raw/\xff": r"\x5cxff",
    b"/raw/a\0": r"a\x00",
    b"/raw/a ": r"a\x20",
    "/raw/ü\\n".encode(): r"ü\n",
    b"/raw/" + b"k" * 5000: "k" * 5000,
}


def put(cluster: Cluster, key: bytes, value: bytes) -> None:
    body = json.dumps({"key": b64encode(key).decode(), "value": b64encode(value).decode()})
    assert cluster.http(1, "POST", "/v3/kv/put", body.encode()).status == 200


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One machine with the application ``shop``, whose services have printed all their lines."""
    with running(tmp_path_factory.mktemp("whole"), machines=1) as cluster:
        folder = cluster.home / "shop"
        folder.mkdir()
        for name, text in SCRIPTS.items():
            script = cluster.home / f"{name}.sh"
            script.write_text(f"{text}\nexec sleep 1000\n")
            unit = f"[Service]\nExecStart=/bin/sh {script} {cluster.home}\n[X-Argosy]\n{STAYS}\n"
            (folder / f"{name}.service").write_text(unit)
        cluster.ok("app", "deploy", str(folder))
        wait_until("the last line", lambda: "busy 500" in cluster.log("shop-busy.service"))
        yield cluster


@pytest.fixture(scope="module")
def url(shop: Cluster) -> Iterator[str]:
    with console(shop) as address:
        yield address


@pytest.fixture(scope="module")
def browser(url: str) -> Iterator[Browser]:
    with chromium() as started:
        yield started


def answer_logs(page: Page, streams_for: Callable[[dict[str, Any]], list[dict[str, Any]]]) -> None:
    """Answer ``unit.logs`` in place of the cluster."""

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] == "unit.logs":
            route.fulfill(json={"streams": streams_for(command["arguments"]), "notices": []})
        else:
            route.fallback()

    page.route("**/ui/v1/call", answer)


def stream(unit: str, times: range, *notices: str) -> dict[str, Any]:
    lines = [[time, f"{unit} {time}", ""] for time in times]
    return {"unit": unit, "machine": "m1", "source": unit, "position": "1:1", "lines": lines, "notices": notices}


def texts_in_log(page: Page) -> list[str]:
    return page.locator(".log > div > :last-child").all_text_contents()


def test_a_merged_log_has_every_line_of_a_busy_service(browser: Browser, url: str) -> None:
    with open_tab(browser, f"{url}#/apps/shop?tab=logs") as tab:
        expect(tab.page.locator(".log")).to_contain_text("busy 500")
        texts = texts_in_log(tab.page)
        assert [text for text in texts if text.startswith("busy")] == [f"busy {number}" for number in range(1, 501)]
        assert set(tab.page.locator(".log .source").all_text_contents()) == {"busy m1", "quiet m1"}
        assert {"ERROR: disk full", "quiet 10", r"10%\x0d20%"} <= set(texts)


def test_missing_lines_are_marked_in_their_place(browser: Browser, url: str) -> None:
    streams = [stream("quiet", range(1, 6, 2)), stream("busy", range(4, 5), "lines were rotated away")]
    with open_tab(browser, f"{url}#/nothing") as tab:
        answer_logs(tab.page, lambda arguments: [] if "after" in arguments or not arguments["lines"] else streams)
        tab.page.goto(f"{url}#/apps/shop?tab=logs")
        expect(tab.page.locator(".log .gap .source")).to_have_text("busy m1")
        assert texts_in_log(tab.page) == ["quiet 1", "quiet 3", "Lines were rotated away", "busy 4", "quiet 5"]
        tab.page.unroute_all(behavior="ignoreErrors")


def test_a_log_that_outruns_its_pages_does_not_fall_behind_the_others(browser: Browser, url: str) -> None:
    has_burst = False

    def streams_for(arguments: dict[str, Any]) -> list[dict[str, Any]]:
        nonlocal has_burst
        if "after" not in arguments:
            busy = range(9000 - arguments["lines"], 9000) if has_burst else range(1, 2)
            return [stream("busy", busy), stream("quiet", range(9000, 9001) if has_burst else range(0))]
        if has_burst:
            return []
        has_burst = True
        return [stream("busy", range(2, 3000)), stream("quiet", range(9000, 9001))]

    with open_tab(browser, f"{url}#/nothing") as tab:
        answer_logs(tab.page, streams_for)
        tab.page.goto(f"{url}#/apps/shop?tab=logs")
        expect(tab.page.locator(".log")).to_contain_text("quiet 9000")
        assert texts_in_log(tab.page) == [*(f"busy {time}" for time in range(8001, 9000)), "quiet 9000"]
        tab.page.unroute_all(behavior="ignoreErrors")


def test_the_search_finds_and_marks_what_the_screen_shows(browser: Browser, url: str, shop: Cluster) -> None:
    with open_tab(browser, f"{url}#/apps/shop?tab=logs") as tab:
        search = tab.page.get_by_role("searchbox")
        search.fill("error: disk")
        expect(tab.page.locator(".log > div")).to_have_count(1)
        expect(tab.page.locator("mark")).to_have_text(["ERROR: disk"])
        search.fill("31m")
        expect(tab.page.get_by_text("No line in this range has that text.")).to_be_visible()
        search.fill("needle")
        expect(tab.page.locator("mark")).to_have_text(["needle", "Needle"])
    assert "disk full" in shop.ok("app", "logs", "shop", "--grep", "^ERROR: disk")


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (bytes(7) + b"\x05", r"\x00" * 7 + r"\x05"),
        ("\ufeffa\u200bb\xa0c \r\nd \n".encode(), "\\xef\\xbb\\xbfa\\xe2\\x80\\x8bb\\xc2\\xa0c \\x0d\nd\\x20\\x0a"),
        ("grün\n\tand blue".encode(), "grün\n\tand blue"),
        (b"\xff\0", "/wA="),
    ],
)
def test_every_byte_of_a_value_is_visible(browser: Browser, url: str, shop: Cluster, value: bytes, shown: str) -> None:
    put(shop, b"value", value)
    with open_tab(browser, f"{url}#/keys/value") as tab:
        assert tab.page.locator("pre").text_content() == shown
        expect(tab.page.locator(".facts")).to_contain_text("invisible bytes" if "\\x" in shown else "Encoding")


def test_every_listed_key_can_be_opened(browser: Browser, url: str, shop: Cluster) -> None:
    for number, key in enumerate(NAMES):
        put(shop, key, b"value %d" % number)
    put(shop, b"/raw/\xfd/inner", b"in a folder")
    with open_tab(browser, f"{url}#/keys?prefix=/raw/") as tab:
        page = tab.page
        for number, name in enumerate(NAMES.values()):
            page.get_by_role("link", name=name, exact=True).click()
            expect(page.locator("pre")).to_have_text(f"value {number}")
            page.go_back()
        page.get_by_role("link", name=r"\xfd/").click()
        page.get_by_role("link", name="inner").click()
        expect(page.locator("pre")).to_have_text("in a folder")
    assert call(url, "kv.get", key=r"/\x5fargosy/units", escaped=True).status == 403


def test_the_command_line_opens_and_deletes_the_keys_that_it_lists(shop: Cluster) -> None:
    put(shop, b"/bin/\xff", b"\xff\0")
    put(shop, rb"/bin/\xff", b"text")
    rows = [line.split()[:2] for line in shop.ok("kv", "ls", "/bin/").splitlines()[1:]]
    assert rows == [[r"/bin/\x5cxff", "text"], [r"/bin/\xff", r"\xff\x00"]]
    assert shop.json("kv", "get", "--escaped", r"/bin/\xff")["value_base64"] == "/wA="
    shop.ok("kv", "del", "--escaped", r"/bin/\xff")
    assert shop.ok("kv", "get", r"/bin/\xff").strip() == "text"
    assert [item["escaped_key"] for item in shop.json("kv", "ls", "/bin/")] == [r"/bin/\x5cxff"]


@pytest.mark.parametrize("view", ["events", "apps/shop", "apps/shop?tab=logs", "apps/shop?tab=events"])
def test_the_form_of_a_range_is_on_a_phone_s_screen(browser: Browser, url: str, view: str) -> None:
    with open_tab(browser, f"{url}#/{view}", width=NARROW) as tab:
        tab.page.get_by_text("Range…").click()
        box = tab.page.locator(".range form").bounding_box()
        assert box is not None
        assert 0 <= box["x"] <= NARROW - box["width"]


def test_a_release_keeps_its_date_and_author_on_a_phone(browser: Browser, url: str, shop: Cluster) -> None:
    author = shop.ask("app.status", name="shop")["releases"][0]["who"]
    with open_tab(browser, f"{url}#/apps/shop?tab=releases", width=NARROW) as tab:
        expect(tab.page.locator("td time")).to_be_visible()
        expect(tab.page.locator("td").get_by_text(author, exact=True)).to_be_visible()
        assert tab.page.evaluate("document.documentElement.scrollWidth") == NARROW


def test_a_search_field_follows_the_address_while_it_has_the_cursor(browser: Browser, url: str) -> None:
    with open_tab(browser, f"{url}#/units?search=quiet") as tab:
        page = tab.page
        page.goto(f"{url}#/units?search=b")
        search = page.get_by_role("searchbox")
        search.fill("busy")
        expect(page).to_have_url(f"{url}#/units?search=busy")
        page.go_back()
        expect(page.locator("tbody tr")).to_have_text([re.compile("shop-quiet")])
        expect(search).to_be_focused()
        expect(search).to_have_value("quiet")


def test_filters_that_are_typed_together_all_apply(browser: Browser, url: str) -> None:
    type_at_once = """([app, , machine]) => {
        for (const [field, text] of [[app, "shop"], [machine, "m1"]]) {
            field.value = text;
            field.dispatchEvent(new Event("input"));
        }
    }"""
    with open_tab(browser, f"{url}#/events") as tab:
        fields = tab.page.get_by_role("searchbox")
        expect(fields).to_have_count(3)
        fields.evaluate_all(type_at_once)
        expect(tab.page).to_have_url(f"{url}#/events?app=shop&machine=m1")
