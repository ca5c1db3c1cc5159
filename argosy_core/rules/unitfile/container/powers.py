"""What each key of [Container] gives a container of its machine, and who may write it (docs/concepts/security.md)."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from typing import NamedTuple

from . import engine_keys
from .section import ContainerSpec, DeviceRequest, Writer


class Power(NamedTuple):
    """``is_root``: whether the key's values make root in the container root on the machine; None if none does."""

    writer: Writer
    is_root: Callable[[ContainerSpec], object] | None = None


#: The engine's default capabilities, and those that act only within the container's namespaces and limits.
_CONTAINED_CAPABILITIES = frozenset(
    f"CAP_{name}"
    for name in """
        AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID
        SYS_CHROOT IPC_LOCK IPC_OWNER LEASE NET_ADMIN NET_BROADCAST SYS_NICE SYS_PTRACE SYS_RESOURCE
    """.split()
)
#: Devices that distributions give to ordinary users.
_USERS_DEVICES = re.compile(
    r"/dev/(null|zero|full|u?random|fuse|kvm|kfd|net/tun|(dri|snd|dvb|serial)(/.*)?|(video|ttyUSB|ttyACM)\d+|nvidia.*)"
)
#: Trees with root's credentials, sockets or devices.  A socket can be used through a read-only mount.
_PRIVATE = """
    /dev /proc /run /var/run /etc/argosy /etc/shadow* /etc/gshadow* /etc/ssh /etc/wireguard /etc/ceph /etc/docker
    /etc/credstore* /root/.* /home/*/.* /var/backups/*shadow* /var/snap /var/lib/argosy* /var/lib/ceph /var/lib/cloud
    /var/lib/containerd /var/lib/containers /var/lib/docker
""".split()
#: Trees whose files root runs or obeys.
_TRUSTED = """
    /bin /boot /efi /etc /lib /lib32 /lib64 /libx32 /opt/argosy /opt/containerd /sbin /snap /sys /usr /var/cache/apt
    /var/lib/apt /var/lib/dkms /var/lib/dpkg /var/lib/snapd /var/lib/systemd /var/log/journal /var/spool/cron /tmp/.*
""".split()
#: A mount of a directory that the service has for itself.
_OWN_DIRECTORY = re.compile(r"\$\{(STATE|CACHE|LOGS|RUNTIME|CONFIGURATION)_DIRECTORY\}(/[\w-]+)*(?=[:,]|$)")


def _normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def _overlaps(path: str, tree: str) -> bool:
    """Whether a path is in a tree, or has it inside."""
    return all(map(fnmatchcase, path.rstrip("/").split("/"), tree.split("/"), strict=False))


def machine_paths(spec: ContainerSpec) -> Iterator[tuple[str, bool]]:
    """Each path of the machine that is mounted, and whether the container may change it."""
    for source, target, options, *_ in ((*bind.split(":", 2), "") for bind in spec.binds if bind.startswith("/")):
        yield source, "ro" not in options.split(",") or target in spec.chowned
    for mount in spec.volumes + spec.mounts:
        is_written = not mount["ReadOnly"] or mount["Target"] in spec.chowned
        if mount["Type"] == "bind":
            yield mount["Source"], is_written
        elif volume := spec.volume_files.get(mount.get("Source", "")):
            if re.match("/($|[^/])", device := volume.options.get("device", "")):
                yield device, is_written
            elif volume.options.get("type", "tmpfs") not in ("tmpfs", "nfs", "nfs4", "cifs", "smb3", "ceph"):
                yield "/", is_written  # such as proc or overlay


def _mounts_system(spec: ContainerSpec) -> bool:
    own = tuple(f"{path}/" for path, _ in spec.directories)
    for written, is_written in machine_paths(spec):
        path = _normal(written)
        if f"{path}/".startswith(own) or (_USERS_DEVICES.fullmatch(path) and not is_written):
            continue
        protected = _PRIVATE + _TRUSTED if is_written else _PRIVATE
        if path.endswith((".sock", ".socket")) or any(_overlaps(path, other) for other in protected):
            return True
    return False


