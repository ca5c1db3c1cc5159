"""Steps in which machines and links fail."""

from __future__ import annotations

from typing import Literal

from ....ports.images import RATE_LIMITED
from ...rules import Rule, require
from ..admin import RECOVERY_S, Admin
from ..model import OFFICE, SEARCH, SHOP, PoolModel
from .base import FleetStep, MachineStep, PoolStep

#: Virtual seconds within which an application works again after a loss that it was said to survive.
FAILOVER_S = 30
#: Virtual seconds of a slow download, which is too slow for that.
SLOW_PULL_S = 40
#: Virtual seconds after which the cluster has noticed a loss.
NOTICED_S = 8


class Lose(MachineStep, frozen=True):
    """Asks for the verdicts, and then takes a machine away."""

    COMMANDS = ("machine remove", "cluster remove")
    MEETS_FAULTS = True
    WEIGHT = 9
    CHOICES = {
        "is_cut_off": (False, False, False, True),
        "registry": ("", "slow", "refuses"),
        "lasts": (False, False, True),
        "removal": ("", "", "", "", "", "", "machine", "cluster"),
        "is_sudden": (False, False, True),
    }

    is_cut_off: bool = False  # and keeps running
    registry: Literal["", "slow", "refuses"] = ""
    lasts: bool = False  # until somebody is told
    removal: str = ""  # the group whose command removes it, if nothing needs it
    is_sudden: bool = False  # the cluster gets no time to prepare for it

    def take(self, user: Admin) -> None:
        site = user.site
        if not self.is_sudden and not user.model.faults:
            user.wait(lambda: _timidity(user), Rule.TIMIDITY, every_s=5)
        machine = user.machine_of(self.target)
        voters = user.voters()
        may_remove = not user.needing(machine) and machine not in user.storage_members()
        survivors = _survivors(user)
        strike(user, {machine}, self.is_cut_off, self.registry)
        site.world.run(NOTICED_S)
        user.await_working(survivors, Rule.SURVIVAL, FAILOVER_S - NOTICED_S + user.checks_s)
        parted = site.containers.parted
        require(OFFICE not in survivors or not parted, Rule.SURVIVAL, f"despite a yes, {'; '.join(parted)}")
        if machine in voters and user.model.is_quorum_at_risk:
            return
        if machine in voters and len(voters) < 3:
            site.world.run(125 * self.lasts)  # Only the heartbeat can tell.
            return
        judge = user.judge
        applications = user.pool.applications
        user.wait(lambda: judge.outages(filter(judge.could_run, applications)), Rule.PLACEMENT, 2 * RECOVERY_S)
        if self.lasts:
            if machine in user.model.drained:
                user.skip(minutes=24 * 60)  # For so long, somebody may be working on it.
            user.await_alarm(machine)
        user.await_working(survivors, Rule.SURVIVAL, seconds=0)
        if self.removal and may_remove and not user.model.faults:
            site.discard(machine)
            user.model.drained.discard(machine)
            user.insist(self.removal, "remove", machine)


def strike(user: Admin, machines: set[str], is_cut_off: bool, registry: str) -> None:
    """Take machines away at the same moment, perhaps while the registry is ``slow`` or ``refuses``."""
    site = user.site
    user.has_problem = True
    leader = site.fleet.leader()
    is_election_slowed = leader and leader.name in machines and not user.pool.has_real_timing
    if spares_quorum(user, machines) and not is_election_slowed:
        user.watch_over(machines)
    else:
        user.concern_all()
    if registry == "slow":
        user.note(f"downloads take {SLOW_PULL_S} s")
        site.registry.pull_s = SLOW_PULL_S
    elif registry == "refuses":
        user.note("the registry refuses all pulls")
        site.registry.refusal = RATE_LIMITED
    for machine in sorted(machines):
        units = [container.unit for container in site.memory.users(machine)]
        user.note(f"{machine} {'is cut off' if is_cut_off else 'loses power'}, with {units}")
        if not is_cut_off:
            site.switch_off(machine)
    if is_cut_off:
        site.isolate(*machines)


