"""Drivers hide the differences between a unit that runs processes and one that runs a container.

A driver keeps no state: it only translates between the unit and the runner that executes it. The other components of
the unit manager call :func:`driver_of` instead of testing which kind of unit they have.
"""

from __future__ import annotations

import dataclasses
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from msgspec.structs import replace

from argosy_core.rules import store_endpoint
from argosy_core.rules.container import arguments
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.recovery import Notes
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Action, Exit, Run
from argosy_core.rules.sessions import Execute
from argosy_core.rules.unitfile import execution
from argosy_core.rules.unitfile.container import assembly, store_access, variables
from argosy_core.rules.unitfile.container.section import ContainerSpec
from argosy_core.rules.unitfile.environment import Reader, read_legacy
from argosy_core.rules.unitfile.host_ports import tcp_targets
from argosy_core.rules.unitfile.spec import ExecCommand, UnitSpec
from argosy_core.rules.workloads import NOT_CREATED, Event, Inside, Instance, Process, Runner

from ..ports import Ports
from .messages import Here
from .workload import Workload, as_step

#: systemd's exit status for a command that could not be executed (systemd.exec(5)).
EXIT_EXEC = 203
#: The name of the step for the first ``ExecStart=``. Warnings are logged there, so that each run logs them only once.
FIRST_START = "start.0"


@dataclass(frozen=True, slots=True)
class CommandContext:
    """Everything besides the unit file that a driver needs to build a command."""

    unit: str
    #: The unit's cgroup. It is used only if the unit needs one.
    control_group: str
    notes: Notes
    environment: dict[str, str]
    container_secrets: dict[str, bytes]
    #: Reads environment files, given as pairs of a path and whether the file is optional. It raises ``OSError`` or
    #: ``ValueError``.
    read_files: Callable[[list[tuple[str, bool]], Reader], Mapping[str, str]]
    #: The warnings about the environment files that have been read.
    warnings: Sequence[str] = ()
    #: The URL of the machine's HTTP API for commands that run on the machine.
    machine_endpoint: str = ""


class Driver(ABC):
    """The interface through which the unit manager runs one kind of unit."""

    #: Whether the runner creates the workload in the background, so that a stop must wait for it from the request on.
    creates_in_background: ClassVar[bool] = False

    def __init__(self, spec: UnitSpec) -> None:
        self.spec = spec

    @abstractmethod
    def runner(self, ports: Ports) -> Runner | None:
        """Return the port that runs the unit, or None if this machine lacks it, as without a container engine."""

    @abstractmethod
    def endpoint(self, here: Here) -> str:
        """Return the URL at which the unit can reach the machine's HTTP API."""

    @abstractmethod
    def command(self, service: Service, action: Run, context: CommandContext) -> Process | Inside | ContainerRun:
        """Build the command for a ``Run`` action. Raise ``OSError`` or ``ValueError`` if it cannot be run."""

    @abstractmethod
    def session_command(self, name: str, argv: tuple[str, ...], context: CommandContext) -> Process | Inside:
        """Build the command of an operator's exec session, with the unit's user, directory, limits and environment."""

    @abstractmethod
    def instance(self, unit: str, workload: Workload) -> Instance:
        """Describe the processes or the container that must answer the unit's health check."""

    @abstractmethod
    def refuse(self, service: Service, action: Run) -> list[Action]:
        """Tell the state machine that a command could not be run, and return its actions."""

    def translate(self, event: Event) -> Event:
        """Convert an event of the runner into the event that the state machine should see."""
        return event

    def reload(self, service: Service, workload: Workload) -> list[Action]:
        """Make the unit reload its configuration, and return the actions that the caller must still carry out."""
        return service.reload()

    def on_health(self, service: Service, status: str, workload: Workload) -> list[Action]:
        """Return the actions that follow from a health check of the runner itself.

        Only container engines have those.
        """
        return []


