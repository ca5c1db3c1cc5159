"""Takes a picture of each view of a console."""

from __future__ import annotations

import subprocess
from pathlib import Path

from playwright.sync_api import Browser, Page

from ..browser import open_tab
from ..waiting import wait_until

IMAGES = Path(__file__).parents[2] / "docs" / "images"
#: The views that the manual shows: whether each is dark, and its height.
_OF_MANUAL = {"overview": (False, 490), "unit": (True, 900)}
WIDE, NARROW = 1360, 390
#: The address of each view.
VIEWS = {
    "overview": "",
    "applications": "apps",
    "application": "apps/shop?since=15m",
    "releases": "apps/shop?tab=releases",
    "logs": "apps/shop?tab=logs",
    "units": "units",
    "unit": "units/shop-worker.service?since=15m",
    "template": "units/shop-web@.service?since=15m",
    "placement": "units/shop-worker.service?tab=placement",
    "file": "units/shop-web@1.service?tab=file",
    "machines": "machines",
    "machine": "machines/m3?since=15m",
    "routes": "routes",
    "certificates": "routes?tab=certificates",
    "volumes": "volumes",
    "volume": "volumes/%2Fvar%2Flib%2Fshop-db",
    "events": "events",
    "keys": "keys?prefix=/config/",
    "key": "keys/%2Fconfig%2Fshop%2Ffeatures",
    "audit": "audit",
}
_IS_DRAWN = """() => document.querySelector('h1') && !document.querySelector('.loading, .stale')
    && [...document.querySelectorAll('.plot')].every((plot) => plot.querySelector('.trace'))"""


def show(page: Page, view: str) -> None:
    """Go to a view, and wait until all of it is drawn."""
    page.evaluate("view => { location.hash = '#/' + view }", view)
    page.wait_for_timeout(700)  # some requests depend on the answers to others
    wait_until(f"the view {view}", lambda: page.evaluate(_IS_DRAWN))


def take_for_manual(browser: Browser, url: str, name: str) -> None:
    """Write the picture of a view into ``docs/images``."""
    is_dark, height = _OF_MANUAL[name]
    path = IMAGES / f"console-{name}.png"
    with open_tab(browser, url, width=1200, height=height, dark=is_dark) as tab:
        show(tab.page, VIEWS[name])
        tab.page.screenshot(path=path)
    subprocess.run(["pngquant", "--force", "--strip", "--nofs", "--ext", ".png", "128", path], check=True)


def take_all(browser: Browser, url: str, folder: Path) -> None:
    """Every view and a dialog: wide and narrow, light and dark."""
    for width, size in ((WIDE, "wide"), (NARROW, "narrow")):
        with open_tab(browser, url, width=width) as tab:
            page = tab.page
            for name, view in VIEWS.items():
                show(page, view)
                _take(page, folder / f"{name}-{size}")
            show(page, VIEWS["template"])
            page.get_by_role("button", name="Scale").click()
            page.wait_for_selector("dialog[open]")
            _take(page, folder / f"dialog-{size}", is_whole=False)


def _take(page: Page, stem: Path, is_whole: bool = True) -> None:
    for scheme in ("dark", "light"):
        page.emulate_media(color_scheme=scheme)
        page.screenshot(path=f"{stem}-{scheme}.png", full_page=is_whole)
