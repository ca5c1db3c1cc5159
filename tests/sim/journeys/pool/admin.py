"""The person on a journey of the fleet, who runs commands, waits for what is promised, and is on call."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import msgspec
import pytest

from fleet.troubles.report import Problem, Report
from fleet.troubles.survival import Survival
from kernel.sim import Faults, World

from ...notify.pager import TOLD_S, Pager
from .. import project
from ..rules import Rule, check_alarms, require
from ..steps import Step
from ..user import REPOSITORY_PASSWORD, Outcome, Person
from . import projects
from .judge import Judge
from .model import GIB, SEARCH, Pool, PoolModel
from .site import PoolSite

#: Virtual seconds within which a cluster recovers once nothing is in its way. They include backoffs.
RECOVERY_S = 100
#: Virtual seconds within which the cluster knows how much memory a service uses.
_MEASURED_S = 12
#: Virtual seconds in which nothing may move at the end of a journey.
_REST_S = 15


class Admin(Person):
    """Between two steps all machines are on, and all applications work."""

    site: PoolSite
    judge: Judge
    model: PoolModel

    def __init__(self, folder: Path, pool: Pool) -> None:
        super().__init__(folder)
        self.pool = pool
        #: whether this step has a real problem, which justifies alarms
        self.has_problem = False
        self._deployed: list[str] = []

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
        for image in (project.DATABASE, projects.BROKER, projects.INDEX):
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
            if application in projects.URLS:
                self.set_secret(application)
            self.insist(*self.prepare_release(application))
            self._deployed.append(application)
        if SEARCH in pool.applications:
            self._fill_index()
        self.settle()
        if pool.is_labelled_late:
            self._label_sites()

    def _label_sites(self) -> None:
        before = self.site.containers.running()
        for server in self.pool.servers:
            self.ask("machine.metadata", machine=server.name, metadata=self.pool.labels_of(server))
        self.note("the machines get the labels of their sites")
        self.site.world.run(_REST_S)
        require(self.site.containers.running() == before, Rule.REST, "the labels have moved a unit")

    def take(self, step: Step) -> None:
        """Take a step, end its faults, and check the rules."""
        self.fault = step.fault
        self.step_began = self.site.world.now
        self.has_problem = False
        step.take(self)
        self.fault = None
        self.settle()
        if self.has_problem:
            self.note_problem()
        check_alarms(self.pager)
        self.counts["steps"] += 1

    def finish(self) -> None:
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
        """End all faults, and wait until everything works and the cluster says so."""
        self.site.repair()
        self.wait(self.lack_of_leader, Rule.QUORUM)
        self.wait(self._outage_after_relief, Rule.PLACEMENT)
        self.wait(self._unfinished, Rule.STATUS, every_s=2)
        self.wait(self._outage_after_relief, Rule.PLACEMENT)  # The first wait may have seen a copy that was cut off.
        for machine in self.site.fleet.machines:
            require(machine.failure is None, Rule.CRASH, f"{machine.name} has ended with {machine.failure!r}")

    def _keep_visiting(self) -> None:
        site = self.site
        for application in self._deployed:
            self.pager.note_visit(application, not self.judge.outage(application) or application in self.model.resting)
        # A service without data keeps running on a machine that is cut off, beside its replacement.
        site.fleet.books.kept |= {
            found.unit for found in site.containers.running() if found.service in ("web", "index")
        }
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
        return self.judge.outages(self.pool.applications)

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

    def run(self, *words: str, stdin: str = "") -> Outcome:
        """Type a command. If a fault gets in its way, repeat it when the machines are back."""
        outcome = self.enter(*words, stdin=stdin)
        if outcome.was_struck:
            self.wait(lambda: ", ".join(machine.name for machine in self.site.fleet.machines if not machine.alive))
            self.site.world.run(10)
        if outcome.was_struck and outcome.status:
            self.counts["interrupted"] += 1
            outcome = self.enter(*words, stdin=stdin)
        self.counts["refused"] += bool(outcome.status)
        return outcome

    def insist(self, *words: str, stdin: str = "") -> Outcome:
        outcome = self.run(*words, stdin=stdin)
        outcome.require_success()
        return outcome

    def follow(self, advice: str, stdin: str = "") -> None:
        """Run the commands that Argosy has printed."""
        for command in advice.split(" && "):
            self.run(*shlex.split(command)[1:], stdin=stdin).require_success(Rule.ADVICE)

    def prepare_release(self, application: str) -> list[str]:
        """Publish the newest image, and return the command that deploys an application."""
        image = project.image_of(self.model.version)
        self.site.publish(image)
        return projects.write(self.folder, self.pool, application, image)

    def set_secret(self, application: str) -> None:
        self.insist("secret", "set", projects.secret_of(application), stdin=str(self.model.secret))

    def cut_power(self, machine: int, seconds: float) -> None:
        self.note(f"{self.site.cut_power(machine, seconds)} loses power for {seconds} s")
        self.has_problem = True

    def outlast_volume_work(self) -> None:
        """Let the two minutes pass for which finished work on a volume still excuses the start of its services."""
        self.settle()
        self.skip(minutes=2)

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
