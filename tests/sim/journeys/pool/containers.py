"""Containers with health checks, jobs that hang, and clients that write all the time."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.files.layout import Done, Found
from argosy_core.rules.files.written import Written
from argosy_core.rules.records.machines import Devices
from argosy_core.rules.workloads import Empty, Event, Failed, HealthChanged, Inside, Process, Started

from ...apps.shop import exit_with
from ...fleet import Fleet
from ...folders import SimFolders
from ...ports.processes import SimContainers, SimHandle
from ..containers import REPLICATED, Container, Containers
from ..project import ROWS
from ..rules import Rule, require
from .model import OFFICE, QUEUE
from .projects import AILS, JOB, PRIVATE_ADDRESS, SETTINGS

#: Virtual seconds from a container's start to its first health check.
_CHECK_S = 0.5
#: Docker's defaults: the seconds between two checks, and the failures after which a container is unhealthy.
INTERVAL_S = 30
_RETRIES = 3
#: The services that have health checks.
_CHECKED = ("db", "web", "broker", "finder")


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
        #: the last sound image with which each service, with its application, has started
        self.images: dict[tuple[str, str], str] = {}
        #: whether checks follow Docker's defaults; otherwise the first one decides at once
        self.has_default_checks = False
        #: by service, the machine with the only copy of what it has written outside named volumes
        self.loose_data: dict[str, str] = {}
        #: what has run without such data, or without that of its image's volume, since somebody last looked
        self.parted: list[str] = []
        #: the machine with the private address, if a service needs that
        self.address_owner = ""
        #: the virtual seconds that the nightly job takes, and how many of its runs have begun and succeeded
        self.job_s = 1.0
        self.job_starts = 0
        self.finished_jobs = 0
        self._teach_ports(patch)
        has_traffic = fleet.books.has_traffic
        # Healing stops a container while its endpoint is being withdrawn, which harms nobody, as it serves nobody.
        fleet.books.has_traffic = lambda unit, machine, pid: (
            self._is_healthy(unit, machine) and has_traffic(unit, machine, pid)
        )

    def _teach_ports(self, patch: pytest.MonkeyPatch) -> None:
        """Let the machines know health checks, the image's volume, the written file and the private address."""
        run = SimHandle.run
        report = SimHandle.report

        def run_if_bound(handle: SimHandle, step: str, command: Process | Inside | ContainerRun) -> None:
            machine = handle._owner.machine.name
            if isinstance(command, ContainerRun) and PRIVATE_ADDRESS in str(command.create.get("HostConfig")):
                if machine != self.address_owner:
                    handle.report(Failed(step, True, f"bind {PRIVATE_ADDRESS}: cannot assign requested address"))
                    handle.report(Empty())
                    return
            run(handle, step, command)

        def report_checked(handle: SimHandle, event: Event) -> bool:
            container = self._latest.get((handle._unit, handle._owner.machine.name))
            is_start = container is not None and isinstance(event, Started) and event.main
            if is_start and self.has_default_checks and container.service in _CHECKED:
                report(handle, HealthChanged("starting"))
            return report(handle, event)

        def has_copy(folders: SimFolders, owner: str) -> bool:
            return owner == OFFICE and self.loose_data.get("wiki") == folders._machine.name

        def written(folders: SimFolders, owner: str, digests: Mapping[str, bytes], done: Found) -> None:
            found = [Written(source, f"/written/{SETTINGS}", False) for source in digests if has_copy(folders, owner)]
            folders._machine.later(0.001, lambda: done(found, None))

        def has_written(folders: SimFolders, owners: Mapping[str, str], done: Done) -> None:
            is_found = any(has_copy(folders, owner) for owner in owners.values())
            folders._machine.later(0.001, lambda: done(is_found, None))

        def find_devices(port: SimContainers, done: Callable[[Devices | None], None]) -> None:
            addresses = (PRIVATE_ADDRESS,) if port.workloads.machine.name == self.address_owner else ()
            done(Devices(addresses=addresses) if self.address_owner else None)

        for machine in self._fleet.machines:
            machine.place.passes_check = partial(self._passes_now, machine.name)
        patch.setattr(SimHandle, "run", run_if_bound)
        patch.setattr(SimHandle, "report", report_checked)
        patch.setattr(SimFolders, "written", written)
        patch.setattr(SimFolders, "has_written", has_written)
        patch.setattr(SimContainers, "find_devices", find_devices)
        patch.setattr(SimContainers, "image_volumes", lambda _, unit: (ROWS,) if "-notes" in unit else ())

    def home_of(self, application: str, service: str, moves_data: bool) -> str:
        """Return the only machine on which a service works with its data, or an empty string if there are more."""
        if service == "panel":
            return self.address_owner
        if service in self.loose_data:
            return self.loose_data[service]
        has_volume = service in ("db", "broker", "notes")
        return self.homes.get(application, "") if has_volume and not moves_data else ""

    def use(self, container: Container) -> bool:
        """Let a container write whatever it keeps, and return whether that has worked."""
        is_replaced = any(other.number > container.number for other in self.of(OFFICE, container.service))
        if container.service in ("wiki", "notes") and is_replaced:
            return True  # Its machine has been cut off, and is about to stop it.
        if ROWS in container.mounts:
            return self.commit(container)
        if container.service in ("wiki", "notes"):
            home = self.loose_data.get(container.service, container.machine)
            if home != container.machine:
                self.parted.append(f"{container.unit} runs on {container.machine}, but its data is on {home}")
            self.loose_data[container.service] = container.machine
        return True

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
        if stored != expected:
            detail = f"{container.unit} on {container.machine} has {stored}, not {expected}"
            require(container.service == "notes", Rule.DATA, detail)
            self.parted.append(detail)  # After a loss, the volume of an image may start empty.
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
        if AILS not in container.image:
            self.images[service] = container.image
        world = self._fleet.world
        if container.service == JOB:
            self.job_starts += 1
            world.call_later(self.job_s, lambda: self.finish_job(container))
        elif container.service in _CHECKED:
            if not self.has_default_checks:
                world.call_later(_CHECK_S, lambda: self.report_health(container, self._passes(container)))
                return None
            if not self._passes(container):
                self.unhealthy.add(container.number)
            world.call_later(INTERVAL_S, lambda: self._check(container, _RETRIES))
        return None

    def finish_job(self, container: Container) -> None:
        """Let a run of the nightly job succeed, unless it has ended."""
        if container in self.running():
            shim = self.shim_of(container)
            exit_with(0, shim, shim.main)
            self.finished_jobs += 1

    def _check(self, container: Container, retries: int) -> None:
        if self._passes(container) or retries == 1:
            self.report_health(container, self._passes(container))
        else:
            self._fleet.world.call_later(INTERVAL_S, lambda: self._check(container, retries - 1))

    def _passes_now(self, machine: str, unit: str) -> bool:
        """Return the result of a check that the host runs between those of the engine."""
        container = self._latest.get((unit, machine))
        return self.has_default_checks and container is not None and self._passes(container)

    def _passes(self, container: Container) -> bool:
        service = (container.application, container.service)
        if container.service == "web" and AILS in container.image:
            return False
        return service not in self.sick and container.machine not in self.sick_machines
