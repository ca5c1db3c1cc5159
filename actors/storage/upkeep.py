"""Grows replicated volumes, takes the snapshots that releases wait for, and deletes expired ones; on the leader."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import ClassVar

from msgspec.structs import replace

from argosy_core.rules.apps import way_back
from argosy_core.rules.apps.records import APPS, AppRecord, Phase
from argosy_core.rules.apps.releases import history
from argosy_core.rules.apps.remembered import REMEMBERED, Remembered
from argosy_core.rules.records import ALIVE, MACHINES, VOLUME_OPERATIONS, VolumeOperation, key_of, name_in
from argosy_core.rules.storage import pressure, snapshots
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.pressure import Victim
from argosy_core.rules.storage.snapshots import SNAPSHOTS, Snapshots, VolumeSnapshot
from argosy_core.rules.storage.volumes import CLIENTS, REPLICATED, USAGE, ReplicatedVolume
from argosy_core.rules.volumes.kept import Reclamation
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.actor import Ref
from kernel.defects import report_if_defect
from kernel.errors import Failed
from transport.router import Router

from ..leader.leader_actor import WRITE_S, LeaderActor, Round, Transaction
from ..leader.scheduling.inventory import volume_operations
from ..leader.volumes import kept_data, storage_ledger
from ..ports import Ports
from ..replica.messages import Query
from ..volume_worker import LIST_S as ANSWER_S
from ..volume_worker import ChangeSnapshots, Workers
from . import moments

logger = logging.getLogger("argosy.storage")

#: Seconds after a failure, and between two listings of a volume's snapshots.
RETRY_S = 5.0
LIST_S = 600.0
#: The most volumes whose snapshots one round lists.
BATCH_MAX = 20
#: Seconds for which a listing waits after a release or a restore, whose units need the storage first.
_SETTLE_S = 10.0
#: Seconds of failed attempts at a release's snapshots after which its units are not paused again.
_ATTEMPTS_S = 2.0


class VolumeUpkeep(LeaderActor):
    """Follows only the storage's record until it is enabled.  What waits for the storage has a task of its own."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (CLUSTER,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (
        REPLICATED,
        CLIENTS,
        USAGE,
        SNAPSHOTS,
        APPS,
        REMEMBERED,
        VOLUME_OPERATIONS,
        MACHINES,
        ALIVE,
    )

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._workers = Workers(self, router, machine)
        self._due: dict[str, float] = {}  # by stored name: when its snapshots are listed next
        self._failures = 0  # each makes it ask another machine
        self._working: set[str] = set()  # the subjects of the running tasks
        self._attempted: dict[bytes, tuple[float, float]] = {}  # by application: its release's beginning, and seconds
        self.gather_s = 0.05

    @property
    def is_busy(self) -> bool:
        """Whether the storage is enabled."""
        return CLUSTER in self.items(CLUSTER)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """After a restore or a release, a volume has another snapshot.  So it has when a backup touches its usage."""
        if key.startswith(VOLUME_OPERATIONS) and item is not None:
            self._due[VolumeOperation.load(item.value).stored] = self.now() + _SETTLE_S
        elif key.startswith(SNAPSHOTS):
            self._due[name_in(SNAPSHOTS, key)] = self.now() + _SETTLE_S
        elif key.startswith(USAGE) and item is not None and before is not None and item.value == before.value:
            if self._counts_at_once(name_in(USAGE, key)):
                self._due.pop(name_in(USAGE, key), None)
        self.wake()

    async def reconcile(self) -> Round:
        """Grow a volume, or begin what else is due."""
        ledger, guards = storage_ledger.of_items(self.items)
        if not self.is_busy or not ledger.volumes:
            return Round()
        for volume, record in ledger.volumes.items():
            if (size := ledger.grown_size(record)) > record.size:
                logger.info("volume %s is filling up, and grows to %s", volume, format_size(size))
                return Round([(guards, [storage_ledger.put_volume(volume, replace(record, size=size))])])
        for key, item in self.items(APPS).items():
            work = AppRecord.load(item.value).deployment if b'"snapshots_due"' in item.value else None
            if work is not None and work.phase is Phase.FETCHING and work.snapshots:
                self._begin(f"snapshots for {name_in(APPS, key)}", partial(self._serve_release, key, item, ledger))
        self._begin("room", partial(self._make_room, ledger))
        self._begin("expiry", self._expire)
        return Round(again_s=RETRY_S)

    def _begin(self, subject: str, work: Callable[[], Awaitable[None]]) -> None:
        async def run() -> None:
            try:
                await work()
                await self.events_taken()
            except Exception as error:  # the storage or the store does not answer
                report_if_defect(error)
                logger.warning("the upkeep of replicated volumes has failed (%s): %s", subject, error)
                self._failures += 1
                await self.sleep(RETRY_S)
            finally:
                self._working.discard(subject)

        if subject not in self._working:
            self._working.add(subject)
            self.start_task(run())

    async def _serve_release(self, key: bytes, item: Item, ledger: Ledger) -> None:
        """Each attempt has a name of its own: snapshots of two attempts would not fit each other."""
        app = AppRecord.load(item.value)
        now = self._ports.clock.wall()
        term = self.term
        assert app.deployment is not None
        yields = app.deployment.snapshots_yield
        changes = list[commands.Operation]()
        records = {volume: record for volume in app.deployment.snapshots if (record := ledger.active(volume))}
        if yields and not pressure.has_room_to_yield(ledger, records, self._needed(ledger)):
            after = history.with_snapshots(app, now, {}, "the replicated storage has no room for them")
        elif why := ledger.snapshot_shortage(records.values()):
            after = history.fail(app, f"there is no room for snapshots: {why}")
        else:
            name = snapshots.release_name(app.releases[-1].number, now, yields)
            problem = await self._take(key, app.releases[-1].began, name, records)
            after = history.with_snapshots(app, now, dict.fromkeys(records, name), problem)
            ledger = self._ledger()
            for record in filter(lambda one: one.name in ledger.created, records.values()):
                known = Snapshots(ledger.snapshots_of(record)).with_new(name, ledger.used(record))
                changes += storage_ledger.put_snapshots(record, known)[1]
        await self._write(([commands.modified_at(key, item.mod)], [*changes, commands.put(key, after.dump())]), term)

    async def _take(self, key: bytes, began: float, name: str, records: dict[str, ReplicatedVolume]) -> str:
        known, spent_s = self._attempted.pop(key, (began, 0.0))
        if known != began:
            spent_s = 0.0
        started = self.now()
        users = moments.users_of(self.items, records.values())
        try:
            return await moments.take(self._workers, self._taker(), name, records, users, spent_s < _ATTEMPTS_S)
        except Exception:
            self._attempted[key] = began, spent_s + self.now() - started
            raise

    async def _make_room(self, ledger: Ledger) -> None:
        busy = self._busy()
        victims = pressure.yielding(ledger, busy=busy, spared=self._spared(ledger)) if ledger.spare < 0 else []
        if not victims:
            starving, victims = pressure.reclaimed(ledger, busy)
            now = self._ports.clock.wall()
            why = f"the volume {starving} was about to fill up, and could not grow"
            if deleted := [Reclamation(one.volume, one.snapshot.label, now, why) for one in victims]:
                query = Query(lambda store: kept_data.reporting(store, deleted), True)
                if not await self._write(await self.ask(self.raft_ref, query, WRITE_S), self.term):
                    return
        for victim in victims:
            await self._delete(ledger.volumes[victim.volume], victim)

    async def _delete(self, record: ReplicatedVolume, victim: Victim) -> None:
        logger.warning("%s of %s is deleted early, to make room", victim.snapshot.label, victim.volume)
        request = ChangeSnapshots(record.stored, delete=(victim.snapshot.name,), lists=False)
        await self._workers.ask(self._taker(), request, Snapshots, ANSWER_S)
        left = Snapshots(tuple(one for one in self._ledger().snapshots_of(record) if one.name != victim.snapshot.name))
        await self._write(self._recording(record, left), self.term)

    async def _expire(self) -> None:
        ledger = self._ledger()
        records = {v: one for v, one in ledger.volumes.items() if one.is_active and one.name in ledger.created}
        self._due = {one.name: self._due.get(one.name, 0.0) for one in records.values()}
        for volume in [volume for volume, one in records.items() if self._due[one.name] <= self.now()][:BATCH_MAX]:
            ledger = self._ledger()
            record = records[volume]
            app = self._application(volume)
            if volume in self._busy() or ledger.active(volume) != record:
                continue
            self._due[record.name] = self.now() + 12 * RETRY_S  # after a failure
            apps = (
                [AppRecord.load(item.value) for item in self.items(APPS).values()]
                if ledger.snapshots_of(record)
                else []
            )
            known = ledger.snapshots_of(record)
            guards = self._recording(record, Snapshots())[0]
            old = snapshots.expired(known, self._ports.clock.wall(), app.current if app else 0, _ways_back(apps))
            held = {name for one in apps for name in way_back.held_copies(one)} | self._held_for_removed()
            old = [one for one in old if one.name not in held]
            old += [one for one in known if _is_stray(one, volume, apps)]
            found = await self._workers.snapshots(self._taker(), record.stored, delete=[one.name for one in old])
            self._due[record.name] = self.now() + LIST_S
            if found.entries != known:
                await self._write((guards, self._recording(record, found)[1]), self.term)

    def _recording(self, record: ReplicatedVolume, found: Snapshots) -> Transaction:
        """The transaction that records a volume's snapshots, unless another does so first."""
        guards, steps = storage_ledger.put_snapshots(record, found)
        item = self.items(SNAPSHOTS).get(key := key_of(SNAPSHOTS, record.name))
        return [*guards, commands.modified_at(key, item.mod if item is not None else 0)], steps

    async def _write(self, transaction: Transaction, term: int) -> bool:
        result = await self.change(commands.txn(*transaction), term=term)
        await self.events_taken()
        return bool(result["succeeded"])

    # -- what the mirrors say -------------------------------------------------------------------

    def _ledger(self) -> Ledger:
        return storage_ledger.of_items(self.items).ledger

    def _counts_at_once(self, stored: str) -> bool:
        """Whether a backup's snapshot matters for the room: others would yield to it, or it is counted already."""
        ledger = self._ledger()
        own = ledger.snapshots.get(stored, Snapshots()).entries
        return ledger.spare < ledger.free or any(one.cause == snapshots.BACKUP for one in own)

    def _busy(self) -> set[str]:
        return {one.volume for one in volume_operations(self.items) if one.stored and not one.phase.is_over}

    def _application(self, volume: str) -> AppRecord | None:
        item = self.items(APPS).get(key_of(APPS, volume.partition(".")[0]))
        return AppRecord.load(item.value) if item is not None else None

    def _held_for_removed(self) -> set[str]:
        """The snapshots from before the failed migrations of removed applications."""
        windows = (
            Remembered.load(item.value).window
            for key, item in self.items(REMEMBERED).items()
            if b'"copies"' in item.value and key_of(APPS, name_in(REMEMBERED, key)) not in self.items(APPS)
        )
        return {name for window in windows if window is not None for name in window.copies.values()}

    def _needed(self, ledger: Ledger) -> set[str]:
        """The snapshots from before the first of several failed releases."""
        found = self._held_for_removed()
        for volume, record in ledger.volumes.items():
            app = self._application(volume)
            found |= {one.name for one in snapshots.precious(ledger.snapshots_of(record), app.current if app else 0)}
            found |= way_back.held_copies(app) if app is not None else set()
        return found

    def _spared(self, ledger: Ledger) -> set[str]:
        """Those, and each volume's latest from a release."""
        of_releases = ([one for one in kept.entries if one.release] for kept in ledger.snapshots.values())
        return self._needed(ledger) | {entries[-1].name for entries in of_releases if entries}

    def _taker(self) -> str:
        """The machine that is asked to change snapshots."""
        if not (machines := sorted(storage_ledger.mounters(self.items), key=lambda one: one != self._machine)):
            raise Failed("no machine can reach the replicated storage")
        return machines[self._failures % len(machines)]


def _ways_back(apps: list[AppRecord]) -> set[str]:
    undone = (way_back.release_to_undo(app) for app in apps)
    return {name for one in undone if one is not None and one.before is not None for name in one.before.copies.values()}


def _is_stray(snapshot: VolumeSnapshot, volume: str, apps: list[AppRecord]) -> bool:
    """Whether an attempt that was given up has taken it: perhaps so late that it has the release's changes.

    Several applications may use a volume, and each has a release of that number.
    """
    if any(app.deployment is not None and volume in app.deployment.snapshots for app in apps):
        return False
    releases = (one for app in apps for one in app.releases if one.number == snapshot.release)
    around = [one.before for one in releases if one.began - 1 < snapshot.time <= (one.ended or snapshot.time)]
    return bool(around) and all(
        one is not None and one.time and snapshot.name not in one.copies.values() for one in around
    )
