"""Parsers that convert the values of [Container] to the engine's arguments; all raise ``ValueError``."""

from __future__ import annotations

import ipaddress
import math
import re
import signal
from collections.abc import Callable
from decimal import Decimal

import msgspec

from .. import syntax
from ..directives.values import SIGRTMAX, SIGRTMIN, signal_number
from .section import Publish

#: The smallest memory limit that the engine accepts, in bytes.
MEMORY_BYTES_MIN = 6 * 1024 * 1024
#: The maximum number of ports in PublishPort=, and in ExposeHostPort=.
PORT_RANGE_MAX = 4096
#: The highest limit on processes that the kernel accepts.
PIDS_MAX = 4_194_304
_PART = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_DOMAIN = r"(?:[A-Za-z0-9.-]+(?::\d+)?|\[[0-9a-fA-F:]+\](?::\d+)?)"
_IMAGE = re.compile(
    rf"(?:{_DOMAIN}/)?{_PART}(?:/{_PART})*(?::[\w][\w.-]{{0,127}})?(?:@[a-z0-9]+:[0-9a-fA-F]{{32,}})?", re.ASCII
)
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
        raise ValueError(f"{value!r}: expected an absolute path")
    return value


def matching(pattern: str, accepted: str) -> Callable[[str], str]:
    """A parser for strings that match a pattern; ``accepted`` describes it in errors."""

    def check(value: str) -> str:
        if not re.fullmatch(pattern, value):
            raise ValueError(f"{value!r} is not {accepted}")
        return value

    return check


def words(value: str) -> list[str] | None:
    """The words of a list of strings in JSON; None for any other text."""
    try:
        found = msgspec.json.decode(value, type=list[str])
    except msgspec.DecodeError:
        return None
    return found


def boolean(value: str) -> bool:
    """A boolean; Quadlet takes everything that is not one of its words for yes as no."""
    if value.lower() in ("y", "t"):
        raise ValueError(f"Quadlet reads {value!r} as no; write yes or no")
    return bool(value) and syntax.boolean(value)


def size(value: str) -> int:
    """Bytes of a size such as ``512m``, ``1.5g`` or ``2GiB`` (base 1024)."""
    match = re.fullmatch(r"(\d{1,20}(?:\.\d{1,20})?)\s*(?:([kmgtp])i?)?b?", value.lower())
    if match is None:
        raise ValueError(f"{value!r} is not a size: a number with K, M, G or T")
    return int(Decimal(match[1]) * 1024 ** " kmgtp".index(match[2] or " "))


def image(value: str) -> str:
    """The name of an image: the reference grammar of distribution, without its length rules."""
    name = value.removeprefix("docker://")
    if not _IMAGE.fullmatch(name):
        raise ValueError(f"{value!r} is not an image like docker.io/library/nginx:1.27")
    return name


def health_test(value: str) -> list[str]:
    """The engine's form of a health command, as Podman derives it."""
    listed = words(value)
    first, *rest = (value.split(" ", 1) if listed is None else listed) or ["NONE"]
    kind = first.upper()
    if kind == "NONE":
        return [kind]
    if kind not in ("CMD", "CMD-SHELL"):
        return ["CMD", first, *rest] if listed and rest else ["CMD-SHELL", first if listed else value]
    if not rest:
        raise ValueError(f"a command is missing after {first}")
    return [kind, *(rest[0].split() if kind == "CMD" and listed is None else rest)]


def any_signal(value: str) -> int:
    """A signal by its number or its name in any case, including those like SIGRTMIN+3."""
    match = re.fullmatch(r"(?:SIG)?RT(?:MIN\+(\d\d?)|MAX-(\d\d?))", value.upper())
    if match is None:
        return signal_number(value.upper())
    found = SIGRTMIN + int(match[1]) if match[1] else SIGRTMAX - int(match[2])
    return number(str(found), SIGRTMIN, SIGRTMAX)


def stop_signal(value: str) -> str:
    """A signal for the engine: its name, or its number if it has none."""
    found = any_signal(value)
    return parse_signal(str(found)).name if found in tuple(signal.Signals) else str(found)


def parse_signal(value: str) -> signal.Signals:
    """A signal as in [Service], but only one that has a name: the engine is given the name."""
    number = signal_number(value)
    if number not in tuple(signal.Signals):
        raise ValueError(f"unknown signal {value!r}")
    return signal.Signals(number)


def environment_file(value: str) -> list[tuple[str, bool]]:
    """(path, whether the file may be missing)."""
    return [(absolute(value.removeprefix("-")), value.startswith("-"))]


def device(value: str) -> list[tuple[str, str, str]]:
    """(device, path in the container, permissions)."""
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
    name = value.partition(":")[0]
    if name.endswith(".network"):
        raise ValueError(f"{name!r}: the name of a .network file must be written out, without variables")
    if name.endswith(".container") or value.startswith("container:"):
        raise ValueError(f"{value!r}: a container cannot join the network of another; put both into a .pod")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", value):
        raise ValueError(f"{value!r} is not host, bridge, none or the name of a network of the engine, without options")
    return [value]


_PUBLISH = "[ADDRESS:][PORT_ON_MACHINE:]PORT[/udp], where the port on the machine may be the name of a Port="


def _span(text: str) -> range:
    first, dash, last = text.partition("-")
    if not first.isdigit() or (dash and not last.isdigit()):
        raise ValueError(f"{text!r} is not a port: 1 to 65535")
    low = int(first)
    high = int(last or first)
    if not 1 <= low <= high <= 65535:
        raise ValueError(f"{text!r} is not a port or a range of ports: 1 to 65535")
    if high - low >= PORT_RANGE_MAX:
        raise ValueError(f"{text!r}: a range names at most {PORT_RANGE_MAX} ports; use Network=host for more")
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
    """Lines for /etc/hosts; ``;`` separates several names."""
    names, colon, address = value.partition(":")
    try:
        if address != "host-gateway":
            ipaddress.ip_address(address.strip("[]"))
    except ValueError:
        colon = ""
    if not colon or not re.fullmatch(r"[A-Za-z0-9_.-]+(;[A-Za-z0-9_.-]+)*", names):
        raise ValueError(f"{value!r} is not NAME:ADDRESS or NAME:host-gateway")
    return [f"{name}:{address.strip('[]')}" for name in names.split(";")]


def address(value: str) -> str:
    """The IP address of a name server."""
    if value == "none":
        raise ValueError("none is not supported: the Docker Engine always writes /etc/resolv.conf")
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
    low = int(soft)
    high = int(hard or soft)
    if high != -1 and (low == -1 or low > high):
        raise ValueError(f"{value!r}: the soft limit is above the hard one")
    return name, (low, high)


def memory(value: str) -> int:
    """A memory limit in bytes; 0 for none."""
    number = size(value)
    if 0 < number < MEMORY_BYTES_MIN:
        raise ValueError(f"{value!r} is too small: the engine takes 6M or more")
    return number


def pids(value: str) -> int:
    """A limit on processes; -1 for none."""
    return min(number(value, -1, 2**63 - 1), PIDS_MAX) or -1
