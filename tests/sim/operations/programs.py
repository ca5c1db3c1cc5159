"""Containers that behave like real programs: they need time to listen, call each other, and have Docker's checks."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from operator import methodcaller

import pytest
from msgspec.structs import replace

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.files.layout import Done, Found
from argosy_core.rules.files.written import Written
from argosy_core.rules.records import EndpointRecord
from argosy_core.rules.records.endpoints import endpoints_prefix
from argosy_core.rules.workloads import (
    Activity,
    Event,
    Exchange,
    HealthChanged,
    Inside,
    LogLine,
    LogPage,
    Process,
    Started,
)
from argosy_core.store.store import prefix_end

from ..fleet import Fleet
from ..folders import SimFolders
from ..journeys.containers import REPLICATED
from ..ports.processes import SimHandle, SimProcesses, _Shim
from .sites import APP, DATABASE, SETTINGS, Service, Site

#: Docker's defaults: the seconds between two checks, and the failures after which a container is unhealthy.
CHECK_S = 30.0
RETRIES = 3
#: The seconds after its start at which a program connects to its database.
_CONNECT_S = 2.0


@dataclass(eq=False)
class Program:
    """One start of a container. A condition changes its fields to make it misbehave."""

    service: Service
    version: str
    machine: str
    address: str
    #: The port on which it listens, and the one at which it expects the service that it calls.
    port: int
    called_port: int
    #: The volume or file to which it writes.
    source: str
    shim: _Shim
    main: object
    began: float
    #: When it listens, or takes its first task.
    ready_at: float
    #: Its start does not end while this is true.
    is_held_up: Callable[[], bool] = lambda: False
    #: It accepts requests, but answers none while this is true.
    hangs: Callable[[], bool] = lambda: False
    #: It answers with a server error while this is true.
    errs: Callable[[], bool] = lambda: False
    fails_check: bool = False
    #: The seconds that its check takes, and those that it may take.
    check_takes_s: float = 0.0
    check_timeout_s: float = CHECK_S
    is_on_loopback: bool = False
    #: The ports that no request needs, as for metrics.
    other_ports: tuple[int, ...] = ()
    #: The ports on loopback that it opens at once, as a debugger or Erlang's port mapper does.
    side_ports: tuple[int, ...] = ()
    #: What it does until it is ready: "migrates", "backfills", "awaits a lock", "retries", "idles", or nothing.
    activity: str = ""
    #: The queries per second with which it looks for jobs once it is up.
    polls_per_s: int = 0
    #: When it ended, and whether it did so by itself.
    ended: float = math.inf
    has_exited: bool = False

    @property
    def is_alive(self) -> bool:
        return self.shim.alive and self.shim.main is self.main

    @property
    def is_up(self) -> bool:
        return self.is_alive and self.shim.workloads.world.now >= self.ready_at and not self.is_held_up()

    def listens_on(self, port: int) -> bool:
        return port in self.open_ports()

    def passes_check(self) -> bool:
        """The check runs inside the container, so it finds the program on whichever port that has."""
        return self.is_up and not self.fails_check

    def open_ports(self) -> tuple[int, ...]:
        return (self.port, *self.other_ports) if self.port and self.is_up and not self.is_on_loopback else ()

    def measure(self) -> Activity:
        """A migration shows nothing but its statement. An attempt that is repeated has a new connection each time."""
        now = self.shim.workloads.world.now
        accepting = (self.port, *self.other_ports) if self.port and self.is_up else ()
        activity = Activity({1: (now - self.began) / 100}, accepting=accepting + self.side_ports)
        if not (self.is_up or self.activity):
            return activity
        name = f"at {now}" if self.activity == "retries" and not self.is_up else "pool"
        awaiting = frozenset({name} if self.activity in ("migrates", "awaits a lock") and not self.is_up else ())
        answered = 3 + int(self.polls_per_s * max(0.0, now - self.ready_at))
        if self.activity == "backfills":
            answered += int(20 * (min(now, self.ready_at) - self.began))
        exchanges = {name: Exchange(answered + len(awaiting), answered)}
        return activity._replace(connections=frozenset({name}), awaiting=awaiting, exchanges=exchanges)

    def last_line(self) -> LogLine:
        age_s = self.shim.workloads.world.now - self.began
        wall = self.shim.workloads.machine.wall()
        if self.activity == "retries":
            return LogLine(wall, f"attempt {age_s:.0f} has failed")
        return LogLine(
            round(wall - age_s + 0.1, 2), "SIGNING_KEY is not set" if self.activity == "idles" else "starting"
        )

    def exit(self, status: int = 1) -> None:
        if self.is_alive:
            self.has_exited = True
            self.shim.end(0, status)

    def __str__(self) -> str:
        return f"{self.shim.unit} (version {self.version}) on {self.machine}"


class Programs:
    """The containers of a cluster. ``site`` must be set before the first one starts."""

    site: Site
    program_class = Program
    check_s = CHECK_S

    def __init__(self, fleet: Fleet, patch: pytest.MonkeyPatch) -> None:
        self.all: list[Program] = []
        #: The functions that are told of each start.
        self.observers: list[Callable[[Program], None]] = []
        #: What has happened to data, although it never may.
        self.damage: list[str] = []
        self._fleet = fleet
        self._world = fleet.world
        self._latest: dict[tuple[str, str], Program] = {}  # by machine and unit
        self._acknowledged: dict[str, bytes] = {}  # by mount point
        self._files: dict[str, bytes] = {}  # the written file, by machine
        fleet.books.on_end = self._note_end
        for machine in fleet.machines:
            machine.place.passes_check = partial(self._passes_check, machine.name)
            machine.place.listens = partial(self._listens, machine.name)
        self._teach_engine(patch)
        self._teach_folders(patch)

    def running(self, service: str = "") -> list[Program]:
        return [one for one in self._latest.values() if one.is_alive and service in ("", one.service.name)]

    def at(self, address: str) -> Program | None:
        return next((program for program in self.running() if program.address == address), None)

    def named(self, service: str) -> Iterator[Program]:
        """Yield the running programs to which a service's name leads."""
        stores = (machine.host.raft.view.store for machine in self._fleet.machines if self._is_voter(machine))
        prefix = endpoints_prefix(f"{service}.{APP}")
        for _, item in max(stores, key=lambda store: store.revision).range(prefix, prefix_end(prefix)):
            endpoint = EndpointRecord.load(item.value)
            program = self.at(endpoint.container_address)
            if program is not None and not endpoint.withdrawal:
                yield program

    def _is_voter(self, machine) -> bool:
        return machine.alive and machine.name in self._fleet.members

    def write(self, program: Program) -> bool:
        """Let a program store a new value, and return whether that was acknowledged. It must find the previous one."""
        target = program.service.writes
        if not target:
            return True
        stored = self._load(program)
        value = f"written at {self._world.now:.2f}".encode()
        if not self._store(program, value):
            return False
        expected = self._acknowledged.get(target, b"")
        if stored != expected:
            self.damage.append(f"{program} finds {stored!r} in {target}, instead of {expected!r}")
        self._acknowledged[target] = value
        return True

    def _load(self, program: Program) -> bytes:
        if program.service.writes == SETTINGS:
            return self._files.get(program.machine, b"")
        if found := REPLICATED.match(program.source):
            return self._fleet.storage.volumes[found[1]].data
        return self._fleet.data[program.machine].get(program.source, b"")

    def _store(self, program: Program, value: bytes) -> bool:
        storage = self._fleet.storage
        if program.service.writes == SETTINGS:
            self._files[program.machine] = value
        elif found := REPLICATED.match(program.source):
            attached = (volume for volume in storage.clients[program.machine] if volume.label == found[1])
            return any(storage.write(program.machine, volume, value) for volume in attached)
        else:
            self._fleet.data[program.machine][program.source] = value
        return True

    # -- the engine ---------------------------------------------------------------------------------

    def _teach_engine(self, patch: pytest.MonkeyPatch) -> None:
        run = SimHandle.run
        report = SimHandle.report
        check_at_once = SimHandle.check_health
        exposed: dict[str, tuple[int, ...]] = {}

        def run_program(handle: SimHandle, step: str, command: Process | Inside | ContainerRun) -> None:
            shim = handle._shim
            if shim is None or not isinstance(command, ContainerRun) or not shim.unit.startswith(f"{APP}-"):
                run(handle, step, command)
                return
            ports = [int(port.partition("/")[0]) for port in command.create.get("ExposedPorts", ())]
            if "postgres" in command.create["Image"]:
                ports.append(5432)  # The engine adds those of the image.
            exposed[shim.unit] = tuple(sorted(set(ports)))
            if "Healthcheck" in command.create:
                shim.emit(HealthChanged("starting"))
            run(handle, step, command)
            if shim.main is not None:
                self._start(shim, command)

        def report_ports(handle: SimHandle, event: Event) -> bool:
            if isinstance(event, Started) and event.main:
                event = replace(event, exposed=exposed.get(handle._unit, ()))
            return report(handle, event)

        def answering(read: Callable[[Program], object]) -> Callable[..., None]:
            def answer(handle: SimHandle, done: Callable[[object], None]) -> None:
                program = self._latest.get((handle._owner.machine.name, handle._unit))
                handle._owner.machine.later(0.001, lambda: done(read(program) if program is not None else None))

            return answer

        def read_log(port: SimProcesses, unit: str, lines: int, after: str, since: float, done: Callable) -> None:
            program = self._latest.get((port.machine.name, unit))
            page = LogPage("", [program.last_line()] if program is not None else [])
            port.machine.later(0.001, lambda: done(page))

        def check_health(handle: SimHandle, interval_s: float, patience_s: float, done: Callable) -> None:
            program = self._latest.get((handle._owner.machine.name, handle._unit))
            if program is None or not program.check_takes_s:
                check_at_once(handle, interval_s, patience_s, done)
                return
            limit_s = max(program.check_timeout_s, patience_s)
            has_passed = program.check_takes_s <= limit_s and program.passes_check()
            first_try_s = (
                program.check_timeout_s if program.check_timeout_s < min(program.check_takes_s, patience_s) else 0
            )
            handle._owner.machine.later(first_try_s + min(program.check_takes_s, limit_s), lambda: done(has_passed))

        patch.setattr(SimHandle, "check_health", check_health)
        patch.setattr(SimHandle, "find_ports", answering(methodcaller("open_ports")))
        patch.setattr(SimHandle, "measure_activity", answering(methodcaller("measure")))
        patch.setattr(SimProcesses, "read_log", read_log)
        patch.setattr(SimHandle, "run", run_program)
        patch.setattr(SimHandle, "report", report_ports)
        patch.setattr("tests.sim.ports.processes.IMAGE_S", 0.3)

    def _teach_folders(self, patch: pytest.MonkeyPatch) -> None:
        def written(folders: SimFolders, owner: str, digests: Mapping[str, bytes], done: Found) -> None:
            sources = digests if folders._machine.name in self._files else ()
            found = [Written(source, "/written/settings.json", False) for source in sources]
            folders._machine.later(0.001, lambda: done(found, None))

        def has_written(folders: SimFolders, owners: Mapping[str, str], done: Done) -> None:
            folders._machine.later(0.001, lambda: done(folders._machine.name in self._files, None))

        patch.setattr(SimFolders, "written", written)
        patch.setattr(SimFolders, "has_written", has_written)

    def _start(self, shim: _Shim, command: ContainerRun) -> None:
        service = self.site.service(re.split(r"[@.:]", shim.unit)[0].removeprefix(f"{APP}-"))
        variables = dict(line.split("=", 1) for line in command.create["Env"])
        machine = shim.workloads.machine.name
        now = self._world.now
        program = self.program_class(
            service=service,
            version=variables["VERSION"],
            machine=machine,
            address=command.networking.address,
            port=int(variables["PORT"]),
            called_port=int(variables.get("CALLED_PORT", 0)),
            source=_sources(command).get(service.writes, ""),
            shim=shim,
            main=shim.main,
            began=now,
            ready_at=now + service.start_s,
            other_ports=tuple(map(int, variables.get("OTHER_PORTS", "").split())),
            check_timeout_s=command.create.get("Healthcheck", {}).get("Timeout", 0) / 1e9 or CHECK_S,
        )
        for source in _sources(command).values():
            if not REPLICATED.match(source) and not source.startswith("/"):
                self._fleet.data[machine].setdefault(source, b"")  # Docker creates a missing volume.
        if service.writes and (writers := self.running(service.name)):
            self.damage.append(f"{program} starts while {writers[0]} still writes to {service.writes}")
        self._latest[machine, shim.unit] = program
        self.all.append(program)
        if service.is_job and service.start_s:
            self._world.call_later(service.start_s, lambda: program.exit(0))
        if service.needs_database:
            self._world.call_later(_CONNECT_S, lambda: self._connect(program))
        if service.has_check:
            self._world.call_later(self.check_s, lambda: self._check(program, 0))
        for observe in list(self.observers):
            observe(program)

    def _connect(self, program: Program) -> None:
        if not any(database.is_up for database in self.named(DATABASE)):
            program.exit()

    def _check(self, program: Program, failures: int) -> None:
        if not program.is_alive:
            return
        is_late = program.check_takes_s > program.check_timeout_s
        failures = 0 if program.passes_check() and not is_late else failures + 1
        output = f"Health check exceeded timeout ({program.check_timeout_s:g}s)" if is_late else "exit status 1"
        health = HealthChanged("unhealthy", output) if failures else HealthChanged("healthy")
        if (not failures or failures >= RETRIES) and health != program.shim.health:
            program.shim.emit(health)
        self._world.call_later(self.check_s, lambda: self._check(program, failures))

    def _note_end(self, unit: str, machine: str) -> None:
        program = self._latest.get((machine, unit))
        if program is None or program.ended != math.inf:
            return
        program.ended = self._world.now
        if program.activity == "migrates" and program.ended < program.ready_at:
            self.damage.append(f"{program} is stopped after {program.ended - program.began:.0f} s of its migration")

    def _passes_check(self, machine: str, unit: str) -> bool:
        program = self._latest.get((machine, unit))
        return program is not None and program.passes_check()

    def _listens(self, machine: str, unit: str, port: int) -> bool:
        program = self._latest.get((machine, unit))
        return program is None or program.listens_on(port)


def _sources(command: ContainerRun) -> dict[str, str]:
    """Return what a container mounts, by mount point."""
    host = command.create["HostConfig"]
    sources = {bind.split(":")[1]: bind.split(":")[0] for bind in host.get("Binds") or ()}
    for mount in host.get("Mounts") or ():
        device = REPLICATED.search(json.dumps(mount))
        sources[mount["Target"]] = device[0] if device else mount.get("Source", "")
    return sources
