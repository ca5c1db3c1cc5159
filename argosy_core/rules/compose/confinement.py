"""The limits and privileges of a container."""

from __future__ import annotations

import json
import re

import msgspec

from ..unitfile.container import devices
from ..unitfile.container.section import DeviceRequest
from .context import Context, Unit
from .model import Ulimit
lazy from ..volumes.machine_paths import is_within

#: The engine's defaults for cpu_period, in microseconds, and for cpu_shares; and systemd's for CPUWeight=.
_PERIOD = 100_000
_SHARES = 1024
_WEIGHT = 100
_LABELS = {"type": "SecurityLabelType", "level": "SecurityLabelLevel", "filetype": "SecurityLabelFileType"}
_CDI_NOTE = (
    f"CDI devices need Docker Engine {devices.CDI_SINCE} or later, and before 28.2 its feature 'cdi'; the service "
    "avoids machines that are known to lack the device"
)
_ADMINISTRATORS = "root in this container is root on its machine, so only administrators can deploy it"


def translate(context: Context, unit: Unit) -> None:
    """Add the keys about limits and privileges."""
    _limits(unit)
    _privileges(unit)
    _devices(context, unit)
    _gpus(context, unit)
    _namespaces(unit)
    for option in unit.service.security_opt:
        _security_option(context, unit, option)


def _limits(unit: Unit) -> None:
    service = unit.service
    text = unit.text
    limits = service.deploy.resources.limits
    reserved = service.deploy.resources.reservations
    memory = limits.memory or service.mem_limit
    text.add("mem_limit", "Memory", _size(memory))
    if service.memswap_limit >= memory > 0:
        text.add("memswap_limit", "Service.MemorySwapMax", _size(service.memswap_limit - memory) or "0")
    elif service.memswap_limit > 0 and memory:
        text.warn("memswap_limit", "has no effect: it limits memory plus swap, but is below the memory limit")
    elif service.memswap_limit and memory:
        text.note("memswap_limit", "swap cannot be unlimited: the container gets as much swap as memory")
    if cpus := limits.cpus or service.cpus or max(service.cpu_quota, 0) / (service.cpu_period or _PERIOD):
        text.add_verbatim("cpus", "Service.CPUQuota", f"{round(cpus * 100, 2):g}%")
    if service.cpu_shares:
        text.add("cpu_shares", "Service.CPUWeight", min(max(round(service.cpu_shares * _WEIGHT / _SHARES), 1), 10_000))
    text.add("cpuset", "CpuSet", service.cpuset)
    text.add("pids_limit", "PidsLimit", limits.pids or service.pids_limit or -1)  # Quadlet has a limit by default
    text.add("oom_score_adj", "Service.OOMScoreAdjust", service.oom_score_adj)
    unit.network_text.add("shm_size", "ShmSize", _size(service.shm_size))
    text.add("mem_reservation", "X-Argosy.Memory", _size(reserved.memory or service.mem_reservation))
    text.add("deploy.resources", "X-Argosy.Cpu", f"{reserved.cpus:g}" if reserved.cpus else "")
    if reserved.cpus or reserved.memory or service.mem_reservation:
        text.note(
            "",
            "reservations affect scheduling: the service runs only on a machine with enough unreserved CPU and memory",
        )
    for name, limit in service.ulimits.items():
        text.add(
            "ulimits", "Ulimit", f"{name}={limit.soft}:{limit.hard}" if isinstance(limit, Ulimit) else f"{name}={limit}"
        )
    for name, value in service.sysctls.items():
        text.add("sysctls", "Sysctl", f'{name}="{value}"' if " " in value else f"{name}={value}")


def _size(size: int) -> str:
    for letter, factor in (("G", 2**30), ("M", 2**20), ("K", 2**10), ("", 1)):
        if size > 0 and size % factor == 0:
            return f"{size // factor}{letter}"
    return ""


