"""Translates a [Container] section to the engine's ``POST /containers/create``.  Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ..unitfile import secrets
from ..unitfile.spec import ExecCommand
from .section import LOG_OPTIONS_DEFAULT, ContainerSpec, mounted_at

#: Variables of the machine that a container does not inherit, because its image sets them.
_IMAGES_OWN = frozenset({"PATH", "LANG", "HOME", "USER", "LOGNAME", "SHELL"})
_TMPFS_OF_READ_ONLY = ("/run", "/tmp", "/var/tmp")  # noqa: S108


def port_number(name: str, ports: dict[str, int]) -> int:
    """The number of a Port=: by its name, as ``PORT`` (the first) or as ``PORT_NAME``."""
    if name in ports:
        return ports[name]
    if name == "PORT" and ports:
        return next(iter(ports.values()))
    for known, number in ports.items():
        if name == f"PORT_{known.upper()}":
            return number
    listed = ", ".join(ports) or "none"
    raise ValueError(f"PublishPort: unknown Port= {name!r}; [X-Argosy] has: {listed}")


def _expanded(words: list[str], environment: dict[str, str]) -> list[str]:
    return ExecCommand(("", *words)).expand(environment)[1:]


def create_arguments(
    spec: ContainerSpec, unit: str, environment: dict[str, str], labels: dict[str, str], ports: dict[str, int]
) -> dict[str, Any]:
    """The body of the engine's ``POST /containers/create``.

    ``environment``: variables of the machine and of EnvironmentFile=, which [Container] Environment=
    overrides.  ``ports``: the numbers chosen for each Port=, in the order of the unit file.
    Raises ``ValueError`` for a PublishPort= that names no Port=.
    """
    variables = {k: v for k, v in environment.items() if k not in _IMAGES_OWN} | spec.environment
    exposed = [f"{p.port}/{p.protocol}" for p in spec.publish] + spec.expose
    out: dict[str, Any] = {
        "Image": spec.image,
        "Env": [f"{key}={value}" for key, value in variables.items()],
        "Labels": {"argosy.unit": unit, **spec.labels, **labels},
        "StopTimeout": spec.stop_timeout,
        "AttachStdin": False,
        "AttachStdout": False,
        "AttachStderr": False,
        "Tty": False,
        "OpenStdin": False,
        "HostConfig": _host_config(spec, ports),
    }
    optional: dict[str, Any] = {
        "Cmd": _expanded(spec.exec, environment | spec.environment),
        "Entrypoint": spec.entrypoint,
        "User": f"{spec.user}:{spec.group}" if spec.group else spec.user,
        "WorkingDir": spec.working_dir,
        "Hostname": spec.hostname,
        "StopSignal": spec.stop_signal,
        "ExposedPorts": {port: {} for port in exposed},
        "Volumes": {target: {} for target in spec.anonymous_volumes},
        "Healthcheck": _healthcheck(spec),
    }
    out.update({key: value for key, value in optional.items() if value})
    return out


def _healthcheck(spec: ContainerSpec) -> dict[str, Any]:
    if not spec.health_given:
        return {}
    if spec.health_cmd == ["NONE"]:
        return {"Test": ["NONE"]}
    times = {"Interval": spec.health_interval, "Timeout": spec.health_timeout, "StartPeriod": spec.health_start_period}
    out: dict[str, Any] = {key: round(seconds * 1e9) for key, seconds in times.items()}
    out["Retries"] = spec.health_retries
    if spec.health_cmd:  # without one the image's own is run
        out["Test"] = spec.health_cmd
    return out


def _host_config(spec: ContainerSpec, ports: dict[str, int]) -> dict[str, Any]:
    bindings: dict[str, list[dict[str, str]]] = {}
    for port in spec.publish:
        host = port.host
        if host and not host.isdigit():
            host = str(port_number(host, ports))
        bindings.setdefault(f"{port.port}/{port.protocol}", []).append({"HostIp": port.address, "HostPort": host})
    out: dict[str, Any] = {
        "NetworkMode": spec.networks[0] if spec.networks else "default",
        "PidsLimit": spec.pids_limit,
        "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0},  # its supervisor restarts it
        "LogConfig": _log_config(spec),
    }
    tmpfs = dict(spec.tmpfs)
    if spec.read_only and spec.read_only_tmpfs:
        mounted = set(mounted_at(spec))
        tmpfs.update({path: "" for path in _TMPFS_OF_READ_ONLY if path not in mounted})
    optional: dict[str, Any] = {
        "Binds": spec.binds,
        "Mounts": spec.volumes + spec.mounts,
        "Tmpfs": tmpfs,
        "PortBindings": bindings,
        "CapAdd": spec.add_capabilities,
        "CapDrop": spec.drop_capabilities,
        "ReadonlyRootfs": spec.read_only,
        "Memory": spec.memory,
        "NanoCpus": spec.nano_cpus,
        "Ulimits": [{"Name": n, "Soft": soft, "Hard": hard} for n, (soft, hard) in spec.ulimits.items()],
        "Devices": [
            {"PathOnHost": source, "PathInContainer": target, "CgroupPermissions": rights}
            for source, target, rights in spec.devices
        ],
        "SecurityOpt": _security_options(spec),
        "ShmSize": spec.shm_size,
        "Sysctls": spec.sysctls,
        "ExtraHosts": spec.hosts,
        "Dns": spec.dns,
        "DnsOptions": spec.dns_options,
        "DnsSearch": spec.dns_search,
        "Init": spec.run_init,
        "GroupAdd": spec.group_add,
        "OomScoreAdj": spec.oom_score_adjust,
    }
    out.update({key: value for key, value in optional.items() if value})
    return out


def _log_config(spec: ContainerSpec) -> dict[str, Any]:
    options = dict(LOG_OPTIONS_DEFAULT) if spec.log_driver in ("json-file", "local") else {}
    return {"Type": spec.log_driver, "Config": options | spec.log_options}


def _security_options(spec: ContainerSpec) -> list[str]:
    out = ["no-new-privileges"] if spec.no_new_privileges else []
    if spec.seccomp_profile:  # the engine expects the profile's content: the runner reads the file
        out.append(f"seccomp={spec.seccomp_profile}")
    if spec.apparmor:
        out.append(f"apparmor={spec.apparmor}")
    for key, value in spec.security_labels.items():
        out.append(f"label={key}:{value}" if value else f"label={key}")
    return out


@dataclass(frozen=True, slots=True)
class ImageSource:
    """An image, and how to pull it."""

    image: str
    pull: str  # Pull=
    retries: int
    retry_delay: float  # seconds; doubled with each attempt
    login: dict[str, str] | None  # username and password of its registry


def image_source(spec: ContainerSpec, kept: Mapping[str, bytes]) -> ImageSource:
    """The source of a container's image; ``kept``: secrets, with the login of its registry if there is one."""
    login = kept.get(secrets.login_of(secrets.registry_of(spec.image))) if spec.pull != "never" else None
    known = json.loads(login) if login is not None else None
    return ImageSource(spec.image, spec.pull, spec.retry, spec.retry_delay, known)


@dataclass(frozen=True, slots=True)
class ContainerRun:
    """Everything that is needed to run a unit's container."""

    create: dict[str, Any]  # see :func:`create_arguments`
    source: ImageSource
    name: str = ""  # empty: derived from the unit's name
    secrets: tuple[tuple[secrets.Secret, bytes], ...] = ()  # as files


def run_arguments(
    spec: ContainerSpec,
    unit: str,
    environment: dict[str, str],
    labels: dict[str, str],
    ports: dict[str, int],
    kept: Mapping[str, bytes],
) -> ContainerRun:
    """The container of a unit.

    ``kept``: what :func:`secret_names` asked for; raises ``ValueError`` if one of the
    container's is missing, or cannot be a variable.
    """
    variables, files = secrets.resolve(spec.secrets, kept)
    create = create_arguments(spec, unit, {**environment, **variables}, labels, ports)
    return ContainerRun(create, image_source(spec, kept), spec.name, tuple(files))
