"""What keeps an application from surviving the loss of a machine, and what removes each obstacle.  Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import filterfalse, groupby

from msgspec.structs import replace

from ...apps.exposure.closed_ports import ClosedPort
from ...apps.project import scoped
from ...apps.service_names import name_in_spec
from ...container.database_ports import exposed_database
from ...network.resolv_conf import DNS_PORT
from ...scheduling.placement import Candidate
from ...unitfile.container.devices import lack
from ...unitfile.container.mounts import PATH_VOLUME
from ...unitfile.container.powers import machine_paths
from ...unitfile.container.section import ContainerSpec
from ...unitfile.host_ports import HostPort, fixed_ports, is_loopback_only, is_unbound, targets_of, tcp_targets
from ...unitfile.spec import UnitSpec
from ...volumes.host_paths import holder_of
from ..trouble import argosy, deploy_again
from .survival import Obstacle as Obstacle  # noqa: PLC0414 - it is part of this module's interface
from .survival import ObstacleKind as ObstacleKind  # noqa: PLC0414 - likewise

_ENGINE_SOCKETS = ("docker.sock", "containerd.sock", "podman.sock")
#: A unit's file does not have the options with which its project is deployed, such as ``--profile``.
_USUAL = " (add your usual options)"
#: Devices that every machine has.
_COMMON_DEVICES = re.compile(r"/dev/(null|zero|full|u?random|fuse|net/tun|shm|log|kmsg|tty)")
#: Trees that every machine has, with contents of its own.
_SYSTEM_PATHS = re.compile(
    r"/|/etc/(localtime|timezone|machine-id|os-release|hostname|hosts|resolv\.conf|passwd|group|ssl/certs.*)"
    r"|/(proc|sys|dev|run|var/run|var/log|var/lib/docker|lib|usr|tmp)(/.*)?"
)


def of_container(spec: UnitSpec) -> Iterator[Obstacle]:
    """What a container has of its machine, apart from volumes.  A global unit has that on every machine."""
    if spec.container is None or spec.is_global:
        return
    unit = spec.name.template or spec.name.full
    service = name_in_spec(spec)
    yield from _published_ports(spec, spec.container, unit, service)
    if "host" in spec.container.networks and not spec.is_job:
        reason = f"{service} uses the machine's network, so any port that it opens changes its address in a failover"
        remedy = "Unless it only connects to others, remove network_mode, and give it a route"
        yield Obstacle(ObstacleKind.HOST_NETWORK, unit, reason, remedy, is_certain=False)
    mounts = {posixpath.normpath(path): is_written for path, is_written in machine_paths(spec.container)}
    devices = {device[0] for device in spec.container.devices} | {path for path in mounts if path.startswith("/dev/")}
    devices.update(
        name for request in spec.container.device_requests for name in request.device_ids or request.capabilities
    )
    for device in sorted(device for device in devices if not _COMMON_DEVICES.fullmatch(device)):
        reason = f"{service} uses the device {device}"
        remedy = "Check that a second machine has the same device"
        yield Obstacle(ObstacleKind.DEVICE, unit, reason, remedy, is_certain=False)
    for path, is_written in sorted(mounts.items()):
        if posixpath.basename(path) in _ENGINE_SOCKETS:
            reason = f"{service} mounts {path}, and would see other containers on another machine"
            remedy = f"If the application works without this service, leave it out{_USUAL}"
            yield Obstacle(ObstacleKind.ENGINE_SOCKET, unit, reason, remedy, _deploy(spec, "--omit", service))
        elif not is_written and not _SYSTEM_PATHS.fullmatch(path):
            reason = f"{service} reads {path} of its machine"
            remedy = "Keep a copy on every machine, or move it into the project's folder, which is shipped"
            yield Obstacle(ObstacleKind.HOST_PATH, unit, reason, remedy, is_certain=False)
        elif is_written and not _SYSTEM_PATHS.fullmatch(path) and not _is_tied_to(spec, path):
            reason = f"{service} writes to {path} of its machine, and would find other data on another"
            remedy = "Unless all machines share that directory, turn it into a volume"
            fix = argosy("volume", "replicate", path)
            yield Obstacle(ObstacleKind.HOST_PATH, unit, reason, remedy, fix, is_certain=False)


def data_paths(spec: UnitSpec) -> dict[str, bool]:
    """Return the host paths that a container would miss on another machine, and whether it may write to each."""
    paths: dict[str, bool] = {}
    if spec.container is None:
        return paths
    managed = [*(directory for directory, _ in spec.container.directories), *spec.volumes]
    for source, is_written in machine_paths(spec.container):
        path = posixpath.normpath(source)
        may_be_data = not _SYSTEM_PATHS.fullmatch(path) or (is_written and path.split("/")[1] in ("usr", "tmp"))
        if may_be_data and posixpath.basename(path) not in _ENGINE_SOCKETS and not holder_of(path, managed):
            paths[path] = is_written or paths.get(path, False)
    return paths


def _is_tied_to(spec: UnitSpec, path: str) -> bool:
    """Whether a pin or a volume keeps a unit with the data in a path, which is an obstacle of its own."""
    directories = [directory for directory, _ in spec.container.directories] if spec.container is not None else []
    is_managed = any(f"{path}/".startswith(f"{directory}/") for directory in (*directories, *spec.volumes))
    has_pin = any(volume.startswith(scoped(spec.application, PATH_VOLUME)) for volume in spec.volumes)
    return is_managed or has_pin or bool(spec.machine_id)


def lack_of_second(refusals: Iterable[str]) -> str:
    """Return one of the machines' refusals, unless two machines have none.  The remaining ones are then not asked."""
    accepting = 0
    reason = ""
    for refusal in refusals:
        reason = max(reason, refusal)
        if not refusal:
            accepting += 1
        if accepting == 2:
            return ""
    return reason


