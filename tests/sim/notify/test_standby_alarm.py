"""The standby of an only voter raises the alarm by itself."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from actors.replica.messages import Propose
from argosy_core.rules.notify.port import Outcome
from argosy_core.rules.rebuild.records import REBUILD, Rebuild
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..fleet import Fleet, MemoryFile
from ..stage import Stage
from .senders import add_senders

ALARM = "Argosy: m2 cannot reach m1"
OVER = "Argosy: resolved: m2 cannot reach m1"


class Pair(Stage):
    """The first server m1, its standby m2, and two targets."""

    def __init__(self, world: World) -> None:
        super().__init__(world, 1, 2, self._prepare)
        self.fleet.join("m2")
        world.run(30)
        self.hook, self.other = (self._add_target(name) for name in ("hook", "other"))
        self.first, self.standby = self.machine("m1"), self.machine("m2")
        world.run(5)

    def _prepare(self, fleet: Fleet) -> None:
        fleet.founders = frozenset({"m1"})
        self._servers = add_senders(fleet)
        self.files = {machine.name: MemoryFile() for machine in fleet.machines}
        ports_of = fleet._ports

        def with_file(machine):
            ports, *rest = ports_of(machine)
            return replace(ports, alarm=self.files[machine.name]), *rest

        fleet._ports = with_file

    def _add_target(self, name: str):
        self.fleet.do("notify.add", url=f"json://127.0.0.1/{name}", name=name)
        return self._servers[f"json://127.0.0.1/{name}"]

    def told_after(self, seconds: float) -> list[str]:
        """Return the titles of all that the standby has sent."""
        self.world.run(seconds)
        return [message.title for message in self.hook.messages if "from the standby m2" in message.body]

    def restart_standby(self) -> None:
        self.standby.crash()
        self.standby.start()


@pytest.fixture
def pair() -> Iterator[Pair]:
    with World(1, Faults()) as world:
        yield Pair(world)


def test_it_tells_once_after_a_minute_and_again_at_the_return(pair: Pair) -> None:
    pair.first.crash(is_silent=True)
    assert pair.told_after(55) == []
    assert pair.told_after(15) == [ALARM] == pair.other.titles
    assert "argosy cluster takeover" in pair.hook.messages[0].body
    pair.restart_standby()
    assert pair.told_after(100) == [ALARM]
    pair.first.start()
    assert pair.told_after(15) == [ALARM, OVER]
    assert "m1 answers again" in pair.hook.messages[-1].body
    pair.first.crash()
    assert pair.told_after(70) == [ALARM, OVER, ALARM]


def test_a_standby_that_has_just_started_waits_its_own_minute(pair: Pair) -> None:
    pair.first.crash(is_silent=True)
    assert pair.told_after(50) == []
    pair.restart_standby()
    assert pair.told_after(55) == []
    assert pair.told_after(20) == [ALARM]


def test_a_standby_that_was_stalled_waits_its_own_minute(pair: Pair) -> None:
    pair.first.crash(is_silent=True)
    pair.world.run(10)
    pair.standby.pause(100)
    assert pair.told_after(155) == []
    assert pair.told_after(20) == [ALARM]


def test_a_failing_target_is_retried_and_delays_no_other(pair: Pair) -> None:
    pair.hook.outcome = Outcome("the server answered with HTTP status 503")
    pair.first.crash()
    assert pair.told_after(100) == [] and pair.other.titles == [ALARM]
    assert 2 <= len(pair.hook.attempts) <= 5
    pair.restart_standby()
    pair.hook.outcome = Outcome()
    assert pair.told_after(200) == [ALARM] == pair.other.titles


def take_lock(pair: Pair, machine: str = "m1") -> None:
    pair.fleet.do("lock.acquire", machine=machine, reason="upgrade of Argosy")


def drain(pair: Pair) -> None:
    pair.fleet.do("machine.drain", machine="m1")


@pytest.mark.parametrize("plan", [take_lock, drain])
def test_planned_work_has_a_quarter_of_an_hour(pair: Pair, plan: Callable[[Pair], None]) -> None:
    plan(pair)
    pair.world.run(1)
    pair.first.crash()
    assert pair.told_after(890) == []
    assert pair.told_after(20) == [ALARM]
    assert "planned work" in pair.hook.messages[-1].body


@pytest.mark.parametrize(("holder", "held_s"), [("m2", 0), ("m1", 910)])
def test_a_lock_of_another_or_an_overdue_one_excuses_nothing(pair: Pair, holder: str, held_s: float) -> None:
    take_lock(pair, holder)
    pair.world.run(5)
    pair.standby.offset += held_s
    pair.first.crash()
    assert pair.told_after(70) == [ALARM]


def test_a_cluster_on_hold_sends_nothing(pair: Pair) -> None:
    pair.first.host.raft.ask(Propose(commands.put(REBUILD, Rebuild("old", "b", "/r").dump())), block=False)
    pair.world.run(5)
    pair.first.crash()
    assert pair.told_after(120) == []


def test_a_retired_standby_sends_nothing(pair: Pair) -> None:
    pair.fleet.do("machine.retire", machine="m2")
    assert pair.world.run_until(lambda: pair.first.host.raft.view.raft.config.everyone == {"m1"}, 300)
    pair.first.crash()
    pair.restart_standby()
    assert pair.told_after(120) == []
