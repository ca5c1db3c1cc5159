"""A release gives an application new unit files, either all of them or none. This module has its pure decisions.

:func:`step` takes an application's record and the current state of its units, and returns what to change next. The
caller writes the new record in one transaction with those changes, so any leader can continue the release, and knows
what to undo if it fails.

A *part* is one unit file of the application: a service, a template with its instances, a job or a timer. A release goes
through three phases. In ``FETCHING`` it pulls images and takes snapshots, in ``ROLLING`` it starts or updates the parts
in the order of their dependencies, and in ``PRUNING`` it is live and destroys the parts that it no longer has. After a
failure, ``RETURNING`` rolls the changes back; if the old version does not come back, the release begins once more, and
goes live in any case (``way_forward.py``). ``REMOVING`` destroys the whole application.
A person's rollback may be live before its monitor time has passed (``live_monitoring.py``).
``states.py`` has the tables of transitions between these phases, and between the stages of a part.
"""

from __future__ import annotations

import math
from dataclasses import replace as replace_field

from msgspec.structs import replace

from ...causes import Cause
from ...deploy.census import deadline_start
from ...deploy.health import Run, settling_time
from ...deploy.replacement import (
    CALM_S,
    HELD_EXITS,
    LOOP_RESTARTS,
    Action,
    Evidence,
    Old,
    Replacement,
    advance,
    calm_since,
    evidence_of,
    has_failed_visitors,
)
from ...records import RolloutPhase
from ...records.rollouts import failure_in
from .. import maintenance, replicas, wording
from ..order import predecessors
from ..order.blockage import Blockage
from ..order.monitor_order import is_early_start_covered
from ..parts import Seen, dependents_first, is_starting_at_work
from ..records import SITE_IS_DOWN, AppRecord, Change, Part, Phase, Progress, Stage
from . import failed_images, late_ports, live_monitoring, readiness, repairs, server_errors, way_forward
from .edits import Delete, Halt, Revert, Roll, early_stop, needs_rollout, start_edits, unjudged_edits
from .history import fail
from .preparation import PreparationTurn
from .repairs import Repair
from .turn import Facts, ReleaseFailure, Step

__all__ = ["Facts", "Step", "is_at_work", "step"]

#: The setting with which a file says itself how often a service may crash; ``max_attempts`` is translated into it.
_OWN_LIMIT = "\nStartLimitBurst="
_ABOUT_TWO_EXITS = "two exits end a release while visitors wait, unless deploy.restart_policy.max_attempts allows more"

#: The maximum seconds that a unit gets to recover after a dependency that it did not wait for has become healthy.
RECOVERY_S_MAX = CALM_S


def step(record: AppRecord, facts: Facts) -> Step:
    """Decide what to change next in an application whose deployment is in progress.

    A failure is not raised, but noted in the returned record, so that the following steps roll the release back.
    """
    try:
        decided = _Turn(record, facts).take()
    except ReleaseFailure as failure:
        why = wording.about_unit(facts.application, record, failure.unit, failure.why)
        if record.releases[-1].retried:
            decided = Step(way_forward.failing(record, why, failure.unit, failure.cause, facts.old, facts.new))
        else:
            failed = way_forward.offered(record, failure.unit, failure.cause, facts.new)
            decided = Step(fail(failed, why, failure.unit, failure.cause))
    if decided.record is None or decided.record == record or not facts.new.parts:
        return decided
    updated = maintenance.after_step(record, decided.record, facts.new)
    return replace_field(decided, record=failed_images.noted(updated, facts.old, facts.new))


