"""Rounds of security updates, good and bad."""

from __future__ import annotations

from typing import Literal

import pytest

from argosy_core.rules.troubles.kinds import KINDS
from argosy_core.rules.troubles.trouble import Kind
from argosy_core.rules.updates import rounds

from ...rules import Rule, require
from ..admin import Admin
from ..model import SEARCH, PoolModel
from .base import FleetStep
from .machines import require_brief_outages

#: Virtual seconds within which a machine has had its turn.
_TURN_S = 200
#: Virtual seconds within which a machine that a round has left out is notified.
_NOTIFIED_S = KINDS[Kind.UPDATES_OVERDUE].delay_s + 60
#: Virtual seconds that a slow Docker needs to start.
_SLOW_ENGINE_S = 160
#: The default of `trial-limit`, which the other rounds shorten.
_TRIAL_S = 120.0
_POLICY = {"commit_after": 2.0, "drain_limit": 20.0, "trial_limit": 30.0}


class Update(FleetStep, frozen=True):
    """Lets all machines install an update of Docker. A good one notifies nobody, and a bad one halts the round."""

    COMMANDS = ("machine updates",)
    WORK = "round"
    MEETS_FAULTS = True
    WEIGHT = 1.5
    CHOICES = {"breaks": ("", "", "containers", "health checks")}

    #: A probe sees that no container starts. Only the applications show that their health checks fail.
    breaks: Literal["", "containers", "health checks"] = ""

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return not model.drained and len(model.members) != 2

    def take(self, user: Admin) -> None:
        site = user.site
        needing = {application for name in user.model.servers for application in user.needing(name)}
        has_fault = bool(user.model.faults) or SEARCH in needing  # It may fail on too small a machine.
        user.has_problem |= bool(self.breaks) or has_fault
        number = user.ask("machine.updates")["round"]["number"]
        if number:
            user.skip(minutes=61)  # The cluster rests after a round.
        user.allow_for_skips()
        self._prepare(user)
        updated: set[str] = set()
        with pytest.MonkeyPatch.context() as patch:
            if self.breaks == "containers":
                patch.setattr(rounds, "RETURN_S", _POLICY["trial_limit"])
            for name in user.model.servers:
                self._offer(user, name, updated, patch)
            user.insist("machine", "updates", "enable", "--soak", "1s")
            self._accompany(user)
            seconds = (_TURN_S + user.checks_s) * len(user.model.servers)
            if self.breaks == "health checks":
                seconds += (
                    rounds.RETURN_S
                )  # A service that cannot move has until the turn's deadline to become healthy.
            user.wait(lambda: _progress(user, number), seconds=seconds, every_s=3)
        status = user.ask("machine.updates")["round"]
        user.note(f"{sorted(updated)} are updated, and the round is {status['state']} {status['reason']}")
        if self.breaks and updated:
            require(status["state"] == "halted", Rule.STATUS, "a bad update has not halted the round")
            self._check_harm(user, {name for name in updated if site.servers[name].has_docker})
        elif updated != set(site.servers) or status["state"] == "halted":
            require(has_fault, Rule.PATCHING, f"the round is {status['state']} without a fault: {status['reason']}")
            user.wait(lambda: _silence(user), Rule.PATCHING, _NOTIFIED_S)
        _clean_up(user, updated)
        if not needing:
            user.settle()
            require_brief_outages(user)

    def _prepare(self, user: Admin) -> None:
        user.ask("release.policy", policy=_POLICY)

    def _accompany(self, user: Admin) -> None:
        """Do whatever else happens once the round has been enabled."""

    def _offer(self, user: Admin, name: str, updated: set[str], patch: pytest.MonkeyPatch) -> None:
        site = user.site
        system = site.systems[name]
        system.available = ["docker.io"]
        system.returns = True
        install_packages = system.install

        def install() -> None:
            install_packages()
            updated.add(name)
            if self.breaks == "containers":
                site.machines[name].place.runtime_failure = "runc has failed"
            elif self.breaks:
                site.containers.sick_machines.add(name)

        patch.setattr(system, "install", install)

    def _check_harm(self, user: Admin, harmed: set[str]) -> None:
        """Somebody is told, and all applications work that the other machines can run."""
        if self.breaks == "containers":
            require(len(harmed) == 1, Rule.PLACEMENT, f"the update has reached {sorted(harmed)}")
        user.await_alarm("has halted")
        if len(user.model.servers) == 1 and self.breaks == "health checks":
            for outage in user.pager.outages:
                if outage.began >= user.step_began:  # It is a part of the reboot until the checks have a verdict.
                    outage.began += user.checks_s
        spared = [
            application
            for application in user.pool.applications
            if all(
                set(user.judge.places(application, service)) - harmed for service in user.judge.services(application)
            )
        ]
        user.await_working(spared, Rule.PLACEMENT)


