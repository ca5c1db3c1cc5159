"""Real troubles reach a webhook; the doctor's commands end them, and the webhook is told of that, too."""

from __future__ import annotations

import json
import shlex
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network

from ...outside.recipients import Webhook, webhook
from ...waiting import wait_until
from ..cluster import STAYS
from ..disks import filled, small_disk
from ..network.site import Site, missing, running_site
from ..pebble import CURRENT, pebble

_MISSING = missing() or ("" if shutil.which("restic") else "as root: apt-get install restic")
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

VOLUME, SLEEP = "/var/lib/shop", "/bin/sleep 9999"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """The voter h1, and the agent h2 on a small disk."""
    with small_disk(tmp_path / "h2", "size=64m,mode=0700"), running_site(tmp_path, engine=None) as running:
        yield running


@pytest.fixture
def hook(site: Site) -> Iterator[Webhook]:
    with ExitStack() as stack:
        with in_network(site[1].process):
            made = stack.enter_context(webhook())
        site.ok("notify", "add", made.url)
        yield made


def unit(site: Site, command: str, service: str = "", argosy: str = "") -> str:
    return f"[Service]\nExecStart={command}\n{service}\n{site.pinned_to(1)}[X-Argosy]\n{STAYS}\nUpdate=monitor 2s\n{argosy}\n"


def told(hook: Webhook, word: str, summaries: list[str]) -> None:
    def lacking() -> list[str]:
        text = "\n".join(post.json["message"] for post in hook.posts)
        return [summary for summary in summaries if f"{word}: {summary}" not in text]

    try:
        wait_until("the notices", lambda: not lacking(), 300)
    except AssertionError:
        pytest.fail(f"not told: {word}: {lacking()}; only {[post.json['message'] for post in hook.posts]}")


def test_troubles_and_their_ends_are_reported(site: Site, hook: Webhook) -> None:
    folder, repository = site.folder, site.folder / "backups"
    good = unit(site, SLEEP, "StateDirectory=shop", "Route=shop.test\nHealthCheck=exec:/bin/true")
    site.submit({"shop.service": good, "loop.service": unit(site, "/bin/false", "Restart=always\nRestartSec=3")})
    site.ok("unit", "start", "shop")
    site.argosy("unit", "start", "--no-block", "loop")
    (folder / "shop.service").write_text(good.replace(SLEEP, "/bin/false"))
    assert site.argosy("unit", "update", "shop.service").returncode == 1
    (folder / "password").write_text("hunter2")
    site.ok("secret", "set", "restic-password", "--file", "password")
    site.ok("volume", "backup", VOLUME, str(repository), "--every", "daily")
    (repository / "keys").rename(folder / "keys")
    assert site.argosy("unit", "restart", "backup-var-lib-shop").returncode == 1
    with pebble(folder / "pebble", CURRENT, (site[1].address, 80), site.client.address, site.client.command) as acme:
        acme.point("shop.test", site.client.address)
        site.ok("ingress", "enable", "--acme", acme.directory, "--acme-authority", str(acme.authority))
        summaries = [
            "loop.service is in a restart loop",
            "the update of shop.service has failed",
            f"the backup of volume {VOLUME} has failed",
            "the certificate of shop.test",
            "a disk of h2 is full",
        ]
        with filled(folder / "h2"):
            told(hook, "Trouble", summaries)
            problems = json.loads(site.argosy("doctor", "--json").stdout)["problems"]
        (folder / "keys").rename(repository / "keys")
        acme.point("shop.test", site[1].address)
        (folder / "shop.service").write_text(good)
        (folder / "loop.service").write_text(unit(site, SLEEP))
        for summary, file in zip(summaries[:-1], ("loop.service", "shop.service", "", ""), strict=True):
            [fix] = (problem["fix"] for problem in problems if problem["summary"].startswith(summary))
            site.ok(*shlex.split(fix.replace("FILE", file))[1:])
        told(hook, "Resolved", summaries)
    assert "".join(post.json["message"] for post in hook.posts).count("Trouble: a disk") == 1