def spares_quorum(user: Admin, machines: set[str]) -> bool:
    """Return whether the other voters are certain to be a quorum."""
    voters = set(user.voters())
    if voters & machines and user.model.is_quorum_at_risk:
        return False
    return 2 * len(voters - machines) > len(voters)


def _survivors(user: Admin) -> list[str]:
    """Return the applications whose verdict is yes."""
    survivors = []
    for application in user.pool.applications:
        verdict = user.verdict(application)
        user.note(f"{application} survives a loss: {verdict.answer} {'; '.join(verdict.reasons)}")
        user.counts.update(["machine verdicts", f"machine {verdict.answer}"])
        if verdict.answer == "yes":
            survivors.append(application)
    return survivors


def _timidity(user: Admin) -> str:
    """Return a verdict that is not yes, although nothing is in the application's way."""
    model = user.model
    if len(user.voters()) < 3 or model.drained & user.storage_members():
        return ""
    if not all(user.judge.can_spare(machine, SEARCH) for machine in model.servers):
        return ""  # It could overload the machine of any other application.
    for application in user.pool.applications:
        if all(user.judge.can_spare(machine, application) for machine in model.servers):
            verdict = user.verdict(application)
            if verdict.answer != "yes":
                return f"{application} gets {verdict.answer}: {verdict.reasons}"
    return ""


class LoseLeaders(PoolStep, frozen=True):
    """Cuts the power of one leader after the other, each for a few seconds. The other machines notice nothing."""

    WEIGHT = 12

    times: int = 6

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return model.pool.has_real_timing and len(model.members) >= 3

    def take(self, user: Admin) -> None:
        world = user.site.world
        for _ in range(self.times):
            strike(user, {user.machine_of("leader")}, is_cut_off=False, registry="")
            world.run(4)
            user.site.repair()
            world.run(2 + world.random.random())
            user.wait(user.lack_of_leader, Rule.QUORUM)


class CutLink(MachineStep, frozen=True):
    """Cuts the link between a machine and one voter for a while."""

    CHOICES = {"voter": (0, 1, 2)}

    voter: int = 0

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.members) >= 3

    def take(self, user: Admin) -> None:
        machine = user.machine_of(self.target)
        others = [name for name in user.model.members if name != machine]
        other = others[self.voter % len(others)]
        user.note(f"{machine} and {other} cannot reach each other")
        user.has_problem = True
        user.watch_over({machine, other})
        user.site.world.cut = {(machine, other), (other, machine)}
        user.site.world.run(2 * NOTICED_S)


class LoseQuorum(FleetStep, frozen=True):
    """Switches off all voters but the database's. That keeps running even when unhealthy, as it could not start."""

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return model.has_storage and model.pool.heals

    def take(self, user: Admin) -> None:
        site = user.site
        (database,) = site.containers.of(SHOP, "db")
        others = [name for name in user.voters() if name != database.machine]
        if not others:
            return
        user.note(f"{', '.join(others)} lose power, and then the database turns unhealthy")
        user.has_problem = True
        for name in others:
            site.switch_off(name)
        site.world.run(NOTICED_S)
        site.containers.report_health(database, is_healthy=False)
        site.world.run(20)
        require(database in site.containers.running(), Rule.SERVICES, "a database that cannot start was stopped")


class ColdStart(FleetStep, frozen=True):
    """Cuts the power of all machines, which then boot one after the other. Every service waits for its own."""

    CHOICES = {"apart_s": (0, 2, 8), "is_reversed": (False, True)}

    apart_s: int = 2
    is_reversed: bool = False

    def take(self, user: Admin) -> None:
        site = user.site
        before = _positions(user)
        user.note(f"all machines lose power, and boot {self.apart_s} s apart")
        user.has_problem = True
        for machine in site.fleet.machines:
            site.switch_off(machine.name)
        site.world.run(20)
        for name in sorted(site.servers, reverse=self.is_reversed):
            site.machines[name].start()
            site.world.run(self.apart_s)
        user.settle()
        moved = _positions(user) - before
        require(not moved, Rule.REST, f"these units have not waited for their machines: {sorted(moved)}")


def _positions(user: Admin) -> set[tuple[str, str]]:
    return {(container.unit, container.machine) for container in user.site.containers.running()}
