"""Hosts never collect old cycles (``argosy/drivers/machine/garbage_collector.py``), so what ends must leave none."""

from __future__ import annotations

import gc
from collections import Counter
from collections.abc import Iterator

import pytest

from actors.replica.messages import Propose, TransferLeadership
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..fleet import UNIT, Fleet
from ..stage import Stage

FILES = {
    "web@.service": UNIT,
    "job@.service": "[Service]\nType=oneshot\nExecStart=/bin/work\n",
    "box@.service": "[Unit]\nAfter=web@%i.service\n[Container]\nImage=nginx\n",
}
PRODUCT = ("actors.", "argosy.", "argosy_core.", "kernel.", "tests.sim.ports.", "transport.")


def _equip(fleet: Fleet) -> None:
    fleet.has_engines = True
    fleet.add_networks()


@pytest.fixture(autouse=True)
def _without_collector() -> Iterator[None]:
    gc.disable()
    gc.collect()
    gc.freeze()
    yield
    gc.enable()


@pytest.fixture
def stage() -> Iterator[Stage]:
    """A voter and an agent, whose objects are frozen."""
    with World(1, Faults()) as world:
        stage = Stage(world, 1, 1, _equip, agents=1)
        stage.fleet.do("unit.submit", files=[{"name": name, "content": text} for name, text in FILES.items()])
        gc.freeze()
        yield stage


def cycles() -> Counter[str]:
    """The objects of the product that only the collector frees, by class."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    found = Counter(type(one).__name__ for one in gc.garbage if type(one).__module__.startswith(PRODUCT))
    gc.garbage.clear()
    return found


def alive(*classes: str) -> int:
    """The number of objects of these classes that are not frozen."""
    return sum(type(one).__name__ in classes for one in gc.get_objects())


def test_nothing_is_left_of_the_supervisors_of_destroyed_units(stage: Stage) -> None:
    units = [name.replace("@.service", "@{1..2}") for name in FILES]
    stage.do("unit.start", *units)
    assert alive("UnitManager") == 6 and set(stage.homes().values()) == {"m1", "a1"}
    for machine in stage.fleet.machines:
        machine.host.system.find(f"units/{min(machine.place.shims)}").kill()
    stage.do("unit.restart", units[0])
    stage.do("unit.destroy", *units)
    stage.wait(lambda: not any(machine.place.shims for machine in stage.fleet.machines))
    stage.world.run(1)
    assert not alive("UnitManager", "Workload")
    assert cycles() <= Counter(Future=3)  # ``Stage.do`` leaves one


def test_a_restarted_scheduler_frees_its_view(stage: Stage) -> None:
    host = stage.fleet.machines[0].host
    for _ in range(2):
        host.scheduler.kill()
        host.timers.kill()
        stage.world.run(0.5)
    assert alive("View") == 1 and not cycles()


def test_a_voter_that_has_installed_a_snapshot_frees_its_old_store_and_schedules_from_the_new_one() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(u_="[X-Fleet]\nConflicts=u@*.service")
        stage.do("unit.start", "u@1")
        behind = next(one for one in stage.fleet.machines[:0:-1] if not one.host.raft.view.leads)
        leader = next(one for one in stage.fleet.machines if one.host.raft.view.leads)
        replica, old = behind.host.raft.view, id(behind.host.raft.view.store)
        world.partition({behind.name})
        stage.do("unit.start", "u@2", no_block=True)
        for _ in range(2 * stage.fleet.settings.snapshot_entries):
            leader.host.raft.ask(Propose(commands.put(b"k", b"")), block=False)
        stage.wait(lambda: leader.host.raft.view.raft.log.snapshot_index > 0)
        world.heal()
        stage.wait(lambda: id(replica.store) != old)
        world.run(1)
        leader.host.raft.tell(TransferLeadership(behind.name))
        stage.wait(lambda: replica.leads)
        stage.do("unit.start", "u@3")
        stage.until("u@1", "u@2", "u@3")
        assert len(set(stage.homes().values())) == 3 and alive("Store") == alive("View") == 3
