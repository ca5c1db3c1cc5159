"""Seals a unit's container before its first process starts (docs/decisions/96-seal.md).

The engine creates a network namespace and starts a process in it in one step.  So a *holder*, a container that only
sleeps, is started first.  Its namespace gets the firewall, and the unit's container then joins it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from fleet.container.arguments import Networking
from fleet.network import seal

from ..network.sealed_namespace import SealedNamespace
from .channels import enter_network
from .engine import ContainerState
from .record import HOLDS, ContainerContext

T = TypeVar("T")


class UnitSeal:
    """The seal of one unit.  ``note`` adds a line to its log; methods raise as :meth:`ContainerStart.run` does."""

    def __init__(self, context: ContainerContext, unit: str, note: Callable[[str], None]) -> None:
        self._context, self._unit, self._note = context, unit, note
        self._engine = context.calls.engine
        self._labels = {**context.labels, HOLDS: unit}
        self._namespace: SealedNamespace | None = None
        #: False if the unit is known to need no holder, which saves all other units a call to the engine
        self.may_exist = False

    def _call(self, work: Callable[[], T]) -> asyncio.Future[T]:
        return self._context.calls.call(self._unit, work)

    async def create(self, wanted: Networking) -> str:
        """Start a new holder and seal its namespace; returns its id."""
        assert wanted.holder is not None
        self.may_exist = True
        await self.remove()
        variables = [f"{name}={value}" for name, value in self._context.variables.items()]
        body = {**wanted.holder, "Labels": self._labels, "Env": variables}
        holder = await self._call(partial(self._engine.create, body, f"seal-{self._context.name_of(self._unit)}"))
        async with self._context.bridge.admitting(wanted):
            await self._call(partial(self._engine.start, holder))
        rules = seal.rules(wanted.address, wanted.container_range, wanted.service_range)
        await self._open(await self._call(partial(self._engine.inspect, holder)), wanted.address, rules)
        return holder

    async def adopt(self, container: ContainerState) -> None:
        """Look after the namespace of a container that an earlier handle has sealed; raises if the rules are gone."""
        if self._namespace is None:
            await self._open(container, container.address, seal.CHECK)

    async def _open(self, member: ContainerState, address: str, rules: str) -> None:
        namespace = self._namespace = SealedNamespace(address, self._note)
        self._context.bridge.add_sealed(namespace)
        await namespace.open(partial(enter_network, member.pid, member.id), rules)

    def release(self) -> None:
        """Stop looking after the namespace, which stays sealed."""
        if self._namespace is not None:
            self._context.bridge.remove_sealed(self._namespace)
            self._namespace.close()
            self._namespace = None

    async def remove(self) -> None:
        """Remove the holder, and with it the unit's address.  The caller has the unit's lock."""
        self.release()
        for holder in await self._call(partial(self._engine.labelled, self._labels)) if self.may_exist else ():
            await self._call(partial(self._engine.remove, holder.id, True))
