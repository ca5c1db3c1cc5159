"""A container that is replaced while its engine is still starting it."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from argosy.drivers.containers.record import ContainerRecord
from argosy_core.rules.recovery import Notes

from ...waiting import wait_until
from ..cluster import STAYS, running
from ..engine import IMAGE, missing, running_engine

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]


def version(number: int) -> str:
    command = f"sh -c 'echo version {number}; exec sleep 1000'"
    return (
        f"[Container]\nImage={IMAGE}\nPull=never\nNetwork=none\nStopSignal=KILL\nExec={command}\n[X-Argosy]\n{STAYS}\n"
    )


def notes(folder: Path) -> Notes:
    """What the supervisor keeps of the unit: it reports no state while the engine starts the container."""
    return Notes.load(ContainerRecord.read(next(folder.glob("**/units/web.service"))).notes)


def test_the_end_of_the_old_start_is_not_taken_for_the_end_of_the_new_one(tmp_path: Path) -> None:
    with running_engine() as engine, running(tmp_path, 1, engine=engine.url) as cluster:
        cluster.submit("web", version(1))
        cluster.ok("unit", "load", "web")
        engine.signal(signal.SIGSTOP)
        cluster.ask("unit.start", units=["web"], no_block=True)
        wait_until("it starts", lambda: notes(tmp_path).sub == "start")
        first = notes(tmp_path)
        cluster.submit("web", version(2))
        wait_until("it is replaced", lambda: notes(tmp_path) != first)
        engine.signal(signal.SIGCONT)
        wait_until("the new version runs", lambda: "version 2" in cluster.log("web"))
        wait_until("it is active", lambda: cluster.row("web")["sub"] == "running")
        cluster.destroy_all()
