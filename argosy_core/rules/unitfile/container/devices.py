"""What a container needs of its machine's hardware and engine, and whether a machine is known to lack it.  Pure."""

from __future__ import annotations

import re

import msgspec

from .section import ContainerSpec, DeviceRequest
lazy from ...records.machines import Devices

#: The driver of devices that a specification of the Container Device Interface describes.
CDI = "cdi"
#: A qualified name of such a device, like ``nvidia.com/gpu=0``.
CDI_NAME = re.compile(r"[A-Za-z0-9][\w.-]*/[\w.-]+=[\w.:-]+")
#: The devices that machines report.  Any other path may exist on any machine.
REPORTED = re.compile(
    r"/dev/(dri(/(card|renderD)\d+)?|net/tun|serial/by-id/[^/]+|accel|dvb|snd|fuse|kfd|kvm"
    r"|(video|ttyUSB|ttyACM|apex_|hailo)\d+|nvidia(\d+|ctl|-uvm|-uvm-tools|-modeset))"
)
#: The first major versions of the Docker Engine that mount a part of a volume, and that know CDI devices.
SUBPATH_SINCE = 26
CDI_SINCE = 25


def take_request(spec: ContainerSpec, value: str) -> None:
    """``DeviceRequest=``; raises ``ValueError``."""
    try:
        request = msgspec.json.decode(value, type=DeviceRequest)
    except msgspec.DecodeError as error:
        raise ValueError(f'expected a JSON object like {{"capabilities": ["gpu"], "count": 1}}: {error}') from None
    if request.count and request.device_ids:
        raise ValueError("count and device_ids exclude each other")
    if request.driver == CDI and not (request.device_ids and all(map(CDI_NAME.fullmatch, request.device_ids))):
        raise ValueError("the driver cdi needs device_ids like nvidia.com/gpu=all")
    if request.driver != CDI and not request.capabilities:
        raise ValueError("capabilities are missing, such as gpu")
    spec.device_requests.append(request)


def engine_requests(spec: ContainerSpec) -> list[dict[str, object]]:
    """``HostConfig.DeviceRequests``.  A request without count and ids is for all devices."""
    return [
        {
            "Driver": request.driver,
            "Count": request.count or (0 if request.device_ids else -1),
            "DeviceIDs": list(request.device_ids),
            "Capabilities": [list(request.capabilities)] if request.capabilities else [],
            "Options": request.options,
        }
        for request in spec.device_requests
    ]


def engine_problem(version: str, has_subpath: bool, has_cdi: bool = False) -> str:
    """Why an engine is too old; empty if it is not, or if its version is unknown."""
    major = version.partition(".")[0]
    if has_subpath and major.isdecimal() and int(major) < SUBPATH_SINCE:
        return f"subpath needs Docker Engine {SUBPATH_SINCE} or later, and the machine has {version}"
    if has_cdi and major.isdecimal() and int(major) < CDI_SINCE:
        return f"CDI devices need Docker Engine {CDI_SINCE} or later, and the machine has {version}"
    return ""


def lack(spec: ContainerSpec, engine_version: str, known: Devices | None) -> str:
    """Why a container could not start on a machine; empty in doubt."""
    if not (spec.devices or spec.device_requests or spec.mounts):
        return ""
    cdi_names = [name for request in spec.device_requests if request.driver == CDI for name in request.device_ids]
    has_subpath = any("Subpath" in mount.get("VolumeOptions", ()) for mount in spec.mounts)
    if (why := engine_problem(engine_version, has_subpath, bool(cdi_names))) or known is None:
        return why
    for path, _, _ in spec.devices if known.paths is not None else ():
        path = path.rstrip("/")
        if REPORTED.fullmatch(path) and path not in (*(known.paths or ()), *spec.optional_devices):
            return f"it has no device {path}"
    for name in cdi_names:
        if known.cdi is not None and name not in known.cdi:
            return f"its engine knows no CDI device {name}"
    wants_gpu = any(
        request.driver in ("", "nvidia", "amd") and "gpu" in request.capabilities for request in spec.device_requests
    )
    return "it has no GPU with a driver" if wants_gpu and known.has_gpu is False else ""
