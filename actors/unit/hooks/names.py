"""The hook that lets a unit's processes resolve the names of services through the machine's DNS resolver."""

from __future__ import annotations

from dataclasses import replace

import msgspec

from argosy_core.rules.causes import Cause
from argosy_core.rules.network.port import WAITING, NetworkError
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import Process

from ..drivers import ProcessDriver
from .hook import Hook, Waiter

#: The seconds that a start waits for the private network of a machine that has just booted. After that, the unit starts
#: without it.
NETWORK_WAIT_S = 5.0


class NamesHook(Hook):
    """Gives each command a ``resolv.conf`` that names the machine's resolver.

    A command with the prefix ``+`` is exempt, because it is meant to see the machine as it is.
    """

    driver = ProcessDriver
    waits_for = Cause.NETWORK

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        """Wait for up to ``NETWORK_WAIT_S`` while the machine's private network is still being set up."""
        network = self.context.ports.network
        turns = self.context.turns
        deadline = turns.now() + NETWORK_WAIT_S

        async def require_settled() -> None:
            if network is not None and network.state.is_coming and turns.now() < deadline:
                raise NetworkError(network.state.reason)

        if network is not None:
            await waiter.retry(require_settled, WAITING)

    def complete_process(self, process: Process) -> Process:
        names = self.context.ports.names
        if names is None or (process.native.privileged and not process.native.confined):
            return process
        try:
            path = names.resolv_conf_file()
        except OSError as error:
            return replace(process, warnings=[*process.warnings, f"names of services do not resolve: {error}"])
        return replace(process, setup=msgspec.structs.replace(process.setup, resolv_conf=path)) if path else process
