"""Conformance of the real and the simulated disk to ``kernel/ports/protocols.py``."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers.storage.disk import RealDisk
from kernel.ports.protocols import Disk, DiskError
from kernel.sim import SimMachine, World

Run = Callable[..., list[Any]]


class Host:
    """No actors run in it."""


@pytest.fixture(params=["real", "simulated"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Disk, Run]]:
    """A disk, and a function that runs batches on it and returns their results in the order of completion."""
    if request.param == "simulated":
        world = World(1)
        machine = SimMachine(world, "m1", lambda _: Host())
        machine.start()

        def simulated(*batches: list[Any]) -> list[Any]:
            ends: list[Any] = []
            for number, batch in enumerate(batches):
                machine.disk.submit(batch, lambda error, number=number: ends.append((number, error)))
            world.run(1)
            return ends

        yield machine.disk, simulated
        return
    with asyncio.Runner() as runner:
        made = RealDisk(runner.get_loop(), tmp_path)

        async def real(batches: tuple[list[Any], ...]) -> list[Any]:
            ends: list[Any] = []
            over = asyncio.Event()
            for number, batch in enumerate(batches):
                made.submit(
                    batch,
                    lambda error, number=number: (
                        ends.append((number, error)),
                        over.set() if len(ends) == len(batches) else None,
                    ),
                )
            await asyncio.wait_for(over.wait(), 30)
            return ends

        yield made, lambda *batches: runner.run(real(batches))
        made.close()


def test_batches_are_done_in_order(disk: tuple[Disk, Run]) -> None:
    port, run = disk
    ends = run(
        [("create", "log", 8), ("write", "log", 2, b"one"), ("sync", "log"), ("sync_dir",)],
        [("write", "log", 3, b"two"), ("keep", "log")],
        [("create", "a", 0)],
    )
    assert ends == [(0, None), (1, None), (2, None)]
    assert port.list() == ["a", "log"] and port.read("log") == b"\0\0otwo\0\0" and not port.full


def test_a_rename_replaces_the_target(disk: tuple[Disk, Run]) -> None:
    port, run = disk
    run([("create", "new", 0), ("write", "new", 0, b"new"), ("create", "old", 3), ("rename", "new", "old")])
    assert port.list() == ["old"] and port.read("old") == b"new"


def test_removing_a_missing_file_succeeds(disk: tuple[Disk, Run]) -> None:
    port, run = disk
    assert run([("create", "a", 1), ("remove", "a"), ("remove", "a")]) == [(0, None)]
    with pytest.raises(DiskError, match="a"):
        port.read("a")
