"""Builds the environment of a unit's commands, and passes the commands to its shim or container."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Run
from argosy_core.rules.sessions import Attach, Channel, Execute
from argosy_core.rules.unitfile import execution
from argosy_core.rules.unitfile.environment import WARNINGS_MAX, Reader, read, read_legacy
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import Instance, Process, Processes, Session

from .drivers import FIRST_START, CommandContext, driver_of
from .hooks.hook import Hook
from .messages import Here
from .secrets import UnitSecrets
from .workload import Workload

logger = logging.getLogger("argosy.unit")


class Commands:
    """The commands of one unit.  Every method raises ``OSError`` or ``ValueError`` if a command cannot be run."""

    def __init__(
        self,
        unit: str,
        here: Here,
        processes: Processes,
        workload: Workload,
        secrets: UnitSecrets,
        hooks: Sequence[Hook] = (),
    ) -> None:
        self._unit = unit
        self._here = here
        self._processes = processes
        self._workload = workload
        self._secrets = secrets
        self._hooks = hooks

    def run(self, service: Service, action: Run) -> None:
        """Start a command of the service."""
        driver = driver_of(service.spec)
        warnings: list[str] = []
        command = driver.command(service, action, self._context(self._environment(service.spec, warnings), warnings))
        for hook in self._hooks:
            command = hook.complete(service.spec, command) if isinstance(command, ContainerRun) else command
        command = self._complete(command) if isinstance(command, Process) else command
        for warning in warnings if action.step == FIRST_START else ():
            logger.warning("%s: %s", self._unit, warning)
        self._workload.handle.run(action.step, command)
        if driver.creates_in_background and action.step.startswith("start."):
            self._workload.empty = False

    def enter(
        self,
        spec: UnitSpec,
        name: str,
        argv: tuple[str, ...],
        size: tuple[int, int] | None,
        on_news: Callable[[], None],
        request: Execute | Channel | None = None,
    ) -> Session:
        """Run an operator's command with the unit's user, directory, limits and environment."""
        options = request or Execute()
        if not isinstance(options, Execute):
            if isinstance(options, Attach) and not spec.one_off:
                raise ValueError(f"{self._unit} is not a one-off container")
            return self._workload.handle.open_channel(options, size, on_news)
        environment = self.environment(spec)
        if size is not None:
            environment.setdefault("TERM", "xterm-256color")
        command = driver_of(spec).session_command(name, argv, self._context(environment, []))
        added = dict(variable.partition("=")[::2] for variable in options.environment)
        if not isinstance(command, Process):
            command = replace(command, environment=command.environment | added, options=options)
        elif own := [name for name in added if name.startswith("ARGOSY_") or not name.isidentifier()]:
            # the host acts on some of them: it hands over the files beside ARGOSY_TOKEN_FILE
            raise ValueError(
                f"--env {own[0][:80]!r}: invalid variable name; names that begin with ARGOSY_ are reserved"
            )
        elif options == Execute(options.environment):
            command = self._complete(replace(command, environment=command.environment | added))
        else:
            raise ValueError(
                f"--user, --workdir, --privileged and --detach are for containers, and {self._unit} is not one"
            )
        return self._workload.handle.enter(name, command, size, on_news)

    def _complete(self, process: Process) -> Process:
        for hook in self._hooks:
            process = hook.complete_process(process)
        return process

    def _context(self, environment: dict[str, str], warnings: list[str]) -> CommandContext:
        read_files = partial(self._read_files, warnings)
        control_group = f"argosy/{self._here.id}/{self._unit}"
        return CommandContext(
            unit=self._unit,
            control_group=control_group,
            notes=self._workload.notes,
            environment=environment,
            container_secrets=self._secrets.for_container,
            read_files=read_files,
            warnings=warnings,
            machine_endpoint=self._here.endpoint,
        )

    def environment(self, spec: UnitSpec) -> dict[str, str]:
        """systemd's environment for a service, and Argosy's variables (docs/reference/units.md)."""
        return self._environment(spec, [])

    def _environment(self, spec: UnitSpec, warnings: list[str]) -> dict[str, str]:
        notes = self._workload.notes
        out = {
            **execution.variables(spec),
            "INVOCATION_ID": notes.invocation,
            "ARGOSY_MACHINE": self._here.name,
            "ARGOSY_UNIT": spec.name.full,
            "ARGOSY_ENDPOINT": driver_of(spec).endpoint(self._here),
            "ARGOSY_FENCE": str(notes.fence),
        }
        hooks = [hook for hook in self._hooks if hook.applies_to(spec)]
        for hook in hooks:
            out |= hook.variables(spec, notes)
        for name in spec.pass_environment:
            value = self._processes.variable(name)
            if value is not None:
                out[name] = value
        out |= spec.environment
        out |= self._read_files(
            warnings, spec.environment_files, read_legacy if spec.legacy_environment_files else read
        )
        for hook in hooks:
            out |= hook.overrides(spec, notes)
        for entry in spec.unset_environment:
            name, equals, value = entry.partition("=")
            if not equals or out.get(name) == value:
                out.pop(name, None)
        if self._workload.main_pid:
            out["MAINPID"] = str(self._workload.main_pid)
        return out

    def _read_files(self, warnings: list[str], files: list[tuple[str, bool]], reader: Reader) -> dict[str, str]:
        """Read (path, optional) pairs of environment files, and add to the warnings; a later file overrides."""
        out: dict[str, str] = {}
        for pattern, optional in files:
            try:
                contents = self._processes.read_environment(pattern)
            except OSError:
                if optional:
                    continue
                raise
            for path, data in contents.items():
                try:
                    values, found = reader(data)
                except ValueError as error:
                    if not optional:
                        raise ValueError(f"{path}: {error}") from None
                    values, found = {}, [f"{error}; this optional file is ignored"]
                out |= values
                warnings += [f"{path}: {warning}" for warning in found]
        del warnings[WARNINGS_MAX:]
        return out

    def instance(self, spec: UnitSpec) -> Instance:
        """The processes or the container that must answer the unit's health check."""
        return driver_of(spec).instance(self._unit, self._workload)
