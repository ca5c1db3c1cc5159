"""The pure logic that prepares a release before it starts anything. See ``release.py`` for the whole process."""

from __future__ import annotations

from dataclasses import replace as replace_field

from msgspec.structs import replace

from ...causes import Cause, cause_of_pull
from ...deploy.replacement import Action, Old, Replacement, advance
from ...deploy.stops import long_grace_periods
from ...images.usage import images_in
from ...records import Desired, VolumePhase
from ...unitfile import names
from ...volumes.operations import STOP_WAIT_S, is_waiting
from .. import maintenance, replicas
from ..data_jobs import release_backup_unit
from ..order import predecessors
from ..records import Change, MaintenancePlan, Moment, PendingBackup, Phase, Stage
from . import relapses, release_backups
from .edits import Edit, Halt, Put
from .history import fail, finish, with_snapshots
from .rollback import RollbackTurn
from .turn import ReleaseFailure, Step

#: The seconds after which a release fails if the pulls of its images make no progress.
FETCH_S = 1800.0
#: The seconds after which a release fails if its volumes have not got their snapshots.
SNAPSHOT_S = 300.0
#: The seconds after which a release that can do without snapshots, such as one without jobs, stops waiting for them.
SKIP_SNAPSHOT_S = 20.0
#: The end of ``Release.failure`` if a rollback with data has restored only some of the volumes.
HALF_RESTORED = "other volumes were restored, so the application stays stopped; repeat the command"


