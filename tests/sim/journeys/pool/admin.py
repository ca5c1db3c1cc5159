"""The person on a journey of the fleet, who runs commands, waits for what is promised, and is on call."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
import pytest

from argosy_core.rules.troubles.failover.survival import Survival
from argosy_core.rules.troubles.report import Problem, Report
from kernel.errors import Exit
from kernel.sim import Faults, World

from ...notify.pager import TOLD_S, Pager
from ...ports.images import RATE_LIMITED
from .. import project
from ..containers import Container
from ..rules import Rule, check_alarms, require
from ..site import DAY_S
from ..user import REPOSITORY_PASSWORD, Outcome, Person
from . import projects
from .containers import INTERVAL_S
from .judge import Judge
from .model import GIB, OFFICE, SEARCH, Fault, Pool, PoolModel
from .site import PoolSite
from .watch import Watch

if TYPE_CHECKING:
    from .steps.base import PoolStep

#: Virtual seconds within which a cluster recovers once nothing is in its way. They include backoffs.
RECOVERY_S = 100
#: Virtual seconds within which the cluster knows how much memory a service uses.
_MEASURED_S = 12
#: Virtual seconds in which nothing may move at the end of a journey.
_REST_S = 15
#: Virtual seconds for which lasting faults may hold up a command, before they are repaired.
_HELD_UP_S = 150
#: Virtual seconds within which a drain must end.
_DRAIN_S = 300
#: So many elections while a command waits mean that the leadership goes back and forth.
_ELECTIONS_MAX = 3


class Admin(Person):
    """Between two steps all machines are on, and all applications work that the lasting faults allow."""

    site: PoolSite
    judge: Judge
    model: PoolModel

    def __init__(self, folder: Path, pool: Pool) -> None:
        super().__init__(folder)
        self.pool = pool
        #: whether this step has a real problem, which justifies alarms
        self.has_problem = False
        #: the virtual seconds that the first health checks add to the start of an application
        self.checks_s = 2 * INTERVAL_S if pool.has_default_checks else 0
        self.watch: Watch | None = None
        self._deployed: list[str] = []
        self._first_term = 0  # of this step

    # -- the course of a journey ----------------------------------------------------------------------------

    def set_up(self) -> None:
        """Start the cluster, and deploy the applications."""
        pool = self.pool
        patch = self.enter_context(pytest.MonkeyPatch.context())
        site = PoolSite(self.enter_context(World(pool.seed, Faults())), self.folder, pool, patch)
        self.callback(site.backups.kill_all)
        site.before_request = self._before_request
        self.site = site
        self.model = PoolModel(pool, site.servers)
        self.judge = Judge(site, self.model)
        self.pager = Pager(site.fleet, site.targets)
        self._keep_visiting()
        for image in (project.DATABASE, projects.BROKER, projects.INDEX, projects.TOOL, projects.NOTES):
            site.publish(image)
        site.ask("secret.set", {"name": "restic-password", "value": REPOSITORY_PASSWORD.encode()})
        if pool.has_sites and len(self.model.members) == 4:
            self.ask("cluster.voters", size=3)  # A fourth founder votes, whereas a machine that joins would stand by.
        if pool.has_storage:
            members = self.model.members if pool.has_sites else self.model.members[:3]
            self.insist("storage", "enable", *(f"--machine={name}" for name in members))
            has_three_sites = len({site.servers[name].site for name in members}) == 3
            if has_three_sites and (len(members) == 3 or not pool.is_labelled_late):
                self.model.spread_members = set(members)
            self.model.has_storage = True
        for application in pool.applications:
            if application in projects.URLS and application != OFFICE:
                self.set_secret(application)
            self.insist(*self.prepare_release(application))
            self._deployed.append(application)
        if SEARCH in pool.applications:
            self._fill_index()
        self.settle()
        if pool.is_labelled_late:
            self._label_sites()
        site.containers.has_default_checks = pool.has_default_checks  # Waiting for them so far would test nothing.

    def _before_request(self, verb: str) -> None:
        if "unnamed volume" in self.pool.traits and OFFICE not in self._deployed:
            # A deployment that cannot examine the image leaves its volume without a name.
            self.site.registry.refusal = RATE_LIMITED if verb == "image.volumes" else ""
        self._lose_patience()
        super()._before_request(verb)

    def _lose_patience(self) -> None:
        """Repair the lasting faults if they may have held up this step for long."""
        if self.model.faults and self.site.world.now > self.step_began + _HELD_UP_S:
            elections = self._term() - self._first_term
            require(elections < _ELECTIONS_MAX, Rule.REST, f"the leader has changed {elections} times")
            self._end_faults(*self.model.faults)

    def _term(self) -> int:
        leader = self.site.fleet.leader()
        return leader.host.raft.view.raft.term if leader else self._first_term

    def _end_faults(self, *faults: Fault) -> None:
        for fault in faults:
            self.note(f"the {fault} is repaired")
            del self.model.faults[fault]
            self.site.end_fault(fault)

    def _recover_from(self, *faults: Fault) -> None:
        """End faults, and wait until the cluster has noticed that, and has finished what it did about them."""
        self._end_faults(*faults)
        self.site.world.run(_REST_S)
        self.settle()

    def watch_over(self, concerned: set[str], work: str = "") -> None:
        """From now on, let nothing restart but what belongs to these machines and applications."""
        self.watch = Watch(self.site, self.model, self.judge, work, concerned)

    def concern_all(self) -> None:
        """Note that any container may restart in the rest of this step."""
        if self.watch is not None:  # A step outside a journey begins without one.
            self.watch.concerned.update(self.pool.applications)

    def _label_sites(self) -> None:
        before = self.site.containers.running()
        for server in self.pool.servers:
            self.ask("machine.metadata", machine=server.name, metadata=self.pool.labels_of(server))
        self.note("the machines get the labels of their sites")
        self.site.world.run(_REST_S)
        require(self.site.containers.running() == before, Rule.REST, "the labels have moved a unit")

    def take(self, step: PoolStep) -> None:
        """Take a step, end the faults whose time is over, and check the rules."""
        faults = self.model.faults
        self.fault = step.fault
        self.step_began = self.site.world.now
        self.has_problem = bool(faults)
        self._first_term = self._term()
        for fault in faults:
            faults[fault] -= 1
        self.watch_over(step.concerns(self), step.WORK)
        step.take(self)
        self.fault = None
        self.settle()
        self.watch.look()
        self.watch = None
        if over := [fault for fault, steps in faults.items() if not steps]:
            self._recover_from(*over)
        if self.has_problem:
            self.note_problem()
        check_alarms(self.pager)
        self.counts["steps"] += 1

    def finish(self) -> None:
        if self.model.faults:
            self._recover_from(*self.model.faults)
            self.note_problem()
        self.await_rest()
        self.wait(lambda: "; ".join(problem.summary for problem in self.critical_problems()), Rule.STATUS, every_s=10)
        check_alarms(self.pager)

    def await_rest(self) -> None:
        """Wait until no unit, vote or leadership moves any more."""
        fleet = self.site.fleet

        def positions() -> str:
            leader = fleet.leader()
            return f"{fleet.books.starts} starts, the voters {self.voters()} and the leader {leader and leader.name}"

        def movement() -> str:
            before = positions()
            self.site.world.run(_REST_S)
            after = positions()
            return "" if after == before else f"{before} have become {after}"

        self.wait(movement, Rule.REST, seconds=2 * _REST_S)

    def settle(self) -> None:
        """End the faults that do not last, and wait until everything works and the cluster says so."""
        rule = Rule.AVAILABILITY if self.watch and self.watch.work else Rule.PLACEMENT
        self.site.repair()
        self.wait(self.lack_of_leader, Rule.QUORUM)
        self.wait(self._outage_after_relief, rule, RECOVERY_S + self.checks_s)
        if not self.model.faults:
            self.wait(self._unfinished, Rule.STATUS, RECOVERY_S + self.checks_s, every_s=2)
        self.wait(self._outage_after_relief, rule)  # The first wait may have seen a copy that was cut off.
        for machine in self.site.fleet.machines:
            require(machine.failure is None, Rule.CRASH, f"{machine.name} has ended with {machine.failure!r}")

    def _keep_visiting(self) -> None:
        site = self.site
        for application in self._deployed:
            self.pager.note_visit(application, not self.judge.outage(application) or application in self.model.resting)
        # A service without data keeps running on a machine that is cut off, beside its replacement.
        # So does one whose only volume is its image's, because the replacement has a new one.
        site.fleet.books.kept |= {
            found.unit
            for found in site.containers.running()
            if project.ROWS not in found.mounts or found.service == "notes"
            if found.service not in ("migrate", "mailer", projects.JOB)
        }
        if self.watch:
            self.watch.look()
        site.world.call_later(1.0, self._keep_visiting)

    def _fill_index(self) -> None:
        """Let the search grow. Unless its file states its size, it stays within what its first machine has."""
        memory = self.site.memory
        (container,) = self.site.containers.running(SEARCH)
        appetite = self.pool.search_gib * GIB
        if self.pool.search_states not in ("limit", "reservation"):
            appetite = min(appetite, memory.size(container.machine) * 5 // 8)
        memory.appetites[SEARCH] = appetite
        self.note(f"{SEARCH} uses {appetite / GIB:g} GiB on {container.machine}")
        require(not memory.victim(container.machine), Rule.PLACEMENT, f"{container.machine} is too small for {SEARCH}")
        self.site.world.run(_MEASURED_S)

    def _outage_after_relief(self) -> str:
        """Return what does not work. A search on too small a machine is shrunk, because the large one may be gone."""
        memory = self.site.memory
        if memory.is_exceeded and not memory.is_relieved and self.has_problem:
            self.note(f"{SEARCH} is emptied, to fit its machine")
            memory.is_relieved = True
        applications = self.pool.applications
        return self.judge.outages(filter(self.judge.could_run, applications) if self.model.faults else applications)

    def lack_of_leader(self) -> str:
        return "" if self.site.fleet.leader() else "the cluster has no leader"

    def _unfinished(self) -> str:
        states = {row["name"]: row["state"] for row in self.ask("machine.list")}
        for name in self.model.servers:
            if states.get(name) not in (("drained", "draining") if name in self.model.drained else ("ready",)):
                return f"{name} is {states.get(name)}"
        for row in self.ask("app.list"):
            if row["state"] != "running":
                return f"{row['app']} is {row['state']}: {row['detail']}"
        if self.model.has_storage and not self.model.drained and self.ask("storage.status")["state"] != "healthy":
            return "the storage is not healthy"
        return str(self.ask("cluster.operations")["operations"] or "")

    # -- commands -------------------------------------------------------------------------------------------

    def enter(self, *words: str, stdin: str = "") -> Outcome:
        """Type a command. A drain exits after a minute even if it advances, so it is repeated."""
        deadline = self.site.world.now + _DRAIN_S
        outcome = super().enter(*words, stdin=stdin)
        while words[:2] == ("machine", "drain") and outcome.status == Exit.TIMED_OUT and self.site.world.now < deadline:
            again = super().enter(*words, stdin=stdin)
            outcome = replace(again, was_struck=outcome.was_struck or again.was_struck)
        return outcome

    def run(self, *words: str, stdin: str = "") -> Outcome:
        """Type a command. If a fault gets in its way, repeat it when that is over."""
        outcome = self._enter_past_strike(words, stdin)
        if outcome.status and self.model.faults:
            self.counts["interrupted"] += 1
            self.settle()
            self._recover_from(*self.model.faults)
            outcome = self._enter_past_strike(words, stdin)
        self.counts["refused"] += bool(outcome.status)
        return outcome

    def _enter_past_strike(self, words: Sequence[str], stdin: str) -> Outcome:
        outcome = self.enter(*words, stdin=stdin)
        if outcome.was_struck:
            self.wait(lambda: ", ".join(machine.name for machine in self.site.fleet.machines if not machine.alive))
            self.site.world.run(10)
        if outcome.was_struck and outcome.status:
            self.counts["interrupted"] += 1
            outcome = self.enter(*words, stdin=stdin)
        return outcome

    def insist(self, *words: str, stdin: str = "") -> Outcome:
        outcome = self.run(*words, stdin=stdin)
        outcome.require_success()
        return outcome

    def follow(self, advice: str, stdin: str = "") -> None:
        """Run the commands that Argosy has printed."""
        self.concern_all()
        for command in advice.split(" && "):
            self.run(*shlex.split(command)[1:], stdin=stdin).require_success(Rule.ADVICE)

    def prepare_release(self, application: str, flaw: str = "") -> list[str]:
        """Publish the newest image, and return the command that deploys an application."""
        image = project.image_of(self.model.version, flaw)
        self.site.publish(image)
        return projects.write(self.folder, self.pool, application, image)

    def set_secret(self, application: str) -> None:
        self.insist("secret", "set", projects.secret_of(application), stdin=str(self.model.secret))

    def cut_power(self, machine: int, seconds: float) -> None:
        self.note(f"{self.site.cut_power(machine, seconds)} loses power for {seconds} s")
        self.has_problem = True
        self.watch.has_loss = True
        self.concern_all()

    def settle_round(self) -> None:
        """End a round that may have halted, and the quarantines that it has left."""
        self.insist("machine", "reboot", "--cancel")
        for row in self.ask("machine.list"):
            if row["state"] == "quarantined":
                self.insist("machine", "undrain", row["name"])

    def outlast_volume_work(self) -> None:
        """Let the two minutes pass for which finished work on a volume still excuses the start of its services."""
        self.settle()
        self.skip(minutes=2)

    def allow_for_skips(self) -> None:
        """Accept alarms about a reboot if the clock has jumped, and services need long enough to raise one.

        The reboot lock is dated in the log's time, which does not jump, so its excuse would seem to have ended.
        """
        has_jumped = any(machine.offset for machine in self.site.fleet.machines)
        self.has_problem |= has_jumped and self.pool.has_default_checks

    def skip_to_job(self, early_s: float = 1) -> None:
        """Let the time pass until just before the nightly job is due."""
        self.note("the night comes")
        self.site.skip((projects.JOB_DUE_S - early_s - self.site.clock.time()) % DAY_S)

    def start_job(self, seconds: float) -> Container:
        """Return the nightly job once it has begun a run of this length."""
        containers = self.site.containers
        containers.job_s = seconds
        self.skip_to_job()
        self.wait(lambda: "" if containers.of(OFFICE, projects.JOB) else "the job has not begun")
        containers.job_s = 1
        return containers.of(OFFICE, projects.JOB)[0]

    def skip(self, minutes: int) -> None:
        self.note(f"{minutes} minutes pass")
        self.site.skip(minutes * 60)

    # -- looking things up ----------------------------------------------------------------------------------

    def ask(self, verb: str, **arguments: object) -> Any:
        return self.site.ask(verb, arguments)

    def voters(self) -> list[str]:
        return self.ask("cluster.voters")["voters"]

    def storage_members(self) -> set[str]:
        if not self.model.has_storage:
            return set()
        return {member["machine"] for member in self.ask("storage.status")["machines"]}

    def verdict(self, application: str) -> Survival:
        return msgspec.convert(self.ask("app.status", name=application)["survival"], Survival)

    def problems(self) -> list[Problem]:
        return msgspec.convert(self.ask("doctor"), Report).problems

    def critical_problems(self) -> list[Problem]:
        return [problem for problem in self.problems() if problem.severity == "critical"]

    def machine_of(self, target: str) -> str:
        """Return the machine that a step means: that of a service, the leader, or the last one."""
        for container in self.site.containers.running():
            if container.service == target:
                return container.machine
        return self.site.fleet.leader().name if target == "leader" else list(self.model.servers)[-1]

    def needing(self, machine: str) -> list[str]:
        """Return the applications that may not work without a machine."""
        return [name for name in self.pool.applications if not self.judge.can_spare(machine, name)]

    # -- waiting --------------------------------------------------------------------------------------------

    def wait(
        self, objection: Callable[[], str], rule: Rule = Rule.COMMAND, seconds: float = RECOVERY_S, every_s: float = 1
    ) -> None:
        """Wait until there is no objection. One that lasts breaks the rule."""
        world = self.site.world
        deadline = world.now + seconds
        while found := objection():
            require(world.now < deadline, rule, f"after {seconds:g} s: {found}")
            world.run(every_s)
            if rule is Rule.COMMAND:
                self._lose_patience()

    def await_working(self, applications: Sequence[str], rule: Rule, seconds: float = RECOVERY_S) -> None:
        self.wait(lambda: self.judge.outages(applications), rule, seconds)

    def await_alarm(self, *subjects: str) -> None:
        """Wait for an alarm that names one of the subjects, and then for one about each critical problem."""

        def silence(words: Sequence[str]) -> str:
            alarms = "\n".join(self.pager.standing())
            if any(word in alarms for word in words):
                return ""
            return f"nobody was told of {' or '.join(words)}: {self.pager.target.titles}"

        def untold_problems() -> str:
            about = ([problem.summary, problem.app, problem.machine] for problem in self.critical_problems())
            return "".join(silence(list(filter(None, words))) for words in about)

        self.has_problem = True
        self.wait(lambda: silence(subjects), Rule.ALARMS, TOLD_S)
        self.wait(untold_problems, Rule.ALARMS, TOLD_S, every_s=15)
