"""Debian's Chromium, driven by Playwright.  It reaches nothing but loopback."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, ConsoleMessage, Page, Request, expect, sync_playwright

from .waiting import PATIENCE_S

_ONLY_LOOPBACK = "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"
#: Added to Playwright's own flags, which switch off background networking, updates, sync and reports.
_FLAGS = [
    "--no-proxy-server",
    "--no-pings",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-domain-reliability",
    "--disable-quic",
    "--disable-gpu",
]


@contextmanager
def chromium(hosts: Mapping[str, str] = {}) -> Iterator[Browser]:
    """A headless browser.  Playwright runs an event loop in this thread meanwhile, so ``asyncio.run`` cannot.

    ``hosts`` has the address of each further name that it may reach, in a network that the caller has made.
    """
    program = shutil.which("chromium")
    if program is None:
        pytest.skip("chromium is missing; as root: apt-get install chromium")
    expect.set_options(timeout=PATIENCE_S * 1000)
    with sync_playwright() as playwright:
        rules = [*(f"MAP {name} {address}" for name, address in hosts.items()), _ONLY_LOOPBACK]
        flags = [*_FLAGS, f"--host-resolver-rules={', '.join(rules)}"]
        browser = playwright.chromium.launch(executable_path=program, args=flags)
        try:
            yield browser
        finally:
            browser.close()


@dataclass
class Tab:
    """A page with a profile of its own; as a context manager, it closes that and fails if there were problems."""

    page: Page
    origin: str
    #: errors of scripts, violations of the content security policy, alerts, and requests to other sites
    problems: list[str] = field(default_factory=list)

    def __enter__(self) -> Tab:
        return self

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        if error is not None and not self.page.is_closed():
            error.add_note(f"{self.page.url} shows:\n{self.page.inner_text('body')[:4000]}\n{self.problems}")
        self.page.context.close()
        assert error is not None or not self.problems, self.problems

    def note_message(self, message: ConsoleMessage) -> None:
        is_answer = "the server responded with a status of" in message.text and "/ui/v1/" in message.location["url"]
        if message.type == "error" and not is_answer:  # the page handles refused calls
            self.problems.append(message.text)

    def note_request(self, request: Request) -> None:
        if not request.url.startswith(f"{self.origin}/"):
            self.problems.append(f"a request to another site: {request.url[:200]}")


def open_tab(browser: Browser, url: str, width: int = 1280, height: int = 800, dark: bool = False) -> Tab:
    """Open a URL in a new profile."""
    context = browser.new_context(viewport={"width": width, "height": height}, color_scheme="dark" if dark else "light")
    context.set_default_timeout(PATIENCE_S * 1000)
    parts = urlsplit(url)
    tab = Tab(context.new_page(), f"{parts.scheme}://{parts.netloc}")
    context.on("request", lambda request: tab.note_request(request))
    tab.page.on("console", lambda message: tab.note_message(message))
    tab.page.on("pageerror", lambda error: tab.problems.append(error.stack or error.message))
    tab.page.on("dialog", lambda dialog: (tab.problems.append(f"an alert: {dialog.message}"), dialog.dismiss()))
    tab.page.goto(url)
    return tab
