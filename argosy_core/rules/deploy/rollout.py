"""The pure decision logic of a rollout, which brings a set of targets to a new version of a unit file.

A target is an instance of a template, a single unit, or one machine of a global unit. :func:`step` takes the record of
a rollout and the current state of its targets, and returns what to change next. Everything that it remembers is in the
record, so any leader can continue. The size of the record and the cost of a step depend on the targets that are being
changed or have failed, not on the total number.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from itertools import islice

from msgspec.structs import replace

from ..causes import Cause
from ..records import RolloutKind, RolloutPhase, RolloutPolicy, RolloutRecord
from ..records.rollouts import RolloutFailure
from ..unitfile import names
from ..unitfile.directives.rollout_policy import PARALLEL_MAX
from .census import Census, Target, deadline_start
from .health import SETTLE_S
from .migrations import Migrations
from .replacement import LOOP_RESTARTS, Action, Old, Replacement, about_deadline, advance

Phase = RolloutPhase
Policy = RolloutPolicy

#: The maximum number of surge instances, which run beside the targets during a start-first rollout.
SURGE_MAX = 20
#: The maximum number of targets that a record lists by name, unless it has more canaries than that.
NAMED_MAX = 100
#: The maximum seconds for which a rollback monitors its first target, before it also changes the healthy ones.
TRIAL_S = SETTLE_S


@dataclass(frozen=True, slots=True)
class Step:
    """The decision of one step: the rollout's new record, and the targets to update or restart."""

    record: RolloutRecord
    #: The targets that get ``version`` now.
    change: tuple[str, ...] = ()
    #: The hash of the unit file that they get.
    version: str = ""
    #: The targets that have failed with the wanted version, and are to be started again.
    restart: tuple[str, ...] = ()

    @property
    def surge(self) -> bool:
        """Whether extra instances with the new version should be running beside the targets after this step."""
        record = self.record
        phase = (record.resume or Phase.ROLLING) if record.phase is Phase.PAUSED else record.phase
        has_begun = not record.fetch and not record.jobs
        return record.surge > 0 and has_begun and phase in (Phase.CANARY, Phase.WAITING, Phase.ROLLING)


def begin(
    old: str,
    new: str,
    targets: list[str],
    how: Policy,
    now: float,
    kind: RolloutKind = RolloutKind.TEMPLATE,
    fetch: bool = False,
) -> RolloutRecord:
    """Return the record of a new rollout from the unit file with the hash ``old`` to that with the hash ``new``.

    If ``fetch`` is set, the machines of the targets must pull the new image before any target is changed.
    """
    named = tuple(sorted(targets)[: max(NAMED_MAX, how.canary)])
    return RolloutRecord(
        old=old,
        new=new,
        kind=kind,
        targets=named,
        counts=(len(targets), 0) if len(named) < len(targets) else None,
        policy=how,
        phase=Phase.CANARY if how.canary and len(targets) > how.canary else Phase.ROLLING,
        resume="",
        reason="",
        began=round(now, 3),
        ended=0.0,
        changed={},
        ailing=(),
        failed=(),
        surge=min(how.parallel, len(targets), SURGE_MAX) if how.order == "start-first" else 0,
        fetch=fetch,
    )


def surge_names(template: str, record: RolloutRecord) -> list[str]:
    """Return the names of the extra instances that keep up the capacity during a start-first rollout."""
    parsed = names.parse(template)
    return [f"{parsed.prefix}@surge-{number}{parsed.suffix}" for number in range(1, record.surge + 1)]


# -- deciding a step -------------------------------------------------------------------------------


