"""Finds the sources of volumes in their repositories, with this host's own store and keys."""

from __future__ import annotations

import math
from collections.abc import Callable, Container, Coroutine, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from argosy_core.rules.standby.records import Source
from argosy_core.rules.standby.sources import Group, sources_of
from argosy_core.rules.url_passwords import scrubbed
from argosy_core.store.store import Store
from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import Volumes
from kernel.ports.warm_copies import WarmCopy

from ..backups.repositories import open_without_leader
from ..store_client import StoreClient


class Repositories:
    """One look at the repositories, which are all asked at once. What has not answered by ``deadline`` is left out."""

    def __init__(self, actor: StoreClient, volumes: Volumes, store: Store, deadline: float = math.inf) -> None:
        self._actor = actor
        self._volumes = volumes
        self._store = store
        self._deadline = deadline
        self.opened: dict[str, Repository] = {}  # by address

    async def sources(self, groups: Sequence[Group], copies: Mapping[str, WarmCopy]) -> list[Source]:
        """Return the source of each volume. The size of a backup is known only if its copy is finished."""
        addresses = sorted({address for group in groups for address in group.repositories})
        answers = await self._gather({address: self._list(address) for address in addresses})
        listings = {address: answers.get(address, "it has not answered in time") for address in addresses}
        return [source for group in groups for source in sources_of(group, listings, copies)]

    async def with_sizes(self, sources: Iterable[Source], machines: Container[str]) -> list[Source]:
        """Add the sizes of the backups of these machines' volumes, as far as the repositories tell them."""
        sources = list(sources)
        sizes = await self._gather(
            {
                source.volume: self._size(source.repository, source.newest)
                for source in sources
                if source.machine in machines and source.newest is not None and not source.newest.size
            }
        )
        return [
            replace(source, newest=replace(source.newest, size=sizes[source.volume]))
            if source.newest is not None and source.volume in sizes
            else source
            for source in sources
        ]

    async def _list(self, address: str) -> list[Snapshot] | str:
        try:
            repository = self.opened[address] = await open_without_leader(self._actor, self._store, address)
            return await in_thread(self._actor, self._volumes, partial(self._volumes.snapshots, repository, False))
        except Exception as error:
            report_if_defect(error)
            return scrubbed(str(error), address)

    async def _size(self, address: str, backup: WarmCopy) -> int:
        work = partial(self._volumes.snapshot_size, self.opened[address], backup.snapshot)
        try:
            return await in_thread(self._actor, self._volumes, work)
        except Exception as error:  # Its restore will report the error.
            report_if_defect(error)
            return 0

    async def _gather[T](self, jobs: Mapping[str, Coroutine[Any, Any, T]]) -> dict[str, T]:
        results: dict[str, T] = {}
        if not jobs:
            return results
        ended = Promise()

        async def run(name: str) -> None:
            results[name] = await jobs[name]
            if len(results) == len(jobs):
                ended.reply()

        for name in jobs:
            self._actor.start_task(run(name))
        if self._deadline < math.inf:
            self._actor.after(max(0.0, self._deadline - self._actor.now()), ended.reply)
        await ended
        return dict(results)


async def in_thread[T](actor: StoreClient, volumes: Volumes, work: Callable[[], T]) -> T:
    """Return the result of blocking work."""
    result: T = await actor.outcome(partial(volumes.call, work))
    return result
