"""The scheduler's view of the fleet: what is stored, and what the current pass has decided.

Nothing here outlives the store's content, so the next leader decides as this one would.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from msgspec.structs import replace

from argosy_core.rules.apps.data_jobs import is_backup
from argosy_core.rules.deploy.overlap import in_front
from argosy_core.rules.ingress.floating import INGRESS_UNITS
from argosy_core.rules.records import (
    DONE,
    MOVES,
    ORDERS,
    REACTED,
    STATES,
    UNITS,
    VOLUMES,
    Desired,
    JobEnd,
    Move,
    Orders,
    PlaceRecord,
    StateRecord,
    UnitRecord,
    VolumeCopy,
    dump_list,
    key_of,
    name_in,
)
from argosy_core.rules.records.units import Sequel
from argosy_core.rules.scheduling.availability import Availability
from argosy_core.rules.scheduling.members import keep
from argosy_core.rules.scheduling.relief import machine_of_relief
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.usage import UNIT_VOLUMES_MAX
from argosy_core.rules.volumes.writes import writes_to_memory
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item

from ...replica.window import scan
from ...stored_units import template_of
from .inventory import moves_of, orders
from .new_volumes import none_written
from .view_index import ViewIndex

#: Prefixes of the further records of a unit.
BESIDE_UNITS = (REACTED, MOVES, DONE)
#: The number of moves that are stored for a unit.
MOVES_KEPT = 10
#: Units whose states are kept decoded, beside those with dependencies.
STATES_MAX = 10_000
#: Where the names of all units are found, including destroyed ones.
_NAMING = (REACTED, MOVES, DONE, UNITS)


def spec_of(unit: str, wanted: UnitRecord) -> UnitSpec | None:
    """The parsed file of a unit, perhaps that of all instances (see :class:`Specs`); None if it cannot be read."""
    template = template_of(unit)
    try:
        shared = parser.of_instances(template, wanted.content) if template else None
        return shared if shared is not None and not shared.volumes else parser.load_shared(unit, wanted.content)
    except ValueError:  # a timer, or a file that another version has accepted
        return None


class View(ViewIndex):
    """Answers the scheduler's questions, and tracks the decisions of a pass.

    A decision changes the view before it is written (:meth:`assume`, :meth:`unplace`); :meth:`begin`
    reverts to what is stored.
    """

    # -- decisions that are not written yet ---------------------------------------------------------

    def assume(self, unit: str, machine: str) -> None:
        """Count a unit as placed on a machine."""
        self.placements.place(unit, machine)
        self._note_missing(unit)
        self.places.stale[machine, unit] = None

    def unassume(self, unit: str, machine: str) -> None:
        """Count a unit as absent from a machine."""
        self.placements.remove(unit, machine)
        self.places.stale[machine, unit] = None

    def unplace(self, unit: str, machine: str) -> None:
        """Take a unit off a machine, where its copy may still be ending."""
        keep(self.places.placed, unit, machine, False)
        self.checks.note(unit)
        self.unassume(unit, machine)
        if machine in self.machines.alive:
            keep(self.places.holders, unit, machine, True)
            keep(self.placements.leaving, machine, unit, True)

    def moved(self, unit: str, machine: str, target: str, why: str, cause: str = "") -> list[Operation]:
        """The step that stores a unit's move."""
        return self.stored_move(unit, Move(round(self.now, 3), machine, target, why, cause))

    def amended(self, unit: str, sequel: Sequel) -> list[Operation]:
        """The step that changes the sequel of a unit's last move, unless this pass has moved it again."""
        if unit in self.this_pass.moves:
            return []
        moves = moves_of(self.kept(MOVES, unit))
        moves[-1] = replace(moves[-1], sequel=sequel)
        return [commands.put(key_of(MOVES, unit), dump_list(moves))]

    def stored_move(self, unit: str, move: Move) -> list[Operation]:
        """A transaction writes a key once, so later moves in the same pass extend the step of the first."""
        is_first = unit not in self.this_pass.moves
        if is_first:
            self.this_pass.moves[unit] = (moves_of(self.kept(MOVES, unit)), commands.put(key_of(MOVES, unit), b""))
        moves, step = self.this_pass.moves[unit]
        moves.append(move)
        step[:] = commands.put(commands.key_of(step), dump_list(moves[-MOVES_KEPT:]))
        return [step] if is_first else []

    def keep_data(self, unit: str, machine: str) -> None:
        """Bind a unit's volumes to a machine, as far as their data is on no other one."""
        spec = self.specs.get(unit)
        if spec is not None and spec.volumes:
            name = self.placements.machines[machine].name
            for volume, copy in self.placements.volumes.bind(spec, machine, name).items():
                self.this_pass.assumed_data[machine, volume] = copy

    def assume_copy(self, volume: str, machine: str, copy: VolumeCopy) -> None:
        """Change the record of a volume on a machine."""
        self.placements.volumes.set(volume, machine, copy)
        self.this_pass.assumed_data[machine, volume] = copy

    def unbind(self, volume: str, machine: str) -> None:
        """Take back what this pass has bound to a volume on a machine."""
        self.this_pass.assumed_data.pop((machine, volume), None)
        self._update_volume(machine, volume)

    def data_steps(self) -> Iterator[tuple[Compare, Operation]]:
        """A condition and a step for each volume that this pass bound to a machine."""
        for (machine, volume), copy in self.this_pass.assumed_data.items():
            yield self._volume_guard(machine, volume), commands.put(key_of(VOLUMES, machine, volume), copy.dump())

    def data_guards(self, unit: str, machine: str) -> list[Compare]:
        """Conditions that nobody has begun to move a unit's volumes from a machine."""
        spec = self.specs.get(unit)
        return [self._volume_guard(machine, volume) for volume in (spec.volumes if spec is not None else ())]

    def kind_guards(self, unit: str) -> list[Compare]:
        """Conditions that a unit's volumes are of the known kinds: its record may have overtaken theirs."""
        spec = self.specs.shared.get(unit)
        if spec is None or not spec.volumes or not self._items(CLUSTER):
            return []
        if 2 * len(spec.volumes) > UNIT_VOLUMES_MAX:  # there is no room for a second condition on each
            return [none_written(self._items)]
        return [self.unchanged(REPLICATED, volume) for volume in spec.volumes]

    def _volume_guard(self, machine: str, volume: str) -> Compare:
        return self.unchanged(VOLUMES, f"{machine}/{volume}")

    def unchanged(self, prefix: bytes, name: str) -> Compare:
        """The condition that a record is as this view has it, or still absent."""
        item = self.kept(prefix, name)
        return commands.modified_at(key_of(prefix, name), item.mod if item is not None else 0)

    def items(self, prefix: bytes) -> Mapping[bytes, Item]:
        """The stored items below a prefix."""
        return self._items(prefix)

    # -- machines and places ------------------------------------------------------------------------

    def order(self, machine: str) -> Orders:
        """The orders for a machine."""
        return orders(self._items(ORDERS).get(key_of(ORDERS, machine)))

    def have_all_returned(self, revision: int, seconds: float) -> bool:
        """Whether each live machine has taken its lease after a revision, and within the last seconds."""
        return all(
            item.mod > revision and self.now - self.machines.seen_since.get(machine, self.now) < seconds
            for machine, item in self.machines.alive.items()
        )

    def places_of(self, units: Iterable[str]) -> list[tuple[str, str, Item]]:
        """(machine, unit, item) of each placement of these units, in order."""
        pairs = sorted((machine, unit) for unit in units for machine in self.places.placed.get(unit, ()))
        return [(machine, unit, self.places[machine, unit]) for machine, unit in pairs]

    def machine_of_relief(self, unit: str) -> str:
        """The machine on which a unit starts while it still runs on another; see ``reliefs.py``."""
        machines = self.places.placed.get(unit, ())
        if len(machines) < 2 or unit in self.kinds.globals:
            return ""
        return machine_of_relief({machine: PlaceRecord.load(self.places[machine, unit].value) for machine in machines})

    def has_place(self, machine: str) -> bool:
        """Whether any unit is placed on a machine, apart from those that stay when it is lost."""
        return any(
            (machine, unit) in self.places and unit not in INGRESS_UNITS and unit not in STORAGE_UNITS
            for unit in self.places.by_machine.get(machine, ())
        )

    def changed_before(self, unit: str, machine: str) -> Iterator[str]:
        """Units on a machine whose records are older than this unit's: they were there first."""
        mine = self.stored[unit].revision, unit
        for other in self.placements.on.get(machine, ()):
            if other in self.stored and (self.stored[other].revision, other) < mine:
                yield other

    # -- units --------------------------------------------------------------------------------------

    def states(self, unit: str) -> dict[str, StateRecord]:
        """The states of a unit by machine."""
        if unit not in self.reports.decoded:
            if len(self.reports.decoded) >= len(self.kinds.related) + STATES_MAX:
                self.reports.decoded = {}
            machines = sorted({*self.places.placed.get(unit, ()), *self.places.holders.get(unit, ())})
            items = ((machine, self._items(STATES).get(key_of(STATES, machine, unit))) for machine in machines)
            self.reports.decoded[unit] = {
                machine: StateRecord.load(item.value) for machine, item in items if item is not None
            }
        return self.reports.decoded[unit]

    def is_over(self, unit: str) -> bool:
        """Whether a unit ran and has ended; the end of a job is stored, and outlives its machine."""
        if any(state.is_over for state in self.states(unit).values()):
            return True
        spec = self.specs.get(unit)
        return spec is not None and not spec.remain_after_exit and self.job_end(unit) is not None

    def is_well(self, unit: str) -> bool:
        """Whether a unit runs as it is wanted, and is healthy, on a live machine."""
        wanted = self.units[unit]
        end = self.job_end(unit)
        return (end is not None and (not end.machine or self.runs_once(unit))) or any(
            state.is_well(wanted.on(machine).run_id)
            and (machine, unit) in self.places
            and machine in self.machines.alive
            for machine, state in self.states(unit).items()
        )

    def is_worth_keeping(self, unit: str) -> bool:
        """Whether a unit is well, or gets requests although it is not.  One that has completed serves nobody."""
        if self.job_end(unit) is not None:
            return False
        states = (state for machine, state in self.states(unit).items() if machine in self.machines.alive)
        return self.is_well(unit) or any(in_front(state).gets_requests for state in states)

    def unavailable(self, template: str) -> Collection[str] | None:
        """The launched instances of a template that are not well; None if further passes must check them first."""
        known = self.checks.by_template.get(template)
        if known is None:
            known = self.checks.by_template[template] = Availability(self.stored.scan_instances(template))
        known.used_at = self.now
        self.checks.left -= known.check(self._is_down, self.checks.left, self._should_run)
        self.checks.is_checking = self.checks.is_checking or not known.is_known
        return known.down if known.is_known else None

    def launched_count(self, template: str) -> int:
        """The number of launched instances of a template for which :meth:`unavailable` has just answered."""
        return len(self.checks.by_template[template].launched)

    def _should_run(self, unit: str) -> bool:
        record = self.units.get(unit)
        return record is not None and record.desired is Desired.LAUNCHED and unit in self.specs.shared

    def _is_down(self, unit: str) -> bool:
        return self._should_run(unit) and not self.is_well(unit)

    def runs_once(self, unit: str) -> bool:
        """Whether no machine repeats a run of this unit that has completed.

        That holds for a backup, for a oneshot with lasting work that others start after, and for a service that neither
        a restart policy nor a timer starts again.
        """
        spec = self.specs.shared.get(unit)
        if spec is not None and spec.may_complete:
            return not self.timers.counts[unit]
        if spec is not None and spec.is_job and is_backup(spec):
            return True
        if spec is None or spec.type != "oneshot" or spec.is_global or not self.dependencies.services_of(unit):
            return False
        return not writes_to_memory(self.specs[unit])

    def may_report_data(self, unit: str) -> bool:
        """Whether a unit's state says if it has written data, which has to be recorded while its machine is alive."""
        spec = self.specs.shared.get(unit)
        ties = self.placements.ties
        return unit in ties.loose_data or unit in ties.placed_data or (spec is not None and bool(spec.movable_volumes))

    def job_end(self, unit: str) -> JobEnd | None:
        """The completion of a job in the wanted run, if there is one."""
        item = self.kept(DONE, unit)
        record = JobEnd.load(item.value) if item is not None else None
        return record if record is not None and record.run_id == self.units[unit].run_id else None

    def failures(self, unit: str, within: float) -> int:
        """How often a unit left a machine in the last ``within`` seconds because it had failed there."""
        moves = moves_of(self.kept(MOVES, unit))
        return sum(move.is_failure and self.now - move.time < within for move in moves)

    def kept(self, prefix: bytes, unit: str) -> Item | None:
        """A unit's record below another prefix."""
        return self._items(prefix).get(key_of(prefix, unit))

    def all_names(self) -> Iterator[str]:
        """The units, and those of which other records are left; the result may be read over many passes."""
        for prefix in _NAMING:
            for key in scan(self._items(prefix)):
                yield name_in(prefix, key)

    def importance(self, unit: str) -> int:
        """A unit's priority; units that are gone or cannot be read come first."""
        spec = self.specs.shared.get(unit)
        return spec.priority if spec is not None else 1_000_000

    def wanted(self, among: Iterable[str]) -> dict[str, UnitSpec]:
        """As :meth:`ranked`, with their specs."""
        return {unit: self.specs[unit] for unit in self.ranked(among)}

    def ranked(self, among: Iterable[str]) -> list[str]:
        """The units among these that belong on machines, the most important first.

        A unit is as important as those that follow it.
        """
        specs = {unit: spec for unit in sorted(among) if (spec := self._wanted(unit)) is not None}
        rank = {unit: spec.priority for unit, spec in specs.items()}
        followers = [spec for unit in self.dependencies.followers(specs) if (spec := self._wanted(unit)) is not None]
        seen: set[str] = set()  # a more important follower has reached these, and all that they follow
        for follower in sorted(followers, key=lambda one: -one.priority):
            followed = list(follower.machine_of)
            while followed:
                peer = followed.pop()
                peers = self._wanted(peer)
                if peers is not None and peer not in seen:
                    seen.add(peer)
                    if peer in rank:
                        rank[peer] = max(rank[peer], follower.priority)
                    followed += peers.machine_of
        names = list(specs)
        if self.placements.geography.distances:  # Those with data choose their sites before their clients do.
            names.sort(key=lambda name: not specs[name].volumes)
        return sorted(names, key=lambda name: (-rank[name], bool(specs[name].machine_of)))

    def _wanted(self, unit: str) -> UnitSpec | None:
        """The spec of a unit that belongs on a machine, perhaps with the name of another instance."""
        record = self.units.get(unit)
        return self.specs.shared.get(unit) if record is not None and record.desired is not Desired.INACTIVE else None