def step(
    record: RolloutRecord,
    targets: Mapping[str, Target],
    now: float,
    surge: Mapping[str, Target] | None = None,
    images: Mapping[str, str | None] | None = None,
    migrations: Callable[[], Migrations] = lambda: Migrations(()),
) -> Step:
    """Decide what a rollout changes next.

    ``targets`` has the state of every existing target. A caller that takes many steps should keep a :class:`Census` and
    pass that, which saves counting them again. ``now`` is in seconds since 1970. ``surge`` has the state of the surge
    instances.

    ``images`` has the result of each target's image pull: an error message, None while the pull is in progress, or an
    empty string when it is done. ``migrations`` finds those of the unit's application, and is called only once a
    target is late.
    """
    if record.phase.is_over or record.phase in (Phase.PAUSED, Phase.WAITING):
        return Step(record)
    surge_states = surge or {}
    census = targets if isinstance(targets, Census) else _census_of(record.goal, targets, now)
    named = tuple(islice(census, max(NAMED_MAX, record.policy.canary)))
    counts = (len(census), len(census) - len(census.todo)) if len(named) < len(census) else None
    record = replace(record, targets=named, counts=counts)
    if record.again:
        return _start_again(record, census, surge_states, now)
    if record.fetch and record.phase is not Phase.ROLLING_BACK:
        return _fetch(record, images or {}, now)
    survey = _Survey(record, census, surge_states if record.phase is not Phase.ROLLING_BACK else {}, now, migrations)
    return _roll_back(survey, now) if _is_rollback(record) else _advance(survey, now)


def _census_of(goal: str, targets: Mapping[str, Target], now: float) -> Census:
    """Group the targets by their version and health, for a caller that keeps no census of its own."""
    census = Census(goal)
    for name, target in targets.items():
        census.note(name, target, now)
    return census


def _is_rollback(record: RolloutRecord) -> bool:
    """Return whether the rollout returns to an earlier version, either by itself or as part of a failed release."""
    return record.phase is Phase.ROLLING_BACK or record.is_undo


def _start_again(record: RolloutRecord, census: Census, surge_states: Mapping[str, Target], now: float) -> Step:
    """Restart the targets and surge instances that have failed, after an operator has resumed the rollout."""
    restarted = sorted(name for name in census.broken if census[name].failed)[:PARALLEL_MAX]
    changed = record.changed | dict.fromkeys(restarted, round(now, 3))
    restarted += [name for name, target in surge_states.items() if target.failed and target.version == record.goal]
    still_failed = tuple(sorted(set(record.failed).difference(restarted)))
    return Step(replace(record, again=False, changed=changed, failed=still_failed), restart=tuple(restarted))