def _privileges(unit: Unit) -> None:
    service = unit.service
    text = unit.text
    if service.privileged:
        text.add_switch("privileged", "Privileged", True)
        text.warn("privileged", _ADMINISTRATORS)
    text.add("cap_add", "AddCapability", *service.cap_add)
    text.add("cap_drop", "DropCapability", *service.cap_drop)
    text.add("device_cgroup_rules", "DeviceRule", *service.device_cgroup_rules)
    text.add("userns_mode", "UserNS", service.userns_mode)
    if service.read_only:
        text.add_switch("read_only", "ReadOnly", True)
        text.add("read_only", "ReadOnlyTmpfs", "no")


def _devices(context: Context, unit: Unit) -> None:
    text = unit.text
    for device in unit.service.devices:
        parts = device.split(":") if isinstance(device, str) else [device.source, device.target, device.permissions]
        name = device if isinstance(device, str) else device.source
        if devices.CDI_NAME.fullmatch(name):
            if context.requires("0.6.0", unit, "devices"):
                text.add("devices", "AddDevice", name)
                text.note("devices", _CDI_NOTE)
        elif not name.startswith("/"):
            text.refuse("devices", f"{name} is neither a path nor a CDI device such as nvidia.com/gpu=all")
        else:
            text.add("devices", "AddDevice", ":".join(filter(None, parts)))
            if devices.REPORTED.fullmatch(parts[0].rstrip("/")) and context.source.is_since("0.6.0"):
                text.note("devices", f"the service avoids machines that are known to lack {parts[0]}")
            else:
                text.warn("devices", f"the machine must have {parts[0]}; choose it with deploy.placement.constraints")


def _gpus(context: Context, unit: Unit) -> None:
    service = unit.service
    text = unit.text
    reserved = "deploy.resources.reservations.devices"
    requests = [("gpus", request) for request in service.gpus]
    requests += [(reserved, request) for request in service.deploy.resources.reservations.devices]
    for origin, given in requests:
        if not context.requires("0.6.0", unit, origin):
            continue
        capabilities = dict.fromkeys([*given.capabilities, "gpu"] if origin == "gpus" else given.capabilities)
        count = int(given.count) if str(given.count).isdecimal() else 0
        request = DeviceRequest(given.driver, count, tuple(given.device_ids), tuple(capabilities), given.options)
        text.add(origin, "DeviceRequest", json.dumps(msgspec.to_builtins(request)))
        if given.driver == devices.CDI:
            text.note(origin, _CDI_NOTE)
        else:
            text.note(origin, "the service avoids machines that are known to lack a GPU; other services may share it")


def _namespaces(unit: Unit) -> None:
    service = unit.service
    text = unit.text
    for kind, mode in {"pid": service.pid, "ipc": service.ipc, "uts": service.uts, "cgroup": service.cgroup}.items():
        if mode == "host":
            text.add(kind, "HostNamespace", kind)
            text.warn(kind, _ADMINISTRATORS)
        elif mode not in ("", "private", "shareable"):
            text.refuse(
                kind,
                f"{mode} is not supported: a container can use only its own namespace, or the machine's with 'host'",
            )


def _security_option(context: Context, unit: Unit, option: str) -> None:
    text = unit.text
    origin = "security_opt"
    name, value = [*re.split("[=:]", option, maxsplit=1), ""][:2]
    part, _, label = value.partition(":")
    if name == "no-new-privileges":
        text.add(origin, "NoNewPrivileges", value or "yes")
    elif name == "apparmor":
        text.add(origin, "AppArmor", value)
    elif name == "seccomp" and value == "unconfined":
        text.add(origin, "SeccompProfile", value)
    elif name == "seccomp" and value.startswith("/") and not is_within(value, context.source.directory):
        text.add(origin, "SeccompProfile", value)
        text.warn(origin, f"the machine that runs the service must have {value}")
    elif name == "seccomp":
        text.refuse(
            origin, f"{option}: the profile is not uploaded; install it on the machines, and give its absolute path"
        )
    elif (name, value) == ("systempaths", "unconfined"):
        text.add(origin, "Unmask", "ALL")
    elif (name, value) == ("label", "disable"):
        text.add_switch(origin, "SecurityLabelDisable", True)
    elif name == "label" and part in _LABELS:
        text.add(origin, _LABELS[part], label)
    else:
        text.refuse(origin, f"{option} is not supported: units have no such setting; remove it")
