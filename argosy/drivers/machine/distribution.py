"""The real :class:`argosy_core.rules.updates.distribution.Distribution`: apt and unattended-upgrades.

Which packages are upgraded is up to the machine's configuration of unattended-upgrades.
"""

from __future__ import annotations

import json
import math
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path

from argosy_core.rules.programs import PROGRAMS
from argosy_core.rules.records import DistributionState
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.updates import backlog, versions
from argosy_core.rules.updates.distribution import Distribution, Selection, is_disruptive

from . import needrestart
from .facts import os_release
from .kept_updates import KEEP, KeptUpdates
from .programs import version_of

#: Seconds to wait for other users of apt, and between two attempts.
LOCK_S = 600.0
AGAIN_S = 10.0
#: Seconds after which a program is stopped that only searches or downloads. The next search continues a download.
_SEARCH_S = 3600
#: Seconds after which outdated programs are looked for again, since somebody may have restarted them.
_RESCAN_S = 900.0
#: The most skipped packages that a machine reports.
_SKIPPED_MAX = 20
_DPKG_STATUS = Path("/var/lib/dpkg/status")
_PACKAGES_DATE = Path("/usr/lib/argosy/packages-date")
_LISTS = "Dir::State::Lists"
_PROGRAM = "unattended-upgrade"
_REBOOT_REQUIRED = Path("/run/reboot-required")
_SETTINGS_FILE = Path("/etc/apt/apt.conf.d/99argosy")
_SETTINGS = """// Argosy runs unattended-upgrades on one machine at a time, until 'argosy machine updates disable'.
APT::Periodic::Unattended-Upgrade "0";
APT::Periodic::Update-Package-Lists "0";
Unattended-Upgrade::Automatic-Reboot "false";
Unattended-Upgrade::InstallOnShutdown "false";
#clear Unattended-Upgrade::Update-Days;
"""
#: Installs the program without its timer, which would otherwise begin when Argosy's updates are disabled.
_SET_UP = """
echo unattended-upgrades unattended-upgrades/enable_auto_updates boolean false | debconf-set-selections
apt-get install -qy --no-install-recommends --no-remove unattended-upgrades
"""
#: Prints each update from the allowed origins, with its version, whether it is on hold, the installed version, and
#: whether a source still has that.  A dry run names none of them.  This runs in the distribution's Python.
_LIST_UPDATES = """
import apt_pkg, json, runpy, shutil
cache = runpy.run_path(shutil.which("unattended-upgrade"))["UnattendedUpgradesCache"](rootdir="/")
for package in cache:
    if newer := cache.find_better_version(package):
        is_held = package._pkg.selected_state == apt_pkg.SELSTATE_HOLD
        old = package.installed
        print("update:", json.dumps([package.name, newer.version, is_held, old.version, old.downloadable]))
"""
_UPDATE = re.compile(r"^update: (.*)$", re.MULTILINE)
_EDITED = re.compile(r"^Package (\S+) has conffile prompt", re.MULTILINE)
_LOCKED = re.compile(r"Could not get lock|Lock could not be acquired|Lock file is already taken")
_PENDING = re.compile(r"^Packages that will be upgraded:(.*)$", re.MULTILINE)


def is_system_service() -> bool:
    """Whether this process is the machine's own host; one that a user has started must not reboot the machine."""
    groups = Path("/proc/self/cgroup").read_text()
    return os.geteuid() == 0 and os.getppid() == 1 and "/system.slice/argosy.service" in groups


