"""The console's views in Chromium: what they show, and how they behave while they are refreshed."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from msgspec import to_builtins
from msgspec.structs import replace
from playwright.sync_api import Browser, Page, Route, expect

from argosy_core.rules.storage.status import StorageStatus
from argosy_core.rules.troubles.applications import units
from argosy_core.rules.troubles.applications.units import Copy
from argosy_core.rules.troubles.failover.survival import DomainSurvival, Obstacle, ObstacleKind, Survival
from argosy_core.rules.troubles.incidents import of_site
from argosy_core.rules.troubles.infrastructure import ingress
from argosy_core.rules.troubles.trouble import Kind, Troubles

from ...browser import chromium, open_tab
from ...pictures.views import NARROW, show
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, running
from ..ingress.clients import get, needs_haproxy
from ..ingress.test_cluster import ports
from .running import console

pytestmark = [pytest.mark.usefixtures("own_network")]

MARKUP = "<img src=x onerror=alert(1)><a href=//example.invalid>x</a>"
TALKER = f"""[Unit]
Description={MARKUP}
[Service]
ExecStart=/bin/sh -c 'echo "{MARKUP}"; seq -f "early %%g" 80; while sleep 1; do echo "tick (a+b)"; done'
[X-Argosy]
{STAYS}
"""
GREENS = ("rgb(21, 121, 74)", "rgb(82, 201, 142)")


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One machine with the application ``shop``, a template, and a key."""
    with running(tmp_path_factory.mktemp("views"), machines=1) as cluster:
        (folder := cluster.home / "shop").mkdir()
        (folder / "talker.service").write_text(TALKER)
        cluster.ok("app", "deploy", str(folder))
        cluster.submit("calm@", f"[Service]\nExecStart=/bin/sleep 1000\n[X-Argosy]\n{STAYS}\n")
        cluster.start("calm@1")
        cluster.ask("kv.put", key=f"/{MARKUP}", value=MARKUP)
        yield cluster


@pytest.fixture(scope="module")
def url(shop: Cluster) -> Iterator[str]:
    with console(shop) as address:
        yield address


@pytest.fixture(scope="module")
def browser(url: str) -> Iterator[Browser]:
    with chromium() as started:
        yield started


def await_refreshes(page: Page, verb: str) -> None:
    """Wait for two answers; the first has been drawn when the second comes."""
    for _ in range(2):
        with page.expect_response(lambda answer: f'"{verb}"' in (answer.request.post_data or "")):
            pass


def test_every_view_fits_a_phone_and_shows_markup_as_text(browser: Browser, url: str) -> None:
    talker, key = "units/shop-talker.service", "keys/" + f"/{MARKUP}".replace("/", "%2F")
    plain = [
        "",
        "apps",
        "apps/shop",
        "apps/shop?tab=releases",
        "units",
        "units/calm@.service",
        "machines",
        "machines/m1",
    ]
    plain += ["routes", "volumes", "events", "keys", "units/none?since=x&page=-1", "machines/%zz", "nothing"]
    with open_tab(browser, url, width=NARROW) as tab:
        for view in (*plain, *(marked := [f"{talker}?tab=logs", f"{talker}?tab=file", key, "audit"])):
            show(tab.page, view)
            assert tab.page.evaluate("document.documentElement.scrollWidth") == NARROW, view
            assert tab.page.locator("main img, a[href*='//']").count() == 0, view
            if view in marked:
                expect(tab.page.locator("main")).to_contain_text(MARKUP)


@needs_haproxy
def test_requests_are_filtered_and_explained(browser: Browser, url: str, shop: Cluster) -> None:
    shop.ok("ingress", "enable")
    get(ports(shop)[0], f"unknown.test/<img>{'long' * 30}")
    with open_tab(browser, f"{url}#/routes?tab=requests&search=unknown.test", width=NARROW) as tab:
        expect(tab.page.locator("tbody")).to_contain_text(re.compile("404.*unknown.test/<img>.*no route has"))
        assert tab.page.evaluate("document.documentElement.scrollWidth") == NARROW
        tab.page.get_by_role("link", name="5xx").click()
        expect(tab.page.locator("main")).to_contain_text("No requests.")
    shop.ok("ingress", "disable")


