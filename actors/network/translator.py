"""Keeps the kernel's translation of virtual addresses equal to a machine's table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from argosy_core.rules.network import translation
from argosy_core.rules.network.differences import Stamp
from argosy_core.rules.network.names_table import Service
from argosy_core.rules.network.port import MachineNetwork, NetworkError, NetworkState
from kernel.turns import Turns

_TABLE = f"ip {translation.TABLE}"


class Translator:
    """Changes only the chains and elements that differ, unless the kernel's table is unknown."""

    def __init__(self, turns: Turns, network: MachineNetwork) -> None:
        #: whether the kernel has the table as it was after the last :meth:`apply`
        self.is_loaded = False
        self._turns = turns
        self._network = network
        self._pools: dict[str, translation.Pool] = {}
        self._stamp = Stamp(_TABLE)
        self._users: Counter[str] = Counter()  # of each address: two, for a moment, when it passes to another service

    @property
    def has_pools(self) -> bool:
        """Whether the next change of some service would rely on the table, instead of rewriting its rules."""
        return bool(self._pools)

    async def apply(
        self, state: NetworkState, table: Mapping[str, Service], changes: Mapping[str, Service | None]
    ) -> NetworkError | None:
        """Make the kernel translate the services of ``table`` with these changes; returns why it does not."""
        assert state.config is not None
        before = [table[name] for name in changes if name in table and table[name].address]
        after = [service for service in changes.values() if service is not None and service.address]
        is_shared = False
        for service in before:
            is_shared |= self._users[service.address] > 1
            self._users[service.address] -= 1
        for service in after:
            self._users[service.address] += 1
            is_shared |= self._users[service.address] != 1
        if self.is_loaded and not is_shared:
            old = {service.address: service for service in before}
            script = translation.changes(old, {service.address: service for service in after}, self._pools)
            # Only a change of a pool relies on what the table contains.
            if await self._load(self._stamp.add_to(script) if self._pools else script) is None:
                return None
        services = [service for service in {**table, **changes}.values() if service is not None]
        self._users = Counter(service.address for service in services)
        self._pools = {}
        self._stamp = Stamp(_TABLE)
        script = translation.whole_table(state.subnet, state.config.service_range, services, self._pools, state.further)
        return await self._load(self._stamp.add_to(script))

    async def _load(self, script: str) -> NetworkError | None:
        self.is_loaded = True  # the table may be reported as lost meanwhile
        try:
            if script:
                await self._turns.outcome(lambda done: self._network.nft(translation.TABLE, script, done))
        except NetworkError as error:
            self.is_loaded = False
            return error
        return None
