"""What the second server reports during a partition and after its takeover.  Each test continues the last."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from argosy.cli.demo.lab.network import in_network

from ...outside.recipients import Webhook, webhook
from ...waiting import PATIENCE_S, wait_until
from ..apps.project import RELEASE_S
from ..cluster import argosy_command
from ..network.site import missing
from .guestbook import Guestbook, servers
from .takeover import final_status, install_on_pair

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]

ALARM = "Argosy: h2 cannot reach h1"
OVER = "Argosy: resolved: h2 cannot reach h1"
LATE = "h1 kept running after it was replaced"


@pytest.fixture(scope="module")
def book(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guestbook]:
    safe = tmp_path_factory.mktemp("safe")
    with servers(safe / "site", 2) as site:
        yield install_on_pair(site, safe)


@pytest.fixture(scope="module")
def hook(book: Guestbook) -> Iterator[Webhook]:
    """It listens on the loopback interface of h2, so that only h2 reaches it."""
    with ExitStack() as stack:
        with in_network(book.site[2].process):
            listening = stack.enter_context(webhook())
        book.argosy("notify", "add", listening.url)
        yield listening


def restart_second(book: Guestbook) -> None:
    book.site.stop_host(2)
    book.site.start(2)


def accept(book: Guestbook) -> None:
    book.argosy(*wait_until("the finding", lambda: book.problems().get(LATE))["fix"].split()[1:])
    assert LATE not in book.problems()


def boot_first(book: Guestbook) -> None:
    book.site.start(1)
    assert book.site.running[1].wait(4 * PATIENCE_S) == final_status()


def test_the_standby_raises_the_alarm_once_and_its_takeover_ends_it(book: Guestbook, hook: Webhook) -> None:
    site = book.site
    site.asked = 2
    wait_until("the target on h2", lambda: site.json("notify", "list"))
    site.network.cut(site[1].name)
    wait_until("the alarm", lambda: ALARM in hook.titles, 60 + PATIENCE_S)
    assert "argosy cluster takeover" in hook.posts[-1].json["message"]
    wait_until("the note of its delivery", lambda: "targets" not in (site.folder / "h2/alarm.json").read_text())
    site.stop_host(2)
    options = f"--data-dir={site.folder}/h2", "--confirm=h2", "--old-machines-are-off"
    site[2].run(argosy_command(), "cluster", "recover", *options, seconds=RELEASE_S).check_returncode()
    site.start(2)
    wait_until("the end of the alarm", lambda: OVER in hook.titles)
    assert "h2 has taken over" in hook.posts[hook.titles.index(OVER)].json["message"]
    assert hook.titles.count(ALARM) == 1


def test_a_backup_of_the_first_server_is_reported(book: Guestbook, hook: Webhook) -> None:
    site = book.site
    assert LATE not in book.problems()
    context = f"--context={site.folder}/h1/context.toml"
    book.on_first_machine(context, f"--endpoint={site.address(1)}", "app", "backup", "guestbook")
    finding = wait_until("the finding", lambda: book.problems().get(LATE), 60 + PATIENCE_S)
    assert "made a backup" in finding["reason"] and "guestbook." in finding["reason"], finding
    wait_until("the alert", lambda: any(LATE in post.json["message"] for post in hook.posts), 2 * PATIENCE_S)
    accept(book)


def test_its_return_is_reported_until_that_is_accepted(book: Guestbook) -> None:
    site = book.site
    site.may_exit.add("h1")
    site.network.heal(site[1].name)
    assert site.running[1].wait(4 * PATIENCE_S) == final_status()
    wait_until("the finding", lambda: LATE in book.problems())
    restart_second(book)
    accept(book)


def test_a_boot_that_starts_nothing_is_not_reported(book: Guestbook) -> None:
    boot_first(book)
    boot_first(book)  # The first boot has left nothing that would count as a run.
    assert not [summary for summary in book.problems() if summary == LATE or "given up as lost" in summary]


def test_units_that_ran_without_their_host_are_reported(book: Guestbook) -> None:
    site = book.site
    site.network.cut(site[1].name)
    note = site.folder / "h1/standbys.json"
    note.write_text(json.dumps(json.loads(note.read_text()) | {"successor": ""}))
    site.start(1)
    wait_until("its application", book.web_container, RELEASE_S)
    site.stop_host(1)
    book.argosy("doctor", "--accept", "late-writes")
    site.network.heal(site[1].name)
    boot_first(book)
    wait_until("the finding", lambda: LATE in book.problems())
