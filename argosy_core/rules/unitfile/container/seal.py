"""What a container with ``Sealed=yes`` must not have, because it would lead past the seal.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ..spec import UnitSpec
from .section import ContainerSpec
from .store_access import KERNEL_RUNTIMES
lazy from . import powers, service

#: Paths of the machine that a sealed container may mount read-only.
_TIME_ZONE = re.compile(r"/etc/(localtime|timezone)|/usr/share/zoneinfo(/[\w+-]+)*/?")
#: Keys whose values must be known when the file is read.
_DECISIVE = ("Volume", "Mount", "AddCapability", "AddDevice", "PublishPort", "Runtime", "SeccompProfile")


def time_zone_mounts(spec: ContainerSpec) -> set[str]:
    """Return the time zone files of the machine that a container mounts, and cannot change."""
    paths = list(powers.machine_paths(spec))
    written = {path for path, is_written in paths if is_written}
    return {path for path, _ in paths if _TIME_ZONE.fullmatch(path)} - written


def breaches(spec: ContainerSpec) -> list[tuple[str, str]]:
    """Why a container cannot be sealed, as pairs of a key and a reason; empty if it can."""
    found = dict(_breaches(spec))
    if key := powers.way_to_machine(spec):
        found.setdefault(key, "it has root access to its machine")
    return list(found.items())


def _breaches(spec: ContainerSpec) -> Iterator[tuple[str, str]]:
    for network in spec.networks:
        if network != "none":
            yield "Network", f"it uses the network {network!r} of its machine"
    if spec.publish:
        yield "PublishPort", "it publishes a port"
    if "CAP_NET_ADMIN" in spec.add_capabilities:
        yield "AddCapability", "NET_ADMIN would let it change its own firewall"
    if spec.devices:
        yield "AddDevice", f"it uses the device {spec.devices[0][0]} of its machine"
    if spec.device_requests:
        yield "DeviceRequest", "it uses a GPU or another device of its machine"
    if spec.runtime not in KERNEL_RUNTIMES:
        yield "Runtime", f"the runtime {spec.runtime} may bypass the kernel's firewall"
    if spec.seccomp_profile:
        yield "SeccompProfile", "it replaces the default seccomp profile"
    for path, is_written in powers.machine_paths(spec):
        if not (_TIME_ZONE.fullmatch(path) or (spec.is_pod and path == "/usr")):
            yield "Volume", f"it mounts the path {path} of its machine"
        elif is_written:
            yield "Volume", f"it can write to the path {path} of its machine; mount that with :ro"
    for mount in spec.mounts:
        driver = mount.get("VolumeOptions", {}).get("DriverConfig")
        if driver and (driver["Name"], driver["Options"].get("type")) != ("local", "tmpfs"):
            yield "Volume", f"the volume at {mount['Target']} has a driver, so its data is outside the cluster"
    for key in _DECISIVE:
        if key in spec.late_keys:
            yield key, "this setting has a variable that only the machine knows"


def breaches_of_unit(spec: UnitSpec) -> list[tuple[str, str]]:
    """The same for the keys outside [Container]."""
    health = spec.health
    host = health.target.partition(":")[0] if health is not None and health.kind != "exec" else ""
    given = {
        "HealthCheck": (host, f"its machine would send the health check to {host}"),
        "ExecStartPre": (service.machine_commands(spec), "it runs commands on its machine"),
        "Route": ([route for route in spec.routes if not route.options.is_preview], "it has a route"),
    }
    return [(key, reason) for key, (value, reason) in given.items() if value]


def problems(spec: ContainerSpec, unit: UnitSpec) -> list[tuple[str, str]]:
    """Check ``Sealed=yes`` against the other keys; returns pairs of a key and its error message."""
    if not spec.is_sealed:
        return []
    found = [f"the container cannot be sealed: {reason} ({key}=)" for key, reason in breaches(spec)]
    found += [f"the container cannot be sealed: {reason}" for _, reason in breaches_of_unit(unit)]
    if not (spec.networks or spec.private_networks or spec.pod):
        found.append("a sealed container needs a .network file in Network=, or Network=none")
    return [("Sealed", text) for text in found]
