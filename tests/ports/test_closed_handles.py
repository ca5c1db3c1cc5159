"""A closed handle is freed with its last reference: hosts never collect old cycles."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from argosy.drivers.containers.port import Containers
from argosy.drivers.systemd.handle import SystemdHandle
from argosy_core.rules.workloads import Lost

from ..waiting import wait_until
from .backends import Real


@pytest.fixture
def real(tmp_path: Path) -> Iterator[Real]:
    """A machine without the collector."""
    backend = Real(tmp_path)
    gc.disable()
    yield backend
    gc.enable()
    backend.close()


def close_and_await_freeing(backend: Real) -> None:
    """Close the handle of the last unit, and drop it."""
    unit = backend.units.pop()
    unit.do("close")
    handle = weakref.ref(unit.handle)
    del unit.handle
    wait_until("the handle is freed", lambda: handle() is None)


@pytest.mark.parametrize("has_quit", [False, True])
def test_the_handle_of_a_shim(real: Real, has_quit: bool) -> None:
    unit = real.unit()
    if has_quit:
        unit.do("quit")
        unit.await_(Lost)
    close_and_await_freeing(real)


def test_the_handle_of_a_container(real: Real, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real.runner = real.do(lambda: Containers(f"unix://{tmp_path}/none", real.loop, tmp_path, "m" * 32, "c" * 32))
    monkeypatch.setattr(real.runner.engine, "labelled", lambda labels: [])
    unit = real.unit()
    unit.do("quit")
    unit.await_(Lost)
    real.do(lambda: real.runner.forget("u.service"))
    close_and_await_freeing(real)


def test_the_handle_of_a_service_of_systemd(real: Real, tmp_path: Path) -> None:
    """Here systemd never answers, so a request is still queued."""
    machine = MagicMock(boot_id="boot", folder=lambda unit: tmp_path)
    machine.systemd = MagicMock(loop=real.loop, ready=real.loop.create_future)
    machine.systemd.watch = machine.systemd.watch_jobs = lambda name, on_change: None
    handle = real.do(lambda: SystemdHandle(machine, "u.service", False, lambda event: None))
    real.do(handle.quit)
    real.do(handle.close)
    freed = weakref.ref(handle)
    del handle
    wait_until("the handle is freed", lambda: freed() is None)