class HostDistribution(Distribution):
    """Works in daemon threads, so that apt never delays the end of the host process."""

    def __init__(self, reboot: Callable[[], None], may_install: bool, is_image: bool = False) -> None:
        self._reboot = reboot
        self._has_apt = may_install and shutil.which("apt-get") is not None
        self._busy = threading.Lock()
        self._is_image = is_image
        self._pending: dict[str, str] | None = None  # versions by package; None until a search has succeeded
        self._skipped: dict[str, str] = {}
        self._kept = KeptUpdates()
        self._selected: dict[str, str] = {}
        self._replaced = WayBack()  # of all pending packages
        self._listing_problem = ""
        self._changed_at = 0.0  # when dpkg last ran, in seconds since 1970
        self._digest = ""
        self._undone: tuple[str, ...] = ()
        self._outdated: tuple[str, ...] = ()
        self._scan_problem = ""
        self._scan_at = -math.inf

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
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
        is_managed = self._has_apt and _SETTINGS_FILE.exists()
        if self._has_apt:
            self._read_packages()
        if is_managed and time.monotonic() >= self._scan_at and shutil.which(needrestart.PROGRAM):
            self._scan()
        pending = self._pending or {}
        missing_since, oldest_missing = backlog.oldest(self._kept.backlog if is_managed else {})
        return DistributionState(
            name=f"{release['ID']} {release.get('VERSION_ID', '')}".strip(),
            kernel=os.uname().release,
            needs_reboot=_REBOOT_REQUIRED.exists(),
            is_managed=is_managed,
            has_timer=self._has_apt and _has_timer(),
            updates=len(self._pending) if self._pending is not None else None,
            is_disruptive=is_disruptive(pending),
            programs={one.name: version for one in PROGRAMS if (version := version_of(one))},
            problem=self._listing_problem or self._scan_problem,
            packages=versions.listed(pending),
            skipped=self._skipped,
            outdated=self._outdated,
            has_booted_since_update=self._has_apt and self._changed_at < needrestart.booted_at(),
            digest=self._digest,
            is_image=self._is_image,
            packages_date=_packages_date() if self._is_image else 0,
            missing_since=round(missing_since),
            oldest_missing=oldest_missing,
            changed_at=self._changed_at,
            undone=self._undone,
        )

    def _read_packages(self) -> None:
        changed_at = _DPKG_STATUS.stat().st_mtime
        if changed_at == self._changed_at:
            return
        installed = _installed()
        self._changed_at = changed_at
        self._digest = versions.digest(installed) if installed else ""
        self._undone = versions.listed(_undone(self._kept.updated, _by_name(installed)))
        self.rescan()

    def _scan(self) -> None:
        done = _run(*needrestart.LIST, limit_s=_SEARCH_S)
        self._scan_problem = _failure(needrestart.PROGRAM, done)
        self._outdated = needrestart.outdated_in(done.stdout)
        self._scan_at = time.monotonic() + _RESCAN_S if self._outdated or self._scan_problem else math.inf

    def rescan(self) -> None:
        self._scan_at = -math.inf

    def restart(self, services: Sequence[str]) -> None:
        for service in services:
            command = ["systemctl", "try-restart", service]
            done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
            _check(f"the restart of {service}", done)

    def manage(self, is_managed: bool) -> None:
        if not self._has_apt:
            return
        if not is_managed:
            _SETTINGS_FILE.unlink(missing_ok=True)
            self._kept.clear()
            self._pending = None
            self._skipped = {}
            self._outdated = ()
            self._listing_problem = ""
            self._scan_problem = ""
        elif not _SETTINGS_FILE.exists() or _SETTINGS_FILE.read_text() != _SETTINGS:
            _SETTINGS_FILE.write_text(_SETTINGS)

    def search(self) -> None:
        self._pending = None
        refresh = _run("apt-get", "update", "-q", "--error-on=any", limit_s=_SEARCH_S)
        try:
            self._search_lists()
        finally:  # apt has refreshed the sources that work.
            _check("apt-get update", refresh)

    def _search_lists(self) -> None:
        if shutil.which(_PROGRAM) is None:
            _check("the installation of unattended-upgrades", _run("sh", "-ec", _SET_UP))
        self.rescan()
        try:
            if shutil.which(needrestart.PROGRAM) is None:
                needrestart.only_list()
                _check("the installation of needrestart", _run(*needrestart.INSTALL))
        finally:  # Updates do not wait for needrestart.
            self._find_updates()

    def select(self, allowed: Collection[str] | None) -> Selection:
        self._selected = {}
        chosen = versions.select(self._pending or {}, self._kept.versions(), allowed)
        if chosen and chosen != self._pending:  # Some may depend on versions that are not allowed.
            installable, _ = _dry_run(self._seeing_only(chosen))
            chosen = {name: chosen[name] for name in installable if name in chosen}
        self._selected = chosen
        return Selection(chosen, self._replaced.of(chosen))

    def install(self) -> None:
        prefix = () if self._selected == self._pending else self._seeing_only(self._selected)
        if is_disruptive(self._selected):  # first: the next host process would not know
            _REBOOT_REQUIRED.touch()
        done = _run(*prefix, _PROGRAM, "--verbose")
        if "All upgrades installed" not in done.stdout:  # it also fails if it has left out a package
            _check(_PROGRAM, done)
        self._kept.note_installed(dict(self._selected.items() & _by_name(_installed()).items()))
        self._find_updates()

    def _seeing_only(self, chosen: Mapping[str, str]) -> tuple[str, ...]:
        """Return the beginning of a command for which apt has no other versions than these."""
        prefix = ("env", f"APT_CONFIG={self._kept.offer(chosen, _apt_folder(_LISTS))}")
        if not _apt_folder(_LISTS, prefix).is_relative_to(self._kept.folder):
            raise OSError(f"soaked updates cannot be selected, because apt's configuration sets {_LISTS}")
        self._kept.fill_cache(_apt_folder("Dir::Cache::Archives", prefix))
        return prefix

    def _find_updates(self) -> None:
        names, edited = _dry_run()
        self._pending = dict.fromkeys(names, "")
        script = ("/usr/bin/python3", "-I", "-c", _LIST_UPDATES + KEEP)
        listing = _run(*script, str(self._kept.folder), *names, limit_s=_SEARCH_S)
        self._listing_problem = _failure("the search for skipped updates", listing)
        skipped = {}
        self._replaced = WayBack()
        for name, version, is_held, old, is_available in map(json.loads, _UPDATE.findall(listing.stdout)):
            if name in self._pending:
                self._pending[name] = version
                (self._replaced.available if is_available else self._replaced.lost)[name] = old
            elif is_held:
                skipped[name] = "it is on hold"
            elif name in edited:
                skipped[name] = "its configuration file was edited"
            else:
                skipped[name] = "unattended-upgrades excludes it, or a package that it needs"
        self._skipped = dict(sorted(skipped.items())[:_SKIPPED_MAX])
        self._kept.note(self._pending, self._replaced.available | self._replaced.lost)


