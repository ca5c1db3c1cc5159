"""The phases of a scheduler's pass, over a view of a few stored records and without the actor."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

import pytest
from msgspec.structs import replace

from actors.leader.scheduling.decisions import Pass
from actors.leader.scheduling.indexes.passes import CHECKS_MAX
from actors.leader.scheduling.leaving import drain, drop_unwanted, rebalance
from actors.leader.scheduling.losses import Losses
from actors.leader.scheduling.placing import place_missing
from actors.leader.scheduling.view import View
from actors.stored_units import new_record
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    ORDERS,
    PLACES,
    REBALANCE,
    STATES,
    UNITS,
    Desired,
    Drain,
    MachineRecord,
    Orders,
    PlaceRecord,
    PlannedMove,
    RebalancePlan,
    Record,
    StateRecord,
    key_of,
    load_moves,
    name_in,
)
from argosy_core.rules.unitfile import parser
from argosy_core.store.store import Item


class Stored:
    """Three machines, with the units of the test."""

    def __init__(self, **placed: str) -> None:
        self.items: dict[bytes, Item] = {}
        for machine in ("m1", "m2", "m3"):
            self.put(key_of(MACHINES, machine), MachineRecord(machine, "", "", {}, ""))
            self.put(key_of(ALIVE, machine), Orders())
        for name, machine in placed.items():
            unit = f"{name}.service"
            record = replace(new_record("[Service]\nExecStart=/bin/a\n"), desired=Desired.LAUNCHED)
            self.put(key_of(UNITS, unit), record)
            if machine:
                self.put(key_of(PLACES, machine, unit), PlaceRecord(record.content, record.hash, True))

    def put(self, key: bytes, record: Record) -> None:
        self.items[key] = Item(record.dump(), 1, 1, 1, 0, 0)

    def below(self, prefix: bytes) -> Mapping[bytes, Item]:
        return {key: item for key, item in self.items.items() if key.startswith(prefix)}

    def begin(self) -> Pass:
        view = View(self.below, lambda unit, record: parser.load(unit, record.content)[0], 1000.0)
        losses = Losses()
        losses.note(view, 0.0)
        return Pass(view, sorted(view.units), losses)


def changes(turn: Pass) -> list[tuple[str, str]]:
    """The placements that a pass writes and deletes."""
    steps = [step for _, steps in turn.steps.batches() for step in steps]
    return [(step[0], name_in(PLACES, step[1])) for step in steps if step[1].startswith(PLACES)]


def test_a_new_unit_goes_to_the_machine_with_the_fewest_units() -> None:
    turn = Stored(a="m1", b="m2", new="").begin()
    place_missing(turn)
    assert changes(turn) == [("put", "m3/new.service")] and turn.placed == 1


def test_a_stopped_unit_leaves_its_machine() -> None:
    stored = Stored(a="m1", b="m2")
    stored.put(key_of(UNITS, "a.service"), new_record("[Service]\nExecStart=/bin/a\n"))
    turn = stored.begin()
    drop_unwanted(turn)
    assert changes(turn) == [("delete", "m1/a.service")]


def test_units_leave_a_drained_machine() -> None:
    stored = Stored(a="m1", b="m2")
    stored.put(key_of(ORDERS, "m2"), Orders(drain=Drain(900.0, 2000.0, "maintenance")))
    turn = stored.begin()
    drain(turn)
    assert changes(turn) == [("delete", "m2/b.service")] and turn.moved["drain"] == 1


def draining(instances: int, most: int | str) -> Stored:
    """Instances that run on a drained machine; ``most`` may be unavailable."""
    stored = Stored()
    text = f"[Service]\nExecStart=/bin/a\n[X-Argosy]\nMaxUnavailable={most}\n"
    record = replace(new_record(text), desired=Desired.LAUNCHED)
    for unit in [f"api@{number}.service" for number in range(instances)]:
        stored.put(key_of(UNITS, unit), record)
        stored.put(key_of(PLACES, "m2", unit), PlaceRecord(text, record.hash, True))
        state = StateRecord(unit, "loaded", "active", "running", "success", "none", 0, record.hash, 0, 1, 1, {}, 0.0)
        stored.put(key_of(STATES, "m2", unit), state)
    stored.put(key_of(ORDERS, "m2"), Orders(drain=Drain(900.0, 2000.0, "maintenance")))
    return stored


@pytest.mark.parametrize("most", [1, 2])
def test_a_drain_stops_as_many_instances_at_once_as_their_template_allows(most: int) -> None:
    turn = draining(3, most).begin()
    drain(turn)
    assert turn.moved["drain"] == most


def test_a_drain_stops_a_percentage_of_the_instances() -> None:
    turn = draining(11, "30%").begin()
    drain(turn)
    assert turn.moved["drain"] == 3


def test_a_drain_checks_a_few_instances_in_each_pass_and_then_only_those_that_change() -> None:
    stored = draining(CHECKS_MAX + 1, 1)
    stored.below = lru_cache(stored.below)  # type: ignore[method-assign]
    view = stored.begin().view

    def moves() -> int:
        view.begin(1000.0)
        turn = Pass(view, [], Losses())
        drain(turn)
        return turn.moved["drain"]

    assert moves() == 0 and view.checks.is_checking
    assert moves() == 1 and not view.checks.is_checking
    state = key_of(STATES, "m2", "api@7.service")
    del stored.below(STATES)[state]
    view.update(state)
    view.begin(1000.0)
    assert list(view.unavailable("api@.service")) == ["api@7.service"]


def test_the_last_ten_moves_of_a_unit_are_kept() -> None:
    view = Stored(a="m1").begin().view
    (step,) = [step for number in range(12) for step in view.moved("a.service", "m1", "m2", str(number))]
    assert [move.why for move in load_moves(step[2])] == [str(number) for number in range(2, 12)]


def test_a_rebalance_makes_one_move_at_a_time_and_skips_units_that_have_left() -> None:
    stored = Stored(a="m1", b="m1", c="m1")
    moves = [PlannedMove(f"{unit}.service", "m1", "m2") for unit in ("gone", "a", "b")]
    stored.put(REBALANCE, RebalancePlan(tuple(moves), 6, 0.0))
    turn = stored.begin()
    rebalance(turn, stored.items[REBALANCE])
    assert changes(turn) == [("delete", "m1/a.service")]
    plan = next(step[2] for _, steps in turn.steps.batches() for step in steps if step[1] == REBALANCE)
    assert RebalancePlan.load(plan) == RebalancePlan(tuple(moves[2:]), 6, 1010.0)


def test_placements_are_written_at_once_unless_one_depends_on_another_change() -> None:
    stored = Stored(old="m1", **{f"new{n}": "" for n in range(200)})
    turn = stored.begin()
    place_missing(turn)
    [transactions] = turn.steps.rounds()
    assert len(transactions) == 4
    turn.remove("old.service", "m1")
    assert [len(transactions) for transactions in turn.steps.rounds()] == [1, 1, 1, 1]

    follower = new_record("[Service]\nExecStart=/bin/a\n[X-Fleet]\nMachineOf=new0.service\n")
    stored.put(key_of(UNITS, "follower.service"), replace(follower, desired=Desired.LAUNCHED))
    turn = stored.begin()
    place_missing(turn)
    assert [len(transactions) for transactions in turn.steps.rounds()] == [1, 1, 1, 1]
