"""A unit is released without its engine only when nothing of it runs, and nothing can start."""

from __future__ import annotations

import signal
from concurrent.futures import Future

import pytest

from argosy.drivers.containers.engine.client import EngineUnavailable
from argosy.drivers.machine.processes import is_in_container
from argosy_core.rules.workloads import Empty, EngineSilent

from ...waiting import PATIENCE_S, wait_until
from ..engine import EngineHere
from .test_containers import WAITING, Host, all_containers, engine, host, make_host, pytestmark  # noqa: F401


def is_released(host: Host, kills: bool = False) -> bool:  # noqa: F811
    answer: Future[bool] = Future()
    host.on_loop(lambda: host.containers.release("web.service", answer.set_result, kills))
    return answer.result(PATIENCE_S)


def test_only_a_container_that_has_ended_is_released(host: Host, engine: EngineHere) -> None:  # noqa: F811
    unit = host.unit()
    unit.start(WAITING)
    engine.signal(signal.SIGSTOP)
    assert not is_released(host)
    unit.kill(signal.SIGKILL)
    wait_until("the release", lambda: is_released(host))
    assert unit.handle.is_closed and host.containers.existing() == ["web.service"]
    engine.signal(signal.SIGCONT)
    wait_until("no running container", lambda: all(found["State"] != "running" for found in all_containers(engine)))


def test_a_start_without_an_answer_prevents_the_release(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    def silent(*_: object) -> None:
        raise EngineUnavailable("the engine does not answer")

    unit = host.unit()
    monkeypatch.setattr(host.containers.engine, "start", silent)
    monkeypatch.setattr(host.containers.engine, "remove", silent)
    unit.run(WAITING)
    unit.await_(EngineSilent)
    unit.kill(signal.SIGKILL)
    unit.await_(Empty)
    assert not is_released(host)


def test_a_release_that_kills_reaches_every_process(host: Host, engine: EngineHere) -> None:  # noqa: F811
    started = host.unit().start(WAITING)
    engine.signal(signal.SIGSTOP)
    assert is_released(host, kills=True)
    wait_until("the end of the container", lambda: not is_in_container(started.pid, started.container))


def test_the_volumes_of_a_container_are_known_without_the_engine(host: Host, engine: EngineHere) -> None:  # noqa: F811
    """The engine lists the volumes of the image in the same field."""
    unit = host.unit()
    host.on_loop(unit.handle.keep_volumes)
    unit.start(WAITING, "Volume=/data")
    engine.signal(signal.SIGSTOP)
    assert host.containers.image_volumes("web.service") == ("/data",)
