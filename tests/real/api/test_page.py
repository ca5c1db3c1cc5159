"""The web page, through HTTP and in a real browser: it shows the cluster's state and changes nothing."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from http.client import HTTPConnection
from typing import Any

import pytest
from playwright.sync_api import expect

from argosy.gateway.web import OVERVIEW_S, PARTS, ROWS_MAX, OverviewCache, overview_of

from ...answers import Answer
from ...browser import chromium, open_tab
from ...waiting import wait_until
from ..cluster import Cluster, request, running

before_merge = pytest.mark.slow("It adds little to the merge check.")
pytestmark = pytest.mark.usefixtures("own_network")

TIMERS = ("running", "stopped")
SLEEP = "[Service]\nExecStart=/bin/sleep 1000\n"


@pytest.fixture(scope="module")
def cluster(own_network: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The browser could not reach the package's cluster from its network."""
    with running(tmp_path_factory.mktemp("cluster")) as made:
        yield made


@pytest.fixture(scope="module")
def shown(cluster: Cluster) -> Iterator[Cluster]:
    """Two running units, a failing one, an unplaced one, and two timers, of which one is stopped."""
    cluster.submit("calm@", SLEEP)
    cluster.submit("broken", "[Service]\nExecStart=/bin/false\n")
    cluster.submit("homeless", SLEEP + "[X-Fleet]\nMachineMetadata=planet=mars\n")
    cluster.start("calm@1", "calm@2")
    timers = [{"name": f"{name}.timer", "content": "[Timer]\nOnActiveSec=1h\nUnit=calm@1.service\n"} for name in TIMERS]
    cluster.ask("unit.submit", files=timers)
    cluster.ask("unit.start", units=[f"{name}.timer" for name in TIMERS])
    cluster.ask("unit.stop", units=["stopped.timer"])
    cluster.ask("unit.start", units=["broken", "homeless"], no_block=True)
    wait_until("the failure", lambda: cluster.row("broken")["active"] == "failed")
    yield cluster
    cluster.destroy_all()


