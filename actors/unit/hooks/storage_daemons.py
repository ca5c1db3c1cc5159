"""The hook that sets up Ceph's daemons, for the units that ``argosy storage enable`` creates."""

from __future__ import annotations

from functools import partial

from argosy_core.rules.recovery import Notes
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.unitfile.spec import UnitSpec

from ...storage.server_requests import SERVER, DaemonEnded, DaemonFound, PrepareDaemon
from .hook import Hook, Waiter

#: The seconds to wait for a daemon's files. Its first start formats the disk, which takes a while.
PREPARE_S = 120.0


class StorageDaemonHook(Hook):
    """Delays the start until the storage server actor has set the daemon up, and tells that actor when it ends."""

    _variables: dict[str, str] | None = None

    def applies_to(self, spec: UnitSpec) -> bool:
        return self.context.unit in STORAGE_UNITS

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        server = self.context.system.find(SERVER)
        daemon = STORAGE_UNITS[self.context.unit]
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
        server = self.context.system.find(SERVER)
        if server is not None:
            server.offer(message)
