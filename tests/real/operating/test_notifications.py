"""Real hosts report to a webhook and a mail server on loopback, and show their URLs nowhere."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from ...outside.recipients import TOKEN, Mailbox, Webhook, mailbox, webhook
from ...waiting import wait_until
from ..cluster import Cluster, processes_of, run_argosy

pytestmark = [pytest.mark.filterwarnings("ignore:Session.login_data:DeprecationWarning")]


@pytest.fixture(scope="module")
def targets(cluster: Cluster) -> Iterator[tuple[Webhook, Mailbox]]:
    with webhook() as hook, webhook() as broken, mailbox() as box:
        broken.status = 404
        (cluster.home / "url").write_text(box.url() + "\r\n", "utf-16")
        assert cluster.ok("notify", "add", hook.url) == "target json: added\n"
        assert cluster.ok("notify", "add", "--file", "url") == "target mail: added\n"
        piped = ("sh", "-c", 'echo "$URL" | "$@"', "sh")
        arguments = "--context", str(cluster.context), "notify", "add", "--name", "broken"
        assert run_argosy(cluster.home, *arguments, before=piped, URL=broken.url).stdout == "target broken: added\n"
        yield hook, box


def test_a_test_reaches_each_target_and_is_listed(cluster: Cluster, targets: tuple[Webhook, Mailbox]) -> None:
    hook, box = targets
    done = cluster.argosy("notify", "test")
    assert done.returncode == 1 and "target json: sent" in done.stdout
    assert "Argosy: test" in hook.titles and "Argosy: test" in [mail["Subject"] for mail in box.mails]
    assert {row["name"]: (row["state"], row["error"]) for row in cluster.json("notify", "list")} == {
        "broken": ("failing", "the server answered with HTTP status 404"),
        "json": ("ok", ""),
        "mail": ("ok", ""),
    }


def test_the_loss_of_the_leader_is_reported(cluster: Cluster, targets: tuple[Webhook, Mailbox]) -> None:
    hook, box = targets
    lost = cluster.leader()
    cluster.local("kill", lost)
    try:
        wait_until("the webhook is told", lambda: any(f"{lost} is lost" in post.json["message"] for post in hook.posts))
        wait_until("a mail arrives", lambda: any(f"{lost} is lost" in mail.get_content() for mail in box.mails))
    finally:
        cluster.local("boot", lost)
        cluster.await_whole()


def test_urls_are_shown_and_stored_nowhere(cluster: Cluster, targets: tuple[Webhook, Mailbox]) -> None:
    hook, _ = targets
    cluster.ok("access", "grant", "ann", "--role", "operator", "--units", "*", "--out", "ann.toml")
    refused = [
        run_argosy(cluster.home, "--context", "ann.toml", "notify", "add", hook.url),
        run_argosy(cluster.home, "--context", "ann.toml", "notify", "remove", "json"),
        cluster.argosy("notify", "remove", hook.url),
        cluster.argosy("notify", "add", "json://", TOKEN),
        cluster.argosy("notify", "add", f"{hook.url}?template={TOKEN}"),
    ]
    assert [done.returncode for done in refused] == [1, 1, 2, 2, 2]
    assert "needs an administrator" in refused[0].stderr and "does not allow" in refused[-1].stderr
    cluster.ok("cluster", "snapshot", "save", str(cluster.dir / "saved"))
    shown = [cluster.ask(verb) for verb in ("access.log", "events", "notify.list", "secret.list", "actor.list")]
    assert "notify.add" in str(shown[0])
    assert TOKEN not in f"{shown}{[done.stderr for done in refused]}{list(map(str, processes_of(cluster.dir)))}"
    files = [path for path in cluster.dir.rglob("*") if path.is_file()]
    assert [path for path in files if TOKEN.encode() in _content(path)] == []


def _content(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:  # a host has replaced it
        return b""
