"""Translates a [Container] section to the engine's ``POST /containers/create``.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from ..images import logins
from ..images.names import local_name
from ..unitfile import legacy, secrets, variables
from ..unitfile.container import devices, engine_keys, hooks, inline_secrets, mounts
from ..unitfile.container.private_keys import PrivateKey
from ..unitfile.container.section import (
    IMAGES_OWN,
    LOG_OPTIONS_DEFAULT,
    ContainerSpec,
    VolumeSpec,
    mounted_at,
    port_number,
)
from .host_names import HostName
from .kept import Keeping

_TMPFS_OF_READ_ONLY = ("/run", "/tmp", "/var/tmp")  # noqa: S108
#: The paths that the engine hides, and those that it makes read-only, unless it is given other lists.
_MASKED = """
    /proc/acpi /proc/asound /proc/interrupts /proc/kcore /proc/keys /proc/latency_stats /proc/sched_debug /proc/scsi
    /proc/timer_list /proc/timer_stats /sys/devices/virtual/powercap /sys/firmware
""".split()
_READ_ONLY = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")


def create_arguments(
    spec: ContainerSpec,
    unit: str,
    environment: dict[str, str],
    labels: dict[str, str],
    ports: dict[str, int],
    of_service: Mapping[str, str] | None = None,
) -> dict[str, Any]:
    """The body of the engine's ``POST /containers/create``.

    ``environment``: variables of the container, which [Container] Environment= overrides.  ``ports``: the numbers
    chosen for each Port=, in the order of the unit file.  ``of_service``: the variables for Exec=, if the container has
    its own environment.  Raises ``ValueError`` for a PublishPort= that names no Port=.
    """
    if spec.has_own_environment:
        known = {**environment, **spec.environment, **(of_service or {})}
        variables.check_size(spec.exec, known)
        command = variables.expand(spec.exec, known)
    else:
        command = legacy.expand(spec.exec, environment | spec.environment)
        environment = {name: value for name, value in environment.items() if name not in IMAGES_OWN}
    zone = {"TZ": spec.timezone} if spec.timezone not in ("", "local") else {}
    exposed = [f"{p.port}/{p.protocol}" for p in spec.publish] + spec.expose
    out: dict[str, Any] = {
        "Image": local_name(spec.image),
        "Env": [f"{key}={value}" for key, value in (zone | environment | spec.environment).items()],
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
        "Cmd": command,
        "Entrypoint": spec.entrypoint,
        "User": f"{spec.user}:{spec.group}" if spec.group else spec.user,
        "WorkingDir": spec.working_dir,
        "Hostname": spec.hostname,
        **engine_keys.fields(spec),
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
    if spec.health_start_interval:  # Docker ignores it before version 25.
        times["StartInterval"] = spec.health_start_interval
    out: dict[str, Any] = {key: round(seconds * 1e9) for key, seconds in times.items()}
    out["Retries"] = spec.health_retries
    if spec.health_cmd:  # without one the image's own is run
        out["Test"] = spec.health_cmd
    return out


def _health_defaults(spec: ContainerSpec) -> tuple[str, ...]:
    """The limits of a health check that its file leaves open. A slow program's image may need higher ones."""
    if not spec.health_given or spec.health_cmd == ["NONE"]:
        return ()
    return tuple(name for name in ("Timeout", "Retries") if f"health_{name.lower()}" not in spec.health_settings)