class _Survey:
    """One step's assessment of the targets that are being changed, and of those that became unhealthy afterwards.

    A changed target must become healthy before the policy's deadline. If it has been healthy and then moves or loses
    its machine, that is not a failure: the rollout waits for up to another deadline, and then continues without it.
    """

    def __init__(
        self,
        record: RolloutRecord,
        census: Census,
        surge_states: Mapping[str, Target],
        now: float,
        migrations: Callable[[], Migrations],
    ) -> None:
        census.expire(now - record.policy.deadline)
        self.record = record
        self.census = census
        self._surge = surge_states
        self._now = now
        self._migrations = cache(migrations)
        #: Whether any target has passed its monitoring, which shows that the version works.
        self.is_proven = record.is_proven
        #: The targets that are still starting or being monitored, each with the time of its change.
        self.changed: dict[str, float] = {}
        # The targets that have been healthy at some time since their change.
        self._healthy = set(record.healthy)
        # The targets that were already unhealthy before their change.
        self._ailing = set(record.ailing)
        # The failures that this step has discovered, by target.
        self._new_failures: dict[str, RolloutFailure] = {}
        self.failed = set(record.failed)
        for name, changed_at in record.changed.items():
            if name in self.failed:
                continue
            target = census.get(name)
            if target is not None and target.version == census.goal:
                self._follow(name, target, changed_at)
        surge_started_at = record.fetched if record.fetched is not None else record.began
        for name, target in surge_states.items():
            if target.version == census.goal:
                self._judge(name, target, self._after_migrations(name, target, surge_started_at))
        #: The unhealthy targets that are not being changed. Each takes up one of the policy's ``parallel`` slots.
        self.recovering = self._survey_others() if record.phase is not Phase.ROLLING_BACK else []
        self.failed.update(self._new_failures)
        #: The new failures that count against the version, which excludes targets that were unhealthy before.
        self.failures = {name: failure for name, failure in self._new_failures.items() if name not in self._ailing}

    def _follow(self, name: str, target: Target, changed_at: float) -> None:
        """Classify a changed target: it has failed, it has passed its monitoring, or it must still be waited for."""
        changed_at = deadline_start(changed_at, target.awaits_stop, self.record.policy.deadline, self._now)
        changed_at = self._after_migrations(name, target, changed_at)
        action = self._judge(name, target, changed_at)
        if action is Action.FINISH:
            self.is_proven = True
        elif action is Action.WAIT and (name not in self._healthy or name not in self.census.absent):
            self.changed[name] = changed_at

    def _after_migrations(self, name: str, target: Target, since: float) -> float:
        """Return the time from which a target's deadline counts. If it is late, another's migration may be why."""
        if target.well or self._now - since <= self.record.policy.deadline:
            return since
        return max(since, min(self._migrations().quiet_since(name), round(self._now, 3)))

    def would_cut_migration(self) -> bool:
        """Return whether a rollback would stop a target that migrates, and has not failed itself."""
        starts = (self.census[name] for name in self.changed)
        return any(target.migration_end == math.inf for target in starts)

    def _judge(self, name: str, target: Target, changed_at: float) -> Action:
        """Return the next action of a target's replacement, and record the failure if that is to go back.

        A healthy target is remembered as such, so that it does not miss its deadline if it moves later. A rollback does
        not wait for the deadline of a target that is in a crash loop, nor for its work.
        """
        if target.well:
            self._healthy.add(name)
        is_rollback = _is_rollback(self.record)
        replacement = Replacement(
            since=changed_at,
            monitored_from=changed_at,
            monitor=_monitoring_time(self.record, self.census),
            deadline=math.inf if target.is_pending and name in self._healthy else self.record.policy.deadline,
            awaits_work=not is_rollback,
            restarts_max=LOOP_RESTARTS if is_rollback else math.inf,
            awaits_trial=is_rollback or not self.record.is_return,
        )
        action, reason = advance(replacement, Old.GONE, target, self._now)  # The scheduler stops a previous run.
        if action is Action.GO_BACK:
            self._new_failures[name] = RolloutFailure(target.cause, reason, name, target.is_unproven)
        return action

    def _record_failure(self, name: str, target: Target) -> None:
        self._new_failures[name] = RolloutFailure(target.cause, failure_of(target, self.record.policy), name)

    def _survey_others(self) -> list[str]:
        """Assess the unhealthy targets that already have the wanted version, but are not being changed.

        Those that are broken are recorded as failures. Those that may recover are returned if the version is proven;
        otherwise they are monitored like targets that have just been changed.
        """
        record = self.record
        census = self.census
        known = {*record.changed, *record.failed}
        for name in census.broken - known:
            is_late = self._now - self._after_migrations(name, census[name], 0.0) > record.policy.deadline
            if census[name].failed or is_late:
                self._record_failure(name, census[name])
        others = list(islice((name for name in census.recovering if name not in known), record.policy.parallel))
        if record.is_proven:
            return others
        # An earlier rollout gave these targets the version, and they may never have run with it.
        if len(self.changed) < PARALLEL_MAX:
            self.changed |= dict.fromkeys(others, round(self._now, 3))
        return []

    @property
    def waiting(self) -> list[str]:
        """The targets that have the wanted version, and that the rollout is waiting for."""
        return [*self.changed, *self.recovering]

    @property
    def at_fault(self) -> list[str]:
        """The targets that have failed so far, although they were healthy before their change."""
        return sorted(self.failed - self._ailing)

    def is_version_broken(self) -> bool:
        """Return whether a target has failed in a way that blames the version. Having no machine does not."""
        targets = (self.census.get(name) or self._surge.get(name) for name in self.at_fault)
        return any(target is not None and not target.unplaced for target in targets)

    def surge_delay(self) -> str:
        """Return a message if a start-first rollout must still wait for its surge instances, or an empty string."""
        if not self.record.surge or not self.census.todo or self.record.phase is Phase.ROLLING_BACK:
            return ""
        unready = [
            name
            for name, target in self._surge.items()
            if not target.well and name not in self.failed and not (target.is_pending and name in self._healthy)
        ]
        if self._surge and not unready:
            return ""
        message = f"starting {self.record.surge} more first"
        if unready:
            message += f": {_describe_waiting(unready, self._surge, self._now)}"
        return message

    def step(self, chosen: list[str], reason: str = "") -> Step:
        """Return the step that changes the ``chosen`` targets, and stores this survey's findings in the record.

        ``reason`` is the status message of the rollout; by default, it describes the progress.
        """
        self.failed.difference_update(chosen)
        failed = {name: self.record.changed.get(name, self.record.began) for name in sorted(self.failed)}
        changed = failed | self.changed | dict.fromkeys(chosen, round(self._now, 3))
        ailing = self._ailing
        if not _is_rollback(self.record):
            ailing = (ailing & changed.keys()) | {name for name in chosen if not self.census[name].well}
        record = replace(
            self.record,
            changed=changed,
            healthy=tuple(name for name in sorted(self._healthy) if name in self.changed or name in self._surge),
            ailing=tuple(sorted(ailing)),
            failed=tuple(sorted(self.failed)),
            is_proven=self.is_proven,
            reason=reason or self._progress(chosen),
            failure=self.record.failure or (_combined(self._new_failures) if self._new_failures else None),
        )
        return Step(record, tuple(chosen), self.census.goal)

    def forgive(self) -> None:
        """Remove the targets that have recovered or no longer exist from the failed ones, as the rollout ends."""
        targets = ((name, self.census.get(name) or self._surge.get(name)) for name in self.failed)
        self.failed = {name for name, target in targets if target is not None and not target.well}

    def _progress(self, chosen: list[str]) -> str:
        """Describe for a person how many targets are done, which are awaited, and which have failed."""
        census = self.census
        monitored = sum(census[name].well for name in self.changed)
        unfinished = monitored + sum(map(len, (census.todo, census.recovering, census.broken, census.absent)))
        text = f"{len(census) - unfinished} of {len(census)} are done"
        waiting = sorted([*self.waiting, *chosen])
        if waiting:
            text += f"; {_describe_waiting(waiting, census, self._now)}"
        at_fault = self.at_fault
        if at_fault:
            text += f"; failed: {_abbreviate(at_fault)}"
        return text


