"""One pass of the scheduler: the units it examines, and the changes it decides on.

The phases of a pass are functions over a :class:`Pass`, in ``leaving.py``, ``placing.py`` and
``reactions.py``.  They read the view and add steps; the scheduler writes these afterwards.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Literal

from argosy_core.rules.container.start_checks import served_by
from argosy_core.rules.ingress.pauses import PAUSES
from argosy_core.rules.records import ALIVE, PLACES, STATES, Move, PlaceRecord, PlannedMove, key_of, name_in
from argosy_core.rules.records.units import Relief, Sequel
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item

from ..leader_actor import Transaction
from . import pauses
from .inventory import LOST
from .losses import Losses
from .place_values import place_value
from .running_work import RunningWork
from .view import View

logger = logging.getLogger("argosy.scheduler")


class Steps:
    """Changes of the store, in groups that each have their conditions."""

    def __init__(self) -> None:
        self._groups: list[Transaction] = []
        self._are_independent = True

    def add(self, conditions: list[Compare], changes: list[Operation], is_independent: bool = False) -> None:
        """Make these changes together, if all conditions hold.

        ``is_independent``: they are right even if other independent changes are not made.
        """
        if changes:
            self._groups.append((conditions, changes))
            self._are_independent = self._are_independent and is_independent

    def rounds(self) -> list[list[Transaction]]:
        """The transactions that may be written at once; a round requires that those before it have succeeded."""
        batches = list(self.batches())
        return [batches] if batches and self._are_independent else [[batch] for batch in batches]

    def batches(self) -> Iterator[Transaction]:
        """The conditions and changes of each transaction, in order."""
        compares: dict[tuple[object, ...], Compare] = {}  # each once
        changes: list[Operation] = []
        written: set[bytes] = set()  # a transaction writes a key once: later changes go into the next
        for conditions, steps in self._groups:
            if max(len(conditions), len(steps)) > TXN_OPERATIONS_MAX:
                logger.error(
                    "a decision of more than %d steps cannot be written; it begins with %s %r",
                    TXN_OPERATIONS_MAX,
                    commands.name_of(steps[0]),
                    commands.key_of(steps[0]),
                )
                continue
            own = {tuple(condition): condition for condition in conditions}
            fresh = [condition for condition in own if condition not in compares]
            most = max(len(compares) + len(fresh), len(changes) + len(steps))
            keys = {commands.key_of(step) for step in steps}
            if changes and (most > TXN_OPERATIONS_MAX or keys & written):
                yield list(compares.values()), changes
                compares = {}
                changes = []
                written = set()
            compares.update(own)
            changes += steps
            written |= keys
        if changes:
            yield list(compares.values()), changes


#: Why a unit has to leave a machine, as metrics name it.
Reason = Literal["constraint", "drain", "failed", "machine-lost", "preempted", "rebalance", "replaced"]


class Pass:
    """The input and the decisions of one pass."""

    def __init__(self, view: View, units: list[str], losses: Losses) -> None:
        self.view = view
        self.units = units  # the units to examine, in order
        self.losses = losses
        self.steps = Steps()
        #: units to examine again after a delay
        self.waiting: set[str] = set()
        #: whether another pass is due after a delay
        self.is_pending = losses.are_pending(view)
        #: units that were not placed, and why
        self.unplaced: dict[str, str] = {}
        #: those of them that every machine refuses
        self.refused: list[str] = []
        #: units that were placed after the loss of a machine, and how many seconds ago that was lost
        self.recovering: dict[str, float] = {}
        #: placed units that the next pass need not check, unless something else changes first
        self.final: set[str] = set()
        #: whether it has begun to move volumes; only one operation begins at a time
        self.moves_volumes = False
        #: the block volumes to which it has given new homes
        self.rehomed: set[str] = set()
        #: units that were asked to leave their machines and stay, and why
        self.staying: dict[str, str] = {}
        #: the units that it has started on their next machines, while they still run
        self.relieved: set[str] = set()
        #: the moves of those that wait for an image outside a drain
        self.awaiting_images: dict[str, PlannedMove] = {}
        #: the running jobs, once a guard has needed them
        self.work: RunningWork | None = None
        #: replicated volumes that do not exist yet, and what their units wait for
        self.uncreated: dict[str, str] = {}
        #: drained machines whose clearances this pass changes; their units stay until the next one
        self.held_drains: set[str] = set()
        #: the units for whose stops it has begun a pause
        self.paused: list[str] = []
        self.placed = 0
        #: the machines on which units were placed
        self.targets: set[str] = set()
        self.moved = Counter[Reason]()  # units that left machines, by reason

    def is_drain_held(self, machine: str) -> bool:
        """Whether nothing may leave a drained machine in this pass."""
        return machine in self.held_drains or self.view.order(machine).is_drain_held

    def awaited_volume(self, unit: str) -> str:
        """Why a unit's file cannot be given to a machine before a volume is created; empty if it can."""
        users = self.view.volume_users.by_volume
        return next((why for volume, why in self.uncreated.items() if unit in users.get(volume, ())), "")

    def leave(self, unit: str, machine: str, why: str, reason: Reason, if_unclaimed: bool = False) -> None:
        """Take a unit off a live machine; it is placed elsewhere once it has ended there.  Phases call ``evict``.

        With ``if_unclaimed``, the change is not written if the machine claims the unit first.
        """
        logger.info("%s leaves %s: %s", unit, self.view.placements.machines[machine].name, why)
        conditions = [commands.absent(key_of(STATES, machine, unit))] if if_unclaimed else []
        pause = pauses.begin(self.view, unit, machine)
        if pause:
            self.paused.append(unit)
        move = self.view.stored_move(unit, self._departure(unit, machine, why, reason))
        self._delete_place(unit, machine, conditions, move + pause)
        self.view.unplace(unit, machine)
        self.moved[reason] += 1

    def _departure(self, unit: str, machine: str, why: str, reason: Reason) -> Move:
        """Describe a unit's departure from a live machine, and what has to follow it."""
        view = self.view
        spec = view.specs[unit]
        if not spec.is_service:
            return Move(round(view.now, 3), machine, "", why, reason)
        place = PlaceRecord.load(view.places[machine, unit].value)
        run = (place.hash, place.run) if place.launched else None
        if place.is_kept:  # The next run takes over, and does not have to wait longer than this one would.
            run = view.units[unit].run_id
        ties = view.placements.ties
        former = ties.home_after(Sequel.RETURN, [user.name.full for user in (spec, *view.placements.in_pod(spec))])
        sequel = Sequel.NONE
        may_return = machine in view.machines.draining or (reason in ("preempted", "replaced") and place.has_loose_data)
        if ties.data_home(unit) == machine and may_return:
            sequel = Sequel.DATA
        elif former and former != machine:
            return Move(round(view.now, 3), machine, "", why, reason, run, Sequel.RETURN, former)
        elif (reason in ("drain", "rebalance") or self._follows_volume(spec, machine)) and view.is_well(unit):
            state = view.states(unit).get(machine)
            served = served_by(state) if state is not None and spec.container is not None else None
            return Move(round(view.now, 3), machine, "", why, reason, run, Sequel.TRIAL, machine, served)
        return Move(round(view.now, 3), machine, "", why, reason, run, sequel, machine if sequel else "")

    def _follows_volume(self, spec: UnitSpec, machine: str) -> bool:
        """Whether a person is moving a volume of a unit away from a machine."""
        volumes = self.view.placements.volumes
        operations = (operation for volume in spec.volumes for operation in volumes.operations(volume))
        moves = (one for one in operations if one.kind == "move" and not (one.is_automatic or one.phase.is_over))
        return any(move.source == machine for move in moves)

    def update_pauses(self) -> None:
        """Resume the routes whose services are back, and pause those that a shutdown is about to affect."""
        self.is_pending = self.is_pending or bool(self.view.items(PAUSES))
        self.waiting.update(name_in(PAUSES, key) for key in self.view.items(PAUSES))
        for conditions, changes in pauses.upkeep(self.view, self.refused, self.paused):
            self.steps.add(conditions, changes, is_independent=True)

    def remove(self, unit: str, machine: str, *more: Operation) -> None:
        """Delete a unit's placement; ``more``: further operations of the same transaction."""
        self.delete_place(unit, machine, *more)
        self.view.unplace(unit, machine)

    def delete_place(self, unit: str, machine: str, *more: Operation) -> None:
        """Delete a unit's placement on a lost machine, where the view does not count it."""
        self._delete_place(unit, machine, [], more)

    def _delete_place(self, unit: str, machine: str, conditions: list[Compare], more: Iterable[Operation]) -> None:
        key = key_of(PLACES, machine, unit)
        is_unchanged = commands.modified_at(key, self.view.places[machine, unit].mod)
        self.steps.add([is_unchanged, *conditions], [commands.delete(key), *more])

    def place(
        self,
        unit: str,
        machine: str,
        instead_of: list[str] | None = None,
        chosen_by: str = "",
        relief: Relief | None = None,
    ) -> None:
        """Place a unit; ``instead_of``: lost machines, on which it must have no state any more."""
        view = self.view
        key = key_of(PLACES, machine, unit)
        conditions = [
            commands.absent(key),
            view.stored.guard(unit),
            commands.created_at(key_of(ALIVE, machine), view.machines.alive[machine].create),
            *view.data_guards(unit, machine),
            *view.kind_guards(unit),
        ]
        changes: list[Operation] = [
            commands.put(key, place_value(view, unit, machine, chosen_by=chosen_by, relief=relief))
        ]
        for lost in instead_of or ():
            old = key_of(PLACES, lost, unit)
            conditions.append(commands.modified_at(old, view.places[lost, unit].mod))
            conditions.append(commands.absent(key_of(STATES, lost, unit)))
            changes += [commands.delete(old), *view.moved(unit, lost, machine, LOST, "machine-lost")]
        if instead_of:
            changes += pauses.begin_after_loss(view, unit, instead_of[0])
        is_independent = unit not in view.kinds.followers and not view.dependencies.is_involved(unit)
        self.steps.add(conditions, changes, is_independent)
        view.assume(unit, machine)
        self.placed += 1
        self.targets.add(machine)

    def update_place(self, unit: str, machine: str, item: Item) -> None:
        """Write a unit's placement if its value has changed."""
        value = place_value(self.view, unit, machine, item)
        if item.value != value:
            if why := self.awaited_volume(unit):
                self.leave(unit, machine, why, "constraint")
                return
            key = key_of(PLACES, machine, unit)
            pause = pauses.begin_in_place(self.view, unit, machine, item.value, value)
            if pause:
                self.paused.append(unit)
            conditions = [commands.modified_at(key, item.mod), *self.view.kind_guards(unit)]
            self.steps.add(conditions, [commands.put(key, value), *pause])
