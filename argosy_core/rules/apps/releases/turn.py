"""The input, the output and the working state of one step of a release. See ``release.py`` for the whole process."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from msgspec.structs import replace

from ...causes import Cause
from ...deploy.health import Run
from ...ingress.outages.hangs import Visits
from ...records import Desired, VolumeOperation
from ...scheduling.ordering.start_order import Instance
from ..order import handover, predecessors
from ..parts import Seen
from ..records import AppRecord, Change, Contents, Phase, Progress, Release, Stage
from . import readiness
from .edits import Delete, Edit, Halt, Put, Roll, Supersede, stop_edits
from .excuses import Excuses
from .history import finish

#: The maximum number of edits in one step. Each edit takes up to three operations of the transaction.
EDITS_MAX = 30
#: A step takes no more edits once their unit files add up to this many characters.
EDIT_CHARS_MAX = 256 * 1024


@dataclass(frozen=True, slots=True)
class Step:
    """The decision of one step, which the caller writes in a single transaction."""

    #: The application's new record, or None if the application has been removed.
    record: AppRecord | None
    #: The changes to make to the stored units.
    edits: Sequence[Edit] = ()
    #: The application has stopped, so the waiting volume operations may now replace its data.
    proceeds: bool = False
    #: The stored unit files of the live release are to be overwritten with those of the new one.
    replaces_live: bool = False
    #: The service that backs the application up before this release is to be started, or to be stopped.
    starts_backup: bool = False
    stops_backup: bool = False


@dataclass(frozen=True, slots=True)
class Facts:
    """Everything that a step needs to know, apart from the application's record."""

    #: The unit files of the release that is being deployed.
    new: Contents
    #: The unit files of the release that was live when this one began.
    old: Contents
    #: The current state of every part of both releases, by name.
    seen: Mapping[str, Seen]
    #: The time, in seconds since 1970.
    now: float
    #: The result of each unit's image pull: an error message, None while in progress, or an empty string when done.
    images: Mapping[str, str | None]
    #: Whether a unit that was destroyed or moved is still on its old machine.
    is_stopping: bool = False
    #: The volume operations of a release that replaces data.
    restores: Sequence[VolumeOperation] = ()
    #: The stopped units that still have processes. They are listed only if the release replaces data, has a
    #: maintenance window, or renames a service.
    busy: Sequence[str] = ()
    #: Whether every ingress has confirmed that it serves the maintenance page, if the release has a window.
    shows_page: bool = True
    #: Selects the units whose routed ports accept no connections, and returns None until the ingresses have answered.
    closed: Callable[[Collection[str]], Collection[str] | None] = lambda units: ()
    #: The seconds since a pull last made progress.
    pull_idle_s: float = math.inf
    #: The name of the application. Without it, failures name units instead of services.
    application: str = ""
    #: The parts to which ``is_stopping`` refers, including extra templates and one-off containers.
    stopping: Collection[str] = ()
    #: Returns the instance that a client of a service would have to wait for.
    awaited: Callable[[str], Instance | None] = lambda service: None
    #: The units for which visitors wait.
    held: Collection[str] = ()
    #: Those of them whose visitors may not have been answered yet.
    pausing: Collection[str] = ()
    #: How the application's visitors are faring.
    visits: Visits = field(default_factory=Visits)
    #: Whether the application has a service that backs it up.
    has_repository: bool = False
    #: The state of the service that backs it up before this release, once that is stored.
    backup: Run | None = None

    def closed_among(self, part_of: Mapping[str, str], contents: Contents) -> set[str] | None:
        """Select the units whose routed ports are closed, or return None while that is unknown.

        ``part_of`` has the part of each unit. The ingresses decide only where a machine cannot see the ports.
        """
        closed = set()
        unseen = []
        for unit, name in part_of.items():
            routes = self.seen[name].runs[unit].closed_routes
            if routes is None:
                unseen.append(unit)
            elif routes & readiness.forwarded(name, contents):
                closed.add(unit)
        answer = self.closed(unseen) if unseen else ()
        return None if answer is None else closed.union(answer)


class ReleaseFailure(Exception):
    """Raised within a step when the release cannot succeed. It names the unit that is to blame."""

    def __init__(self, unit: str, why: str, cause: Cause) -> None:
        super().__init__(f"{unit}: {why}")
        self.unit = unit
        self.why = why
        self.cause = cause


