"""Finds the releases, restores, backups, jobs and starts that the drain of a machine would interrupt."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from argosy_core.rules.apps import data_jobs as activity
from argosy_core.rules.apps.data_jobs import is_backup
from argosy_core.rules.records import Desired, PlaceRecord
from argosy_core.rules.scheduling.ordering.dependencies import Phase
from argosy_core.rules.troubles.applications.starts_at_work import describe_starts
from argosy_core.rules.volumes import operations

from .new_jobs import is_job, needs_of, running_release
from .relations import awaited_job, phase_of
from .starts_at_work import starts_at_work
from .view import View


@dataclass(frozen=True, slots=True)
class InterruptedWork:
    """Ask the local scheduler what a drain of a machine would interrupt. The reply is a list of phrases."""

    machine: str
    #: If given, the reply has only the running jobs and the starts at work that a stop of these units would interrupt.
    units: tuple[str, ...] = ()
    #: If set, the reply has all that an automatic drain would wait for.
    is_automatic: bool = False


def offered_by(view: View, units: Iterable[str]) -> set[str]:
    """Return the names under which jobs may need the services among these units: see ``needs_of``."""
    names = set[str]()
    for unit in units:
        spec = view.specs.shared.get(unit)
        if spec is None or spec.is_global or is_job(view, unit):
            continue
        if view.units[unit].desired is Desired.LAUNCHED:
            names.update((unit, spec.name.template, spec.application))
    return names - {""}


def is_running_job(view: View, unit: str, machine: str) -> bool:
    """Return whether a job is running on a machine, or has been told to start there."""
    item = view.places.get((machine, unit))
    if item is None or not is_job(view, unit) or view.job_end(unit) is not None:
        return False
    spec = view.specs.shared[unit]
    phase = phase_of(view, unit, machine)
    if phase is Phase.WAITING:
        place = PlaceRecord.load(item.value)
        return is_backup(spec) or (place.launched and place.run_id == view.units[unit].run_id)
    return phase is Phase.STARTING or (phase in (Phase.UP, Phase.UNWELL) and not spec.remain_after_exit)


class RunningWork:
    """The work of a cluster at one moment. It reads all jobs once, however many machines are asked about."""

    def __init__(self, view: View) -> None:
        self._view = view
        #: Jobs, by the services and applications that they need.
        self._jobs = defaultdict[str, list[str]](list)
        #: Backups and restores, by their application and by the users of their volumes, even if those are stopped.
        self._tasks = defaultdict[str, list[str]](list)
        for unit in view.kinds.watched.union(view.timers.counts, view.kinds.one_offs):
            if self._is_running(unit):
                self._add(unit)

    def interrupted_by(self, machine: str, moving: Iterable[str] = ()) -> list[str]:
        """Describe the work that needs a machine, or one of the services that are ``moving`` away from it."""
        view = self._view
        here = view.placements.on.get(machine, set())
        units = here.union(moving)
        applications = {view.specs.shared[unit].application for unit in units if unit in view.specs} - {""}
        found = {self._describe(unit) for unit in here if is_running_job(view, unit, machine)}
        for application in applications:
            if number := running_release(view, application):
                found.add(f"release {number} of {application}")
        for name in units | applications:
            found.update(self._tasks.get(name, ()))
        found.update(self.jobs_of(units - view.kinds.globals))
        for operation in view.placements.volumes.all_operations():
            is_concerned = machine in (operation.source, operation.target)
            if is_concerned and not operation.phase.is_over and not operation.is_automatic:
                found.add(f"the {operations.title(operation)} of {operation.volume}")
        return sorted(found)

    def awaited_by(self, machine: str) -> list[str]:
        """Describe what an automatic drain waits for before it begins."""
        return self.interrupted_by(machine) or self.starts_on(machine) or self.obstacles_on(machine)

    def starts_on(self, machine: str, units: Collection[str] = ()) -> list[str]:
        """Describe the starts at work that need these units of a machine, or else any of its units."""
        starts = starts_at_work(self._view, units or self._view.placements.on.get(machine, ()), machine)
        return [describe_starts(starts)] if starts else []

    def obstacles_on(self, machine: str) -> list[str]:
        """Describe what would keep the services of a machine from starting again."""
        view = self._view
        found = []
        for unit in sorted(view.placements.on.get(machine, ())):
            if awaited := awaited_job(view, unit, machine):
                kind = "job" if is_job(view, awaited) else "service"
                found.append(f"the {kind} {awaited}, without which {unit} could not start again")
        return found

    def jobs_of(self, units: Collection[str]) -> list[str]:
        """Describe the running jobs that are among these units, or may need one of them."""
        found = {self._describe(unit) for unit in units if self._is_running(unit)}
        for name in offered_by(self._view, units):
            found.update(self._jobs.get(name, ()))
        return sorted(found)

    def _is_running(self, unit: str) -> bool:
        view = self._view
        return any(is_running_job(view, unit, machine) for machine in view.placements.where.get(unit, ()))

    def _add(self, unit: str) -> None:
        view = self._view
        spec = view.specs[unit]
        description = self._describe(unit)
        for need in needs_of(spec):
            self._jobs[need].append(description)
        task = activity.of_task(unit, view.units[unit].content, "", "")
        if task is not None:
            users = [user for volume in task.volumes for user in view.volume_users.by_volume.get(volume, ())]
            for name in (task.application, *users):
                self._tasks[name].append(description)

    def _describe(self, unit: str) -> str:
        task = activity.of_task(unit, self._view.units[unit].content, "", "")
        return f"the {task.kind} of {task.subject}" if task is not None else f"the job {unit}"
