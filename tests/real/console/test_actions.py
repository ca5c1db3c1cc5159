"""The console's actions in Chromium: they act on what their dialog has shown, and say what the command would say."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from ...browser import open_tab
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, running
from .running import audit, console, granted

pytestmark = [pytest.mark.usefixtures("own_network")]
OUT_OF_DATE = "you were shown is out of date"


def service(word: str, keys: str = "", settings: str = "") -> str:
    command = f"ExecStart=/bin/sh -c 'echo {word}; exec sleep 10000'"
    return f"[Service]\n{command}\n{settings}\n[X-Argosy]\n{STAYS}\nUpdate=monitor 1s\n{keys}\n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("actions"), 1) as made:
        yield made


@pytest.fixture(scope="module")
def url(cluster: Cluster) -> Iterator[str]:
    with console(cluster) as found:
        yield found


def deploy(cluster: Cluster, name: str, text: str, *options: str) -> None:
    folder = cluster.home / name
    folder.mkdir(exist_ok=True)
    (folder / "web.service").write_text(text)
    cluster.ok("app", "deploy", str(folder), *options)


def states(cluster: Cluster, name: str) -> list[str]:
    return [row["state"] for row in cluster.ask("app.releases", name=name)]


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def ask(page: Page, name: str, within: Locator | None = None) -> Locator:
    """Open the dialog of an action, and return it once it can be confirmed."""
    button(within or page.get_by_role("main"), name).first.click()
    dialog = page.get_by_role("dialog")
    expect(button(dialog, name)).to_be_enabled()
    return dialog


def await_plan(page: Page) -> None:
    """Load the page again, and wait until it has drawn what it knows about a rollback."""
    with page.expect_response(lambda answer: '"action.plan"' in (answer.request.post_data or "")):
        page.reload()
    await_refresh(page)


def await_refresh(page: Page) -> None:
    """Wait for two rounds of the page's questions; what it had asked before has been drawn by then."""
    for _ in range(2):
        with page.expect_response(lambda answer: '"cluster.status"' in (answer.request.post_data or "")):
            pass


def test_the_rollback_of_a_deployment_never_undoes_the_good_release(cluster: Cluster, url: str, browser: Browser):
    gate = cluster.home / "crash"
    deploy(cluster, "blog", service("first"))
    deploy(cluster, "blog", service("second"))
    crashing = service("third", settings=f"ExecStartPre=/bin/sh -c 'until test -e {gate}; do sleep 0.1; done; false'")
    deploy(cluster, "blog", crashing, "--no-block")
    with open_tab(browser, f"{url}#/apps/blog") as tab:
        dialog = ask(tab.page, "Roll back")
        expect(dialog).to_contain_text("Release 3 is canceled")
        gate.touch()
        wait_until("its failure", lambda: states(cluster, "blog")[-1] == "failed")
        button(dialog, "Roll back").click()
        expect(dialog).to_contain_text(OUT_OF_DATE)
        assert states(cluster, "blog") == ["superseded", "current", "failed"]
        button(dialog, "Close").click()

        gate.unlink()
        deploy(cluster, "blog", crashing, "--no-block")
        expect(tab.page.get_by_role("main")).to_contain_text("deploying")
        button(ask(tab.page, "Roll back"), "Roll back").click()
        expect(dialog).to_contain_text("Release 4 is being rolled back")
    wait_until("its end", lambda: states(cluster, "blog") == ["superseded", "current", "failed", "failed"])


def test_a_rollback_warns_first_and_does_not_offer_the_release_that_it_has_undone(
    cluster: Cluster, url: str, browser: Browser
):
    deploy(cluster, "shop", service("first", "Port=http"))
    deploy(cluster, "shop", service("first", "Port=http\nRoute=shop.test,tls=none"))
    with open_tab(browser, f"{url}#/apps/shop") as tab:
        page = tab.page
        dialog = ask(page, "Roll back")
        expect(dialog).to_contain_text("Release 2 is undone, and the services return to release 1")
        expect(dialog.locator(".notice.warn").filter(has_text="shop.test")).to_contain_text("is removed")
        button(dialog, "Roll back").click()
        expect(dialog).to_contain_text("Release 3 has begun")
        expect(dialog).to_contain_text("is removed")
        wait_until("the rollback", lambda: states(cluster, "shop")[-1] == "current")
        await_plan(page)
        expect(button(page.locator(".heading"), "Restart")).to_be_visible()
        expect(button(page.locator(".heading"), "Roll back")).to_have_count(0)
    assert "no earlier release" in cluster.argosy("app", "rollback", "shop").stderr