def failure_of(target: Target, how: Policy) -> str:
    """Return the error message for a target that has failed, or has missed the deadline of the policy ``how``."""
    return (target.reason or "it failed") if target.failed else about_deadline(target, how.deadline)


def _monitoring_time(record: RolloutRecord, census: Census) -> float:
    """Return the seconds for which a changed target must stay healthy before it counts as done.

    A rollback is in a hurry: it monitors only briefly, and only until one target has shown that the old version works.
    A person's rollback stops instances that may work, so its first target gets the whole time, unless they are kept.
    """
    monitor_s = record.policy.monitor
    if not (_is_rollback(record) or record.is_return):
        return monitor_s
    if record.is_proven or not census.todo:
        return 0.0
    return min(monitor_s, TRIAL_S) if _is_rollback(record) or record.keeps_previous else monitor_s


def trial_time(record: RolloutRecord) -> float:
    """Return the seconds for which a changed target must stay ready before its previous run is stopped."""
    return min(record.policy.monitor, TRIAL_S) if _is_rollback(record) else record.policy.monitor


def monitored_for(record: RolloutRecord, targets: Mapping[str, Target], now: float) -> float | None:
    """Return the seconds until the next healthy target finishes its monitoring, or None if none is being monitored."""
    remaining = []
    for name, changed_at in record.changed.items():
        target = targets.get(name)
        if target is not None and target.well:
            remaining.append(max(target.since, changed_at) + record.policy.monitor - now)
    return min((seconds for seconds in remaining if seconds > 0), default=None)