def test_a_refresh_keeps_focus_and_selection_when_rows_move(browser: Browser, url: str, shop: Cluster) -> None:
    shop.start("calm@2")
    with open_tab(browser, f"{url}#/units?search=calm") as tab:
        page, link = tab.page, tab.page.get_by_role("link", name="calm@2")
        link.focus()
        link.select_text()
        shop.ask("unit.stop", units=["calm@2"])  # what does not run is listed first
        expect(page.locator("tbody tr").first).to_contain_text("calm@2")
        expect(link).to_be_focused()
        assert page.evaluate("String(getSelection())") == "calm@2"
    shop.destroy("calm@2")


def test_the_keyboard_reaches_a_search_that_the_link_keeps(browser: Browser, url: str) -> None:
    with open_tab(browser, url) as tab:
        page = tab.page
        expect(page.get_by_role("link", name="Audit log")).to_be_visible()
        page.keyboard.type("gu")
        expect(page.get_by_role("heading", name="Units")).to_be_focused()
        page.keyboard.type("/talk")
        expect(page).to_have_url(f"{url}#/units?search=talk")
        page.reload()
        expect(page.get_by_role("searchbox")).to_have_value("talk")
        expect(page.locator("tbody tr")).to_have_text([re.compile("shop-talker")])


def test_the_log_follows_until_it_is_read_and_can_be_searched(browser: Browser, url: str) -> None:
    with open_tab(browser, f"{url}#/apps/shop?tab=logs") as tab:
        page, lines = tab.page, tab.page.locator(".log > div")
        expect(lines.nth(81)).to_be_attached()
        expect(lines.nth(lines.count() + 1)).to_be_attached()
        expect(lines.last).to_be_in_viewport()
        expect(lines.filter(has_text="early 80")).to_have_count(1)
        page.locator(".log").evaluate("log => { log.scrollTop = 40 }")
        expect(page.get_by_text("Paused while you read")).to_be_visible()
        await_refreshes(page, "cluster.status")
        assert page.locator(".log").evaluate("log => log.scrollTop") == 40
        page.get_by_role("searchbox").fill("(A+B")
        expect(lines.first.locator("mark")).to_have_text("(a+b")


def test_the_log_stops_missing_a_machine_that_is_back(browser: Browser, url: str) -> None:
    notices = ["Not searched for earlier lines: m9"]

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] == "unit.logs":
            route.fulfill(json={"streams": [], "notices": notices})
        else:
            route.fallback()

    with open_tab(browser, f"{url}#/nothing") as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        page.goto(f"{url}#/apps/shop?tab=logs")
        notice = page.get_by_text(notices[0])
        expect(notice).to_be_visible()
        notices[0] = "Another notice"
        expect(page.get_by_text(notices[0])).to_be_visible()
        assert notice.count() == 0
        page.unroute_all(behavior="ignoreErrors")


def test_graphs_and_earlier_trouble_say_that_events_are_missing(browser: Browser, url: str) -> None:
    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] == "events":
            route.fulfill(json={"rows": [], "older": "", "notices": [{"text": "Events may be missing"}]})
        else:
            route.fallback()

    with open_tab(browser, f"{url}#/nothing") as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        for view, title in (("", "Earlier problems"), ("machines/m1", "Usage")):
            page.goto(f"{url}#/{view}")
            expect(page.locator("section").filter(has_text=title)).to_contain_text("Events may be missing")
        page.unroute_all(behavior="ignoreErrors")


