"""Servers with Compose applications that patch themselves, for the tests that skip from one moment to the next."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from ..apps.shop import exit_with
from ..journeys.pool.admin import Admin
from ..journeys.pool.model import Pool
from ..journeys.site import DAY_S

HOUR_S = 3600
WEEK_S = 7 * DAY_S
#: Unix time begins on a Thursday.
_DAYS = ("Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed")
#: The virtual seconds between two looks of a host at its distribution, and at its images.
LOOK_S = 4.0


def moment(day: str, hour: float) -> float:
    """Return the seconds from the beginning of a week of Unix time."""
    return _DAYS.index(day) * DAY_S + hour * HOUR_S


class Unattended:
    def __init__(self, user: Admin, patch: pytest.MonkeyPatch) -> None:
        self.user = user
        self.site = user.site
        self.world = user.site.world
        self.patch = patch
        self.systems = {name: user.site.systems[name] for name in user.model.servers}
        user.insist("release", "policy", "--commit-after=2s", "--drain-limit=20s")

    def enable(self, soak: str, has_window: bool = False) -> None:
        if has_window:
            self.user.insist("release", "policy", "--window", "Sun 03:00 UTC for 3h")
        self.user.insist("machine", "updates", "enable", "--soak", soak)

    def publish(self, package: str) -> None:
        """The source drops the older version. The machines find the new one in their next search."""
        for system in self.systems.values():
            others = [offered for offered in system.available if offered.split()[0] != package.split(maxsplit=1)[0]]
            system.available = [*others, package]

    def skip(self, seconds: float, run_s: float = 2 * LOOK_S) -> None:
        self.site.skip(seconds)
        self.world.run(run_s)

    def go_to(self, day: str, hour: float, run_s: float = 2 * LOOK_S) -> None:
        self.skip((moment(day, hour) - self.site.clock.time()) % WEEK_S, run_s)

    def progress(self) -> str:
        if self.site.fleet.leader() is None:
            return "the cluster has no leader"
        found = self.user.ask("machine.updates")["round"]
        return f"{found['state']}: {found['reason']}"

    def await_round(self, *texts: str, seconds: float = 600) -> str:
        def obstacle() -> str:
            progress = self.progress()
            return "" if any(text in progress for text in texts) else progress

        self.user.wait(obstacle, seconds=seconds, every_s=3)
        return self.progress()

    def having(self, package: str) -> list[str]:
        name, version = package.split()
        return [machine for machine, system in self.systems.items() if system.installed.get(name) == version]

    def alarms(self) -> list[str]:
        paragraphs = (text for message in self.user.pager.target.messages for text in message.body.split("\n\n"))
        return [text for text in paragraphs if text.startswith("Trouble")]

    def cut_power(self, name: str, seconds: float = 60) -> None:
        machine = self.site.machines[name]
        machine.crash(is_silent=True)
        self.world.run(seconds)
        machine.start()
        self.world.run(30)

    def slow_down_reboots(self, seconds: float) -> None:
        for system in self.systems.values():
            system.returns = False
            system.reboot = partial(self._reboot_slowly, system, system.reboot, seconds)

    def _reboot_slowly(self, system, reboot, seconds: float) -> None:
        reboot()
        self.world.call_later(seconds, system.machine.start)

    def crash_services(self, service: str, is_affected, after_s: float) -> None:
        """Let each run of a service crash after some seconds, on the machines for which ``is_affected`` holds."""
        seen = {}

        def look() -> None:
            for container in self.site.containers.running():
                if container.service == service and is_affected(container.machine):
                    shim = self.site.containers.shim_of(container)
                    if (
                        self.world.now >= seen.setdefault(container.number, self.world.now) + after_s
                        and shim.main is not None
                    ):
                        exit_with(139, shim, shim.main)
            self.world.call_later(2, look)

        look()


async def _nothing(_: object) -> None:
    pass


@contextmanager
def unattended(folder: Path, pool: Pool) -> Iterator[Unattended]:
    with pytest.MonkeyPatch.context() as patch, Admin(folder, pool) as user:
        patch.setattr("actors.update.distribution.LOOK_S", LOOK_S)
        patch.setattr("actors.images.cleaner.CHECK_S", LOOK_S)
        # A lock is dated in the log's time, which does not jump with the clocks, so every holder would seem overdue.
        patch.setattr("argosy.control.handlers.monitoring.troubles._Survey._check_locks", _nothing)
        user.set_up()
        yield Unattended(user, patch)
