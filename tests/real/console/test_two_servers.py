"""The console of two servers that run a Compose application, in Chromium.  Each test continues where the last has ended."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from argosy.cli.demo.lab.network import in_network

from ...browser import chromium, open_tab
from ...pictures.views import NARROW
from ..network.site import missing
from ..pebble import CURRENT, pebble
from ..recovery.pair import UPLOAD_BYTES, Pair, pair
from .running import console

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]

LAST_KNOWN = re.compile(r"This is the last known state, as of .*\d\d:\d\d")


@pytest.fixture(scope="module")
def book(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with pair(tmp_path_factory.mktemp("safe")) as book:
        book.add_standby()
        with in_network(book.site.client.process):
            yield book


@pytest.fixture(scope="module")
def url(book: Pair) -> Iterator[str]:
    with console(book.site, context=book.context) as address:
        yield address


@pytest.fixture(scope="module")
def browser(url: str) -> Iterator[Browser]:
    with chromium() as started:
        yield started


@pytest.fixture
def page(browser: Browser, url: str) -> Iterator[Page]:
    """The console's first page."""
    with open_tab(browser, url) as tab:
        yield tab.page


def follow(page: Page, *names: str) -> None:
    """Click the first link with each of these texts."""
    for name in names:
        page.get_by_role("link", name=name, exact=True).first.click()


def panel(page: Page, title: str) -> Locator:
    return page.locator(".panel").filter(has=page.get_by_role("heading", name=title))


def row(within: Page | Locator, text: str) -> Locator:
    return within.locator("tbody tr").filter(has_text=text)


def fact(page: Page, name: str) -> Locator:
    return page.locator(f"dt:text-is('{name}') + dd")


def assert_fits_a_phone(page: Page, *essentials: Locator) -> None:
    wide = page.viewport_size
    page.set_viewport_size({"width": NARROW, "height": 800})
    for essential in essentials:
        expect(essential).to_be_visible()
    page.wait_for_function(f"() => document.documentElement.scrollWidth === {NARROW}")
    assert page.evaluate("[...document.querySelectorAll('.table')].every((t) => t.scrollWidth <= t.clientWidth)")
    page.set_viewport_size(wide)


def test_a_service_leads_to_its_container_and_its_log(book: Pair, page: Page) -> None:
    follow(page, "guestbook")
    services = panel(page, "Services")
    expect(services.locator("tbody tr")).to_have_text([re.compile(f"^{name}running1 / 1") for name in ("db", "web")])
    assert_fits_a_phone(page, services)
    follow(page, "db")
    expect(fact(page, "Container")).to_have_text(book.site.container("guestbook-db")[1][:12])
    expect(fact(page, "Memory")).to_contain_text("MiB")
    follow(page, "Logs")
    expect(page.locator(".log")).to_contain_text("database system is ready to accept connections")


def test_the_second_server_is_no_voter(page: Page) -> None:
    machines = panel(page, "Machines")
    expect(row(machines, "h1")).to_contain_text("leader")
    expect(row(machines, "h2")).to_contain_text("standby")
    follow(page, "h2")
    expect(fact(page, "Role")).to_have_text("standby")


def test_backups_and_the_copy_on_the_standby_show_their_age(book: Pair, page: Page, tmp_path: Path) -> None:
    book.upload(3)
    book.back_up()
    book.await_copies()
    follow(page, "guestbook")
    ages = [fact(page, name) for name in ("Newest safe backup", "Copy on the standby h2")]
    for age in ages:
        expect(age).to_have_text(re.compile(r"^\d+ (s|min) old$"))
    expect(row(panel(page, "Volumes"), "guestbook.photos")).to_contain_text(re.compile(r"h1guestbook-web\d+ \w+ ago"))
    assert_fits_a_phone(page, *ages)

    follow(page, "guestbook.photos")
    listed = row(panel(page, "Backups"), "files")
    backup = listed.locator(".mono").inner_text()
    book.argosy("volume", "fetch", "guestbook.photos", "0/2.jpg", str(tmp_path), "--snapshot", backup)
    assert (tmp_path / "2.jpg").stat().st_size == UPLOAD_BYTES
    assert_fits_a_phone(page, listed, page.get_by_text("The repository was read"))