def test_a_consequence_shows_the_remedy_of_its_cause(browser: Browser, url: str) -> None:
    down = ingress.route_down("shop.test", Copy("shop-web.service", "shop"))
    waiting = units.unplaced(Copy("shop-db.service", "shop", "a1"), "shop.rows")
    incident = of_site("a", ["a1"], {"shop": ()}, [down, waiting], StorageStatus())

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] == "troubles":
            route.fulfill(json=to_builtins(Troubles([down, waiting], incidents=[incident])))
        else:
            route.fallback()

    with open_tab(browser, f"{url}#/nothing") as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        page.goto(f"{url}#/")
        cards = page.locator(".trouble")
        expect(cards.nth(0)).to_contain_text("Site a is lost. Restore the site's power")
        expect(cards.nth(0)).not_to_contain_text("Restart")
        expect(cards.nth(1)).to_contain_text(waiting.fix)
        page.unroute_all(behavior="ignoreErrors")


def test_a_draining_machine_with_a_problem_is_counted_once(browser: Browser, url: str) -> None:
    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] == "troubles":
            route.fulfill(json=to_builtins(Troubles([stalled])))
        elif command["verb"] == "machine.page":
            row = route.fetch().json()["rows"][0]
            rows = [row | {"state": "draining"}, row | {"id": "2", "name": "m2"}]
            route.fulfill(json={"rows": rows, "total": 2, "counts": {"draining": 1, "ready": 1}})
        else:
            route.fallback()

    stalled = replace(units.unplaced(Copy("a.service", ""), ""), kind=Kind.MACHINE_PROBLEM, name="m1")
    with open_tab(browser, f"{url}#/nothing") as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        page.goto(f"{url}#/")
        expect(page.locator(".trouble").first).to_be_visible()
        expect(page.locator(".tile").filter(has_text="Machines")).to_have_text("Machines1 of 2 healthy1 draining")
        page.unroute_all(behavior="ignoreErrors")


@needs_haproxy
def test_a_site_is_a_link_with_its_requests_above_the_folded_advice(browser: Browser, url: str, shop: Cluster) -> None:
    (folder := shop.home / "kiosk").mkdir()
    server = f"{sys.executable} -m http.server --bind 127.0.0.1 --directory {folder} ${{PORT}}"
    keys = f"{STAYS}\nPort=http\nRoute=kiosk.test,tls=none"
    (folder / "web.service").write_text(f"[Service]\nExecStart={server}\n[X-Argosy]\n{keys}\n")
    shop.ok("ingress", "enable")
    shop.ok("app", "deploy", str(folder))

    def is_timed() -> object:
        get(ports(shop)[0], "kiosk.test/")
        requests = shop.ask("app.status", name="kiosk", sites=True, requests=True)["requests"]
        return requests and requests["p95_s"]

    wait_until("the response times", is_timed, look_s=0.5)
    assert re.search(r"\nRequests in 15 min: .* errors, median .* within ", shop.ok("app", "status", "kiosk"))
    with open_tab(browser, url, width=NARROW) as tab:
        page = tab.page
        for view, graph in (("", ".bars path[d^=M]"), ("apps/kiosk?since=15m", "figure:has-text('Response time')")):
            show(page, view)
            link = page.locator(".sites a")
            expect(link).to_have_attribute("href", f"http://kiosk.test:{ports(shop)[0]}/")
            expect(page.locator(graph).first).to_be_attached()
            expect(page.locator(".advice h3").first).to_be_attached()
            expect(page.locator(".advice")).to_be_hidden()
            assert page.evaluate("document.documentElement.scrollWidth") == NARROW
    shop.ok("app", "remove", "kiosk")
    shop.ok("ingress", "disable")


