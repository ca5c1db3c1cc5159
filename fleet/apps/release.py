"""Releases: how an application gets new unit files, all or none, decided one step at a time.

:func:`step` gets an application's record and the present state of its units, and returns what to change next.  The
record is written in one transaction with those changes, so any leader can continue, and knows what to undo.  Pure.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from dataclasses import replace as replace_field
from functools import cached_property

from msgspec.structs import replace

from kernel._aliases import keep_old_names

from ..causes import Cause, cause_of_pull
from ..deploy.health import Run, settling_time
from ..deploy.rollout import TRIAL_S, failure_of
from ..images.usage import images_in
from ..records import Desired, RolloutKind, RolloutPhase, VolumeOperation, VolumePhase
from ..records.rollouts import failure_in
from ..unitfile import names
from ..volumes.operations import STOP_WAIT_S, is_waiting
from . import failed_images, handover, maintenance, relapses, replicas, synced
from .parts import Seen
from .records import (
    ROLLBACK_STOPPED,
    AppRecord,
    Change,
    Contents,
    MaintenancePlan,
    Moment,
    Part,
    Phase,
    Progress,
    Stage,
)
from .release_edits import Delete, Edit, Halt, Put, Revert, Roll, needs_rollout, stale_units, start_edits, stop_edits
from .release_history import fail, finish, unreturned, with_snapshots

#: The most edits of one step, each of which is up to three operations of a transaction, and the characters of their
#: files after which it takes no more.
EDITS_MAX, EDIT_CHARS_MAX = 30, 256 * 1024
#: Seconds after which a release fails whose images have not arrived.
FETCH_S = 1800.0
#: Seconds after which a release fails whose volumes have no snapshots, and after which one without jobs goes on.
SNAPSHOT_S, SKIP_SNAPSHOT_S = 300.0, 20.0
#: Automatic restarts after which a unit has failed: an updated one, and a new one, which may be waiting for others.
RESTARTS_MAX, FIRST_RESTARTS_MAX = 5, 10
#: The most seconds that a unit gets to recover once a service is healthy that it has not waited for.
RECOVERY_S_MAX = 60.0
#: How ``Release.failure`` ends if a rollback has restored only some volumes.
HALF_RESTORED = "other volumes were restored, so the application stays stopped; repeat the command"


@dataclass(frozen=True, slots=True)
class Step:
    """The next transaction; ``record`` is None once the application is removed."""

    record: AppRecord | None
    edits: Sequence[Edit] = ()
    proceeds: bool = False  # the restores of a rollback may replace the data now
    replaces_live: bool = False  # the live release gets the contents of the new one


@dataclass(frozen=True, slots=True)
class Facts:
    """What a step is decided from."""

    new: Contents
    old: Contents  # of the release that was live when this one began
    seen: Mapping[str, Seen]  # for the parts of both
    now: float
    #: by unit: why its machine cannot have the new image; empty once it has it, None while it fetches it
    images: Mapping[str, str | None]
    is_stopping: bool = False  # a destroyed unit has not ended yet
    restores: Sequence[VolumeOperation] = ()  # of a rollback with data: the operations on its volumes
    #: the stopped units that have not ended yet, if the release restores data or has a maintenance window
    busy: Sequence[str] = ()
    shows_page: bool = True  # of a release with a maintenance window: every ingress has confirmed that


class _Failure(Exception):
    """The release cannot succeed."""

    def __init__(self, unit: str, why: str, cause: Cause) -> None:
        super().__init__(f"{unit}: {why}")
        self.unit = unit
        self.cause = cause


def step(record: AppRecord, facts: Facts) -> Step:
    """Decide what to change next."""
    try:
        decided = _Turn(record, facts).take()
    except _Failure as failure:
        decided = Step(fail(record, str(failure), failure.unit, failure.cause))
    if decided.record is None or decided.record == record or not facts.new.parts:
        return decided
    after = maintenance.after_step(record, decided.record, facts.new)
    return replace_field(decided, record=failed_images.noted(after, facts.old, facts.new))


class _Turn:
    """Collects the edits of one step, and the progress that they make."""

    def __init__(self, record: AppRecord, facts: Facts) -> None:
        assert record.deployment is not None
        self._record, self._deployment, self._release = record, record.deployment, record.releases[-1]
        self._facts, self._now = facts, round(facts.now, 3)
        self._progress = dict(record.deployment.progress)
        self._edits: list[Edit] = []
        self._chars = 0  # of their files
        self._edited: set[str] = set()  # the parts whose facts these edits make obsolete

    def take(self) -> Step:
        """The step of the present phase."""
        match self._deployment.phase:
            case Phase.FETCHING:
                return self._fetch()
            case Phase.ROLLING:
                return self._roll()
            case Phase.PRUNING:
                gone = [name for name, change in self._release.changes.items() if change is Change.DESTROY]
                return self._end() if self._add(self._deletions(gone)) else self._step()
            case Phase.RETURNING:
                return self._return()
            case Phase.REMOVING:
                self._add(self._deletions(list(self._facts.seen)))
                return self._step() if self._edits or self._facts.is_stopping else Step(None)

    # -- forwards ---------------------------------------------------------------------------------

    def _fetch(self) -> Step:
        """Place the new units without starting them, and wait until every machine has its images."""
        facts, changes = self._facts, self._release.changes
        if self._deployment.stopping_since:
            return self._restore_data()
        if halts := [Halt(name) for name in self._deployment.inherited if facts.seen[name].active is not None]:
            self._add(halts)
            return self._step()
        may_get_room = any(change in (Change.UPDATE, Change.SCALE, Change.DESTROY) for change in changes.values())
        waiting = [unit for unit, why in facts.images.items() if why is None]
        for name in self._deployment.waits:
            part, seen = facts.new.parts[name], self._own(name)
            if changes[name] is not Change.CREATE or self._skips(name):
                continue
            desired = Desired.INACTIVE if name.endswith(".timer") else Desired.LOADED
            edits: list[Edit] = [Put(name, part)] if not seen.hash and name not in part.units else []
            edits += [Put(unit, part, desired) for unit in part.units if unit not in seen.runs]
            if edits:
                self._change(name, edits, Stage.PLACED, Stage.PLACED)
            for unit, run in seen.runs.items():
                if run.state.unplaced and not may_get_room and run.state.failed:
                    raise _Failure(unit, run.state.reason, run.state.cause)
                if unit in part.units and not run.is_placed and not (run.state.unplaced and may_get_room):
                    waiting.append(unit)
        for unit, why in sorted(facts.images.items()):
            if why:
                raise _Failure(unit, why, self._cause_of_pull(unit, why))
        if waiting and self._now - self._release.began > FETCH_S:
            unit = min(waiting)
            cause = Cause.REGISTRY if unit in facts.images else Cause.PLACEMENT
            raise _Failure(unit, f"no suitable machine had its image after {FETCH_S:g} s", cause)
        if waiting or self._edits:
            return self._step()
        if (plan := self._deployment.maintenance) is not None and not self._quiesce(plan):
            return self._step()
        if self._deployment.snapshots:
            return self._await_snapshots()
        if self._deployment.restores:
            return self._restore_data()
        self._deployment = replace(self._deployment, phase=Phase.ROLLING)
        return self._roll()

    def _cause_of_pull(self, unit: str, answer: str) -> Cause:
        parts = self._facts.new.parts
        part = parts.get(unit) or parts.get(names.parse(unit).template)
        images = images_in(part.content) if part is not None else []
        return cause_of_pull(images[-1], answer) if images else Cause.REGISTRY

    def _quiesce(self, plan: MaintenancePlan) -> bool:
        """Open the maintenance window, and stop the services that depend on the jobs; returns whether that is done."""
        if not plan.since:
            self._record = maintenance.opened_by_release(self._record, self._now)
            self._deployment = replace(self._deployment, maintenance=replace(plan, since=self._now))
            return False
        waited_s = self._now - plan.since
        if 0 <= waited_s < (maintenance.LEAD_S if self._facts.shows_page else maintenance.LEAD_S_MAX):
            return False
        facts, units = self._facts, set[str]()
        for name in plan.stops:
            seen, part = self._own(name), facts.new.parts.get(name) or facts.old.parts[name]
            units.update(seen.runs)
            edits: list[Edit] = [Put(unit, part, Desired.LOADED) for unit, run in seen.runs.items() if run.is_launched]
            if seen.active is not None:
                edits = [Halt(name)]
            if edits:
                self._change(name, edits, Stage.PLACED, Stage.PLACED)
        scaled = [name for name in replicas.extra_templates(plan.stops) if name in self._release.changes]
        scaled = [name for name in scaled if name not in facts.new.parts and name not in facts.old.parts]
        self._add(self._deletions(scaled))  # the release would destroy what ``app scale`` has added in any case
        busy = [unit for unit in facts.busy if unit in units]
        is_late = waited_s > STOP_WAIT_S
        if busy and is_late:
            raise _Failure(busy[0], f"it did not stop within {STOP_WAIT_S / 60:.0f} minutes", Cause.MACHINE)
        return not (self._edits or busy or (scaled and facts.is_stopping and not is_late))

    def _await_snapshots(self) -> Step:
        self._deployment = replace(self._deployment, snapshots_due=self._deployment.snapshots_due or self._now)
        waited_s = self._now - self._deployment.snapshots_due
        if self._deployment.snapshots_yield and waited_s > SKIP_SNAPSHOT_S:
            why = f"the storage did not answer within {SKIP_SNAPSHOT_S:g} s"
            return Step(with_snapshots(self._record, self._now, {}, why))
        if waited_s <= SNAPSHOT_S:
            return self._step()
        why = f"no snapshot of {self._deployment.snapshots[0]} was taken within {SNAPSHOT_S:g} s"
        return Step(
            fail(self._record, f"{why}; see 'argosy storage status', or deploy with --no-snapshot", cause=Cause.STORAGE)
        )

    def _restore_data(self) -> Step:
        """Stop the application once all data is ready, put that in place, and only then start anything."""
        operations = self._facts.restores
        if len(operations) < len(self._deployment.restores):  # the mirror is behind
            return self._step()
        failed = [one for one in operations if one.phase is VolumePhase.FAILED]
        why = "; ".join(f"{one.volume}: {one.reason}" for one in failed[:1])
        if all(one.is_held for one in operations):
            if failed:
                return Step(fail(self._record, f"{why}; no data was replaced", cause=Cause.STORAGE))
            return self._stop_all() if all(map(is_waiting, operations)) else self._step()
        if not all(one.phase.is_over for one in operations):
            return self._step()
        if len(failed) == len(operations):
            return Step(fail(self._record, f"{why}; no data was replaced", cause=Cause.STORAGE))
        if failed:  # neither release may run on data of two moments
            before, earlier = self._release.before or Moment(), self._record.half_restored or Moment()
            replaced = {one.volume for one in operations if one not in failed}.union(earlier.copies)
            half = replace(before, copies={volume: before.copies.get(volume, "") for volume in sorted(replaced)})
            record = fail(replace(self._record, half_restored=half), f"{why}; {HALF_RESTORED}", cause=Cause.STORAGE)
            return Step(finish(record, self._now))
        self._deployment = replace(self._deployment, phase=Phase.ROLLING, restores=(), stopping_since=0.0)
        if self._release.conversion is not None:  # from now on, a failure must not bring the directory back
            return Step(self._step().record, replaces_live=True)
        # From now on, a failure must not bring the undone release back.
        self._record = replace(self._record, current=self._release.restores, half_restored=None)
        return self._step()

    def _stop_all(self) -> Step:
        self._deployment = replace(self._deployment, stopping_since=self._deployment.stopping_since or self._now)
        # No unit may name a volume before that has its data: if the copy failed, the unit would create an empty one.
        stopped_with = self._facts.new if self._release.conversion is None else self._facts.old
        for name in self._release.changes:
            part, seen = stopped_with.parts.get(name), self._own(name)
            if seen.active is not None:
                edits: list[Edit] = [Halt(name)]
            elif part is None:
                edits = self._deletions([name])
            else:
                running = (
                    u for u, run in seen.runs.items() if run.is_launched and not (part.is_job and run.state.well)
                )
                edits = [Put(unit, part, Desired.LOADED) for unit in running]
            if edits:
                self._change(name, edits, Stage.PLACED, Stage.PLACED)
        if (busy := self._facts.busy) and self._now - self._deployment.stopping_since > STOP_WAIT_S:
            why = f"it did not stop within {STOP_WAIT_S / 60:.0f} minutes; no data was replaced"
            raise _Failure(busy[0], why, Cause.MACHINE)
        if self._edits or busy or self._facts.is_stopping:
            return self._step()
        stopped = self._record.half_restored.time if self._record.half_restored is not None else self._now
        release = replace(self._release, before=replace(self._release.before or Moment(), time=stopped))
        self._record = replace(self._record, releases=(*self._record.releases[:-1], release))
        return Step(self._step().record, proceeds=True)

    def _roll(self) -> Step:
        """Advance each part whose turn it is; the release is live when all are done."""
        waits = self._deployment.waits
        for name in waits:
            if self._stage(name) in (Stage.STARTED, Stage.UP, Stage.DONE):
                self._watch(name)
        for name in sorted(waits, key=lambda name: name in self._givers):  # a giver that rolls need not be stopped
            is_due = self._stage(name) in (Stage.BEGUN, Stage.ROLLING) or (
                self._stage(name) in (None, Stage.PLACED)
                and all(self._lets_start(other, name) for other in waits[name])
            )
            if is_due and self._has_storage(name):
                self._advance(name)
        if self._edits or any(self._stage(name) is not Stage.DONE for name in waits):
            return self._step()
        self._record = replace(self._record, current=self._release.number)
        self._deployment = replace(self._deployment, phase=Phase.PRUNING)
        return self._step()

    def _lets_start(self, first: str, name: str) -> bool:
        """Whether a part has come far enough for one that comes after it."""
        stage = self._stage(first)
        return stage in (Stage.UP, Stage.DONE) or (stage is Stage.STARTED and self._may_overtake(name, first))

    def _may_overtake(self, name: str, first: str) -> bool:
        """Whether a part starts as soon as another one runs.  Both are new: no running service is put at risk."""
        parts, changes = self._facts.new.parts, self._release.changes
        return parts[name].retries and parts[first].serves_early and changes[name] is changes[first] is Change.CREATE

    def _is_excused(self, name: str) -> bool:
        """Whether a part may be failing because it has overtaken another; it gets as long again to recover."""
        started = self._progress[name].since
        return any(
            other.stage is Stage.STARTED or self._now - other.since < min(other.since - started, RECOVERY_S_MAX)
            for first in self._deployment.waits[name]
            if self._may_overtake(name, first) and (other := self._progress.get(first)) is not None
        )

    def _advance(self, name: str) -> None:
        part, seen, has_rolled = self._facts.new.parts[name], self._own(name), self._stage(name) is Stage.ROLLING
        rollout = seen.rollout
        if has_rolled and not seen.hash:
            raise _Failure(name, "another command has destroyed it", Cause.COMMAND)
        if rollout is not None and (has_rolled or seen.active is not None):
            if rollout.new != part.hash:
                raise _Failure(name, "another command has begun to update it", Cause.COMMAND)
            if rollout.cause or rollout.failed or rollout.phase is RolloutPhase.FAILED:
                failure = failure_in(rollout)
                if failure.target in seen.runs or "@surge-" in failure.target:
                    raise _Failure(failure.target, failure.reason, failure.cause)
                raise _Failure(name, str(failure), failure.cause)
        if seen.active is not None:
            untried = {*seen.active.changed, *seen.beside}.difference(seen.active.healthy)
            for unit, run in (*seen.runs.items(), *seen.beside.items()):
                if run.state.version == part.hash and (unit in untried or not run.state.is_pending):
                    self._check(unit, run, RESTARTS_MAX)
        elif has_rolled and seen.differs(part):
            raise _Failure(name, "another command has changed its file", Cause.COMMAND)
        elif surplus := seen.surplus(part):
            self._change(name, [Delete(unit) for unit in surplus], Stage.BEGUN, Stage.BEGUN)
        elif needs_rollout(name, part, seen):
            # Behind the maintenance page, a canary would get no request, and keep the site closed.
            skips_canaries = self._release.is_proven or self._deployment.maintenance is not None
            policy = replace(part.policy, canary=0) if skips_canaries else part.policy
            self._change(name, [Roll(name, part, policy)], Stage.BEGUN, Stage.ROLLING)
        elif not is_at_work(part, seen) or self._now - self._release.began > part.policy.deadline:
            edits = start_edits(name, part, seen, self._skips(name), retries=not has_rolled)
            reached = Stage.UP if has_rolled and not edits else Stage.STARTED
            self._change(name, edits, Stage.ROLLING if has_rolled else Stage.BEGUN, reached)
            if is_at_work(part, seen) and name in self._edited and name not in self._release.interrupted:
                self._release = replace(self._release, interrupted=(*self._release.interrupted, name))
                self._record = replace(self._record, releases=(*self._record.releases[:-1], self._release))

    def _watch(self, name: str) -> None:
        """Follow a part that was started until it is done, and after that for failures.

        Once it has been up, a unit that moves or has no machine is waited for until the deadline, and is no failure.
        """
        part, seen, progress = self._facts.new.parts[name], self._own(name), self._progress[name]
        if not seen.hash or seen.differs(part) or seen.active is not None:
            raise _Failure(name, "another command has changed or destroyed it", Cause.COMMAND)
        if progress.stage is Stage.DONE and part.is_job:
            return
        is_up, is_settled, is_excused = True, True, self._is_excused(name)
        is_late = progress.stage is not Stage.DONE and self._now - progress.since > part.policy.deadline
        for unit in part.units:
            run = seen.runs.get(unit)
            if run is None or not run.is_launched:
                if progress.stage is Stage.DONE:
                    continue
                raise _Failure(unit, "another command has stopped it", Cause.COMMAND)
            is_moving = run.state.is_pending and progress.stage is not Stage.STARTED
            is_up &= run.state.well or (is_moving and is_late)
            if is_moving or (is_excused and not run.state.well):
                continue
            self._check(unit, run, RESTARTS_MAX if self._release.changes[name] is Change.UPDATE else FIRST_RESTARTS_MAX)
            if is_late and not run.state.well and not (part.is_job and run.is_starting):
                raise _Failure(unit, failure_of(run.state, part.policy), run.state.cause)
            needs_s = 0.0 if part.is_job else settling_time(run.is_checked, part.policy.monitor)
            up_s = self._now - run.state.since  # negative if its machine's clock is ahead
            is_settled &= not needs_s or not (run.state.is_young or 0 <= up_s < needs_s)
        if progress.stage is not Stage.DONE and is_up:
            since = self._now if progress.stage is Stage.STARTED and part.serves_early else progress.since
            self._progress[name] = Progress(Stage.DONE if is_settled else Stage.UP, since)

    def _check(self, unit: str, run: Run, restarts_max: int) -> None:
        """Fail the release if a unit has failed; but a unit without a machine first gets the room of obsolete ones."""
        if run.state.unplaced and run.state.failed:
            obsolete = [name for name, change in self._release.changes.items() if change is Change.DESTROY]
            for name in obsolete:
                if name not in self._edited and (edits := self._deletions([name])):
                    self._change(name, edits, Stage.BEGUN, Stage.DONE)
            if self._deletions(obsolete):
                return
        if run.state.failed:
            raise _Failure(unit, run.state.reason, run.state.cause)
        if run.restarts >= restarts_max and not run.state.well:
            raise _Failure(unit, f"it was restarted {run.restarts} times: {run.state.reason}", run.state.cause)

    def _own(self, name: str) -> Seen:
        seen = self._facts.seen[name]
        if seen.is_foreign:
            raise _Failure(name, "a unit that does not belong to the application has taken this name", Cause.COMMAND)
        return seen

    def _skips(self, name: str) -> bool:
        """Whether a job gets its file without running: it is an old one, or it runs only when something starts it."""
        part = self._facts.new.parts[name]
        is_old = self._release.is_proven or (
            name in self._deployment.inherited and part == self._facts.old.parts.get(name)
        )
        return part.is_job and (is_old or not part.units)

    # -- storage that changes hands, in either direction ------------------------------------------

    @cached_property
    def _goal(self) -> Contents:
        return self._facts.old if self._deployment.phase is Phase.RETURNING else self._facts.new

    @cached_property
    def _givers(self) -> dict[str, set[str]]:
        """By part, those that have to give up storage before it gets its file."""
        facts, found = self._facts, dict[str, set[str]]()
        for one in handover.pending(self._goal, facts.new if self._goal is facts.old else facts.old, facts.seen):
            found.setdefault(one.taker, set()).add(one.giver)
        return found

    def _has_storage(self, name: str) -> bool:
        """Whether a part may be changed now; if not, the parts that have its storage are stopped.

        The scheduler then holds its units until those have ended.
        """
        if name in self._edited or name not in self._givers:
            return name not in self._edited
        givers = sorted(self._givers[name])
        if not any(self._may_finish(giver, name) for giver in givers):
            is_giver = any(name in others for others in self._givers.values())  # its rollout would keep them down
            for giver in givers + [name] * is_giver:
                self._stop(giver)
        return False

    def _may_finish(self, giver: str, taker: str) -> bool:
        """Whether a part is left alone for now: its rollout frees the storage, or it is a job that runs."""
        seen, facts = self._facts.seen[giver], self._facts
        is_job = any(side.parts[giver].is_job for side in (facts.old, facts.new) if giver in side.parts)
        is_working = is_job and any(run.is_starting for run in seen.runs.values())
        if self._deployment.phase is Phase.RETURNING:
            return giver in self._edited or (is_working and not self._deployment.is_canceled)
        is_late = self._now - self._release.began > facts.new.parts[taker].policy.deadline
        return giver in self._edited or self._stage(giver) is Stage.ROLLING or (is_working and not is_late)

    def _stop(self, name: str) -> None:
        """Stop a part until its turn.  It gets its next file now, so that nothing can start it with the present one."""
        part, seen = self._goal.parts.get(name), self._facts.seen[name]
        if self._deployment.phase is Phase.ROLLING and name not in self._release.changes:
            raise _Failure(name, "another command has changed its file", Cause.COMMAND)
        if seen.active is not None:
            edits: list[Edit] = [Halt(name)]
        elif part is None:
            edits = self._deletions([name])
        else:
            edits = [Delete(unit) for unit in seen.surplus(part)] or stop_edits(name, part, seen)
        self._change(name, edits, Stage.PLACED, Stage.PLACED)

    # -- backwards --------------------------------------------------------------------------------

    def _return(self) -> Step:
        """Undo the parts in the reverse order; one that is not healthy at once, because it serves nobody.

        A part whose old version fails keeps its healthy instances, and the new parts that they come after.
        """
        left, waits = unreturned(self._progress), self._deployment.waits
        stuck = [name for name in left if self._is_stuck(name)]
        kept = {first for name in stuck for first in waits.get(name, ()) if first not in self._facts.old.parts}
        left = [name for name in left if name not in stuck and name not in kept]
        awaited = {first for name in left for first in waits.get(name, ())}
        for name in sorted(left, key=lambda name: name not in self._givers):  # or a halted giver would roll again
            seen, part = self._facts.seen[name], self._facts.new.parts.get(name)
            is_job = part is not None and part.is_job
            if is_job and not self._deployment.is_canceled and any(run.is_starting for run in seen.runs.values()):
                continue  # a migration is not interrupted
            is_due = name not in awaited or seen.active is not None or not all(map(seen.is_up, seen.runs))
            if is_due and self._has_storage(name):
                self._undo(name, seen)
        if left:
            return self._step()
        facts, failure = self._facts, self._release.failure
        if stuck:
            failure = f"{failure}; the rollback of {', '.join(stuck[:5])} {ROLLBACK_STOPPED}"
            relapse = f"{stuck[0]}: {last.reason if (last := facts.seen[stuck[0]].rollout) else ''}"
        elif (verdict := relapses.find(facts.old, facts.seen, self._progress, self._now)) is None:
            return self._step()
        else:
            relapse, stale = (
                verdict,
                synced.restarts(facts.new, facts.old, facts.seen, self._progress, self._release.began),
            )
            self._add([Put(unit, part, again=True) for unit, part in stale.items()])
        release = replace(self._release, failure=failure, relapse=relapse, is_partly_undone=bool(stuck))
        self._record = replace(self._record, releases=(*self._record.releases[:-1], release))
        return self._end()

    def _is_stuck(self, name: str) -> bool:
        """Whether the old version of a part has failed, and no service that it comes after has returned since."""
        seen, old = self._facts.seen[name], self._facts.old.parts
        last, part = seen.rollout, old.get(name)
        if part is None or last is None or last.phase is not RolloutPhase.FAILED or last.goal != part.hash:
            return False
        has_newer = any(seen.is_up(unit) or seen.runs[unit].state.is_pending for unit in stale_units(part, seen))
        if not (has_newer or (last.kind is RolloutKind.GLOBAL and seen.differs(part))):
            return False
        others = (
            self._progress.get(first)
            for first in self._deployment.waits.get(name, ()) + part.after
            if first in old and not old[first].is_job
        )
        has_news = any(one is not None and one.stage is Stage.RETURNED and one.since > last.ended for one in others)
        return not has_news and not all(map(seen.is_up, last.failed))

    def _undo(self, name: str, seen: Seen) -> None:
        part, active = self._facts.old.parts.get(name), seen.active
        edits: Sequence[Edit]
        reached = Stage.BEGUN
        if seen.is_foreign or part is None:
            edits, reached = self._deletions([name]), Stage.RETURNED
        elif not seen.hash and seen.runs:  # a destroyed template: its instances return one by one all the same
            edits = [Put(name, part)]
        elif active is not None:
            if active.goal == part.hash and active.phase is not RolloutPhase.WAITING:
                return
            edits = [Revert(name) if active.old == part.hash else Halt(name)]
        elif surplus := seen.surplus(part):
            edits = [Delete(unit) for unit in surplus]
        elif needs_rollout(name, part, seen) and (name in seen.runs or stale_units(part, seen)):
            policy = replace(part.policy, canary=0, monitor=min(part.policy.monitor, TRIAL_S), on_failure="continue")
            edits = [Roll(name, part, policy, is_undo=True)]
        else:
            edits, reached = start_edits(name, part, seen, part.is_job, retries=False), Stage.RETURNED
        self._change(name, edits, Stage.BEGUN, reached)

    # -- the step ---------------------------------------------------------------------------------

    def _deletions(self, parts: list[str]) -> list[Edit]:
        """A template goes last: it marks its instances as the application's."""
        seen = {name: self._facts.seen[name] for name in parts if not self._facts.seen[name].is_foreign}
        units = (unit for name, one in seen.items() for unit in (*one.runs, *([name] if one.hash else [])))
        return [Delete(unit) for unit in dict.fromkeys(units)]

    def _stage(self, name: str) -> Stage | None:
        return self._progress[name].stage if name in self._progress else None

    def _add(self, edits: Sequence[Edit]) -> bool:
        """Add as many edits as fit into the step; returns whether all did."""
        for edit in edits:
            if self._is_full():
                return False
            self._edits.append(edit)
            self._chars += len(edit.part.content) if isinstance(edit, Put | Roll) else 0
        return True

    def _is_full(self) -> bool:
        has_halt = bool(self._edits) and isinstance(self._edits[-1], Halt)  # it takes many operations
        return has_halt or len(self._edits) >= EDITS_MAX or self._chars >= EDIT_CHARS_MAX

    def _change(self, name: str, edits: Sequence[Edit], partly: Stage, wholly: Stage) -> None:
        """Add the edits of a part, and note the stage that they bring it to."""
        if not self._is_full() or not edits:
            self._edited.add(name)
            self._progress[name] = Progress(wholly if self._add(edits) else partly, self._now)

    def _step(self) -> Step:
        return Step(replace(self._record, deployment=replace(self._deployment, progress=self._progress)), self._edits)

    def _end(self) -> Step:
        return Step(finish(self._record, self._now), self._edits)


def is_at_work(part: Part, seen: Seen) -> bool:
    """Whether a job is running with another file, which the new one would interrupt."""
    return part.is_job and any(run.is_starting and run.state.version != part.hash for run in seen.runs.values())


keep_old_names(globals())
