"""Steps in which the administrator changes machines. Unless something goes wrong, they notify nobody."""

from __future__ import annotations

import re

from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.notify.damping import END_S, GROUP_S, PAUSE_S
from argosy_core.rules.troubles.failover.survival import ObstacleKind
from argosy_core.store.store import prefix_end

from ...rules import Rule, require
from ..admin import Admin
from ..model import QUEUE, SEARCH, PoolModel
from ..projects import JOB, LABEL
from .base import FleetStep, MachineStep, PoolStep
from .losses import FAILOVER_S, SLOW_PULL_S, spares_quorum

#: Virtual seconds within which a machine has rebooted. Units that cannot move hold it up for two minutes.
_REBOOT_S = 300
#: Minutes for which a reboot may keep an application down without an alarm, according to the manual.
_EXCUSED_MINUTES = 15
#: Virtual seconds of a run of the nightly job that a retirement meets.
_JOB_S = 50
#: Virtual seconds within which a machine that has returned to service runs the ingress.
_INGRESS_S = 10


class Add(PoolStep, frozen=True):
    """Adds an empty machine. The installation over SSH is not simulated."""

    COMMANDS = ("machine add",)
    WEIGHT = 2
    CHOICES = {"is_agent": (False, True, True), "gib": (2, 8, 64), "has_docker": (True, True, True, False)}

    is_agent: bool = True
    gib: int = 8
    has_docker: bool = True

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return not model.has_grown and len(model.servers) < 7

    def take(self, user: Admin) -> None:
        user.note(f"{user.site.add(self.is_agent, self.gib, self.has_docker)} joins")
        user.model.has_grown = True
        user.site.world.run(5)


class Drain(MachineStep, frozen=True):
    """Drains a machine. If a service cannot leave, the deadline stops it, and somebody must be told."""

    COMMANDS = ("machine drain",)
    WORK = "drain"
    MEETS_FAULTS = True
    REQUESTS = 3
    WEIGHT = 2.5
    CHOICES = {"is_slow": (False, False, True)}

    is_slow: bool = False  # the registry

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return not model.drained

    def take(self, user: Admin) -> None:
        site = user.site
        machine = user.machine_of(self.target)
        needing = user.needing(machine)
        user.model.drained.add(machine)
        if needing:
            self._outlast_deadline(user, machine, needing)
            return
        if self.is_slow:
            site.registry.pull_s = SLOW_PULL_S
        user.insist("machine", "drain", machine)
        require(not site.memory.users(machine), Rule.COMMAND, f"{machine} still runs containers")
        user.settle()
        require_brief_outages(user)

    def _outlast_deadline(self, user: Admin, machine: str, needing: list[str]) -> None:
        user.has_problem = True
        user.insist("machine", "drain", machine, "--no-block")
        user.site.world.run(10)
        user.site.world.run(user.checks_s)
        user.skip(minutes=61)
        user.site.world.run(15 + user.checks_s)
        for application in filter(user.judge.outage, needing):
            user.await_alarm(application)
        Undrain().take(user)


def require_brief_outages(user: Admin) -> None:
    """Check that this step's planned work has kept nothing down for longer than a failover may."""
    for outage in user.pager.outages:
        if outage.began >= user.step_began and not user.has_problem:
            is_brief = outage.last_seen - outage.began < FAILOVER_S + user.checks_s
            require(is_brief, Rule.ANSWERS, f"planned work has caused {outage}")


class Undrain(PoolStep, frozen=True):
    """Lets the drained machine take units again."""

    COMMANDS = ("machine undrain",)
    MEETS_FAULTS = True
    WEIGHT = 8

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return bool(model.drained)

    def take(self, user: Admin) -> None:
        user.insist("machine", "undrain", user.model.drained.pop())