class ProcessDriver(Driver):
    """The driver of a unit whose commands run as ordinary processes on this machine."""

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
    """The driver of a unit whose main process is a container.

    ``ReloadCmd=`` and the container's lifecycle hooks run inside the container. Other commands, such as
    ``ExecStartPre=``, run on the machine.
    """

    creates_in_background: ClassVar[bool] = True

    def __init__(self, spec: UnitSpec, container: ContainerSpec) -> None:
        super().__init__(spec)
        self._container = container

    def runner(self, ports: Ports) -> Runner | None:
        return ports.containers

    def endpoint(self, here: Here) -> str:
        return (
            store_endpoint.ENDPOINT if has_own_listener(self.spec, here) else here.container_endpoint or here.endpoint
        )

    def command(self, service: Service, action: Run, context: CommandContext) -> Process | Inside | ContainerRun:
        """Build the request that creates the container for the start step, or else a command inside or outside it."""
        if action.command.hook:
            return Inside((), {}, Execute(is_privileged=self._container.has_privileged_hook), hook=action.command.hook)
        is_start = action.step.startswith("start.")
        is_reload_inside = action.step.startswith("reload.") and bool(self._container.reload_cmd)
        if not is_reload_inside and not is_start:
            return self._on_machine(service, action, context)
        service_environment = context.environment
        ports = context.notes.ports
        if not is_start and self._container.has_own_environment:
            return Inside(action.command.expand(service_environment), variables.of_argosy(service_environment, ports))
        container = assembly.at_start(self._container, self.spec, service_environment)
        if container.has_own_environment:
            files = context.read_files(container.environment_files, partial(variables.read_file, service_environment))
            environment = variables.of_container(container, service_environment, files, ports)
        else:
            environment = {**service_environment, **context.read_files(container.environment_files, read_legacy)}
        if not is_start:
            return Inside(action.command.expand(environment), environment)
        labels = {"argosy.generation": str(context.notes.fence)}
        run = arguments.run_arguments(
            container, context.unit, environment, labels, ports, context.container_secrets, service_environment
        )
        return dataclasses.replace(run, movable_volumes=tuple(self.spec.movable_volumes), one_off=self.spec.one_off)

    def _on_machine(self, service: Service, action: Run, context: CommandContext) -> Process:
        """Build a command of ``[Service]`` that runs on the machine.

        It gets no cgroup: the limits are the container's.
        """
        environment = {**context.environment, **_step_variables(service, action.step)}
        if environment.get(store_access.VARIABLE) == store_endpoint.ENDPOINT:
            environment[store_access.VARIABLE] = context.machine_endpoint
        setup = replace(execution.arguments(self.spec, action.command, False, ""), cgroup=None, access="none")
        return Process(action.command.expand(environment), environment, False, setup)

    def session_command(self, name: str, argv: tuple[str, ...], context: CommandContext) -> Inside:
        """Build a command that runs inside the container, with the environment that the engine gives it.

        Only ``TERM`` is added, and only if the container does not set it.
        """
        added = {"TERM"}.intersection(context.environment).difference(self._container.environment)
        return Inside(argv, {name: context.environment[name] for name in added})

    def instance(self, unit: str, workload: Workload) -> Instance:
        targets = tcp_targets(self._container, workload.notes.ports)
        published = frozenset(targets) if self._container.networks != ["host"] else None
        return Instance(unit, workload.container, workload.main_pid, published, targets)

    def refuse(self, service: Service, action: Run) -> list[Action]:
        return service.ended(action.step, action.main, Exit(code=NOT_CREATED))

    def translate(self, event: Event) -> Event:
        """Report the container of a oneshot job as a step of the start, not as the main process, as systemd would."""
        return as_step(event) if self.spec.type == "oneshot" else event

    def reload(self, service: Service, workload: Workload) -> list[Action]:
        """Send the container its reload signal if it has one, and otherwise run the reload commands."""
        if not self._container.reload_signal:
            return service.reload()
        workload.handle.kill(self._container.reload_signal, whole=False)  # A `Kill` action would end exec sessions.
        return []

    def on_health(self, service: Service, status: str, workload: Workload) -> list[Action]:
        """Mark the service as ready if it waits to be healthy, or apply ``HealthOnFailure=`` if it is unhealthy."""
        if status == "healthy" and self._container.notify_healthy:
            return service.notified({"READY": "1"})
        if status == "unhealthy" and service.is_up:
            if self._container.health_on_failure in ("kill", "restart"):  # `Restart=` decides what follows.
                workload.kill_all()
            elif self._container.health_on_failure == "stop":
                return service.end()
        return []


def driver_of(spec: UnitSpec) -> Driver:
    """Return the driver for a unit: the one for containers if its file describes one, else the one for processes."""
    return ProcessDriver(spec) if spec.container is None else ContainerDriver(spec, spec.container)


def has_own_listener(spec: UnitSpec, here: Here) -> bool:
    """Return whether the host offers the store inside a unit's container. A usable listener on ``docker0`` wins."""
    if here.container_endpoint and store_access.reaches_machine(spec):
        return False
    return here.enters_containers and store_access.wants_listener(spec)


def _step_variables(service: Service, step: str) -> dict[str, str]:
    """Return the environment variables that systemd gives only to certain commands (systemd.exec(5)).

    Stop commands learn how the service has ended, and start commands learn the watchdog's interval.
    """
    if step.startswith(("stop.", "stop-post.")):
        last_exit = service.last_exit
        return {"SERVICE_RESULT": service.result, **(last_exit.variables if last_exit is not None else {})}
    if service.watchdog_sec and step.startswith("start."):
        return {"WATCHDOG_USEC": str(round(service.watchdog_sec * 1e6))}
    return {}
