"""Weeks without a person, with updates, releases, nightly jobs, backups and a disk that all of them fill.

The clocks jump by six hours at a time, so the product makes each of its searches and backups, and meets each window.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from argosy.drivers.backup import scratch
from argosy.drivers.images import space
from argosy_core.rules.figures.values import Disk
from argosy_core.rules.updates.rounds import RETURN_S
from argosy_core.rules.updates.soak import RECOVERY_S, TRIAL_S

from ..journeys.backups import ADDRESS
from ..journeys.pool import memory
from ..journeys.pool.layouts import ordinary
from ..journeys.pool.model import GIB, OFFICE, SHOP
from ..journeys.rules import Rule
from ..journeys.site import DAY_S
from .unattended import HOUR_S, WEEK_S, Unattended, unattended

#: The hours of the week, from Thursday at midnight, at which something happens. The window opens on Sunday at 03:00.
_RELEASE_H = 9
_WINDOW_H = 3 * 24 + 3
_POWER_CUT_H = 5 * 24 + 15
_REBOOT_S = 120
#: Virtual seconds that a slow Docker needs to start, which is more than `trial-limit`.
_SLOW_S = _REBOOT_S + 160
#: Virtual seconds within which all turns of a window end.
_TURNS_S = 2000
#: A disk of which the system, the volumes and the logs take most.
_DISK_BYTES = 80 * GIB
_USED_BYTES = 58 * GIB
_IMAGE_BYTES = GIB
_WEEKLY_LOG_BYTES = GIB // 20
_BACKUP_BYTES = GIB // 2


class Disks:
    """Each machine has such a disk. The product's own rules judge it."""

    def __init__(self, site: Unattended) -> None:
        self.weeks = 0
        self._site = site
        self._asked = ""
        usage = SimpleNamespace(statvfs=self._usage, fstatvfs=self._usage)
        site.patch.setattr(space, "os", usage)
        site.patch.setattr(scratch, "os", usage)
        site.patch.setattr(memory, "_DISK", memory._DISK)
        for name in site.systems:
            engine = site.site.engines[name]
            engine.is_short_of_space = lambda needed=0, name=name: self._space(name).shortage + needed > 0
            engine.is_crowded = lambda name=name: self._space(name).is_crowded

    def _free(self, name: str) -> int:
        images = {image.rpartition("@")[2] for image in self._site.site.engines[name].pulled if "app" in image}
        backups = len(self._site.site.backups.ids(SHOP)) * _BACKUP_BYTES
        return _DISK_BYTES - _USED_BYTES - len(images) * _IMAGE_BYTES - self.weeks * _WEEKLY_LOG_BYTES - backups

    def _usage(self, _: object) -> SimpleNamespace:
        free = self._free(self._asked)
        return SimpleNamespace(f_blocks=_DISK_BYTES, f_frsize=1, f_bavail=free, f_files=10**7, f_favail=10**7)

    def _space(self, name: str) -> space.Space:
        self._asked = name
        return space.space_of(Path("/"))

    def check(self) -> None:
        """Let all machines report the fullest disk, and require room for a backup's copy on that."""
        self._asked = min(self._site.systems, key=self._free)
        free = self._free(self._asked)
        memory._DISK = Disk("/", ("data",), size_bytes=_DISK_BYTES, free_bytes=free, used=1 - free / _DISK_BYTES)
        scratch.check_room(0, _BACKUP_BYTES)


