"""The [Container] section of a unit; its keys are in ``keys.py``."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from ..unitfile import secrets
from ..unitfile.secrets import Secret

#: The default of PidsLimit=, as in Podman.
PIDS_DEFAULT = 2048
#: How much of a container's output the engine keeps; the unit's log is copied from it.
LOG_DRIVER_DEFAULT = "json-file"
LOG_OPTIONS_DEFAULT = {"max-size": "10m", "max-file": "3"}


@dataclass(frozen=True, slots=True)
class Publish:
    """A published port: ``host`` is a number, the name of a Port=, or empty (any free one)."""

    port: int
    protocol: str = "tcp"
    host: str = ""
    address: str = ""


@dataclass(slots=True)
class ContainerSpec:
    """The settings of a [Container] section, with Quadlet's defaults; times in seconds."""

    image: str = ""
    exec: list[str] = field(default_factory=list)
    entrypoint: list[str] = field(default_factory=list)
    name: str = ""
    environment: dict[str, str] = field(default_factory=dict)
    #: (path, whether it is optional); the files are read when the container starts
    environment_files: list[tuple[str, bool]] = field(default_factory=list)
    working_dir: str = ""
    hostname: str = ""
    user: str = ""
    group: str = ""
    group_add: list[str] = field(default_factory=list)
    labels: dict[str, str] = field(default_factory=dict)
    run_init: bool = False
    # storage
    binds: list[str] = field(default_factory=list)
    #: Volume= with a path, as mounts: unlike binds, these do not create a missing source
    volumes: list[dict[str, Any]] = field(default_factory=list)
    mounts: list[dict[str, Any]] = field(default_factory=list)
    anonymous_volumes: list[str] = field(default_factory=list)
    tmpfs: dict[str, str] = field(default_factory=dict)
    read_only: bool = False
    read_only_tmpfs: bool = True
    shm_size: int = 0  # bytes; 0: the engine's default
    # network
    networks: list[str] = field(default_factory=list)
    publish: list[Publish] = field(default_factory=list)
    expose: list[str] = field(default_factory=list)
    hosts: list[str] = field(default_factory=list)
    dns: list[str] = field(default_factory=list)
    dns_options: list[str] = field(default_factory=list)
    dns_search: list[str] = field(default_factory=list)
    secrets: list[Secret] = field(default_factory=list)
    # limits and privileges
    memory: int = 0  # bytes; 0: no limit
    nano_cpus: int = 0  # 0: no limit; from [Service]'s CPUQuota=
    pids_limit: int = PIDS_DEFAULT  # -1: no limit
    ulimits: dict[str, tuple[int, int]] = field(default_factory=dict)
    add_capabilities: list[str] = field(default_factory=list)
    drop_capabilities: list[str] = field(default_factory=list)
    devices: list[tuple[str, str, str]] = field(default_factory=list)
    sysctls: dict[str, str] = field(default_factory=dict)
    no_new_privileges: bool = False
    seccomp_profile: str = ""
    apparmor: str = ""
    security_labels: dict[str, str] = field(default_factory=dict)
    oom_score_adjust: int = 0  # from [Service]'s OOMScoreAdjust=
    # health
    health_cmd: list[str] = field(default_factory=list)
    health_interval: float = 30.0
    health_timeout: float = 30.0
    health_retries: int = 3
    health_start_period: float = 0.0
    health_given: bool = False
    health_on_failure: str = "none"
    #: the unit is ready after its first successful health check, not at its start
    notify_healthy: bool = False
    # life cycle
    pull: str = "missing"
    retry: int = 3
    retry_delay: float = 2.0
    stop_signal: str = ""  # empty: the image's, which is SIGTERM if it names none
    stop_timeout: int = 10
    reload_cmd: list[str] = field(default_factory=list)
    reload_signal: int = 0
    # output
    log_driver: str = LOG_DRIVER_DEFAULT
    log_options: dict[str, str] = field(default_factory=dict)

    @property
    def has_health(self) -> bool:
        """Whether the engine runs a health check."""
        return bool(self.health_cmd) and self.health_cmd != ["NONE"]

    def named_ports(self) -> list[str]:
        """The names of Port= that PublishPort= refers to, as written."""
        return [p.host for p in self.publish if p.host and not p.host.isdigit()]


def finish(spec: ContainerSpec) -> list[tuple[str, str]]:
    """Check the rules between keys; returns pairs of a key and its error message."""
    out: list[tuple[str, str]] = []
    if not spec.image:
        out.append(("Image", "a container needs one"))
    if spec.group and not spec.user:
        out.append(("Group", "needs a User="))
    if spec.group and ":" in spec.user:
        out.append(("Group", f"User={spec.user} names a group already"))
    if len(spec.networks) > 1:
        out.append(("Network", f"one network, not {', '.join(spec.networks)}"))
    network = spec.networks[0] if spec.networks else "bridge"
    if spec.publish and network in ("host", "none"):
        out.append(("PublishPort", f"has no meaning with Network={network}"))
    if spec.hostname and network == "host":
        out.append(("HostName", "has no meaning with Network=host"))
    if spec.reload_cmd and spec.reload_signal:
        out.append(("ReloadSignal", "excludes ReloadCmd"))
    if spec.log_options and spec.log_driver == "none":
        out.append(("LogOpt", "has no meaning with LogDriver=none"))
    wants_health = "HealthOnFailure" if spec.health_on_failure != "none" else "Notify" if spec.notify_healthy else ""
    if wants_health and spec.health_cmd == ["NONE"]:
        out.append((wants_health, "needs a HealthCmd="))
    targets: set[str] = set()
    for target in mounted_at(spec):
        if target in targets:
            out.append(("Volume", f"{target} is mounted twice"))
        targets.add(target)
    taken: set[tuple[str, str, str]] = set()
    for port in spec.publish:
        wanted = (port.address, port.host, port.protocol)
        if port.host and wanted in taken:
            out.append(("PublishPort", f"{port.host}/{port.protocol} is published twice"))
        taken.add(wanted)
    return out


def mounted_at(spec: ContainerSpec) -> list[str]:
    """The mount points in the container."""
    out = [bind.split(":")[1] for bind in spec.binds]
    out += [mount["Target"] for mount in spec.volumes + spec.mounts]
    return [t.rstrip("/") or "/" for t in (*out, *spec.anonymous_volumes, *spec.tmpfs)]


def secret_names(spec: ContainerSpec) -> list[str]:
    """The secrets that a container needs."""
    login = [] if spec.pull == "never" else [secrets.login_of(secrets.registry_of(spec.image))]
    return list(dict.fromkeys([secret.name for secret in spec.secrets] + login))