@pytest.mark.parametrize("width", [1280, NARROW])
def test_names_stay_on_one_line_and_previews_follow_their_application(browser: Browser, url: str, width: int) -> None:
    long = "customer-relationship-management"
    preview = {"clone_of": "shop", "detail": "preview of shop, expires in 71h53m; release 3 has failed"}
    added = {"shop--pr-1234": preview | {"state": "failed"}, long: {"state": "degraded", "detail": "it answers 503"}}
    figures = {"requests_per_s": 9, "errors_per_s": 1, "p95_s": 0.5}
    series = {"average_requests": figures, "requests": {key: [1, 9] * 20 for key in figures}, "notices": []}

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        verb, arguments = command["verb"], command["arguments"]
        if verb == "app.list":
            rows = route.fetch().json()
            route.fulfill(json=[*(rows[0] | {"app": name} | more for name, more in added.items()), *rows])
        elif verb == "app.status" and arguments.get("sites"):
            site = f"https://{arguments['name']}.internal-tools.example.test"
            route.fulfill(json={"sites": [{"url": site + path} for path in ("/", "/administration", "/api")]})
        elif verb == "figures.series" and arguments.get("only_requests"):
            route.fulfill(json=series)
        else:
            route.fallback()

    with open_tab(browser, f"{url}#/nothing", width=width) as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        everything = [long, "shop", "shop--pr-1234"]
        for view, names in (("", everything), ("apps", everything), ("apps/shop", ["shop--pr-1234"])):
            show(page, view)
            expect(page.locator(".app-name > a")).to_have_text(names)
            assert max(link.bounding_box()["height"] for link in page.locator(".app-name a").all()) < 30, view
            assert max(row.bounding_box()["height"] for row in page.locator("tr:has(.app-name)").all()) < 120, view
            assert page.evaluate("document.documentElement.scrollWidth") == width, view
            assert page.evaluate("[...document.querySelectorAll('.table')].every(t => t.scrollWidth <= t.clientWidth)")
        page.unroute_all(behavior="ignoreErrors")


@pytest.mark.parametrize("width", [1280, NARROW])
def test_services_have_their_own_names_in_full(browser: Browser, url: str, width: int) -> None:
    app = "customer-billing-production"
    units = {"web": "web@.service", "db": "db.service", "report.timer": "report.timer"}
    units["invoice-reminder-worker-priority"] = "invoice-reminder-worker-priority.service"

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] != "app.status":
            route.fallback()
            return
        command["arguments"]["name"] = "shop"
        status = route.fetch(post_data=command).json()
        row = status["services"][0]
        rows = [row | {"unit": f"{app}-{unit}", "service": name.removesuffix(".timer")} for name, unit in units.items()]
        route.fulfill(json=status | {"app": app, "services": rows})

    with open_tab(browser, f"{url}#/nothing", width=width) as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        page.evaluate("app => { location.hash = '#/apps/' + app }", app)
        links = page.locator("table:has(th:text-is('Healthy')) td.name > a")
        expect(links).to_have_text(list(units))
        expect(links.nth(1)).to_have_attribute("href", f"#/units/{app}-db.service")
        assert links.evaluate_all("links => links.every(link => link.scrollWidth <= link.clientWidth)")
        assert page.evaluate("[...document.querySelectorAll('.table')].every(t => t.scrollWidth <= t.clientWidth)")
        page.unroute_all(behavior="ignoreErrors")


def test_an_application_shows_its_verdicts_on_sites_and_providers(browser: Browser, url: str) -> None:
    obstacle = Obstacle(ObstacleKind.DOWNLOAD, "web", "an image is missing", "Wait for the spare", is_certain=False)
    providers = DomainSurvival("unknown", reasons=(obstacle.reason,), obstacles=(obstacle,))
    survival = to_builtins(Survival("yes", sites=DomainSurvival("yes"), providers=providers))

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] == "app.status":
            route.fulfill(json=route.fetch().json() | {"survival": survival})
        else:
            route.fallback()

    with open_tab(browser, f"{url}#/nothing") as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        page.goto(f"{url}#/apps/shop")
        summary = page.get_by_text("Survives the loss of any one site: yes")
        expect(summary).to_contain_text("any one provider: unknown (an image is missing)")
        expect(page.get_by_text(obstacle.remedy)).to_be_hidden()
        page.get_by_role("heading", name="Advice").click()
        expect(page.get_by_text(obstacle.remedy)).to_be_visible()
        page.unroute_all(behavior="ignoreErrors")


