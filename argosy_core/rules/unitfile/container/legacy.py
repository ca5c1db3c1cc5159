"""[Container] in the legacy dialect: what Argosy 0.2.0 accepted, with the meaning that it had there.

A handler takes a whole value, whose specifiers are replaced.  Nothing here may change: stored units depend on it.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from typing import Any

from .. import secrets, syntax
from ..draft import Draft
from ..legacy import split_words
from ..spec import UnitSpec
from ..syntax import Setting
from . import keys, mounts, values
from .keys import Parser
from .section import ContainerSpec
from .words import Findings

_IGNORED = (*keys.IGNORED, "HttpProxy", "StartWithPod")
_SIZE = r"(?i:\d+\s*[kmgt]?b?)"
_MOUNT_OPTION = (
    rf"(source|src)(=.+)?|(tmpfs-)?size={_SIZE}|"
    r"(type|target|dst|destination|ro|readonly|(tmpfs-)?mode|(bind-)?propagation)(=.*)?"
)


def read(draft: Draft[UnitSpec], settings: list[Setting]) -> Findings:
    """Fill the container of a unit whose other sections have been read."""
    spec = draft.spec.container = ContainerSpec()
    findings = Findings()
    own = [setting for setting in settings if setting.section == "Container"]
    resets = {s.key: s.line for s in own if s.key in ("PublishPort", "ExposeHostPort") and not s.value}
    for setting in own:
        try:
            if setting.key not in _KEYS and setting.key not in _IGNORED:
                raise ValueError("is not supported by Argosy 0.2.0")
            if setting.key in _KEYS and setting.line > resets.get(setting.key, 0):  # ranges are costly to list
                _KEYS[setting.key](spec, draft.expand(setting.value))
        except ValueError as error:
            findings.refuse(setting, str(error))
            break
    if spec.hostname and spec.networks == ["host"]:
        findings.refuse(next(s for s in own if s.key == "HostName"), "has no meaning with Network=host")
    if len(spec.networks) > 1:
        findings.refuse(next(s for s in own if s.key == "Network"), f"one network, not {', '.join(spec.networks)}")
    _take_limits(spec, draft.spec)
    return findings


def _take_limits(inner: ContainerSpec, spec: UnitSpec) -> None:
    limits = spec.resources
    if math.isfinite(limits.memory_max) and not inner.memory:
        inner.memory = int(limits.memory_max)
    if math.isfinite(limits.cpu_quota):
        inner.nano_cpus = int(limits.cpu_quota * 1e9)
    if math.isfinite(limits.tasks_max):
        inner.pids_limit = int(limits.tasks_max)
    inner.oom_score_adjust = spec.oom_score_adjust


def _only(pattern: str, parse: Callable[[str], Any]) -> Callable[[str], Any]:
    """A parser that accepts fewer values than ``parse`` does now."""
    check = values.matching(pattern, "accepted by Argosy 0.2.0")
    return lambda value: parse(check(value))


def _narrowed(key: str, pattern: str) -> Parser:
    return lambda spec, value: keys.KEYS[key](spec, _only(pattern, str)(value))


def _parsed(attribute: str, parse: Callable[[str], Any]) -> Parser:
    return lambda spec, value: setattr(spec, attribute, parse(value))


def _listed(attribute: str, parse: Callable[[str], list[Any]]) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        if value:
            getattr(spec, attribute).extend(parse(value))
        else:
            getattr(spec, attribute).clear()

    return take


def _words(attribute: str, check: Callable[[str], str]) -> Parser:
    return _listed(attribute, lambda value: [check(word) for word in split_words(value)])


def _pairs(key: str, attribute: str, name: str = "[^=]+") -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        if not value:
            getattr(spec, attribute).clear()
        for word in split_words(value):
            _narrowed(key, f"(?s){name}=.*")(spec, word)

    return take


def _command(value: str) -> list[str]:
    """A command line, or a list of strings as in JSON."""
    if not value.startswith("["):
        return split_words(value)
    if not re.fullmatch(r'\[\s*("(?:[^"\\]|\\.)*"\s*(,\s*"(?:[^"\\]|\\.)*"\s*)*)?\]', value):
        raise ValueError(f'{value!r} is not a list of strings like ["/bin/sh", "-c"]')
    return [re.sub(r"\\(.)", r"\1", word) for word in re.findall(r'"((?:[^"\\]|\\.)*)"', value)]


def _health_cmd(spec: ContainerSpec, value: str) -> None:
    if value.lower() == "none":
        spec.health_cmd = ["NONE"]
    elif value.startswith("["):
        words = _command(value)
        spec.health_cmd = words if words[:1] in (["CMD"], ["CMD-SHELL"]) else ["CMD", *words]
    else:
        spec.health_cmd = ["CMD-SHELL", value] if value else []
    spec.health_given = True


def _health_interval(spec: ContainerSpec, value: str) -> None:
    if not values.finite(value):
        raise ValueError(f"{value!r}: must be greater than zero")
    keys.KEYS["HealthInterval"](spec, value)


def _volume(spec: ContainerSpec, value: str) -> None:
    if value:
        option = "|".join(("ro", "rw", "z", "Z", "nocopy", *mounts.PROPAGATION))
        _narrowed("Volume", rf"(?![^/:][^:]*\.volume:)[^:]*(:[^:]*(:({option})?(,({option})?)*)?)?")(spec, value)
    else:
        spec.binds = []
        spec.anonymous_volumes = []
        spec.volumes = []


def _mount(value: str) -> list[dict[str, Any]]:
    for word in value.split(","):
        _only(_MOUNT_OPTION, str)(word.strip())
    return mounts.mount(value)


def _tmpfs(spec: ContainerSpec, value: str) -> None:
    target, _, options = value.partition(":")
    if value:
        spec.tmpfs[values.absolute(target)] = options
    else:
        spec.tmpfs.clear()


def _ulimit(spec: ContainerSpec, value: str) -> None:
    spec.ulimits = dict([*spec.ulimits.items(), values.ulimit(value)]) if value else {}


def _ports(parse: Callable[[str], list[Any]]) -> Callable[[str], list[Any]]:
    def at_most_1000(value: str) -> list[Any]:
        found = parse(value)
        values.number(str(len(found)), 1, 1000)
        return found

    return at_most_1000


def _flag(key: str) -> Parser:
    def take(spec: ContainerSpec, value: str) -> str | None:
        is_healthy = key == "Notify" and value == "healthy"
        return keys.KEYS[key](spec, value if is_healthy else "yes" if syntax.boolean(value) else "no")

    return take


_UNCHANGED = """
    ContainerName WorkingDir User Group SeccompProfile AppArmor SecurityLabelFileType SecurityLabelLevel
    SecurityLabelType HealthTimeout HealthRetries HealthStartPeriod HealthOnFailure Pull Retry RetryDelay
