"""The pure logic that rolls a failed or canceled release back. See ``release.py`` for the whole process."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cached_property, partial

from msgspec.structs import replace

from ...deploy.rollout import TRIAL_S
from ...records import RolloutKind, RolloutPhase
from ...records.rollouts import failure_in
from .. import wording
from ..order import due_jobs
from ..parts import Seen, is_starting_at_work
from ..records import ROLLBACK_STOPPED, Stage
from . import late_ports, readiness, synced, way_forward
from .edits import Delete, Edit, Halt, Put, Revert, Roll, needs_rollout, stale_units, start_edits
from .history import unreturned
from .relapses import Comeback, Relapse
from .turn import Step, Turn


class RollbackTurn(Turn):
    """One step of a deployment that can return the application to the unit files of its previous release."""

    def _roll_back(self) -> Step:
        """Undo the changed parts in the reverse order of their dependencies, and then end the release.

        An unhealthy part is undone at once, because it serves nobody. A part whose old version fails too is *stuck*: it
        keeps its healthy instances, and the newly created parts that it depends on stay as well. If the old services
        do not come back, the release goes forward; see ``way_forward.py``.
        """
        if self._deployment.backup is not None:  # The release has ended before it had its backup.
            self._deployment = replace(self._deployment, backup=None)
            return Step(self._step().record, stops_backup=self._facts.backup is not None)
        if self._free_predecessors():
            return self._step()
        self._deployment = replace(self._deployment, late_ports=late_ports.stored(self._comeback.opening_times))
        if forward := self._go_forward(self._comeback.plain_failures()):
            return forward
        remaining = unreturned(self._progress)
        waits = self._deployment.waits
        stuck = [name for name in remaining if self._is_stuck(name)]
        kept = {first for name in stuck for first in waits.get(name, ()) if first not in self._facts.old.parts}
        remaining = [name for name in remaining if name not in stuck and name not in kept]
        replacing = [name for name in waits if self._facts.seen[name].is_replacing]
        awaited = {first for name in (*remaining, *replacing) for first in waits.get(name, ())}
        awaits_migration = not self._deployment.is_canceled and self._is_migrating()
        # Parts that take storage back come first, or else a giver whose rollout was halted would begin another one.
        for name in sorted(remaining, key=lambda name: name not in self._givers):
            seen = self._facts.seen[name]
            part = self._facts.new.parts.get(name)
            is_job = part is not None and part.is_job
            if is_job and not self._deployment.is_canceled and any(run.is_starting for run in seen.runs.values()):
                continue  # A running job, such as a migration, is not interrupted.
            if awaits_migration and not self._has_failed_alone(seen):
                continue  # The migration may need it, and its old version must not meet half of the new schema.
            is_changing = seen.active is not None and not (part is not None and seen.is_only_monitored(part))
            is_due = name not in awaited or is_changing or not all(map(seen.is_up, seen.runs))
            if is_due and self._acquire_storage(name):
                self._note_cut_start(name, seen)
                self._note_job(name)
                self._undo(name, seen)
        if remaining or self._awaits_replaced_runs():
            return self._step()
        return self._end_partial_rollback(stuck) if stuck else self._end_rollback()

    def _end_rollback(self) -> Step:
        """End the release when it is known whether the old services work again. If they do not, that is a relapse."""
        facts = self._facts
        verdicts = list(self._comeback.verdicts())
        if not verdicts and self._record.window is None:
            verdicts = list(self._comeback.site_verdicts(facts.visits))
        relapses = [one for one in verdicts if one is not None]
        if forward := self._go_forward(relapses):
            return forward
        if None in verdicts or (not relapses and self._awaits_old_ports()):
            return self._step()
        # A restart brings the old files back into volumes that are synchronized with a folder of the project.
        stale = synced.restarts(facts.new, facts.old, facts.seen, self._progress, self._release.began)
        self._add_edits([Put(unit, part, again=True) for unit, part in stale.items()])
        relapse = relapses[0].reason if relapses else ""
        self._amend_release(replace(self._release, relapse=relapse, due_jobs=self._due_after_rollback()))
        return self._end()

    def _end_partial_rollback(self, stuck: Sequence[str]) -> Step:
        """End a release of which some parts keep their new version, unless all of it goes forward."""
        rollouts = ((name, self._facts.seen[name].rollout) for name in stuck)
        relapses = [self._comeback.of_unit(name, name, last.reason if last else "") for name, last in rollouts]
        if forward := self._go_forward(relapses):
            return forward
        failure = f"{self._release.failure}; the rollback of {', '.join(stuck[:5])} {ROLLBACK_STOPPED}"
        release = replace(self._release, failure=failure, relapse=relapses[0].reason, is_partly_undone=True)
        self._amend_release(replace(release, due_jobs=self._due_after_rollback()))
        return self._end()

    @cached_property
    def _comeback(self) -> Comeback:
        facts = self._facts
        describe = partial(wording.about_unit, facts.application, self._record)
        return Comeback(self._record, facts.old, facts.new, facts.seen, self._now, describe)

    def _go_forward(self, relapses: Iterable[Relapse]) -> Step | None:
        """Return the step that puts the new version back, if one of the relapses is a reason for that."""
        relapse = way_forward.reason_among(relapses, self._deployment)
        if relapse is None or self._release.retried:
            return None
        for name in unreturned(self._progress):
            self._note_job(name)
        if self._deployment.second_try is None:
            return None
        self._amend_release(replace(self._release, due_jobs=self._due_after_going_forward()))
        record = replace(self._record, deployment=self._deployment)
        return Step(way_forward.begun(record, relapse, self._facts.old, self._facts.new))

    def _note_job(self, name: str) -> None:
        """If a part is a job that has been started, record what has become of that run."""
        second_try = self._deployment.second_try
        if second_try is not None and name in second_try.jobs:
            second_try = way_forward.after_job(second_try, name, self._facts.seen[name], self._facts.new)
            self._deployment = replace(self._deployment, second_try=second_try)

    def _due_after_rollback(self) -> tuple[str, ...]:
        """Return the units of the jobs that have prepared a service which this release has restarted."""
        facts = self._facts
        runs = ((name, run) for name in self._progress for run in facts.seen[name].runs.values())
        restarted = {name for name, run in runs if not 0 < run.entered < self._release.began}
        due = due_jobs.find(facts.old, facts.new, restarted, facts.seen, is_return=True)
        return tuple(unit for job in due if not due[job].keepers for unit in facts.old.parts[job].units)

    def _due_after_going_forward(self) -> tuple[str, ...]:
        """Return the units of the jobs that have run already, for a service that is replaced once more."""
        facts = self._facts
        assert self._deployment.second_try is not None
        returned = [name for name, part in facts.new.parts.items() if facts.seen[name].differs(part)]
        due = due_jobs.find(facts.new, facts.old, returned, facts.seen, is_return=True)
        jobs = (job for job in self._deployment.second_try.jobs if job in due and not due[job].keepers)
        return tuple(unit for job in jobs for unit in facts.new.parts[job].units)

    def _is_migrating(self) -> bool:
        """Return whether a part's new version is at work, unless that is why the release has failed."""
        changed = (
            (part, self._facts.seen[name]) for name, part in self._facts.new.parts.items() if name in self._progress
        )
        return any(is_starting_at_work(part, seen) and not self._has_failed_alone(seen) for part, seen in changed)

    def _has_failed_alone(self, seen: Seen) -> bool:
        """Return whether a part has the unit whose exits have failed the release, and no other that is at work."""
        culprit = seen.runs.get(self._release.culprit)
        others = (run for run in seen.runs.values() if run is not culprit)
        if culprit is None or any(run.state.is_at_work for run in others):
            return False
        return bool(culprit.state.crashes) or not culprit.state.is_at_work

    def _note_cut_start(self, name: str, seen: Seen) -> None:
        """Record that the new version of a part is stopped before its first start has ended."""
        part = self._facts.new.parts.get(name)
        if part is None or name in self._release.cut_starts:
            return
        rollout = seen.rollout
        was_cut = rollout is not None and rollout.new == part.hash and failure_in(rollout).is_start_cut
        states = (run.state for run in seen.runs.values() if run.state.version == part.hash)
        if was_cut or any(state.is_unproven for state in states):
            self._amend_release(replace(self._release, cut_starts=(*self._release.cut_starts, name)))

    def _awaits_old_ports(self) -> bool:
        """Return whether the window would close now, although a returned service still has time to open its port."""
        window = self._record.window
        if self._deployment.maintenance is None or window is None or not window.release or window.migration:
            return False
        facts = self._facts
        in_time = [
            name
            for name, part in facts.old.parts.items()
            if name in self._progress and self._now - self._progress[name].since <= part.policy.deadline
        ]
        units = readiness.awaited(in_time, facts.old, facts.seen)
        closed = facts.closed_among(units, facts.old)
        return closed is None or bool(closed)

    def _is_stuck(self, name: str) -> bool:
        """Return whether the rollback of a part must stop, because its old version has failed too.

        That requires that some instance still works with the newer version, and so is worth keeping. The part gets
        another attempt if a service that it depends on has been rolled back since, or if the failed instances have
        recovered.
        """
        seen = self._facts.seen[name]
        old = self._facts.old.parts
        last = seen.rollout
        part = old.get(name)
        if part is None or last is None or last.phase is not RolloutPhase.FAILED or last.goal != part.hash:
            return False
        has_newer = any(seen.is_up(unit) or seen.runs[unit].state.is_pending for unit in stale_units(part, seen))
        if not (has_newer or (last.kind is RolloutKind.GLOBAL and seen.differs(part))):
            return False
        dependencies = (
            self._progress.get(first)
            for first in self._deployment.waits.get(name, ()) + part.after
            if first in old and not old[first].is_job
        )
        has_dependency_returned = any(
            progress is not None and progress.stage is Stage.RETURNED and progress.since > last.ended
            for progress in dependencies
        )
        return not has_dependency_returned and not all(map(seen.is_up, last.failed))

    def _undo(self, name: str, seen: Seen) -> None:
        """Take the next action that returns a part to its old unit file, or destroy the part if it is new.

        A rollout in progress is reverted or halted. A running service returns through a rollout of its own, which has
        no canaries and does not stop at failures. A job gets its old file without running again.
        """
        part = self._facts.old.parts.get(name)
        active = seen.active
        edits: Sequence[Edit]
        reached = Stage.BEGUN
        if seen.is_foreign or part is None:
            edits = self._deletions([name])
            reached = Stage.RETURNED
        elif not seen.hash and seen.runs:  # The template was destroyed. Its instances still return one by one.
            edits = [Put(name, part)]
        elif active is not None:
            if active.goal == part.hash and active.phase is not RolloutPhase.WAITING:
                return
            edits = [Revert(name) if active.old == part.hash else Halt(name)]
        elif seen.surplus(part):
            edits = [Delete(unit) for unit in seen.surplus(part)]
        elif needs_rollout(name, part, seen) and (name in seen.runs or stale_units(part, seen)):
            policy = replace(part.policy, canary=0, monitor=min(part.policy.monitor, TRIAL_S), on_failure="continue")
            edits = [Roll(name, part, policy, is_undo=True, keeps_previous=name in self._deployment.starts_first)]
        else:
            # A repeated job may have the same file, and its failed run must not keep its dependents from restarting.
            unfinished = [unit for unit in seen.runs if name in self._deployment.repeats and not seen.is_up(unit)]
            edits = start_edits(name, part, seen, part.is_job, False, self._deployment.stopped, unfinished)
            reached = Stage.RETURNED
        self._edit_part(name, edits, Stage.BEGUN, reached)