def get(cluster: Cluster, path: str, **headers: str) -> Answer:
    connection = HTTPConnection("127.0.0.1", cluster.client_port(2), timeout=10)
    try:
        connection.request("GET", path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        return Answer.read(connection.getresponse())
    finally:
        connection.close()


@before_merge
def test_the_page_is_self_contained(cluster: Cluster) -> None:
    """Every resource that it references is served, and none is inline or from another host."""
    page = get(cluster, "/")
    assert page.status == 200 and page.headers["content-type"].startswith("text/html")
    assert "default-src 'none'" in page.headers["content-security-policy"]
    assert "access-control-allow-origin" not in page.headers
    named = re.findall(r'(?:src|href)="([^"]+)"', page.text)
    assert len(named) >= 3 and all(name.startswith("/ui/") for name in named)
    for name in named:
        assert get(cluster, name).status == 200, name
    assert "style=" not in page.text and "<script>" not in page.text


@before_merge
def test_the_page_shows_the_state_of_the_cluster(shown: Cluster) -> None:
    """It lists machines and units, those in trouble first, and is stable while nothing happens."""
    overview = wait_until("a stable overview", lambda: _overview(shown))
    assert sorted(m["name"] for m in overview["machines"]) == ["m1", "m2", "m3"]
    assert overview["cluster"]["leader"] == shown.leader()
    rows = {row["unit"]: row for row in overview["units"]}
    assert overview["units"][0]["unit"] == "broken.service" and overview["units"][1]["unit"] == "homeless.service"
    assert rows["calm@1.service"]["active"] == "active" and rows["calm@1.service"]["machine"]
    assert (overview["wanted"], overview["units_in_all"], overview["counts"]["active"]) == (5, 6, 3)
    first = get(shown, "/ui/v1/overview")
    again = get(shown, "/ui/v1/overview", If_None_Match=first.headers["etag"])
    assert (again.status, again.text) == (304, "")


def _overview(cluster: Cluster) -> Any:
    overview = get(cluster, "/ui/v1/overview").json()
    settled = not overview["trouble"] and overview["units_in_all"] == 6 and "activating" not in overview["counts"]
    return overview if settled else None


@before_merge
def test_the_page_explains_units_and_resumes_events(shown: Cluster) -> None:
    """The details of one unit, and events from a revision on."""
    why = get(shown, "/ui/v1/unit?name=homeless.service").json()
    assert why["reason"] == "no machine qualifies" and why["machines"]["m1"] == "may not run it"
    past = get(shown, "/ui/v1/events").json()
    assert any(row["unit"] == "broken.service" for row in past["rows"])
    assert not any("exit status" in row["reason"] for row in past["rows"])
    assert get(shown, f"/ui/v1/events?since={past['revision']}").json()["rows"] == []


@before_merge
@pytest.mark.parametrize(
    ("path", "status", "told"),
    [
        ("/ui/v1/unit?name=none.service", 404, "none.service"),
        ("/ui/v1/unit", 400, "name"),
        ("/ui/v1/events?since=x", 400, "revision"),
        ("/ui/v1/events?since=%C2%B2", 400, "revision"),
        ("/ui/other", 404, "no such page"),
        ("/ui/../etc/passwd", 404, "no such page"),
    ],
)
def test_bad_queries_get_an_error_message(cluster: Cluster, path: str, status: int, told: str) -> None:
    answer = get(cluster, path)
    assert answer.status == status and told in answer.text


def test_a_kind_that_is_repeated_is_examined_once(shown: Cluster) -> None:
    """Otherwise a visitor could multiply the leader's work."""
    arguments = '{"kinds":["unit-failed","unit-failed","unit-failed"]}'
    found = wait_until(
        "the trouble", lambda: get(shown, f"/ui/v1/call?verb=troubles&arguments={arguments}").json().get("troubles")
    )
    assert [trouble["name"] for trouble in found] == ["broken.service"]


def test_the_page_changes_nothing(cluster: Cluster) -> None:
    """Other methods are refused."""
    for method in ("POST", "PUT", "DELETE"):
        answer = request(cluster.client_port(1), method, "/ui/v1/overview", {"x": "y"})
        assert (answer.status, answer.headers["allow"]) == (405, "GET, HEAD")


def test_a_browser_renders_the_page(shown: Cluster) -> None:
    """Chromium shows trouble, machines and a unit's reason, and offers no logs, files, keys or actions."""
    with chromium() as browser, open_tab(browser, f"http://127.0.0.1:{shown.client_port(3)}/") as tab:
        page = tab.page
        expect(page.locator(".troubles").get_by_role("link", name="broken.service")).to_be_visible()
        expect(page.get_by_role("cell", name="leader")).to_have_count(1)
        page.locator(".troubles").get_by_role("link", name="homeless.service").click()
        page.get_by_role("link", name="Placement").click()
        expect(page.get_by_role("row").filter(has_text="may not run it")).to_have_count(3)
        expect(page.locator(".tabs a")).to_have_text(["Overview", "Events", "Placement"])
        expect(page.get_by_role("link", name="Keys")).to_have_count(0)
        expect(page.get_by_role("button", name="Restart", exact=True)).to_have_count(0)


# -- without a cluster -----------------------------------------------------------------------------


class Control:
    """A fake control actor that answers on demand."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, Callable[[Any, BaseException | None], None]]] = []

    def ask_back(self, command: Any, then: Callable[[Any, BaseException | None], None]) -> None:
        self.asked.append((command.verb, then))

    def answer(self) -> None:
        asked, self.asked = self.asked, []
        for _, then in asked:
            then(None, TimeoutError("no leader"))


def test_concurrent_requests_share_one_snapshot() -> None:
    """Requests during or just after the collection of a snapshot share it."""
    control, now, got = Control(), [100.0], []
    cache = OverviewCache(control, lambda: now[0])
    for _ in range(3):
        cache.get(lambda body, tag: got.append(tag))
    assert len(control.asked) == len(PARTS) and not got
    control.answer()
    cache.get(lambda body, tag: got.append(tag))
    assert len(set(got)) == 1 and len(got) == 4 and not control.asked
    now[0] += OVERVIEW_S
    cache.get(lambda body, tag: got.append(tag))
    assert len(control.asked) == len(PARTS)


def test_unavailable_parts_are_named_and_rows_are_limited() -> None:
    """Without a leader the other parts are shown; rows in trouble are never truncated."""
    row = {
        "machine": "m1",
        "desired": "launched",
        "active": "active",
        "sub": "running",
        "health": "none",
        "restarts": 0,
        "hash": "",
        "result": "success",
        "ports": {},
        "waits": False,
    }
    units = [{**row, "unit": f"u{n}"} for n in range(ROWS_MAX + 5)] + [
        {**row, "unit": "x", "active": "inactive", "sub": "dead", "waits": True},
        {**row, "unit": "z", "health": "failing"},
    ]
    shown = overview_of({**dict.fromkeys(PARTS), "units": units})
    assert shown["trouble"] == ["cluster", "locks", "machines", "rollouts"]
    assert len(shown["units"]) == ROWS_MAX and [unit["unit"] for unit in shown["units"][:2]] == ["x", "z"]
    assert shown["units_in_all"] == ROWS_MAX + 7
    assert shown["counts"] == {"active": ROWS_MAX + 5, "failing": 1, "waiting": 1}
