"""What the parts of the mounter share: the port, the store, and the records of clients."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from functools import partial

from argosy_core.rules.records import ALIVE, VOLUMES, key_of
from argosy_core.rules.storage.volumes import CLIENTS, Client, Clients
from argosy_core.store import commands
from argosy_core.store.commands import Compare
from kernel.ports.replicated import Attachment, Replicated, Stored

from ..local.store import StoreAccess
from ..store_client import StoreClient

#: Seconds between two looks at something that another task or machine is about to finish.
POLL_S = 0.05


async def put_leased(store: StoreAccess, machine: str, key: bytes, value: bytes) -> int:
    """Write a key that ends with a machine's lease; returns the revision, or 0 if there is no lease."""
    alive = await store.get(key_of(ALIVE, machine))
    return await store.write([commands.put_leased(key, value, alive.lease)]) if alive is not None else 0


class Link:
    """One machine's access to the storage and to its records.  All reads are linearizable."""

    def __init__(self, actor: StoreClient, machine: str, port: Replicated) -> None:
        self.actor = actor
        self.machine = machine
        self.port = port
        self.store = StoreAccess(actor, actor.raft_ref)
        self._locked: set[Stored] = set()

    async def call[**P, T](self, method: Callable[P, T], *args: P.args, **named: P.kwargs) -> T:
        """Run a method of the port off the actor's thread."""
        result: T = await self.actor.outcome(partial(self.port.call, partial(method, *args, **named)))
        return result

    @asynccontextmanager
    async def lock(self, volume: Stored) -> AsyncIterator[None]:
        """One task at a time changes a volume's attachment to this machine."""
        while volume in self._locked:
            await self.actor.sleep(POLL_S)
        self._locked.add(volume)
        try:
            yield
        finally:
            self._locked.discard(volume)

    async def attachment(self, volume: Stored) -> Attachment | None:
        """A volume's attachment to this machine."""
        return next((one for one in await self.call(self.port.attachments) if one.volume == volume), None)

    async def is_alive(self, machine: str) -> bool:
        """Whether a machine holds its lease."""
        return bool(machine) and await self.store.get(key_of(ALIVE, machine)) is not None

    async def home_guard(self, volume: str) -> Compare | None:
        """The condition that this machine remains a volume's home; None if it is not."""
        key = key_of(VOLUMES, self.machine, volume)
        item = await self.store.get(key)
        return commands.created_at(key, item.create) if item is not None else None

    async def clients(self, volume: Stored) -> tuple[tuple[Client, ...], int]:
        """The recorded clients, and the revision of their record: 0 if the volume was never mounted."""
        item = await self.store.get(key_of(CLIENTS, volume.name))
        return (Clients.load(item.value).entries, item.mod) if item is not None else ((), 0)

    async def set_clients(self, volume: Stored, clients: list[Client], revision: int, *guards: Compare) -> bool:
        """Replace the record, unless it has changed since that revision."""
        key = key_of(CLIENTS, volume.name)
        put = commands.put(key, Clients(tuple(clients)).dump())
        return bool(await self.store.write([put], [commands.modified_at(key, revision), *guards]))

    async def forget(self, volume: Stored, addresses: Collection[str]) -> None:
        """Remove clients from the record; they are fenced, or cleanly detached."""
        await self._update(volume, lambda one: None if one.address in addresses else one)

    async def abandon(self, volume: Stored, address: str) -> None:
        """Let any machine fence a client of this one at once."""
        await self._update(volume, lambda one: Client("", address) if one.address == address else one)

    async def _update(self, volume: Stored, change: Callable[[Client], Client | None]) -> None:
        while True:
            before, revision = await self.clients(volume)
            after = [one for one in map(change, before) if one is not None]
            if tuple(after) == before or await self.set_clients(volume, after, revision):
                return