def _advance(survey: _Survey, now: float) -> Step:
    """Decide a forward step: give the new version to as many further targets as the policy allows.

    The rollout may instead stop because of a failure, wait for its surge instances, wait for the promotion of its
    canaries, or finish.
    """
    record = survey.record
    census = survey.census
    how = record.policy
    if survey.failures and how.on_failure != "continue":
        return Step(record if survey.would_cut_migration() else _stop_after_failures(record, survey.failures))
    delay = survey.surge_delay()
    if delay:
        return survey.step([], delay)
    todo = list(islice(census.todo, how.parallel))
    slots = how.parallel
    waiting = survey.waiting
    if record.phase is Phase.CANARY and census:
        canaries = record.targets[: how.canary]
        todo = [name for name in canaries if name in census.todo]
        slots = how.canary
        if not todo and set(waiting).isdisjoint(canaries):
            detail = f"{sum(census[name].well for name in canaries)} of {len(canaries)} canaries are healthy"
            return Step(replace(survey.step([], f"{detail}: promote, or roll back").record, phase=Phase.WAITING))
    if not todo and not waiting:
        survey.forgive()
        return Step(replace(survey.step([]).record, phase=Phase.DONE, ended=round(now, 3)), version=record.new)
    # With `overlaps`, a healthy target of a proven version frees its slot while it is still being monitored.
    busy = [name for name in waiting if not (record.overlaps and survey.is_proven and census[name].well)]
    return survey.step(todo[: max(0, slots - len(busy))])


def _roll_back(survey: _Survey, now: float) -> Step:
    """Decide a step of a rollback.

    Unhealthy targets are rolled back at once, because they serve nobody. Healthy ones follow gradually, and only as
    long as the old version works: if it fails too, they keep the newer version and the rollback ends as failed.
    """
    record = survey.record
    census = survey.census
    waiting = survey.waiting
    chosen = list(islice(census.down, max(0, PARALLEL_MAX - len(waiting))))
    is_broken = survey.is_version_broken()
    if is_broken or (waiting and not survey.is_proven):
        # A target that is only starting or moving keeps its version until the old one is known to work.
        chosen = [name for name in chosen if not census[name].is_pending]
    delay = "" if is_broken else survey.surge_delay()
    if not is_broken and not delay and len(chosen) == len(census.down):
        room = record.policy.parallel - len(waiting) if survey.is_proven else 1 - len(waiting) - len(chosen)
        chosen += islice((name for name in census.todo if name not in census.down), max(0, room))
    if chosen or waiting or delay:
        return survey.step(chosen, delay)
    if not census.todo:
        survey.forgive()
    phase = Phase.ROLLED_BACK if record.phase is Phase.ROLLING_BACK else Phase.DONE
    reasons = [record.cause]
    at_fault = survey.at_fault
    if at_fault:
        phase = Phase.FAILED
        reasons.append(f"the version before does not work either: {_abbreviate(at_fault)}")
    if census.todo:
        reasons.append(f"{len(census.todo)} of {len(census)} are healthy with the newer one, and keep it")
    ended = survey.step([], "; ".join(filter(None, reasons))).record
    return Step(replace(ended, phase=phase, ended=round(now, 3)), version=census.goal)