class Year:
    """Every week brings a release, a kernel and a further package."""

    def __init__(self, site: Unattended) -> None:
        self.site = site
        self.user = site.user
        self.disks = Disks(site)
        #: By package and version, the machines that have installed it, each with the time.
        self.installed = defaultdict[tuple[str, str], dict[str, float]](dict)
        self.absent: set[str] = set()
        self._has_slow_start = False
        self._backups: set[str] = set()
        site.slow_down_reboots(_REBOOT_S)
        for name, system in site.systems.items():
            system.install = _named("install", partial(self._install, name, system.install))
            system.reboot = partial(self._reboot, name, system.reboot)
            system.is_absent = lambda other: other in self.absent
        self.user.site.containers.job_s = 15
        self._go_to(3)
        site.enable("24h", has_window=True)
        self.user.insist("app", "backup", SHOP, ADDRESS, "--keep", "3", "--every", "03:00 UTC")

    def week(self, number: int, events: dict[int, object] | None = None) -> None:
        """Live through a week, in which something further happens at some hours."""
        site = self.site
        events = events or {}
        self.disks.weeks = number
        self._has_slow_start = number % 6 == 2
        site.publish(f"linux {number}")
        site.publish(f"{('libssl3', 'docker.io', 'curl')[number % 3]} {number}")
        for hour in (*range(9, 7 * 24, 6), 3):
            self._go_to(hour)
            if hour == _RELEASE_H:
                self.user.model.version += 1
                self.user.insist(*self.user.prepare_release(OFFICE))
            if hour in events:
                events[hour]()
            self._await_turns()
            if hour % 24 == 3:
                self._await_backup()
            self.disks.check()
        self.user.await_working(self.user.pool.applications, Rule.AVAILABILITY)

    def require_patched(self, number: int) -> None:
        for name, system in self.site.systems.items():
            due = number - (len(self.site.systems) > 1)
            assert int(system.installed.get("linux", 0)) >= due or name in self.absent, f"{name} is late"
            assert not system.needs_reboot or name in self.absent
        late = [problem for problem in self.user.problems() if problem.id.startswith(("updates-", "reboots-"))]
        assert not [problem for problem in late if problem.reason.partition(" has lacked")[0] not in self.absent]

    def _go_to(self, hour: int) -> None:
        self.site.skip((hour * HOUR_S - self.user.site.clock.time()) % WEEK_S, run_s=5)

    def _await_backup(self) -> None:
        def obstacle() -> str:
            is_new = not self._backups.issuperset(self.user.site.backups.ids(SHOP))
            return "" if is_new and not self.user.site.backups.are_running else "no backup was made"

        self.user.wait(obstacle, seconds=200)
        self._backups.update(self.user.site.backups.ids(SHOP))

    def _install(self, name: str, install) -> None:
        install()
        installed = self.site.systems[name].installed
        for package, version in installed.items():
            self.installed[package, version].setdefault(name, self.user.site.clock.time())
        if installed.get("runc", "").endswith("+bad"):
            self.user.site.machines[name].place.runtime_failure = "runc create failed"

    def _reboot(self, name: str, reboot) -> None:
        reboot()
        if self._has_slow_start:
            self._has_slow_start = False
            place = self.user.site.machines[name].place
            self.site.world.call_later(1, partial(setattr, place, "has_engine", False))
            self.site.world.call_later(_SLOW_S, partial(setattr, place, "has_engine", True))

    def _busy(self) -> str:
        machines = self.user.site.machines
        if not all(machines[name].alive for name in self.site.systems.keys() - self.absent):
            return "a machine is rebooting"
        if self.user.ask("machine.updates")["next_round_at"] is not None:
            return "a round is due"
        progress = self.site.progress()
        is_waiting = any(text in progress for text in ("must run for", "window opens"))
        return "" if is_waiting or not progress.startswith("running") else progress

    def _await_turns(self) -> None:
        was_busy = self._busy()
        self.user.wait(self._busy, seconds=_TURNS_S, every_s=3)
        if was_busy and self.user.pool.replicas > 1:
            self.site.world.run(60)  # Replicas move to the canary, and skipped time would exceed their deadlines.

    # -- what may happen ----------------------------------------------------------------------------

    def canary(self, package: str) -> str:
        self._await_turns()
        [name] = self.site.having(package)
        return name

    def break_program(self, package: str) -> None:
        self.user.wait(lambda: "" if self.site.having(package) else "it is not installed", seconds=_TURNS_S)
        self.site.world.run(_REBOOT_S + 200)
        self.site.skip(RETURN_S, 40)

    def crash_services(self, package: str) -> None:
        self.canary(package)
        self.site.crash_services("web", lambda machine: machine in self.site.having(package), after_s=60)
        self.site.world.run(240 + RECOVERY_S + 45)  # Skipped time would count as time without a crash.
        self.site.skip(TRIAL_S, 45)

    def crash_machine(self, package: str) -> None:
        canary = self.canary(package)
        for _ in range(2):
            self.site.skip(2 * HOUR_S)
            self.site.cut_power(canary)

    def undo(self, package: str) -> None:
        """Do what the alert says, when the distribution has published a corrected version."""
        user = self.user
        user.wait(lambda: "" if package in "".join(self.site.alarms()) else "nobody was told", seconds=300)
        [name] = self.site.having(package)
        self.site.systems[name].installed[package.split(maxsplit=1)[0]] = "0"
        user.site.machines[name].place.runtime_failure = ""
        self.site.publish(package.replace("bad", "fixed"))
        for system in self.site.systems.values():
            system.search()
        user.insist("machine", "reboot", "--cancel")
        user.insist("machine", "undrain", name)
        user.insist("machine", "updates", "--now")


