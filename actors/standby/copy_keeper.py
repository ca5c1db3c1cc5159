"""Keeps a copy of each local volume of a cluster's only voter on its standby, as of the newest backup.

It reads only this host's own store, and no other machine waits for it.

Once the repository is lost, a copy may be the last one. An empty or older repository may just be an absent share, so it
neither deletes a copy nor sets it back. The store must show that the volume or its backups have ended, or a later
backup of the application must lack the volume.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.records import key_of, name_in
from argosy_core.rules.standby.readiness import COPY_REPORTS, ROWS_MAX, UNSAVED, CopyReport, Readiness, readiness_of
from argosy_core.rules.standby.records import Source
from argosy_core.rules.standby.sources import Group, is_outdated, with_room
from argosy_core.rules.url_passwords import scrubbed
from argosy_core.rules.volumes.usage import contains
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.actor import Ref, handles
from kernel.defects import report_if_defect
from kernel.errors import ArgosyError, Failed
from kernel.ports.protocols import Clock, VolumeError, Volumes
from kernel.ports.warm_copies import WarmCopies, WarmCopy

from ..replica.state import Replica
from ..store_client import StoreClient
from . import holdings
from .messages import Survey
from .repositories import Repositories, in_thread

logger = logging.getLogger("argosy.standby")

#: Seconds between two looks at the store, and at the room on the disk.
LOOK_S = 5.0
#: Seconds after which a repository is listed although the store has shown no new backup; and without a leader.
REFRESH_S = 6 * 3600.0
ALONE_S = 300.0
#: Seconds until the first attempt after a failure, and the most to which further failures double that.
RETRY_S = 30.0
RETRY_S_MAX = 1800.0
#: Seconds for which no copy is made after some had to give way.
CROWDED_S = 3600.0
_GAVE_WAY = "the copy was deleted, because the standby's disk was nearly full"


@dataclass(slots=True)
class _Job:
    """The upkeep of one group's copies. Its times are monotonic."""

    group: Group
    row: Readiness
    tried_at: float = 0.0
    is_new: bool = True  # The store has shown a change since the last attempt began.
    pause_s: float = 0.0  # after a failure
    not_before: float = 0.0  # Even a new backup waits until then.