def _fetch(record: RolloutRecord, images: Mapping[str, str | None], now: float) -> Step:
    """Wait until every target's machine has pulled the new image, and stop the rollout if a pull has failed."""
    refused = {name: RolloutFailure(Cause.REGISTRY, error, name) for name, error in images.items() if error}
    if refused:
        return Step(_stop_after_failures(record, refused))
    waiting = sorted(name for name, error in images.items() if error is None)
    if waiting:
        return Step(replace(record, reason=f"fetching the new image for {_abbreviate(waiting)}"))
    return Step(replace(record, fetch=False, fetched=round(now, 3)))


def _stop_after_failures(record: RolloutRecord, failures: Mapping[str, RolloutFailure]) -> RolloutRecord:
    """Return the record of a rollout that is paused or rolled back because of failures, as its policy says."""
    failure = _combined(failures)
    if record.policy.on_failure == "pause":
        return pause(replace(record, failure=failure), f"paused, because {failure}")
    return back(record, f"rolled back, because {failure}", failure)


# -- what operators do with a rollout -------------------------------------------------------------


def back(record: RolloutRecord, why: str, failure: RolloutFailure | None = None) -> RolloutRecord:
    """Return the record with a rollback to the old version begun. If there is no ``failure``, a person asked for it."""
    return replace(
        record,
        phase=Phase.ROLLING_BACK,
        cause=why,
        reason=why,
        failure=failure or RolloutFailure(Cause.CANCELED, why),
        changed={},
        healthy=(),
        failed=(),
        is_proven=False,
    )


def halt(record: RolloutRecord, why: str, now: float) -> RolloutRecord:
    """Return the record of a rollout that is ended as failed, without a rollback: each target keeps its version."""
    failure = record.failure if record.cause else RolloutFailure(Cause.COMMAND, why)
    return replace(record, phase=Phase.FAILED, reason=why, failure=failure, failed=(), ended=round(now, 3))


def pause(record: RolloutRecord, why: str) -> RolloutRecord:
    """Return the record of a paused rollout, which changes nothing more until an operator resumes it."""
    return replace(record, phase=Phase.PAUSED, resume=record.phase, reason=why)


def resume(record: RolloutRecord, now: float) -> RolloutRecord:
    """Return the record of a resumed rollout. Its deadlines start afresh, and the next step restarts failed targets."""
    return replace(
        record,
        phase=Phase(record.resume or Phase.ROLLING),
        resume="",
        reason="resumed",
        failure=record.failure if record.cause else None,
        changed=dict.fromkeys(record.changed, round(now, 3)),
        again=True,
    )


def promote(record: RolloutRecord) -> RolloutRecord:
    """Return the record of a rollout whose canaries were approved, so that it continues with the other targets."""
    return replace(record, phase=Phase.ROLLING, reason="promoted")


# -- status messages -------------------------------------------------------------------------------


def _combined(failures: Mapping[str, RolloutFailure]) -> RolloutFailure:
    """Merge the failures of several targets into one, whose message names up to three of them.

    Failures caused by the application come first and decide the cause, because they show that the version is bad.
    """
    ordered = sorted(failures.values(), key=lambda failure: (failure.cause is not Cause.APPLICATION, failure.target))
    first, *others = ordered[:3]
    return replace(first, reason="; ".join([first.reason, *map(str, others)]))


def _abbreviate(units: list[str]) -> str:
    """List the first five units for a message, and say whether there are others."""
    return ", ".join(units[:5]) + (" and others" if len(units) > 5 else "")


def _describe_waiting(units: list[str], targets: Mapping[str, Target], now: float) -> str:
    """Describe which units the rollout is waiting for. Give the reason for the first that cannot start yet."""
    message = f"waiting for {_abbreviate(units)}"
    delayed = next((name for name in units if targets[name].unplaced or targets[name].is_slow_to_stop(now)), "")
    if delayed:
        message += f" ({delayed}: {targets[delayed].reason})"
    return message
