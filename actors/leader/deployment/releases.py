"""This actor carries out the releases of applications. It is active only on the Raft leader.

The pure function ``step`` in ``argosy_core/rules/apps/releases/release.py`` decides what to change next. This actor
collects the facts for it, and writes each decision in a transaction that fails if the application or one of the edited
units has changed in the meantime. All progress is in the store, so the next leader can continue a release.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any, ClassVar

from argosy_core.rules.apps import one_off, replicas
from argosy_core.rules.apps.parts import Seen, migrations_in
from argosy_core.rules.apps.records import (
    APPS,
    RELEASES,
    AppRecord,
    Change,
    Contents,
    PathConversion,
    Phase,
    release_key,
)
from argosy_core.rules.apps.releases import live_monitoring, readiness, relapses, release
from argosy_core.rules.apps.releases.failure_logs import FAILURE_LOGS
from argosy_core.rules.apps.releases.states import broken_by
from argosy_core.rules.apps.remembered import REMEMBERED
from argosy_core.rules.backups import tasks
from argosy_core.rules.deploy.health import Run
from argosy_core.rules.ingress.pauses import PAUSES, Pause
from argosy_core.rules.records import (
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
    Record,
    StateRecord,
    VolumeOperation,
    key_of,
    name_in,
)
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.volumes import operations
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.defects import report_if_defect, suppress_and_report
from transport.router import Router

from ...ports import Ports
from ...stored_versions import StoredVersions
from ..indexed import IndexedActor
from ..leader_actor import Round, Transaction
from ..scheduling.scheduler import Stranded, Unplaced
from . import backup_units
from .app_units import UnitStates, Verdicts, transaction
from .failure_logs import RecentStates, keep_log
from .fetches import Fetch, Fetches
from .hanging_sites import HangingSites
from .maintenance_pages import lagging_ingresses
from .open_ports import OpenPorts

logger = logging.getLogger("argosy.releases")

#: The seconds between two polls while a release is being deployed.
POLL_S = 0.25
#: The seconds for which changes in the store are collected before the next round.
DEBOUNCE_S = 0.02

#: The maximum number of units that one round checks for whether they are stopping, so that a round stays short.
_CHECKED_MAX = 5_000
#: After applications with this many units in total, a round leaves the others to the next one.
_ROUND_UNITS_MAX = 1_000
#: A step costs time for each unit of its application. After one that had nothing to do, the application rests for this
#: many seconds per unit, so that the starts of a large service are judged together instead of one by one.
_REST_S_PER_UNIT = 0.003
#: The longest such rest, in seconds.
_REST_S_MAX = 0.75

#: Decodes the unit files of a release. Every round reads the same few releases, so the result is cached.
_load_contents = lru_cache(64)(Contents.load)


def _load_record(item: Item) -> AppRecord:
    """Decode an application's record. A live release that is still monitored counts as being deployed."""
    return live_monitoring.reopened(AppRecord.load(item.value))


def _additions(parts: set[str]) -> list[str]:
    """Return the names of the units that ``app scale`` and ``app run`` may add to these parts."""
    return [*replicas.extra_templates(parts), *(unit for part in parts for unit in one_off.unit_names(part))]


def _unpinning(conversion: PathConversion) -> list[commands.Operation]:
    """Return the writes that free the units from the machine of a host path, once their data has left that."""
    pins = filter(None, (conversion.pin, *conversion.inner_pins))
    return [commands.delete(key_of(VOLUMES, conversion.machine, pin)) for pin in pins]


