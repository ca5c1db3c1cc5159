"""The network of this machine: see :class:`argosy_core.rules.network.port.MachineNetwork`.

The overlay has a thread of its own, so that a slow engine never delays the rules of services.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from argosy_core.rules.network.port import Done, MachineNetwork, NetworkState

from .firewall import table_names, transactions
from .overlay import HostOverlay
from .programs import run_program
from .worker import Worker


class HostNetwork(MachineNetwork):
    """``base`` is the data directory, and ``address`` the IP address at which other machines reach this one."""

    def __init__(self, base: Path, machine: str, address: str, engine_url: str, public_address: str = "") -> None:
        self.state = NetworkState()
        self._worker = Worker("argosy-network")
        self._tables: set[str] = set()
        self._overlay = HostOverlay(base, machine, address, engine_url, self._tables, public_address)

    @property
    def overlay(self) -> HostOverlay:
        return self._overlay

    def nft(self, table: str, script: str, done: Done) -> None:
        def apply() -> str:
            try:
                return transactions.run(script)
            finally:
                self._tables.add(table)

        self._worker.call(apply, done)

    def adopt(self, table: str, done: Callable[[bool | None, BaseException | None], None]) -> None:
        def look() -> bool:
            self._tables.add(table)
            return table in table_names()

        self._worker.call(look, done)

    def run(self, argv: Sequence[str], done: Done, stdin: str = "") -> None:
        self._worker.call(lambda: run_program(argv, stdin), done)

    def close(self) -> None:
        """Drop the work that has not begun; the kernel keeps its state."""
        self._worker.close()
        self._overlay.close()
