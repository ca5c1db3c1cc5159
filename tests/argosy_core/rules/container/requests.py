"""From the text of a container's file to what its machine asks of the engine."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from actors.unit.drivers import CommandContext, driver_of
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.recovery import Notes
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Run
from argosy_core.rules.unitfile import dialect, execution, parser
from argosy_core.rules.unitfile.environment import Reader, read
from argosy_core.rules.unitfile.spec import UnitSpec

UNIT = "web.service"
IMAGE = "docker.io/library/nginx:1.27"


def text_of(*lines: str) -> str:
    return "\n".join(("[Container]", f"Image={IMAGE}", *lines, ""))


def load(*lines: str) -> UnitSpec:
    return parser.load(UNIT, dialect.marked(text_of(*lines)))[0]


def problems(*lines: str) -> list[tuple[str, str]]:
    return [(problem.key, problem.text) for problem in parser.verify(UNIT, text_of(*lines))[0]]


def warnings(*lines: str) -> list[str]:
    """Without their positions."""
    return [warning.partition(": ")[2] for warning in parser.check(UNIT, text_of(*lines))]


def context_of(spec: UnitSpec, files: Mapping[str, bytes] | None = None, **secrets: bytes) -> CommandContext:
    """The context of a machine that has these files, and that gives the ports numbers from 31000 on."""

    def read_files(listed: list[tuple[str, bool]], reader: Reader) -> dict[str, str]:
        return {name: value for path, _ in listed for name, value in reader((files or {})[path]).values.items()}

    ports = {name: 31000 + at for at, (name, _) in enumerate(spec.ports)}
    own = {f"PORT_{name.upper()}": str(number) for name, number in ports.items()} | ({"PORT": "31000"} if ports else {})
    environment = execution.variables(spec) | own | spec.environment | read_files(spec.environment_files, read)
    return CommandContext(spec.name.full, "", Notes(ports=ports), environment, secrets, read_files)


def start(spec: UnitSpec, files: Mapping[str, bytes] | None = None, **secrets: bytes) -> ContainerRun:
    action = Run("start.0", spec.exec_start[0], True)
    run = driver_of(spec).command(Service(spec), action, context_of(spec, files, **secrets))
    assert isinstance(run, ContainerRun)
    return run


def body(*lines: str, files: Mapping[str, bytes] | None = None) -> dict[str, Any]:
    return start(load(*lines), files).create


def host(*lines: str, files: Mapping[str, bytes] | None = None) -> dict[str, Any]:
    return dict(body(*lines, files=files)["HostConfig"])