class Reboot(MachineStep, frozen=True):
    """Reboots a machine in an orderly way. If it does not come back, it must be reported as lost."""

    COMMANDS = ("machine reboot", "lock release")
    WORK = "reboot"
    MEETS_FAULTS = True
    WEIGHT = 1.5
    CHOICES = {"returns": (True, True, False)}

    returns: bool = True

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return not model.drained and len(model.members) != 2

    def take(self, user: Admin) -> None:
        site = user.site
        name = user.machine_of(self.target)
        returns = self.returns or user.voters() == [name]
        site.systems[name].returns = returns
        needing = user.needing(name)
        user.has_problem |= SEARCH in needing  # It may have to start on too small a machine.
        user.allow_for_skips()
        if not spares_quorum(user, {name}):
            user.concern_all()

        def is_pending() -> bool:
            return site.machines[name].alive and user.ask("machine.updates")["round"]["state"] != "halted"

        user.ask("release.policy", policy={"commit_after": 2.0, "drain_limit": 20.0, "soak": 0.0})
        user.insist("machine", "reboot", name, "--no-block")
        user.wait(lambda: f"{name} has not rebooted" if is_pending() else "", seconds=_REBOOT_S + user.checks_s)
        if site.machines[name].alive:
            require(needing or user.has_problem, Rule.COMMAND, f"the reboot of {name} has halted without a reason")
            user.note("the round has halted, because a service does not work on another machine")
            user.has_problem = True
            user.settle_round()
            return
        site.world.run(10)
        if not returns:
            self._give_up(user, name, needing)
        elif not needing:
            user.settle()
            require_brief_outages(user)

    def _give_up(self, user: Admin, machine: str, needing: list[str]) -> None:
        user.note(f"{machine} does not come back")
        user.model.resting.update(needing)
        user.site.world.run(END_S + GROUP_S + PAUSE_S)  # An earlier round's alarm ends, which a skip would leave out.
        user.skip(minutes=_EXCUSED_MINUTES)
        user.model.resting.clear()
        for application in filter(user.judge.outage, needing):
            user.await_alarm(application)
        user.skip(minutes=61 - _EXCUSED_MINUTES)
        user.await_alarm(machine)
        user.insist("machine", "reboot", "--cancel")
        user.run("lock", "release", "--force", machine)

        def denial() -> str:
            is_lost = any(problem.id.startswith("machine-lost") for problem in user.problems())
            return "" if is_lost else f"doctor does not report that {machine} is lost"

        user.wait(denial, Rule.STATUS, every_s=10)


class Retire(MachineStep, frozen=True):
    """Retires a working machine, and switches it off. If the storage needs it, the printed advice is followed."""

    COMMANDS = ("machine retire",)
    WORK = "retirement"
    MEETS_FAULTS = True
    REQUESTS = 5
    WEIGHT = 2

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.servers) > 1

    def take(self, user: Admin) -> None:
        site = user.site
        model = user.model
        machine = user.machine_of(self.target)
        # A machine that was undrained a moment ago has yet to start its ingress, without which the command refuses.
        site.world.run_until(lambda: _count_ingresses(user) > 1, _INGRESS_S)
        has_room = all(user.judge.can_spare(machine, name, moves_data=True) for name in user.pool.applications)
        may_refuse = not has_room or model.members == [machine] or model.drained - {machine}
        site.avoided = machine
        outcome = user.run("machine", "retire", machine)
        if outcome.status and may_refuse:
            return
        if outcome.status and machine in user.storage_members():
            user.fault = None
            for advice in re.findall(r"(?m)^ +(argosy .*)", outcome.output):
                user.follow(advice)
            model.has_storage = bool(user.storage_members())
            outcome = user.run("machine", "retire", machine)
        outcome.require_success()
        site.discard(machine)
        model.drained.discard(machine)
        user.note(f"{machine} is switched off")
        site.world.run(5)
        user.outlast_volume_work()


def _count_ingresses(user: Admin) -> int:
    leader = user.site.fleet.leader()
    return len(leader.host.raft.view.store.range(SERVING, prefix_end(SERVING))) if leader else 0


