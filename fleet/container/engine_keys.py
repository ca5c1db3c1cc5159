"""Keys of [Container] for settings of the Docker Engine that Quadlet has no key for.

With Podman, the same settings are options in PodmanArgs=, which is accepted too.  Handlers are as in ``keys.py``.
"""

from __future__ import annotations

from collections.abc import Callable

from kernel._aliases import keep_old_names

from . import values
from .section import ContainerSpec

#: The kinds of HostNamespace=, each with the engine's name for its setting.
NAMESPACES = {"pid": "PidMode", "ipc": "IpcMode", "uts": "UTSMode", "cgroup": "CgroupnsMode"}
_RULE = values.matching(r"[abc] (\d+|\*):(\d+|\*) [rwm]{1,3}", "a rule like 'c 189:* rwm'")


def _parsed(attribute: str, parse: Callable[[str], object]) -> Callable[[ContainerSpec, str], None]:
    return lambda spec, value: setattr(spec, attribute, parse(value))


def _host_namespace(spec: ContainerSpec, value: str) -> None:
    if value not in NAMESPACES:
        raise ValueError(f"{value!r} is not one of {', '.join(NAMESPACES)}")
    spec.host_namespaces.append(value)


KEYS: dict[str, Callable[[ContainerSpec, str], None]] = {
    "Privileged": _parsed("is_privileged", values.boolean),
    "Tty": _parsed("has_tty", values.boolean),
    "OpenStdin": _parsed("opens_stdin", values.boolean),
    "Runtime": _parsed("runtime", values.matching(r"[A-Za-z0-9][A-Za-z0-9_.-]*", "the name of a runtime")),
    "DomainName": _parsed("domain_name", values.matching(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", "a domain")),
    "CpuSet": _parsed("cpu_set", values.matching(r"\d+(-\d+)?(,\d+(-\d+)?)*", "a list of processors like 0-2,4")),
    "HostNamespace": _host_namespace,
    "DeviceRule": lambda spec, value: spec.device_rules.append(_RULE(value)),
}


keep_old_names(globals())
