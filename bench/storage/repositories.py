"""Commands on a distant repository with 10,000 snapshots, beside one listing of it by restic without a cache."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.outside.distant_repository import grow, serving
from tests.real.backups import distant
from tests.real.cluster import argosy_command, environment
from tests.real.hosts import Hosts

from ..lab import Lab, MissingError
from ..table import Row

_FEW = 10
_MANY = 10_000
_REQUEST_S = 0.05
_MACHINES = 3
#: The goals, as multiples of restic's listing.
_REBUILD_GOAL = 1.5
_LISTING_GOAL = 0.1


class _Timing(NamedTuple):
    seconds: float
    load: float  # the load average at its end


def many_snapshots(lab: Lab) -> list[Row]:
    """Rebuild a cluster from a small and from a large repository, and list an application's backups there."""
    lab.need("restic")
    if os.geteuid() != 0:
        raise MissingError("needs root")
    safe = Path(tempfile.mkdtemp(dir=lab.folder))
    lab.say("backing up an application and its cluster")
    distant.back_up_and_lose(safe, backups=3)
    _use_ordinary_key(safe)
    with _repository(safe, _FEW) as address, distant.cluster(safe / "few", _MACHINES) as new:
        small = _rebuild(lab, safe, address, new)
    with _repository(safe, _MANY) as address:
        peer = _timed(_restic(safe, address, "snapshots", "--no-lock", "--json"))
        with distant.cluster(safe / "many", _MACHINES) as new:
            large = _rebuild(lab, safe, address, new)
            while any(row["kind"] == "backup" for row in new.json("cluster", "operations")["operations"]):
                time.sleep(2)
            first = _argosy(new, "app", "backups", "shop")
            second = _argosy(new, "app", "backups", "shop")
    return [
        _row(
            f"cluster rebuild from {_MANY:,} snapshots at 50 ms a request, beyond its time from ten",
            large.seconds - small.seconds,
            _REBUILD_GOAL,
            {"from ten": small, f"from {_MANY:,}": large, "restic": peer},
        ),
        _row(
            "app backups there, the second time",
            second.seconds,
            _LISTING_GOAL,
            {"first": first, "second": second, "restic": peer},
        ),
    ]


def _use_ordinary_key(safe: Path) -> None:
    """Replace the key of the tests, which is cheap to open, by one that costs each command as much as usual."""
    _timed(_restic(safe, str(safe / "repository"), "key", "passwd", f"--new-password-file={safe}/password"))


@contextmanager
def _repository(safe: Path, snapshots: int) -> Iterator[str]:
    """Serve a copy of the lost cluster's repository with so many snapshots, and yield its address."""
    copy = shutil.copytree(safe / "repository", safe / f"repository-{snapshots}")
    grow(copy, distant.PASSWORD, snapshots)
    with serving(copy) as server:
        server.delay_s = _REQUEST_S
        yield server.address


def _rebuild(lab: Lab, safe: Path, address: str, new: Hosts) -> _Timing:
    timing = _argosy(new, *distant.rebuild_command(safe, address))
    distant.await_starts(new, 2)
    lab.say(f"the rebuild from {new.folder.name} snapshots took {timing.seconds:.0f} s")
    return timing


def _restic(safe: Path, address: str, *arguments: str) -> list[str]:
    return ["restic", "--no-cache", f"--repo={address}", f"--password-file={safe}/password", *arguments]


def _argosy(hosts: Hosts, *arguments: str) -> _Timing:
    return _timed(
        [argosy_command(), f"--context={hosts.folder}/h1/context.toml", *arguments], environment(hosts.folder)
    )


def _timed(command: list[str], variables: dict[str, str] | None = None) -> _Timing:
    begun = time.monotonic()
    subprocess.run(command, env=variables, stdout=subprocess.DEVNULL, check=True)
    return _Timing(time.monotonic() - begun, os.getloadavg()[0])


def _row(work: str, seconds: float, goal: float, timings: dict[str, _Timing]) -> Row:
    peer_s = timings["restic"].seconds
    return Row(
        work,
        f"{seconds:.1f} s",
        f"restic snapshots {peer_s:.0f} s",
        f"{seconds / peer_s:.2f}",
        f"<= {goal:g}",
        seconds <= goal * peer_s,
        "; ".join(f"{name}: {timing.seconds:.1f} s at load {timing.load:.1f}" for name, timing in timings.items()),
        {"s": {name: [timing.seconds] for name, timing in timings.items()}},
    )
