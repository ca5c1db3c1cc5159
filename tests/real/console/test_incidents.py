"""Three real incidents: in Chromium, the cause of each is at most three clicks from the console's first page."""

from __future__ import annotations

import re
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from ...browser import open_tab
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, port_offset, running
from ..disks import filled, small_disk
from ..units.test_service_settings import needs_groups
from .running import console

pytestmark = [pytest.mark.usefixtures("own_network")]
CLICKS_MAX = 3
HOUR_S = 3600
#: Sets the wall clock of every host an hour ahead, from the moment that the file ``later`` exists.
LATER = f"""import os, time
real, mark = time.time, os.path.join(os.path.dirname(__file__), "later")
time.time = lambda: real() + {HOUR_S} * os.path.exists(mark)
"""
#: Runs out of memory once, as soon as the file ``go`` exists.
WORKER = """import os, sys, time
if not os.path.exists(sys.argv[1] + "/eaten"):
    while not os.path.exists(sys.argv[1] + "/go"):
        time.sleep(0.1)
    open(sys.argv[1] + "/eaten", "w").close()
    print("loading all orders of 2014", flush=True)
    orders = b"x" * 300_000_000
print("ready", flush=True)
time.sleep(10_000)
"""


class Visit:
    """An operator who starts at the first page, and counts clicks."""

    def __init__(self, page: Page) -> None:
        self.main = page.get_by_role("main")
        self._clicks = 0

    def click(self, name: str, within: Locator | None = None) -> None:
        self._clicks += 1
        assert self._clicks <= CLICKS_MAX
        (within or self.main).get_by_role("link", name=re.compile(name, re.IGNORECASE)).first.click()

    def sees(self, text: str) -> None:
        expect(self.main.get_by_text(re.compile(text, re.IGNORECASE)).first).to_be_visible()

    def is_at(self, title: str) -> None:
        expect(self.main.get_by_role("heading", level=1)).to_have_text(title)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three machines; m3 keeps its data on a small file system."""
    with ExitStack() as stack:
        made = Cluster(tmp_path_factory.mktemp("cluster"), stack.enter_context(port_offset()))
        made.create()
        saved = (made.dir / "m3").rename(made.home / "m3")
        shutil.copytree(saved, stack.enter_context(small_disk(made.dir / "m3", "size=96m")), dirs_exist_ok=True)
        stack.callback(made.down)
        made.up()
        yield made


@pytest.fixture(scope="module")
def url(cluster: Cluster) -> Iterator[str]:
    with console(cluster) as found:
        yield found


def deploy_shop(cluster: Cluster, migration: str) -> int:
    folder = cluster.home / "shop"
    folder.mkdir(exist_ok=True)
    (folder / "migrate.service").write_text(f"[Service]\nType=oneshot\nExecStart=/bin/sh -c '{migration}'\n")
    (folder / "web.service").write_text(
        "[Unit]\nRequires=migrate.service\nAfter=migrate.service\n"
        f"[Service]\nExecStart=/bin/sleep 10000\n[X-Argosy]\n{STAYS}\nUpdate=monitor 1s\n"
    )
    return cluster.argosy("app", "deploy", str(folder)).returncode


def test_a_release_whose_migration_fails(cluster: Cluster, url: str, browser: Browser) -> None:
    assert deploy_shop(cluster, "echo the schema is current") == 0
    assert deploy_shop(cluster, "echo column email of orders contains null values >&2; exit 3") == 1
    with open_tab(browser, url) as tab:
        visit = Visit(tab.page)
        visit.sees("shop-migrate.*3")
        visit.click("release 2 of shop has failed")
        visit.is_at("shop")
        visit.sees("column email of orders contains null values")
        visit.sees("release 1 is live")
        cluster.ask("app.update", name="shop")
        visit.sees("No backup has been verified")
        visit.sees("there is no image to update")


def test_a_full_disk(cluster: Cluster, url: str, browser: Browser) -> None:
    disk = cluster.dir / "m3"
    with open_tab(browser, url) as tab:
        visit = Visit(tab.page)
        with filled(disk):
            visit.click("a disk of m3 is full")
            visit.is_at("m3")
            expect(visit.main.get_by_role("listitem").filter(has_text="a disk of m3 is full")).to_contain_text(
                str(disk)
            )
            expect(visit.main.get_by_role("row").filter(has_text=str(disk)).first).to_contain_text(re.compile("100 ?%"))
        expect(visit.main.get_by_text("a disk of m3 is full")).to_have_count(0)


@needs_groups
def test_a_unit_that_was_killed_for_memory_an_hour_ago(
    tmp_path: Path, browser: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The kernel kills it, and it runs again; then the clocks of the host and the browser advance by an hour."""
    (tmp_path / "sitecustomize.py").write_text(LATER)
    (tmp_path / "worker.py").write_text(WORKER)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with running(tmp_path, 1) as cluster, console(cluster) as url:
        cluster.submit(
            "worker",
            f"[Service]\nExecStart={sys.executable} -IS {tmp_path}/worker.py {tmp_path}\nRestart=always\n"
            f"MemoryMax=64M\n[X-Argosy]\n{STAYS}\n",
        )
        cluster.start("worker")
        wait_until("its figures", lambda: any(cluster.ask("figures.series", unit="worker")["series"]["memory_bytes"]))
        (tmp_path / "go").touch()
        wait_until("its restart", lambda: "ready" in cluster.log("worker") and cluster.row("worker")["restarts"] == 1)
        wait_until("the event", lambda: cluster.ask("events", unit="worker", trouble=True)["rows"])
        (tmp_path / "later").touch()

        with open_tab(browser, url) as tab:
            tab.page.clock.set_system_time(time.time() + HOUR_S)
            tab.page.reload()
            visit = Visit(tab.page)
            row = visit.main.get_by_role("row").filter(has_text="killed for memory")
            expect(row).to_contain_text(re.compile(r"(1 h|6\d min).* ago"))
            visit.click("worker", row)
            visit.is_at("worker")
            visit.sees("killed for memory")
            expect(visit.main.get_by_role("img", name=re.compile("^Memory")).locator("svg").first).to_be_visible()
            visit.sees("1 restart")
            visit.click("^Logs$")
            visit.sees("loading all orders of 2014")
