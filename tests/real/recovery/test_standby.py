"""The first of two servers steps aside after a recovery.  Each test continues where the last has ended."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from transport.context import Context

from ...waiting import PATIENCE_S, wait_until
from ..apps.project import RELEASE_S
from ..cluster import argosy_command
from ..network.site import missing
from .guestbook import Guestbook, servers
from .takeover import BACKUP_AGE, by_hand, final_status, install_on_pair

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]

TAKEN_OVER = "h2 has taken over, so this host has stopped its units"


@pytest.fixture(scope="module")
def book(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guestbook]:
    safe = tmp_path_factory.mktemp("safe")
    with servers(safe / "site", 3) as site:
        yield install_on_pair(site, safe)


def await_exit(book: Guestbook) -> None:
    """The first server must end by itself, say why, and leave no container running."""
    site = book.site
    assert site.running[1].wait(4 * PATIENCE_S) == final_status()
    assert TAKEN_OVER in (site.folder / "h1.log").read_text().splitlines()[-1]
    assert not site[1].ok("docker", "ps", "-q", "--filter", "label=argosy.unit").strip()


def test_the_second_server_is_ready_to_take_over(book: Guestbook) -> None:
    site = book.site
    assert site.json("cluster", "voters")["standby"] == ["h2"]
    wait_until("the authority's key", (site.folder / "h2/identity/ca.key").exists)
    wait_until("the first server's note", (site.folder / "h1/standbys.json").exists)
    granted = book.safe / "granted.toml"
    book.argosy("access", "grant", "sam", "--role", "reader", "--out", str(granted))
    assert site.address(2) in Context.load(granted).endpoints


def test_it_refuses_to_take_over_while_the_first_answers(book: Guestbook) -> None:
    site = book.site
    site.stop_host(2)
    done = site[2].run(argosy_command(), "cluster", "recover", f"--data-dir={site.folder}/h2", "--confirm=h2")
    assert done.returncode == 1 and "h1 can be reached" in done.stderr
    book.argosy("secret", "set", "written-alone", "--file", str(book.safe / "password"))
    site.start(2)
    site.asked = 2
    wait_until("the standby", lambda: "written-alone" in site.argosy("secret", "list").stdout)
    site.asked = 1


def test_a_takeover_by_hand_loses_only_what_came_after_the_backup(book: Guestbook) -> None:
    site = book.site
    saved = set(book.acknowledged)
    book.write()
    site.network.cut(site[1].name)  # It keeps running, which the next test needs.
    output = by_hand(book)
    assert BACKUP_AGE.search(output), output
    assert book.lost() == book.acknowledged - saved
    book.acknowledged = saved
    book.check()


def test_a_first_server_that_returns_steps_aside(book: Guestbook) -> None:
    site = book.site
    site.may_exit.add("h1")
    assert book.web_container()
    site.network.heal(site[1].name)
    await_exit(book)
    wait_until("the alert", lambda: "h2 has heard from a machine that was given up as lost" in book.problems())
    book.check()


def test_it_stays_aside_while_the_second_does_not_answer(book: Guestbook) -> None:
    site = book.site
    site.network.cut(site[1].name)
    site.start(1)
    await_exit(book)


def test_it_starts_without_an_answer_but_asks_first(book: Guestbook) -> None:
    site = book.site
    note = site.folder / "h1/standbys.json"
    note.write_text(json.dumps(json.loads(note.read_text()) | {"successor": ""}))
    site.start(1)
    wait_until("its application", book.web_container, RELEASE_S)
    site.stop_host(1)
    site.network.heal(site[1].name)
    starts = (site.folder / "h1.log").read_text().count("host h1 is up")
    site.start(1)
    await_exit(book)
    assert (site.folder / "h1.log").read_text().count("host h1 is up") == starts


def test_the_second_server_admits_a_machine(book: Guestbook) -> None:
    site = book.site
    site.start(3, "--join", site.address(2), "--token", site.token())
    wait_until("the new standby", lambda: sorted(site.ready()) == ["h2", "h3"])
