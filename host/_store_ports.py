"""Builds the few real ports that a host needs for its replica of the store."""

from __future__ import annotations

import asyncio
from pathlib import Path

from actors.ports import Ports
from runners.machine.clock import RealClock, RealRng
from runners.processes.supervisor import make_processes
from runners.storage.disk import RealDisk
from transport.tcp import TcpNet

from .config import HostConfig
from .membership import HostError


class StorePorts:
    """The constructor raises :class:`HostError` if the machine lacks what is configured."""

    def __init__(self, config: HostConfig, folder: Path) -> None:
        loop = asyncio.get_running_loop()
        self._disk = RealDisk(loop, folder / "raft")
        try:
            self._processes = make_processes(config.supervisor, loop, folder)
        except ValueError as error:
            raise HostError(f"--supervisor {config.supervisor}: {error}") from None
        #: what runs the processes of units
        self.supervisor = self._processes.supervisor

    def for_store(self, rng: RealRng, net: TcpNet) -> Ports:
        """Where only the store runs, peers must not reach the machine's engine, volumes or network."""
        return Ports(clock=RealClock(), rng=rng, disk=self._disk, net=net, processes=self._processes)
