"""Two servers replace each other in turn, and the lost one returns.  Each test continues where the last has ended."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..apps.project import RELEASE_S
from ..cluster import argosy_command
from ..network.site import missing
from .guestbook import Guestbook, servers
from .takeover import install_on_pair

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module")
def book(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guestbook]:
    safe = tmp_path_factory.mktemp("safe")
    with servers(safe / "site", 2) as site:
        site.may_exit.update(("h1", "h2"))
        yield install_on_pair(site, safe)


def recover(book: Guestbook, number: int) -> None:
    site = book.site
    site.asked = number
    site.stop_host(number)
    words = ("cluster", "recover", f"--data-dir={site.folder}/h{number}", f"--confirm=h{number}")
    done = site[number].run(argosy_command(), *words, "--old-machines-are-off", seconds=RELEASE_S)
    assert done.returncode == 0, done.stderr
    site.start(number)
    wait_until("the host", lambda: site.ready() == [f"h{number}"])


def invitation(book: Guestbook) -> tuple[str, ...]:
    return "--join", book.site.address(book.site.asked), "--token", book.site.token()


def await_standby(book: Guestbook, number: int) -> None:
    site = book.site
    wait_until("the standby", lambda: site.running[number].poll() or len(site.ready()) == 2, RELEASE_S)
    assert site.running[number].poll() is None, site.host_logs()
    assert site.json("cluster", "voters")["standby"] == [f"h{number}"]
    for name in ("ca.key", "keyring"):
        wait_until(name, (site.folder / f"h{number}/identity/{name}").exists)


def old_copies(book: Guestbook, machine: str) -> list[dict[str, Any]]:
    return [row for row in book.site.json("volume", "list") if (row["machine"], row["state"]) == (machine, "old")]


def test_a_bad_token_changes_nothing(book: Guestbook) -> None:
    site = book.site
    book.argosy("app", "restore", "guestbook")  # It keeps the data that it replaces.
    saved = set(book.acknowledged)
    wait_until("the authority's key", (site.folder / "h2/identity/ca.key").exists)
    site.network.cut(site[1].name)
    recover(book, 2)
    book.argosy("app", "restore", "guestbook")
    book.acknowledged = saved
    book.check()
    site.stop_host(1)  # Its containers and its ingress keep running.
    site.network.heal(site[1].name)
    before = (site.folder / "h1/host.json").read_text(), book.web_container(), site[1].ok("docker", "volume", "ls")
    *options, token = invitation(book)
    site.start(1, *options, "0" + token)
    assert site.running[1].wait(PATIENCE_S) == 1
    assert "--token: unknown" in (site.folder / "h1.log").read_text().splitlines()[-1]
    after = (site.folder / "h1/host.json").read_text(), book.web_container(), site[1].ok("docker", "volume", "ls")
    assert before == after and book.web_container()


def test_the_first_server_returns_although_it_is_killed(book: Guestbook) -> None:
    site = book.site
    former = json.loads((site.folder / "h1/host.json").read_text())["machine"]
    site.start(1, *invitation(book))
    wait_until("the admission", lambda: "admitted: stopping" in (site.folder / "h1.log").read_text(), look_s=0.05)
    site.kill(1)
    site.start(1)
    await_standby(book, 1)
    assert not site[1].ok("docker", "ps", "-aq", "--filter", f"label=argosy.machine={former}").strip()
    assert former not in site[1].ok("sh", "-c", "cat /proc/[0-9]*/cmdline 2>/dev/null; true")
    assert list((site.folder / "h1").glob("replaced-*/raft"))
    site.asked = 1
    assert not book.lost()  # through the new ingress
    site.asked = 2
    book.check()


def test_its_old_data_is_named_and_safe(book: Guestbook) -> None:
    site = book.site
    names = [row["volume"] for row in old_copies(book, "h1")]
    site[1].ok("docker", "volume", "prune", "--force")
    assert sorted(site[1].ok("docker", "volume", "ls", "-q").split()) == sorted(names)
    folders = site[1].ok("docker", "volume", "inspect", "--format={{.Mountpoint}}", *names).split()
    databases = site[1].ok("find", *folders, "-maxdepth", "1", "-name", "PG_VERSION").split()
    assert len(databases) == 2, names  # the last state, and that from before the restore
    report = site.argosy("doctor").stdout
    assert "h1 keeps data from before it rejoined" in report and "late-writes/h1" in report, report


def test_it_takes_over_in_turn_and_the_second_server_returns(book: Guestbook) -> None:
    site = book.site
    kept = old_copies(book, "h1")
    site.lose(2)
    recover(book, 1)
    book.argosy("app", "restore", "guestbook")
    book.check()
    site.power_on(2, *invitation(book))
    await_standby(book, 2)
    assert old_copies(book, "h1") == kept and old_copies(book, "h2")
    book.check()


def test_an_application_that_was_not_restored_continues_with_its_data(book: Guestbook) -> None:
    site = book.site
    kept = old_copies(book, "h1")
    book.write()
    site.inside("guestbook-db", "sync", "-f", "/var/lib/postgresql/data").check_returncode()
    site.lose(1)
    recover(book, 2)
    site.power_on(1, *invitation(book))
    await_standby(book, 1)
    book.check()
    assert old_copies(book, "h1") == kept


def test_an_old_copy_can_be_exported_and_deleted(book: Guestbook) -> None:
    site = book.site
    name = old_copies(book, "h1")[0]["volume"]
    book.argosy("volume", "backup", name, book.repository)
    assert site.json("volume", "backups", name, book.repository)
    refusal = book.argosy("volume", "forget", "--delete", name, status=1)
    book.argosy(*refusal.partition("'argosy ")[2].partition("'")[0].split())
    book.argosy("volume", "forget", "--delete", name)
    assert name not in site[1].ok("docker", "volume", "ls") + book.argosy("volume", "list")
    in_use = next(row["volume"] for row in site.json("volume", "list") if row["units"])
    assert site.argosy("volume", "forget", "--delete", in_use).returncode
