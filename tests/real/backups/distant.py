"""A cluster that is backed up to a distant repository, and rebuilt from it.  The benchmark uses it too."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ... import restic
from ...waiting import wait_until
from ..hosts import Hosts

PASSWORD = "made-up"
#: Gives a host, whose name is the fourth word of its command, state directories and a cache of its own.
_OWN_DISK = """mkdir -p "$0/$4-lib" "$0/$4-cache" && mount --bind "$0/$4-lib" /var/lib &&
mount --bind "$0/$4-cache" /var/cache && exec "$@" """
_SERVICE = """[Service]
StateDirectory=shop-rows shop-files
ExecStart=/bin/sh -c 'echo started | tee -a /var/lib/shop-rows/log /var/lib/shop-files/log; exec sleep 9999'
"""


@contextmanager
def cluster(folder: Path, size: int) -> Iterator[Hosts]:
    """Start a new cluster, whose machines have empty caches."""
    folder.mkdir()
    script = f"{restic.mount_command()} && {_OWN_DISK}"
    with Hosts.at_free_ports(
        folder, size, "unshare", "--mount", "--propagation=slave", "sh", "-c", script, str(folder)
    ) as hosts:
        hosts.found(size)
        yield hosts


def back_up_and_lose(safe: Path, backups: int = 1) -> None:
    """Leave in ``safe`` the repository of a cluster whose application has two volumes, and the keys to it."""
    (safe / "password").write_text(PASSWORD)
    (safe / "shop").mkdir()
    (safe / "shop/db.service").write_text(_SERVICE)
    schedule = str(safe / "repository"), "--every=2099-01-01", "--check-days=0"
    with cluster(safe / "old", 1) as old:
        old.ok("secret", "set", "restic-password", "--file", str(safe / "password"))
        old.ok("app", "deploy", str(safe / "shop"))
        await_starts(old, 1)
        for _ in range(backups):
            old.ok("app", "backup", "shop", *schedule)
        (safe / "recovery.key").write_text(old.ok("secret", "recovery-key"))
        old.ok("cluster", "backup", *schedule)


def rebuild_command(safe: Path, address: str) -> list[str]:
    """Return the arguments that rebuild that cluster."""
    keys = f"--recovery-key={safe}/recovery.key", f"--password-file={safe}/password"
    return ["cluster", "rebuild", address, *keys, "--old-machines-are-off"]


def await_starts(hosts: Hosts, starts: int) -> None:
    """Wait until both volumes record so many starts of the service."""

    def logs() -> list[str]:
        return [log.read_text() for log in hosts.folder.glob("*-lib/shop-*/log")]

    wait_until("the service's data", lambda: logs() == ["started\n" * starts] * 2)
