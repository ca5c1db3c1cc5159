"""The [Container] section of a unit, and the roles that may write its keys. The keys are in ``keys.py``."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Annotated, Any

from msgspec import Meta, Struct

from .. import secrets
from ..secrets import Secret
lazy from .private_keys import PrivateKey

#: The default of PidsLimit=, as in Podman.
PIDS_DEFAULT = 2048
#: How much of a container's output the engine keeps; the unit's log is copied from it.
LOG_DRIVER_DEFAULT = "json-file"
LOG_OPTIONS_DEFAULT = {"max-size": "10m", "max-file": "3"}
#: The value of ``HealthOnFailure=`` that replaces an unhealthy container.
HEAL = "heal"
#: Variables of the machine that a container does not inherit, because its image sets them.
IMAGES_OWN = frozenset({"PATH", "LANG", "HOME", "USER", "LOGNAME", "SHELL"})


@dataclass(frozen=True, slots=True)
class Publish:
    """A published port: ``host`` is a number, the name of a Port=, or empty (any free one)."""

    port: int
    protocol: str = "tcp"
    host: str = ""
    address: str = ""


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


@dataclass(slots=True)
class VolumeSpec:
    """The settings of a ``.volume`` file."""

    name: str
    driver: str = ""
    options: dict[str, str] = field(default_factory=dict)  # of the driver
    labels: dict[str, str] = field(default_factory=dict)
    copies: bool = True  # whether it starts with the image's files
    #: the owner of a new volume; -1 leaves an id as it is
    uid: int = -1
    gid: int = -1


@dataclass(slots=True)
class PrivateNetwork:
    """A network of a ``.network`` file, as one container is in it."""

    name: str  # the same on all machines
    #: what its other members call the container, in lower case: the name of the container or its pod, and aliases
    aliases: list[str] = field(default_factory=list)
    #: it has no route to the outside
    is_internal: bool = False
    has_names: bool = True  # False: DisableDNS=


class ContainerHook(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A command that runs inside the container, with the keys of a hook of Compose."""

    command: tuple[str, ...]
    user: str = ""
    working_dir: str = ""
    environment: dict[str, str] = {}
    privileged: bool = False


