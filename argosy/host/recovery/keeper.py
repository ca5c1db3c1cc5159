"""Keeps a host's copy of the lineage current, reports lost machines that are running again, and undoes their claims."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from actors.ingress.inheritance import inherit, reclaim
from actors.replica.messages import Propose, Query, Range, ReplicaStatus, Status
from actors.standby import late_writes
from argosy.drivers.storage.lineage import read_lineage, write_lineage
from argosy_core.rules.cluster.late_writes import Sighting
from argosy_core.rules.cluster.lineage import LINEAGE, Lineage
from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.rules.troubles.report import some
from argosy_core.store import commands
from kernel.actor import Ref
from kernel.errors import Failed
from kernel.problems import Problems
from transport.handshake import Hello

from ..addresses import RETRY_S, ask
from .takeover import ANSWER_S, ASK_S, idle_s

logger = logging.getLogger("argosy.host")

#: Seconds between two reads of the lineage until it is confirmed.  It is also the longest pause after a failed read.
SYNC_S = 20.0
#: Seconds for which a lost machine is reported after its last attempt to connect.
REPORT_S = 120.0
#: Seconds after its first attempt by which a lost only voter has learned of the takeover, and claims nothing more.
_STEPPED_ASIDE_S = ASK_S + 2 * ANSWER_S


class LineageKeeper:
    """In a cluster that was never recovered, it reads one key and ends."""

    def __init__(self, folder: Path, cluster: str, raft: Ref, problems: Problems) -> None:
        self._folder = folder
        self._cluster = cluster
        self._raft = raft
        self._problems = problems
        self._lineage = read_lineage(folder, cluster)
        self._lost = self._lineage.lost
        self._heard_at: dict[str, float] = {}  # by the name of a lost machine
        self._reclaim_at: dict[str, float] = {}  # by the id of a lost machine that has returned
        self._sightings: dict[str, Sighting] = {}  # those that are not stored yet, by the id of a lost machine
        self._has_sighting = asyncio.Event()
        self._members: set[str] = set()  # their names, as of the last round

    def saw_stranger(self, machine: str, hello: Hello | None) -> None:
        """Note a machine that has proved its identity, but has not completed the handshake."""
        if machine not in self._lost:
            return
        if (idle := idle_s(hello)) is not None:
            self._sightings[machine] = Sighting(machine, time.time() - idle)
            self._has_sighting.set()
        name = self._lost[machine].name
        now = time.monotonic()
        # Only once for each return: machines that do not step aside would make the address go back and forth.
        if now >= self._heard_at.get(name, -math.inf) + REPORT_S:
            self._reclaim_at[machine] = now + _STEPPED_ASIDE_S
        if not idle:  # Otherwise it steps aside before it starts anything.
            self._heard_at[name] = now
            self._report()

    async def run(self) -> None:
        """Synchronize the file and the store until the task is cancelled."""
        pause = RETRY_S
        is_final = False
        while True:
            try:
                is_final = is_final or await self._synchronize()
                await self._store_sightings()
                await self._reclaim()
                await self._forget_rejoined()
            except Exception as error:  # There is no quorum yet, or the disk is full.
                logger.debug("the cluster's lineage was not synchronized: %s", error)
                pause = min(2 * pause, SYNC_S)
            else:
                if not self._lineage.recoveries:
                    return
                pause = SYNC_S
            self._report()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._has_sighting.wait(), pause)
            self._has_sighting.clear()

    async def _synchronize(self) -> bool:
        """Return whether the stored lineage is confirmed, after which it does not change.

        The file is ahead of the store only on the machine where an administrator has just confirmed the recovery.
        """
        _, items = await ask(self._raft, Range(LINEAGE, linearizable=True))
        stored = Lineage.load(items[0][1].value).of(self._cluster) if items else Lineage()
        if len(self._lineage.replaced) > len(stored.replaced):
            await self._publish_confirmation()
        elif stored.recoveries and stored != self._lineage:
            await asyncio.to_thread(write_lineage, self._folder, stored)
            self._lineage = stored
            self._lost = stored.lost
        return stored == self._lineage.confirmed()

    async def _publish_confirmation(self) -> None:
        lineage = self._lineage
        guards, steps = await ask(self._raft, Query(lambda store: inherit(store, lineage.replaced, self._cluster)))
        result = await ask(self._raft, Propose(commands.txn(guards, [*steps, commands.put(LINEAGE, lineage.dump())])))
        if not result["succeeded"]:
            raise Failed("the ingress was changed at the same time")

    async def _store_sightings(self) -> None:
        for sighting in list(self._sightings.values()):
            guards, steps = await ask(self._raft, Query(partial(late_writes.report, sightings=[sighting])))
            if steps and not (await ask(self._raft, Propose(commands.txn(guards, steps))))["succeeded"]:
                raise Failed("the report of late writes was changed at the same time")
            if self._sightings[sighting.machine] is sighting:
                del self._sightings[sighting.machine]

    async def _reclaim(self) -> None:
        returned = [machine for machine, due_at in self._reclaim_at.items() if time.monotonic() >= due_at]
        if not returned:
            return
        guards, steps = await ask(self._raft, Query(lambda store: reclaim(store, returned, self._cluster)))
        if not (await ask(self._raft, Propose(commands.txn(guards, steps))))["succeeded"]:
            raise Failed("the ingress was changed at the same time")
        for machine in returned:
            del self._reclaim_at[machine]

    async def _forget_rejoined(self) -> None:
        """End the report of a machine whose name has joined since.  If the old one still runs, it is heard again."""
        status: ReplicaStatus = await ask(self._raft, Status())
        members = set(map(status.name_of, status.info))
        for name in members - self._members:
            self._heard_at.pop(name, None)
        self._members = members

    def _report(self) -> None:
        names = sorted(name for name, heard_at in self._heard_at.items() if time.monotonic() < heard_at + REPORT_S)
        problem = ""
        if names:
            problem = (
                f"{ProblemCode.OLD_MACHINE_RUNNING}: {some(names)} tried to connect as part of the cluster from before "
                "'argosy cluster recover', and may be running a second copy of the applications"
            )
        self._problems.report("old-machines", problem)