def test_an_operator_is_offered_only_what_the_role_allows(cluster: Cluster, browser: Browser):
    deploy(cluster, "wiki", service("first", settings="User=nobody\nNice=1"))
    deploy(cluster, "wiki", service("second", settings="User=nobody"))
    deploy(cluster, "wiki", service("third", settings="User=nobody"))
    cluster.submit("solo", service("first", settings="User=nobody\nNice=1"))
    for word in ("second", "third"):
        cluster.ok("unit", "update", str(cluster.write_unit("solo.service", service(word, settings="User=nobody"))))
    context = granted(cluster, "olga", "--role", "operator", "--app", "wiki", "--units", "solo.service")
    with console(cluster, context=context) as own, open_tab(browser, f"{own}#/routes?tab=requests") as tab:
        page = tab.page
        expect(page.get_by_role("link", name="Certificates")).to_be_visible()
        expect(page.get_by_role("link", name="Requests")).to_have_count(0)
        expect(page.get_by_role("main")).not_to_contain_text("an operator must name")
        for view in ("units/solo.service?tab=file", "apps/wiki?tab=releases"):
            page.goto(f"{own}#/{view}")
            rows = page.locator("tbody tr")
            expect(button(rows.nth(1), "Roll back")).to_be_visible()
            await_refresh(page)
            expect(button(rows.nth(2), "Roll back")).to_have_count(0)
        assert not [entry for entry in audit(cluster) if entry[0] == "olga"], "looking around is not refused"
        dialog = ask(page, "Roll back")
        button(dialog, "Roll back").click()
        expect(dialog).to_contain_text("Release 4 has begun")
    wait_until("the rollback", lambda: states(cluster, "wiki")[-1] == "current")
    refused = cluster.argosy("--context", str(context), "app", "rollback", "wiki", "--to", "1")
    assert "only administrators" in refused.stderr


def test_scaling_keeps_instances_that_were_not_shown_and_is_audited(cluster: Cluster, url: str, browser: Browser):
    cluster.submit("api@", service("api"))
    cluster.start("api@1")
    with open_tab(browser, f"{url}#/units/api@.service") as tab:
        dialog = ask(tab.page, "Scale")
        expect(dialog).to_contain_text("It has 1 instance.")
        dialog.get_by_label("Instances").fill("0")
        cluster.ok("unit", "scale", "api@", "2")
        button(dialog, "Scale").click(force=True)
        expect(dialog).to_contain_text(OUT_OF_DATE)
        tab.page.keyboard.press("Escape")
        ask(tab.page, "Scale").get_by_label("Instances").fill("0")
        button(dialog, "Scale").click()
        expect(dialog).to_contain_text("2 destroyed")
        button(dialog, "Close").click()
        tab.page.get_by_role("link", name="Audit log").click()
        expect(tab.page.get_by_role("row").filter(has_text="unit.scale").first).to_contain_text("count 0")


def test_a_rollout_that_ends_does_not_refuse_its_rollback_but_a_new_one_does(
    cluster: Cluster, url: str, browser: Browser
):
    def update(word: str, *options: str) -> None:
        text = service(word, settings=f"ExecStartPre=/bin/sh -c 'until test -e {gate}; do sleep 0.1; done'")
        cluster.ok("unit", "update", str(cluster.write_unit("mail.service", text)), *options)

    def ask_for_the_first() -> Locator:
        return ask(tab.page, "Roll back", tab.page.locator("tbody tr").filter(has_text=first[:8]))

    gate = cluster.home / "started"
    cluster.submit("mail", service("first"))
    cluster.start("mail")
    first = cluster.ask("unit.versions", unit="mail")[0]["hash"]
    gate.touch()
    update("second")
    with open_tab(browser, f"{url}#/units/mail.service?tab=file") as tab:
        dialog = ask_for_the_first()
        gate.unlink()
        update("third", "--no-block")
        button(dialog, "Roll back").click()
        expect(dialog).to_contain_text(OUT_OF_DATE)
        button(dialog, "Close").click()
        ask_for_the_first()
        gate.touch()
        wait_until("its end", lambda: cluster.ask("unit.versions", unit="mail")[-1]["state"] == "current")
        button(dialog, "Roll back").click()
        expect(dialog).to_contain_text("The rollback has begun")


