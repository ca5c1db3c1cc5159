"""Keeps the kernel's translation of virtual addresses equal to a machine's table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from fleet.network import translation
from fleet.network.names_table import Service
from fleet.network.port import MachineNetwork, NetworkError, NetworkState
from kernel.turns import Turns


class Translator:
    """Changes only the chains that differ, unless the kernel's table is unknown."""

    def __init__(self, turns: Turns, network: MachineNetwork) -> None:
        #: whether the kernel has the table as it was after the last :meth:`apply`
        self.is_loaded = False
        self._turns = turns
        self._network = network
        self._users: Counter[str] = Counter()  # of each address: two, for a moment, when it passes to another service

    async def apply(
        self, state: NetworkState, table: Mapping[str, Service], changes: Mapping[str, Service | None]
    ) -> NetworkError | None:
        """Make the kernel translate the services of ``table`` with these changes; returns why it does not."""
        assert state.config is not None
        before = [table[name] for name in changes if name in table and table[name].address]
        after = [service for service in changes.values() if service is not None and service.address]
        is_shared = any(self._users[service.address] > 1 for service in before)
        self._users.subtract(service.address for service in before)
        self._users.update(service.address for service in after)
        if self.is_loaded and not is_shared and all(self._users[service.address] == 1 for service in after):
            script = translation.changes({one.address: one for one in before}, {one.address: one for one in after})
        else:
            services = [service for service in {**table, **changes}.values() if service is not None]
            self._users = Counter(service.address for service in services)
            script = translation.whole_table(state.subnet, state.config.service_range, services)
        self.is_loaded = True  # the table may be reported as lost meanwhile
        try:
            if script:
                await self._turns.outcome(lambda done: self._network.nft(translation.TABLE, script, done))
        except NetworkError as error:
            self.is_loaded = False
            return error
        return None
