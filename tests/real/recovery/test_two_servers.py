"""The guide for two servers, which replace each other in turn.  Each test continues where the last has ended."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from argosy.cli.session import UNREACHABLE

from ...waiting import wait_until
from ..apps.project import RELEASE_S
from ..network.site import missing
from .pair import S3_PORT, UPLOAD_BYTES, Pair, pair, takeover_in_guide

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(bool(missing()), reason=missing())]


class Saved(NamedTuple):
    entries: set[int]
    uploads: str


@pytest.fixture(scope="module")
def book(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with pair(tmp_path_factory.mktemp("safe")) as book:
        book.add_standby()
        yield book


def save(book: Pair) -> Saved:
    """Make a backup with new data, and then write what a takeover will lose."""
    book.upload(20)
    book.write()
    saved = Saved(set(book.acknowledged), book.uploads())
    book.back_up()
    book.upload(1)
    book.write()
    return saved


def assert_serves(book: Pair, saved: Saved) -> None:
    """The site answers the very first request, with all data of the backup."""
    assert book.entries() == saved.entries
    assert book.uploads() == saved.uploads
    book.acknowledged = set(saved.entries)


def bring_back(book: Pair) -> None:
    book.site.power_on_without_host(book.standby)
    book.add_standby()


def late_writes(book: Pair) -> list[str]:
    report = json.loads(book.site.argosy("doctor", "--json").stdout)
    return [problem["id"] for problem in report["problems"] if problem["id"].startswith("late-writes/")]


def test_nothing_changes_while_the_first_server_answers(book: Pair) -> None:
    assert "h1" in book.argosy(*takeover_in_guide(), status=1)
    assert book.site.json("cluster", "voters")["standby"] == ["h2"]


@pytest.mark.parametrize("first", [1, 2])
def test_a_server_is_switched_off_replaced_and_brought_back(book: Pair, first: int) -> None:
    site = book.site
    saved = save(book)
    book.await_copies()
    site.lose(first)
    asking = ("--endpoint", site.address(book.standby), "app", "status", "guestbook")
    wait_until("the standby's doubt", lambda: site.argosy(*asking).returncode == UNREACHABLE)
    assert "last known" in book.argosy("app", "status", "guestbook", status=UNREACHABLE)
    assert "argosy cluster takeover" in book.argosy("doctor", status=1)

    output = book.take_over()
    assert_serves(book, saved)
    assert output.count("Its copy is of") == 2
    bring_back(book)
    old = [row for row in site.json("volume", "list") if (row["machine"], row["state"]) == (f"h{first}", "old")]
    assert len(old) == 2
    assert not late_writes(book)


def test_what_a_server_does_behind_a_partition_is_reported(book: Pair) -> None:
    site = book.site
    saved = save(book)
    book.await_copies()
    first = site[site.asked]
    for chain, side in (("INPUT", "-s"), ("OUTPUT", "-d")):
        first.ok("iptables", "-I", chain, side, site[book.standby].address, "-j", "DROP")
    assert "this computer" in book.argosy(*takeover_in_guide(), status=1)
    first.ok("iptables", "-I", "INPUT", "-s", site.client.address, "-p", "tcp", "--dport", "7001", "-j", "DROP")

    book.take_over()
    assert_serves(book, saved)
    second = site.asked
    site.asked = book.standby  # Visitors and the repository still reach it.
    book.write()
    site.asked = second
    book.acknowledged = set(saved.entries)
    site.network.heal(first.name)
    site.running[book.standby].wait(RELEASE_S)
    book.add_standby()
    (finding,) = wait_until("the finding", lambda: late_writes(book))
    book.argosy("doctor", "--accept", finding)
    assert not late_writes(book)
    assert_serves(book, saved)


def copied_uploads(book: Pair) -> list[Path]:
    entry = json.loads((book.site.folder / f"h{book.standby}/warm-copies/index.json").read_text())["guestbook.photos"]
    return sorted(Path(entry["folder"], entry["version"]).rglob("*.jpg"))


def test_a_damaged_copy_gives_no_wrong_data(book: Pair) -> None:
    saved = save(book)
    book.await_copies()
    changed, deleted, shortened, *_ = copied_uploads(book)
    before = changed.stat()
    changed.write_bytes(bytes(UPLOAD_BYTES))
    os.utime(changed, ns=(before.st_atime_ns, before.st_mtime_ns))
    deleted.rename(deleted.with_name("stray.jpg"))
    os.truncate(shortened, 10)
    book.site.lose(book.site.asked)
    book.take_over()
    assert_serves(book, saved)
    bring_back(book)


def test_the_copies_serve_if_the_repository_is_gone_too(book: Pair) -> None:
    site = book.site
    saved = save(book)
    book.await_copies()
    refusal = ("INPUT", "-p", "tcp", "--dport", str(S3_PORT), "-j", "REJECT", "--reject-with", "tcp-reset")
    site.client.ok("iptables", "-I", *refusal)
    site.lose(site.asked)
    assert "--use-copies" in book.argosy(*takeover_in_guide(), status=2)
    book.take_over("--use-copies")
    assert_serves(book, saved)
    site.client.ok("iptables", "-D", *refusal)
    bring_back(book)


def test_a_takeover_is_killed_at_each_step(book: Pair) -> None:
    site = book.site
    saved = save(book)
    book.await_copies()
    site.lose(site.asked)
    site.asked = book.standby
    folder = site.folder / f"h{site.asked}"
    log = site.folder / f"h{site.asked}.log"
    earlier = log.stat().st_size
    cluster = json.loads((folder / "host.json").read_text())["cluster"]
    steps = {
        "the order": (folder / "takeover.json").exists,
        "the recovery": lambda: json.loads((folder / "host.json").read_text())["cluster"] != cluster,
        "a restore": lambda: b": copying" in log.read_bytes()[earlier:],
        "a switch": lambda: b": putting the data in place" in log.read_bytes()[earlier:],
        "a start": lambda: site[site.asked].ok("docker", "ps", "-q", "--filter=label=argosy.unit").strip(),
    }
    for step, has_come in steps.items():
        with book.start(*takeover_in_guide()) as command:
            try:
                wait_until(step, has_come, RELEASE_S, 0.01)
                site.kill(site.asked)
            finally:
                command.kill()
        site.start(site.asked)
        wait_until("the host", lambda: site.argosy("cluster", "status").returncode != UNREACHABLE)
    book.argosy(*takeover_in_guide())
    assert_serves(book, saved)


def test_a_full_standby_hinders_nothing_and_takes_over_once_it_has_room(tmp_path: Path) -> None:
    with pair(tmp_path) as book:
        site = book.site
        disk = str(site[2].disk / "docker")
        site.cut_power(2)
        site.network.add("h2")
        site[2].power_on()
        site[2].ok("mount", "-t", "tmpfs", "-o", "size=4G", "tmpfs", disk)
        site._start_engine(2)
        site.prepare(2)
        site[2].ok("fallocate", "--length=16M", f"{disk}/rest")
        site[2].ok("sh", "-c", f"fallocate --length=$(df -B1 --output=avail {disk} | tail -1) {disk}/ballast")
        site[2].ok("rm", f"{disk}/rest")
        book.add_standby()
        saved = save(book)
        wait_until("the reason", lambda: "are free" in book.copy().get("reason", ""), RELEASE_S, 1.0)
        assert book.copy()["age"] is None
        site.lose(1)
        output = book.take_over(status=1)
        assert "guestbook: stays stopped" in output and "guestbook.rows" in output
        assert not site[2].ok("docker", "ps", "-q", "--filter=label=argosy.unit").strip()

        site[2].ok("rm", f"{disk}/ballast")
        site.prepare(2)  # The images may have given way, and there is no registry.
        book.argosy(*takeover_in_guide())
        assert_serves(book, saved)