class Releases(IndexedActor):
    """This actor advances the deployments of all applications, one step at a time, while its host leads.

    It also watches applications with a relapse, which means that the previous release still fails after a rollback, and
    clears the relapse when they recover.
    """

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
        PAUSES,
    )
    _KEEPS_MIRRORS: ClassVar[bool] = True
    OBSERVE_S: ClassVar[float] = POLL_S
    gather_s = DEBOUNCE_S

    def __init__(self, machine: str, ports: Ports, raft_ref: Any, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        #: The changes of applications since :meth:`broken_invariant` was last called. On a host it stays None.
        self._unverified: list[tuple[bytes, Item | None, Item]] | None = None
        self.on_lead()

    def broken_invariant(self) -> str:
        """Check each change of an application's record that has arrived since the last call, whoever has made it."""
        changes = self._unverified or ()
        self._unverified = []
        for key, before, after in changes:
            if broken := broken_by(AppRecord.load(before.value) if before else None, AppRecord.load(after.value)):
                return f"application {name_in(APPS, key)}: {broken}"
        return ""

    def on_lead(self) -> None:
        """Reset everything that was observed in an earlier Raft term, because it may be out of date."""
        super().on_lead()
        # The applications that have a deployment in progress, by name.
        self._deploying: dict[str, AppRecord] = {}
        # The applications whose live release fails after a rollback, by name.
        self._relapsed: dict[str, AppRecord] = {}
        # The image pulls of each release, by the application's name and the release's start time.
        self._fetches: dict[tuple[str, float], Fetches] = {}
        # Since when each unit has been in trouble, by application and then by "UNIT VERSION".
        self._troubled_since: dict[str, dict[str, float]] = {}
        # The scheduler's reason for each unit that has no machine.
        self._unplaced: dict[str, str] = {}
        # The start time of the release whose maintenance page all ingresses have confirmed, by application.
        self._page_confirmed: dict[str, float] = {}
        # The ingresses that have confirmed so far, by application, the release's start time and the window's state.
        self._confirmations: dict[tuple[str, float, bool], set[str]] = {}
        # The routed ports of the releases that wait for nothing else, by application and the release's start time.
        self._open_ports: dict[tuple[str, float], OpenPorts] = {}
        # What the ingresses say about the visitors of those applications.
        self._hanging_sites = HangingSites(self, self._router, self._machine, self._ports.clock.wall())
        # The unplaced units that wait for a machine or a volume to come back. They fail only at their deadline.
        self._stranded: set[str] = set()
        # The units that are still on a machine that they have to leave.
        self._stopping: set[str] = set()
        # The units whose records have changed since `_stopping` was last updated for them.
        self._unchecked: set[str] = set()
        # The verdicts on the units of those applications, until their records change.
        self._verdicts = Verdicts()
        self._recent_states = RecentStates()
        # The time before which each application gets no further step, unless its record changes.
        self._rests_until: dict[str, float] = {}
        # The applications that the last round had no time for, and the number of units that the current one has seen.
        self._deferred: deque[str] = deque()
        self._round_units = 0

    def on_mirror_ready(self) -> None:
        """Rebuild the lists of applications that need attention, after a mirror has read the store afresh."""
        records = {name_in(APPS, key): _load_record(item) for key, item in self.items(APPS).items()}
        self._deploying = {name: record for name, record in records.items() if record.deployment is not None}
        self._relapsed = {name: record for name, record in records.items() if relapses.is_open(record)}
        self._stopping = set()
        self._unchecked = set(self.units_with(STATES))
        self._verdicts = Verdicts()
        self._rests_until = {}
        self.wake()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Index a changed key. In the simulator, also keep the change of an application for its check."""
        if self._unverified is not None and item is not None and key.startswith(APPS):
            self._unverified.append((key, before, item))
        super().on_change(key, item, before)

    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """Update the bookkeeping for one changed key, and schedule a round if there may be work to do."""
        if key.startswith(APPS):
            name = name_in(APPS, key)
            record = _load_record(item) if item is not None else None
            before = self._deploying.pop(name, None)
            if (
                before is not None
                and record is not None
                and record.releases[-1].log_span
                and not before.releases[-1].log_span
            ):
                self.start_task(keep_log(self, name, record.releases[-1].began))
            if record is not None and record.deployment is not None:
                self._deploying[name] = record
            self._relapsed.pop(name, None)
            if record is not None and relapses.is_open(record):
                self._relapsed[name] = record
            self._rests_until.pop(name, None)
            if name not in self._deploying:
                self._verdicts.forget_application(name)
        elif unit := self._verdicts.note(key):
            self._unchecked.add(unit)
            if self._deploying and item is not None and key.startswith(STATES):
                self._recent_states.note(unit, item.value)
            if 1 < len(self._unchecked) < _CHECKED_MAX:
                return  # If a round is needed, the first of these changes has scheduled it.
        if self.is_busy or key.startswith(APPS) or len(self._unchecked) >= _CHECKED_MAX:
            self.wake()

    def _set_unplaced(self, reasons: dict[str, str]) -> None:
        """Take over the scheduler's reasons for units without a machine, on which their verdicts depend."""
        for unit, _ in self._unplaced.items() ^ reasons.items():
            self._verdicts.runs.pop(unit, None)
        self._unplaced = reasons

    @property
    def is_busy(self) -> bool:
        """Return whether any application is being deployed, or is being watched for recovery after a rollback."""
        return bool(self._deploying or self._relapsed)

    async def observe(self) -> None:
        """Collect the facts that are not in the store.

        The scheduler knows why units have no machine, and the ingresses know whether they serve a maintenance page,
        and which ports they can connect to.
        """
        try:
            scheduler = self.system.find("scheduler")
            prefixes = tuple(f"{name}-" for name in self._deploying)
            self._set_unplaced(dict(await self.ask(scheduler, Unplaced(), 1.0)))
            deployed_units = tuple(unit for unit in self._unplaced if unit.startswith(prefixes))
            self._stranded = await self.ask(scheduler, Stranded(deployed_units), 1.0) if deployed_units else set()
        except Exception as error:  # The scheduler is busy or restarting.
            report_if_defect(error)
            self._set_unplaced({})
        for name, record in list(self._deploying.items()):
            with suppress_and_report():  # The store is busy; the next poll asks again.
                await self._observe_window(name, record)
                await self._observe_ports(name, record)
        with suppress_and_report():
            await self._hanging_sites.poll(self._followed_releases())
        self.wake()

    async def _observe_ports(self, name: str, record: AppRecord) -> None:
        """Ask the ingresses for the application's open ports, once no old instance can be mistaken for a new one."""
        if record.deployment is None or not readiness.is_due(record.deployment):
            return
        key = (name, record.releases[-1].began)
        if key not in self._open_ports:
            self._open_ports[key] = OpenPorts(self, self._router, self._machine, name)
        await self._open_ports[key].poll()

    async def _observe_window(self, name: str, record: AppRecord) -> None:
        """Record when all ingresses serve the maintenance page, if the application's release is waiting for that."""
        deployment = record.deployment
        began = record.releases[-1].began
        if deployment is None or deployment.maintenance is None:
            return
        if deployment.phase is not Phase.FETCHING or not deployment.maintenance.since:
            return
        if self._page_confirmed.get(name) == began:
            return
        is_on = record.window is not None  # A person may have closed the window in the meantime.
        self._confirmations.pop((name, began, not is_on), None)
        confirmed = self._confirmations.setdefault((name, began, is_on), set())
        if not await lagging_ingresses(self, self._router, self._machine, name, is_on, confirmed):
            self._page_confirmed[name] = began

    async def reconcile(self) -> Round:
        """Return the transactions that advance each deployment by one step, and that clear recovered relapses."""
        self._fetches = {key: fetches for key, fetches in self._fetches.items() if key[0] in self._deploying}
        self._troubled_since = {name: units for name, units in self._troubled_since.items() if name in self._deploying}
        self._page_confirmed = {name: began for name, began in self._page_confirmed.items() if name in self._deploying}
        self._confirmations = {key: ids for key, ids in self._confirmations.items() if key[0] in self._deploying}
        self._open_ports = {key: ports for key, ports in self._open_ports.items() if key[0] in self._deploying}
        self._recent_states.follow(self._deploying)
        self._check_stopping()
        if self._unchecked:  # No decision is made until it is known which units are stopping.
            return Round(again_s=0.0)
        if not self.is_busy:
            self._set_unplaced({})
            return Round()
        units = self._unit_states()
        now = self.now()
        self._rests_until = {name: until for name, until in self._rests_until.items() if until > now}
        again_s = min(self._rests_until.values(), default=math.inf) - now
        if self._deferred:
            again_s = 0.0  # The other applications may have changed since their turn.
        else:
            self._deferred.extend(sorted(self._deploying.keys() - self._rests_until.keys()))
        steps = []
        self._round_units = 0
        while self._deferred and self._round_units < _ROUND_UNITS_MAX:
            if (name := self._deferred.popleft()) in self._deploying:
                steps.append(self._advance(name, units))
        steps += [self._watch_relapse(name, units) for name in sorted(self._relapsed)]
        return Round([step for step in steps if step is not None], 0.0 if self._deferred else again_s)

    def _unit_states(self) -> UnitStates:
        """Return a view of the mirrored units, from which the state of an application's parts is judged."""
        return UnitStates(
            stored=self.stored,
            items=self.items,
            states_of=lambda unit: self._records_by_machine(StateRecord, STATES, unit),
            places_of=lambda unit: self._records_by_machine(PlaceRecord, PLACES, unit),
            refusals=self._unplaced,
            verdicts=self._verdicts.runs,
            instances=self._verdicts.instances,
        )

    def _records_by_machine[R: Record](self, kind: type[R], prefix: bytes, unit: str) -> dict[str, R]:
        """Decode a unit's state or placement records, and return them by the id of their machine."""
        return {machine: kind.load(item.value) for machine, item in self.items_of(prefix, unit).items()}

    # -- one application ---------------------------------------------------------------------------

    def _advance(self, name: str, units: UnitStates) -> Transaction | None:
        """Return the transaction for the next step of an application's deployment, or None if there is nothing to
        write.
        """
        record = self._deploying[name]
        now = self._ports.clock.wall()
        assert record.deployment is not None
        newest = record.releases[-1]
        numbers = (newest.number, record.current)
        release_items = [self.items(RELEASES).get(release_key(name, number)) for number in numbers]
        if any(item is None and number in record.kept for item, number in zip(release_items, numbers, strict=True)):
            return None  # The mirror of the releases lags behind that of the applications.
        new, old = (_load_contents(item.value) if item is not None else Contents() for item in release_items)

        # Collect the facts, and decide.
        parts = {*new.parts, *old.parts, *newest.changes}
        stopping = self._stopping_parts(name, parts)
        if record.deployment.phase is Phase.REMOVING:  # Also remove the units that `app scale` and `app run` added.
            parts.update(unit for unit in _additions(parts) if unit in units.stored)
        seen = units.seen(name, sorted(parts))
        seen = self._apply_trouble_timeout(name, seen, bool(stopping))
        images = self._pull_images(name, record, new, seen) if record.deployment.phase is Phase.FETCHING else {}
        restore_items = self._restore_items(record.deployment.restores)
        restores = [VolumeOperation.load(item.value) for item in restore_items.values()]
        may_rename = Change.DESTROY in newest.changes.values()
        stops_units = restore_items or record.deployment.maintenance is not None or may_rename
        busy = self._still_running(seen) if stops_units else []
        shows_page = self._page_confirmed.get(name) == newest.began
        ports = self._open_ports.get((name, newest.began))
        closed = ports.closed if ports is not None else lambda units: None
        pull_idle_s = self._fetches[name, newest.began].idle_s if images else math.inf
        facts = release.Facts(
            new=new,
            old=old,
            seen=seen,
            now=now,
            images=images,
            is_stopping=bool(stopping),
            stopping=stopping,
            restores=restores,
            busy=busy,
            shows_page=shows_page,
            closed=closed,
            pull_idle_s=pull_idle_s,
            application=name,
            awaited=units.awaited,
            held={name_in(PAUSES, key) for key in self.items(PAUSES)},
            pausing=self._pausing(now) if newest.restores else (),
            visits=self._hanging_sites.visits(name, newest.began),
            has_repository=tasks.backup_unit(name) in units.stored,
            backup=units.backup_before(name, newest.number) if record.deployment.backup is not None else None,
        )
        step = release.step(record, facts)
        unit_count = sum(len(part.runs) for part in seen.values())
        self._round_units += unit_count + len(step.edits)
        if step.record == record and not step.edits and not step.proceeds:
            self._rests_until[name] = self.now() + min(unit_count * _REST_S_PER_UNIT, _REST_S_MAX)
            return None

        # Turn the decision into one transaction.
        versions = StoredVersions(units.stored, self.items(ROLLOUTS), self.items(VERSIONS))
        guards, writes = transaction(name, newest.number, step.edits, versions, now, record.deployment.host_names)
        if step.proceeds:
            for (restore_key, item), operation in zip(restore_items.items(), restores, strict=True):
                guards.append(commands.modified_at(restore_key, item.mod))
                writes.append(commands.put(restore_key, operations.proceed(operation).dump()))
        backup_guards, backup_writes = backup_units.transaction(name, record, step, units.stored)
        guards += backup_guards
        writes += backup_writes
        app_key = key_of(APPS, name)
        updated = step.record
        if updated is None or updated.current != record.current:
            writes.append(commands.delete(key_of(FAILURE_LOGS, name)))
        elif updated.releases[-1].culprit and not newest.failure:
            states = self._records_by_machine(StateRecord, STATES, updated.releases[-1].culprit)
            updated = self._recent_states.with_log_span(name, updated, new, states.values(), now)
        writes.append(commands.put(app_key, updated.dump()) if updated is not None else commands.delete(app_key))
        if step.replaces_live and updated is not None:
            writes.append(commands.put(release_key(name, updated.current), new.dump()))
        if record.deployment.ends_remembering and updated is not None and updated.current == newest.number:
            writes.append(commands.delete(key_of(REMEMBERED, name)))
        if record.deployment.phase is Phase.PRUNING and newest.conversion:
            writes += _unpinning(newest.conversion)
        dropped_releases = record.kept - (updated.kept if updated is not None else set())
        writes += [commands.delete(release_key(name, number)) for number in sorted(dropped_releases)]
        if updated is not None and updated.releases[-1].failure not in ("", newest.failure):
            logger.warning("release %d of %s has failed: %s", newest.number, name, updated.releases[-1].failure)
        return [commands.modified_at(app_key, self.items(APPS)[app_key].mod), *guards], writes

    def _pausing(self, now: float) -> set[str]:
        """Return the units for which visitors are held, or have just been."""
        return {
            name_in(PAUSES, key) for key, item in self.items(PAUSES).items() if Pause.load(item.value).is_active(now)
        }

    def _followed_releases(self) -> list[tuple[str, float]]:
        """Return the releases whose visitors matter, each by its application and its start time.

        An old run may block a release, a rollback has to repair the site, and a site that is down may recover.
        """
        followed = [(name, record) for name, record in self._relapsed.items() if relapses.is_site_down(record)]
        for name, record in self._deploying.items():
            assert record.deployment is not None
            has_begun = record.deployment.phase is not Phase.FETCHING or record.releases[-1].retried
            if has_begun and record.releases[-1].before is not None and record.deployment.phase is not Phase.REMOVING:
                followed.append((name, record))
        return [(name, record.releases[-1].began) for name, record in followed]

    def _restore_items(self, operation_ids: tuple[str, ...]) -> dict[bytes, Item]:
        """Return the stored volume operations with these ids, by key, leaving out any that the mirror lacks."""
        stored = self.items(VOLUME_OPERATIONS)
        keys = (key_of(VOLUME_OPERATIONS, operation_id) for operation_id in operation_ids)
        return {key: stored[key] for key in keys if key in stored}

    def _watch_relapse(self, name: str, units: UnitStates) -> Transaction | None:
        """Return the transaction that clears an application's relapse, or None while the relapse lasts.

        A relapse is cleared when the live release has recovered, or when the snapshots to return to have expired.
        """
        record = self._relapsed[name]
        key = key_of(APPS, name)
        item = self.items(RELEASES).get(release_key(name, record.current))
        if item is None:
            return None
        live = _load_contents(item.value)
        visits = self._hanging_sites.visits(name, record.releases[-1].began)
        updated = relapses.after_recovery(record, live, units.seen(name, live.parts), visits, self._ports.clock.wall())
        guard = commands.modified_at(key, self.items(APPS)[key].mod)
        return ([guard], [commands.put(key, updated.dump())]) if updated != record else None

    def _still_running(self, seen: dict[str, Seen]) -> list[str]:
        """Return the units that have been told to stop, but still have processes on some machine."""
        stopped = (unit for part in seen.values() for unit, run in part.runs.items() if not run.is_launched)
        return [
            unit
            for unit in stopped
            if any(state.is_any_run_busy for state in self._records_by_machine(StateRecord, STATES, unit).values())
        ]

    def _stopping_parts(self, name: str, parts: set[str]) -> set[str]:
        """Return the parts of the application that have a unit on a machine that it has to leave.

        A destroyed unit has no record of its owner, and its prefix is not enough: ``shop-staging`` begins with it too.
        """
        units = [unit for unit in self._stopping if unit.startswith(f"{name}-")]
        if not units:
            return set()
        own = parts.union(*(earlier.changes for earlier in self._deploying[name].releases))
        own.update(_additions(own))
        return own & {unit if unit in own else names.parse(unit).template for unit in units}

    def _check_stopping(self) -> None:
        """Update the set of stopping units for a bounded number of the units whose records have changed.

        A unit is stopping if a machine still reports its state, although it was destroyed or is no longer placed there.
        """
        for _ in range(min(len(self._unchecked), _CHECKED_MAX)):
            unit = self._unchecked.pop()
            machines = set(self.machines_of(STATES, unit))
            if machines and (unit not in self.stored or machines.difference(self.machines_of(PLACES, unit))):
                self._stopping.add(unit)
            else:
                self._stopping.discard(unit)

    def _apply_trouble_timeout(self, name: str, seen: dict[str, Seen], expects_room: bool) -> dict[str, Seen]:
        """Return ``seen`` with every unit marked as failed that has been in trouble for too long.

        Trouble, such as a failing health check, may pass, so this method remembers when each unit's trouble began.
        Having no machine does not count as trouble for a stranded unit, nor if ``expects_room`` says that stopping
        units are about to free some room. A failing check counts anew after a migration.
        """
        previous = self._troubled_since.get(name, {})
        now = self.now()
        troubled: dict[str, float] = {}
        self._troubled_since[name] = troubled
        quiet_s = self._ports.clock.wall() - migrations_in(seen).quiet_since()

        def judged(unit: str, run: Run) -> Run:
            if run.state.unplaced and (expects_room or unit in self._stranded):
                return run
            if run.retries_s and quiet_s < run.retries_s:
                return run
            key = f"{unit} {run.state.version}"
            since = previous.get(key, now)
            troubled[key] = since
            return run.troubled_for(now - since)

        def all_judged(runs: Mapping[str, Run]) -> dict[str, Run]:
            return {unit: judged(unit, run) if run.is_troubled else run for unit, run in runs.items()}

        return {
            part_name: replace(part, runs=all_judged(part.runs), beside=all_judged(part.beside))
            for part_name, part in seen.items()
        }

    def _pull_images(self, name: str, record: AppRecord, new: Contents, seen: dict[str, Seen]) -> dict[str, str | None]:
        """Ask the live machines of new and changed containers to pull their images, and return the results so far.

        The result for a unit is an error message if a pull has failed, None while one is in progress, and an empty
        string when its machines have the image.
        """
        newest = record.releases[-1]
        results: dict[str, str | None] = {}
        assert record.deployment is not None
        if (name, newest.began) not in self._fetches:
            self._fetches[name, newest.began] = Fetches(self, self._machine, self._router, self.wake)
        fetches = self._fetches[name, newest.began]
        for part_name, change in newest.changes.items():
            part = new.parts.get(part_name)
            if part is None or not part.has_image or change not in (Change.CREATE, Change.UPDATE):
                continue
            if part.is_job and part.units and newest.is_proven:
                continue  # A release that was live before does not depend on its jobs.
            machines_by_unit = {unit: self.machines_of(PLACES, unit) for unit in seen[part_name].runs}
            likely_machine = record.deployment.fetch_on.get(part_name)
            if not any(machines_by_unit.values()) and likely_machine:
                first_unit = part.units[0] if part.units else part_name.replace("@.", "@1.")
                machines_by_unit = {first_unit: [likely_machine]}
            # Instances that differ only in their names need one request for each machine.
            is_alike = "@." in part_name and parser.of_instances(part_name, part.content) is not None
            requests: dict[str, Fetch] = {}
            for unit, machines in machines_by_unit.items():
                alive = [machine for machine in machines if key_of(ALIVE, machine) in self.items(ALIVE)]
                for machine in alive:
                    if not is_alike or machine not in requests:
                        requests[machine] = Fetch(machine, unit, part.hash)
                outcomes = [fetches.outcome(requests[machine], part.content) for machine in alive]
                errors = [outcome for outcome in outcomes if outcome]
                if errors:
                    results[unit] = errors[0]
                elif None in outcomes:
                    results[unit] = None
                else:
                    results[unit] = ""
        return results
