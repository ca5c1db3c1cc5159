"""The implementations that pass the same cases."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from ..real.booted import is_booted
from ..real.engine import missing, running_engine
from .backends import Backend, Real, RealContainers, RealSystemd, Simulated, SimulatedContainers

#: Runners of processes and of all kinds; on a machine that tests/real/systemd/test_systemd_units.py has booted, systemd.
PROCESSES = ["systemd"] if is_booted() else ["processes", "simulated processes"]
RUNNERS = PROCESSES if is_booted() else [*PROCESSES, "containers", "simulated containers"]


@pytest.fixture(scope="session")
def engine_url() -> Iterator[str]:
    if missing():
        pytest.skip(missing())
    with running_engine() as engine:
        yield engine.url


def _create(kind: str, request: pytest.FixtureRequest, folder: Path) -> Backend:
    makers: dict[str, Callable[[], Backend]] = {
        "processes": lambda: Real(folder),
        "systemd": lambda: RealSystemd(folder),
        "containers": lambda: RealContainers(folder, request.getfixturevalue("engine_url")),
        "simulated processes": Simulated,
        "simulated containers": SimulatedContainers,
    }
    return makers[kind]()


@pytest.fixture(params=RUNNERS)
def backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    """A machine with one of the runners."""
    created = _create(request.param, request, tmp_path)
    yield created
    created.close()


@pytest.fixture(params=PROCESSES)
def process_backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    """A machine with one of the runners of processes."""
    created = _create(request.param, request, tmp_path)
    yield created
    created.close()


@pytest.fixture(params=[runner for runner in RUNNERS if "containers" in runner])
def engine_backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    """A machine with one of the runners of containers."""
    created = _create(request.param, request, tmp_path)
    yield created
    created.close()
