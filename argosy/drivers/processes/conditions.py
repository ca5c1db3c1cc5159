"""Evaluates the Conditions and Asserts of unit files on this machine (systemd.unit(5))."""

from __future__ import annotations

import fnmatch
import glob
import grp
import os
import platform
import pwd
import subprocess
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from argosy_core.rules.unitfile import syntax
from argosy_core.rules.unitfile.directives.conditions import CAPABILITIES, DELEGATED
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from argosy_core.rules.unitfile.spec import Condition
from kernel.util.one_line import last_line

from ..machine.facts import architecture
from . import versions

_ANALYZE = "systemd-analyze"
#: Seconds that it may take.
_ANALYZE_S_MAX = 10.0
#: Its environment: ConditionCredential= means the credentials of the system.
_ANALYZE_VARIABLES = {
    "PATH": SEARCH_PATH,
    "CREDENTIALS_DIRECTORY": "/run/credentials/@system",
    "ENCRYPTED_CREDENTIALS_DIRECTORY": "/run/credentials/@encrypted",
}
_POWER_SUPPLIES = Path("/sys/class/power_supply")
_OPERATORS: dict[str, Callable[[int], bool]] = {
    "<=": lambda order: order <= 0,
    ">=": lambda order: order >= 0,
    "!=": lambda order: order != 0,
    "<": lambda order: order < 0,
    ">": lambda order: order > 0,
    "=": lambda order: order == 0,
}


def first_unmet(conditions: list[Condition], host: tuple[str, ...]) -> Condition | None:
    """The first one that prevents the start; conditions are tested before asserts.

    All regular ones must hold, and at least one of the triggering ones.
    """
    for is_assert in (False, True):
        wanted = [c for c in conditions if c.is_assert is is_assert]
        for condition in wanted:
            if not condition.triggering and (unmet := _unmet(condition, host)):
                return unmet
        triggering = [_unmet(c, host) for c in wanted if c.triggering]
        if triggering and all(triggering):
            return triggering[0]
    return None


def holds(condition: Condition, host: tuple[str, ...]) -> bool:
    """Whether a condition holds now."""
    return _unmet(condition, host) is None


def _unmet(condition: Condition, host: tuple[str, ...]) -> Condition | None:
    """The condition, unless it holds.  One that systemd-analyze cannot evaluate never holds, even if negated."""
    if condition.kind in DELEGATED:
        try:
            found = _ask_systemd(condition.kind, condition.argument)
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            return replace(condition, obstacle=f"it needs {_ANALYZE} ({error})")
    else:
        test = _legacy_kernel if condition.is_legacy else _TESTS[condition.kind]
        try:
            found = test(condition.argument, host)
        except OSError, ValueError, KeyError:  # no such file, user or group
            found = False
    return condition if found is condition.negated else None


def _ask_systemd(kind: str, argument: str) -> bool:
    escaped = argument.replace("%", "%%")
    command = [_ANALYZE, "condition", f"Condition{kind}={escaped}"]
    done = subprocess.run(command, env=_ANALYZE_VARIABLES, capture_output=True, timeout=_ANALYZE_S_MAX, check=False)
    if done.returncode and b"Conditions failed" not in done.stderr + done.stdout:
        raise ValueError(last_line(done.stderr.decode(errors="replace"))[:200])
    return not done.returncode


def _compare(found: int, wanted: str, parse: Callable[[str], int]) -> bool:
    for operator, decide in _OPERATORS.items():
        if wanted.startswith(operator):
            return decide(found - parse(wanted[len(operator) :].strip()))
    return found >= parse(wanted)


def _kernel(wanted: str) -> bool:
    return versions.matches(platform.release(), wanted)


def _legacy_kernel(wanted: str, host: tuple[str, ...]) -> bool:
    return versions.matches_legacy(platform.release(), wanted)


def _has_capability(name: str) -> bool:
    """Whether a capability is in the bounding set, which the units inherit."""
    bounding = Path("/proc/self/status").read_text().partition("CapBnd:")[2].split()[0]
    return bool(int(bounding, 16) >> CAPABILITIES.index(name.upper()) & 1)


def _on_mains() -> bool:
    """Whether the machine has mains power: it has a connected supply, or no battery that it could run on."""

    def read(supply: Path, name: str) -> str:
        return (supply / name).read_text().strip() if (supply / name).exists() else ""

    supplies = [supply for supply in _POWER_SUPPLIES.glob("*") if read(supply, "scope") != "Device"]
    batteries = [supply for supply in supplies if read(supply, "type") == "Battery"]
    is_connected = any(read(supply, "online") in ("1", "2") for supply in supplies if supply not in batteries)
    return is_connected or not any(read(battery, "status") == "Discharging" for battery in batteries)


def _memory_bytes() -> int:
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def _is_user(name: str) -> bool:
    mine = os.getuid()
    if name == "@system":
        return mine < 1000
    return mine == (int(name) if name.isdigit() else pwd.getpwnam(name).pw_uid)


def _is_group(name: str) -> bool:
    wanted = int(name) if name.isdigit() else grp.getgrnam(name).gr_gid
    return wanted in {os.getgid(), *os.getgroups()}


def _environment(wanted: str) -> bool:
    name, equals, value = wanted.partition("=")
    return os.environ.get(name) == value if equals else name in os.environ


def _is_writable(path: str) -> bool:
    return os.path.exists(path) and not os.statvfs(path).f_flag & os.ST_RDONLY


_TESTS: dict[str, Callable[[str, tuple[str, ...]], bool]] = {
    "PathExists": lambda path, _: os.path.lexists(path),
    "PathExistsGlob": lambda pattern, _: bool(glob.glob(pattern)),
    "PathIsDirectory": lambda path, _: Path(path).is_dir(),
    "PathIsSymbolicLink": lambda path, _: Path(path).is_symlink(),
    "PathIsMountPoint": lambda path, _: os.path.ismount(path),
    "PathIsReadWrite": lambda path, _: _is_writable(path),
    "DirectoryNotEmpty": lambda path, _: any(Path(path).iterdir()),
    "FileNotEmpty": lambda path, _: Path(path).is_file() and Path(path).stat().st_size > 0,
    "FileIsExecutable": lambda path, _: Path(path).is_file() and os.access(path, os.X_OK),
    "Host": lambda name, host: any(fnmatch.fnmatchcase(one, name) for one in host),
    "Architecture": lambda name, _: name in (architecture(), "native"),
    "KernelVersion": lambda wanted, _: _kernel(wanted),
    "Memory": lambda wanted, _: _compare(_memory_bytes(), wanted, syntax.size),
    "CPUs": lambda wanted, _: _compare(len(os.sched_getaffinity(0)), wanted, int),
    "Environment": lambda wanted, _: _environment(wanted),
    "User": lambda name, _: _is_user(name),
    "Group": lambda name, _: _is_group(name),
    "Capability": lambda name, _: _has_capability(name),
    "ACPower": lambda wanted, _: _on_mains() is syntax.boolean(wanted),
    "FirstBoot": lambda wanted, _: os.path.exists("/run/systemd/first-boot") is syntax.boolean(wanted),
}