class PreparationTurn(RollbackTurn):
    """One step of a deployment that can fetch its images, and save or replace its data."""

    def _fetch(self) -> Step | None:
        """Prepare the release, so that it fails before it changes a running service if it can be seen to fail.

        New units are placed but not started, and their machines pull the images. Then, as far as the release needs it,
        a backup is made, the maintenance window is opened, snapshots are taken and data is restored. After that, the
        rolling phase begins, and the result is None.
        """
        facts = self._facts
        changes = self._release.changes
        if self._deployment.stopping_since:
            return self._restore_data()
        if self._free_predecessors():
            return self._step()
        # First end the rollouts that an unfinished rollback has left behind.
        halts = [Halt(name) for name in self._deployment.inherited if facts.seen[name].active is not None]
        if halts:
            self._add_edits(halts)
            return self._step()
        # A new unit that fits on no machine may fit later, if the release replaces or destroys other units.
        may_get_room = any(change in (Change.UPDATE, Change.SCALE, Change.DESTROY) for change in changes.values())
        waiting = [unit for unit, error in facts.images.items() if error is None]
        for name in self._deployment.waits:
            part = facts.new.parts[name]
            seen = self._require_owned(name)
            if changes[name] is not Change.CREATE or self._skips_run(name) or self._is_optional(name):
                continue
            desired = Desired.INACTIVE if name.endswith(".timer") else Desired.LOADED
            edits: list[Edit] = [Put(name, part)] if not seen.hash and name not in part.units else []
            edits += [Put(unit, part, desired) for unit in part.units if unit not in seen.runs]
            if edits:
                self._edit_part(name, edits, Stage.PLACED, Stage.PLACED)
            for unit, run in seen.runs.items():
                if run.state.unplaced and not may_get_room and run.state.failed:
                    raise ReleaseFailure(unit, run.state.reason, run.state.cause)
                if unit in part.units and not run.is_placed and not (run.state.unplaced and may_get_room):
                    waiting.append(unit)
        for unit, error in sorted(facts.images.items()):
            if error:
                raise ReleaseFailure(unit, error, self._cause_of_pull(unit, error))
        if waiting and min(self._now - self._release.began, facts.pull_idle_s) > FETCH_S:
            unit = min(waiting)
            cause = Cause.REGISTRY if unit in facts.images else Cause.PLACEMENT
            raise ReleaseFailure(unit, f"no suitable machine had its image after {FETCH_S:g} s", cause)
        if waiting or self._edits or self._is_obstructed():
            return self._step()
        if self._deployment.backup is not None:
            return self._await_backup(self._deployment.backup)
        plan = self._deployment.maintenance
        if plan is not None and not self._quiesce(plan):
            return self._step()
        if self._deployment.snapshots:
            return self._await_snapshots()
        if self._deployment.restores:
            return self._restore_data()
        ailing = relapses.ailing_services(facts.old, facts.seen)
        self._deployment = replace(self._deployment, phase=Phase.ROLLING, ailing=ailing)
        return None

    def _is_obstructed(self) -> bool:
        """Return whether a working service that has to stop first could not start again now.

        Raise :class:`ReleaseFailure` if that outlasts its deadline. A rollback is never held up, and neither is a
        release that has begun to stop services.
        """
        deployment = self._deployment
        facts = self._facts
        has_begun = self._release.retried or (deployment.maintenance is not None and deployment.maintenance.since)
        if self._release.is_proven or has_begun:
            return False
        since = deployment.obstructed_since or self._now
        changes = self._release.changes
        obstacles = {}
        for name in deployment.replaces:
            by_job = predecessors.obstacle(name, facts.new, changes, predecessors.only_jobs(facts.awaited))
            replacement = Replacement(
                since=since,
                monitor=0.0,
                deadline=facts.new.parts[name].policy.deadline,
                starts_first=name in deployment.starts_first,
                obstacle=by_job or predecessors.obstacle(name, facts.new, changes, facts.awaited),
                is_forced=deployment.is_forced and not by_job,
            )
            action, reason = advance(replacement, Old.SERVES, None, self._now)
            if action is Action.GO_BACK:
                remedy = "let that job succeed" if by_job else f"repair that, or deploy with {predecessors.OVERRIDE}"
                raise ReleaseFailure(name, f"{reason}; nothing was changed: {remedy}", Cause.APPLICATION)
            if action is Action.WAIT:
                obstacles[name] = reason
        self._deployment = replace(deployment, obstacles=obstacles, obstructed_since=since if obstacles else 0.0)
        return bool(obstacles)

    def _cause_of_pull(self, unit: str, answer: str) -> Cause:
        """Classify a failed image pull from the machine's error message, ``answer``."""
        parts = self._facts.new.parts
        part = parts.get(unit) or parts.get(names.parse(unit).template)
        images = images_in(part.content) if part is not None else []
        return cause_of_pull(images[-1], answer) if images else Cause.REGISTRY

    def _await_backup(self, pending: PendingBackup) -> Step:
        """Start the backup, and wait while the old version serves. The backup's service reports its own success."""
        facts = self._facts
        if not pending.since and facts.has_repository:
            self._deployment = replace(self._deployment, backup=replace(pending, since=self._now))
            return replace_field(self._step(), starts_backup=True)
        why = "the application's backups were ended"
        if pending.since:
            why = release_backups.reason_to_give_up(pending, facts.backup, self._now)
        if not why:
            return self._step()
        unit = release_backup_unit(facts.application)
        return Step(release_backups.without_backup(self._record, unit, why), stops_backup=True)

    def _quiesce(self, plan: MaintenancePlan) -> bool:
        """Open the maintenance window, and stop the services that depend on the release's jobs.

        This takes several steps; the result says whether it is complete. The services are stopped only after a lead
        time, in which the ingresses switch to the maintenance page and open requests finish.
        """
        if not plan.since:
            self._record = maintenance.opened_by_release(self._record, self._now)
            self._deployment = replace(self._deployment, maintenance=replace(plan, since=self._now))
            return False
        waited_s = self._now - plan.since
        lead_s = maintenance.LEAD_S if self._facts.shows_page else maintenance.LEAD_S_MAX
        if 0 <= waited_s < lead_s:
            return False
        facts = self._facts
        units: set[str] = set()
        for name in plan.stops:
            seen = self._require_owned(name)
            part = facts.new.parts.get(name) or facts.old.parts[name]
            units.update(seen.runs)
            edits: list[Edit] = [Put(unit, part, Desired.LOADED) for unit, run in seen.runs.items() if run.is_launched]
            if seen.active is not None:
                edits = [Halt(name)]
            if edits:
                self._edit_part(name, edits, Stage.PLACED, Stage.PLACED)
        # The release would destroy the instances that `app scale` has added in any case, so it does that now.
        scaled = [name for name in replicas.extra_templates(plan.stops) if name in self._release.changes]
        scaled = [name for name in scaled if name not in facts.new.parts and name not in facts.old.parts]
        self._add_edits(self._deletions(scaled))
        busy = [unit for unit in facts.busy if unit in units]
        is_late = self._is_stop_late(waited_s)
        if busy and is_late:
            raise ReleaseFailure(busy[0], f"it did not stop within {waited_s / 60:.0f} minutes", Cause.MACHINE)
        return not (self._edits or busy or (scaled and facts.is_stopping and not is_late))

    def _is_stop_late(self, waited_s: float) -> bool:
        """Return whether the live release has had its time to stop. Its files are read only after a long wait."""
        files = ((name, part.content) for name, part in self._facts.old.parts.items())
        return waited_s > STOP_WAIT_S and waited_s > STOP_WAIT_S + long_grace_periods(files)

    def _await_snapshots(self) -> Step:
        """Wait while another actor takes the snapshots of the application's volumes.

        If that takes too long, a release that can do without them continues, and any other fails.
        """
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
        """Replace the application's data, for a rollback with data or the conversion of a host path into a volume.

        The volume operations first stage the data and wait. When all are ready, the application is stopped, and they
        put the data in place. Only then does the rolling phase start anything. If only some of them succeed, the
        release ends and the application stays stopped.
        """
        operations = self._facts.restores
        if len(operations) < len(self._deployment.restores):  # The caller's mirror of the store is behind.
            return self._step()
        failed = [operation for operation in operations if operation.phase is VolumePhase.FAILED]
        why = "; ".join(f"{operation.volume}: {operation.reason}" for operation in failed[:1])
        if all(operation.is_held for operation in operations):
            if failed:
                return Step(fail(self._record, f"{why}; no data was replaced", cause=Cause.STORAGE))
            return self._stop_all() if all(map(is_waiting, operations)) else self._step()
        if not all(operation.phase.is_over for operation in operations):
            return self._step()
        if len(failed) == len(operations):
            return Step(fail(self._record, f"{why}; no data was replaced", cause=Cause.STORAGE))
        if failed:  # The volumes now have data from different times, on which neither release may run.
            before = self._release.before or Moment()
            earlier = self._record.half_restored or Moment()
            replaced = {operation.volume for operation in operations if operation not in failed}.union(earlier.copies)
            half_restored = replace(
                before, copies={volume: before.copies.get(volume, "") for volume in sorted(replaced)}
            )
            record = fail(
                replace(self._record, half_restored=half_restored), f"{why}; {HALF_RESTORED}", cause=Cause.STORAGE
            )
            return Step(finish(record, self._now))
        self._deployment = replace(self._deployment, phase=Phase.ROLLING, restores=(), stopping_since=0.0)
        if self._release.conversion is not None:  # From now on, a failure must not bring the host path back.
            return Step(self._step().record, replaces_live=True)
        # From now on, a failure must not bring the undone release back, nor take the present protections away.
        self._record = replace(self._record, current=self._release.restores, half_restored=None)
        self._record = maintenance.after_data_rollback(self._record)
        return Step(self._step().record, replaces_live=True)

    def _stop_all(self) -> Step:
        """Stop the application's units, and let the volume operations proceed once all processes have exited."""
        self._deployment = replace(self._deployment, stopping_since=self._deployment.stopping_since or self._now)
        # No unit may name a volume before that has its data: if the copy failed, the unit would create an empty one.
        contents = self._facts.new if self._release.conversion is None else self._facts.old
        for name in self._release.changes:
            part = contents.parts.get(name)
            seen = self._require_owned(name)
            if seen.active is not None:
                edits: list[Edit] = [Halt(name)]
            elif part is None:
                edits = self._deletions([name])
            else:
                running = (
                    unit for unit, run in seen.runs.items() if run.is_launched and not (part.is_job and run.state.well)
                )
                edits = [Put(unit, part, Desired.LOADED) for unit in running]
            if edits:
                self._edit_part(name, edits, Stage.PLACED, Stage.PLACED)
        busy = self._facts.busy
        waited_s = self._now - self._deployment.stopping_since
        if busy and self._is_stop_late(waited_s):
            why = f"it did not stop within {waited_s / 60:.0f} minutes; no data was replaced"
            raise ReleaseFailure(busy[0], why, Cause.MACHINE)
        if self._edits or busy or self._facts.is_stopping:
            return self._step()
        stopped_at = self._record.half_restored.time if self._record.half_restored is not None else self._now
        release = replace(self._release, before=replace(self._release.before or Moment(), time=stopped_at))
        self._record = replace(self._record, releases=(*self._record.releases[:-1], release))
        self._record = maintenance.before_data_rollback(self._record, self._now)
        return Step(self._step().record, proceeds=True)