def of_devices(spec: UnitSpec, machines: Iterable[Candidate]) -> Iterator[Obstacle]:
    """An obstacle if all machines but one are known to lack a device that a container needs."""
    if spec.container is None or spec.is_global:
        return
    why = lack_of_second(lack(spec.container, machine.engine_version or "", machine.devices) for machine in machines)
    if why:
        unit = spec.name.template or spec.name.full
        reason = f"no second machine can run {unit}: {why}"
        yield Obstacle(ObstacleKind.DEVICE, unit, reason, "Equip a second machine alike")


def _deploy(spec: UnitSpec, *options: str) -> str:
    return argosy("app", "deploy", ".", "--name", spec.application, *options)


def with_placeholder(obstacle: Obstacle, application: str) -> Obstacle:
    """Return an obstacle whose deployment is written as in other findings, so that it gets the recorded options."""
    options = obstacle.fix.removeprefix(argosy("app", "deploy", ".", "--name", application))
    if options == obstacle.fix:
        return obstacle
    return replace(obstacle, remedy=obstacle.remedy.removesuffix(_USUAL), fix=deploy_again(application) + options)


def _published_ports(spec: UnitSpec, container: ContainerSpec, unit: str, service: str) -> Iterator[Obstacle]:
    ports = fixed_ports(spec) if container.publish and not spec.is_job else []
    targets = tcp_targets(container, dict(spec.ports))
    inner_ports = targets_of(container, dict(spec.ports))
    routed = {route.port or str(next(iter(targets.values()), "")) for route in spec.routes}
    unroutable = [port for port in ports if _is_unroutable(port)]
    for first, last in _ranges(unroutable, inner_ports):
        named = f"port {first}" if first == last else f"the range {first.number}-{last}"
        reason = f"{named} of {service} changes its address in a failover"
        limit = "Argosy's resolver has that port" if first.protocol == "tcp" else "The ingress forwards only TCP"
        remedy = f"{limit}; run the service on every machine with 'deploy: {{mode: global}}'"
        fix = _close(spec, first, ClosedPort(service, inner_ports[first], inner_ports[last], first.protocol))
        remedy += f", or close the port if nobody needs it{_USUAL}" if fix else ""
        yield Obstacle(ObstacleKind.PUBLISHED_PORT, unit, reason, remedy, fix)
    for port in filterfalse(_is_unroutable, ports):
        if exposed_database(port.address, inner_ports[port]) and spec.is_compose_service:
            reason = f"port {port} of {service} changes its address in a failover"
            remedy = (
                "Close it, since other services and 'argosy app forward' need no published port; for clients outside, "
                f"use '--route {service}=tcp:{port},allow=RANGE' instead{_USUAL}"
            )
            fix = _close(spec, port, ClosedPort(service, inner_ports[port], inner_ports[port]))
            yield Obstacle(ObstacleKind.PUBLISHED_PORT, unit, reason, remedy, fix, str(inner_ports[port]) not in routed)
        elif is_loopback_only(port.address) and exposed_database("", inner_ports[port]) and spec.is_compose_service:
            continue  # That is the default. Its clients are on the same machine, and are lost with it.
        elif is_unbound(port.address):
            yield _open_port(spec, port, unit, service, str(targets[port.number]) in routed)
        elif str(targets[port.number]) not in routed:
            reason = f"port {port} of {service} is bound to {port.address}, where a failover takes it away"
            remedy = f"If clients use it, give the service a route{_USUAL}"
            fix = _deploy(spec, "--route", f"{service}=HOST,port={targets[port.number]}")
            yield Obstacle(ObstacleKind.PUBLISHED_PORT, unit, reason, remedy, fix, is_certain=False)


def _is_unroutable(port: HostPort) -> bool:
    return port.protocol != "tcp" or (port.number == DNS_PORT and is_unbound(port.address))


def _ranges(ports: Iterable[HostPort], inner_ports: Mapping[HostPort, int]) -> Iterator[tuple[HostPort, HostPort]]:
    """Yield the first and the last port of each range, which may have only one."""

    def range_of(numbered: tuple[int, HostPort]) -> tuple[int, int, str, str]:
        index, port = numbered
        return port.number - index, inner_ports[port] - index, port.protocol, port.address

    for _, numbered in groupby(enumerate(ports), range_of):
        members = [port for _, port in numbered]
        yield members[0], members[-1]


def _close(spec: UnitSpec, port: HostPort, closed: ClosedPort) -> str:
    """Return the command that stops publishing a port, or an empty string if only an edit does."""
    if not spec.is_compose_service or is_loopback_only(port.address):
        return ""
    return _deploy(spec, "--close-port", closed.choice.subject)


def _open_port(spec: UnitSpec, port: HostPort, unit: str, service: str, is_routed: bool) -> Obstacle:
    """If a route leads to the same port of the container, clients may not use the published one at all."""
    reason = f"port {port} of {service} changes its address in a failover"
    route = "HOST" if port.number in (80, 443) else f"tcp:{port}"
    fix = _deploy(spec, "--route", f"{service}={route}")
    remedy = f"Let every ingress machine serve it{_USUAL}"
    return Obstacle(ObstacleKind.PUBLISHED_PORT, unit, reason, remedy, fix, is_certain=not is_routed)
