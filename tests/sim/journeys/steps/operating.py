"""Steps of everyday operation, after which the same release serves the same data."""

from __future__ import annotations

import re
from random import Random
from typing import Self

from argosy_core.rules.notify.damping import END_S

from ..backups import ADDRESS
from ..model import Model
from ..project import APP, FILES, HOST_PATH, NEIGHBOUR, ROWS, VOLUMES
from ..rules import Rule, require
from ..site import DAY_S
from ..user import User
from .base import Step
from .deploying import publish_update, remove, require_no_volumes

_CLONE = "trial"
#: Virtual seconds within which the work of a night has begun.
_WAKING_S = 5


class BackUp(Step, frozen=True):
    """Backs the application up, and keeps so few backups that they expire within a journey."""

    COMMANDS = ("app backup",)
    REQUESTS = 8

    nightly: bool = False

    @classmethod
    def weight(cls, model: Model) -> float:
        return model.exists * (8 if not model.has_repository else 4 if model.is_damaged else 1)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(nightly=random.random() < 0.4)

    def take(self, user: User) -> None:
        model = user.model
        known = set(model.backups)
        user.insist("app", "backup", APP, ADDRESS, "--keep", "2", *(("--every", "daily") if self.nightly else ()))
        require(model.backups.keys() - known, Rule.BACKUPS, "the repository has no new backup")
        model.has_repository = True
        if known - model.backups.keys():
            model.undo = ()
        if self.nightly:
            model.schedules.add("backup")


class BackUpCluster(Step, frozen=True):
    """Saves what a rebuild needs besides the shop's backup."""

    COMMANDS = ("cluster backup",)
    REQUESTS = 12

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.4 * model.has_repository

    def take(self, user: User) -> None:
        if not user.site.backups.ids(NEIGHBOUR):
            user.insist("app", "backup", NEIGHBOUR, ADDRESS)
        user.insist("cluster", "backup", ADDRESS)
        user.model.cluster_backup = user.model.moment()


class Night(Step, frozen=True):
    """Lets schedules run, and copies expire."""

    REQUESTS = 0

    days: int = 1

    @classmethod
    def weight(cls, model: Model) -> float:
        return model.exists * (4 if model.is_damaged else 1 if model.schedules else 0.2)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(days=random.choice([1, 8]))

    def take(self, user: User) -> None:
        model = user.model
        model.commands += 1
        if "backup" in model.schedules:
            # A backup is overdue for an instant after each jump of the clocks. Two such instants must not add up.
            user.site.world.run(max(0.0, model.last_night + END_S - user.site.world.now))
        model.last_night = user.site.world.now + _WAKING_S
        known = set(model.backups)
        if "update" in model.schedules:
            publish_update(user)
        user.note(f"{self.days * 24} hours pass")
        user.site.skip(self.days * DAY_S)
        user.site.world.run(_WAKING_S)
        if (release := user.catch_up(model.moment())) is not None:
            require(model.failure is None, Rule.UPDATES, f"release {release.release} was deployed at night")
            require(model.is_running and "update" in model.schedules, Rule.SERVICES, "nobody has asked for an update")
            require(not release.reason, Rule.COMMAND, f"a good update fails: {release.reason}")
            model.go_live(model.live)
        if "backup" in model.schedules:
            require(model.backups.keys() - known, Rule.BACKUPS, "the scheduled backup was not made")
        model.undo = ()


class Convert(Step, frozen=True):
    """Turns the host path into a volume, a local volume into a replicated one, or the reverse."""

    COMMANDS = ("volume replicate", "volume localize")
    REQUESTS = 8

    target: str = FILES

    @classmethod
    def weight(cls, model: Model) -> float:
        return model.exists * (2.5 if not model.is_adopted else 0.8 * model.has_storage)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(target=random.choice([ROWS, FILES]))

    def take(self, user: User) -> None:
        model = user.model
        if model.is_adopted:
            verb = "localize" if self.target in model.replicated else "replicate"
            outcome = user.run("volume", verb, VOLUMES[self.target])
            if model.failure is None:  # Otherwise it may be refused, to keep the way back.
                outcome.require_success()
            model.undo = ()
            return
        outcome = user.run("volume", "replicate", HOST_PATH)
        if model.failure is None:
            outcome.require_success()
        if outcome.is_live:
            model.is_adopted = True
            model.releases[model.newest] = model.live


class Window(Step, frozen=True):
    """Opens a maintenance window, or closes the one that is open."""

    COMMANDS = ("app maintenance on", "app maintenance off")

    @classmethod
    def weight(cls, model: Model) -> float:
        return model.exists * (2 if model.is_held else 0.8)

    def take(self, user: User) -> None:
        if user.model.is_in_maintenance:
            close_window(user)
        else:
            user.insist("app", "maintenance", "on", APP)
            user.model.is_held = True


def close_window(user: User) -> None:
    model = user.model
    user.stays_closed = False
    user.insist("app", "maintenance", "off", APP)
    if model.failure is not None:
        model.undo = ()  # Its copy may have outlived its time only because of the window.
    model.is_held = False
    model.failure = None


class Stop(Step, frozen=True):
    """Stops the application, or starts it again."""

    COMMANDS = ("app stop", "app start")

    @classmethod
    def weight(cls, model: Model) -> float:
        return model.exists * (4 if model.is_stopped else 1)

    def take(self, user: User) -> None:
        user.insist("app", "start" if user.model.is_stopped else "stop", APP)
        user.model.is_stopped = not user.model.is_stopped


class Restart(Step, frozen=True):
    """Restarts all services."""

    COMMANDS = ("app restart",)

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.4 * model.is_running

    def take(self, user: User) -> None:
        user.insist("app", "restart", APP)


class Clone(Step, frozen=True):
    """Starts a clone, writes to it, and removes it."""

    COMMANDS = ("app clone",)
    REQUESTS = 8

    from_backup: bool = False

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.6 * (model.is_running and model.is_adopted)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(from_backup=random.random() < 0.5)

    def take(self, user: User) -> None:
        model = user.model
        whole = [name for name, moment in model.backups.items() if FILES in moment.data and self.from_backup]
        options = ["--from-backup", whole[-1], "--repository", ADDRESS] if whole else []
        expected = model.backups[whole[-1]].data if whole else model.data
        outcome = user.run("app", "clone", APP, _CLONE, *options)
        outcome.require_success()
        if not outcome.was_struck:
            seen = user.site.containers.read(_CLONE)
            require(seen == expected, Rule.DATA, f"the clone has {seen}, not {expected}")
        user.site.containers.write(_CLONE, "of the clone")
        if _CLONE in user.applications():
            remove(user, _CLONE)
        require_no_volumes(user, _CLONE)


class Apply(Step, frozen=True):
    """Exports the cluster's settings, and applies them, which must change nothing."""

    COMMANDS = ("cluster apply",)
    REQUESTS = 0

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.6 * model.exists

    def take(self, user: User) -> None:
        exported = user.site.ok("cluster", "export")
        # The simulated storage is an external one, which a file cannot describe.
        (user.folder / "cluster.yaml").write_text(re.sub(r"(?m)^storage:\n( .*\n)*", "", exported))
        user.note("argosy cluster export > cluster.yaml")
        user.insist("cluster", "apply", "cluster.yaml", "--dry-run")
        user.insist("cluster", "apply", "cluster.yaml")
