"""Runs the programs that configure the kernel's network.  These functions block."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from contextlib import suppress

from argosy_core.rules.network.port import NetworkError, ProgramFailed

#: Seconds that a program may take.
PROGRAM_S_MAX = 30.0
#: The Debian package of each program whose name differs from it.
_PACKAGES = {"nft": "nftables", "ip": "iproute2", "bridge": "iproute2", "wg": "wireguard-tools", "modprobe": "kmod"}
#: It is written whenever a library is installed.
_LIBRARIES = "/etc/ld.so.cache"


def find_program(name: str) -> str:
    """The path of a program, also where PATH lacks the administrator's directories; empty if it is not installed."""
    return shutil.which(name, path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin") or ""


def missing_programs(*names: str) -> str:
    """Which of these programs are missing, with the command that installs them; empty if none is."""
    missing = [name for name in names if not find_program(name)]
    if not missing:
        return ""
    packages = " ".join(dict.fromkeys(_PACKAGES.get(name, name) for name in missing))
    return f"{', '.join(missing)} {'is' if len(missing) == 1 else 'are'} not installed; run: apt-get install {packages}"


def installation_of(*names: str) -> list[tuple[int, int]]:
    """Return a value that changes when one of these programs, or any library, is installed or replaced."""
    found = []
    for path in (*map(find_program, names), _LIBRARIES):
        with suppress(OSError):
            status = os.stat(path)
            found.append((status.st_ino, status.st_ctime_ns))
    return found


def run_program(argv: Sequence[str], stdin: str = "", seconds: float = 0.0) -> str:
    """Run a program and return its output; raises :class:`NetworkError` with the beginning of its complaint."""
    name = argv[0]
    seconds = seconds or PROGRAM_S_MAX
    path = find_program(name)
    if not path:
        raise ProgramFailed(missing_programs(name))
    try:
        done = subprocess.run(
            [path, *argv[1:]],
            input=stdin,
            capture_output=True,
            text=True,
            errors="replace",
            env={"LC_ALL": "C", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
            timeout=seconds,
            check=False,
            start_new_session=True,  # wireguard-go must not get the signals of the host's terminal
        )
    except subprocess.TimeoutExpired:
        raise NetworkError(f"{name} did not finish within {seconds:g} s") from None
    except OSError as error:
        raise ProgramFailed(f"{name} could not be started: {error.strerror}") from None
    if done.returncode != 0:
        complaint = " ".join(done.stderr.strip().splitlines()[:2]) or f"exit status {done.returncode}"
        raise ProgramFailed(f"{name} failed: {' '.join(complaint.split())}")
    return done.stdout
