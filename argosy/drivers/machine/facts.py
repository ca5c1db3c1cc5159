"""Properties of this machine that stay the same while a host runs."""

from __future__ import annotations

import contextlib
import platform
import subprocess
from pathlib import Path

#: The kernel's name of an architecture -> systemd's.
_ARCHITECTURES = {
    "x86_64": "x86-64",
    "aarch64": "arm64",
    "armv7l": "arm",
    "i686": "x86",
    "riscv64": "riscv64",
    "ppc64le": "ppc64-le",
    "s390x": "s390x",
}
#: Exists while systemd is the init system (sd_booted(3)).
_BOOTED = Path("/run/systemd/system")
#: The interpreters that the kernel starts for foreign programs (Documentation/admin-guide/binfmt-misc.rst).
_INTERPRETERS = Path("/proc/sys/fs/binfmt_misc")
#: Files that limit the number of tasks; the last one exists in a container.
_TASK_LIMITS = ("/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max", "/sys/fs/cgroup/pids.max")
#: Seconds that systemctl may take to print its version.
_SYSTEMCTL_S_MAX = 5.0


def architecture() -> str:
    """The architecture as systemd names it: x86-64, arm64."""
    return _ARCHITECTURES.get(platform.machine(), platform.machine())


def lacks_emulator(interpreters: Path = _INTERPRETERS) -> bool:
    """Whether the kernel is known to have no interpreter for ELF programs; False if its list is not mounted here."""
    try:
        entries = {path.name: path.read_text() for path in interpreters.iterdir() if path.name != "register"}
    except OSError, ValueError:
        return False
    return "status" in entries and not any("magic 7f454c46" in entry for entry in entries.values())


def os_release() -> tuple[tuple[str, str], ...]:
    """The fields of os-release(5); without that file, its defaults."""
    try:
        return tuple(platform.freedesktop_os_release().items())
    except OSError:
        return (("ID", "linux"),)


def tasks_max() -> int:
    """How many processes and threads the machine can have; 0 if that is unknown."""
    limits = []
    for path in _TASK_LIMITS:
        with contextlib.suppress(OSError, ValueError):  # it is missing, or says "max"
            limits.append(int(Path(path).read_text()))
    return min(limits, default=0)


def systemd_version() -> str:
    """The version of systemd; empty if the machine has another init system."""
    if not _BOOTED.is_dir():
        return ""
    try:
        output = subprocess.run(
            ["systemctl", "--version"], capture_output=True, text=True, timeout=_SYSTEMCTL_S_MAX, check=True
        ).stdout
    except OSError, subprocess.SubprocessError:
        return ""
    return output.partition(" ")[2].partition(" ")[0]  # of "systemd 252 (252.38-1)"
