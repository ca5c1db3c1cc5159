"""Steps that go back in time."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Self

from ..backups import ADDRESS
from ..model import FailedMigration, Model, Moment, Release
from ..project import APP, FILES, NEIGHBOUR, ROWS, VOLUMES, WEB_NAMES
from ..rules import Rule, require
from ..user import REPOSITORY_PASSWORD, Outcome, User, advised
from .base import Step, flags
from .deploying import DATA_ROLLBACK
from .operating import BackUpCluster, close_window

#: How many of the last releases an application keeps.
_RELEASES_KEPT = 10
#: Virtual seconds within which services run again after the restore of their volume.
_RESTART_S = 5


class RollBack(Step, frozen=True):
    """Returns to an earlier release, and leaves the data alone."""

    COMMANDS = ("app rollback",)
    REQUESTS = 6

    further: int = 0  # than the previous release
    old_routes: bool = False

    @classmethod
    def weight(cls, model: Model) -> float:
        targets = cls._targets(model)
        return bool(targets) and (4 if model.releases[targets[0]].routes != model.live.routes else 1.5)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(further=random.choice([0, 0, 1, 2]), old_routes=random.random() < 0.12)

    @staticmethod
    def _targets(model: Model) -> list[int]:
        kept = (number for number in reversed(model.releases) if number > model.newest - _RELEASES_KEPT + 1)
        return [number for number in kept if model.releases[number].image != model.live.image]

    def take(self, user: User) -> None:
        model = user.model
        targets = self._targets(model)
        number = targets[self.further % len(targets)]
        earlier = model.releases[number]
        is_previous = number == model.newest - 1 and model.live.image.startswith(f"r.test/app:{model.version}-")
        is_default = is_previous and not user.releases()[-1].restores
        if self.old_routes:
            user.guarded = Release()
        options = [*(() if is_default else ("--to", str(number))), *flags(old_routes=self.old_routes)]
        outcome = user.run("app", "rollback", APP, *options)
        outcome.require_success()
        if outcome.is_live:
            _go_back(model, earlier if self.old_routes else model.live.rolled_back_to(earlier, model.taken), outcome)


def _go_back(model: Model, release: Release, outcome: Outcome) -> None:
    """Note that an earlier release is live, and check that the routes which come or go were named."""
    before = {name for name, route in model.live.routes.items() if route.fits}
    existed = model.exists
    model.go_live(release)
    if existed and not outcome.was_struck:
        # A mention in the summary of a service's changes is no warning.
        others = ("+", "-", "http", *(f"{name}: " for name in WEB_NAMES))
        prose = "\n".join(line for line in outcome.output.splitlines() if not line.startswith(others))
        for name in before - model.live.routes.keys():
            require(name in prose, Rule.TELLING, f"the route {name} is dropped without a word")


def _roll_back_data(user: User, words: Sequence[str]) -> None:
    """Run an advised rollback with data, and expect the moment that it names."""
    model = user.model
    require("--before" in words, Rule.ADVICE, f"'{' '.join(words)}' does not name its release")
    moment = model.before[int(words[words.index("--before") + 1])]
    outcome = user.run(*words)
    if outcome.was_struck and not outcome.is_live:
        outcome = user.run(*words)
    outcome.require_success(Rule.ADVICE)
    model.replace_data({target: value for target, value in moment.data.items() if VOLUMES[target] not in words})
    _go_back(model, model.live.rolled_back_to(model.releases[moment.number], model.taken), outcome)
    model.releases[moment.number] = model.live  # It keeps the protections that it has been given.
    _note_window(user, moment, must_open=False)
    model.undo = advised(outcome.output, DATA_ROLLBACK)


def _note_window(user: User, moment: Moment, must_open: bool) -> None:
    """Note that data has returned from a moment at which a migration may have failed.

    Every backup from that migration's window is marked and must open it, even if the data had been restored by then.
    """
    if (failure := moment.failure) is None:
        return
    if must_open:
        user.model.failure = FailedMigration(failure.damage, intact=failure.intact)
    elif user.model.failure is None and user.has_failed_migration():
        user.model.failure = FailedMigration(failure.damage, is_repaired=True)


class Undo(Step, frozen=True):
    """Runs the rollback with data that the last deployment, restore or rollback has offered."""

    REQUESTS = 8

    @classmethod
    def weight(cls, model: Model) -> float:
        return 2.5 * bool(model.undo)

    def take(self, user: User) -> None:
        _roll_back_data(user, user.model.undo)


class FollowAdvice(Step, frozen=True):
    """Does what ``app status`` advises after a failed migration, and expects the damage to be gone."""

    REQUESTS = 8

    @classmethod
    def weight(cls, model: Model) -> float:
        return 5 * (model.exists and model.failure is not None)

    def take(self, user: User) -> None:
        model = user.model
        failure = model.failure
        advice = user.window_advice()
        user.note(f"app status: {advice}")
        if words := advised(advice, DATA_ROLLBACK):
            _roll_back_data(user, words)
            is_damaged = model.data[ROWS] in failure.damage and VOLUMES[ROWS] not in words
            require(not is_damaged, Rule.ADVICE, f"the advised rollback returns to {model.data[ROWS]}")
        elif words := advised(advice, f"app restore {APP}"):
            moment = model.backups.get(words[words.index("--snapshot") + 1])
            require(moment is not None, Rule.ADVICE, "the advised backup is gone")
            _restore(user, [*words, *_consent(user, moment)], moment)
            require(model.data[ROWS] not in failure.damage, Rule.ADVICE, "the advised backup has the damage")
        elif words := advised(advice, "volume restore"):
            for command in " ".join(words).split(" && argosy "):
                user.insist(*command.split())
            user.site.world.run(_RESTART_S)
            model.replace_data({target: value for target, value in failure.intact.items() if VOLUMES[target] in words})
            model.undo = ()
        else:
            require(not failure.has_way_back, Rule.ADVICE, "the data from before the migration is no longer offered")
        require(advised(advice, "app maintenance off"), Rule.ADVICE, "nothing says how to close the window")
        close_window(user)


class Restore(Step, frozen=True):
    """Restores a backup, over the application or after its removal."""

    COMMANDS = ("app restore",)
    REQUESTS = 20

    older: int = 0  # than the latest backup
    old_routes: bool = False

    @classmethod
    def weight(cls, model: Model) -> float:
        saved = [model.backups[name] for name in cls._candidates(model)]
        is_different = any(moment.release != model.live or moment.failure != model.failure for moment in saved)
        return bool(saved) * (4 if is_different else 1)

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        return cls(older=random.choice([0, 0, 1, 2]), old_routes=random.random() < 0.12)

    @staticmethod
    def _candidates(model: Model) -> list[str]:
        return [name for name, moment in reversed(model.backups.items()) if list(moment.data) == model.volumes]

    def take(self, user: User) -> None:
        model = user.model
        candidates = self._candidates(model)
        name = candidates[self.older % len(candidates)]
        moment = model.backups[name]
        options = flags(old_routes=self.old_routes)
        if name != list(model.backups)[-1] or moment.failure is not None:
            options += ["--snapshot", name]
        options += _consent(user, moment)
        if self.old_routes:
            user.guarded = Release()
        _restore(user, ["app", "restore", APP, ADDRESS, *options], moment)


def _consent(user: User, moment: Moment) -> list[str]:
    """Return the options for a backup that reaches outside the application. No advice may give that consent."""
    if FILES not in moment.data:
        return ["--trust", "--partial", "--machine", user.home]
    return flags(trust=not user.model.exists or moment.release != user.model.live)


def _restore(user: User, words: Sequence[str], moment: Moment) -> None:
    model = user.model
    outcome = user.insist(*words)
    model.replace_data(moment.data)
    is_as_saved = "--old-routes" in words or (not model.exists and model.live == Release())
    _go_back(model, moment.release if is_as_saved else model.live.restored_to(moment.release, model.taken), outcome)
    _note_window(user, moment, must_open=True)
    if model.is_damaged and not outcome.was_struck:
        require(re.search("migration.*maintenance", outcome.output), Rule.TELLING, "the backup's mark is not mentioned")
    if not outcome.was_struck:
        model.undo = advised(outcome.output, DATA_ROLLBACK)


class Rebuild(Step, frozen=True):
    """Loses all machines, and rebuilds the cluster from its backups."""

    COMMANDS = ("cluster rebuild",)
    REQUESTS = 50

    @classmethod
    def weight(cls, model: Model) -> float:
        if not (model.exists and model.has_repository and model.backups):
            return 0
        saved = list(model.backups.values())[-1]
        has_changed = saved.release.routes != model.live.routes or model.is_in_maintenance
        return (FILES in saved.data) * (2 if has_changed else 0.3)

    def take(self, user: User) -> None:
        model = user.model
        fault = user.fault
        user.fault = None
        if model.cluster_backup is None:
            BackUpCluster().take(user)
        (user.folder / "recovery.key").write_text(user.site.ok("secret", "recovery-key"))
        (user.folder / "password").write_text(REPOSITORY_PASSWORD)
        saved = list(model.backups.values())[-1]
        newest = max(saved, model.cluster_backup, key=lambda moment: moment.order)
        wanted = newest.release.restored_to(saved.release, model.taken)
        had_window = model.cluster_backup.is_held or model.cluster_backup.failure is not None
        model.forget_releases()
        model.data = dict(saved.data)
        model.is_adopted = True
        model.live = wanted
        model.failure = saved.failure
        user.guarded = wanted
        user.stays_closed = had_window and newest is not saved
        known = set(model.backups)
        user.lose_cluster()
        user.fault = fault
        words = ["cluster", "rebuild", ADDRESS, "--recovery-key", "recovery.key", "--password-file", "password"]
        outcome = user.run(*words, "--old-machines-are-off")
        outcome.require_success()
        if outcome.status:
            user.insist(*words, "--old-machines-are-off")
        require(NEIGHBOUR in user.applications(), Rule.NEIGHBOUR, f"{NEIGHBOUR} was not restored")
        model.go_live(wanted)
        model.failure = None
        model.is_held = False
        if had_window and (user.stays_closed or user.window_advice()):
            model.is_held = model.cluster_backup.is_held
            if model.cluster_backup.failure is not None:
                model.failure = FailedMigration(is_repaired=True)
        _note_window(user, saved, must_open=True)
        for name in model.backups.keys() - known:  # The rebuild's own backup is made in the window that it has opened.
            model.backups[name] = replace(model.backups[name], failure=model.failure, is_held=model.is_held)
        model.schedules = set(model.cluster_backup.schedules)
        model.cluster_backup = None
        if model.password:
            user.set_password()
