"""Parsers that convert the values of [Container] to the engine's arguments; all raise ``ValueError``."""

from __future__ import annotations

import ipaddress
import math
import re
import signal
from collections.abc import Callable
from typing import Any

from ..unitfile import syntax
from ..unitfile.values import signal_number
from .section import Publish

#: The smallest memory limit that the engine accepts, in bytes.
MEMORY_BYTES_MIN = 6 * 1024 * 1024
#: The maximum number of ports in a range of PublishPort=.
PORT_RANGE_MAX = 1000
PROPAGATION = ("shared", "slave", "private", "rshared", "rslave", "rprivate")
VOLUME_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]+")
_CAPABILITIES = """
    ALL AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE
    DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD
    NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID SYS_ADMIN SYS_BOOT
    SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG SYSLOG
    WAKE_ALARM
""".split()
_ULIMITS = """
    core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack
""".split()


def number(value: str, low: int, high: int) -> int:
    """An integer within bounds."""
    try:
        number = int(value)
    except ValueError:
        raise ValueError(f"{value!r} is not a number") from None
    if not low <= number <= high:
        raise ValueError(f"{number} is not between {low} and {high}")
    return number


def between(low: int, high: int) -> Callable[[str], int]:
    """A parser for :func:`number`."""
    return lambda value: number(value, low, high)


def finite(value: str) -> float:
    """A finite time span, in seconds."""
    seconds = syntax.duration(value)
    if not math.isfinite(seconds):
        raise ValueError(f"{value!r}: expected a finite time span, such as 30s")
    return seconds


def absolute(value: str) -> str:
    """An absolute path."""
    if not value.startswith("/"):
        raise ValueError(f"{value!r}: an absolute path")
    return value


def matching(pattern: str, accepted: str) -> Callable[[str], str]:
    """A parser for strings that match a pattern; ``accepted`` describes it in errors."""

    def check(value: str) -> str:
        if not re.fullmatch(pattern, value):
            raise ValueError(f"{value!r} is not {accepted}")
        return value

    return check


def words(value: str) -> list[str]:
    """A command line, or a list of strings as in JSON."""
    if value.startswith("["):
        words = re.findall(r'"((?:[^"\\]|\\.)*)"', value)
        if not re.fullmatch(r'\[\s*("(?:[^"\\]|\\.)*"\s*(,\s*"(?:[^"\\]|\\.)*"\s*)*)?\]', value):
            raise ValueError(f'{value!r} is not a list of strings like ["/bin/sh", "-c"]')
        return [re.sub(r"\\(.)", r"\1", word) for word in words]
    return syntax.split_words(value)


def parse_signal(value: str) -> signal.Signals:
    """A signal as in [Service], but only one that has a name: the engine is given the name."""
    number = signal_number(value)
    if number not in tuple(signal.Signals):
        raise ValueError(f"unknown signal {value!r}")
    return signal.Signals(number)


def environment_file(value: str) -> list[tuple[str, bool]]:
    """(path, whether the file may be missing)."""
    return [(absolute(value.removeprefix("-")), value.startswith("-"))]


_MOUNT_NAMES = {
    "src": "source",
    "dst": "target",
    "destination": "target",
    "ro": "readonly",
    "tmpfs-size": "size",
    "tmpfs-mode": "mode",
    "bind-propagation": "propagation",
}
_MOUNT_OPTIONS = {
    "bind": {"source", "target", "readonly", "propagation"},
    "volume": {"source", "target", "readonly"},
    "tmpfs": {"target", "readonly", "size", "mode"},
}


def bind(source: str, target: str, options: list[str]) -> dict[str, Any]:
    """A bind mount of a path of the machine."""
    out: dict[str, Any] = {"Type": "bind", "Source": source, "Target": target, "ReadOnly": "ro" in options}
    propagation = [o for o in options if o in PROPAGATION]
    if propagation:
        out["BindOptions"] = {"Propagation": propagation[-1]}
    return out


