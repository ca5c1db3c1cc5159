"""Fixed seeds of the whole fleet, and proof that violations of the invariant are detected."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from actors.leader.scheduling import view_keeper
from actors.local import lease
from actors.replica.messages import Query
from actors.unit.messages import Report
from argosy_core.rules.records import STATES
from kernel.sim import Faults, World

from ...compiled import needs_interpreter
from ..fleet import PACKED_EVERY, UNIT, Fleet, FleetFailure, play
from ..seeds import few_of

#: Each of these found a bug once; the name says which.
FOUND = {
    0: "a unit ended by its fence stayed failed when the lease was back",
    1: "two units announcing one key kept a machine from writing any state",
    55: "a restarted host took a second lease and lost the first, with its alive key",
    88: "a restarted supervisor went on with the placement of its first incarnation",
    159: "a unit that the fence had ended stayed so when its shim was lost before the lease came back",
    317: "a host that had stood still restarted a unit in the moment before it saw that its lease was over",
    31049: "a shim slept over the end of the short lease that followed a planned restart",
}


@pytest.mark.parametrize("seed", few_of(range(24), 2, FOUND))
def test_no_unit_ever_has_two_copies_and_all_run_in_the_end(seed: int) -> None:
    """Three machines under crashes, pauses, partitions and operators; see ``fleet.play``."""
    outcome = play(seed)
    assert bool(outcome.packed) == bool(outcome.compact) == (seed % PACKED_EVERY == 2)


@pytest.mark.parametrize("seed", few_of(range(12), 1))
def test_extra_copies_stop_soon_after_a_partition_heals(seed: int) -> None:
    """OnPartition=keep; the others still have one copy at most, at any moment."""
    play(seed, keep=True)


@pytest.mark.parametrize("seed", few_of(range(12), 1))
def test_the_invariants_hold_when_etcd_keeps_the_log(seed: int) -> None:
    """Leaders change more slowly, and requests to etcd are lost."""
    play(seed, external=True)


@pytest.mark.parametrize("seed", [3, 5])
def test_five_machines(seed: int) -> None:
    """The same with five."""
    play(seed, size=5)


def test_a_seed_determines_its_run() -> None:
    """The same seed gives the same trace, step for step."""
    assert play(7) == play(7)


def _long_fence(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(lease, "KILL_SHARE", 3.0)
    patch.setattr(lease.MachineLease, "broken_invariant", lambda _: "")  # It would notice before the suite does.


def _ignore_holders(patch: pytest.MonkeyPatch) -> None:
    original = view_keeper.View

    class Nobody(dict[str, set[str]]):
        def get(self, *_: Any) -> Any:
            return set()

    def blind(*arguments: Any) -> view_keeper.View:
        view = original(*arguments)
        view.places.holders = Nobody()
        return view

    patch.setattr(view_keeper, "View", blind)


@pytest.mark.parametrize(
    ("plant", "seed"), [(_long_fence, 2), pytest.param(_ignore_holders, 18, marks=needs_interpreter)]
)
def test_a_planted_bug_is_caught(
    plant: Callable[[pytest.MonkeyPatch], None], seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A fence later than the lease; a move without waiting for the old copy."""
    plant(monkeypatch)
    for candidate in range(seed, seed + 100):  # the seed drifts as the product changes
        try:
            play(candidate)
        except FleetFailure as failure:
            assert "while it runs on" in str(failure)
            return
    pytest.fail("a hundred seeds did not notice")


def test_reports_of_a_stopping_supervisor_are_ignored() -> None:
    """A report that arrives after the unit's removal would otherwise keep it listed forever."""
    world = World(1, Faults())
    fleet = Fleet(1, 3, world)
    with world:
        for stage in fleet.machines:
            stage.start()
        fleet.do("unit.submit", files=[{"name": "u.service", "content": UNIT}])
        fleet.do("unit.start", units=["u.service"])
        [row] = fleet.do("unit.status", unit="u.service")["rows"]
        [host] = [m.host for m in fleet.machines if m.name == row["machine"]]
        manager = host.system.find("units/u.service")
        state = manager._mailbox.actor.state()
        fleet.do("unit.stop", units=["u.service"])
        fleet.do("unit.destroy", units=["u.service"])
        host.machine.tell(Report(state))
        world.run(2)
        assert not any(key.startswith(STATES) for key in host.raft.view.store.live)


def test_more_units_than_one_transaction_holds_are_placed_and_moved() -> None:
    """A hundred and fifty at once, and a third of them again when their machine is lost."""
    world = World(1, Faults())
    fleet = Fleet(1, 3, world)
    names = {f"many@{number}.service" for number in range(150)}
    with world:
        for stage in fleet.machines:
            stage.start()
        fleet.do("unit.submit", files=[{"name": "many@.service", "content": UNIT}])
        fleet.do("unit.start", units=sorted(names), seconds=60.0)
        assert {unit for unit, where in fleet.books.running.items() if where} == names
        lost = fleet.machines[2]
        lost.crash()
        assert world.run_until(lambda: {u for u, where in fleet.books.running.items() if where} == names, 60)


def test_reads_that_wait_have_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a quorum, reads beyond the limit are refused at once and the others time out; both say why."""
    monkeypatch.setattr("actors.replica.reads.READS_MAX", 10)
    with World(1, Faults()) as world:
        fleet = Fleet(1, 3, world)
        fleet.start()
        fleet.do("cluster.status")
        for machine_ in fleet.machines[1:]:
            machine_.crash()
        world.run(5)
        ask = fleet.machines[0].host.raft.ask
        asked = [ask(Query(lambda store: store.revision, True, 3.0), block=False) for _ in range(30)]
        world.run(0.1)
        refused = [future for future in asked if future.error is not None]
        assert len(refused) >= 20 and all("reads_max: 10 reads" in str(future.error) for future in refused)
        world.run(10)
        assert all(future.error is not None for future in asked)
        for machine_ in fleet.machines[1:]:
            machine_.start()
        fleet.do("cluster.status")