class RetireDuringJob(FleetStep, frozen=True):
    """Retires the machine on which the nightly job has just begun. The run is not cut short."""

    WORK = "retirement"

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return "nightly job" in model.pool.traits and Retire.applies(model)

    def take(self, user: Admin) -> None:
        containers = user.site.containers
        job = user.start_job(_JOB_S)
        finished = containers.finished_jobs
        starts = containers.job_starts
        Retire(target=JOB).take(user)
        user.wait(lambda: f"{job.unit} still runs" * (job in containers.running()))
        is_whole = containers.finished_jobs > finished and containers.job_starts == starts
        require(is_whole, Rule.SERVICES, f"the retirement has cut the run of {job.unit} short")


class Label(PoolStep, frozen=True):
    """Takes the label that the queue needs from its machine. If it has no other, the label is put back."""

    COMMANDS = ("machine metadata",)
    WEIGHT = 3

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return QUEUE in model.pool.applications and model.pool.is_constrained

    def concerns(self, user: Admin) -> set[str]:
        return {QUEUE}

    def take(self, user: Admin) -> None:
        machine = user.machine_of("broker")
        can_move = user.judge.can_spare(machine, QUEUE)
        user.insist("machine", "metadata", machine, f"{LABEL}=no")
        if can_move:
            user.model.unlabelled.add(machine)
            containers = user.site.containers
            user.wait(lambda: "".join(found.unit for found in containers.running(QUEUE) if found.machine == machine))
            return
        user.site.world.run(15)
        if user.judge.outage(QUEUE):
            user.await_alarm(QUEUE)
        user.insist("machine", "metadata", machine, f"{LABEL}=yes")


class Rebalance(FleetStep, frozen=True):
    """Spreads the units evenly."""

    COMMANDS = ("cluster rebalance",)
    WORK = "rebalancing"
    MEETS_FAULTS = True

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.servers) > 1

    def take(self, user: Admin) -> None:
        user.insist("cluster", "rebalance", "--apply", "--per-minute", "60")
        user.site.world.run(10)


class SetVoters(PoolStep, frozen=True):
    """Changes how many machines vote."""

    COMMANDS = ("cluster voters",)
    WEIGHT = 0.4
    CHOICES = {"size": (1, 3)}

    size: int = 1

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.members) >= 3

    def take(self, user: Admin) -> None:
        user.insist("cluster", "voters", str(self.size))
        user.wait(lambda: "" if len(user.voters()) == self.size else f"{user.voters()} vote")


class DisableStorage(FleetStep, frozen=True):
    """Disables the storage, which is refused until its volumes have been made local."""

    COMMANDS = ("storage disable",)
    WEIGHT = 0.4

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return model.has_storage and not model.drained

    def take(self, user: Admin) -> None:
        require(user.run("storage", "disable").status, Rule.DATA, "the storage was disabled with its volumes")
        for application in user.site.containers.acknowledged:
            user.insist("volume", "localize", f"{application}.rows")
        user.insist("storage", "disable")
        user.model.has_storage = False
        user.outlast_volume_work()


class Harden(FleetStep, frozen=True):
    """Follows the advice of ``app status`` about local volumes, which begins with enabling the storage."""

    COMMANDS = ("storage enable",)
    WEIGHT = 3

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return not model.has_storage and not model.drained and len(model.members) >= 3

    def take(self, user: Admin) -> None:
        def fixes(application: str) -> list[str]:
            obstacles = user.verdict(application).obstacles
            return [obstacle.fix for obstacle in obstacles if obstacle.kind is ObstacleKind.LOCAL_VOLUME]

        for application in sorted(user.site.containers.homes):
            for fix in fixes(application):
                user.follow(fix)
        user.model.has_storage = True
        user.outlast_volume_work()
        require(not user.site.containers.homes, Rule.ADVICE, f"volumes are still local: {user.site.containers.homes}")
