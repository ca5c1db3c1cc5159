"""The hook that connects a container to its networks (``Network=``, ``Pod=``), and sets its DNS servers."""

from __future__ import annotations

from dataclasses import replace

import msgspec

from argosy_core.rules.causes import Cause
from argosy_core.rules.container import connection
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.network import attachments
from argosy_core.rules.network.port import WAITING, MachineNetwork, NetworkError
from argosy_core.rules.network.resolv_conf import DOMAIN, ResolvConf
from argosy_core.rules.unitfile.spec import UnitSpec

from ...network.attachments import ATTACH_S_MAX, ATTACHMENTS, Attach, Detach
from ..context import UnitContext
from ..drivers import ContainerDriver
from .hook import Hook, Waiter

#: The seconds that a container waits for the machine's resolver if it can also run without the private network.
NAMES_WAIT_S = 5.0


class NetworkHook(Hook):
    """Gets an address on the cluster's private network for a container, and releases it when the unit stops."""

    driver = ContainerDriver
    waits_for = Cause.NETWORK

    def __init__(self, context: UnitContext) -> None:
        super().__init__(context)
        self._address = ""

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        self._address = ""
        deadline = self.context.turns.now() + NAMES_WAIT_S
        network = self.context.ports.network
        if network is not None:
            self._address = await waiter.retry(lambda: self._attach(network, spec, deadline), WAITING)
            return
        refusal = attachments.refusal(spec, attachments.readiness(None, self.context.here.host))
        if refusal:
            raise ValueError(refusal)

    async def _attach(self, network: MachineNetwork, spec: UnitSpec, deadline: float) -> str:
        """Try once to get the container's address. Return an empty string if it uses only the engine's networks.

        Raise :class:`NetworkError` to be tried again. A container that needs no address waits for the network only
        until ``deadline``.
        """
        state = network.state
        turns = self.context.turns
        if state.is_known and state.config is None:
            if attachments.needs_bridge(spec):
                raise NetworkError(attachments.REASONS[attachments.DISABLED])
            return ""
        if not attachments.joins_bridge(spec):
            if state.is_coming and turns.now() < deadline:
                raise NetworkError(state.reason)
            return ""
        actor = self.context.system.find(ATTACHMENTS)
        if actor is None or not state.is_ready or state.engine_problem:
            raise NetworkError(state.engine_problem or state.reason or "it is being set up")
        wanted = msgspec.structs.replace(attachments.wanted_by(spec), unit=self.context.unit)
        address: str = await turns.ask(actor, Attach(wanted, preferred=self._kept_address()), ATTACH_S_MAX + 2.0)
        return address

    def _kept_address(self) -> str:
        """Return the address of the container that this run may start again. The engine cannot give it another."""
        workload = self.context.workload
        kept = workload.handle.kept_container()
        return kept.address if kept is not None and kept.is_for(workload.notes.hash, workload.notes.fence) else ""

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        """Add the network settings to the container: those of its pod, of the engine, or of the private network.

        A container of a clone is also put behind the seal, which isolates it from everything outside the clone.
        """
        ports = self.context.ports
        if spec.container is not None and spec.container.pod:
            return connection.in_pod(run, spec)
        conf = ports.names.resolv_conf() if ports.names is not None else None
        if ports.network is not None and ports.network.state.is_ready and connection.publishes_dns(run):
            run = replace(run, networking=replace(run.networking, resolver=ports.network.state.bridge_address))
        state = ports.network.state if self._address and ports.network is not None else None
        if state is None or state.config is None:
            if self._address:
                raise ValueError("the private network was removed during its start")
            return connection.in_engine(run, spec, conf)
        conf = conf or ResolvConf((state.bridge_address,))
        if run.networking.is_sealed:  # The machine's search domains would only cause lookups that the seal refuses.
            conf = ResolvConf((state.bridge_address,), (DOMAIN,), conf.options)
        run = connection.on_bridge(
            run, spec, self._address, state.config.container_range, conf, state.engine_network(self._address)
        )
        if run.networking.is_sealed:
            return connection.behind_seal(run, state.config.service_range, state.bridge_address)
        return connection.with_routes(run, spec, state.config)

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        if is_restarting:
            return
        actor = self.context.system.find(ATTACHMENTS)
        if actor is not None:
            actor.offer(Detach(self.context.unit))
