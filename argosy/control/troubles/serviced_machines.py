"""Finds the machines that are out of service on purpose, and remembers those that have been."""

from __future__ import annotations

from actors.pace import Pace
from actors.update.own_lock import BY
from argosy_core.rules.records import LOCKS, MACHINES, ORDERS, Drain, MachineRecord, Orders, key_of, name_in
from argosy_core.rules.troubles import planned
from argosy_core.rules.troubles.excuses import DEGRADED_S
from argosy_core.store import locks

from ..fleet_mirror import FleetMirror


class ServicedMachines:
    """The store does not say when a drain has ended, so only a host that has seen the drain knows that."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self._seen: dict[str, planned.Absence] = {}

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Ignore a change, because each question reads the records again."""

    def reset(self) -> None:
        """Keep what was seen when the mirrors are reloaded."""

    async def find(self, pace: Pace) -> tuple[dict[str, Orders], dict[str, planned.Absence]]:
        """Return the machines that are out of service now, and those that have recently been, by name."""
        now = self._fleet.wall()
        away = await self._with_orders(pace)
        if holders := await self._holders(now, pace):
            away |= await self._with_lock(holders, away, pace)
        ended = {
            name: absence
            for name, absence in self._seen.items()
            if name not in away and 0 <= now - absence.until < DEGRADED_S
        }
        self._seen = ended | {name: planned.Absence(orders, now) for name, orders in away.items()}
        return away, ended

    async def _with_orders(self, pace: Pace) -> dict[str, Orders]:
        fleet = self._fleet
        found = {}
        for key in list(fleet.items(ORDERS)):
            machine = name_in(ORDERS, key)
            orders = fleet.orders(machine)
            has_turn = orders.turn is not None and orders.turn.deadline > 0 and not orders.turn.is_over
            if (orders.drain or orders.rebooting or has_turn) and key_of(MACHINES, machine) in fleet.items(MACHINES):
                found[fleet.machine_name(machine)] = orders
            await pace.count()
        return found

    async def _holders(self, now: float, pace: Pace) -> dict[str, Orders]:
        """Return the reboot lock's holders that are not overdue, as if drained.  Argosy's updater has real orders."""
        found = {}
        for key, item in list(self._fleet.items(LOCKS).items()):
            for name, holder in locks.load(item.value, name_in(LOCKS, key)).holders.items():
                since = now - (self._fleet.log_time() - holder.since_ms / 1000)
                deadline = since + holder.deadline_s
                if holder.by != BY and now < deadline:
                    found[name] = Orders(drain=Drain(since, deadline, holder.reason))
            await pace.spend(len(item.value))
        return found

    async def _with_lock(self, holders: dict[str, Orders], away: dict[str, Orders], pace: Pace) -> dict[str, Orders]:
        """Return the holders' machines.

        Zincati and locksmith use names that are no machine's.  Such holders stand for the machines that have shut down
        in an orderly way, unless there are more of those.
        """
        unknown = dict(holders)
        found = {}
        shut_down = []
        for key in list(self._fleet.items(MACHINES)):
            machine = name_in(MACHINES, key)
            if (record := self._fleet.find(MachineRecord, MACHINES, machine)) is None:
                continue
            if orders := unknown.pop(record.name, None) or unknown.pop(machine, None):
                found[record.name] = orders
            elif record.shuts_down and record.name not in away:
                shut_down.append(record.name)
            await pace.count()
        if len(shut_down) <= len(unknown):
            found.update(zip(shut_down, unknown.values(), strict=False))
        return found
