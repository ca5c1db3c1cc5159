"""The part of the ingress actor that follows the leader's steering."""

from __future__ import annotations

from functools import partial

from argosy_core.rules.ingress.front import STOP_NOTICE_S_MAX
from argosy_core.rules.steering.ports import LocalAddresses, SteeringError
from argosy_core.rules.steering.records import DNS_SETTINGS, ELECTION, HOLDER, STEERING, DnsSettings, Election, Holder

from ..store_client import StoreClient

#: Seconds between two checks that the machine still has the floating addresses.
_CHECK_S = 30.0
#: Seconds in which the leader chooses another holder, and in which it changes DNS records.
_CHOICE_S = 5.0
_DNS_UPDATE_S = 10.0


class SteeredMachine:
    """Keeps the floating addresses on this machine, and delays a planned stop until visitors go elsewhere."""

    def __init__(self, owner: StoreClient, machine: str, port: LocalAddresses | None) -> None:
        self._owner = owner
        self._machine = machine
        self._port = port
        self._wanted: tuple[str, ...] | None = None  # None until the store is read
        self._is_due = False
        self._is_applying = False
        self._mirror = owner.mirror(STEERING, lambda items: self._on_change(), lambda *change: self._on_change())

    def stop(self) -> None:
        """The machine no longer has an ingress."""
        self._owner.drop_mirror(self._mirror)
        self._want(())

    def _election(self) -> Election | None:
        item = self._mirror.items.get(ELECTION)
        return Election.load(item.value) if item is not None else None

    def notice_s(self) -> float:
        """The seconds from the announcement of a stop to the stop.  The answer falls once the address has moved."""
        seconds = 0.0
        items = self._mirror.items
        if (election := self._election()) is not None and HOLDER in items:
            holder = Holder.load(items[HOLDER].value)
            if holder.chosen == self._machine:
                seconds = _CHOICE_S
            elif holder.chosen and holder.arrived == self._machine:
                seconds = election.move_s
        if DNS_SETTINGS in items:
            ttl = DnsSettings.load(items[DNS_SETTINGS].value).ttl
            seconds = max(seconds, min(ttl + _DNS_UPDATE_S, STOP_NOTICE_S_MAX))
        return seconds

    def _on_change(self) -> None:
        election = self._election()
        self._want(election.local_addresses if election is not None else ())

    def _want(self, addresses: tuple[str, ...]) -> None:
        if addresses != self._wanted:
            self._wanted = addresses
            self._check(addresses)

    def _check(self, addresses: tuple[str, ...]) -> None:
        if self._port is None or addresses is not self._wanted:
            return
        if addresses:
            self._owner.after(_CHECK_S, partial(self._check, addresses))
        self._is_due = True
        if not self._is_applying:
            self._is_applying = True
            self._owner.start_task(self._apply(self._port))

    async def _apply(self, port: LocalAddresses) -> None:
        while self._is_due:
            self._is_due = False
            problem = ""
            try:
                await self._owner.outcome(partial(port.accept, self._wanted or ()))
            except SteeringError as error:
                problem = f"floating address: {error}"
            self._owner.system.problems.report("elected-address", problem)
        self._is_applying = False