def test_on_a_phone_the_button_of_a_release_does_not_cover_its_commit(browser: Browser, url: str) -> None:
    commit = {"hash": "0" * 40, "subject": "Show the prices of all articles in the visitor's currency"}

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] == "app.status":
            status = route.fetch().json()
            earlier = status["releases"][0] | {"state": "superseded", "commit": commit}
            route.fulfill(json=status | {"releases": [earlier]})
        else:
            route.fallback()

    with open_tab(browser, f"{url}#/nothing", width=NARROW) as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        page.goto(f"{url}#/apps/shop?tab=releases")
        button = page.locator("td button").bounding_box()
        subject = page.locator("td").get_by_text(commit["subject"]).bounding_box()
        page.unroute_all(behavior="ignoreErrors")
        assert button is not None and subject is not None
        assert button["y"] + button["height"] <= subject["y"]


def test_dragging_over_a_graph_puts_the_range_into_the_link(browser: Browser, url: str) -> None:
    with open_tab(browser, f"{url}#/apps/shop?since=15m", height=1200) as tab:
        tab.page.get_by_text("Survives the loss of any one machine: ").wait_for()
        page, plot = tab.page, tab.page.locator(".plot").first
        expect(plot.locator(".shapelayer path").first).to_be_attached()  # the release

        def drag() -> object:
            """On a slow machine, a refresh may move or redraw the graph during a drag."""
            box = plot.bounding_box()
            if box is not None:
                page.mouse.move(box["x"] + 150, box["y"] + 60)
                page.mouse.down()
                page.mouse.move(box["x"] + 300, box["y"] + 60, steps=4)
                page.mouse.up()
            return re.search(r"since=\d{10}&until=\d{10}", page.evaluate("location.hash"))

        wait_until("the range in the link", drag)


def test_an_action_needs_confirmation_and_shows_its_result_or_refusal(
    browser: Browser, url: str, shop: Cluster
) -> None:
    with open_tab(browser, f"{url}#/units/calm@.service") as tab:
        page, dialog = tab.page, tab.page.get_by_role("dialog")
        button = page.locator("main").get_by_role("button", name="Scale")
        for count, key, told in (("5", "Escape", ""), ("999999", "Enter", "nits_max"), ("2", "Enter", "2 instances")):
            button.click()
            dialog.get_by_label("Instances").fill(count)
            page.keyboard.press(key)
            if told:
                expect(dialog.get_by_role("alert")).to_contain_text(told)
                page.keyboard.press("Enter")
            expect(page.locator("dialog")).to_have_count(0)
            expect(button).to_be_focused()
        assert [row["verb"] for row in shop.ask("access.log")["rows"]].count("unit.scale") == 1
        expect(page.locator("tbody").first.locator("tr")).to_have_count(2)
    shop.destroy("calm@2")


def test_an_operator_is_offered_only_its_own_and_causes_no_refusals(browser: Browser, shop: Cluster) -> None:
    context = shop.home / "olga.toml"
    shop.ok("access", "grant", "olga", "--role", "operator", "--units", "calm@*", "--out", str(context))
    with console(shop, context=context) as own, open_tab(browser, f"{own}#/units/calm@1.service") as tab:
        page = tab.page
        expect(page.get_by_role("button", name="Restart", exact=True)).to_be_visible()
        for view in ("apps/shop", "machines/m1", "keys", "units/shop-talker.service?tab=logs"):
            show(page, view)
            expect(page.locator("main button:visible")).to_have_count(0)
        expect(page.locator("main")).to_contain_text("not one of your units")
    assert [row for row in shop.ask("access.log")["rows"] if row["who"] == "olga"] == []


