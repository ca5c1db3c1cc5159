"""Parsers of the values in unit files.  Each raises ``ValueError`` with a message that says what is accepted."""

from __future__ import annotations

import ipaddress
import math
import re
import signal

from .. import syntax
from ..spec import Output

#: systemd's limits by unit of measurement; each is a resource of setrlimit(2) (``resource.RLIMIT_...``).
_LIMITS = {
    "bytes": "FSIZE DATA STACK CORE RSS AS MEMLOCK MSGQUEUE",
    "number": "NOFILE NPROC LOCKS SIGPENDING RTPRIO",
    "seconds": "CPU",
    "microseconds": "RTTIME",
    "nice": "NICE",
}
LIMITS = {name: kind for kind, listed in _LIMITS.items() for name in listed.split()}
#: A client on macOS lacks these signals of Linux, and must accept files that name them.
SIGRTMIN = 34
SIGRTMAX = 64
_SIGNALS = {"SIGSTKFLT": 16, "SIGCLD": 17, "SIGPOLL": 29, "SIGPWR": 30, "SIGRTMIN": SIGRTMIN, "SIGRTMAX": SIGRTMAX}
_SIGNALS |= {name: int(number) for name, number in signal.Signals.__members__.items()}
#: The longest WithdrawDelay=, in seconds: a whole stop fits into the default deadline of a rollout.
WITHDRAW_DELAY_S_MAX = 120

#: Runs of named exit statuses, by their first number (systemd.exec(5), "Process exit codes").
_STATUS_NAMES = {
    0: "SUCCESS FAILURE INVALIDARGUMENT NOTIMPLEMENTED NOPERMISSION NOTINSTALLED NOTCONFIGURED NOTRUNNING",
    64: "USAGE DATAERR NOINPUT NOUSER NOHOST UNAVAILABLE SOFTWARE OSERR OSFILE CANTCREAT IOERR TEMPFAIL PROTOCOL "
    "NOPERM CONFIG",
    200: "CHDIR NICE FDS EXEC MEMORY LIMITS OOM_ADJUST SIGNAL_MASK STDIN STDOUT CHROOT IOPRIO TIMERSLACK SECUREBITS "
    "SETSCHEDULER CPUAFFINITY GROUP USER CAPABILITIES CGROUP SETSID CONFIRM STDERR",
    224: "PAM NETWORK NAMESPACE NO_NEW_PRIVILEGES SECCOMP SELINUX_CONTEXT PERSONALITY APPARMOR ADDRESS_FAMILIES "
    "RUNTIME_DIRECTORY",
    235: "CHOWN SMACK_PROCESS_LABEL KEYRING STATE_DIRECTORY CACHE_DIRECTORY LOGS_DIRECTORY CONFIGURATION_DIRECTORY "
    "NUMA_POLICY CREDENTIALS BPF KSM",
    255: "EXCEPTION",
}
_EXIT_STATUSES = {
    name: number for first, listed in _STATUS_NAMES.items() for number, name in enumerate(listed.split(), first)
}
#: The names that are systemd's own, not those of the C library.
SYSTEMD_STATUSES = [name for name, number in _EXIT_STATUSES.items() if 1 < number < 64 or number >= 200]
#: Streams of systemd that become the unit's log.
_LOGGED = ("journal", "journal+console", "kmsg", "kmsg+console", "syslog", "syslog+console", "tty", "socket", "fd")
#: The parts of a whole that each sign stands for.
_SHARES = {"%": 100, "‰": 1_000, "‱": 10_000}


def integer(value: str, low: int, high: int, base: int = 10) -> int:
    """A whole number within bounds."""
    try:
        number = int(value, base)
    except ValueError:
        raise ValueError(f"{value!r} is not a number") from None
    if not low <= number <= high:
        raise ValueError(f"{number} is not between {low} and {high}")
    return number


def signal_number(value: str) -> int:
    """A signal by its number or name, such as 9, KILL or SIGKILL."""
    if value.isdigit() and 1 <= int(value) <= 64:
        return int(value)
    name = value if value.startswith("SIG") else f"SIG{value}"
    if real_time := re.fullmatch(r"(SIGRTMIN(?=\+)|SIGRTMAX(?=-))(.[0-9]+)", name):
        return integer(str(_SIGNALS[real_time[1]] + int(real_time[2])), SIGRTMIN, SIGRTMAX)
    if name not in _SIGNALS:
        hint = syntax.nearest(name, tuple(_SIGNALS))
        raise ValueError(f"unknown signal {value!r}{hint}")
    return _SIGNALS[name]


def exit_status(word: str) -> int | str:
    """An exit status, by its number or name, or the name of a signal."""
    if word.isdigit() and int(word) <= 255:
        return int(word)
    if word in _EXIT_STATUSES:
        return _EXIT_STATUSES[word]
    for name in (word, f"SIG{word}"):
        if name in _SIGNALS:
            return name
    raise ValueError(f"{word!r} is not an exit status or a signal")


