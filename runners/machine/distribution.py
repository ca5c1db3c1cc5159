"""The real :class:`fleet.updates.distribution.Distribution`: apt and unattended-upgrades.

Which packages are upgraded is up to the machine's configuration of unattended-upgrades.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from fleet.programs import PROGRAMS
from fleet.records import DistributionState
from fleet.updates.distribution import Distribution, is_disruptive

from .facts import os_release
from .programs import version_of

T = TypeVar("T")
#: Seconds to wait for other users of apt, and between two attempts.
LOCK_S, AGAIN_S = 600.0, 10.0
_PROGRAM = "unattended-upgrade"
_REBOOT_REQUIRED = Path("/run/reboot-required")
_SETTINGS_FILE = Path("/etc/apt/apt.conf.d/99argosy")
_SETTINGS = """// Argosy runs unattended-upgrades on one machine at a time, until 'argosy machine updates disable'.
APT::Periodic::Unattended-Upgrade "0";
Unattended-Upgrade::Automatic-Reboot "false";
Unattended-Upgrade::InstallOnShutdown "false";
"""
#: Installs the program without its timer, which would otherwise begin when Argosy's updates are disabled.
_SET_UP = """
echo unattended-upgrades unattended-upgrades/enable_auto_updates boolean false | debconf-set-selections
apt-get install -qy --no-install-recommends --no-remove unattended-upgrades
"""
_LOCKED = re.compile(r"Could not get lock|Lock could not be acquired|Lock file is already taken")
_PENDING = re.compile(r"^Packages that will be upgraded:(.*)$", re.MULTILINE)


def is_system_service() -> bool:
    """Whether this process is the machine's own host; one that a user has started must not reboot the machine."""
    groups = Path("/proc/self/cgroup").read_text()
    return os.geteuid() == 0 and os.getppid() == 1 and "/system.slice/argosy.service" in groups


class HostDistribution(Distribution):
    """Works in daemon threads, so that apt never delays the end of the host process."""

    def __init__(self, reboot: Callable[[], None], may_install: bool) -> None:
        self._reboot = reboot
        self._has_apt = may_install and shutil.which("apt-get") is not None
        self._busy = threading.Lock()
        self._pending: list[str] | None = None  # None until a search has succeeded

    def call(self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        def run() -> None:
            try:
                with self._busy:
                    result = work()
            except Exception as error:
                done(None, error)
            else:
                done(result, None)

        threading.Thread(target=run, name="distribution", daemon=True).start()

    def reboot(self) -> None:
        self._reboot()

    def state(self) -> DistributionState:
        release = dict(os_release())
        return DistributionState(
            name=f"{release['ID']} {release.get('VERSION_ID', '')}".strip(),
            kernel=os.uname().release,
            needs_reboot=_REBOOT_REQUIRED.exists(),
            is_managed=self._has_apt and _SETTINGS_FILE.exists(),
            has_timer=self._has_apt and _has_timer(),
            updates=len(self._pending) if self._pending is not None else None,
            is_disruptive=is_disruptive(self._pending or ()),
            programs={one.name: version for one in PROGRAMS if (version := version_of(one))},
        )

    def manage(self, is_managed: bool) -> None:
        if not self._has_apt:
            return
        if not is_managed:
            _SETTINGS_FILE.unlink(missing_ok=True)
            self._pending = None
        elif not _SETTINGS_FILE.exists() or _SETTINGS_FILE.read_text() != _SETTINGS:
            _SETTINGS_FILE.write_text(_SETTINGS)

    def search(self) -> None:
        self._pending = None
        _check("apt-get update", _run("apt-get", "update", "-q", "--error-on=any"))
        if shutil.which(_PROGRAM) is None:
            _check("the installation of unattended-upgrades", _run("sh", "-ec", _SET_UP))
        self._pending = _pending()

    def install(self) -> None:
        if is_disruptive(self._pending or ()):  # first: the next host process would not know
            _REBOOT_REQUIRED.touch()
        done = _run(_PROGRAM, "--verbose")
        if "All upgrades installed" not in done.stdout:  # it also fails if it has left out a package
            _check(_PROGRAM, done)
        self._pending = _pending()


def _has_timer() -> bool:
    """Whether the distribution installs updates at times of its own."""
    if shutil.which(_PROGRAM) is None:
        return False
    query = ["apt-config", "dump", "--format", "%v", "APT::Periodic::Unattended-Upgrade"]
    return subprocess.run(query, capture_output=True, text=True, check=False).stdout.strip() not in ("", "0")


def _pending() -> list[str]:
    done = _run(_PROGRAM, "--dry-run", "--verbose", "--no-minimal-upgrade-steps")
    if found := _PENDING.search(done.stdout):
        return found[1].split()
    _check(_PROGRAM, done)
    return []


def _check(what: str, done: subprocess.CompletedProcess[str]) -> None:
    if done.returncode:
        raise OSError(f"{what} has failed: {' '.join(done.stdout.strip().splitlines()[-3:])[-300:]}")


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    """Run a program as a service of its own: it outlives the host, and lacks its priority."""
    until = time.monotonic() + LOCK_S
    while True:
        with tempfile.NamedTemporaryFile("r", dir="/run", prefix="argosy-apt-", errors="replace") as log:
            service = ["systemd-run", "--wait", "--collect", "--quiet", f"--property=StandardOutput=append:{log.name}"]
            service += ["--property=KillMode=process", "--property=TimeoutStopSec=900"]  # let dpkg finish
            service += ["--setenv=LC_ALL=C.UTF-8", "--setenv=LANGUAGE=", "--setenv=DEBIAN_FRONTEND=noninteractive"]
            done = subprocess.run([*service, *command], capture_output=True, text=True, check=False)
            done.stdout = log.read() + done.stderr
        if not done.returncode or not _LOCKED.search(done.stdout) or time.monotonic() > until:
            return done
        time.sleep(AGAIN_S)