class DeviceRequest(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Devices that a driver of the engine chooses, with the keys of a device reservation of Compose."""

    driver: str = ""
    count: Annotated[int, Meta(ge=0, le=1024)] = 0  # 0: all, or those of ``device_ids``
    device_ids: tuple[str, ...] = ()
    capabilities: tuple[str, ...] = ()
    options: dict[str, str] = {}


@dataclass(slots=True)
class ContainerSpec:
    """The settings of a [Container] section, with Quadlet's defaults; times in seconds."""

    image: str = ""
    platform: str = ""  # OS/ARCHITECTURE[/VARIANT] of the image; empty: the machine's
    exec: list[str] = field(default_factory=list)  # its variables are replaced at the start
    entrypoint: list[str] = field(default_factory=list)
    name: str = ""
    environment: dict[str, str] = field(default_factory=dict)
    #: (path, whether it is optional); the files are read when the container starts
    environment_files: list[tuple[str, bool]] = field(default_factory=list)
    #: variables of the service that the container gets; ``*`` ends a prefix
    passed_variables: list[str] = field(default_factory=list)
    passes_proxies: bool = True
    #: As in Podman, the service's variables are not the container's, and its environment files have Podman's syntax.
    #: False in the legacy dialect, and if it makes no difference.
    has_own_environment: bool = False
    #: keys with variables that only the machine knows; if there are any, ``options`` has the words of all keys
    late_keys: set[str] = field(default_factory=set)
    options: list[tuple[str, str]] = field(default_factory=list)
    timezone: str = ""
    working_dir: str = ""
    hostname: str = ""
    user: str = ""
    group: str = ""
    group_add: list[str] = field(default_factory=list)
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    run_init: bool = False
    has_tty: bool = False
    opens_stdin: bool = False
    runtime: str = ""  # empty: the engine's default
    domain_name: str = ""
    # storage
    binds: list[str] = field(default_factory=list)
    #: Volume= with a path, as mounts: unlike binds, these do not create a missing source
    volumes: list[dict[str, Any]] = field(default_factory=list)
    mounts: list[dict[str, Any]] = field(default_factory=list)
    anonymous_volumes: list[str] = field(default_factory=list)
    tmpfs: dict[str, str] = field(default_factory=dict)
    volume_files: dict[str, VolumeSpec] = field(default_factory=dict)  # by the volume's name
    #: mount points whose files are given to the container's user before each start
    chowned: list[str] = field(default_factory=list)
    #: (path, mode) of directories of the machine that are created before the start; from [Service]
    directories: list[tuple[str, int]] = field(default_factory=list)
    read_only: bool = False
    read_only_tmpfs: bool = True
    #: whether the directories that ReadOnly= leaves writable allow execution and keep the image's files
    has_full_scratch: bool = False
    shm_size: int = 0  # bytes; 0: the engine's default
    # network
    networks: list[str] = field(default_factory=list)  # of the engine
    private_networks: list[PrivateNetwork] = field(default_factory=list)
    aliases: list[str] = field(default_factory=list)  # NetworkAlias=
    pod: str = ""  # the unit of the pod that it is in
    starts_with_pod: bool = True
    is_pod: bool = False  # it is the container that holds a pod's namespaces
    publish: list[Publish] = field(default_factory=list)
    expose: list[str] = field(default_factory=list)
    hosts: list[str] = field(default_factory=list)
    dns: list[str] = field(default_factory=list)
    dns_options: list[str] = field(default_factory=list)
    dns_search: list[str] = field(default_factory=list)
    secrets: list[Secret] = field(default_factory=list)
    inline_secrets: set[str] = field(default_factory=set)  # the targets of those with type=inline
    value_secrets: set[str] = field(default_factory=set)  # and of those with type=values
    # limits and privileges
    memory: int = 0  # bytes; 0: no limit
    memory_and_swap: int = 0  # bytes; 0: twice the memory; from [Service]'s MemorySwapMax=
    nano_cpus: int = 0  # 0: no limit; from [Service]'s CPUQuota=
    cpu_shares: int = 0  # 0: the default of 1024; from [Service]'s CPUWeight=
    pids_limit: int = PIDS_DEFAULT  # -1: no limit
    ulimits: dict[str, tuple[int, int]] = field(default_factory=dict)
    add_capabilities: list[str] = field(default_factory=list)
    drop_capabilities: list[str] = field(default_factory=list)
    devices: list[tuple[str, str, str]] = field(default_factory=list)
    optional_devices: list[str] = field(default_factory=list)  # left out on machines that lack them
    masked: list[str] = field(default_factory=list)
    unmasked: list[str] = field(default_factory=list)  # patterns
    shares_users: bool = False  # UserNS=host
    is_privileged: bool = False
    host_namespaces: list[str] = field(default_factory=list)
    device_rules: list[str] = field(default_factory=list)
    cpu_set: str = ""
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
    stop_timeout: int = 10  # -1: no limit
    #: for each ExecStop= and ExecStopPost=, if there are any; from [Service]'s TimeoutStopSec=
    stop_commands_timeout: float = 0.0
    reload_cmd: list[str] = field(default_factory=list)
    reload_signal: int = 0
    # output
    log_driver: str = LOG_DRIVER_DEFAULT
    log_options: dict[str, str] = field(default_factory=dict)
    #: the file of its pod has Network=host, or a variable that may say so
    pod_may_use_host_network: bool = False
    #: it reaches only the members of its networks; see ``seal.py``
    is_sealed: bool = False
    post_start: list[ContainerHook] = field(default_factory=list)
    pre_stop: list[ContainerHook] = field(default_factory=list)
    device_requests: list[DeviceRequest] = field(default_factory=list)
    #: the targets of the secrets that become files of the container itself, instead of mounts
    copied_secrets: list[str] = field(default_factory=list)
    #: the attributes of the health check that its file sets, such as ``health_retries``
    health_settings: frozenset[str] = frozenset()
    private_keys: list[PrivateKey] = field(default_factory=list)
    #: the seconds between health checks during the start period; 0: the engine's default
    health_start_interval: float = 0.0
    #: its file has chosen ``log_driver``, so the engine's own choice does not apply
    names_log_driver: bool = False

    @property
    def has_health(self) -> bool:
        """Whether the engine runs a health check."""
        return bool(self.health_cmd) and self.health_cmd != ["NONE"]

    @property
    def has_privileged_hook(self) -> bool:
        """Whether a command gets all capabilities inside the container."""
        return any(hook.privileged for hook in (*self.post_start, *self.pre_stop))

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
    network = spec.networks[0] if spec.networks else "bridge"
    if spec.publish and network in ("host", "none"):
        out.append(("PublishPort", f"has no meaning with Network={network}"))
    if spec.reload_cmd and spec.reload_signal:
        out.append(("ReloadSignal", "cannot be combined with ReloadCmd"))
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


def named_volumes(spec: ContainerSpec) -> list[str]:
    """The volumes whose data the engine keeps; one with a device or another driver has its data elsewhere."""
    return [volume for _, volume in _volume_mounts(spec)]


def volumes_by_target(spec: ContainerSpec) -> dict[str, str]:
    """The same volumes by their mount points."""
    return {target.rstrip("/"): volume for target, volume in _volume_mounts(spec)}


def _volume_mounts(spec: ContainerSpec) -> list[tuple[str, str]]:
    found = [(bind.split(":")[1], bind.partition(":")[0]) for bind in spec.binds if not bind.startswith("/")]
    return found + [
        (mount["Target"], mount["Source"])
        for mount in spec.mounts
        if mount["Type"] == "volume" and "Source" in mount and "DriverConfig" not in mount.get("VolumeOptions", ())
    ]


def knows_registry(spec: ContainerSpec) -> bool:
    """Whether the registry of the image is known before the start."""
    first, slash, _ = spec.image.partition("/")
    return "$" not in (first if slash else first.partition(":")[0])


def secret_names(spec: ContainerSpec) -> list[str]:
    """The secrets that a container needs."""
    needs_login = spec.pull != "never" and knows_registry(spec)
    login = [secrets.login_of(secrets.registry_of(spec.image))] if needs_login else []
    return list(dict.fromkeys([secret.name for secret in spec.secrets] + login))


class Writer(Enum):
    """Who writes a key."""

    #: an application's operator; ``argosy_core/rules/apps/confinement.py`` checks the names in its value
    OPERATOR = auto()
    #: an administrator, and the container is still confined
    KEPT = auto()
    #: an administrator; an operator then changes only what the container runs
    ADMINISTRATOR = auto()
