"""Steps in which things happen without a command."""

from __future__ import annotations

from random import Random
from typing import Self

from ...notify.pager import TOLD_S
from ..model import Model
from ..project import APP
from ..user import User
from .base import Step

#: Virtual seconds after which a state that counts as a problem has raised its alarm, and a solved one has cleared.
_PAUSE_S = 75
_LONG_OUTAGE_S = int(TOLD_S) + 5


class Reboot(Step, frozen=True):
    """Cuts a machine's power while no command runs."""

    REQUESTS = 0

    machine: int = 0
    seconds: int = 2

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.5

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(machine=random.randrange(3), seconds=random.choice([2, 20, _LONG_OUTAGE_S]))

    def take(self, user: User) -> None:
        user.cut_power(self.machine, self.seconds)
        user.catch_up(user.model.moment())


class CrashLoop(Step, frozen=True):
    """Lets the web server crash at each start for over two minutes, and restarts it when the cause is gone."""

    REQUESTS = 0

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.25 * (model.is_running and not model.is_in_maintenance)

    def take(self, user: User) -> None:
        site = user.site
        user.note(f"{user.model.live.web} keeps crashing for {_LONG_OUTAGE_S} s")
        user.note_problem(_LONG_OUTAGE_S)
        site.containers.break_web()
        site.world.run(_LONG_OUTAGE_S)
        site.containers.is_web_broken = False
        user.insist("app", "restart", APP, user.model.live.web)
        site.world.run(_PAUSE_S)


class Pause(Step, frozen=True):
    """Does nothing for long enough that a planned state could be mistaken for an outage."""

    REQUESTS = 0

    @classmethod
    def weight(cls, model: Model) -> float:
        return 2 if model.is_stopped or model.is_held else 0.2

    def take(self, user: User) -> None:
        user.note(f"{_PAUSE_S} s pass")
        user.site.world.run(_PAUSE_S)
        user.catch_up(user.model.moment())