def _named(name: str, function: partial) -> partial:
    function.__name__ = name
    return function


@contextmanager
def year_on(folder: Path, voters: int, agents: int = 0, replicas: int = 1) -> Iterator[Year]:
    pool = ordinary(1, "nightly job", voters=voters, agents=agents)
    pool = replace(pool, applications=(OFFICE, SHOP), has_default_checks=False, replicas=replicas)
    with unattended(folder, pool) as site:
        yield Year(site)


_LONG = pytest.mark.thorough("it takes many minutes; a few weeks on one server are in the merge check")


@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize(
    ("machines", "weeks"), [(1, 2), pytest.param(1, 52, marks=_LONG), pytest.param(3, 52, marks=_LONG)]
)
def test_nothing_is_late_or_unsafe_and_nobody_is_notified(tmp_path, machines: int, weeks: int) -> None:
    with year_on(tmp_path, machines) as year:
        for number in range(1, weeks + 1):
            year.week(number)
            year.require_patched(number)
            assert not year.site.alarms()
        for package, times in year.installed.items():
            first, *others = sorted(times.values())
            assert all(later >= first + DAY_S for later in others), (package, times)


@_LONG
@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize("weeks", [52])
def test_only_losses_of_power_are_notified_and_the_other_machines_are_patched(tmp_path, weeks: int) -> None:
    """Each month, another voter loses power for a minute, and an agent that is no canary is off for five weeks.

    The first agent is always the canary, and two of three voters would get no reboot lock, so there are five machines.
    """
    with year_on(tmp_path, voters=3, agents=2) as year:
        site = year.site
        voters = sorted(site.systems.keys() - {"a1", "a2"})
        off_until = 0
        for number in range(1, weeks + 1):
            cut = partial(site.cut_power, voters[number // 4 % 3])
            year.week(number, {_POWER_CUT_H: cut} if number % 4 == 0 and not year.absent else {})
            year.require_patched(number)
            if not off_until and number > 1 and "a2" not in site.having(f"linux {number}"):
                site.site.machines["a2"].crash(is_silent=True)
                year.absent = {"a2"}
                off_until = number + 5
            elif number == off_until:
                site.site.machines["a2"].start()
            elif number == off_until + 2:
                year.absent = set()
        assert off_until
        assert not [alarm for alarm in site.alarms() if "update" in alarm.partition("\n")[0] and "a2" not in alarm]
        assert not [alarm for alarm in site.alarms() if "backup" in alarm or "disk" in alarm]


@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("package", "harm", "machines"),
    [
        ("runc 2+bad", Year.break_program, 1),
        pytest.param("runc 2+bad", Year.break_program, 3, marks=_LONG),
        pytest.param("libc6 2+bad", Year.crash_services, 3, marks=_LONG),
        pytest.param("firmware 2+bad", Year.crash_machine, 3, marks=_LONG),
    ],
)
def test_a_bad_update_stays_on_one_machine_and_one_alert_names_it(tmp_path, package: str, harm, machines: int) -> None:
    with year_on(tmp_path, machines, replicas=2 if machines > 1 else 1) as year:
        year.site.publish(package)

        def harm_and_undo() -> None:
            harm(year, package)
            year.undo(package)

        year.week(1, {_WINDOW_H: harm_and_undo})
        if machines > 1:
            year.week(2)
            year.require_patched(2)
        assert len(year.installed[tuple(package.split())]) == 1
        [alarm] = [alarm for alarm in year.site.alarms() if package in alarm]
        assert "apt-mark hold" in alarm