def mount(value: str) -> list[dict[str, Any]]:
    """A mount, in the syntax of Podman's ``--mount``."""
    options: dict[str, str] = {}
    for word in value.split(","):
        key, equals, text = word.strip().partition("=")
        options[_MOUNT_NAMES.get(key, key)] = text if equals else "yes"
    kind = options.pop("type", "volume")
    if kind not in _MOUNT_OPTIONS:
        raise ValueError(f"type {kind!r} is not one of {', '.join(_MOUNT_OPTIONS)}")
    for key in options:
        if key not in _MOUNT_OPTIONS[kind]:
            accepted = ", ".join(sorted(_MOUNT_OPTIONS[kind]))
            raise ValueError(f"option {key!r} is not one of {accepted}, which type={kind} takes")
    if "target" not in options:
        raise ValueError("a target= is missing: type=bind,source=/on/machine,target=/in/container")
    out: dict[str, Any] = {
        "Type": kind,
        "Target": absolute(options["target"]),
        "ReadOnly": syntax.boolean(options.get("readonly", "no")),
    }
    if kind == "bind":
        out["Source"] = absolute(options.get("source", ""))
        propagation = options.get("propagation", "")
        if propagation and propagation not in PROPAGATION:
            raise ValueError(f"propagation {propagation!r} is not one of {', '.join(PROPAGATION)}")
        if propagation:
            out["BindOptions"] = {"Propagation": propagation}
    elif kind == "volume":
        if "source" in options:
            out["Source"] = matching(VOLUME_NAME.pattern, "the name of a volume")(options["source"])
    else:
        out["TmpfsOptions"] = _tmpfs_options(options)
    return [out]


def _tmpfs_options(options: dict[str, str]) -> dict[str, int]:
    out = {}
    if "size" in options:
        out["SizeBytes"] = syntax.size(options["size"])
    if "mode" in options:
        if not re.fullmatch(r"0?[0-7]{3,4}", options["mode"]):
            raise ValueError(f"mode {options['mode']!r} is not octal like 1777")
        out["Mode"] = int(options["mode"], 8)
    return out


def device(value: str) -> list[tuple[str, str, str]]:
    """(device, path in the container, permissions)."""
    if value.startswith("-"):
        raise ValueError("optional devices are not supported; use the path of an existing device")
    source, *rest = value.split(":")
    rights = "rwm"
    if rest and re.fullmatch(r"[rwm]+", rest[-1]):
        rights = rest.pop()
    if len(rest) > 1:
        raise ValueError(f"{value!r} is not DEVICE[:IN_CONTAINER][:rwm]")
    target = rest[0] if rest else source
    return [(absolute(source), absolute(target), rights)]


def network(value: str) -> list[str]:
    """The name of a network."""
    if value.endswith((".network", ".container")):
        raise ValueError(f"{value!r}: units of that kind are not supported; use the name of a network")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", value):
        raise ValueError(f"{value!r} is not host, bridge, none or the name of a network of the engine")
    if value in ("pasta", "slirp4netns", "private"):
        raise ValueError(f"{value!r} is Podman's; host, bridge, none or the name of a network are accepted")
    return [value]


_PUBLISH = "[ADDRESS:][PORT_ON_MACHINE:]PORT[/udp], where the port on the machine may be the name of a Port="


def _span(text: str) -> range:
    first, dash, last = text.partition("-")
    if not first.isdigit() or (dash and not last.isdigit()):
        raise ValueError(f"{text!r} is not a port: 1 to 65535")
    low, high = int(first), int(last or first)
    if not 1 <= low <= high <= 65535:
        raise ValueError(f"{text!r} is not a port or a range of ports: 1 to 65535")
    if high - low >= PORT_RANGE_MAX:
        raise ValueError(f"{text!r}: a range names at most {PORT_RANGE_MAX} ports")
    return range(low, high + 1)