def test_acme_certificates_arrive_or_say_why_not(book: Pair, page: Page) -> None:
    site = book.site
    with pebble(
        site.folder / "pebble", CURRENT, (site[1].address, 80), site.client.address, site.client.command
    ) as acme:
        book.argosy("ingress", "enable", "--acme", acme.directory, "--acme-authority", str(acme.authority))
        book.project.deploy(*(f"--route=web={host},port=8000" for host in ("secure.test", "blocked.test")))
        page.get_by_role("link", name="The certificate of blocked.test is missing").click()
        expect(row(page, "secure.test")).to_contain_text(re.compile(r"validacmesecure.testin \d+ daysin (89|90) days"))
        expect(row(page, "blocked.test")).to_contain_text(re.compile("forbidden by policy.*provisionalinternal"))
    assert_fits_a_phone(page, row(page, "blocked.test").locator(".problem"))
    follow(page, "Applications", "guestbook")
    expect(page.get_by_role("link", name="secure.test")).to_have_attribute("href", "https://secure.test/")
    expect(panel(page, "Certificates").locator(".badge")).to_have_text(["provisional", "valid"])


def test_a_container_that_a_release_has_stopped_is_no_problem(page: Page) -> None:
    """The web server has ``stop_signal: SIGKILL``."""
    follow(page, "guestbook", "Releases")
    expect(row(page, "secure.test")).to_contain_text("current")
    page.get_by_role("main").get_by_role("link", name="Events").click()
    expect(row(page, "Release 2 of guestbook is live")).to_be_visible()
    expect(row(page, "SIGKILL")).to_have_count(0)


def test_a_preview_and_its_application_lead_to_each_other(book: Pair, page: Page) -> None:
    route = f"web=*.previews.test,port=8000,tls=internal,allow={book.site.client.address}"
    book.argosy("app", "previews", "guestbook", "--route", route)
    book.project.deploy("--preview", "pr-7")
    follow(page, "guestbook")
    listed = row(panel(page, "Previews and clones"), "guestbook--pr-7")
    expect(listed).to_contain_text(re.compile("running2 / 2.*preview of guestbook, expires in"))
    address = listed.get_by_role("link", name="pr-7.previews.test")
    expect(address).to_have_attribute("href", "https://pr-7.previews.test/")
    assert_fits_a_phone(page, address)

    follow(page, "guestbook--pr-7")
    volumes = panel(page, "Volumes").locator("td.name")
    expect(volumes).to_have_text(["guestbook--pr-7.photos", "guestbook--pr-7.rows"])
    assert_fits_a_phone(page, page.get_by_text("Preview of guestbook, expires in"))
    page.get_by_role("navigation", name="Breadcrumb").get_by_role("link", name="guestbook").click()
    expect(listed).to_be_visible()
    book.argosy("app", "remove", "guestbook--pr-7")
    expect(listed).to_have_count(0)


def test_a_failed_rehearsal_says_why_on_a_phone_too(book: Pair, page: Page) -> None:
    override = book.project.folder / "compose.override.yaml"
    override.write_text(override.read_text().replace("  web:\n", "  web:\n    environment: [BROKEN=yes]\n"))
    follow(page, "guestbook")
    run = row(panel(page, "Rehearsals"), "deploy")
    book.project.run(1, "deploy", "--rehearse", "--test", "web", 'test -z "$BROKEN"')
    expect(run.locator(".badge.bad")).to_have_text("failed")
    assert_fits_a_phone(page, run.get_by_text(re.compile("test.*web|web.*test")))
    expect(page.locator(".about")).to_contain_text("Release 2")


def test_the_console_follows_a_partition_to_the_standby_and_back(book: Pair, page: Page) -> None:
    banner = page.get_by_role("alert")
    application = row(panel(page, "Applications"), "guestbook").first
    expect(application).to_contain_text("running")

    book.site.network.cut("h1")
    expect(banner).to_contain_text(LAST_KNOWN)
    outage = page.get_by_role("listitem").filter(has_text="The standby h2 cannot reach h1")
    expect(application).to_contain_text(re.compile(r"unknown.*\? / 2"))
    assert_fits_a_phone(page, banner, outage.get_by_text("argosy cluster takeover"))
    follow(page, "guestbook")
    expect(page.locator(".about")).to_contain_text("? of 2 units healthy")
    expect(row(panel(page, "Services"), "db")).to_contain_text("unknown? / 1last known: active")
    follow(page, "db")
    expect(fact(page, "State")).to_have_text("unknown")
    expect(banner).to_contain_text(LAST_KNOWN)

    book.site.network.heal("h1")
    expect(fact(page, "State")).to_contain_text("active (running) for")
    expect(banner).to_be_empty()
    page.get_by_role("link", name="Overview").first.click()
    expect(application).to_contain_text("running")
    expect(outage).to_have_count(0)
