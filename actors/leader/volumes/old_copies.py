"""Has machines give their old copies of volumes the new names, as soon as they are back and the units have ended."""

from __future__ import annotations

import logging

from msgspec.structs import replace

from argosy_core.rules.records import ALIVE, VOLUMES, VolumeCopy, key_of, names_in
from argosy_core.rules.volumes import old_copies
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from kernel.errors import code_of

from ...replica.messages import Query
from ...volume_steps import Progress, Step
from ...volume_worker import NotNow, TakeTicket, Workers
from ..leader_actor import WRITE_S, LeaderActor
from .volume_work import ANSWER_S

logger = logging.getLogger("argosy.volumes")


class OldCopies:
    """A part of an actor that mirrors the volumes and the leases of machines."""

    def __init__(self, actor: LeaderActor, workers: Workers) -> None:
        self._actor = actor
        self._workers = workers
        self._due: dict[bytes, str] = {}  # by key: why the last attempt has failed
        self._busy: set[bytes] = set()

    def note(self, key: bytes, item: Item | None) -> None:
        """Note the record of a volume."""
        if item is not None and b'"former"' in item.value and old_copies.former_name(VolumeCopy.load(item.value)):
            self._due.setdefault(key, "")
        else:
            self._due.pop(key, None)

    def poll(self) -> None:
        """Make an attempt for each old copy on a live machine."""
        for key in sorted(self._due.keys() - self._busy) if self._actor.active else ():
            if key_of(ALIVE, names_in(VOLUMES, key)[0]) in self._actor.items(ALIVE):
                self._busy.add(key)
                self._actor.start_task(self._attempt(key))

    async def _attempt(self, key: bytes) -> None:
        try:
            await self._set_aside(key)
        except Exception as error:
            report_if_defect(error)
            if code_of(error) != NotNow.code and self._due.get(key, str(error)) != str(error):
                self._due[key] = str(error)
                logger.warning("the old copy %s is not set aside yet: %s", names_in(VOLUMES, key)[1], error)
        finally:
            self._busy.discard(key)

    async def _set_aside(self, key: bytes) -> None:
        """The record is read again after the ticket is taken: by then, a unit may have new data under the old name."""
        (machine, name), item = names_in(VOLUMES, key), await self._read(key)
        self.note(key, item)
        if item is None or key not in self._due:
            return
        copy = VolumeCopy.load(item.value)
        former = old_copies.origin(copy)
        assert former is not None
        ticket = await self._workers.ask(machine, TakeTicket(former.volume), str, ANSWER_S)
        step = Step(former.volume, name, "rename", former.units, ticket=ticket, new_name=name)
        progress = Progress(is_done=False)
        while not progress.is_done:
            if (current := await self._read(key)) is None or current.mod != item.mod:
                return
            progress = await self._workers.ask(machine, step, Progress, ANSWER_S)
        done = replace(copy, former=replace(former, is_set_aside=True))
        change = commands.put(key, done.dump()) if progress.has_data else commands.delete(key)
        await self._actor.change(commands.txn([commands.modified_at(key, item.mod)], [change]))

    async def _read(self, key: bytes) -> Item | None:
        item: Item | None = await self._actor.ask(
            self._actor.raft_ref, Query(lambda store: store.live.get(key), True), WRITE_S
        )
        return item
