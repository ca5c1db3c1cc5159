"""A machine finds out by itself whether it can run containers."""

from __future__ import annotations

import platform
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from actors.machine import ENGINE_DOWN
from fleet.scheduling.placement import NO_ENGINE_ANYWHERE

from ...waiting import wait_until
from ..cluster import running
from ..engine import IMAGE, EngineHere, missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())


def test_a_container_starts_once_its_machine_has_an_engine(tmp_path: Path) -> None:
    """Until then `unit why` says what is missing, and `machine show` what there is."""
    engine = EngineHere()
    with ExitStack() as stack:
        stack.callback(engine.end)
        engine.start()
        engine.make_image()  # now: the unit starts as soon as the host finds the engine
        engine.stop()
        cluster = stack.enter_context(running(tmp_path, 1, engine=engine.url))
        path = cluster.write_unit(
            "box.container", f"[Container]\nImage={IMAGE}\nNetwork=host\nPull=never\nExec=sleep 1000\n"
        )
        cluster.ok("unit", "submit", str(path))
        cluster.ask("unit.start", units=["box"], no_block=True)
        wait_until("the reason", lambda: cluster.ask("unit.why", unit="box")["reason"] == NO_ENGINE_ANYWHERE)
        shown = cluster.ask("machine.show", machine="m1")
        assert (shown["engine"], shown["cpus"] > 0, shown["memory"] > 0) == ("", True, True)
        assert platform.machine() != "x86_64" or shown["architecture"] == "x86-64"
        engine.start()
        wait_until("the container", lambda: cluster.row("box")["active"] == "active")
        client = engine.client()
        assert cluster.ask("machine.show", machine="m1")["engine"] == client.version()["Version"]
        client.close()
        assert shown["problems"] == [], "a machine needs no engine"
        cluster.destroy_all()
        engine.stop()
        wait_until("the problem", lambda: cluster.ask("machine.show", machine="m1")["problems"] == [ENGINE_DOWN])
        engine.start()
        wait_until("the problem to end", lambda: not cluster.ask("machine.show", machine="m1")["problems"])
        engine.signal(signal.SIGSTOP)
        stack.callback(engine.signal, signal.SIGCONT)
        wait_until("the hang", lambda: cluster.ask("machine.show", machine="m1")["problems"] == [ENGINE_DOWN])


def test_the_engine_of_the_tests_keeps_the_bridge_of_another_engine() -> None:
    program = "from tests.real.engine import EngineHere; engine = EngineHere(); engine.start(); engine.end()"
    script = 'ip link add docker0 type bridge; "$@"; ip link show docker0'
    subprocess.run(["unshare", "--net", "sh", "-ec", script, "-", sys.executable, "-c", program], check=True)