class UpdateAwkwardly(Update, frozen=True):
    """Updates a single server, which meets something harmless after its reboot."""

    MEETS_FAULTS = False
    WEIGHT = 3
    CHOICES = {"meets": ("slow engine", "nightly job")}

    meets: Literal["slow engine", "nightly job"] = "slow engine"

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.servers) == 1 and not model.drained

    @classmethod
    def choices(cls, model: PoolModel) -> dict[str, tuple[object, ...]]:
        return cls.CHOICES if "nightly job" in model.pool.traits else {}

    def _prepare(self, user: Admin) -> None:
        user.has_problem = True
        user.ask("release.policy", policy=_POLICY | {"trial_limit": _TRIAL_S})
        if self.meets == "nightly job":
            user.start_job(seconds=1)
            user.site.world.run(5)
            user.skip_to_job(early_s=_TURN_S)

    def _accompany(self, user: Admin) -> None:
        site = user.site
        (machine,) = site.fleet.machines
        user.wait(lambda: f"{machine.name} has not rebooted" * machine.alive, seconds=_TURN_S)
        if self.meets == "slow engine":
            user.note(f"Docker answers only after {_SLOW_ENGINE_S} s")
            user.model.resting.update(user.pool.applications)  # The outage is a part of the reboot, and needs no alarm.
            machine.place.has_engine = False
            site.world.run(_SLOW_ENGINE_S)
            machine.place.has_engine = True
            user.await_working(user.pool.applications, Rule.AVAILABILITY)
            user.model.resting.clear()
            return
        job = user.start_job(seconds=3600)
        user.await_working(user.pool.applications, Rule.AVAILABILITY)
        site.world.run(user.checks_s)
        user.skip(minutes=20)
        site.world.run(10)
        site.containers.finish_job(job)


def _progress(user: Admin, last_number: int) -> str:
    """Return what the new round is doing, or an empty string if it has ended or halted."""
    if not all(machine.alive for machine in user.site.fleet.machines):
        return "a machine is rebooting"
    status = user.ask("machine.updates")["round"]
    if status["number"] == last_number:
        return "no round has begun"
    return status["reason"] if status["state"] == "running" else ""


def _silence(user: Admin) -> str:
    """Return a complaint unless somebody has been told that updates are missing."""
    is_told = any("security updates" in alarm for alarm in user.pager.standing())
    return "" if is_told else f"nobody was told that machines lack their updates: {user.pager.target.titles}"


def _clean_up(user: Admin, updated: set[str]) -> None:
    """End the round, and repair what its packages have broken."""
    site = user.site
    user.insist("machine", "updates", "disable")
    site.containers.sick_machines.clear()
    for name in updated:
        site.machines[name].place.runtime_failure = ""
    for container in site.containers.running():
        is_sick = (container.application, container.service) in site.containers.sick
        if container.number in site.containers.unhealthy and not is_sick:
            site.containers.report_health(container, True)
    user.settle_round()
