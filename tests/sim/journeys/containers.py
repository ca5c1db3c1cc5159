"""Simulated containers that have addresses, read and write what they mount, and behave as their image's tag says."""

from __future__ import annotations

import json
import re
from collections import Counter
from dataclasses import dataclass
from typing import Any

import pytest
from msgspec.structs import replace

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import Event, Started

from ..apps.shop import exit_with
from ..fleet import Fleet
from ..ports.processes import SimHandle, _Shim
from .project import APP, CRASHES, FILES, ROWS, TEARS, WEB_NAMES

#: Virtual seconds until a migration ends, or a broken server crashes.
_RUN_S = 0.3
REPLICATED = re.compile(r"/replicated/([^/]+)/")
#: The contents of mounts, by their paths in the containers.
Data = dict[str, bytes]


@dataclass(frozen=True)
class Container:
    """One run of a service, as the engine was asked to create it."""

    application: str
    service: str
    machine: str
    address: str
    image: str
    mounts: dict[str, str]  # the source of each target
    published: frozenset[int]
    unit: str
    number: int  # tells the runs apart
    secrets: tuple[bytes, ...]
    variables: tuple[str, ...]


class Containers:
    """The containers of a cluster."""

    def __init__(self, fleet: Fleet, patch: pytest.MonkeyPatch) -> None:
        self._fleet = fleet
        self._latest: dict[tuple[str, str], Container] = {}  # by unit and machine
        #: how many containers each application has started
        self.starts: Counter[str] = Counter()
        #: what each migration of the shop has written; a good one writes nothing
        self.migrations: list[Data] = []
        #: whether the shop's web server crashes whatever its image is
        self.is_web_broken = False
        #: the ports that the image of a new container exposes
        self.exposed: tuple[int, ...] = (80,)
        run = SimHandle.run
        report = SimHandle.report

        def run_container(handle: SimHandle, step: str, command: Any) -> None:
            shim = handle._shim
            if shim is None or not isinstance(command, ContainerRun) or shim.unit == "throwaway":
                run(handle, step, command)
                return
            if shim.workloads.images is not None and not shim.workloads.images.has(command.source.image):
                run(handle, step, command)  # This function is called again after the pull.
                return
            container = self._create(shim.unit, shim.workloads.machine.name, command)
            run(handle, step, command)
            if (main := shim.main) is not None and (status := self._execute(container)) is not None:
                fleet.world.call_later(_RUN_S, lambda: exit_with(status, shim, main))

        def report_address(handle: SimHandle, event: Event) -> bool:
            container = self._latest.get((handle._unit, handle._owner.machine.name))
            if container is not None and isinstance(event, Started) and event.main:
                event = replace(event, address=container.address, exposed=self.exposed)
            return report(handle, event)

        patch.setattr(SimHandle, "run", run_container)
        patch.setattr(SimHandle, "report", report_address)
        patch.setattr("tests.sim.ports.processes.IMAGE_S", 0.3)

    def running(self, application: str = "") -> list[Container]:
        """Return the running containers of an application, or of all."""
        running = self._fleet.books.running
        return [
            container
            for (unit, machine), container in self._latest.items()
            if machine in running.get(unit, ()) and application in ("", container.application)
        ]

    def shim_of(self, container: Container) -> _Shim:
        return self._fleet.world.machines[container.machine].place.shims[container.unit]

    def read(self, application: str) -> Data:
        """Return what the running services of an application see."""
        return {
            target: self._load(container.machine, source)
            for container in self.running(application)
            for target, source in container.mounts.items()
        }

    def write(self, application: str, text: str, targets: tuple[str, ...] = (ROWS, FILES)) -> Data:
        """Have the running services write to their mounts, and return what was acknowledged."""
        written = {}
        for container in self.running(application):
            for target, source in container.mounts.items():
                value = f"{target} {text}".encode()
                if target in targets and self._store(container.machine, source, value):
                    written[target] = value
        return written

    def break_web(self) -> None:
        """Crash the shop's web server, now and at each start while ``is_web_broken`` is set."""
        self.is_web_broken = True
        for container in self.running(APP):
            if container.service in WEB_NAMES:
                self.shim_of(container).end(0)

    def _load(self, machine: str, source: str) -> bytes:
        if found := REPLICATED.match(source):
            return self._fleet.storage.volumes[found[1]].data
        return self._fleet.data[machine].get(source, b"")

    def _store(self, machine: str, source: str, value: bytes) -> bool:
        storage = self._fleet.storage
        if found := REPLICATED.match(source):
            attached = (volume for volume in storage.clients[machine] if volume.label == found[1])
            return any(storage.write(machine, volume, value) for volume in attached)
        self._fleet.data[machine][source] = value
        return True

    def _create(self, unit: str, machine: str, command: ContainerRun) -> Container:
        application, _, service = re.split(r"[@.]", unit)[0].rpartition("-")
        self.starts[application] += 1
        host = command.create["HostConfig"]
        bindings = (host.get("PortBindings") or {}).values()
        published = frozenset(
            int(binding["HostPort"]) for group in bindings for binding in group if binding.get("HostIp") != "127.0.0.1"
        )
        container = Container(
            application=application,
            service=service,
            machine=machine,
            address=self._address(command),
            image=command.source.image,
            mounts=_mounts(host),
            published=published,
            unit=unit,
            number=self.starts.total(),
            secrets=tuple(value for _, value in command.secrets),
            variables=tuple(command.create["Env"]),
        )
        for source in container.mounts.values():
            if not REPLICATED.match(source):
                self._fleet.data[machine].setdefault(source, b"")  # Docker creates what is missing.
        self._latest[unit, machine] = container
        return container

    def _address(self, command: ContainerRun) -> str:
        return "10.210.{}.{}".format(*divmod(self.starts.total(), 256))

    def _execute(self, container: Container) -> int | None:
        """Do what a container does at its start, and return its exit status unless it keeps running."""
        if container.service == "migrate":
            tears = TEARS in container.image
            written = self.write(container.application, f"torn {self.starts.total()}", (ROWS,)) if tears else {}
            if container.application == APP:
                self.migrations.append(written)
            return int(tears)
        is_broken = CRASHES in container.image or (self.is_web_broken and container.application == APP)
        return 1 if container.service in WEB_NAMES and is_broken else None


def _mounts(host: dict[str, Any]) -> dict[str, str]:
    sources = {bind.split(":")[1]: bind.split(":")[0] for bind in host.get("Binds") or ()}
    for mount in host.get("Mounts") or ():
        device = REPLICATED.search(json.dumps(mount))
        sources[mount["Target"]] = device[0] if device else mount.get("Source", "")
    return {target: source for target, source in sources.items() if target in (ROWS, FILES)}
