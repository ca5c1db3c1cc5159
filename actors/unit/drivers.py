"""What differs between a unit that runs processes and one that runs a container.

A driver only translates between the unit and its runner; it keeps no state.  The other parts of the unit manager call
:func:`driver_of` instead of testing which kind of unit they have.
"""

from __future__ import annotations

import dataclasses
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from msgspec.structs import replace

from fleet.container import arguments, assembly, variables
from fleet.container.arguments import ContainerRun
from fleet.container.section import ContainerSpec
from fleet.recovery import Notes
from fleet.scheduling.host_ports import tcp_targets
from fleet.service import Service
from fleet.service_types import Action, Exit, Run
from fleet.sessions import Execute
from fleet.unitfile import execution
from fleet.unitfile.environment import Reader, read_legacy
from fleet.unitfile.spec import ExecCommand, UnitSpec
from fleet.workloads import NOT_CREATED, Event, Inside, Instance, Process, Runner

from ..ports import Ports
from .messages import Here
from .workload import Workload, as_step

#: systemd's exit status for a command that could not be executed (systemd.exec(5)).
EXIT_EXEC = 203
#: The step of the first ExecStart=, at which warnings are logged, so that each run has them once.
FIRST_START = "start.0"


@dataclass(frozen=True, slots=True)
class CommandContext:
    """What a driver needs, besides the unit file, to build a command."""

    unit: str
    control_group: str  # used only if the unit needs one
    notes: Notes
    environment: dict[str, str]
    container_secrets: dict[str, bytes]
    #: reads (path, optional) pairs of environment files; raises ``OSError`` or ``ValueError``
    read_files: Callable[[list[tuple[str, bool]], Reader], Mapping[str, str]]
    #: about the environment files that have been read
    warnings: Sequence[str] = ()


class Driver(ABC):
    """One kind of unit."""

    #: Whether the runner creates the workload in the background, so that a stop must wait for it from the request on.
    creates_in_background: ClassVar[bool] = False

    def __init__(self, spec: UnitSpec) -> None:
        self.spec = spec

    @abstractmethod
    def runner(self, ports: Ports) -> Runner | None:
        """The port that runs the unit; None if this machine lacks it."""

    @abstractmethod
    def endpoint(self, here: Here) -> str:
        """The URL at which the unit reaches the machine's HTTP API."""

    @abstractmethod
    def command(self, service: Service, action: Run, context: CommandContext) -> Process | Inside | ContainerRun:
        """Build a command of the service; raises ``OSError`` or ``ValueError`` if it cannot be run."""

    @abstractmethod
    def session_command(self, name: str, argv: tuple[str, ...], context: CommandContext) -> Process | Inside:
        """Build an operator's command, with the unit's user, directory, limits and environment."""

    @abstractmethod
    def instance(self, unit: str, workload: Workload) -> Instance:
        """The processes or the container that must answer the unit's health check."""

    @abstractmethod
    def refuse(self, service: Service, action: Run) -> list[Action]:
        """Tell the service that a command could not be run."""

    def translate(self, event: Event) -> Event:
        """Convert an event of the runner into the one that the service must see."""
        return event

    def reload(self, service: Service, workload: Workload) -> list[Action]:
        """Reload the unit; returns the actions that remain to be taken."""
        return service.reload()

    def on_health(self, service: Service, status: str, workload: Workload) -> list[Action]:
        """React to the runner's own health check, which only a container engine has."""
        return []


class ProcessDriver(Driver):
    """A unit whose commands are processes of this machine."""

    def runner(self, ports: Ports) -> Runner:
        return ports.processes

    def endpoint(self, here: Here) -> str:
        return here.endpoint

    def command(self, service: Service, action: Run, context: CommandContext) -> Process:
        environment = {**context.environment, **_step_variables(service, action.step)}
        setup = execution.arguments(self.spec, action.command, action.main, context.control_group)
        native = execution.native(self.spec, action.step, action.command.privileged, action.command.prefix)
        warnings = context.warnings if action.step == FIRST_START else ()
        return Process(action.command.expand(environment), environment, action.main, setup, native, warnings)

    def session_command(self, name: str, argv: tuple[str, ...], context: CommandContext) -> Process:
        setup = execution.arguments(self.spec, ExecCommand(argv), False, context.control_group)
        return Process(argv, context.environment, False, setup, execution.native(self.spec, name))

    def instance(self, unit: str, workload: Workload) -> Instance:
        return Instance(unit)

    def refuse(self, service: Service, action: Run) -> list[Action]:
        return service.refused(action.step, action.main, Exit(code=EXIT_EXEC))


