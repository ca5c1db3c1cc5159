"""Steps in which things happen without a command."""

from __future__ import annotations

from random import Random
from typing import Self

from argosy_core.rules.records import VOLUME_OPERATIONS, VolumeOperation

from ...notify.pager import TOLD_S
from ..model import Model
from ..project import APP
from ..site import Site
from ..user import User
from .base import Step

#: Virtual seconds after which a state that counts as a problem has raised its alarm, and a solved one has cleared.
_PAUSE_S = 75
_LONG_OUTAGE_S = int(TOLD_S) + 5
#: Seconds after its end for which an operation on a volume excuses an outage, as docs/reference/diagnostics.md says.
_AFTER_OPERATION_S = 120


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
        excused_s = _rest_of_excuse(site)
        seconds = excused_s + _LONG_OUTAGE_S
        user.note(f"{user.model.live.web} keeps crashing for {seconds:.0f} s")
        user.note_problem(seconds)
        user.pager.note_excuse(excused_s)
        site.containers.break_web()
        site.world.run(seconds)
        site.containers.is_web_broken = False
        user.insist("app", "restart", APP, user.model.live.web)
        site.world.run(_PAUSE_S)


def _rest_of_excuse(site: Site) -> float:
    """Return for how many more seconds the last operation on a volume excuses an outage."""
    site.wait(site.fleet.leader)
    stored = site.fleet.leader().host.raft.view.store.live
    operations = [VolumeOperation.load(stored[key].value) for key in stored if key.startswith(VOLUME_OPERATIONS)]
    return max([0.0, *(operation.since + _AFTER_OPERATION_S - site.clock.time() for operation in operations)])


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
