"""Judges a trial as a visitor would, and compares that with what the command has said. All limits are here."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from argosy.cli.following import INTERRUPTED

from .cluster import REBOOT_S
from .operations import Novelty
from .programs import CHECK_S, RETRIES, Program
from .project import NEW, OLD
from .sites import APP, DATABASE
from .table import Combination
from .trial import Report, Trial
from .visitors import Request, Result

#: The seconds for which the manual promises to hold a request.
HOLD_S = 45.0
#: The seconds that nobody notices.
UNNOTICED_S = 1.0
#: The seconds that visitors may wait for each service that stops first, beyond the time that it takes to start.
OVERHEAD_S = 5.0
#: The seconds by which the loss of the leader may delay them.
ELECTION_S = 8.0
#: The seconds after the evidence of a failure within which what worked before must be started again.
RETURN_S = 30.0
#: The seconds after its start at which an instance that gives no evidence has failed.
DEADLINE_S = 300.0
#: The exits that are evidence of a failure: if visitors wait for the instance, and otherwise.
EXITS_WITH_VISITORS = 2
EXITS = 6
#: The seconds around a crash, or the loss of a machine, in which requests are still on their way to it.
IN_FLIGHT_S = 2.0
#: The seconds by which a command may be wrong about an outage.
REPORT_S = 5.0
#: The seconds for which an overlap may make a site hang.
HANG_S = 25.0
#: The seconds for which a stop then waits for the requests in flight, by docs/reference/restarts.md. New ones are held.
FINISH_S = 30.0
#: The number of lines at the end of a command's output that a person reads.
LAST_LINES = 12


class Outcome(Enum):
    SUCCEEDS = "it succeeds"
    REFUSES = "it refuses or waits, and has stopped nothing"
    FAILS_BESIDE = "it fails, after starting first"
    FAILS = "it fails, after stopping first"


class Rule(Enum):
    DATA = "no acknowledged write is lost, and a volume has one writer"
    SITE = "the site works in the end"
    SUCCESS = "it succeeds unless a fault prevents that"
    LEFTOVERS = "no container is left over"
    REQUESTS = "no request fails"
    WAITS = "visitors wait only for what stops first"
    RETURN = "what worked is started again soon"
    STATUS = "the command's status is right"
    CAUSE = "the command names the cause"
    REMEDY = "a refusal names a remedy"
    OUTAGE = "the command states the outage"


class Violation(NamedTuple):
    rule: Rule
    detail: str

    def __str__(self) -> str:
        return f"{self.rule.name}: {self.detail}"


class Concession(Enum):
    """The expected result of the combinations in which no design could reach one of the outcomes, with its reason."""

    STAYS_DOWN = "A restart that stops first has nothing to return to, since no further start works."
    OUTLASTS_HOLD = "A service that must stop first cannot answer while it migrates, and no request waits that long."
    HANGS = "Only requests that get no answer show that the old instance blocks the new one."
    AWAITS_REBOOT = "A service that cannot leave its machine is down while that reboots."
    AWAITS_CLIENT = (
        "A proxy cannot reach a service's new port until it is replaced itself, which waits for that service."
    )
    LOSES_DATA_HOME = "The only copy of a local volume is on the machine that is lost."


def concession_for(case: Combination) -> Concession | None:
    operation = case.operation
    condition = case.condition
    if operation.novelty is Novelty.START and condition.is_fatal and not case.starts_first:
        return Concession.STAYS_DOWN
    if condition.name == "migrates" and not case.starts_first:
        return Concession.OUTLASTS_HOLD
    if condition.name == "awaits_lock":
        return Concession.HANGS
    if operation.name == "round" and case.leaves_data:
        return Concession.AWAITS_REBOOT
    if operation.name == "new_port" and case.subject is not case.site.entry:
        return Concession.AWAITS_CLIENT
    if condition.name == "destination_lost" and not operation.has_storage:
        return Concession.LOSES_DATA_HOME
    return None


def must_succeed(case: Combination) -> bool:
    if case.leaves_data:
        return False
    if case.condition.name == "sick_dependency":
        # Only a service that would wait for the dependency at its next start is a reason not to succeed.
        main = case.site.service(case.site.main)
        return case.subject.name == DATABASE or (case.operation.novelty is Novelty.MACHINE and main.restarts)
    return not case.condition.cause


class Judge:
    """Lists the rules that a finished trial has broken."""

    def __init__(self, trial: Trial, report: Report) -> None:
        self._trial = trial
        self._case = trial.case
        self._report = report
        self._concession = concession_for(trial.case)
        self._last_lines = "\n".join(report.output.strip().splitlines()[-LAST_LINES:])
        self._requests = [one for one in trial.visitors.requests if one.began >= trial.began and one.ended]
        self._started = [program for program in trial.programs.all if program.began >= trial.began]
        self._stopped = [program for program in trial.old_programs if not (program.is_alive or program.has_exited)]
        self.outcome = self._outcome()

    def _outcome(self) -> Outcome:
        trial = self._trial
        if self._case.operation.is_done(trial) and trial.works():
            return Outcome.SUCCEEDS
        if any(program.service is trial.subject for program in self._stopped) or not trial.works():
            return Outcome.FAILS
        return Outcome.FAILS_BESIDE if self._stopped or trial.new_programs else Outcome.REFUSES

    def violations(self) -> list[Violation]:
        """Return the first violation of each rule."""
        checks = [self._check_data(), self._check_jobs(), self._check_command()]
        if self._concession not in (Concession.STAYS_DOWN, Concession.LOSES_DATA_HOME):
            checks += [self._check_end(), self._check_requests(), self._check_return(), self._check_outage()]
        first: dict[Rule, Violation] = {}
        for check in checks:
            for violation in check:
                first.setdefault(violation.rule, violation)
        return list(first.values())

    # -- what remains -------------------------------------------------------------------------------

    def _check_data(self) -> Iterator[Violation]:
        trial = self._trial
        yield from (Violation(Rule.DATA, damage) for damage in trial.programs.damage)
        if self.outcome is Outcome.SUCCEEDS and trial.new_programs and trial.new_programs[0].version == NEW:
            for program in self._started:
                is_behind = program.version == OLD and program.began > trial.new_programs[0].began
                if is_behind and program.service is trial.subject:
                    yield Violation(Rule.DATA, f"{program} starts behind the new version")

    def _check_jobs(self) -> Iterator[Violation]:
        trial = self._trial
        if self.outcome is not Outcome.SUCCEEDS or not self._case.operation.changes_jobs:
            return
        for job in (service for service in trial.site.services if service.is_job):
            runs = (one for one in self._started if one.service is job and one.version == NEW)
            if not any(run.ended <= trial.new_programs[0].began for run in runs):
                yield Violation(Rule.DATA, f"the new version starts before {job.name} has run")

    def _check_end(self) -> Iterator[Violation]:
        trial = self._trial
        last = trial.visitors.requests[-5]
        if not trial.works() or last.result is not Result.ANSWERED:
            yield Violation(Rule.SITE, last.why or "a service is down")
        if must_succeed(self._case) and self.outcome is not Outcome.SUCCEEDS:
            yield Violation(Rule.SUCCESS, self.outcome.value)
        if self._case.leaves_data and self.outcome is Outcome.SUCCEEDS and self._concession is None:
            yield Violation(Rule.DATA, "it succeeds, and leaves a written file behind")
        for service in trial.site.services:
            replicas = trial.project.replicas(service.name) if self.outcome is Outcome.SUCCEEDS else service.replicas
            running = trial.programs.running(service.name)
            if len(running) > (0 if service.is_job else replicas) or not all(map(trial.is_sound, running)):
                yield Violation(Rule.LEFTOVERS, ", ".join(map(str, running)))
            elif not service.is_job and len(running) < replicas:
                yield Violation(Rule.SITE, f"{service.name} has {len(running)} of {replicas} instances")

    def _check_return(self) -> Iterator[Violation]:
        trial = self._trial
        if self.outcome is not Outcome.FAILS or not trial.new_programs:
            return
        stops = [one.ended for one in self._stopped if one.service is trial.subject]
        if self._case.operation.name == "drained_release" and self._case.starts_first:
            stops = [time for time in stops if time < trial.new_programs[-1].ended]  # Afterwards, the drain moves it.
            if not stops:
                return
        if self._case.starts_first and not trial.losses and stops:
            yield Violation(Rule.RETURN, "the old instance is stopped, although its successor has never worked")
        first = trial.new_programs[0]
        others = (one for one in self._started if one.service is trial.subject and one not in trial.new_programs)
        late_s = min((one.began for one in others if one.began > first.began), default=math.inf) - self._evidence_at()
        if late_s > RETURN_S and not self._has_kept_replica():
            yield Violation(Rule.RETURN, f"{trial.subject.name} is started again {late_s:.0f} s after the evidence")

    def _has_kept_replica(self) -> bool:
        return any(old.is_alive and old.service is self._trial.subject for old in self._trial.old_programs)

    def _evidence_at(self) -> float:
        """Return when the failure of the first new instance was evident, or else its deadline."""
        trial = self._trial
        first = trial.new_programs[0]
        if trial.losses:
            return trial.losses[0]
        if first.has_exited:
            count = (EXITS_WITH_VISITORS if trial.site.has_route else EXITS) if first.service.restarts else 1
            return [program.ended for program in trial.new_programs if program.has_exited][:count][-1]
        if first.service.has_check and not first.activity:  # Signs of life outweigh a failing check.
            return min(first.ready_at, first.began + RETRIES * CHECK_S)
        return first.began + DEADLINE_S

    # -- what visitors got --------------------------------------------------------------------------

    def _check_requests(self) -> Iterator[Violation]:
        noticed = [request for request in self._requests if self._is_noticed(request) and not self._is_excused(request)]
        may_outlast_hold = self.outcome is Outcome.FAILS or self._concession is Concession.OUTLASTS_HOLD
        failed = [request for request in noticed if request.result is Result.FAILED]
        for request in failed:
            if not may_outlast_hold or request.ended < noticed[0].began + HOLD_S - UNNOTICED_S:
                yield Violation(Rule.REQUESTS, f"{len(failed)} fail, as at {request.began:.1f}: {request.why}")
        for request in noticed if may_outlast_hold and not self._trial.losses else ():
            if request.result is not Result.MAINTENANCE_PAGE and request.ended > self._ready_at() + self._overhead_s():
                yield Violation(Rule.WAITS, f"the site works again, but a request ends only at {request.ended:.1f}")
        for request in noticed if not may_outlast_hold else ():
            if request.result is Result.MAINTENANCE_PAGE:
                if self.outcome is Outcome.REFUSES:
                    yield Violation(Rule.REQUESTS, f"visitors get the maintenance page at {request.began:.1f}")
                elif self.outcome is Outcome.SUCCEEDS and request.began > self._ready_at() + RETURN_S:
                    yield Violation(Rule.WAITS, f"visitors still get the maintenance page at {request.began:.1f}")
            elif request.waited_s > (allowed_s := self._allowed_wait(request)):
                detail = f"at {request.began:.1f}, a request waits {request.waited_s:.1f} s instead of {allowed_s:.1f}"
                yield Violation(Rule.WAITS, detail)

    def _ready_at(self) -> float:
        """Return when the last program that the operation has started was ready."""
        return max((min(program.ready_at, program.ended) for program in self._started), default=self._trial.began)

    def _overhead_s(self) -> float:
        return OVERHEAD_S if self._trial.site.has_route else OVERHEAD_S + CHECK_S

    def _is_noticed(self, request: Request) -> bool:
        return request.result is not Result.ANSWERED or request.waited_s > UNNOTICED_S

    def _is_excused(self, request: Request) -> bool:
        """Return whether a request has met the fault itself."""
        trial = self._trial
        crashes = [one.ended for one in trial.programs.all if one.has_exited and one.ready_at < one.ended]
        spans = list(trial.excuses)
        if self._concession is Concession.HANGS and trial.new_programs:
            spans.append((trial.new_programs[0].began, trial.new_programs[0].began + HANG_S))
        if any(began - IN_FLIGHT_S <= request.ended and request.began <= ended + IN_FLIGHT_S for began, ended in spans):
            return True
        is_near = any(abs(request.ended - time) <= IN_FLIGHT_S for time in (*crashes, *trial.losses))
        return is_near and request.result is Result.FAILED

    def _allowed_wait(self, request: Request) -> float:
        """Return the seconds for which something that has no running predecessor has been starting, and the overhead."""
        trial = self._trial
        if any(request.began - HOLD_S < loss < request.ended for loss in trial.losses):
            return HOLD_S if trial.site.has_route else 2 * HOLD_S
        if self._concession is Concession.AWAITS_CLIENT:
            return HOLD_S
        chain = trial.site.chain
        starts = [one for one in self._started if one.service in chain and self._may_be_awaited(one)]
        spans = [(one.began, min(one.ready_at, one.ended), one.service.name) for one in starts]
        near = [
            span for span in spans if span[0] - OVERHEAD_S <= request.ended and request.began <= span[1] + OVERHEAD_S
        ]
        starting_s = sum(max(0.0, min(ended, request.ended) - max(began, request.began)) for began, ended, _ in near)
        allowed_s = max(UNNOTICED_S, starting_s + OVERHEAD_S * len({name for _, _, name in near}))
        if near and any(request.began - ELECTION_S < time < request.ended for time in trial.elections):
            allowed_s += ELECTION_S
        if self._concession is Concession.HANGS and trial.new_programs:
            allowed_s = max(allowed_s, trial.new_programs[0].began + HANG_S + FINISH_S - request.began)
        if self._concession is Concession.AWAITS_REBOOT:
            allowed_s += REBOOT_S + 2 * OVERHEAD_S
        return allowed_s if trial.site.has_route else allowed_s + CHECK_S  # A worker may wait for Docker's check.

    def _may_be_awaited(self, program: Program) -> bool:
        trial = self._trial
        if program.service.name != trial.site.main or not trial.site.starts_first or self._case.operation.stops_first:
            return True
        return any(old.has_exited and old.service is program.service for old in trial.old_programs)

    # -- what the command has said ------------------------------------------------------------------

    def _check_command(self) -> Iterator[Violation]:
        trial = self._trial
        status = self._report.status
        if trial.is_client_lost:
            if status != INTERRUPTED or "goes on" not in self._last_lines:
                yield Violation(Rule.STATUS, "the interrupted command does not say that the cluster goes on")
            return
        if not self._case.operation.is_followed and not status:
            return
        if self._has_failed_after_rollback():
            if not re.search(self._case.condition.cause, trial.command("app", "releases", APP).output):
                yield Violation(Rule.CAUSE, "the list of releases does not")
            return
        if (status == 0) != (self.outcome is Outcome.SUCCEEDS):
            yield Violation(Rule.STATUS, f"it exits with {status}, but {self.outcome.value}")
        if status and not re.search(self._case.condition.cause or "written", self._last_lines):
            yield Violation(Rule.CAUSE, "its last lines do not")
        if status and self.outcome is Outcome.REFUSES and not re.search(r"argosy \w|--\w", self._last_lines):
            yield Violation(Rule.REMEDY, "its last lines do not")
        for words in trial.typed_remedies:
            if words not in self._last_lines:
                yield Violation(Rule.REMEDY, f"its last lines do not name '{words}', without which the site is down")

    def _has_failed_after_rollback(self) -> bool:
        """Return whether a rollback has warned of a late failure, and returned before the first exit."""
        trial = self._trial
        if self._report.status or self.outcome is Outcome.SUCCEEDS or "even after this command" not in self._last_lines:
            return False
        return trial.new_programs[0].has_exited and trial.reported_at < trial.new_programs[0].ended

    def _check_outage(self) -> Iterator[Violation]:
        trial = self._trial
        has_stopped = self.outcome in (Outcome.FAILS, Outcome.SUCCEEDS) and not trial.is_client_lost
        if not (has_stopped and trial.site.has_route and self._case.operation.is_followed):
            return
        if trial.excuses:  # The command cannot tell its own share of such an outage.
            return
        if self._case.condition.name == "closed_second_port":  # It states that of the route without visitors.
            return
        seen = [one for one in self._requests if one.began <= trial.reported_at and not self._is_excused(one)]
        refused = [one.began for one in seen if one.result is Result.FAILED and one.ended <= trial.reported_at]
        refused_s = refused[-1] - refused[0] + 1 if refused else 0.0
        held = self._requests if self._concession is Concession.HANGS else seen  # They wait for those in flight.
        waited_s = max((min(one.sent_at or one.ended, trial.reported_at) - one.began for one in held), default=0.0)
        for pattern, seconds in ((r"refused for (\d+) s", refused_s), (r"wait for up to (\d+) s", waited_s)):
            stated_s = max(map(int, re.findall(pattern, self._last_lines)), default=0)
            if abs(stated_s - seconds) > REPORT_S:
                yield Violation(Rule.OUTAGE, f"'{pattern}' should have {seconds:.0f} s, not {stated_s}")