def _controls_network(spec: ContainerSpec) -> bool:
    """On the machine's network, these capabilities show the tokens that administrators send over loopback."""
    is_added = not {"CAP_NET_RAW", "CAP_NET_ADMIN"}.isdisjoint(spec.add_capabilities)
    return is_added or {"CAP_NET_RAW", "ALL"}.isdisjoint(spec.drop_capabilities)


def _is_for_gpu(request: DeviceRequest) -> bool:
    """Distributions give GPUs to ordinary users.  A CDI specification of another class may grant anything."""
    if request.driver == "cdi":
        return all("/gpu=" in name for name in request.device_ids)
    return "gpu" in request.capabilities


def _all(writer: Writer, keys: str) -> dict[str, Power]:
    return dict.fromkeys(keys.split(), Power(writer))


def _guarded(is_root: Callable[[ContainerSpec], object]) -> Power:
    return Power(Writer.ADMINISTRATOR, is_root)


#: Every key that a file may have.  The options of PodmanArgs= count as the keys that they stand for.
KEYS: dict[str, Power] = {
    **_all(
        Writer.OPERATOR,
        """
        Image Pull Retry RetryDelay Exec Entrypoint Environment User Group GroupAdd WorkingDir HostName
        ContainerName Label RunInit ReadOnly ReadOnlyTmpfs Tmpfs ShmSize Memory PidsLimit
        DropCapability NoNewPrivileges NetworkAlias ExposeHostPort PublishPort AddHost Secret HealthCmd HealthInterval
        HealthTimeout HealthRetries HealthStartPeriod HealthOnFailure Notify StopSignal StopTimeout ReloadCmd
        ReloadSignal Sealed CopySecret HealthStartInterval
        """,
    ),
    **_all(Writer.KEPT, "DNS DNSSearch DNSOption Ulimit Timezone LogDriver LogOpt"),
    **_all(
        Writer.ADMINISTRATOR,
        """
        Annotation AutoUpdate CgroupsMode EnvironmentFile EnvironmentHost HealthLogDestination HealthMaxLogCount
        HealthMaxLogSize HttpProxy Mask PodmanArgs SecurityLabelDisable SecurityLabelFileType
        SecurityLabelLevel SecurityLabelNested SecurityLabelType ServiceName StartWithPod Sysctl UserNS VolatileTmp
        AppArmor
        """,
    ),
    **{key: Power(row.writer) for key, row in engine_keys.ROWS.items()},
    "Privileged": _guarded(lambda spec: spec.is_privileged),
    "HostNamespace": _guarded(lambda spec: spec.host_namespaces),
    "DeviceRule": _guarded(lambda spec: spec.device_rules),
    "AddCapability": _guarded(lambda spec: {*spec.add_capabilities} - _CONTAINED_CAPABILITIES),
    "AddDevice": _guarded(lambda spec: any(not _USERS_DEVICES.fullmatch(_normal(one[0])) for one in spec.devices)),
    "DeviceRequest": _guarded(lambda spec: not all(map(_is_for_gpu, spec.device_requests))),
    "PostStart": Power(Writer.OPERATOR, lambda spec: any(hook.privileged for hook in spec.post_start)),
    "PreStop": Power(Writer.OPERATOR, lambda spec: any(hook.privileged for hook in spec.pre_stop)),
    "PrivateKey": Power(Writer.OPERATOR),
    "Unmask": _guarded(lambda spec: spec.unmasked),
    "SeccompProfile": _guarded(lambda spec: spec.seccomp_profile == "unconfined"),
    "Volume": Power(Writer.OPERATOR, _mounts_system),
    "Mount": _guarded(_mounts_system),
    "Network": Power(Writer.OPERATOR, lambda spec: "host" in spec.networks and _controls_network(spec)),
    "Pod": _guarded(lambda spec: spec.pod_may_use_host_network and _controls_network(spec)),
}


def written_by(writer: Writer) -> frozenset[str]:
    """The keys of one class."""
    return frozenset(key for key, power in KEYS.items() if power.writer is writer)


def way_to_machine(spec: ContainerSpec) -> str:
    """The key by which root in this container is root on the machine; empty if it has none.

    A value with a variable that only the machine knows may be anything.
    """
    unknown = {key for key, text in spec.options if key in spec.late_keys and "$" in _OWN_DIRECTORY.sub("", text)}
    return next((key for key, (_, is_root) in KEYS.items() if is_root and (key in unknown or is_root(spec))), "")
