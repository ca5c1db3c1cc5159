"""Containers with health checks, jobs that hang, and clients that write all the time."""

from __future__ import annotations

import pytest

from fleet.container.arguments import ContainerRun
from fleet.workloads import HealthChanged

from ...fleet import Fleet
from ..containers import REPLICATED, Container, Containers
from ..project import ROWS
from ..rules import Rule, require
from .model import QUEUE, SEARCH

#: Virtual seconds from a container's start to its first health check.
_CHECK_S = 0.5


class PoolContainers(Containers):
    """The containers of a journey of the fleet."""

    def __init__(self, fleet: Fleet, patch: pytest.MonkeyPatch) -> None:
        super().__init__(fleet, patch)
        self.jobs_hang = False
        #: the services, each with its application, whose checks fail even in a new container
        self.sick: set[tuple[str, str]] = set()
        #: the machines on which the checks of all new containers fail
        self.sick_machines: set[str] = set()
        #: the numbers of the containers whose last check has failed
        self.unhealthy: set[int] = set()
        #: by application, what was last acknowledged
        self.acknowledged: dict[str, bytes] = {}
        #: by application, the row to which a restore is about to return
        self.restoring: dict[str, bytes] = {}
        #: the machine of each application whose volume is local
        self.homes: dict[str, str] = {}
        #: the image with which each service, with its application, has last started
        self.images: dict[tuple[str, str], str] = {}
        has_traffic = fleet.books.has_traffic
        # Healing stops a container while its endpoint is being withdrawn, which harms nobody, as it serves nobody.
        fleet.books.has_traffic = lambda unit, machine, pid: (
            self._is_healthy(unit, machine) and has_traffic(unit, machine, pid)
        )

    def of(self, application: str, service: str) -> list[Container]:
        return [container for container in self.running(application) if container.service == service]

    def report_health(self, container: Container, is_healthy: bool) -> None:
        """Report the result of a container's check, unless the container has ended."""
        if container not in self.running():
            return
        shim = self.shim_of(container)
        if is_healthy:
            self.unhealthy.discard(container.number)
            shim.emit(HealthChanged("healthy"))
        else:
            self.unhealthy.add(container.number)
            shim.emit(HealthChanged("unhealthy", "exit status 1"))

    def commit(self, container: Container) -> bool:
        """Write a row, and return whether that was acknowledged. If so, the container must have had the previous one."""
        application = container.application
        source = container.mounts[ROWS]
        host_name = self.shim_of(container).naming.name or f"{container.number:012x}"  # Docker invents one.
        folder = f"{host_name}/".encode() if application == QUEUE else b""
        stored = self._load(container.machine, source)
        row = f"{application} at {self._fleet.world.now:.1f}".encode()
        if not self._store(container.machine, source, folder + row):
            return False
        if stored == self.restoring.get(application) and stored != self.acknowledged[application]:
            self.acknowledged[application] = self.restoring.pop(application)
        expected = folder + self.acknowledged[application] if application in self.acknowledged else b""
        require(stored == expected, Rule.DATA, f"{container.unit} on {container.machine} has {stored}, not {expected}")
        self.acknowledged[application] = row
        if REPLICATED.match(source):
            self.homes.pop(application, None)
        else:
            self.homes[application] = container.machine
        return True

    def _is_healthy(self, unit: str, machine: str) -> bool:
        container = self._latest.get((unit, machine))
        return container is None or container.number not in self.unhealthy

    def _address(self, command: ContainerRun) -> str:
        """Return the address that the host has chosen, because an agent may announce no other."""
        return command.networking.address

    def _execute(self, container: Container) -> int | None:
        service = (container.application, container.service)
        if container.service == "migrate":
            return None if self.jobs_hang else 0
        self.images[service] = container.image
        if container.application != SEARCH:
            self._fleet.world.call_later(_CHECK_S, lambda: self.report_health(container, self._passes(container)))
        return None

    def _passes(self, container: Container) -> bool:
        service = (container.application, container.service)
        return service not in self.sick and container.machine not in self.sick_machines
