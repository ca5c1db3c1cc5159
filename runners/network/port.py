"""The network of this machine: see :class:`fleet.network.port.MachineNetwork`.

Changes are made by one thread, in the order in which they were requested, and never on the event loop.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from fleet.network.port import Done, MachineNetwork, NetworkState

from .programs import run_program

T = TypeVar("T")


class HostNetwork(MachineNetwork):
    """Starts no thread and no program until it is used."""

    def __init__(self) -> None:
        self.state = NetworkState()
        self._worker = ThreadPoolExecutor(1, "argosy-network")
        self._tables: set[str] = set()

    def call(self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do blocking work after all that was requested before."""

        def run() -> None:
            try:
                result = work()
            except Exception as error:
                done(None, error)
            else:
                done(result, None)

        self._worker.submit(run)

    def nft(self, table: str, script: str, done: Done) -> None:
        def apply() -> str:
            self._tables.add(table)
            return run_program(["nft", "-f", "-"], script)

        self.call(apply, done)

    def run(self, argv: Sequence[str], done: Done, stdin: str = "") -> None:
        self.call(lambda: run_program(argv, stdin), done)

    def close(self) -> None:
        """Drop the work that has not begun; the kernel keeps its state."""
        self._worker.shutdown(wait=False, cancel_futures=True)