def _copied_secrets(spec: ContainerSpec) -> tuple[str, ...]:
    """The targets of CopySecret=, unless the container's own files are read-only."""
    return () if spec.read_only else tuple(spec.copied_secrets)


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
    if spec.masked or spec.unmasked:
        out["MaskedPaths"] = _without(_MASKED, spec.unmasked) + spec.masked
        out["ReadonlyPaths"] = _without(_READ_ONLY, spec.unmasked)
    withheld = ["CAP_NET_RAW"] if spec.is_sealed else []  # packet sockets bypass the firewall
    optional: dict[str, Any] = {
        "Binds": spec.binds,
        "Mounts": spec.volumes + spec.mounts + _zone_mounts(spec),
        "Tmpfs": spec.tmpfs | dict.fromkeys(_scratch(spec), "exec" if spec.has_full_scratch else ""),
        "PortBindings": bindings,
        "CapAdd": [name for name in spec.add_capabilities if name not in withheld],
        "CapDrop": spec.drop_capabilities + withheld,
        "ReadonlyRootfs": spec.read_only,
        "Memory": spec.memory,
        "MemorySwap": spec.memory_and_swap,
        "NanoCpus": spec.nano_cpus,
        "CpuShares": spec.cpu_shares,
        "Ulimits": [{"Name": n, "Soft": soft, "Hard": hard} for n, (soft, hard) in spec.ulimits.items()],
        "Devices": [
            {"PathOnHost": source, "PathInContainer": target, "CgroupPermissions": rights}
            for source, target, rights in spec.devices
        ],
        "DeviceRequests": devices.engine_requests(spec),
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
        "Annotations": spec.annotations,
        "IpcMode": "shareable" if spec.is_pod else "",
        "UsernsMode": "host" if spec.shares_users else "",
        "Privileged": spec.is_privileged,
        **engine_keys.fields(spec, "HostConfig"),
        "DeviceCgroupRules": spec.device_rules,
        **{engine_keys.NAMESPACES[kind]: "host" for kind in spec.host_namespaces},
    }
    out.update({key: value for key, value in optional.items() if value})
    return out


def _without(paths: Iterable[str], patterns: list[str]) -> list[str]:
    return [path for path in paths if not any(fnmatchcase(path, pattern) for pattern in patterns)]


def _scratch(spec: ContainerSpec) -> list[str]:
    """The directories that ReadOnly= leaves writable, and that have no mount of their own."""
    mounted = mounted_at(spec)
    return [path for path in _TMPFS_OF_READ_ONLY if spec.read_only and spec.read_only_tmpfs and path not in mounted]


def _zone_mounts(spec: ContainerSpec) -> list[dict[str, Any]]:
    """The machine's file of the time zone, which the image may lack."""
    path = "/etc/localtime" if spec.timezone == "local" else f"/usr/share/zoneinfo/{spec.timezone}"
    return [mounts.bind(path, path, ["ro"])] if spec.timezone and path not in mounted_at(spec) else []


def takes_engines_log_driver(spec: ContainerSpec) -> bool:
    """Return whether the engine may choose.  A clone's output must not reach the log server of the original."""
    return not (spec.names_log_driver or spec.is_sealed or spec.is_pod)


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
    platform: str = ""  # empty: the machine's
    tag: str = ""  # a further name that it gets in the engine


def image_source(spec: ContainerSpec, kept: Mapping[str, bytes]) -> ImageSource:
    """The source of a container's image; ``kept``: secrets, with the login of its registry if there is one."""
    login = kept.get(secrets.login_of(secrets.registry_of(spec.image))) if spec.pull != "never" else None
    known = logins.for_image(spec.image, login)
    return ImageSource(spec.image, spec.pull, spec.retry, spec.retry_delay, known, spec.platform)


@dataclass(frozen=True, slots=True)
class MountedFolder:
    """The folder of a replicated volume, and where a container sees it."""

    path: str
    target: str
    is_filled: bool  # while it is empty, it gets the image's files
    owner: tuple[int, int]  # and these ids, unless they are -1
    is_chowned: bool


@dataclass(frozen=True, slots=True)
class Preparation:
    """What Podman does for a container and the engine does not; see the fields of ``ContainerSpec``."""

    directories: tuple[tuple[str, int], ...] = ()
    optional_devices: tuple[str, ...] = ()
    #: tmpfs mounts that become anonymous volumes if the image has files there
    scratch: tuple[str, ...] = ()
    owned_volumes: tuple[VolumeSpec, ...] = ()
    chowned: tuple[str, ...] = ()
    folders: tuple[MountedFolder, ...] = ()
    #: for ``mount=sync``: the machine's file with a packed tree, and the mount point of the volume that gets it
    synced: tuple[tuple[str, str], ...] = ()
    #: the targets of the secrets that are copied into the container
    copied: tuple[str, ...] = ()
    #: the fields of the health check for which the image may have a higher value
    health_defaults: tuple[str, ...] = ()
    #: the machine's copy of each other shipped file or folder, and its mount point
    shipped: tuple[tuple[str, str], ...] = ()
    private_keys: tuple[PrivateKey, ...] = ()
    #: its own options for the log, if the engine may choose the driver
    log_options: Mapping[str, str] | None = None