def _dry_run(prefix: Sequence[str] = ()) -> tuple[list[str], list[str]]:
    """Download the updates.  Return their packages, and those that are left out for an edited configuration file."""
    trial = _run(*prefix, _PROGRAM, "--dry-run", "--verbose", "--no-minimal-upgrade-steps", limit_s=_SEARCH_S)
    found = _PENDING.search(trial.stdout)
    if found is None:
        _check(_PROGRAM, trial)
    return found[1].split() if found else [], _EDITED.findall(trial.stdout)


def _apt_folder(setting: str, prefix: Sequence[str] = ()) -> Path:
    """Return the folder that a setting of apt names."""
    query = [*prefix, "apt-config", "shell", "FOLDER", f"{setting}/d"]
    answer = subprocess.run(query, capture_output=True, text=True, check=False).stdout
    return Path("".join(shlex.split(answer)).removeprefix("FOLDER="))


def _packages_date() -> int:
    """Return the date that the build has recorded in a system image, or 0."""
    try:
        return int(_PACKAGES_DATE.read_text())
    except OSError, ValueError:
        return 0


def _has_timer() -> bool:
    """Whether the distribution installs updates at times of its own."""
    if shutil.which(_PROGRAM) is None:
        return False
    query = ["apt-config", "dump", "--format", "%v", "APT::Periodic::Unattended-Upgrade"]
    return subprocess.run(query, capture_output=True, text=True, check=False).stdout.strip() not in ("", "0")


def _installed() -> list[str]:
    """Return a line for each installed package, with its version."""
    query = ["dpkg-query", "--show", "--showformat=${db:Status-Status} ${binary:Package} ${Version}\\n"]
    lines = subprocess.run(query, capture_output=True, text=True, check=False).stdout.splitlines()
    return [line for line in lines if not line.startswith(("config-files ", "not-installed "))]


def _by_name(installed: Sequence[str]) -> dict[str, str]:
    """Return the versions in the lines of :func:`_installed`, by package names without an architecture."""
    return {name.partition(":")[0]: "".join(version) for _, name, *version in map(str.split, installed)}


def _undone(updated: Mapping[str, str], present: Mapping[str, str]) -> dict[str, str]:
    """Return the updates of which an older version is installed again."""
    return {name: new for name, new in updated.items() if _is_older(present.get(name, new), new)}


def _is_older(version: str, other: str) -> bool:
    query = ["dpkg", "--compare-versions", version, "lt", other]
    return version != other and subprocess.run(query, capture_output=True, check=False).returncode == 0


def _failure(what: str, done: subprocess.CompletedProcess[str]) -> str:
    return f"{what} has failed: {' '.join(done.stdout.strip().splitlines()[-3:])[-300:]}" if done.returncode else ""


def _check(what: str, done: subprocess.CompletedProcess[str]) -> None:
    if failure := _failure(what, done):
        raise OSError(failure)


def _run(*command: str, limit_s: int = 0) -> subprocess.CompletedProcess[str]:
    """Run a program as a service of its own: it outlives the host, and lacks its priority.

    Only a program that never starts dpkg may have a limit. It is then stopped together with its hooks.
    """
    until = time.monotonic() + LOCK_S
    while True:
        with tempfile.NamedTemporaryFile("r", dir="/run", prefix="argosy-apt-", errors="replace") as log:
            service = ["systemd-run", "--wait", "--collect", "--quiet", f"--property=StandardOutput=append:{log.name}"]
            if limit_s:
                service += [f"--property=RuntimeMaxSec={limit_s}", "--property=TimeoutStopSec=10"]
            else:
                service += ["--property=KillMode=process", "--property=TimeoutStopSec=900"]  # let dpkg finish
            service += ["--setenv=LC_ALL=C.UTF-8", "--setenv=LANGUAGE=", "--setenv=DEBIAN_FRONTEND=noninteractive"]
            service += ["--setenv=NEEDRESTART_SUSPEND=1"]  # On Ubuntu, apt would let it restart services.
            began = time.monotonic()
            done = subprocess.run([*service, *command], capture_output=True, text=True, check=False)
            done.stdout = log.read() + done.stderr
        if limit_s and done.returncode and time.monotonic() - began >= limit_s:
            done.stdout += f"\nit was stopped after {limit_s} s"
        if not done.returncode or not _LOCKED.search(done.stdout) or time.monotonic() > until:
            return done
        time.sleep(AGAIN_S)
