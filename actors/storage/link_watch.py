"""The part of a member's storage server that finds a broken link to another member, and has Ceph avoid it."""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable
from functools import partial

from argosy_core.rules.reach.debounce import Debouncer
from argosy_core.rules.records import ALIVE, key_of, name_in
from argosy_core.rules.storage.cluster import Member, Phase
from argosy_core.rules.storage.links import UNREACHED, Unreached, broken_link
from argosy_core.rules.storage.server_port import Setup, StorageServers
from argosy_core.store import commands
from kernel.defects import report_if_defect

from ..local.store import StoreAccess
from ..store_client import StoreClient
from .link import put_leased

logger = logging.getLogger("argosy.storage")

#: The fewest seconds from one round of pings to the next.
ROUND_S = 1.0
#: The rounds in a row after which a member counts as unreached, and as reached again.  The first must take well below
#: the 10 s after which the OSDs report each other.
SILENT_ROUNDS = 2
ANSWERED_ROUNDS = 3
#: Seconds for which a detour outlasts its reports.  A host that restarts has made its report again by then.
LINGER_S = 7.0
#: Seconds between two checks of a detour, because an OSD that restarts forgets a part of it.
REPEAT_S = 5.0


class LinkWatch:
    """Each end begins its own part of a detour, and every member ends it, because an end may be cut off by then.

    A machine without a lease changes nothing, since what it has read may be outdated.
    """

    def __init__(
        self,
        actor: StoreClient,
        machine: str,
        servers: StorageServers,
        setup: Callable[[], Awaitable[Setup]],
        is_alive: Callable[[Member], bool],
    ) -> None:
        """``is_alive`` says whether another member holds its lease."""
        self._actor = actor
        self._machine = machine
        self._servers = servers
        self._setup = setup
        self._is_alive = is_alive
        self._store = StoreAccess(actor, actor.raft_ref)
        self._reports = actor.mirror(UNREACHED, on_change=lambda *_: self._begin("avoid", self._avoid))
        self._silences = Debouncer((), SILENT_ROUNDS, ANSWERED_ROUNDS)
        self._link: dict[Member, Member] = {}
        self._seen_at = actor.now()
        self._due = actor.now()  # An earlier host process may have left a detour.
        self._running: set[str] = set()
        self._failures: dict[str, str] = {}
        self._timer = actor.every(ROUND_S, self._on_round)

    def stop(self) -> None:
        """End the watch, because this machine no longer serves."""
        self._timer.cancel()
        self._actor.drop_mirror(self._reports)
        if key_of(UNREACHED, self._machine) in self._reports.items:
            self._actor.propose(commands.delete(key_of(UNREACHED, self._machine)))

    def _on_round(self) -> None:
        self._begin("test", self._test)
        self._begin("avoid", self._avoid)

    def _begin(self, verb: str, work: Callable[[Setup], Awaitable[None]]) -> None:
        """Begin some work unless it is running.  What fails is repeated in the next round."""

        async def run() -> None:
            try:
                await work(await self._setup())
            except Exception as error:  # The monitors may be electing, or the store may lack a leader.
                report_if_defect(error)
                if self._failures.get(verb) != str(error):
                    logger.info("cannot %s the storage's broken links yet: %s", verb, error)
                self._failures[verb] = str(error)
            else:
                self._failures.pop(verb, None)
            self._running.discard(verb)

        if self._reports.ready and verb not in self._running:
            self._running.add(verb)
            self._actor.start_task(run())

    def _stored(self) -> dict[str, Unreached]:
        return {name_in(UNREACHED, key): Unreached.load(item.value) for key, item in self._reports.items.items()}

    async def _test(self, setup: Setup) -> None:
        """Ping the other members, and store which of them stay silent.

        The report waits while any link is changing.  The links of an isolated machine break and return a moment
        apart, and would otherwise look like a single broken one.
        """
        own = self._machine
        others = {member.address: member.machine for member in _others(setup)}
        silent = await self._actor.outcome(partial(self._servers.unreached, list(others)))
        self._silences.retain(lambda _, other: other in others.values())
        for address, other in others.items():
            self._silences.observe((own, other), address in silent)
        report = Unreached(tuple(self._silences.peers().get(own, ())))
        if self._silences.is_in_doubt or report == self._stored().get(own, Unreached()):
            return
        if report.machines:
            await put_leased(self._store, own, key_of(UNREACHED, own), report.dump())
        else:
            await self._store.write([commands.delete(key_of(UNREACHED, own))])

    async def _avoid(self, setup: Setup) -> None:
        """Tell Ceph of each change, and keep renewing this machine's own part of a detour."""
        now = self._actor.now()
        link = broken_link([setup.member, *filter(self._is_alive, _others(setup))], self._stored())
        if link:
            self._seen_at = now
        elif now < self._seen_at + LINGER_S:
            return
        if link != self._link:
            names = " and ".join(member.name for member in link or self._link)
            logger.info("the storage %s the link between %s", "avoids" if link else "no longer avoids", names)
            self._link = link
            self._due = now
        if now >= self._due and await self._store.get(key_of(ALIVE, self._machine)) is not None:
            await self._actor.outcome(partial(self._servers.avoid_link, setup, link))
            self._due = now + REPEAT_S if setup.member in link else math.inf


def _others(setup: Setup) -> list[Member]:
    return [one for one in setup.cluster.members if one.phase is Phase.READY and one != setup.member]