class CopyKeeper(StoreClient):
    """Runs on every member. Unless that is the standby of an only voter, it only deletes what it no longer needs."""

    def __init__(self, volumes: Volumes, copies: WarmCopies, clock: Clock, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self._volumes = volumes
        self._port = copies
        self._clock = clock
        self._jobs: dict[str, _Job] = {}  # by the name of the group
        self._read_at: tuple[str, int] | None = None  # the only voter, and the revision of the store
        self._needed: set[str] = set()  # the volumes whose copies must stay
        self._kept: set[str] | None = None  # the volumes that may have a copy, finished or not
        self._whole: set[str] = set()  # those whose copies were finished at the last look
        self._copying: set[str] = set()  # An update is interrupted when its volumes leave this set.
        self._is_working = self._is_looking = False

    def on_start(self) -> None:
        """Look regularly."""
        self.every(LOOK_S, self._look)

    def on_stop(self) -> None:
        """Interrupt an update."""
        self._copying = set()

    def on_failure(self, *_: object) -> None:
        """Interrupt an update, which the next incarnation would not know."""
        self.on_stop()

    async def _work[T](self, work: Callable[[], T]) -> T:
        return await in_thread(self, self._volumes, work)

    async def _finished(self) -> dict[str, WarmCopy]:
        return {copy.volume: copy for copy in await self._work(self._port.finished)}

    # -- the survey --------------------------------------------------------------------------------

    @handles(Survey)
    async def _on_survey(self, message: Survey) -> list[Source]:
        replica: Replica | None = self.raft_ref.view
        if replica is None or not replica.is_up:
            raise Failed("this host is still reading its store; try again")
        replica.check_quarantine()
        store = replica.store
        repositories = Repositories(self, self._volumes, store, self.now() + message.seconds)
        sources = await repositories.sources(holdings.read_groups(store), await self._finished())
        first = _first_server(replica)
        lost = {source.machine for source in sources if holdings.is_lost(store, source.machine, first)}
        wanted = [source.volume for source in sources if source.machine in lost and source.newest is not None]
        free_bytes = await self._work(partial(self._port.free_bytes, wanted))
        sources = with_room(await repositories.with_sizes(self._completed(sources), lost), lost, free_bytes)
        return list(map(self._with_reason, sources))

    def _completed(self, sources: list[Source]) -> list[Source]:
        """Mark the caches, and leave out the state directories that return with another one around them."""
        store = self.raft_ref.view.store
        outers = [source for source in sources if source.volume.startswith("/") and source.lack not in UNSAVED]
        return [
            replace(source, may_start_empty=holdings.may_start_empty(store, source.machine, source.volume))
            for source in sources
            if source.lack not in UNSAVED
            or not any(outer.machine == source.machine and contains(outer.volume, source.volume) for outer in outers)
        ]

    def _with_reason(self, source: Source) -> Source:
        job = self._jobs.get(source.application or source.volume)
        if job is None or source.lack is not None or not is_outdated(source, self._clock.wall()):
            return source
        return replace(source, reason=job.row.reason if job.pause_s else "the standby has not copied this backup yet")

    # -- following the store -----------------------------------------------------------------------

    async def _look(self) -> None:
        replica: Replica | None = self.raft_ref.view
        if replica is None or not replica.is_up or replica.quarantine or self._is_looking:
            return
        self._is_looking = True
        try:
            if self._kept is None:
                self._kept = set(await self._work(self._port.begun))
            if (first := _first_server(replica)) or self._kept or self._jobs:
                self._follow(replica, first)
                await self._tidy(replica, first)
                self._begin_next(replica)
            await self._report(replica, first)
        except ArgosyError as error:  # The next look tries again.
            logger.debug("the standby's copies were not checked: %s", error)
        finally:
            self._is_looking = False

    def _follow(self, replica: Replica, first: str) -> None:
        """Give each group with volumes on the first server a job."""
        store = replica.store
        if self._read_at == (first, store.revision):
            return
        self._read_at = first, store.revision
        self._needed = holdings.volumes_in_need(store, first)
        self._copying = self._copying & self._needed if first else set()
        known, self._jobs = self._jobs, {}
        reported = _stored_report(replica).rows
        for group in holdings.read_groups(store) if first else ():
            if not group.has_volumes_on(first):
                continue
            job = self._jobs[group.name] = known.get(group.name) or _Job(group, reported.get(group.name, Readiness()))
            if group.has_news(job.group) or (job.is_new and job.row == Readiness()):
                job.is_new = True
                since = round(self._clock.wall(), 3) if group.repositories else 0.0
                job.row = replace(job.row, behind_since=job.row.behind_since or since)
            job.group = group

    async def _tidy(self, replica: Replica, first: str) -> None:
        """Delete the copies that nothing needs, and others if the disk is short of room.

        After a takeover none gives way, because it may be all that is left of a volume.
        """
        assert self._kept is not None
        if replica.is_current and not self._is_working:
            for volume in sorted(self._kept - self._needed):
                await self._remove(volume)
        if not (first and self._kept):
            return
        expected = self._needed - holdings.volumes_sent_to(replica.store, replica.machine)
        gone = set(await self._work(self._port.give_way))
        whole = set(await self._finished())
        gone |= (self._whole - whole) & self._kept & expected  # Restores and backups here also take their room.
        self._whole = whole
        if gone:
            logger.warning("the copies of %s were deleted, because the disk is short of room", ", ".join(sorted(gone)))
            self._copying = self._copying.difference(gone)
            for job in self._jobs.values():
                if any(holding.volume in gone for holding in job.group.holdings):
                    job.row = Readiness(0.0, _GAVE_WAY, job.row.behind_since or round(self._clock.wall(), 3))
                    job.pause_s = RETRY_S_MAX
                    job.not_before = self.now() + CROWDED_S

    async def _remove(self, volume: str) -> None:
        assert self._kept is not None
        self._whole.discard(volume)
        await self._work(partial(self._port.remove, volume))
        self._kept.discard(volume)

    async def _report(self, replica: Replica, first: str) -> None:
        """Store this standby's report if it has changed. A leader deletes those of machines that are none."""
        if replica.leads:
            for key, _ in replica.store.range(COPY_REPORTS, prefix_end(COPY_REPORTS)):
                status = replica.status()
                if name_in(COPY_REPORTS, key) not in heirs(status.voters, status.learners):
                    await self.change(commands.delete(key))
        elif first and replica.raft.leader and replica.is_current:
            rows = sorted(self._jobs.items(), key=lambda pair: not pair[1].row.behind_since)[:ROWS_MAX]
            report = CopyReport({name: job.row for name, job in rows})
            if report != _stored_report(replica):
                await self.change(commands.put(key_of(COPY_REPORTS, replica.machine), report.dump()))

    # -- updating ----------------------------------------------------------------------------------

    def _begin_next(self, replica: Replica) -> None:
        """Attend to the job that has waited longest among those that are due."""
        refresh_s = REFRESH_S if replica.raft.leader else ALONE_S
        due = [job for job in self._jobs.values() if self._is_due(job, refresh_s)]
        if due and not self._is_working:
            self._is_working = True
            self.start_task(self._attend(min(due, key=lambda job: job.tried_at), replica))

    def _is_due(self, job: _Job, refresh_s: float) -> bool:
        now = self.now()
        return now >= job.not_before and (job.is_new or now >= job.tried_at + (job.pause_s or refresh_s))

    async def _attend(self, job: _Job, replica: Replica) -> None:
        job.is_new = False
        try:
            sources, failure = await self._update(job.group, replica)
            row = readiness_of(sources, failure, job.row.behind_since or self._clock.wall())
        except VolumeError as error:  # The copies themselves cannot be read.
            row = readiness_of([], str(error), job.row.behind_since or self._clock.wall())
        finally:
            self._is_working = False
        if self.now() >= job.not_before and not row.says_the_same(job.row):
            job.row = row
            if row.behind_since:
                logger.warning("the copy of %s is not up to date: %s", job.group.name, row.reason)
        job.tried_at = self.now()
        job.pause_s = min(max(2 * job.pause_s, RETRY_S), RETRY_S_MAX) if row.behind_since else 0.0
        self._begin_next(replica)

    async def _update(self, group: Group, replica: Replica) -> tuple[list[Source], str]:
        """Bring a group's copies up to date. Return their sources, and the first failure."""
        assert self._kept is not None
        first = _first_server(replica)
        repositories = Repositories(self, self._volumes, replica.store)
        sources = await repositories.sources([group], await self._finished())
        sources = self._completed([source for source in sources if source.machine == first])
        by_backup: dict[tuple[str, str], list[WarmCopy]] = {}
        for source in await repositories.with_sizes(sources, {first}):
            if source.newest is not None and is_outdated(source, self._clock.wall()):
                by_backup.setdefault((source.repository, source.newest.backup), []).append(source.newest)
            elif source.lack in UNSAVED and source.volume in self._kept and replica.is_current:
                await self._remove(source.volume)
        failure = ""
        for (address, _), wanted in by_backup.items():
            volumes = {copy.volume for copy in wanted}
            self._copying = volumes & self._needed if _first_server(replica) else set()
            self._kept |= volumes
            keep_going = partial(self._is_copying, volumes)
            try:
                await self._work(partial(self._port.update, repositories.opened[address], wanted, keep_going))
            except Exception as error:
                report_if_defect(error)
                failure = failure or scrubbed(str(error), address)
        copies = await self._finished()
        return [replace(source, copy=copies.get(source.volume)) for source in sources], failure

    def _is_copying(self, volumes: set[str]) -> bool:
        """Another thread calls this."""
        return volumes <= self._copying


def _first_server(replica: Replica) -> str:
    """Return the id of the only voter if this host is its standby, or else an empty string."""
    if replica.machine not in replica.raft.config.learners:
        return ""
    status = replica.status()
    return status.voters[0] if not status.external and status.id in heirs(status.voters, status.learners) else ""


def _stored_report(replica: Replica) -> CopyReport:
    item = replica.store.live.get(key_of(COPY_REPORTS, replica.machine))
    return CopyReport.load(item.value) if item is not None else CopyReport()
