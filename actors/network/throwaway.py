"""Takes a throwaway container along the path of a service: its address, newly loaded rules, its start and its name."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

from argosy_core.rules.container import throwaway
from argosy_core.rules.network.attachments import Attachment
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.resolv_conf import ResolvConf
from argosy_core.rules.workloads import Containers
from kernel.actor import Actor, Ref

from ..ports import Ports
from .attachments import ATTACH_S_MAX, ATTACHMENTS, Attach, Detach
from .service_names import ThrowawayService

#: How often the address is requested. A slow disk or a slow nft is no failure.
_ATTACH_TRIES = 4


class Throwaway:
    """A container on this machine's private network.  Methods raise :class:`NetworkError`."""

    def __init__(self, actor: Actor, ports: Ports, machine: str, purpose: str) -> None:
        self._actor = actor
        self._ports = ports
        self._machine = machine
        self._name = f".probe-{purpose}"
        self._address = ""

    @property
    def is_possible(self) -> bool:
        """Whether containers can join the private network of this machine."""
        network = self._ports.network
        if network is None or self._actor.system.find(ATTACHMENTS) is None:
            return False
        return network.state.is_ready and not network.state.engine_problem

    @asynccontextmanager
    async def running(self) -> AsyncIterator[str]:
        """Start the container and yield its address.  It is removed afterwards."""
        containers = self._ports.containers
        attachments = self._actor.system.find(ATTACHMENTS)
        assert containers is not None and attachments is not None and self._ports.network is not None
        state = self._ports.network.state
        assert state.config is not None
        conf = self._ports.names.resolv_conf() if self._ports.names is not None else None
        try:
            self._address = await self._attach(attachments)
            run = throwaway.container(
                self._name,
                self._address,
                state.config,
                conf or ResolvConf((state.bridge_address,)),
                self._ports.network.state.engine_network(self._address),
            )
            await self._require(partial(containers.start_throwaway, self._name, run))
            yield self._address
        except Exception:  # Not ``finally``, because an actor that has stopped cannot wait.
            await self._remove(containers, attachments)
            raise
        await self._remove(containers, attachments)

    async def reach_by_name(self) -> None:
        """Make the running container a service, and let it reach that by its name and its virtual address."""
        names = self._actor.system.find("names")
        network = self._ports.network
        if names is None or network is None or network.state.config is None or self._ports.containers is None:
            return
        names.offer(ThrowawayService(throwaway.service(self._machine, self._address, network.state.config)))
        try:
            await self._require(partial(self._ports.containers.reach_throwaway, self._name))
        finally:
            names.offer(ThrowawayService(None))

    async def _attach(self, attachments: Ref) -> str:
        request = Attach(Attachment(self._name, application=""), is_throwaway=True)
        for tries_left in reversed(range(_ATTACH_TRIES)):
            try:
                address: str = await self._actor.ask(attachments, request, ATTACH_S_MAX + 2.0)
                break
            except NetworkError as error:
                if not tries_left:
                    raise NetworkError(f"a container cannot join the private network: {error}") from None
        return address

    async def _remove(self, containers: Containers, attachments: Ref) -> None:
        await self._actor.outcome(lambda done: containers.remove_throwaway(self._name, lambda: done(None, None)))
        attachments.offer(Detach(self._name))

    async def _require(self, step: Callable[[Callable[[str], None]], None]) -> None:
        if failure := await self._actor.outcome(lambda done: step(lambda why: done(why, None))):
            raise NetworkError(failure)