def publish(value: str) -> list[Publish]:
    """Ports of PublishPort=."""
    match = re.fullmatch(r"(?:(\[[^\]]*\]|[^:]*):)??(?:([^:]*):)?([^:/]+)(?:/([a-z]+))?", value)
    if match is None:
        raise ValueError(f"{value!r} is not {_PUBLISH}")
    address, host, inside, protocol = (part or "" for part in match.groups())
    protocol = protocol or "tcp"
    if protocol not in ("tcp", "udp", "sctp"):
        raise ValueError(f"{protocol!r} is not one of tcp, udp, sctp")
    address = address.strip("[]")
    if address:
        try:
            ipaddress.ip_address(address)
        except ValueError:
            raise ValueError(f"{value!r} is not {_PUBLISH}") from None
    ports = _span(inside)
    if re.fullmatch(r"[A-Za-z][A-Za-z0-9_]*", host):
        if len(ports) > 1:
            raise ValueError(f"{host!r} is one port, and {inside} are {len(ports)}")
        return [Publish(ports[0], protocol, host, address)]
    outside = _span(host) if host else None
    if outside is not None and len(outside) != len(ports):
        raise ValueError(f"{host} and {inside} are not ranges of one length")
    return [
        Publish(port, protocol, str(outside[at]) if outside is not None else "", address)
        for at, port in enumerate(ports)
    ]


def expose(value: str) -> list[str]:
    """Ports of ExposeHostPort=."""
    text, _, protocol = value.partition("/")
    protocol = protocol or "tcp"
    if protocol not in ("tcp", "udp", "sctp"):
        raise ValueError(f"{protocol!r} is not one of tcp, udp, sctp")
    return [f"{port}/{protocol}" for port in _span(text)]


def add_host(value: str) -> list[str]:
    """A line for /etc/hosts."""
    name, colon, address = value.partition(":")
    try:
        if address != "host-gateway":
            ipaddress.ip_address(address.strip("[]"))
    except ValueError:
        colon = ""
    if not colon or not re.fullmatch(r"[A-Za-z0-9_.-]+", name):
        raise ValueError(f"{value!r} is not NAME:ADDRESS or NAME:host-gateway")
    return [f"{name}:{address.strip('[]')}"]


def address(value: str) -> str:
    """An IP address."""
    try:
        return str(ipaddress.ip_address(value))
    except ValueError:
        raise ValueError(f"{value!r} is not an address like 192.0.2.1") from None


def capability(word: str) -> str:
    """A capability, as the engine names it."""
    name = word.upper().removeprefix("CAP_")
    if name not in _CAPABILITIES:
        hint = syntax.nearest(name, _CAPABILITIES)
        raise ValueError(f"unknown capability {word!r}{hint}")
    return name if name == "ALL" else f"CAP_{name}"


def ulimit(value: str) -> tuple[str, tuple[int, int]]:
    """A name, and its soft and hard limit."""
    name, equals, text = value.partition("=")
    if name not in _ULIMITS:
        hint = syntax.nearest(name, _ULIMITS)
        raise ValueError(f"unknown limit {name!r}{hint}; NAME=SOFT[:HARD] is accepted")
    soft, _, hard = text.partition(":")
    if not equals or not all(re.fullmatch(r"-1|\d+", part) for part in (soft, hard or soft)):
        raise ValueError(f"{value!r} is not {name}=SOFT[:HARD], with -1 for no limit")
    low, high = int(soft), int(hard or soft)
    if high != -1 and (low == -1 or low > high):
        raise ValueError(f"{value!r}: the soft limit is above the hard one")
    return name, (low, high)


def memory(value: str) -> int:
    """A memory limit in bytes."""
    number = syntax.size(value)
    if number < MEMORY_BYTES_MIN:
        raise ValueError(f"{value!r} is too small: the engine takes 6M or more")
    return number


def pids(value: str) -> int:
    """A limit on processes; -1 for none."""
    return number(value, -1, 4_194_304) or -1
