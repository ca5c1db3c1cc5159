"""The sections of the recovery guide that need no replicated storage.  Each test continues where the last has ended."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.rebuild.records import CONFIRMATION

from ...waiting import wait_until
from ..network.site import missing
from .guestbook import NEVER, Guestbook, servers

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module")
def book(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guestbook]:
    safe = tmp_path_factory.mktemp("safe")
    with servers(safe / "site", 3) as site:
        book = Guestbook(site, safe)
        book.install(is_replicated=False, home=1)
        yield book


def test_the_first_snapshot(book: Guestbook) -> None:
    book.argosy(*book.command_in_guide("The first snapshot", "cluster snapshot save"))
    (book.safe / "recovery.key").write_text(book.site.ok(*book.command_in_guide("The first snapshot", "secret")))
    assert b"made-up" not in (book.safe / "store.snap").read_bytes()
    book.check()


def test_a_damaged_host(book: Guestbook) -> None:
    site = book.site
    site.stop_host(1)
    for file in (site.folder / "h1/raft").iterdir():
        file.write_bytes(b"damaged")
    site.start(1, "--resync")
    wait_until("its vote", lambda: site.voters() == 3 and len(site.ready()) == 3)
    book.check()


def holder(book: Guestbook) -> str:
    """Return the machine that has last taken the floating address."""
    return (book.safe / "holder").read_text().strip()


def test_a_lost_quorum(book: Guestbook) -> None:
    site = book.site
    book.argosy(
        "ingress",
        "enable",
        "--floating-provider=command",
        "--floating-address=203.0.113.10",
        f"--floating-command=echo $ARGOSY_MACHINE_NAME >{book.safe}/holder",
    )
    wait_until("a holder", lambda: holder(book))
    book.check()
    containers = site[1].ok("docker", "ps", "-q"), book.web_container()
    (earlier,) = book.backups()
    site.lose(2, 3)
    site.stop_host(1)
    (book.safe / "holder").write_text("h2")

    assert CONFIRMATION in book.recover()
    site.start(1)
    book.check()
    assert earlier in book.backups()
    wait_until("the advice", lambda: "argosy ingress confirm" in site.argosy("doctor").stdout)
    assert holder(book) == "h2"

    site.power_on(2)
    wait_until("the alert", lambda: "h1 has heard from a machine that was given up as lost" in book.problems())
    site.stop_host(1)
    confirmation = book.command_in_guide("A lost quorum", "cluster recover")
    assert "still answer: h2" in book.on_first_machine(*confirmation, status=1)
    site.lose(2)
    book.on_first_machine(*confirmation)
    site.start(1)
    wait_until("the floating address", lambda: holder(book) == "h1")
    site.power_on(2, "--join", site.address(1), "--token", site.token("--role", "agent"))
    wait_until("the machine", lambda: sorted(site.ready()) == ["h1", "h2"])
    wait_until("its copy of the lineage", (site.folder / "h2/lineage.json").exists)
    book.check()
    assert earlier not in book.backups()
    assert (site[1].ok("docker", "ps", "-q"), book.web_container()) == containers


def test_everything_is_lost_and_the_secrets_come_later(book: Guestbook, tmp_path: Path) -> None:
    """The restored cluster then loses its quorum, and is rebuilt from a backup that it made before that."""
    book.site.lose(1, 2)
    with servers(tmp_path / "restored", 3) as site:
        book.site = site
        site.prepare(1)
        restore = book.command_in_guide("Everything is lost", "cluster snapshot restore")
        key = str(book.safe / "recovery.key")
        output = book.on_first_machine(*(word for word in restore if word not in ("--recovery-key", key)))
        assert "secret restic-password: its key is missing" in output
        site.start(1)
        wait_until("the founder", lambda: site.ready() == ["h1"])
        book.argosy("secret", "recover", key)
        book.argosy("app", "restore", "guestbook")
        book.check()

        for number in (2, 3):
            site.join(number)
        wait_until("three voters", lambda: site.voters() == 3)
        site.lose(2, 3)
        site.stop_host(1)
        book.recover(CONFIRMATION)
        site.start(1)
        wait_until("the survivor", lambda: site.ready() == ["h1"])
        book.argosy("cluster", "backup", book.repository, "--every", NEVER)
    with servers(tmp_path / "rebuilt", 1) as site:
        book.site = site
        site.prepare(1)
        site.found(1)
        credentials = (f"--recovery-key={key}", f"--password-file={book.safe}/password")
        book.argosy("cluster", "rebuild", book.repository, *credentials, CONFIRMATION)
        book.check()
