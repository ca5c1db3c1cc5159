"""The files of Ceph's daemons, for the units that ``argosy storage enable`` creates."""

from __future__ import annotations

from functools import partial

from fleet.recovery import Notes
from fleet.storage.daemons import STORAGE_UNITS
from fleet.unitfile.spec import UnitSpec

from ...storage.server_requests import SERVER, DaemonEnded, DaemonFound, PrepareDaemon
from .hook import Hook, Waiter

#: Seconds to wait for a daemon's files; its first start formats the disk.
PREPARE_S = 120.0


class StorageDaemonHook(Hook):
    """Holds the start until the daemon is set up, and reports its end."""

    _variables: dict[str, str] | None = None

    def applies_to(self, spec: UnitSpec) -> bool:
        return self.context.unit in STORAGE_UNITS

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        server, daemon = self.context.system.find(SERVER), STORAGE_UNITS[self.context.unit]
        if server is None:
            raise ValueError("this machine cannot serve storage")
        ask = partial(self.context.turns.ask, server, PrepareDaemon(daemon), PREPARE_S)
        self._variables = await waiter.retry(ask, f"ceph-{daemon} cannot start")

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        return self._variables or {}

    def adopt(self, notes: Notes) -> None:
        if self.context.unit in STORAGE_UNITS:
            self._tell(DaemonFound())

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        self._tell(DaemonEnded(STORAGE_UNITS[self.context.unit]))

    def _tell(self, message: DaemonFound | DaemonEnded) -> None:
        if (server := self.context.system.find(SERVER)) is not None:
            server.offer(message)
