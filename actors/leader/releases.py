"""Carries out the releases of applications, on the Raft leader.

``fleet/apps/release.py`` decides what to change next.  This actor collects the facts, and writes each decision in a
transaction that fails if the application or one of the edited units has changed meanwhile.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from typing import Any, ClassVar

from brain import commands
from brain.store import Item
from fleet.apps import one_off, relapses, release, replicas
from fleet.apps.parts import Seen
from fleet.apps.records import APPS, RELEASES, AppRecord, Change, Contents, Phase, release_key
from fleet.deploy.health import Run
from fleet.records import (
    ALIVE,
    DONE,
    PLACES,
    ROLLOUTS,
    STATES,
    UNITS,
    VERSIONS,
    VOLUME_OPERATIONS,
    VOLUMES,
    PlaceRecord,
    R,
    StateRecord,
    VolumeOperation,
    key_of,
    name_in,
    names_in,
)
from fleet.volumes import operations
from kernel._aliases import keep_old_names
from transport.router import Router

from ..ports import Ports
from ..stored_versions import StoredVersions
from .app_units import UnitStates, transaction
from .fetches import Fetch, Fetches
from .indexed import IndexedActor
from .leader_actor import Round, Transaction
from .maintenance_pages import lagging_ingresses
from .scheduler import Stranded, Unplaced

logger = logging.getLogger("argosy.releases")

#: Seconds between polls while a release is deployed, and for which changes are collected before one.
POLL_S, DEBOUNCE_S = 0.25, 0.02

#: The number of units that one round checks for whether they are stopping.
_CHECKED_MAX = 5_000

_contents = lru_cache(16)(Contents.load)


class Releases(IndexedActor):
    """Advances the deployments of all applications, one step at a time, while this host leads."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (APPS,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (
        RELEASES,
        UNITS,
        ROLLOUTS,
        VERSIONS,
        STATES,
        PLACES,
        DONE,
        ALIVE,
        VOLUME_OPERATIONS,
    )
    _KEEPS_MIRRORS: ClassVar[bool] = True
    OBSERVE_S: ClassVar[float] = POLL_S
    gather_s = DEBOUNCE_S

    def __init__(self, machine: str, ports: Ports, raft_ref: Any, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        self.on_lead()

    def on_lead(self) -> None:
        """Forget what another term has observed."""
        super().on_lead()
        self._busy: dict[str, AppRecord] = {}  # the applications that have a deployment
        self._relapsed: dict[str, AppRecord] = {}  # those whose live release is watched until it recovers
        self._fetches: dict[tuple[str, float], Fetches] = {}  # by application and the beginning of its release
        self._troubled: dict[str, dict[str, float]] = {}  # by application and unit: since when
        self._unplaced: dict[str, str] = {}
        self._closed: dict[str, float] = {}  # by application: the beginning of the release whose page is served
        self._stranded: set[str] = set()  # those of them that may wait until their deadline
        self._stopping: set[str] = set()  # units that are still on a machine that they have to leave
        self._unchecked: set[str] = set()  # units that may have joined or left those

    def on_mirror_ready(self) -> None:
        """Find the applications that have a deployment."""
        records = {name_in(APPS, key): AppRecord.load(item.value) for key, item in self.items(APPS).items()}
        self._busy = {name: record for name, record in records.items() if record.deployment is not None}
        self._relapsed = {name: record for name, record in records.items() if relapses.is_open(record)}
        self._stopping = set()
        self._unchecked = set(self.units_with(STATES))
        self.wake()

    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """Note which applications have a deployment, and poll soon."""
        if key.startswith(APPS):
            name, record = name_in(APPS, key), AppRecord.load(item.value) if item is not None else None
            self._busy.pop(name, None)
            if record is not None and record.deployment is not None:
                self._busy[name] = record
            self._relapsed.pop(name, None)
            if record is not None and relapses.is_open(record):
                self._relapsed[name] = record
        elif key.startswith(UNITS):
            self._unchecked.add(name_in(UNITS, key))
        elif key.startswith((STATES, PLACES)):
            self._unchecked.add(names_in(STATES if key.startswith(STATES) else PLACES, key)[1])
        if self.is_busy or key.startswith(APPS) or len(self._unchecked) >= _CHECKED_MAX:
            self.wake()

    @property
    def is_busy(self) -> bool:
        """Whether an application has a deployment, or is watched after one."""
        return bool(self._busy or self._relapsed)

    async def observe(self) -> None:
        """Ask the scheduler why units have no machine, and the ingresses about maintenance windows."""
        try:
            scheduler, prefixes = self.system.find("scheduler"), tuple(f"{name}-" for name in self._busy)
            self._unplaced = await self.ask(scheduler, Unplaced(), 1.0)
            own = tuple(unit for unit in self._unplaced if unit.startswith(prefixes))
            self._stranded = await self.ask(scheduler, Stranded(own), 1.0) if own else set()
        except Exception:  # it is busy or restarting
            self._unplaced = {}
        for name, record in list(self._busy.items()):
            with suppress(Exception):  # the replica is busy
                await self._observe_window(name, record)
        self.wake()

    async def _observe_window(self, name: str, record: AppRecord) -> None:
        """Note when the ingresses serve the maintenance page of a release that waits for that."""
        work, began = record.deployment, record.releases[-1].began
        if work is None or work.maintenance is None or work.phase is not Phase.FETCHING or not work.maintenance.since:
            return
        if self._closed.get(name) == began:
            return
        is_on = record.window is not None  # a person may have closed it again
        if not await lagging_ingresses(self, self._router, self._machine, name, is_on):
            self._closed[name] = began

    async def reconcile(self) -> Round:
        """Advance each deployment by a step."""
        self._fetches = {key: one for key, one in self._fetches.items() if key[0] in self._busy}
        self._troubled = {name: units for name, units in self._troubled.items() if name in self._busy}
        self._closed = {name: began for name, began in self._closed.items() if name in self._busy}
        self._check_stopping()
        if self._unchecked:
            return Round(again_s=0.0)
        if not self.is_busy:
            self._unplaced = {}
            return Round()
        units = self._units()
        steps = [self._advance(name, units) for name in sorted(self._busy)]
        steps += [self._watch(name, units) for name in sorted(self._relapsed)]
        return Round([step for step in steps if step is not None])

    def _units(self) -> UnitStates:
        return UnitStates(
            self.stored,
            self.items,
            lambda unit: self._records(StateRecord, STATES, unit),
            lambda unit: self._records(PlaceRecord, PLACES, unit),
            self._unplaced,
        )

    def _records(self, kind: type[R], prefix: bytes, unit: str) -> dict[str, R]:
        return {machine: kind.load(item.value) for machine, item in self.items_of(prefix, unit).items()}

    # -- one application ---------------------------------------------------------------------------

    def _advance(self, name: str, units: UnitStates) -> Transaction | None:
        """The next step of a deployment; None while there is nothing to write."""
        record, now = self._busy[name], self._ports.clock.wall()
        assert record.deployment is not None
        newest = record.releases[-1]
        stored = [self.items(RELEASES).get(release_key(name, number)) for number in (newest.number, record.current)]
        if any(
            item is None and n in record.kept for item, n in zip(stored, (newest.number, record.current), strict=True)
        ):
            return None  # that mirror is behind
        new, old = (_contents(item.value) if item is not None else Contents() for item in stored)
        is_stopping = self._is_stopping(name)
        parts = {*new.parts, *old.parts, *newest.changes}
        if record.deployment.phase is Phase.REMOVING:  # also what ``app scale`` and ``app run`` have added
            added = [*replicas.extra_templates(parts), *(unit for part in parts for unit in one_off.unit_names(part))]
            parts.update(unit for unit in added if unit in units.stored)
        seen = units.seen(name, sorted(parts))
        seen = self._timed(name, seen, is_stopping)
        images = self._images(name, record, new, seen) if record.deployment.phase is Phase.FETCHING else {}
        keys = (key_of(VOLUME_OPERATIONS, one) for one in record.deployment.restores)
        restores = {key: item for key in keys if (item := self.items(VOLUME_OPERATIONS).get(key)) is not None}
        loaded = [VolumeOperation.load(item.value) for item in restores.values()]
        busy = self._ending(seen) if restores or record.deployment.maintenance is not None else []
        shows_page = self._closed.get(name) == newest.began
        step = release.step(record, release.Facts(new, old, seen, now, images, is_stopping, loaded, busy, shows_page))
        if step.record == record and not step.edits and not step.proceeds:
            return None
        known = StoredVersions(units.stored, self.items(ROLLOUTS), self.items(VERSIONS))
        guards, steps = transaction(name, newest.number, step.edits, known, now)
        for (key, item), operation in zip(restores.items(), loaded, strict=True) if step.proceeds else ():
            guards.append(commands.modified_at(key, item.mod))
            steps.append(commands.put(key, operations.proceed(operation).dump()))
        key, after = key_of(APPS, name), step.record
        steps.append(commands.put(key, after.dump()) if after is not None else commands.delete(key))
        if step.replaces_live:
            steps.append(commands.put(release_key(name, record.current), new.dump()))
        if record.deployment.phase is Phase.PRUNING and (conversion := newest.conversion) and conversion.pin:
            steps.append(commands.delete(key_of(VOLUMES, conversion.machine, conversion.pin)))
        dropped = record.kept - (after.kept if after is not None else set())
        steps += [commands.delete(release_key(name, number)) for number in sorted(dropped)]
        if after is not None and after.releases[-1].failure != newest.failure:
            logger.warning("release %d of %s has failed: %s", newest.number, name, after.releases[-1].failure)
        return [commands.modified_at(key, self.items(APPS)[key].mod), *guards], steps

    def _watch(self, name: str, units: UnitStates) -> Transaction | None:
        record, key = self._relapsed[name], key_of(APPS, name)
        if (item := self.items(RELEASES).get(release_key(name, record.current))) is None:
            return None
        live = _contents(item.value)
        after = relapses.after_recovery(record, live, units.seen(name, live.parts), self._ports.clock.wall())
        guard = commands.modified_at(key, self.items(APPS)[key].mod)
        return ([guard], [commands.put(key, after.dump())]) if after != record else None

    def _ending(self, seen: dict[str, Seen]) -> list[str]:
        """The stopped units that still have processes."""
        stopped = (unit for one in seen.values() for unit, run in one.runs.items() if not run.is_launched)
        return [
            unit for unit in stopped if any(one.is_busy for one in self._records(StateRecord, STATES, unit).values())
        ]

    def _is_stopping(self, name: str) -> bool:
        """Whether a unit with the application's prefix is still on a machine that it has to leave."""
        prefix = f"{name}-"
        return any(unit.startswith(prefix) for unit in self._stopping)

    def _check_stopping(self) -> None:
        """Bring some of the changed units up to date in the set of those that are stopping."""
        for _ in range(min(len(self._unchecked), _CHECKED_MAX)):
            unit = self._unchecked.pop()
            machines = set(self.machines_of(STATES, unit))
            if machines and (unit not in self.stored or machines.difference(self.machines_of(PLACES, unit))):
                self._stopping.add(unit)
            else:
                self._stopping.discard(unit)

    def _timed(self, name: str, seen: dict[str, Seen], expects_room: bool) -> dict[str, Seen]:
        """The parts, judged by how long each unit's trouble lasts.  ``expects_room``: lacking a machine is none."""
        before, now = self._troubled.get(name, {}), self.now()
        troubled = self._troubled[name] = {}

        def judged(unit: str, run: Run) -> Run:
            if not run.is_troubled or (run.state.unplaced and (expects_room or unit in self._stranded)):
                return run
            since = troubled[f"{unit} {run.state.version}"] = before.get(f"{unit} {run.state.version}", now)
            return run.troubled_for(now - since)

        def all_judged(runs: Mapping[str, Run]) -> dict[str, Run]:
            return {unit: judged(unit, run) for unit, run in runs.items()}

        return {
            part: replace(one, runs=all_judged(one.runs), beside=all_judged(one.beside)) for part, one in seen.items()
        }

    def _images(self, name: str, record: AppRecord, new: Contents, seen: dict[str, Seen]) -> dict[str, str | None]:
        """Ask the live machines of new and changed containers to pull their images."""
        newest, found = record.releases[-1], dict[str, str | None]()
        assert record.deployment is not None
        if (name, newest.began) not in self._fetches:
            self._fetches[name, newest.began] = Fetches(self, self._machine, self._router, self.wake)
        fetches = self._fetches[name, newest.began]
        for part_name, change in newest.changes.items():
            part = new.parts.get(part_name)
            if part is None or not part.has_image or change not in (Change.CREATE, Change.UPDATE):
                continue
            if part.is_job and part.units and newest.is_proven:
                continue  # it does not run
            homes = {unit: self.machines_of(PLACES, unit) for unit in seen[part_name].runs}
            if not any(homes.values()) and (machine := record.deployment.fetch_on.get(part_name)):
                homes = {part.units[0] if part.units else part_name.replace("@.", "@1."): [machine]}
            for unit, machines in homes.items():
                alive = [machine for machine in machines if key_of(ALIVE, machine) in self.items(ALIVE)]
                outcomes = [fetches.outcome(Fetch(machine, unit, part.hash), part.content) for machine in alive]
                found[unit] = next(filter(None, outcomes), None if None in outcomes else "")
        return found


keep_old_names(globals())
