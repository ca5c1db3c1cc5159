"""The rebuild of a lost cluster, beside a plain ``restic restore`` of the same data."""

from __future__ import annotations

import json
import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.real.network.site import Site
from tests.real.storage.disaster import Production, mount_of, new_machines, production
from tests.real.storage.site import missing

from ..lab import Lab, MissingError
from ..table import Row

_APPLICATIONS = ("wiki", "shop", "blog")
_SIZE = 2 << 30
_FILES = 2_100
#: The goal is this many times the peer's time, and so many seconds more.
_FACTOR = 2
_EXTRA_S = 60.0


def rebuild(lab: Lab) -> list[Row]:
    """Three applications with 2 GiB, from machines without a cluster until every URL answers."""
    lab.need("restic", "keepalived")
    if reason := missing():
        raise MissingError(reason)
    lab.unshare()
    lab.say("starting three machines with three applications, and backing them up")
    with production(Path(tempfile.mkdtemp(dir=lab.folder)), "7G") as old:
        for name in _APPLICATIONS:
            old.deploy(name, _SIZE // len(_APPLICATIONS), _FILES // len(_APPLICATIONS))
        old.back_up_applications("--check-days", "0")
        old.back_up_cluster()
        old.lose()
        with new_machines(old) as new:
            lab.say("rebuilding the cluster")
            founding, ours = _rebuild(lab, old, new)
            lab.say(f"every URL answered after {ours:.0f} s, of which creating the cluster took {founding:.0f} s")
            our_load = os.getloadavg()[0]
            _await_backups(new)
            theirs = sum(_restic_restore(old, new, name) for name in _APPLICATIONS)
    limit = _FACTOR * theirs + _EXTRA_S
    note = f"2 commands; creating the cluster took {founding:.0f} s; load {our_load:.1f}, then {os.getloadavg()[0]:.1f}"
    return [
        Row(
            "cluster rebuild of three applications with 2 GiB, until every URL answers",
            f"{ours:.0f} s",
            f"restic restore {theirs:.0f} s",
            f"{ours / theirs:.2f}",
            f"<= {_FACTOR} x + {_EXTRA_S:g} s = {limit:.0f} s",
            ours <= limit,
            note,
            {"s": {"argosy": [ours], "restic restore": [theirs], "creating the cluster": [founding]}},
        )
    ]


def _rebuild(lab: Lab, old: Production, new: Site) -> tuple[float, float]:
    """Return the seconds until the new cluster exists, and until every URL answers."""
    begun = time.monotonic()
    new.found(len(new.machines))
    founding = time.monotonic() - begun
    with ThreadPoolExecutor(1) as thread:
        command = thread.submit(old.follow_guide, new, "cluster rebuild", "--old-machines-are-off")
        while not command.done() and not old.answers():
            time.sleep(0.5)
        if command.done():
            command.result()
            old.await_answers()
        answering = time.monotonic() - begun
        lab.say(command.result())
    return founding, answering


def _await_backups(new: Site) -> None:
    """The first backups of the new cluster would slow the peer down."""
    while any(row["kind"] == "backup" for row in new.json("cluster", "operations")["operations"]):
        time.sleep(2)


def _restic_restore(old: Production, new: Site, name: str) -> float:
    """Check and delete an application's files, and return the seconds in which restic restores them."""
    machine, mount = mount_of(new, name)
    if (found := int(machine.ok("sh", "-c", f"find {mount}/archive -type f | wc -l"))) != _FILES // len(_APPLICATIONS):
        raise RuntimeError(f"only {found} files of {name} have arrived")
    machine.ok("sh", "-ec", f"rm -r {mount}/archive; sync -f {mount}", seconds=3600)
    snapshot = json.loads(new.ok("app", "backups", name, "--json"))[0]["volumes"][f"{name}.data"]
    restic = f"restic --no-cache --repo {old.repository} --password-file {old.safe / 'password'}"
    begun = time.monotonic()
    machine.ok("sh", "-ec", f"{restic} restore --quiet {snapshot} --target {mount}; sync -f {mount}", seconds=3600)
    return time.monotonic() - begun
