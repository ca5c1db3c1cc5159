"""A machine finds out by itself whether it can run containers."""

from __future__ import annotations

import platform
import signal
import subprocess
import sys
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from actors.machine import ENGINE_DOWN
from argosy.drivers.containers.engine import pulse
from argosy.drivers.containers.engine.client import Engine, EngineUnavailable
from argosy.drivers.machine.processes import is_stopped
from argosy_core.rules.scheduling.placement import NO_ENGINE_ANYWHERE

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


def test_an_engine_is_not_asked_for_its_version_until_it_or_its_containerd_hangs(monkeypatch) -> None:
    engine = EngineHere()
    with ExitStack() as stack:
        stack.callback(engine.end)
        engine.start()
        client = stack.enter_context(closing(Engine(engine.url)))
        client.settings()
        asked = Mock(wraps=client._ask_version)
        monkeypatch.setattr(client, "_ask_version", asked)
        monkeypatch.setattr(pulse, "VERSION_VALID_S", 3600)
        for process in (engine.runtime, engine.process):
            asked.reset_mock()
            with monkeypatch.context() as patch:
                patch.setattr(pulse, "_PATIENCE_S", 60)
                assert client.version() == client.version() == client.version() != ""
            assert asked.call_count == 1
            process.send_signal(signal.SIGSTOP)
            stack.callback(process.send_signal, signal.SIGCONT)
            wait_until("the hang", partial(is_stopped, process.pid))
            with monkeypatch.context() as patch, pytest.raises(EngineUnavailable):
                patch.setattr(pulse, "ENGINE_HUNG_S", 1)
                client.version()
            process.send_signal(signal.SIGCONT)


def test_a_start_or_a_signal_is_followed_by_a_check_that_executes_runc(monkeypatch) -> None:
    monkeypatch.setattr(pulse, "_both_answer", lambda *_: True)
    monkeypatch.setattr(pulse, "VERSION_VALID_S", 3600)
    with closing(Engine("unix:///missing/docker.sock")) as client:
        client._settings = (None, {"containerd": "/missing/containerd.sock"})
        monkeypatch.setattr(client, "call", Mock())
        monkeypatch.setattr(client, "_ask_version", asked := Mock(return_value="28.0"))
        client.version()
        for request in (partial(client.start, "box"), partial(client.kill, "box", signal.SIGTERM)):
            asked.reset_mock()
            request()
            assert client.version() == client.version() == "28.0"
            assert asked.call_count == 1


def test_the_engine_of_the_tests_keeps_the_bridge_of_another_engine() -> None:
    program = "from tests.real.engine import EngineHere; engine = EngineHere(); engine.start(); engine.end()"
    script = 'ip link add docker0 type bridge; "$@"; ip link show docker0'
    subprocess.run(["unshare", "--net", "sh", "-ec", script, "-", sys.executable, "-c", program], check=True)
