"""The supervisors of a machine's units, of which there are two while a unit runs on both its sides.

The store has one placement and one state for a unit on a machine. This module divides the placement among the sides,
and combines their states. The supervisor of the side that serves has the actor path ``units/UNIT``, so that commands
such as ``app exec`` reach it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace

from argosy_core.rules.deploy import overlap
from argosy_core.rules.records import PlaceRecord, StateRecord
from argosy_core.rules.records.sides import local_names, name_on_side, unit_of
from argosy_core.store.store import Item
from kernel.actor import ActorStop, Ref
from kernel.system import System

from ..unit.messages import Placement


def placements_of(unit: str, item: Item) -> dict[str, Placement]:
    """Return what a stored placement asks of each side of its unit, by local name."""
    record = PlaceRecord.load(item.value)
    wanted = Placement(
        unit=unit,
        content=record.content,
        hash=record.hash,
        launched=record.launched,
        fence=item.create,
        run=record.run,
        keeps_running=record.on_partition == "keep",
        withdraws=record.withdraws,
        is_done=record.is_done,
        writes=record.writes,
        revision=item.mod if record.writes else 0,
        mounts=record.mounts,
        follows_storage=record.follows_storage,
        host_name=record.host_name,
        side=record.side,
        trial=record.trial,
        served=record.served,
        is_superseded=record.is_superseded,
        insight=record.insight,
    )
    run = record.previous
    if run is None:
        return {wanted.local_name: wanted}
    previous = replace(
        wanted,
        content=run.content,
        hash=run.hash,
        run=run.run,
        launched=not run.must_stop,
        side=1 - record.side,
        trial=None,
        served=None,
        insight=None,
        is_superseded=record.launched and run.hash != record.hash,
    )
    return {wanted.local_name: wanted, previous.local_name: previous}


def _paths_of(unit: str) -> list[str]:
    return [f"units/{name}" for name in local_names(unit)]


def supervisors_of(system: System, name: str) -> list[Ref]:
    """Return the supervisors of the unit that has this name or local name."""
    found = map(system.find, _paths_of(unit_of(name)))
    return [supervisor for supervisor in found if supervisor is not None]


class Supervisors:
    """A part of the machine actor, whose ``placements`` it reads. ``spawn`` gets a local name and an actor path."""

    def __init__(self, system: System, placements: Mapping[str, Placement], spawn: Callable[[str, str], Ref]) -> None:
        self.by_name: dict[str, Ref] = {}
        #: The number of supervisors of each unit that has any.
        self.units = Counter[str]()
        self._system = system
        self._placements = placements
        self._spawn = spawn
        #: The supervisors that were told to stop, until they have.
        self._ending: dict[str, Ref] = {}
        self._states: dict[str, StateRecord] = {}
        #: The sides on which an earlier host process may have started a run, until their supervisors have looked.
        self._unknown: set[str] = set()

    def has_ended(self, name: str) -> bool:
        """Return whether the last supervisor of a side that was told to stop has done so."""
        if name in self._ending and not self._ending[name].is_alive():
            del self._ending[name]
        return name not in self._ending

    def is_free(self, name: str) -> bool:
        """Return whether a side can get a supervisor, because it has none."""
        return name not in self.by_name and self.has_ended(name)

    def start(self, name: str, may_be_running: bool) -> None:
        """Start the supervisor of a free side."""
        unit = unit_of(name)
        path = next(path for path in _paths_of(unit) if self._system.find(path) is None)
        self.by_name[name] = self._spawn(name, path)
        self.units[unit] += 1
        if may_be_running:
            self._unknown.add(name)

    def stop(self, name: str) -> None:
        """Stop the supervisor of a side on which nothing is left."""
        supervisor = self.by_name.pop(name, None)
        if supervisor is None:
            return
        supervisor.offer(ActorStop())
        self._ending[name] = supervisor
        self._states.pop(name, None)
        self._unknown.discard(name)
        unit = unit_of(name)
        self.units[unit] -= 1
        if not self.units[unit]:
            del self.units[unit]
        for other in local_names(unit):
            self._put_in_front(other)

    def last_state(self, name: str) -> StateRecord | None:
        """Return the last state of a side, or None if its supervisor has reported none."""
        return self._states.get(name)

    def note(self, name: str, state: StateRecord) -> None:
        """Record the report of a supervisor."""
        self._states[name] = state
        self._unknown.discard(name)

    def note_idle(self, name: str) -> None:
        """Record that nothing runs on a side, because its supervisor asks for permission to start."""
        self._unknown.discard(name)

    def with_claim(self, claim: StateRecord) -> StateRecord | None:
        """Return the state to store for a side that is about to start, as :meth:`combined` does for a report."""
        if self.units[claim.unit] < 2:
            return claim
        self.note(name_on_side(claim.unit, claim.side), claim)
        return self.combined(claim.unit)

    def combined(self, unit: str) -> StateRecord | None:
        """Return the state to store for a unit, or None if the stored one must stay until a side has reported."""
        names = local_names(unit)
        if not self._unknown.isdisjoint(names):
            return None
        states = [self._states[name] for name in sorted(names, key=self._wanted_first) if name in self._states]
        if not states:
            return None
        state = states[0]
        placement = self._placements.get(name_on_side(unit, state.side))
        if placement is not None and _has_missed_trial(state, placement):
            return None
        if len(states) == 2:
            is_other_kept = name_on_side(unit, states[1].side) in self._placements
            state = overlap.combined(state, states[1], is_other_kept)
        self._put_in_front(name_on_side(unit, overlap.in_front(state).side))
        return state

    def _wanted_first(self, name: str) -> tuple[bool, bool]:
        """Return a sort key that puts the side of the wanted run before that of the previous one."""
        placement = self._placements.get(name)
        return placement is None, placement is None or placement.trial is None

    def _put_in_front(self, name: str) -> None:
        """Give the unit's own actor path to the supervisor of a side, if that has one."""
        front, back = _paths_of(unit_of(name))
        supervisor = self.by_name.get(name)
        if supervisor is not None and self._system.find(back) is supervisor:
            self._system.swap_names(front, back)


def _has_missed_trial(state: StateRecord, placement: Placement) -> bool:
    """Return whether a state is from before its run was put on trial, and so from before it was checked again."""
    is_same_run = (state.hash, state.fence, state.run) == placement.start
    return is_same_run and placement.trial is not None and state.trial is None