class Turn:
    """The working state of a single step: the edits that it has collected, and the progress that they make.

    Subclasses decide which edits to make. This class keeps them within the size of a transaction, and stops the parts
    that must give up storage, which is needed both when deploying and when rolling back.
    """

    def __init__(self, record: AppRecord, facts: Facts) -> None:
        assert record.deployment is not None
        self._record = record
        self._deployment = record.deployment
        self._release = record.releases[-1]
        self._facts = facts
        self._now = round(facts.now, 3)
        self._progress = dict(record.deployment.progress)
        self._edits: list[Edit] = []
        # The total size of the unit files in those edits.
        self._edited_chars = 0
        # The parts that this step has edited. The facts about them are out of date until the next step.
        self._edited: set[str] = set()

    # -- collecting edits -------------------------------------------------------------------------

    def _deletions(self, parts: list[str]) -> list[Edit]:
        """Return the edits that destroy these parts, leaving out units that belong to another owner.

        A template is deleted after its instances, because it is what marks them as the application's.
        """
        units: list[str] = []
        for name in parts:
            seen = self._facts.seen[name]
            if seen.is_foreign:
                continue
            units.extend(seen.runs)
            if seen.hash:
                units.append(name)
        return [Delete(unit) for unit in dict.fromkeys(units)]

    def _stage(self, name: str) -> Stage | None:
        """Return how far the deployment has got with a part, or None if it has not touched the part yet."""
        return self._progress[name].stage if name in self._progress else None

    def _awaits_replaced_runs(self) -> bool:
        """Return whether a run that the deployment has replaced may still be at work, and so may need other parts.

        A rollback that ends early leaves the runs behind that are kept until their successors have passed their trials.
        """
        leaves_trials = self._deployment.ends_early and self._deployment.phase is Phase.ROLLING
        states = (run.state for name in self._progress for run in self._facts.seen[name].runs.values())
        return any(state.is_replacing and not (leaves_trials and state.is_on_trial) for state in states)

    def _add_edits(self, edits: Sequence[Edit]) -> bool:
        """Add as many of the edits as fit into this step, and return whether all of them did."""
        for edit in edits:
            if self._is_full():
                return False
            self._edits.append(edit)
            if isinstance(edit, Put | Roll):
                self._edited_chars += len(edit.part.content)
        return True

    def _is_full(self) -> bool:
        """Return whether the step's transaction has no room for another edit."""
        has_halt = bool(self._edits) and isinstance(self._edits[-1], Halt)  # A halt takes many operations.
        return has_halt or len(self._edits) >= EDITS_MAX or self._edited_chars >= EDIT_CHARS_MAX

    def _edit_part(self, name: str, edits: Sequence[Edit], partly: Stage, wholly: Stage) -> None:
        """Add the edits of a part, and record its new stage: ``wholly`` if all of them fit, and otherwise ``partly``.

        If the step has no room for any of them, the part is left for a later step.
        """
        if not self._is_full() or not edits:
            self._edited.add(name)
            all_fit = self._add_edits(edits)
            self._progress[name] = Progress(wholly if all_fit else partly, self._now)

    def _step(self) -> Step:
        """Return the collected edits and progress as a step after which the deployment continues."""
        return Step(replace(self._record, deployment=replace(self._deployment, progress=self._progress)), self._edits)

    def _end(self) -> Step:
        """Return the collected edits as the last step, which ends the deployment."""
        return Step(finish(self._record, self._now), self._edits)

    @cached_property
    def _excuses(self) -> Excuses:
        return Excuses(self._record, self._facts.new, self._facts.seen, self._facts.held, self._now)

    def _is_optional(self, name: str) -> bool:
        """Return whether a part is a setup job that is still being tried, and whose failure does not fail the release.

        A new clone or a restore has nothing better to return to, and the job may need a network that it lacks there.
        A later release of a clone is not to blame for an unchanged job that has failed from the start.
        """
        if name not in self._deployment.repeats or name in self._release.failed_setups:
            return False
        is_unchanged = self._release.changes[name] is Change.START
        return self._release.is_proven or (is_unchanged and name in self._record.sealed_out)

    def _require_owned(self, name: str) -> Seen:
        """Return the state of a part. Raise :class:`ReleaseFailure` if a unit of another owner has its name."""
        seen = self._facts.seen[name]
        if seen.is_foreign:
            raise ReleaseFailure(
                name, "a unit that does not belong to the application has taken this name", Cause.COMMAND
            )
        return seen

    def _skips_run(self, name: str) -> bool:
        """Return whether a part is a job that gets its new file without being run.

        That is so if this version of the job has been deployed before, as in a rollback or on the way forward, or if it
        runs only when a timer or another unit starts it.
        """
        part = self._facts.new.parts[name]
        is_inherited = name in self._deployment.inherited and part == self._facts.old.parts.get(name)
        is_old = (self._release.is_proven or is_inherited) and name not in self._deployment.repeats
        second_try = self._deployment.second_try
        has_run = name in self._release.failed_setups or (second_try is not None and name in second_try.jobs)
        return part.is_job and (is_old or has_run or not part.units)

    # -- storage that passes from one part to another ---------------------------------------------

    @cached_property
    def _goal_contents(self) -> Contents:
        """The unit files that the application is moving to: the old ones during a rollback, otherwise the new ones."""
        return self._facts.old if self._deployment.phase is Phase.RETURNING else self._facts.new

    @cached_property
    def _givers(self) -> dict[str, set[str]]:
        """For each part that takes over storage, the parts that must stop writing to that storage first."""
        facts = self._facts
        leaving = facts.new if self._goal_contents is facts.old else facts.old
        givers: dict[str, set[str]] = {}
        for transfer in handover.pending(self._goal_contents, leaving, facts.seen):
            givers.setdefault(transfer.taker, set()).add(transfer.giver)
        return givers

    def _acquire_storage(self, name: str) -> bool:
        """Return whether a part may be changed now. If other parts still have its storage, stop them and return False.

        This keeps two units from writing to the same storage. Once those parts are told to stop, the scheduler holds
        this part's units back until they have exited. A part that this step has already edited may not be changed
        again.
        """
        if name in self._edited or self._awaits_predecessor(name):
            return False
        if name not in self._givers:
            return True
        givers = sorted(self._givers[name])
        if not any(self._may_finish(giver, name) for giver in givers):
            is_giver = any(name in others for others in self._givers.values())
            for giver in givers:
                self._stop(giver)
            if is_giver:  # Its own rollout would keep the parts down that are waiting for its storage.
                self._stop(name)
        return False

    def _awaits_predecessor(self, name: str) -> bool:
        """Return whether a part must wait for the end of the unit that it replaces under another name, and stop that.

        A predecessor that may overlap with the part is only kept from starting again. One that is stopped keeps its
        placement, so that it finds its written files after a rollback.
        """
        facts = self._facts
        is_forward = self._goal_contents is facts.new
        leaving = facts.old if is_forward else facts.new
        former = predecessors.predecessor(name, self._goal_contents, leaving)
        if not former or former in self._givers.get(name, ()):
            return False
        runs = facts.seen[former].runs
        if not predecessors.must_be_alone(name, self._goal_contents.parts[name], leaving.parts[former]):
            free = [unit for unit, run in runs.items() if is_forward and not run.is_superseded]
            return not self._add_edits([Supersede(unit, is_on=True) for unit in free])
        if not is_forward:
            return bool(runs) or former in facts.stopping
        return self._stop_predecessor(former) or not runs.keys().isdisjoint(facts.busy)

    def _stop_predecessor(self, former: str) -> bool:
        """Stop the units of a renamed part, and return whether any had yet to be told."""
        part = self._facts.old.parts[former]
        stops = [
            Put(unit, part, Desired.LOADED) for unit, run in self._facts.seen[former].runs.items() if run.is_launched
        ]
        if stops and former not in self._edited:
            self._edit_part(former, stops, Stage.PLACED, Stage.PLACED)
        return bool(stops)

    def _free_predecessors(self) -> bool:
        """Let the units restart again that a release has superseded in vain, and return whether there are any."""
        runs = (pair for seen in self._facts.seen.values() for pair in seen.runs.items())
        self._add_edits([Supersede(unit, is_on=False) for unit, run in runs if run.is_superseded])
        return bool(self._edits)

    def _amend_release(self, release: Release) -> None:
        """Replace the entry of this release in the application's history."""
        self._release = release
        self._record = replace(self._record, releases=(*self._record.releases[:-1], release))

    def _may_finish(self, giver: str, taker: str) -> bool:
        """Return whether a part that must give up storage is left alone for now, instead of being stopped.

        It is left alone if this step has already edited it, if its own rollout will free the storage, or if it is a
        running job. A job is waited for until the deadline of ``taker``, or during a rollback unless the release was
        canceled.
        """
        facts = self._facts
        seen = facts.seen[giver]
        is_job = any(contents.parts[giver].is_job for contents in (facts.old, facts.new) if giver in contents.parts)
        is_working = is_job and any(run.is_starting for run in seen.runs.values())
        if self._deployment.phase is Phase.RETURNING:
            return giver in self._edited or (is_working and not self._deployment.is_canceled)
        is_late = self._now - self._release.began > facts.new.parts[taker].policy.deadline
        return giver in self._edited or self._stage(giver) is Stage.ROLLING or (is_working and not is_late)

    def _stop(self, name: str) -> None:
        """Stop a part that must give up storage, until its own turn comes.

        It gets its next unit file now, so that nothing can start it again with the file that uses the storage.
        """
        part = self._goal_contents.parts.get(name)
        seen = self._facts.seen[name]
        if self._deployment.phase is Phase.ROLLING and name not in self._release.changes:
            raise ReleaseFailure(name, "another command has changed its file", Cause.COMMAND)
        if seen.active is not None:
            edits: list[Edit] = [Halt(name)]
        elif part is None:
            edits = self._deletions([name])
        else:
            edits = [Delete(unit) for unit in seen.surplus(part)] or stop_edits(name, part, seen)
        self._edit_part(name, edits, Stage.PLACED, Stage.PLACED)