""".split()
_FLAGS = ("RunInit", "ReadOnly", "ReadOnlyTmpfs", "NoNewPrivileges", "SecurityLabelDisable", "Notify")
_KEYS: dict[str, Parser] = {
    **{key: keys.KEYS[key] for key in _UNCHANGED},
    **{key: _flag(key) for key in _FLAGS},
    "Image": _narrowed("Image", r"(?!docker://).*(?<!\.image)"),
    "Exec": _parsed("exec", split_words),
    "Entrypoint": _parsed("entrypoint", _command),
    "Environment": _pairs("Environment", "environment", r"[A-Za-z_][A-Za-z0-9_.]*"),
    "EnvironmentFile": _listed("environment_files", values.environment_file),
    "HostName": _narrowed("HostName", r"[^_]{1,63}"),
    "GroupAdd": _words("group_add", values.matching(r"[A-Za-z0-9_.][A-Za-z0-9_.-]*", "a group")),
    "Label": _pairs("Label", "labels"),
    "Volume": _volume,
    "Secret": _listed("secrets", lambda value: [secrets.parse(value)]),
    "Mount": _listed("mounts", _mount),
    "Tmpfs": _tmpfs,
    "ShmSize": _parsed("shm_size", _only(_SIZE, values.size)),
    "Network": _listed("networks", _only(r"(?!(pasta|slirp4netns|private)$).*", values.network)),
    "PublishPort": _listed("publish", _ports(values.publish)),
    "ExposeHostPort": _listed("expose", _ports(values.expose)),
    "AddHost": _listed("hosts", _only(r"[^;]*", values.add_host)),
    "DNS": _words("dns", values.address),
    "DNSOption": _words("dns_options", str),
    "DNSSearch": _words("dns_search", values.matching(r"[A-Za-z0-9_.-]+", "a domain")),
    "Memory": _narrowed("Memory", rf"(?=0*[1-9]){_SIZE}"),
    "PidsLimit": _parsed("pids_limit", lambda value: values.number(value, -1, values.PIDS_MAX) or -1),
    "Ulimit": _ulimit,
    "AddCapability": _words("add_capabilities", values.capability),
    "DropCapability": _words("drop_capabilities", values.capability),
    "AddDevice": _listed("devices", values.device),
    "Sysctl": _pairs("Sysctl", "sysctls"),
    "HealthCmd": _health_cmd,
    "HealthInterval": _health_interval,
    "StopSignal": _parsed("stop_signal", lambda value: values.parse_signal(value).name if value else ""),
    "StopTimeout": _parsed("stop_timeout", values.between(0, 86_400)),
    "ReloadCmd": _parsed("reload_cmd", split_words),
    "ReloadSignal": _parsed("reload_signal", lambda value: int(values.parse_signal(value)) if value else 0),
    "LogDriver": _narrowed("LogDriver", "json-file|local|journald|none"),
    "LogOpt": _pairs("LogOpt", "log_options"),
}
