"""Keys of [Container] for settings of the Docker Engine that Quadlet has no key for.

With Podman, the same settings are options in PodmanArgs=, which is accepted too.  Handlers are as in ``keys.py``.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from . import devices, hooks, private_keys, values
from .section import ContainerSpec, Writer

#: The kinds of HostNamespace=, each with the engine's name for its setting.
NAMESPACES = {"pid": "PidMode", "ipc": "IpcMode", "uts": "UTSMode", "cgroup": "CgroupnsMode"}
_RULE = values.matching(r"[abc] (\d+|\*):(\d+|\*) [rwm]{1,3}", "a rule like 'c 189:* rwm'")
_DOMAIN = values.matching(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", "a domain")
_PROCESSORS = values.matching(r"\d+(-\d+)?(,\d+(-\d+)?)*", "a list of processors like 0-2,4")
_RUNTIME = values.matching(r"[A-Za-z0-9][A-Za-z0-9_.-]*", "the name of a runtime")


class Row(NamedTuple):
    """All that Argosy knows about a key.  ``field``: its path in the body of ``POST /containers/create``."""

    attribute: str
    parse: Callable[[str], object]
    writer: Writer
    field: str


def _parsed(attribute: str, parse: Callable[[str], object]) -> Callable[[ContainerSpec, str], None]:
    return lambda spec, value: setattr(spec, attribute, parse(value))


def _host_namespace(spec: ContainerSpec, value: str) -> None:
    if value not in NAMESPACES:
        raise ValueError(f"{value!r} is not one of {', '.join(NAMESPACES)}")
    spec.host_namespaces.append(value)


def _health_start_interval(spec: ContainerSpec, value: str) -> None:
    spec.health_start_interval = values.finite(value)
    spec.health_given = True


#: The keys that set one field of the engine.  Add a new one here, as ``since(VERSION, KEY): Row(...)``, with an
#: attribute of ``ContainerSpec``.  A key that may make a container root on its machine needs a test in ``powers.py``.
ROWS: dict[str, Row] = {
    "Tty": Row("has_tty", values.boolean, Writer.OPERATOR, "Tty"),
    "OpenStdin": Row("opens_stdin", values.boolean, Writer.OPERATOR, "OpenStdin"),
    "DomainName": Row("domain_name", _DOMAIN, Writer.OPERATOR, "Domainname"),
    "CpuSet": Row("cpu_set", _PROCESSORS, Writer.OPERATOR, "HostConfig.CpusetCpus"),
    "Runtime": Row("runtime", _RUNTIME, Writer.ADMINISTRATOR, "HostConfig.Runtime"),
}
KEYS: dict[str, Callable[[ContainerSpec, str], None]] = {
    **{key: _parsed(row.attribute, row.parse) for key, row in ROWS.items()},
    "Privileged": _parsed("is_privileged", values.boolean),
    "Sealed": _parsed("is_sealed", values.boolean),
    "HostNamespace": _host_namespace,
    "DeviceRule": lambda spec, value: spec.device_rules.append(_RULE(value)),
    "DeviceRequest": devices.take_request,
    "PostStart": lambda spec, value: hooks.take(spec.post_start, value),
    "PreStop": lambda spec, value: hooks.take(spec.pre_stop, value),
    "CopySecret": lambda spec, value: spec.copied_secrets.append(value),
    "PrivateKey": lambda spec, value: private_keys.take(spec.private_keys, value),
    "HealthStartInterval": _health_start_interval,
}


def fields(spec: ContainerSpec, parent: str = "") -> dict[str, object]:
    """The fields of :data:`ROWS` that a container sets, at the top of the request or in its object ``parent``."""
    paths = ((row.field.rpartition("."), getattr(spec, row.attribute)) for row in ROWS.values())
    return {name: value for (above, _, name), value in paths if above == parent and value}
