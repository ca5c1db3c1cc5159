"""Steps in which whole sites, providers and the links between them fail."""

from __future__ import annotations

from typing import Literal

from argosy_core.rules.cluster.voters import REPLACE_S
from argosy_core.rules.troubles.failover.survival import ObstacleKind

from ...rules import Rule, require
from ..admin import RECOVERY_S, Admin
from ..model import SEARCH, PoolModel
from .base import MachineStep, PoolStep
from .losses import FAILOVER_S, NOTICED_S, strike


class LoseSite(MachineStep, frozen=True):
    """Asks for the verdicts, and then takes away the whole site or provider of a machine."""

    COMMANDS = ("cluster release-brake",)
    WEIGHT = 26
    CHOICES = {
        "level": ("site", "site", "provider"),
        "is_cut_off": (False, False, True),
        "registry": ("", "slow", "refuses"),
        "lasts": (False, False, False, True),
        "is_sudden": (False, False, False, True),
    }

    level: Literal["site", "provider"] = "site"
    is_cut_off: bool = False  # and keeps running
    registry: Literal["", "slow", "refuses"] = ""
    lasts: bool = False  # until its votes have gone to standbys
    is_sudden: bool = False  # the cluster gets no time to prepare for it

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.domains("site")) > 1

    def take(self, user: Admin) -> None:
        level = self.level if len(user.model.domains(self.level)) > 1 else "site"
        if not self.is_sudden:
            user.wait(lambda: _timidity(user, level), Rule.TIMIDITY, every_s=5)
        machine = user.machine_of(self.target)
        (lost,) = (machines for machines in user.model.domains(level).values() if machine in machines)
        voters = set(user.voters())
        were_spread = not _majority(user, level)
        survivors = _survivors(user, level)
        strike(user, lost, self.is_cut_off, self.registry)
        user.site.world.run(NOTICED_S)
        user.await_working(survivors, Rule.SURVIVAL, FAILOVER_S - NOTICED_S)
        if 2 * len(voters - lost) <= len(voters):
            require(not survivors, Rule.SURVIVAL, f"the quorum is lost, although {survivors} got yes")
            return
        if 2 * len(lost) > len(user.model.servers) and user.judge.outages(user.pool.applications):
            _release_brake(user)
        if self.lasts and len(voters) < len(user.model.members):
            user.site.world.run(REPLACE_S)
            user.await_working(survivors, Rule.SURVIVAL, seconds=0)
            user.settle()
            user.wait(lambda: _majority(user, level) if were_spread else "", Rule.QUORUM, every_s=2)


def _survivors(user: Admin, level: str) -> list[str]:
    """Return the applications whose verdict is yes, and that are not about to be killed for their own use of memory."""
    victims = filter(None, map(user.site.memory.victim, user.model.servers))
    doomed = {victim.application for victim in victims}
    survivors = []
    for application in user.pool.applications:
        verdict = user.verdict(application).wider[level]
        user.note(f"{application} survives the loss of a {level}: {verdict.summary}")
        user.counts.update([f"{level} verdicts", f"{level} {verdict.answer}"])
        if verdict.answer == "yes" and application not in doomed:
            survivors.append(application)
    return survivors


def _release_brake(user: Admin) -> None:
    user.wait(user.lack_of_leader, Rule.QUORUM)
    user.site.world.run(NOTICED_S)
    user.insist("cluster", "release-brake", "--force")
    judge = user.judge
    stateless = {SEARCH}.intersection(user.pool.applications)
    user.wait(lambda: judge.outages(filter(judge.could_run, stateless)), Rule.PLACEMENT, 2 * RECOVERY_S)


def _majority(user: Admin, level: str) -> str:
    """Return the site or provider that has at least half of the votes."""
    voters = user.voters()
    for name, machines in user.model.domains(level).items():
        if 2 * len(machines.intersection(voters)) >= len(voters):
            return f"{name} has too many of the votes {voters}"
    return ""


def _timidity(user: Admin, level: str) -> str:
    """Return a verdict that is not yes, although three sites have votes, room and the data."""
    model = user.model
    domains = model.domains(level).values()
    size = len(user.voters())
    expendable_votes = sum(min(len(machines.intersection(model.members)), (size - 1) // 2) for machines in domains)
    if expendable_votes < size or model.drained:
        return ""
    if not all(user.judge.can_spare_all(machines, SEARCH) for machines in domains):
        return _majority(user, level)  # It could overload the machine of any other application.
    for application in user.pool.applications:
        has_data_everywhere = application == SEARCH or model.spread_members == user.storage_members()
        if has_data_everywhere and all(user.judge.can_spare_all(machines, application) for machines in domains):
            verdict = user.verdict(application).wider[level]
            if verdict.answer != "yes":
                return f"{application} gets {verdict.summary}"
    return ""


class SpreadOut(PoolStep, frozen=True):
    """Follows the advice of ``app status`` about the votes and the storage, as far as it needs no new machine."""

    WEIGHT = 8

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        has_choice = len(model.members) > 3 and len(model.domains("site")) > 2
        return has_choice and not model.drained

    def take(self, user: Admin) -> None:
        def advice() -> dict[str, ObstacleKind]:
            obstacles = user.verdict(user.pool.applications[0]).sites.obstacles
            return {obstacle.fix: obstacle.kind for obstacle in obstacles}

        for fix, kind in advice().items():
            if fix.startswith(("argosy cluster voters", "argosy storage spread")):
                user.follow(fix)
                user.wait(lambda kind=kind: f"{kind} remains" * (kind in advice().values()), Rule.ADVICE, every_s=5)
                if kind is ObstacleKind.STORAGE:
                    user.model.spread_members = user.storage_members()


class BreakPath(MachineStep, frozen=True):
    """Cuts the link between a machine and a voter in another site, until the cluster has come to rest."""

    WEIGHT = 4
    CHOICES = {"voter": (0, 1, 2)}

    voter: int = 0

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.members) >= 3 and model.pool.has_sites

    def take(self, user: Admin) -> None:
        servers = user.model.servers
        machine = user.machine_of(self.target)
        voters = user.voters()
        distant = [voter for voter in voters if servers[voter].site != servers[machine].site]
        if len(voters) < 3 or not distant:
            return
        other = distant[self.voter % len(distant)]
        user.note(f"{machine} and {other} cannot reach each other")
        user.has_problem = True
        user.concern_all()  # An application that the link splits moves together.
        user.site.cut_path(machine, other)
        user.site.world.run(2 * NOTICED_S)
        user.await_rest()
        user.await_working(user.pool.applications, Rule.PLACEMENT)
