"""Gives each machine subnets of the private network, and releases them when the machine is removed; on the leader."""

from __future__ import annotations

from typing import ClassVar

from argosy_core.rules.network.records import CONFIG, FURTHER_ALLOWED, PEERS, SUBNETS, NetworkConfig, SubnetRecord
from argosy_core.rules.network.subnets import allocate, extend, load_peer
from argosy_core.rules.records import MACHINES, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.store import Item, prefix_end

from ..leader.leader_actor import LeaderActor, Round, Transaction

#: Machines in one transaction.
BATCH_MAX = 100
#: Seconds for which changes are collected, for each machine: a decision reads the records of all.
COLLECT_S_PER_MACHINE = 0.0001


class SubnetAllocator(LeaderActor):
    """Follows only the configuration until the network is enabled."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (CONFIG,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (MACHINES, PEERS, SUBNETS)

    @property
    def is_busy(self) -> bool:
        """Whether the network is enabled."""
        return CONFIG in self.items(CONFIG)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Of a machine's record, only its existence matters."""
        if not key.startswith(MACHINES) or item is None or before is None:
            self.wake()

    async def reconcile(self) -> Round:
        """Give or release some subnets."""
        self.gather_s = len(self.items(PEERS)) * COLLECT_S_PER_MACHINE
        guards, changes = self._next_transaction() if self.is_busy else ([], [])
        return Round([(guards, changes)] if changes else [])

    def _next_transaction(self) -> Transaction:
        """The next changes; none if all is settled."""
        config = self.items(CONFIG)[CONFIG]
        machines = self.items(MACHINES)
        subnets = self.items(SUBNETS)
        peers = {name_in(PEERS, key): load_peer(item.value) for key, item in self.items(PEERS).items()}
        if removed := [machine for machine in peers if key_of(MACHINES, machine) not in machines][:BATCH_MAX]:
            guards = [commands.absent(key_of(MACHINES, machine)) for machine in removed]
            return guards, [commands.delete(key_of(PEERS, machine)) for machine in removed]
        given = {name_in(SUBNETS, key): SubnetRecord.load(item.value) for key, item in subnets.items()}
        settings = NetworkConfig.load(config.value)
        wanted = {machine: peer.subnets_wanted for machine, peer in peers.items()}
        changes = allocate(settings, peers, given, BATCH_MAX) or extend(settings, wanted, given, BATCH_MAX)
        # A write whose answer was lost may have been made, and is not in the mirror yet.
        newest = max((item.mod for item in subnets.values()), default=0)
        guards = [
            commands.modified_at(CONFIG, config.mod),
            commands.compare_range(SUBNETS, prefix_end(SUBNETS), "mod", "<", newest + 1),
        ]
        operations = [
            commands.put(key_of(SUBNETS, machine), record.dump())
            if record
            else commands.delete(key_of(SUBNETS, machine))
            for machine, record in changes.items()
        ]
        if FURTHER_ALLOWED not in self.items(CONFIG):
            operations.append(commands.put(FURTHER_ALLOWED, b""))
        return guards, operations
