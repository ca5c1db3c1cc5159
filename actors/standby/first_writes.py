"""What the recovery of the store writes for a takeover, before any actor sees that store.

So no unit starts before its data has returned, and no other operation continues with the lost machines in mind.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator

from msgspec.structs import replace

from argosy_core.rules.apps.records import APPS, AppRecord, release_key, set_of
from argosy_core.rules.apps.releases.history import fail, finish
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.backups import tasks
from argosy_core.rules.causes import Cause
from argosy_core.rules.ingress.floating import FLOATING_UNIT
from argosy_core.rules.ingress.records import CONFIG, UNIT, IngressConfig
from argosy_core.rules.records import ORDERS, PLACES, ROLLOUTS, UNITS, Desired, Orders, UnitRecord, key_of
from argosy_core.rules.retirement.records import RETIREMENT
from argosy_core.rules.standby import steps
from argosy_core.rules.standby.planning import is_undone
from argosy_core.rules.standby.takeover import TAKEOVER, Group, Survivors, Takeover
from argosy_core.rules.unitfile import dialect, names, parser
from argosy_core.rules.volumes import operations
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Store

from ..leader.scheduling import inventory
from ..leader.volumes import volume_records
from ..stored_units import new_record, skip
from .last_known import StoreView


def first_writes(store: Store, takeover: Takeover) -> list[Operation]:
    """Return the commands to apply one by one, after ``forget_machines`` and before the store is saved."""
    view = StoreView(store)
    writes = [*_ended_operations(store, view, takeover), *_opened_standby(view, takeover.machine)]
    earlier = view.find(Takeover, TAKEOVER)
    groups = []
    for group in takeover.groups:
        halt = _Halt(view, takeover, group)
        groups.append(halt.stop(earlier.of_application(group.name) if earlier is not None else None))
        writes += halt.writes
    return [*writes, commands.put(TAKEOVER, replace(takeover, groups=tuple(groups)).dump())]


def _ended_operations(store: Store, view: StoreView, takeover: Takeover) -> Iterator[Operation]:
    """Fail the operations on volumes that would only wait for a lost machine, or for a restore that has ended."""
    interrupted = {group.name for group in takeover.groups if group.is_interrupted}
    for operation in inventory.volume_operations(view.items):
        if operation.phase.is_over or not (stored := volume_records.read(store, operation.id, takeover.ordered_at)):
            continue
        facts = dataclasses.replace(
            stored.facts,
            alive=stored.facts.alive | {takeover.machine},
            absent_s=operations.MACHINE_WAIT_S,
            is_abandoned=operation.application in interrupted,
        )
        update = operations.decide(operation, facts)
        if isinstance(update, operations.Update) and update.operation.phase.is_over:
            yield from stored.transaction(update)[1]


def _opened_standby(view: StoreView, machine: str) -> Iterator[Operation]:
    """Let the standby take units and visitors."""
    if (orders := view.find(Orders, ORDERS, machine)) is not None and orders.drain is not None:
        yield commands.put(key_of(ORDERS, machine), replace(orders, drain=None).dump())
    yield commands.delete(RETIREMENT)
    config = view.find(IngressConfig, CONFIG)
    if config is None or view.admits_ingress(machine):
        return
    yield commands.put(CONFIG, replace(config, machine_metadata=()).dump())
    for unit in (UNIT, FLOATING_UNIT):
        if (record := view.find(UnitRecord, UNITS, unit)) is not None:
            lines = dialect.unmarked(record.content).splitlines(keepends=True)
            text = "".join(line for line in lines if not line.startswith("MachineMetadata="))
            if dialect.dialect_of(record.content) is dialect.Dialect.CURRENT:
                text = dialect.marked(text, record.content)
            changed = replace(record, content=text, hash=parser.content_hash(text), next=None)
            yield commands.put(key_of(UNITS, unit), changed.dump())


class _Halt:
    """Stops one group, and ends the release, the restore or the backup that it was in."""

    def __init__(self, view: StoreView, takeover: Takeover, group: Group) -> None:
        self.writes: list[Operation] = []
        self._view = view
        self._takeover = takeover
        self._group = group
        self._units = dict(view.owned.get(group.name, {}))
        self._completed = set(view.ends_of(self._units))
        self._live = view.live(group.name)

    def stop(self, earlier: Group | None) -> Group:
        """Return the group with the units to start and to wait for.  ``earlier`` is it in an unfinished takeover."""
        group = replace(self._group, since=self._takeover.ordered_at)
        if not group.is_interrupted:
            return replace(group, awaited=self._awaited(self._launched()))
        wanted = set(earlier.to_start if earlier is not None else ())
        if (app := self._view.find(AppRecord, APPS, group.name)) is not None:
            wanted.update(self._end_data_jobs())
            if is_undone(app):
                wanted.update(self._undo_release(app))
        wanted = wanted.union(self._launched()).intersection(self._units) - self._completed
        for unit in sorted(wanted):
            # The scheduler would let a unit that needs a machine give up its movable volumes.
            is_here = unit.endswith(".timer") or self._view.has(PLACES, self._takeover.machine, unit)
            self._put(unit, replace(self._units[unit], desired=Desired.LOADED if is_here else Desired.INACTIVE))
        return replace(group, to_start=steps.in_start_order(list(wanted), self._live), awaited=self._awaited(wanted))

    def _launched(self) -> set[str]:
        launched = (unit for unit, record in self._units.items() if record.desired is Desired.LAUNCHED)
        return {unit for unit in launched if not names.parse(unit).is_template}

    def _awaited(self, units: set[str]) -> tuple[str, ...]:
        """Leave out the jobs that only a timer or a person has started."""
        started = {unit for part in self._live.parts.values() for unit in part.units}
        specs = {unit: self._view.units.spec(unit) for unit in units.difference(self._group.excused)}
        return tuple(sorted(unit for unit, spec in specs.items() if unit in started or (spec and not spec.is_job)))

    def _put(self, unit: str, record: UnitRecord) -> None:
        self._units[unit] = record
        self.writes.append(commands.put(key_of(UNITS, unit), record.dump()))

    def _end_data_jobs(self) -> tuple[str, ...]:
        """End the application's backup and restore, and return the units that the latter has stopped."""
        name = self._group.name
        jobs = {unit: stored.record for unit, stored in self._view.data_jobs.items() if tasks.is_unit_of(name, unit)}
        for unit in jobs.keys() - self._view.ends_of(jobs).keys():
            self.writes.append(commands.put(key_of(UNITS, unit), replace(jobs[unit], desired=Desired.INACTIVE).dump()))
        self.writes.append(commands.delete(key_of(RESTORES, name)))
        request = self._view.find(RestoreRecord, RESTORES, name)
        return request.stopped if request is not None else ()

    def _undo_release(self, app: AppRecord) -> set[str]:
        """Give the units their live files at once, and return those that the release may have stopped."""
        assert app.deployment is not None
        name = self._group.name
        now = self._takeover.ordered_at
        newest = app.releases[-1]
        changed = {*newest.changes, *app.deployment.progress}
        for part_name in sorted(changed):
            self.writes.append(commands.delete(key_of(ROLLOUTS, part_name)))
            self._put_back(part_name, newest.number)
        ended = finish(fail(app, f"{self._takeover.first} was lost", cause=Cause.MACHINE), now)
        keeps_data = self._group.choices.survivors is not Survivors.RESTORE and any(
            volume.has_survived for volume in self._group.volumes
        )
        if app.window is not None and app.window.release == newest.number and not keeps_data:
            ended = replace(ended, window=None)  # The backup is older than the migration.
        self.writes.append(commands.put(key_of(APPS, name), ended.dump()))
        self.writes += [commands.delete(release_key(name, number)) for number in sorted(app.kept - ended.kept)]
        plan = app.deployment.maintenance
        parts = (self._live.parts.get(part) for part in changed.union(plan.stops if plan is not None else ()))
        return {unit for part in parts if part is not None for unit in part.units}.difference(app.deployment.stopped)

    def _put_back(self, name: str, number: int) -> None:
        """Return one part to the live release.  A job's earlier run counts, as in any rollback."""
        part = self._live.parts.get(name)
        units = {name, *part.units} if part is not None else set()
        for unit in [unit for unit in self._units if name in (unit, names.parse(unit).template) and unit not in units]:
            del self._units[unit]
            self.writes.append(commands.delete(key_of(UNITS, unit)))
        if part is None:
            return
        for unit in sorted(units):
            before = self._units.get(unit) or replace(new_record(part.content), run=number)
            record = replace(
                before,
                content=part.content,
                hash=part.hash,
                set=set_of(self._group.name),
                replicas=part.replicas if unit == name else None,
                next=None,
                trial=None,
                previous=None,
                is_superseded=False,
            )
            if part.is_job and unit in part.units and (unit not in self._completed or before.hash != part.hash):
                record = replace(record, desired=Desired.LAUNCHED)
                self.writes.append(skip(unit, record, self._takeover.ordered_at))
                self._completed.add(unit)
            self._put(unit, record)