@dataclass(frozen=True, slots=True)
class EngineNetwork:
    """A network of the engine, and a container's names in it."""

    name: str
    aliases: tuple[str, ...] = ()
    #: it stands in for the network of a ``.network`` file, so the cluster creates it under a name of its own
    stands_in: bool = False
    is_internal: bool = False


@dataclass(frozen=True, slots=True)
class Networking:
    """What the machine does to connect a container; see ``connection.py``."""

    #: on the private network
    address: str = ""
    container_range: str = ""
    resolv_conf: str = ""
    joined: tuple[EngineNetwork, ...] = ()
    is_pod: bool = False
    #: the unit whose namespaces it shares, and what the other containers in them call it
    pod: str = ""
    name_in_pod: str = ""
    is_sealed: bool = False
    #: the request that creates the holder of its network namespace, if that is sealed or has the store
    holder: Mapping[str, object] | None = None
    service_range: str = ""
    #: the address ranges to which it gets routes of its own, besides its default route
    routes: tuple[str, ...] = ()
    #: the address at which the machine's resolver listens, and at which no container may publish port 53
    resolver: str = ""
    #: whether the host offers the store on its loopback
    has_store: bool = False
    #: the engine's network that has its address on the private network
    engine_network: str = ""
    #: the only name server that its seal lets it ask
    sealed_resolver: str = ""


@dataclass(frozen=True, slots=True)
class ContainerRun:
    """Everything that is needed to run a unit's container."""

    create: dict[str, Any]  # see :func:`create_arguments`
    source: ImageSource
    name: str = ""  # empty: derived from the unit's name
    secrets: tuple[tuple[secrets.Secret, bytes], ...] = ()  # as files
    preparation: Preparation = Preparation()
    networking: Networking = Networking()
    movable_volumes: tuple[str, ...] = ()
    one_off: str = ""  # the value of OneOff=
    #: the mount points of replicated volumes, if it outlasts the lease for as long as they accept writes
    follows: tuple[str, ...] = ()
    host_name: HostName | None = None  # None: its file or the engine decides
    keeping: Keeping | None = None  # None: the container is removed after this run


def run_arguments(
    spec: ContainerSpec,
    unit: str,
    environment: dict[str, str],
    labels: dict[str, str],
    ports: dict[str, int],
    kept: Mapping[str, bytes],
    of_service: Mapping[str, str] | None = None,
) -> ContainerRun:
    """The container of a unit.

    ``kept``: what :func:`secret_names` asked for; raises ``ValueError`` if one of the
    container's is missing, or cannot be a variable.
    """
    of_secrets, files = secrets.resolve(inline_secrets.others(spec), kept)
    labels = labels | hooks.as_labels(spec, kept)
    create = create_arguments(spec, unit, environment | of_secrets, labels, ports, of_service)
    create = inline_secrets.filled(create, spec, kept)
    preparation = Preparation(
        directories=tuple(spec.directories),
        optional_devices=tuple(spec.optional_devices),
        scratch=tuple(_scratch(spec)) if spec.has_full_scratch else (),
        owned_volumes=tuple(
            v for v in spec.volume_files.values() if max(v.uid, v.gid) >= 0 and not v.driver and not v.options
        ),
        chowned=tuple(spec.chowned),
        copied=_copied_secrets(spec),
        health_defaults=_health_defaults(spec),
        private_keys=tuple(spec.private_keys),
        log_options=spec.log_options if takes_engines_log_driver(spec) else None,
    )
    networking = Networking(is_pod=spec.is_pod, is_sealed=spec.is_sealed)
    return ContainerRun(create, image_source(spec, kept), spec.name, tuple(files), preparation, networking)
