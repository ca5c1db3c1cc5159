"""Derives the unit of ``app run`` from that of a service.  Pure.

Secrets, networks, images and volumes all follow from a placement, so a container that was started beside the scheduler
would need a second copy of each. ``app run`` therefore stores a unit, with a lease that the client renews.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Collection, Iterable, Iterator
from itertools import groupby

from ..sessions import RunOptions
from ..unitfile import dialect, instances, names, parser, syntax
from ..unitfile.container import podman_args, words
from ..unitfile.quoting import quoted
from ..unitfile.spec import UnitSpec
from ..volumes import databases
from .project import ProjectError, scoped

#: The one-off containers of a service.  Their numbers are used again, because volumes record all their users.
RUNS_MAX = 32
#: A section, a key and its value.
Line = tuple[str, str, str]

_TARGETS = {"Volume": r"^[^:]+:([^:]+)", "Mount": r'\b(?:target|dst|destination)=([^,"]+)', "File": r",target=([^,]+)"}
_MARK = "\nOneOff="
#: What makes a container a service: its names, its traffic, its supervision and its relations, by section.
_DROPPED = {
    section: re.compile("|".join(keys.split()))
    for section, keys in {
        "Unit": ".*",
        "Install": ".*",
        "Service": "Type RemainAfterExit Restart.* Exec.* Timeout(Start)?Sec RuntimeMaxSec WatchdogSec",
        "Container": """
            ContainerName ServiceName HostName NetworkAlias Health.* Notify Reload.* Tty OpenStdin PostStart PreStop""",
        "X-Fleet": "Global (X-)?Conflicts Replaces",
        "X-Argosy": """
            Service Route Announce Reachable WithdrawDelay Health.* Replicas Update MaxPerMachine MaxUnavailable Spread
            Reschedule LostAfter OnPartition Cpu Memory Priority StartAfter StartRequires RestartWith Dump.*
            MovableVolumes OnVolumeLoss Choice ServesWithout""",
    }.items()
}


def unit_names(service: str) -> list[str]:
    """The names for the one-off containers of a unit or template; of the latter they are the first instance."""
    name = names.parse(service)
    instance = "@1" if "@" in service else ""
    return [f"{name.prefix}-run-{number}{instance}.service" for number in range(1, RUNS_MAX + 1)]


def spec_of(unit: str, content: str) -> UnitSpec | None:
    """The spec of a stored unit, if it is a one-off container."""
    try:
        spec = parser.load_shared(unit, content) if _MARK in content else None
    except ValueError:
        return None
    return spec if spec is not None and spec.one_off else None


def held_databases(unit: str, content: str) -> Collection[str]:
    """The storage that no other unit gets until this one has ended."""
    spec = spec_of(unit, content)
    return databases.written(spec).values() if spec is not None else ()


def lines_of(spec: UnitSpec, content: str, options: RunOptions, machine: str) -> list[Line]:
    """The file of a one-off container; raises :class:`ProjectError`.  ``machine``: where it must run, if anywhere."""
    given = [("Container", key, _literal(key, value)) for key, value in _of_options(spec.application, options)]
    targets = {_target(key, value) for _, key, value in given} - {""}
    dropped = {"PublishPort", "Port"} if not options.has_service_ports else set()
    dropped |= {"LogDriver", "LogOpt"} if not options.is_detached else set()
    dropped |= {"Exec"} if options.entrypoint is not None else set()
    dropped |= {"Group"} if options.user else set()
    lines = []
    for section, key, value in _inherited(spec, content):
        if section in ("Container", "X-Argosy") and (key in dropped or _target(key, value) in targets):
            continue
        if (section, key) == ("Container", "Network") and ".network:" in value:
            value = value.partition(":")[0]  # its aliases
        if not (machine and section == "X-Fleet"):
            lines.append((section, key, value))
    lines += [*given, ("Container", "HealthCmd", "none"), ("Service", "Type", "oneshot")]
    if spec.container is not None and spec.container.is_sealed:
        lines.append(("X-Argosy", "Priority", "0"))
    if options.is_detached:
        lines += [("X-Argosy", "OneOff", "detached"), ("X-Argosy", "RemoveAfter", "10s")]
    else:  # its output may be a dump, which belongs in no log
        lines += [("Service", "RemainAfterExit", "yes"), ("Container", "LogDriver", "none")]
        lines += [("Container", "OpenStdin", "yes"), ("X-Argosy", "OneOff", "attached")]
    lines.append(("X-Argosy", "OnPartition", "stop"))
    if machine:
        lines.append(("X-Fleet", "MachineID", machine))
    return lines


def read_only(lines: list[Line], targets: Collection[str]) -> list[Line]:
    """The same file, with these mount points read-only."""

    def protected(key: str, value: str) -> str:
        if key == "File" or _target(key, value) not in map(posixpath.normpath, targets):
            return value
        if key == "Mount":
            return f"{value},ro"
        source, target, options, *_ = f"{value}::".split(":")
        return f"{source}:{target}:" + ",".join([*sorted(set(options.split(",")) - {"", "rw", "ro", "U"}), "ro"])

    return [(section, key, protected(key, value)) for section, key, value in lines]


def text_of(lines: Iterable[Line]) -> str:
    """The text to store."""
    sections = groupby(lines, lambda line: line[0])
    return dialect.marked("".join(f"[{name}]\n" + "".join(f"{k}={v}\n" for _, k, v in own) for name, own in sections))


def _inherited(spec: UnitSpec, content: str) -> Iterator[Line]:
    """Specifiers keep their values, so that ``Volume=%p:/data`` is still the service's volume."""
    name = spec.name
    text = dialect.unmarked(content)
    known = {"%n": name.full, "%N": name.full.removesuffix(name.suffix), "%p": name.prefix}
    known["%j"] = name.prefix.rpartition("-")[2]
    for setting in syntax.read("", instances.own_texts(text).get(name.instance, text)).settings:
        section = setting.section
        value = setting.value
        if section.startswith(instances.SECTION) or _is_dropped(section, setting.key):
            continue
        if (section, setting.key) == ("Container", "PodmanArgs") and value and not (value := _podman_args(setting)):
            continue
        yield section, setting.key, re.sub("%.", lambda found: known.get(found[0], found[0]), value)


