"""A machine claims a unit in the store before it starts it.  The claim never replaces a newer state."""

from __future__ import annotations

import pytest

from actors.local.store import StoreAccess
from actors.unit.messages import MayStart, Report
from actors.unit.permission import ANSWER_S
from argosy_core.rules.records import STATES, StateRecord, key_of
from argosy_core.store.store import Item
from kernel.sim import Faults, World

from ..fleet import UNIT, Fleet, play

KEY = key_of(STATES, "m1") + b"/u.service"


def _stored(fleet: Fleet) -> StateRecord:
    return StateRecord.load(fleet.machines[0].host.raft.view.store.live[KEY].value)


def _actual(fleet: Fleet) -> StateRecord:
    state: StateRecord = fleet.machines[0].host.system.find("units/u.service")._mailbox.actor.state()
    return state


def _start_unit(world: World) -> Fleet:
    fleet = Fleet(1, 1, world)
    fleet.start()
    fleet.do("unit.submit", files=[{"name": "u.service", "content": UNIT}])
    fleet.do("unit.start", units=["u.service"], no_block=True)
    return fleet


@pytest.mark.parametrize("outage_s", [ANSWER_S + fifths / 5 for fifths in range(1, 6)])
def test_a_claim_that_timed_out_does_not_replace_the_state_of_the_running_unit(
    outage_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The machine holds its lease but cannot read its states, so the supervisor gives up and asks again."""
    read = StoreAccess.list
    with World(1, Faults()) as world:

        async def read_after_outage(store: StoreAccess, prefix: bytes) -> dict[bytes, Item]:
            if prefix.startswith(STATES) and world.now < outage_s:
                raise TimeoutError
            return await read(store, prefix)

        monkeypatch.setattr(StoreAccess, "list", read_after_outage)
        fleet = _start_unit(world)
        world.run(outage_s + 5)
        assert _stored(fleet).sub == "running"
        assert _stored(fleet).token_hash == _actual(fleet).token_hash
        assert b"/services/u/u" in fleet.machines[0].host.raft.view.store.live


def test_a_waiting_claim_is_refused_once_the_supervisor_has_reported_again() -> None:
    """For example the claim of a supervisor that was killed, whose successor finds the unit running."""
    with World(1, Faults()) as world:
        fleet = _start_unit(world)
        world.run(5)
        machine, state = fleet.machines[0].host.machine, _actual(fleet)
        machine.ask(MayStart(state.unit, state.fence, "in flight"), block=False)
        waiting = machine.ask(MayStart(state.unit, state.fence, "waiting"), block=False)
        machine.tell(Report(state))
        world.run(5)
        assert waiting.value is False
        assert _stored(fleet) == state


@pytest.mark.parametrize("seed", [920043, 920128])
def test_seeds_in_which_a_claim_outlasts_its_timeout(seed: int) -> None:
    """The late claim would leave running units in ``start-pre``, and unannounced."""
    play(seed, agents=3)
