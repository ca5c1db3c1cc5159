"""Runs the commands of a unit, as processes of this machine or in the unit's container, with their environment."""

from __future__ import annotations

from collections.abc import Callable

from fleet.container import arguments, section
from fleet.recovery import is_start
from fleet.scheduling.host_ports import tcp_targets
from fleet.service import Service
from fleet.service_types import Run
from fleet.unitfile import execution, parser
from fleet.unitfile.spec import ExecCommand, UnitSpec
from fleet.workloads import Inside, Instance, Process, Processes, Session

from .messages import Here
from .secrets import UnitSecrets
from .workload import Workload


class Commands:
    """See the module docstring.  Every method raises ``OSError`` and ``ValueError`` for what cannot be run."""

    def __init__(self, unit: str, here: Here, processes: Processes, workload: Workload, secrets: UnitSecrets) -> None:
        self._unit = unit
        self._here = here
        self._processes = processes
        self._workload = workload
        self._secrets = secrets
        self._group = f"argosy/{here.id}/{unit}"  # the unit's control group, if it needs one

    def secret_names(self, spec: UnitSpec, step: str) -> list[str]:
        """The secrets that must be read before this command can run."""
        if spec.container is not None:
            return section.secret_names(spec.container) if step.startswith("start.") else []
        if not spec.secrets or not self._needs_secrets(step):
            return []
        return parser.secret_names(spec)

    def _needs_secrets(self, step: str) -> bool:
        return is_start(step) and not self._secrets.are_of(self._workload.notes.invocation)

    def run(self, service: Service, action: Run, secrets: dict[str, bytes]) -> None:
        """Start a command of the service; ``secrets``: those that :meth:`secret_names` asked for."""
        spec, step, notes = service.spec, action.step, self._workload.notes
        if spec.container is None:
            if self._needs_secrets(step):
                self._secrets.give(spec, notes.invocation, secrets)
            environment = {**self.environment(spec), **_variables_of(service, step)}
            setup = execution.arguments(spec, action.command, action.main, self._group)
            native = execution.native(spec, step, action.command.privileged)
            process = Process(action.command.expand(environment), environment, action.main, setup, native)
            self._workload.handle.run(step, process)
            return
        environment = {**self.environment(spec), **self._read_files(spec.container.environment_files)}
        if step.startswith("start."):
            labels = {"argosy.generation": str(notes.fence)}
            made = arguments.run_arguments(spec.container, self._unit, environment, labels, notes.ports, secrets)
            self._workload.handle.run(step, made)
        else:
            self._workload.handle.run(step, Inside(action.command.expand(environment), environment))

    def enter(
        self,
        spec: UnitSpec,
        name: str,
        argv: tuple[str, ...],
        size: tuple[int, int] | None,
        on_news: Callable[[], None],
    ) -> Session:
        """Run an operator's command as one of the unit: with its user, directory, limits and environment."""
        environment = self.environment(spec)
        if size is not None:
            environment.setdefault("TERM", "xterm-256color")
        command: Process | Inside = Inside(argv, environment)
        if spec.container is None:
            setup = execution.arguments(spec, ExecCommand(argv), False, self._group)
            command = Process(argv, environment, False, setup, execution.native(spec, name))
        return self._workload.handle.enter(name, command, size, on_news)

    def environment(self, spec: UnitSpec) -> dict[str, str]:
        """systemd's environment for a service, and Argosy's variables (docs/units.md)."""
        here, notes = self._here, self._workload.notes
        endpoint = here.container_endpoint if spec.container is not None else ""
        out = {
            **execution.variables(spec),
            "INVOCATION_ID": notes.invocation,
            "ARGOSY_MACHINE": here.name,
            "ARGOSY_UNIT": self._unit,
            "ARGOSY_ENDPOINT": endpoint or here.endpoint,
            "ARGOSY_FENCE": str(notes.fence),
        }
        if self._secrets.token:
            out["ARGOSY_TOKEN"] = self._secrets.token
        for name, port in notes.ports.items():
            out[f"PORT_{name.upper()}"] = str(port)
        if notes.ports:
            out["PORT"] = str(next(iter(notes.ports.values())))
        for name in spec.pass_environment:
            value = self._processes.variable(name)
            if value is not None:
                out[name] = value
        out |= spec.environment
        out |= self._read_files(spec.environment_files)
        out |= self._secrets.variables(spec, notes.invocation)
        for word in spec.unset_environment:
            name, equals, value = word.partition("=")
            if not equals or out.get(name) == value:
                out.pop(name, None)
        if self._workload.main_pid:
            out["MAINPID"] = str(self._workload.main_pid)
        return out

    def _read_files(self, files: list[tuple[str, bool]]) -> dict[str, str]:
        """The variables in files, of which some may be missing; later files win."""
        out: dict[str, str] = {}
        for path, optional in files:
            try:
                out.update(self._processes.read_environment(path))
            except OSError:
                if not optional:
                    raise
        return out

    def instance(self, spec: UnitSpec) -> Instance:
        """The processes or the container that must answer the unit's health check."""
        inner, workload = spec.container, self._workload
        if inner is None:
            return Instance(self._unit)
        targets = tcp_targets(inner, workload.notes.ports)
        published = frozenset(targets) if inner.networks != ["host"] else None
        return Instance(self._unit, workload.container, workload.main_pid, published, targets)


def _variables_of(service: Service, step: str) -> dict[str, str]:
    """Variables that only some commands get (systemd.exec(5))."""
    if step.startswith(("stop.", "stop-post.")):
        how = service.last_exit
        return {"SERVICE_RESULT": service.result, **(how.variables if how is not None else {})}
    if service.watchdog_sec and step.startswith("start."):
        return {"WATCHDOG_USEC": str(round(service.watchdog_sec * 1e6))}
    return {}
