"""Reports the volumes that have disappeared from this machine, and keeps their units from starting empty."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from argosy_core.rules.records import VOLUMES, VolumeCopy, key_of, name_in
from argosy_core.rules.volumes import old_copies, presence
from argosy_core.rules.volumes.presence import Presence
from argosy_core.store.store import Item
from kernel.actor import Ref, handles

from ..store_client import StoreClient

#: The name of the actor on every machine.
VOLUME_WATCH = "volume-watch"
#: Seconds between two looks at all volumes.
LOOK_S = 10.0


@dataclass(frozen=True, slots=True)
class CheckVolumes:
    """Ask: which of these volumes have disappeared?"""

    volumes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class NoteVolumes:
    """Tell: a volume may have been created since the last look."""


class VolumeWatch(StoreClient):
    """Compares the store's records of this machine's volumes with what the machine has."""

    def __init__(self, machine: str, port: Presence, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self._prefix = key_of(VOLUMES, machine, "")
        self._port = port
        self._is_loaded = self._is_looking = False
        self._recorded: dict[str, int] = {}  # of local volumes: the revision that created the record
        self._users: dict[str, tuple[str, ...]] = {}
        self._gone: set[str] = set()

    def on_start(self) -> None:
        """Follow the records."""
        self.mirror(self._prefix, self._on_records, self._on_record)
        self.every(LOOK_S, self._look_at_all)

    def _on_records(self, items: dict[bytes, Item]) -> None:
        self._recorded = {}
        self._users = {}
        self._is_loaded = True
        for key, item in items.items():
            self._on_record(key, item, None)
        self.start_task(self._look_at_all())

    def _on_record(self, key: bytes, item: Item | None, _: Item | None) -> None:
        volume = name_in(self._prefix, key)
        copy = VolumeCopy.load(item.value) if item is not None else None
        if item is None or copy is None or copy.is_home or old_copies.origin(copy) is not None:
            self._recorded.pop(volume, None)
            self._users.pop(volume, None)
            self._report()
        else:
            self._recorded[volume], self._users[volume] = item.create, copy.units

    async def _look_at_all(self) -> None:
        if self._is_loaded and not self._is_looking:
            self._is_looking = True
            try:
                await self._look(())
            finally:
                self._is_looking = False

    @handles(NoteVolumes)
    async def _on_note(self, _: NoteVolumes) -> None:
        await self._look_at_all()

    @handles(CheckVolumes)
    async def _on_check(self, message: CheckVolumes) -> list[str]:
        return sorted((await self._look(message.volumes)).intersection(message.volumes))

    async def _look(self, before_start: tuple[str, ...]) -> set[str]:
        recorded = dict(self._recorded) if self._is_loaded else None
        gone: set[str] = await self.outcome(partial(self._port.look, recorded, before_start))
        self._gone = set(gone)
        self._report()
        return gone

    def _report(self) -> None:
        """The volumes of a removed application are the operator's to delete."""
        self._gone &= self._recorded.keys()
        used = [one for one in self._gone if any(self.system.find(f"units/{unit}") for unit in self._users[one])]
        self.system.problems.report("volumes", presence.problem(used))
