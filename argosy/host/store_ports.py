"""Builds the few real ports that a host needs for its replica of the store."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import cast

from actors.ports import Ports
from argosy.drivers.machine.clock import RealClock, RealRng
from argosy.drivers.processes.supervisor import make_processes
from argosy.drivers.storage.disk import RealDisk
from transport.tcp import TcpNet
lazy from argosy.drivers.processes.port import Processes

from .config import HostConfig
from .membership import HostError


class _OnDemand:
    """Stands for an object that is built when one of its attributes is first needed."""

    def __init__(self, target: Callable[[], object]) -> None:
        self._target = target

    def __getattr__(self, name: str) -> object:
        return getattr(self._target(), name)


class StorePorts:
    """The disk of the log, and the runner of processes, which a member of the store needs only for rare commands."""

    def __init__(self, config: HostConfig, folder: Path) -> None:
        self._loop = asyncio.get_running_loop()
        self._choice = config.supervisor
        self._base = folder
        self._disk = RealDisk(self._loop, folder / "raft")

    @cached_property
    def _processes(self) -> Processes:
        """The runner of processes. Raise :class:`HostError` if the machine lacks the one that is configured."""
        try:
            return make_processes(self._choice, self._loop, self._base)
        except ValueError as error:
            raise HostError(f"--supervisor {self._choice}: {error}") from None

    @property
    def supervisor(self) -> str:
        """The name of what runs the processes of units."""
        return self._processes.supervisor

    def for_store(self, rng: RealRng, net: TcpNet) -> Ports:
        """Where only the store runs, peers must not reach the machine's engine, volumes or network."""
        processes = cast("Processes", _OnDemand(lambda: self._processes))
        return Ports(clock=RealClock(), rng=rng, disk=self._disk, net=net, processes=processes)