def output(value: str) -> Output:
    """Where a standard stream goes."""
    kind, colon, path = value.partition(":")
    if kind in ("file", "append", "truncate") and colon:
        if not path.startswith("/"):
            raise ValueError(f"{value!r}: an absolute path must follow the colon")
        return Output(kind, path)
    if value in ("null", "inherit"):
        return Output(value)
    if value in _LOGGED or (kind == "fd" and path):
        return Output("log")
    raise ValueError(f"{value!r} is not one of null, inherit, journal, file:, append: or truncate: with a path")


def optional_path(value: str) -> tuple[str, bool]:
    """An absolute path, and whether a leading ``-`` makes it optional."""
    path = value.removeprefix("-")
    if not path.startswith("/"):
        raise ValueError(f"{path!r}: expected an absolute path")
    return path, value.startswith("-")


# -- limits ------------------------------------------------------------------------------------


def size_or_infinity(value: str) -> float:
    """Bytes, or ``infinity``."""
    return math.inf if value == "infinity" else float(syntax.size(value))


def share(value: str) -> float | None:
    """A percentage as a fraction; None if the value is none."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([%‰‱])", value)
    return None if match is None else float(match[1]) / _SHARES[match[2]]


def cpu_quota(value: str) -> float:
    """A percentage of one processor, as a number of processors."""
    if not (found := share(value)):
        raise ValueError(f"{value!r} is not a positive CPU percentage, such as 20% or 150%")
    return found


def processors(value: str) -> float:
    """Processors: 0.5, or 500m (thousandths)."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)(m?)", value)
    if match is None:
        raise ValueError(f"{value!r} is not a number of processors: expected 2, 0.5 or 500m")
    return float(match.group(1)) / (1000 if match.group(2) else 1)


def tasks(value: str) -> float:
    """A number of processes and threads, or ``infinity``."""
    return math.inf if value == "infinity" else float(integer(value, 1, 2**63))


def resource_limits(name: str, value: str) -> tuple[int, int]:
    """The soft and the hard limit of a resource, as setrlimit(2) takes them."""
    soft, colon, hard = value.partition(":")
    low = _resource_limit(LIMITS[name], soft)
    high = _resource_limit(LIMITS[name], hard) if colon else low
    if high != -1 and (low == -1 or low > high):
        raise ValueError(f"{value!r}: the soft limit is above the hard one")
    return low, high


def _resource_limit(kind: str, value: str) -> int:
    if value == "infinity":
        return -1
    if kind == "bytes":
        return syntax.size(value)
    if kind == "seconds":
        return math.ceil(syntax.duration(value))
    if kind == "microseconds":
        return round(float(value)) if value.isdigit() else round(syntax.duration(value) * 1e6)
    if kind == "nice" and value[:1] in ("+", "-"):
        return 20 - integer(value, -20, 19)
    return integer(value, 0, 2**62)


# -- Argosy's own ------------------------------------------------------------------------------


def port(word: str) -> tuple[str, int]:
    """``NAME`` or ``NAME:NUMBER``; without a number the host chooses one, which is 0 here."""
    name, colon, number = word.partition(":")
    if not re.fullmatch(r"[A-Za-z][A-Za-z0-9_]*", name):
        raise ValueError(f"{word!r} is not NAME or NAME:NUMBER")
    if colon and not (number.isdigit() and 1 <= int(number) <= 65535):
        raise ValueError(f"{number!r} is not a port: 1 to 65535")
    return name, int(number) if colon else 0


def dns_label(text: str) -> str:
    """A label of a host name (RFC 1123), in lower case."""
    if not re.fullmatch(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", text):
        raise ValueError(
            f"{text[:80]!r} is not a DNS label: 1 to 63 lower-case letters, digits and hyphens, "
            "with no hyphen at either end"
        )
    return text


def withdraw_delay(text: str) -> float:
    """A time span of at most :data:`WITHDRAW_DELAY_S_MAX` seconds."""
    seconds = syntax.duration(text)
    if seconds > WITHDRAW_DELAY_S_MAX:
        raise ValueError(f"{text!r} is too long: every stop waits for it; at most {WITHDRAW_DELAY_S_MAX // 60}min")
    return seconds


def _check_host(host: str, url: str) -> None:
    """Reject a URL whose host is meant to be an IPv6 address, but is invalid."""
    if host.startswith("[") and host.endswith("]"):
        try:
            ipaddress.IPv6Address(host[1:-1])
        except ValueError:
            raise ValueError(f"{url!r}: {host} is not an IPv6 address") from None
    elif ":" in host:
        raise ValueError(f"{url!r}: an IPv6 address must be in brackets, as in tcp://[::1]:PORT")


def health_check(value: str) -> tuple[str, str]:
    """The kind of a health check (``http``, ``tcp`` or ``exec``) and its target."""
    kind, found, target = value.partition("://")
    if found and kind in ("http", "tcp"):
        parts = re.fullmatch(r"(\S*):(PORT(_[A-Za-z0-9_]+)?|\d+)", target.split("/", 1)[0])
        if parts is None:
            raise ValueError(f"{value!r}: a port is missing: http://:PORT/path or tcp://:PORT")
        _check_host(parts[1], value)
        return kind, target
    if not value.startswith("exec:"):
        raise ValueError(f"{value!r} is not http://:PORT/path, tcp://:PORT or exec:COMMAND")
    return "exec", value.removeprefix("exec:").strip()
