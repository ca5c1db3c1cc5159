"""Two of three machines are lost for good, and the last one continues with its copy of the replicated volumes."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy_core.rules.rebuild.records import CONFIRMATION

from ...outside.recipients import Webhook, webhook
from ...waiting import wait_until
from ..apps.project import RELEASE_S
from ..storage.site import await_storage, ceph, ceph_config, missing
from .guestbook import Guestbook, Servers, servers

pytestmark = [pytest.mark.timeout(3600), pytest.mark.skipif(bool(missing()), reason=missing())]
ONE_COPY = "the replicated volumes have only one copy"


def write_minimums(site: Servers) -> set[int]:
    return {pool["min_size"] for pool in ceph(site, 1, "osd", "dump")["pools"]}


def await_alert(hook: Webhook, text: str) -> None:
    wait_until(f"the alert '{text}'", lambda: any(text in post.body.decode() for post in hook.posts), RELEASE_S)


def upload(site: Servers) -> None:
    site.inside("guestbook-files", "sh", "-c", "echo kept >/uploads/file && sync /uploads/file").check_returncode()


def await_upload(site: Servers) -> None:
    wait_until("the upload", lambda: site.inside("guestbook-files", "cat", "/uploads/file").stdout == "kept\n")


def add_machines(book: Guestbook) -> None:
    """Joining is all that it takes."""
    site = book.site
    site.prepare(4, 5)
    for number in (4, 5):
        site.join(number)
    wait_until("three copies", lambda: "storage: healthy" in site.argosy("storage", "status").stdout, RELEASE_S, 3)
    assert sorted(row["machine"] for row in await_storage(site)["machines"]) == ["h1", "h4", "h5"]
    assert write_minimums(site) == {2}
    assert ONE_COPY not in book.problems()
    wait_until("three voters", lambda: site.voters() == 3)


def test_no_acknowledged_write_is_lost_and_new_machines_survive_the_next_power_cut(tmp_path: Path) -> None:
    with servers(tmp_path / "site", 5) as site:
        book = Guestbook(site, tmp_path)
        book.install(is_replicated=True, home=2)
        upload(site)
        web = book.web_container()
        (old_backup,) = book.backups()
        with book.under_writes():
            site.lose(2, 3)

        site.stop_host(1)
        output = book.on_first_machine(*book.command_in_guide("The last copy of the volumes", "cluster recover"))
        print(output)
        assert "last contact of h1" in output and old_backup[:8] in output and "NEWER" not in output
        site.start(1)
        book.check()
        await_upload(site)
        assert book.web_container() == web
        assert old_backup not in book.backups()
        assert "only one copy" in await_storage(site, "degraded")["reason"]
        print(site.argosy("doctor").stdout, site.argosy("storage", "status").stdout)
        assert "--storage USER@HOST1 USER@HOST2" in book.problems()[ONE_COPY]["fix"]

        add_machines(book)
        site.asked = 4
        with book.under_writes():
            site.lose(1)
        book.write()
        await_upload(site)
        book.check()


def lose_the_others_after_a_partition(book: Guestbook) -> str:
    """Return the backup that they have made without h1."""
    site = book.site
    for hook, match in (("prerouting", "iifname"), ("postrouting", "oifname")):
        chain = f"chain {hook} {{ type filter hook {hook} priority -500; {match} eth0 drop; }}"
        site[1].ok("nft", f"table ip partition {{ {chain}; }}")
    site.asked = 2
    wait_until("the loss of h1", lambda: sorted(site.ready()) == ["h2", "h3"])
    book.check()
    (newer,) = book.backups()
    site.lose(2, 3)
    site.stop_host(1)
    site[1].ok("nft", "delete table ip partition")
    site.asked = 1
    return newer


def test_a_survivor_that_was_cut_off_first_says_so_and_keeps_the_old_machines_out(tmp_path: Path) -> None:
    with servers(tmp_path / "site", 5) as site, ExitStack() as stack:
        book = Guestbook(site, tmp_path)
        book.install(is_replicated=True, home=1)
        upload(site)
        with site.as_operator():
            hook = stack.enter_context(webhook(host=site.client.address))
        book.argosy("notify", "add", hook.url, "--name", "ops")
        known = set(book.acknowledged)
        newer = lose_the_others_after_a_partition(book)
        missed = book.acknowledged - known

        assert "the replicated volumes will stay unavailable" in book.recover()
        site.start(1)
        advice = wait_until("the choices", lambda: book.problems().get("the replicated volumes stay unavailable"))
        assert "--last-copy" in advice["fix"] and "cluster rebuild" in advice["remedy"]
        site.stop_host(1)
        findings = book.recover("--last-copy", status=2)
        print(findings)
        assert any(newer[:8] in line and "NEWER" in line for line in findings.splitlines())
        assert "after its last contact are lost" in findings and "second copy of every application" in findings
        assert not list(ceph_config(site, 1).parent.glob("mon.with-*"))
        book.recover("--last-copy", CONFIRMATION)
        site.start(1)
        book.write()
        await_upload(site)
        assert book.lost() == missed != set()
        book.acknowledged -= missed
        book.check()
        assert newer in book.backups(), "it has the only copy of the missed writes"
        await_alert(hook, ONE_COPY)

        for number in (2, 3):
            site.power_on(number)
        await_alert(hook, "has heard from a machine that was given up as lost")
        assert_old_machines_are_kept_out(book, ["s0"])
        add_machines(book)  # They get the private addresses of the old ones.
        assert_old_machines_are_kept_out(book, ["s0", "s3", "s4"])
        book.check()


def assert_old_machines_are_kept_out(book: Guestbook, monitors: list[str]) -> None:
    """They serve a second copy of the application, whose writes never reach the recovered one."""
    site = book.site
    known = set(book.acknowledged)
    site.asked = 2
    book.write()
    site.asked = 1
    assert book.lost() == book.acknowledged - known
    book.acknowledged = known
    found = ceph(site, 1, "mon", "dump")["mons"]
    assert sorted(monitor["name"] for monitor in found) == monitors
    assert [f"s{osd}" for osd in ceph(site, 1, "osd", "ls")] == monitors
    connect = ("timeout", "3", "bash", "-c", f"exec 3<>/dev/tcp/{found[0]['addr'].partition(':')[0]}/3300")
    assert [site[number].run(*connect).returncode == 0 for number in (1, 2, 3)] == [True, False, False]