def _is_dropped(section: str, key: str) -> bool:
    return section in _DROPPED and _DROPPED[section].fullmatch(key) is not None


def _podman_args(setting: syntax.Setting) -> str:
    findings = words.Findings()
    for word in podman_args.translated(words.of_section([setting], findings), findings):
        if _is_dropped("Container", word.key) or word.key in ("PublishPort", "LogDriver", "LogOpt"):
            raise ProjectError(
                f"a one-off container must omit a setting that is inside PodmanArgs=; "
                f"move that setting to {word.key}= in the unit file"
            )
    return setting.value


def _target(key: str, value: str) -> str:
    """The mount point of an assignment; empty if it has none."""
    pattern = _TARGETS.get(key)
    return posixpath.normpath(found[1]) if pattern and (found := re.search(pattern, value)) else ""


def _of_options(application: str, options: RunOptions) -> Iterator[tuple[str, str]]:
    if options.entrypoint is not None:
        yield "Entrypoint", json.dumps(options.entrypoint)
    for variable in options.environment:
        if "=" not in variable:  # it would be taken from the machine
            raise ProjectError(f"--env {variable[:80]}: expected NAME=VALUE")
    for volume in options.volumes:
        if volume.startswith((".", "~")):
            raise ProjectError(
                f"--volume {volume[:80]}: the container runs in the cluster, and cannot mount your files; "
                "pipe them in, or use 'argosy app cp'"
            )
        yield "Volume", volume if volume.startswith("/") else scoped(application, volume)
    lists = {"Exec": options.argv, "Environment": options.environment, "Label": options.labels}
    yield from ((key, " ".join(map(quoted, given))) for key, given in lists.items() if given)
    plain = {
        "User": [options.user],
        "WorkingDir": [options.workdir],
        "ContainerName": [options.name and scoped(application, options.name)],
        "PublishPort": [*options.ports],
        "AddCapability": [*options.cap_add],
        "DropCapability": [*options.cap_drop],
        "Privileged": ["yes"] if options.is_privileged else [],
        "Tty": ["yes"] if options.has_terminal else [],
    }
    yield from ((key, value) for key, values in plain.items() for value in values if value)


def _literal(key: str, value: str) -> str:
    if not value.isprintable() or value != value.strip() or value.endswith("\\"):
        raise ProjectError(f"{key}={value[:80]!r} has a control character, or a space or backslash at an end")
    return value.replace("$", "$$").replace("%", "%%")