def test_the_findings_are_those_of_the_commands_in_their_order(browser: Browser, url: str, shop: Cluster) -> None:
    report = shop.ask("doctor")
    assert report["missing"]
    by_id = {finding["id"]: finding for finding in report["problems"] + report["missing"]}
    views = {
        "": [by_id[finding_id] for finding_id in report["order"]],
        "#/apps/shop": shop.ask("app.status", name="shop", findings=True)["findings"],
    }
    for view, findings in views.items():
        with open_tab(browser, url + view) as tab:
            summaries = [finding["summary"] for finding in findings if not finding["is_failure"]]
            expect(tab.page.locator(".advice h3")).to_have_text(summaries, ignore_case=True)


def _has_green(page: Page) -> bool:
    script = """greens => [...document.querySelectorAll('*')].map((one) => getComputedStyle(one))
        .some((style) => greens.includes(style.color) || greens.includes(style.backgroundColor))"""
    return bool(page.evaluate(script, list(GREENS)))


def test_nothing_is_green_without_a_connection(browser: Browser, url: str) -> None:
    with open_tab(browser, url) as tab:
        page = tab.page
        expect(page.get_by_text("Nothing has failed")).to_be_visible()
        expect(page.locator(".advice")).to_contain_text("has no health check")
        wait_until("green", lambda: _has_green(page))
        page.context.set_offline(True)
        expect(page.get_by_text("No connection")).to_be_visible()
        assert not _has_green(page)
        page.context.set_offline(False)
        expect(page.get_by_role("status").first).to_have_text("Live")
        tab.problems[:] = [text for text in tab.problems if "ERR_INTERNET_DISCONNECTED" not in text]


def test_five_thousand_machines_are_shown_a_page_at_a_time(browser: Browser, url: str, shop: Cluster) -> None:
    [real] = shop.ask("machine.page")["rows"]

    def answer(route: Route) -> None:
        command: Any = route.request.post_data_json
        if command["verb"] != "machine.page":
            route.fallback()
            return
        first, limit = (command["arguments"][name] for name in ("offset", "limit"))
        rows = [real | {"id": str(n), "name": f"node-{n}"} for n in range(first, min(5000, first + limit))]
        route.fulfill(json={"rows": rows, "total": 5000, "counts": {"ready": 5000}})

    with open_tab(browser, f"{url}#/nothing") as tab:
        page = tab.page
        page.route("**/ui/v1/call", answer)
        page.goto(f"{url}#/machines?page=99")
        page.get_by_role("link", name="Next").click()
        expect(page.get_by_text("4,951\N{EN DASH}5,000 of 5,000")).to_be_visible()
        expect(page.get_by_role("link", name="node-4999")).to_be_visible()
        expect(page.locator("tbody tr")).to_have_count(50)
        page.unroute_all(behavior="ignoreErrors")


def test_unsafe_backups_say_why(browser: Browser, url: str) -> None:
    kinds = [{"unsafe": "", "is_complete": False}, {"unsafe": "no room"}, {"unsafe": "", "dump": "db.service"}]

    def answer(route: Route) -> None:
        if route.request.post_data_json["verb"] == "volume.backups":
            route.fulfill(json=[{"id": str(at) * 8, "time": at, **kind} for at, kind in enumerate(kinds, 1)])
        else:
            route.continue_()

    with open_tab(browser, url) as tab:
        tab.page.route("**/ui/v1/call", answer)
        tab.page.goto(f"{url}#/volumes/db")
        expect(tab.page.get_by_text("Unsafe: ")).to_contain_text(["no room", "some files could not be read"])
        expect(tab.page.get_by_role("row").filter(has_text="dump of db.service")).not_to_contain_text("Unsafe")
        tab.page.unroute_all(behavior="ignoreErrors")
