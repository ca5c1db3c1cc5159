"""The leader's actor that lists the machines which may hold the floating address."""

from __future__ import annotations

from argosy_core.rules.ingress.floating import FLOATING, Floating, with_peers
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from argosy_core.rules.ingress.settings import is_selected
from argosy_core.rules.records import MACHINES, ORDERS, MachineRecord, Orders, key_of, name_in
from argosy_core.store import commands

from ..leader.leader_actor import LeaderActor, Round


class FloatingPeers(LeaderActor):
    """Follows machines that join, are removed, or change their address or metadata."""

    PREFIXES = (FLOATING,)
    WHILE_BUSY = (CONFIG, MACHINES, ORDERS)
    gather_s = 0.5

    @property
    def is_busy(self) -> bool:
        """Whether there is a floating address."""
        return FLOATING in self.items(FLOATING)

    async def reconcile(self) -> Round:
        """Store the list if it has changed."""
        item = self.items(FLOATING).get(FLOATING)
        settings = self.items(CONFIG).get(CONFIG)
        if item is None or settings is None:
            return Round()
        config = IngressConfig.load(settings.value)
        machines = {}
        for key, stored in self.items(MACHINES).items():
            machine = name_in(MACHINES, key)
            record = MachineRecord.load(stored.value)
            orders = self.items(ORDERS).get(key_of(ORDERS, machine))
            if is_selected(config, (Orders.load(orders.value) if orders else Orders()).merged(record.metadata)):
                machines[machine] = record
        wanted = with_peers(Floating.load(item.value), machines).dump()
        guards = [commands.modified_at(FLOATING, item.mod), commands.modified_at(CONFIG, settings.mod)]
        return Round([] if wanted == item.value else [(guards, [commands.put(FLOATING, wanted)])])