class ContainerDriver(Driver):
    """A unit whose main process is a container.  ReloadCmd= and hooks run inside it, other commands on the machine."""

    creates_in_background: ClassVar[bool] = True

    def __init__(self, spec: UnitSpec, container: ContainerSpec) -> None:
        super().__init__(spec)
        self._container = container

    def runner(self, ports: Ports) -> Runner | None:
        return ports.containers

    def endpoint(self, here: Here) -> str:
        return here.container_endpoint or here.endpoint

    def command(self, service: Service, action: Run, context: CommandContext) -> Process | Inside | ContainerRun:
        if action.command.hook:
            return Inside((), {}, Execute(is_privileged=self._container.has_privileged_hook), hook=action.command.hook)
        is_inside = action.step.startswith("reload.") and bool(self._container.reload_cmd)
        if not is_inside and not action.step.startswith("start."):
            return self._on_machine(service, action, context)
        of_service, ports = context.environment, context.notes.ports
        if not action.step.startswith("start.") and self._container.has_own_environment:
            return Inside(action.command.expand(of_service), variables.of_argosy(of_service, ports))
        container = assembly.at_start(self._container, self.spec, of_service)
        if container.has_own_environment:
            files = context.read_files(container.environment_files, partial(variables.read_file, of_service))
            environment = variables.of_container(container, of_service, files, ports)
        else:
            environment = {**of_service, **context.read_files(container.environment_files, read_legacy)}
        if not action.step.startswith("start."):
            return Inside(action.command.expand(environment), environment)
        labels = {"argosy.generation": str(context.notes.fence)}
        run = arguments.run_arguments(
            container, context.unit, environment, labels, ports, context.container_secrets, of_service
        )
        return dataclasses.replace(run, movable_volumes=tuple(self.spec.movable_volumes), one_off=self.spec.one_off)

    def _on_machine(self, service: Service, action: Run, context: CommandContext) -> Process:
        """A command of [Service]; the control group's limits are the container's."""
        environment = {**context.environment, **_step_variables(service, action.step)}
        setup = replace(execution.arguments(self.spec, action.command, False, ""), cgroup=None, access="none")
        return Process(action.command.expand(environment), environment, False, setup)

    def session_command(self, name: str, argv: tuple[str, ...], context: CommandContext) -> Inside:
        """The engine gives it the container's environment, which nothing must override."""
        added = {"TERM"}.intersection(context.environment).difference(self._container.environment)
        return Inside(argv, {name: context.environment[name] for name in added})

    def instance(self, unit: str, workload: Workload) -> Instance:
        targets = tcp_targets(self._container, workload.notes.ports)
        published = frozenset(targets) if self._container.networks != ["host"] else None
        return Instance(unit, workload.container, workload.main_pid, published, targets)

    def refuse(self, service: Service, action: Run) -> list[Action]:
        return service.ended(action.step, action.main, Exit(code=NOT_CREATED))

    def translate(self, event: Event) -> Event:
        return as_step(event) if self.spec.type == "oneshot" else event

    def reload(self, service: Service, workload: Workload) -> list[Action]:
        if not self._container.reload_signal:
            return service.reload()
        workload.handle.kill(self._container.reload_signal, False)  # a ``Kill`` action would end the sessions
        return []

    def on_health(self, service: Service, status: str, workload: Workload) -> list[Action]:
        if status == "healthy" and self._container.notify_healthy:
            return service.notified({"READY": "1"})
        if status == "unhealthy" and service.is_up:
            if self._container.health_on_failure in ("kill", "restart"):  # Restart= decides what follows
                workload.kill_all()
            elif self._container.health_on_failure == "stop":
                return service.end()
        return []


def driver_of(spec: UnitSpec) -> Driver:
    """The driver for a unit file."""
    return ProcessDriver(spec) if spec.container is None else ContainerDriver(spec, spec.container)


def _step_variables(service: Service, step: str) -> dict[str, str]:
    """The variables that only some commands get (systemd.exec(5))."""
    if step.startswith(("stop.", "stop-post.")):
        last_exit = service.last_exit
        return {"SERVICE_RESULT": service.result, **(last_exit.variables if last_exit is not None else {})}
    if service.watchdog_sec and step.startswith("start."):
        return {"WATCHDOG_USEC": str(round(service.watchdog_sec * 1e6))}
    return {}
