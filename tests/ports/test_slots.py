"""Slots of a real host and of a simulated one behave alike."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from argosy.drivers.slots.port import HostSlots
from argosy_core.rules.updates import release
from argosy_core.rules.updates.release import Statement
from kernel.ports.protocols import Slots
from kernel.sim import Faults, SimMachine, World

from ..sim.slots import Publisher, SimSlots

Do = Callable[[Callable[[], Any]], Any]


@pytest.fixture(params=["real", "simulated"])
def slots_and_do(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """The port, and a function that does something by its ``call`` and returns the outcome."""
    if request.param == "real":
        monkeypatch.setenv("ARGOSY_SLOT", "-")
        loop = asyncio.new_event_loop()
        slots = HostSlots(loop, tmp_path, {}, lambda: None)

        def do(work: Callable[[], Any]) -> Any:
            future = loop.create_future()
            slots.call(work, lambda value, error: future.set_result((value, error)))
            assert not future.done(), "the outcome follows later"
            return loop.run_until_complete(future)

        yield slots, do
        slots.close()
        loop.close()
        return
    with World(1, Faults()) as world:
        host = SimpleNamespace(system=SimpleNamespace(crash=lambda: None))
        machine = SimMachine(world, "m1", lambda machine: host)
        machine.start()
        simulated = SimSlots(machine, tmp_path, Publisher.__new__(Publisher))

        def do_simulated(work: Callable[[], Any]) -> Any:
            outcomes: list[Any] = []
            simulated.call(work, lambda value, error: outcomes.append((value, error)))
            assert not outcomes, "the outcome follows later"
            world.run(1.0)
            [outcome] = outcomes
            return outcome

        yield simulated, do_simulated


def test_an_image_is_staged_tried_and_kept(slots_and_do: tuple[Slots, Do]) -> None:
    """And work that fails gives its error."""
    slots, do = slots_and_do
    assert slots.running == "-"
    manifest = release.manifest_bytes([])
    image = Statement("argosy", "2.0", 1, 0, 0, 10, release.digest(manifest), 0)
    assert do(lambda: slots.missing(image.manifest)) == ([image.manifest], None)
    value, error = do(lambda: slots.chunks.put(image.manifest, b"something else"))
    assert value is None and isinstance(error, ValueError)
    assert do(lambda: slots.chunks.put(image.manifest, manifest)) == (None, None)
    assert do(lambda: slots.missing(image.manifest)) == ([], None)
    assert do(lambda: slots.write(image)) == ("A", None)
    record, error = do(lambda: slots.change_record(lambda record: record.begin_trial("A", 60.0)))
    assert record.trial == "A" and error is None
    do(lambda: slots.change_record(lambda record: record.commit("-")))
    assert slots.record().trial == "A", "what does not run is not kept"
    do(lambda: slots.change_record(lambda record: record.commit("A")))
    record = slots.record()
    assert (record.active, record.trial, record.last and record.last.result) == ("A", "", "committed")


def test_the_trusted_keys_are_kept(slots_and_do: tuple[Slots, Do]) -> None:
    slots, do = slots_and_do
    assert do(slots.trusted_keys) == (None, None)
    do(lambda: slots.keep_trusted_keys(b"keys"))
    assert do(slots.trusted_keys) == (b"keys", None)
