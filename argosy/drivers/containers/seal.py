"""Prepares the network namespace of a unit's container before its first process starts.

The namespace is either sealed (docs/decisions/clones.md#the-seal), or gets a listener for the store.

The engine creates a network namespace and starts a process in it in one step.  So a *holder*, a container that only
sleeps, is started first.  Its namespace gets the firewall or the listener, and the unit's container then joins it.

A holder that started again would have a new namespace without rules.  So it mounts a *ticket*, a file that is deleted
after its first start, and without which the engine cannot start it.  The holder of a kept container
gets a new ticket for each run, and its new namespace is prepared like the first.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from http import HTTPStatus
from typing import cast

from argosy_core.rules.container.arguments import Networking
from argosy_core.rules.network import seal
from argosy_core.rules.records.sides import unit_of
from argosy_core.rules.unitfile.container import mounts

from ..network.sealed_namespace import SealedNamespace
from .access.channels import enter_network
from .engine.calls import BackOff
from .engine.client import ContainerState, EngineUnavailable, Refused
from .record import HOLDS, SEAL, STORE, ContainerContext

#: The label of a holder that has a ticket.  Those of version 0.5.0 have none.
_HAS_TICKET = "argosy.ticket"
#: Seconds between two checks that a holder still runs.
_CHECK_S = 2.0
#: Seconds that a container gets after the end of its holder, because the engine may be stopping both.
_GRACE_S = 10.0


class UnitSeal:
    """The seal of one unit.  ``note`` adds a line to its log; methods raise as :meth:`ContainerStart.run` does."""

    def __init__(self, context: ContainerContext, unit: str, note: Callable[[str], None]) -> None:
        self._context = context
        self._unit = unit
        self._note = note
        self._engine = context.calls.engine
        self._labels = {**context.labels, HOLDS: unit}
        self._ticket = context.folder(unit).absolute() / "seal-ticket"
        self._namespace: SealedNamespace | None = None
        self._store_listener: asyncio.Task[None] | None = None
        self._releases = 0
        #: False if the unit is known to need no holder, which saves all other units a call to the engine
        self.may_exist = False

    def _call[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        return self._context.calls.call(self._unit, work)

    async def create(self, wanted: Networking) -> str:
        """Start a new holder and prepare its namespace; returns its id."""
        assert wanted.holder is not None
        self.may_exist = True
        await self.remove()
        variables = [f"{name}={value}" for name, value in self._context.variables.items()]
        options = dict(cast("dict[str, list[object]]", wanted.holder["HostConfig"]))
        options["Mounts"] = [*options["Mounts"], mounts.bind(str(self._ticket), "/ticket", ["ro"])]
        labels = {**self._labels, _HAS_TICKET: "true"}
        body = {**wanted.holder, "HostConfig": options, "Labels": labels, "Env": variables}
        async with self._with_ticket():
            holder = await self._call(partial(self._engine.create, body, f"seal-{self._context.name_of(self._unit)}"))
            await self._start(holder, wanted)
        await self._prepare(holder, wanted)
        return holder

    async def start_again(self, holder: str, wanted: Networking) -> None:
        """Start the holder of a kept container, which the engine lets join no other, and prepare its namespace.

        Raise :class:`Refused` if the holder cannot run again, so that both containers are replaced.
        """
        self.may_exist = True
        await self.stop()
        if _HAS_TICKET not in (await self._call(partial(self._engine.inspect, holder))).labels:
            raise Refused("the holder of its network can start only once", HTTPStatus.CONFLICT)
        async with self._with_ticket():
            await self._start(holder, wanted)
        if not (await self._call(partial(self._engine.inspect, holder))).pid:
            raise Refused("the holder of its network has exited", HTTPStatus.CONFLICT)
        await self._prepare(holder, wanted)

    @asynccontextmanager
    async def _with_ticket(self) -> AsyncIterator[None]:
        await self._call(self._ticket.touch)
        try:
            yield
        finally:
            self._ticket.unlink(missing_ok=True)

    async def _start(self, holder: str, wanted: Networking) -> None:
        async with self._context.bridge.admitting(wanted):
            await self._call(partial(self._engine.start, holder))

    async def _prepare(self, holder: str, wanted: Networking) -> None:
        started = await self._call(partial(self._engine.inspect, holder))
        if wanted.has_store:
            await self._offer_store(started)
        else:
            rules = seal.rules(wanted.address, wanted.container_range, wanted.service_range, wanted.sealed_resolver)
            await self._open(started, wanted.address, rules)

    async def adopt(self, container: ContainerState) -> None:
        """Look after the namespace of a container that an earlier handle has prepared; raises if its seal is gone."""
        if STORE not in container.labels:
            if self._namespace is None:
                await self._open(container, container.address, seal.CHECK)
        elif self._store_listener is None:
            try:
                await self._offer_store(container)
            except OSError as error:
                self._note(f"{error}; restart the unit")

    async def watch_holder(self, container: ContainerState) -> None:
        """Raise ``OSError`` when a container has lost its holder, and with it its network.  Returns on release."""
        releases = self._releases
        try:
            holder = await self._secure_holder(container.labels[SEAL])
        except Refused as error:
            raise OSError(f"the holder of its seal cannot be secured: {error}") from None
        while self._releases == releases:
            if not _share_network(holder, container):
                await asyncio.sleep(_GRACE_S)
                if STORE in container.labels:
                    raise OSError("the holder of its network was stopped or restarted")
                raise OSError("the holder of its seal was stopped or restarted")
            await asyncio.sleep(_CHECK_S)

    async def _secure_holder(self, holder: str) -> ContainerState:
        """Inspect a holder.  One without a ticket gets a limit of one process, so that its init cannot start again."""
        back_off = BackOff()
        while True:
            try:
                found = await self._call(partial(self._engine.inspect, holder))
                if _HAS_TICKET in found.labels:
                    return found
                await self._call(partial(self._engine.limit_processes, holder, 1))
                return await self._call(partial(self._engine.inspect, holder))
            except EngineUnavailable:
                await back_off.pause()

    async def _offer_store(self, member: ContainerState) -> None:
        assert self._context.store_listeners is not None
        releases = self._releases
        try:
            listener = await self._context.store_listeners.open(unit_of(self._unit), member)
        except OSError as error:
            raise OSError(f"the store cannot be offered in its container: {error}") from None
        if self._releases == releases:
            self._store_listener = listener
        else:
            listener.cancel()

    async def _open(self, member: ContainerState, address: str, rules: str) -> None:
        namespace = self._namespace = SealedNamespace(address, self._note)
        self._context.bridge.add_sealed(namespace)
        await namespace.open(partial(enter_network, member.pid, member.id), rules)

    def release(self) -> None:
        """Stop looking after the namespace, which stays sealed, or loses its listener."""
        self._releases += 1
        if self._store_listener is not None:
            self._store_listener.cancel()
            self._store_listener = None
        if self._namespace is not None:
            self._context.bridge.remove_sealed(self._namespace)
            self._namespace.close()
            self._namespace = None

    async def stop(self) -> None:
        """Stop the holder, which frees the unit's address and ports.  The caller has the unit's lock."""
        self.release()
        for holder in await self._call(partial(self._engine.labelled, self._labels)) if self.may_exist else ():
            await self._call(partial(self._engine.stop, holder.id))

    async def remove(self) -> None:
        """Remove the holder, and with it the unit's address.  The caller has the unit's lock."""
        self.release()
        for holder in await self._call(partial(self._engine.labelled, self._labels)) if self.may_exist else ():
            await self._call(partial(self._engine.remove, holder.id, True))


def _share_network(holder: ContainerState, container: ContainerState) -> bool:
    """Whether both containers run, and in the same network namespace."""
    try:
        return os.path.samefile(f"/proc/{holder.pid}/ns/net", f"/proc/{container.pid}/ns/net")
    except FileNotFoundError, ProcessLookupError:
        return False
