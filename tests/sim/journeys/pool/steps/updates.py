"""Rounds of security updates, good and bad."""

from __future__ import annotations

from typing import Literal

import pytest

from fleet.updates.rounds import RETURN_S

from ...rules import Rule, require
from ..admin import Admin
from ..model import SEARCH, PoolModel
from ..projects import SERVICES
from .base import PoolStep
from .machines import require_brief_outages

#: Virtual seconds within which a machine has had its turn.
_TURN_S = 200
_POLICY = {"commit_after": 2.0, "drain_limit": 20.0, "trial_limit": 30.0}


class Update(PoolStep, frozen=True):
    """Lets all machines install an update of Docker. A good one notifies nobody, and a bad one halts the round."""

    COMMANDS = ("machine updates",)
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
        user.has_problem = bool(self.breaks) or SEARCH in needing
        number = user.ask("machine.updates")["round"]["number"]
        if number:
            user.skip(minutes=61)  # The cluster rests after a round.
        user.ask("release.policy", policy=_POLICY)
        updated: set[str] = set()
        with pytest.MonkeyPatch.context() as patch:
            for name in user.model.servers:
                self._offer(user, name, updated, patch)
            user.insist("machine", "updates", "enable", "--soak", "1s")
            seconds = _TURN_S * len(user.model.servers)
            if self.breaks == "health checks":
                seconds += RETURN_S  # A service that cannot move has until the turn's deadline to become healthy.
            user.wait(lambda: _progress(user, number), seconds=seconds, every_s=3)
        status = user.ask("machine.updates")["round"]
        user.note(f"{sorted(updated)} are updated, and the round is {status['state']} {status['reason']}")
        if self.breaks:
            require(status["state"] == "halted", Rule.STATUS, "a bad update has not halted the round")
            self._check_harm(user, {name for name in updated if site.servers[name].has_docker})
        elif SEARCH not in needing:  # It may fail on too small a machine, and is then taken back.
            require(updated == set(site.servers), Rule.COMMAND, f"a good update has stopped: {status['reason']}")
        _clean_up(user, updated)
        if not needing:
            user.settle()
            require_brief_outages(user)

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
        spared = [
            application
            for application in user.pool.applications
            if all(set(user.judge.places(application, service)) - harmed for service in SERVICES[application])
        ]
        user.await_working(spared, Rule.PLACEMENT)


def _progress(user: Admin, last_number: int) -> str:
    """Return what the new round is doing, or an empty string if it has ended or halted."""
    if not all(machine.alive for machine in user.site.fleet.machines):
        return "a machine is rebooting"
    status = user.ask("machine.updates")["round"]
    if status["number"] == last_number:
        return "no round has begun"
    return status["reason"] if status["state"] == "running" else ""


def _clean_up(user: Admin, updated: set[str]) -> None:
    """End the round, and repair what its packages have broken."""
    site = user.site
    user.insist("machine", "updates", "disable")
    user.insist("machine", "reboot", "--cancel")
    site.containers.sick_machines.clear()
    for name in updated:
        site.machines[name].place.runtime_failure = ""
    for container in site.containers.running():
        if container.number in site.containers.unhealthy:
            site.containers.report_health(container, True)
    for row in user.ask("machine.list"):
        if row["state"] == "quarantined":
            user.insist("machine", "undrain", row["name"])
