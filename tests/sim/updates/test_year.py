"""Weeks of unattended updates, among nightly jobs, backups, releases and slow starts of Docker.

The clocks jump between the moments at which something happens, so a week takes a few virtual minutes.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from fleet.updates.rounds import RETURN_S

from ..journeys.backups import ADDRESS
from ..journeys.pool.admin import Admin
from ..journeys.pool.layouts import ordinary
from ..journeys.pool.model import OFFICE, SHOP
from ..journeys.rules import Rule
from ..journeys.site import DAY_S

_HOUR_S = 3600
_WEEK_S = 7 * DAY_S
#: Seconds from the beginning of a week of Unix time, which is a Thursday.
_THURSDAY_NOON = 12 * _HOUR_S
_WINDOW = 3 * DAY_S + 3 * _HOUR_S
_AFTER_WINDOW = _WINDOW + 4 * _HOUR_S
_MONDAY_NOON = 4 * DAY_S + 12 * _HOUR_S
#: Virtual seconds that a slow Docker needs to start, which is more than `trial-limit`.
_SLOW_S = 160
#: Virtual seconds within which all turns of a window end.
_TURNS_S = 600


class Year:
    """Every week brings a kernel and a further package, and the source drops the older versions."""

    def __init__(self, user: Admin, patch: pytest.MonkeyPatch) -> None:
        self.user = user
        self.site = user.site
        self.systems = {name: user.site.systems[name] for name in user.model.servers}
        #: By package and version, the machines that have installed it, each with the time.
        self.installed = defaultdict[tuple[str, str], dict[str, float]](dict)
        self._has_slow_start = False
        for name, system in self.systems.items():
            patch.setattr(system, "install", _named("install", partial(self._install, name, system.install)))
            patch.setattr(system, "reboot", partial(self._reboot, name, system.reboot))
        user.site.containers.job_s = 15
        user.insist("release", "policy", "--window", "Sun 03:00 UTC for 3h", "--commit-after=2s", "--drain-limit=20s")
        user.insist("machine", "updates", "enable", "--soak", "24h")

    def week(self, number: int, *, is_bad: bool) -> None:
        user = self.user
        self._go_to(_THURSDAY_NOON)
        self._publish("linux", str(number))
        self._publish(("libssl3", "docker.io", "curl")[number % 3], str(number))
        if is_bad:
            self._publish("runc", f"{number}+bad")
        user.insist("app", "backup", SHOP, ADDRESS, "--keep", "2")  # A schedule would miss the nights that are skipped.
        if number % 2:
            user.model.version += 1
            user.insist(*user.prepare_release(OFFICE))
        self._has_slow_start = number % 6 == 2
        self._go_to(_WINDOW)
        if is_bad:
            self._undo(f"{number}+bad")
        self._await_turns()
        self._go_to(_AFTER_WINDOW)
        self._go_to(_MONDAY_NOON)
        self._await_turns()
        user.await_working(user.pool.applications, Rule.AVAILABILITY)
        for name, system in self.systems.items():
            due = number - (len(self.systems) > 1)
            assert int(system.installed.get("linux", 0)) >= due, f"{name} is late in week {number}"
            assert not system.needs_reboot
        assert not [problem.id for problem in user.problems() if problem.id.startswith(("updates-", "reboots-"))]

    def alarms(self) -> list[str]:
        paragraphs = (text for message in self.user.pager.target.messages for text in message.body.split("\n\n"))
        return [text for text in paragraphs if text.startswith("Trouble")]

    def _go_to(self, moment: float) -> None:
        self.site.skip((moment - self.site.clock.time()) % _WEEK_S)
        self.site.world.run(8)

    def _publish(self, package: str, version: str) -> None:
        for system in self.systems.values():
            others = [offered for offered in system.available if not offered.startswith(f"{package} ")]
            system.available = [*others, f"{package} {version}"]
            system.search()

    def _install(self, name: str, install) -> None:
        install()
        for package, version in self.systems[name].installed.items():
            self.installed[package, version].setdefault(name, self.site.clock.time())
        if self.systems[name].installed.get("runc", "").endswith("+bad"):
            self.site.machines[name].place.runtime_failure = "runc create failed"

    def _reboot(self, name: str, reboot) -> None:
        reboot()
        if self._has_slow_start:
            self._has_slow_start = False
            place = self.site.machines[name].place
            self.site.world.call_later(1, partial(setattr, place, "has_engine", False))
            self.site.world.call_later(_SLOW_S, partial(setattr, place, "has_engine", True))

    def _progress(self) -> str:
        if not all(machine.alive for machine in self.site.fleet.machines):
            return "a machine is rebooting"
        updates = self.user.ask("machine.updates")
        if updates["next_round_at"] is not None:
            return "a round is due"
        return "" if updates["round"]["state"] == "done" else updates["round"]["reason"] or "it was canceled"

    def _await_turns(self) -> None:
        def busy() -> str:
            progress = self._progress()
            return "" if "must run for" in progress or "window opens" in progress else progress

        self.user.wait(busy, seconds=_TURNS_S, every_s=3)

    def _undo(self, version: str) -> None:
        """Do what the alert says, when the distribution has published a corrected version."""
        user = self.user
        user.wait(
            lambda: "" if "probing" in self._progress() and self._harmed() else "no probe fails", seconds=_TURNS_S
        )
        self.site.world.run(170)
        self.site.skip(RETURN_S - 150)
        user.wait(lambda: "" if version in "".join(self.alarms()) else "nobody was told", seconds=120)
        (name,) = self._harmed()
        self.systems[name].installed["runc"] = "0"
        self.site.machines[name].place.runtime_failure = ""
        self._publish("runc", version.replace("bad", "fixed"))
        user.insist("machine", "reboot", "--cancel")
        user.insist("machine", "undrain", name)
        user.insist("machine", "updates", "--now")

    def _harmed(self) -> list[str]:
        return [name for name in self.systems if self.site.machines[name].place.runtime_failure]


def _named(name: str, function: partial) -> partial:
    function.__name__ = name
    return function


async def _nothing(_: object) -> None:
    pass


@contextmanager
def year_on(machines: int, folder: Path) -> Iterator[Year]:
    pool = replace(ordinary(1, "nightly job", voters=machines), applications=(OFFICE, SHOP), has_default_checks=False)
    with pytest.MonkeyPatch.context() as patch, Admin(folder, pool) as user:
        patch.setattr("actors.update.distribution.LOOK_S", 4.0)
        # A lock is dated in the log's time, which does not jump with the clocks, so every holder would seem overdue.
        patch.setattr("actors.operator.commands.monitoring.troubles._Survey._check_locks", _nothing)
        user.set_up()
        yield Year(user, patch)


_WHOLE = pytest.mark.thorough("a whole year takes minutes; its first weeks are in the merge check")


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("machines", [1, pytest.param(3, marks=pytest.mark.thorough("a further size"))])
@pytest.mark.parametrize(
    ("weeks", "bad_weeks"),
    [
        pytest.param(3, (3,), id="three weeks"),
        pytest.param(52, (), id="a year", marks=_WHOLE),
        pytest.param(52, (9, 25, 40), id="a year with bad updates", marks=_WHOLE),
    ],
)
def test_no_update_is_late_and_only_a_bad_one_is_notified(tmp_path, machines: int, weeks: int, bad_weeks) -> None:
    with year_on(machines, tmp_path) as year:
        for number in range(1, weeks + 1):
            known = len(year.alarms())
            year.week(number, is_bad=number in bad_weeks)
            alarms = year.alarms()[known:]
            if number not in bad_weeks:
                assert not alarms
                continue
            assert len(year.installed["runc", f"{number}+bad"]) == 1
            (alarm,) = (text for text in alarms if f"runc {number}+bad" in text)
            assert "apt-mark hold" in alarm
            assert alarms == [alarm] or machines == 1  # The sites of a single server are down, which is notified too.
        for (package, version), times in year.installed.items():
            # The good packages of a canceled round get a new canary.
            canaries = 2 if version in map(str, bad_weeks) else 1
            moments = sorted(times.values())
            assert all(later >= moments[canaries - 1] + DAY_S for later in moments[canaries:]), (package, times)