class _Turn(PreparationTurn):
    """A turn decides one step of a deployment in any phase. This class adds those after the preparation."""

    def take(self) -> Step:
        """Decide the step, according to the phase of the deployment."""
        if self._record.monitoring is not None and self._deployment.phase is Phase.ROLLING:
            return self._monitor_live()
        self._note_overdue_starts()
        if self._unblock():
            return self._step()
        match self._deployment.phase:
            case Phase.FETCHING | Phase.ROLLING if self._release.relapse:
                return self._start_the_rest()
            case Phase.FETCHING:
                return self._fetch() or self._roll()
            case Phase.ROLLING:
                self._deployment = replace(self._deployment, late_ports=late_ports.stored(self._excuses.opening_times))
                return self._roll()
            case Phase.PRUNING:
                obsolete = [name for name, change in self._release.changes.items() if change is Change.DESTROY]
                all_fit = self._add_edits(self._deletions(obsolete))
                return self._end() if all_fit else self._step()
            case Phase.RETURNING:
                return self._roll_back()
            case Phase.REMOVING:
                return self._remove()

    def _monitor_live(self) -> Step:
        """Check a rollback that has gone live early, until it has passed, or another command has taken over."""
        closed = Step(live_monitoring.closed(self._record))
        if live_monitoring.has_expired(self._record, self._facts.new, self._now):
            return closed
        monitored = self._deployment.replaces
        try:
            for name in self._deployment.waits:
                self._watch(name)
        except ReleaseFailure as failure:
            if failure.cause is Cause.COMMAND:
                return closed
            raise
        return closed if all(self._stage(name) is Stage.DONE for name in monitored) else Step(self._record)

    def _note_overdue_starts(self) -> None:
        """Record the parts whose starts go on after their deadline, so that a person is told."""
        parts = self._facts.new.parts
        late = (
            name
            for name, one in self._progress.items()
            if name in parts and self._now - one.since > parts[name].policy.deadline
        )
        overdue = tuple(sorted(name for name in late if _is_awaited(parts[name], self._facts.seen[name])))
        self._deployment = replace(self._deployment, overdue=overdue)

    def _unblock(self) -> bool:
        """Stop the old runs that may be in the way of a migration, and return whether there are any.

        Their parts come back in their turn, or in a rollback. An automatic one also waits for the migration.
        """
        facts = self._facts
        if self._deployment.phase not in (Phase.ROLLING, Phase.RETURNING) or self._deployment.is_canceled:
            return False
        blockage = Blockage(self._record, facts.new, facts.old, facts.seen, self._now)
        for name, units in blockage.in_the_way(facts.visits).items():
            if self._is_full():
                break
            part = self._goal_contents.parts.get(name) or facts.old.parts.get(name) or facts.new.parts.get(name)
            self._add_edits([early_stop(unit, facts.seen[name].runs[unit], part) for unit in units])
            if part is not None and self._stage(name) in (None, Stage.RETURNED):
                self._progress[name] = Progress(Stage.PLACED, self._now)
            if name not in self._release.hung:
                self._amend_release(replace(self._release, hung=(*self._release.hung, name)))
        return bool(self._edits)

    def _remove(self) -> Step:
        """Destroy each part when those that depend on it have stopped, and finally the record of the application."""
        facts = self._facts
        parts = facts.new.parts | facts.old.parts
        for name in facts.new.parts.keys() & facts.old.parts.keys():  # Either version may be running.
            parts[name] = replace(parts[name], after=parts[name].after + facts.new.parts[name].after)
        waves = [wave | (set(replicas.extra_templates(wave)) - parts.keys()) for wave in dependents_first(parts)]
        waves = waves or [set()]
        waves[0] |= set(facts.seen).difference(*waves)  # These are one-off containers.
        for number, wave in enumerate(waves):
            if number and set(facts.stopping).difference(*waves[number:]):
                break
            self._add_edits(self._deletions(sorted(wave & facts.seen.keys())))
            if self._edits:
                break
        return self._step() if self._edits or facts.is_stopping else Step(None)

    # -- deploying --------------------------------------------------------------------------------

    def _roll(self) -> Step:
        """Check the parts that were started, and advance those whose dependencies are up.

        When all parts are done and listen, and the runs that they replace have ended, the release becomes the live one,
        and the pruning phase begins.
        """
        waits = self._deployment.waits
        for name in waits:
            if self._stage(name) not in (Stage.STARTED, Stage.UP, Stage.DONE):
                continue
            if self._is_optional(name):
                self._watch_optional(name)
            else:
                self._watch(name)
        self._withdraw_dependents()
        # Parts that take over storage come last: a part that gives it up need not be stopped if its rollout has begun.
        for name in sorted(waits, key=lambda name: name in self._givers):
            is_due = self._stage(name) in (Stage.BEGUN, Stage.ROLLING) or (
                self._stage(name) in (None, Stage.PLACED)
                and all(self._lets_start(other, name) for other in waits[name])
            )
            if is_due and self._acquire_storage(name):
                self._advance(name)
        if self._edits or any(self._stage(name) is not Stage.DONE for name in waits) or self._awaits_ports():
            return self._step()
        erring = server_errors.awaited(self._record, self._facts, self._excuses)
        self._deployment = replace(self._deployment, erring=erring)
        if erring or self._is_too_fresh() or self._awaits_replaced_runs() or self._awaits_repair():
            return self._step()
        return self._go_live()

    def _is_too_fresh(self) -> bool:
        """Return whether a rollback would end early with much of a run's monitor time left, or any after a crash."""
        names = self._deployment.replaces if self._deployment.ends_early else ()
        return any(
            run.state.since + self._facts.new.parts[name].policy.monitor - self._now
            > (0.0 if run.state.restarts else live_monitoring.LEFT_S_MAX)
            for name in names
            for run in self._facts.seen[name].runs.values()
        )

    def _withdraw_dependents(self) -> None:
        """Give visitors back to the previous runs of the parts that have started beside a dependency which now falters.

        Its old version may be serving again, and their new ones may not work with that. They wait for their turn anew.
        """
        seen = self._facts.seen
        parts = self._facts.new.parts
        for name, firsts in self._deployment.overlaps.items():
            active = seen[name].active
            if name not in self._deployment.starts_first or self._stage(name) is not Stage.ROLLING:
                continue
            if active is None or active.cause or is_starting_at_work(parts[name], seen[name]):
                continue
            if any(seen[first].active and not seen[first].is_only_monitored(parts[first]) for first in firsts):
                self._edit_part(name, [Revert(name)], Stage.PLACED, Stage.PLACED)

    def _awaits_repair(self) -> bool:
        """Return whether the visitors have yet to show that a rollback, or the way forward, has repaired the site.

        If it has not, the release goes live all the same, and records that.
        """
        if not (self._release.restores or self._release.retried) or self._record.window is not None:
            return False
        up_since = max((one.since for one in self._progress.values()), default=self._release.began)
        repair = repairs.judge(self._facts.visits, self._now - up_since)
        if repair in (Repair.PARTIAL, Repair.FAILED):
            self._amend_release(replace(self._release, relapse=SITE_IS_DOWN))
        return repair is Repair.OPEN

    def _start_the_rest(self) -> Step:
        """Give the remaining parts their new files without judging them, because the release has no way back.

        The scheduler still starts each unit after its dependencies. Then the release becomes the live one.
        """
        waits = self._deployment.waits
        started = (Stage.STARTED, Stage.UP, Stage.DONE)
        self._deployment = replace(self._deployment, phase=Phase.ROLLING)
        rest = [name for name in waits if self._stage(name) not in started]
        for name in rest:
            seen = self._facts.seen[name]
            if any(self._stage(first) not in started for first in waits[name]):
                continue
            if seen.is_foreign:
                self._progress[name] = Progress(Stage.STARTED, self._now)
            elif seen.active is not None or self._stage(name) is Stage.ROLLING:  # A rollout would judge it.
                self._edit_part(name, [Halt(name)], Stage.BEGUN, Stage.BEGUN)
            elif self._acquire_storage(name):
                self._advance(name)
        if rest:
            return self._step()
        self._progress |= dict.fromkeys(waits, Progress(Stage.DONE, self._now))
        return self._go_live()

    def _go_live(self) -> Step:
        """Make the release the live one, and begin the pruning phase."""
        if self._deployment.ends_early:
            finished = replace(self._deployment, progress=self._progress)
            self._record = live_monitoring.begun(self._record, finished, self._now)
        self._record = replace(self._record, current=self._release.number)
        self._deployment = replace(self._deployment, phase=Phase.PRUNING)
        return self._step()

    def _awaits_ports(self) -> bool:
        """Return whether a routed service without a health check still has time to open its port.

        The release notes those whose ports are closed. After their deadline it goes live all the same, with that note.
        """
        facts = self._facts
        part_of = readiness.awaited(self._deployment.waits, facts.new, facts.seen)
        closed = facts.closed_among(part_of, facts.new)
        if closed is None:
            return True
        parts = {part_of[unit] for unit in closed}
        checked = (name for name in self._deployment.waits if any(run.closed for run in facts.seen[name].runs.values()))
        self._amend_release(replace(self._release, not_listening=tuple(sorted(parts.union(checked)))))
        return any(self._now - self._progress[name].since <= facts.new.parts[name].policy.deadline for name in parts)

    def _lets_start(self, first: str, name: str) -> bool:
        """Return whether the part ``first`` has progressed far enough for the part ``name``, which waits for it.

        A part that was stopped early protects nobody by waiting for the end of a rollout. One new instance is enough.
        A part that overlaps gets only one early start.
        """
        stage = self._stage(first)
        seen = self._facts.seen[first]
        if stage is Stage.ROLLING and name in self._release.hung:
            goal = self._facts.new.parts[first].hash
            return any(seen.is_up(unit) and run.state.version == goal for unit, run in seen.runs.items())
        if stage is Stage.ROLLING and first in self._deployment.overlaps.get(name, ()):
            return seen.is_only_monitored(self._facts.new.parts[first]) and self._stage(name) is not Stage.PLACED
        if stage in (Stage.UP, Stage.DONE):
            return not self._is_early_for_return(first, name)
        return stage is Stage.STARTED and self._may_overtake(name, first)

    def _is_early_for_return(self, first: str, name: str) -> bool:
        """Return whether a rollback gives ``first`` its monitor time before it replaces ``name``, as any release does.

        It does so while visitors are held for ``first``, or their waits would add up. It also does so if nothing shows
        that ``first`` has booted, and nothing would restart ``name``.
        """
        if not self._release.restores or name not in self._deployment.replaces:
            return False
        parts = self._facts.new.parts
        runs = self._facts.seen[first].runs
        if first in self._deployment.replaces and not is_early_start_covered(parts[name], first, parts[first]):
            awaited = set(runs)
        else:
            awaited = set() if name in self._deployment.starts_first else runs.keys() & self._facts.pausing
        ready_times = (min(runs[unit].state.since, self._progress[first].since) for unit in awaited)
        return any(self._now - since < parts[first].policy.monitor for since in ready_times)

    def _may_overtake(self, name: str, first: str) -> bool:
        """Return whether the part ``name`` may start as soon as ``first`` runs, without waiting until that is healthy.

        This speeds up a first deployment. It requires that ``name`` restarts after errors, that ``first`` is reachable
        before it is healthy, and that both are new, so that no running service is put at risk.
        """
        parts = self._facts.new.parts
        changes = self._release.changes
        return parts[name].retries and parts[first].serves_early and changes[name] is changes[first] is Change.CREATE

    def _is_excused(self, name: str) -> bool:
        """Return whether a part's failures are ignored for now, because it started before a dependency was healthy.

        They are ignored until the dependency is up, and then for as long again as that took, up to ``RECOVERY_S_MAX``.
        """
        started_at = self._progress[name].since
        for first in self._deployment.waits[name]:
            if not self._may_overtake(name, first) or first not in self._progress:
                continue
            dependency = self._progress[first]
            if dependency.stage is Stage.STARTED:
                return True
            grace_s = min(dependency.since - started_at, RECOVERY_S_MAX)
            if self._now - dependency.since < grace_s:
                return True
        return False

    def _advance(self, name: str) -> None:
        """Take the next action that brings a part to its new unit file.

        Surplus instances are deleted first. A running service then gets a rollout, which is checked until it ends;
        anything else is written and started directly. Raise :class:`ReleaseFailure` if the rollout fails or another
        command interferes.
        """
        part = self._facts.new.parts[name]
        seen = self._require_owned(name)
        has_rolled = self._stage(name) is Stage.ROLLING
        rollout = seen.rollout
        if self._stage(name) is Stage.PLACED and name in self._deployment.overlaps and seen.active is not None:
            return  # It has been withdrawn, and is still returning.
        if has_rolled and not seen.hash:
            raise ReleaseFailure(name, "another command has destroyed it", Cause.COMMAND)
        if rollout is not None and (has_rolled or seen.active is not None):
            if rollout.new != part.hash:
                raise ReleaseFailure(name, "another command has begun to update it", Cause.COMMAND)
            if rollout.cause or rollout.failed or rollout.phase is RolloutPhase.FAILED:
                failure = failure_in(rollout)
                if failure.target in seen.runs or "@surge-" in failure.target:
                    raise ReleaseFailure(failure.target, failure.reason, failure.cause)
                raise ReleaseFailure(name, str(failure), failure.cause)
        if seen.active is not None:
            untried = {*seen.active.changed, *seen.beside}.difference(seen.active.healthy)
            for unit, run in (*seen.runs.items(), *seen.beside.items()):
                if run.state.version == part.hash and (unit in untried or not run.state.is_pending):
                    self._judge(unit, run, self._terms(name, unit))
            return
        if has_rolled and seen.differs(part):
            raise ReleaseFailure(name, "another command has changed its file", Cause.COMMAND)
        surplus = seen.surplus(part)
        if surplus:
            self._edit_part(name, [Delete(unit) for unit in surplus], Stage.BEGUN, Stage.BEGUN)
        elif needs_rollout(name, part, seen) and not self._release.retried:
            # Behind the maintenance page, a canary would get no request, and keep the site closed.
            skips_canaries = self._release.is_proven or self._deployment.maintenance is not None
            policy = replace(part.policy, canary=0) if skips_canaries else part.policy
            starts_first = name in self._deployment.starts_first
            roll = Roll(name, part, policy, keeps_previous=starts_first, is_return=bool(self._release.restores))
            self._edit_part(name, [roll], Stage.BEGUN, Stage.ROLLING)
        elif not is_at_work(part, seen) or self._now - self._release.began > part.policy.deadline:
            # A job that is running with its old file may finish first, but is interrupted at the deadline.
            repeats = self._deployment.repeats.get(name, ())
            stopped = self._deployment.stopped
            edits = start_edits(name, part, seen, self._skips_run(name), not has_rolled, stopped, repeats)
            if self._release.retried:
                edits = unjudged_edits(part, seen, edits)
            reached = Stage.UP if has_rolled and not edits else Stage.STARTED
            self._edit_part(name, edits, Stage.ROLLING if has_rolled else Stage.BEGUN, reached)
            if repeats:
                started = {edit.unit for edit in self._edits}
                left = {name: tuple(unit for unit in repeats if unit not in started)}
                self._deployment = replace(self._deployment, repeats=self._deployment.repeats | left)
            if is_at_work(part, seen) and name in self._edited and name not in self._release.interrupted:
                self._amend_release(replace(self._release, interrupted=(*self._release.interrupted, name)))

    def _watch(self, name: str) -> None:
        """Check the health of a started part, and move it on to the stages ``UP`` and ``DONE``.

        A part is up when all its units are healthy, and done when they have stayed so: for their monitor time if they
        replace a working service, and otherwise only briefly. A service is still checked after that, until the release
        is live. Once a part has been up, a unit that is moving or has no machine is not a failure, and is waited for
        only until the deadline.
        """
        part = self._facts.new.parts[name]
        seen = self._require_owned(name)
        progress = self._progress[name]
        if not seen.hash or seen.differs(part) or seen.active is not None:
            raise ReleaseFailure(name, "another command has changed or destroyed it", Cause.COMMAND)
        if progress.stage is Stage.DONE and part.is_job:
            return
        if progress.stage is Stage.STARTED:
            awaits_stop = any(run.state.awaits_stop for run in seen.runs.values())
            since = deadline_start(progress.since, awaits_stop, part.policy.deadline, self._now)
            progress = replace(progress, since=since)
            self._progress[name] = progress
        is_up = True
        is_settled = True
        is_excused = self._is_excused(name)
        is_late = progress.stage is not Stage.DONE and self._now - progress.since > part.policy.deadline
        for unit in part.units:
            run = seen.runs.get(unit)
            if run is None or not run.is_launched:
                if progress.stage is Stage.DONE or unit in self._deployment.stopped:
                    continue
                raise ReleaseFailure(unit, "another command has stopped it", Cause.COMMAND)
            is_moving = run.state.is_pending and progress.stage is not Stage.STARTED
            if not (run.state.well or (is_moving and is_late)):
                is_up = False
            if is_moving or (is_excused and not run.state.well):
                continue
            terms = self._terms(name, unit)
            if self._release.changes[name] is not Change.UPDATE and name not in self._deployment.replaces:
                terms = _for_new_service(terms, part, progress.since)
            if progress.stage is not Stage.DONE and not (part.is_job and run.is_starting):
                since = max(progress.since, self._excuses.migrations.quiet_since(unit))
                terms = replace_field(terms, since=since, deadline=part.policy.deadline)
            if self._judge(unit, run, terms) is not Evidence.WORKS and not part.is_job:
                is_settled = False
        if progress.stage is not Stage.DONE and is_up:
            since = self._now if progress.stage is Stage.STARTED and part.serves_early else progress.since
            self._progress[name] = Progress(Stage.DONE if is_settled else Stage.UP, since)

    def _watch_optional(self, name: str) -> None:
        """Check an optional job, and give it up if it fails or outlasts its deadline."""
        try:
            self._watch(name)
        except ReleaseFailure as failure:
            if failure.cause is Cause.COMMAND:
                raise
            self._give_up(name, failure.why)
            return
        progress = self._progress[name]
        deadline = self._facts.new.parts[name].policy.deadline
        if progress.stage is Stage.STARTED and self._now - progress.since > deadline:
            self._give_up(name, f"it did not end within {deadline:g} s")

    def _give_up(self, name: str, why: str) -> None:
        """Record the failure of an optional job, and have its run count as skipped, so that its dependents start."""
        failed = self._release.failed_setups | {name: why[: wording.LINE_CHARS_MAX]}
        self._amend_release(replace(self._release, failed_setups=failed))
        if self._release.clone_of:
            self._record = replace(self._record, sealed_out=tuple(failed))
        repeats = self._deployment.repeats | {name: self._facts.new.parts[name].units}
        self._deployment = replace(self._deployment, repeats=repeats)
        self._progress[name] = Progress(Stage.BEGUN, self._now)

    def _terms(self, name: str, unit: str) -> Replacement:
        """Return the terms on which a unit of a part starts, without a deadline."""
        facts = self._facts
        parts = facts.new.parts
        run = facts.seen[name].runs.get(unit)
        monitor_s = parts[name].policy.monitor
        ends_early = self._deployment.ends_early
        is_recycling = run is not None and run.is_recycling and run.restarts
        if name not in self._deployment.replaces or is_recycling or ends_early:
            monitor_s = settling_time(run is not None and run.is_checked, monitor_s)
        counts_from = self._excuses.counts_from(name, unit) if run is not None and run.restarts else 0.0
        terms = Replacement(
            since=self._now,
            monitor=monitor_s,
            deadline=math.inf,
            awaits_work=True,
            restarts_max=LOOP_RESTARTS,
            counts_from=counts_from,
            tried_until=self._excuses.tried_until(name) if run is not None and run.restarts else 0.0,
            awaits_trial=not ends_early,
        )
        if self._release.retried or run is None or not run.state.crashes or _OWN_LIMIT in parts[name].content:
            return terms
        former = predecessors.predecessor(name, facts.new, facts.old)
        if unit not in facts.held and not (former and any(one in facts.held for one in facts.seen[former].runs)):
            return terms
        return replace_field(terms, calm_since=max(counts_from, calm_since(self._excuses.possible_causes(name))))

    def _judge(self, unit: str, run: Run, terms: Replacement) -> Evidence:
        """Take the next step of a unit's replacement, and raise :class:`ReleaseFailure` if that is to go back.

        A unit that fits on no machine gets another chance: the parts that the release would destroy at its end are
        destroyed now, to make room for it.
        """
        if run.state.unplaced and run.state.failed:
            obsolete = [name for name, change in self._release.changes.items() if change is Change.DESTROY]
            for name in obsolete:
                if name in self._edited:
                    continue
                edits = self._deletions([name])
                if edits:
                    self._edit_part(name, edits, Stage.BEGUN, Stage.DONE)
            if self._deletions(obsolete):
                return Evidence.STARTING
        action, reason = advance(terms, Old.GONE, run.state, self._now)  # The scheduler stops a previous run.
        if action is Action.GO_BACK:
            if not run.state.failed and has_failed_visitors(run.state, terms.calm_since):
                raise ReleaseFailure(unit, f"{reason}; {_ABOUT_TWO_EXITS}", run.state.cause)
            raise ReleaseFailure(unit, reason, run.state.cause)
        return evidence_of(terms, run.state, self._now)


def _for_new_service(terms: Replacement, part: Part, started_at: float) -> Replacement:
    """Return the terms of a unit that replaces none. It is given time, since a number of restarts may take any time.

    It may need something that Argosy cannot see, and no visitor waits for an old version meanwhile.
    """
    restarts_max = terms.restarts_max if _OWN_LIMIT in part.content else HELD_EXITS
    return replace_field(terms, restarts_max=restarts_max, tried_until=max(started_at, terms.counts_from) + CALM_S)


def _is_awaited(part: Part, seen: Seen) -> bool:
    """Return whether a new unit of a part gets more than its deadline.

    See ``argosy_core/rules/deploy/replacement.py``.
    """
    starts = (run.state for run in seen.runs.values() if run.state.version == part.hash)
    return any(start.is_at_work or (start.shows_life and start.is_covered) for start in starts)


def is_at_work(part: Part, seen: Seen) -> bool:
    """Return whether a part is a job that is running with another unit file, so that an update would interrupt it."""
    return part.is_job and any(run.is_starting and run.state.version != part.hash for run in seen.runs.values())