def test_a_release_that_fails_does_not_refuse_a_restart_of_the_live_one(cluster: Cluster, url: str, browser: Browser):
    gate = cluster.home / "fail"
    deploy(cluster, "chat", service("first"))
    crashing = service("second", settings=f"ExecStartPre=/bin/sh -c 'until test -e {gate}; do sleep 0.1; done; false'")
    deploy(cluster, "chat", crashing, "--no-block")
    with open_tab(browser, f"{url}#/apps/chat") as tab:
        dialog = ask(tab.page, "Restart")
        expect(dialog).to_contain_text("The services of release 1")
        gate.touch()
        wait_until("its failure", lambda: states(cluster, "chat")[-1] == "failed")
        button(dialog, "Restart").click()
        expect(dialog).to_contain_text("The restart of 1 unit has begun")


def test_a_deadline_in_the_next_minute_is_not_shown_as_past(url: str, browser: Browser):
    with open_tab(browser, url) as tab:
        texts = tab.page.evaluate(
            """async () => {
                const script = document.querySelector("script[type=module]");
                const { relative, since } = await import(new URL("core/format.js", script.src));
                const now = Date.now() / 1000;
                return [relative(now + 30), relative(now - 30), since(now + 30)];
            }"""
        )
    assert re.fullmatch(r"in \d+ s, \d+ s ago, 0 s ago", ", ".join(texts))


def test_a_drain_warns_first_and_keeps_the_focus(cluster: Cluster, url: str, browser: Browser):
    cluster.submit("stuck", service("stuck"))
    cluster.start("stuck")
    with open_tab(browser, f"{url}#/machines/m1") as tab:
        page = tab.page
        for name, then, told in (("Drain", "End drain", "cannot leave"), ("End drain", "Drain", "accepts units")):
            dialog = ask(page, name)
            expect(dialog).to_contain_text(told)
            button(dialog, name).click()
            expect(button(dialog, "Close")).to_be_focused()
            expect(page.locator(".heading button")).to_have_text(then)
            page.keyboard.press("Enter")
            expect(button(page, then)).to_be_focused()


def test_only_the_maintenance_that_was_shown_is_ended(cluster: Cluster, url: str, browser: Browser):
    deploy(cluster, "news", service("first"))
    cluster.ask("app.maintenance", name="news", is_on=True)
    with open_tab(browser, f"{url}#/apps/news") as tab:
        dialog = ask(tab.page, "End maintenance")
        for is_on in (False, True):
            cluster.ask("app.maintenance", name="news", is_on=is_on)
        button(dialog, "End maintenance").click()
        expect(dialog).to_contain_text(OUT_OF_DATE)
        button(dialog, "Close").click()
        button(ask(tab.page, "End maintenance"), "End maintenance").click()
        expect(dialog).to_contain_text("The window is closed")
        button(dialog, "Close").click()
        expect(tab.page.get_by_role("heading", level=1)).to_be_focused()


def test_a_host_without_plans_still_rolls_back_only_what_was_shown(cluster: Cluster, url: str, browser: Browser):
    def refuse_plans(route: Route) -> None:
        if route.request.post_data_json["verb"] == "action.plan":
            route.fulfill(status=501, json={"error": {"code": "too_old", "message": "this needs Argosy 0.12.0"}})
        else:
            route.continue_()

    for word in ("first", "second"):
        deploy(cluster, "old", service(word))
    with open_tab(browser, url) as tab:
        tab.page.route("**/ui/v1/call", refuse_plans)
        tab.page.goto(f"{url}#/apps/old")
        dialog = ask(tab.page, "Roll back")
        expect(dialog).to_contain_text("too old to show")
        deploy(cluster, "old", service("third"))
        button(dialog, "Roll back").click()
        expect(dialog).to_contain_text(OUT_OF_DATE)
        button(dialog, "Close").click()
        button(ask(tab.page, "Roll back"), "Roll back").click()
        expect(dialog).to_contain_text("Release 4 has begun")


def test_an_action_that_takes_over_20_seconds_ends_with_its_result(cluster: Cluster, url: str, browser: Browser):
    held: list[Route] = []

    def hold_restarts(route: Route) -> None:
        if route.request.post_data_json["verb"] == "app.restart":
            held.append(route)
        else:
            route.continue_()

    deploy(cluster, "slow", service("first"))
    with open_tab(browser, f"{url}#/apps/slow") as tab:
        tab.page.route("**/ui/v1/call", hold_restarts)
        dialog = ask(tab.page, "Restart")
        button(dialog, "Restart").click()
        expect(dialog).to_contain_text("The cluster has not answered yet")
        held[0].continue_()
        expect(dialog.locator(".notice.ok")).to_contain_text("The restart of 1 unit has begun")
    assert [entry[3] for entry in audit(cluster) if entry[1] == "app.restart" and "slow" in entry[2]] == ["done"]
