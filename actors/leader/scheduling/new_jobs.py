"""Keeps new jobs from starving an automatic reboot that waits for work."""

from __future__ import annotations

from dataclasses import dataclass

from argosy_core.rules.apps import data_jobs as activity
from argosy_core.rules.apps.data_jobs import is_backup
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import MACHINES, ORDERS, VOLUMES, MachineRecord, PlaceRecord, key_of, name_in, names_in
from argosy_core.rules.scheduling.ordering.dependencies import Hold
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Item

from ...replica.window import scan
from .view import View

#: The longest time, in seconds, that a new job waits for reboots.
JOB_WAIT_S = 600.0
#: What the stored orders of a machine contain if it may be on its way to a reboot.
_DEPARTURES = (b'"request":{', b'"drain":{', b'"rebooting":"')


def is_job(view: View, unit: str) -> bool:
    """Return whether a unit is expected to end, given the timers that are stored."""
    spec = view.specs.shared.get(unit)
    return spec is not None and spec.is_expected_to_end(view.timers.counts[unit] > 0)


def is_service(view: View, unit: str) -> bool:
    """Return whether a unit is meant to stay up on one machine, given the timers that are stored."""
    return unit in view.specs and unit not in view.kinds.globals and not is_job(view, unit)


def needs_of(spec: UnitSpec) -> set[str]:
    """Return the application of a job, and the services that it names. It may use any of them while it runs."""
    keys = ("After", "Requires", "Requisite", "BindsTo", "StartAfter", "StartRequires")
    return {spec.application, *(service for key in keys for service in spec.related.get(key, ()))} - {""}


def running_release(view: View, application: str) -> int:
    """Return the number of the release that an application is deploying or rolling back, or 0."""
    item = view.kept(APPS, application)
    if item is None or b'"deployment"' not in item.value:
        return 0
    record = AppRecord.load(item.value)
    return record.releases[-1].number if record.deployment is not None else 0


def awaited_reboot(view: View, unit: str, machine: str) -> str:
    """Return the name of a waiting machine whose reboot would interrupt a job on ``machine``, if there is one."""
    machines = {machine}
    for need in needs_of(view.specs[unit]):
        machines.update(view.departures.endangered.get(need, ()))
    known = (view.placements.machines.get(other) for other in machines)
    return min((other.name for other in known if other is not None and other.awaits_reboot), default="")


@dataclass(frozen=True, slots=True)
class DelayingReboot:
    """Ask the local scheduler for a machine whose imminent or running reboot a backup should wait for.

    The reply is its name, or an empty string.
    """

    unit: str


def delaying_reboot(view: View, unit: str) -> str:
    """Return the name of a departing machine that has data of a backup, or may have to run its service."""
    task = activity.of_task(unit, view.units[unit].content, "", "") if unit in view.units else None
    if task is None:
        return ""
    for key, item in view.items(ORDERS).items():
        machine = name_in(ORDERS, key)
        stored = view.kept(MACHINES, machine) if any(mark in item.value for mark in _DEPARTURES) else None
        if stored is None or not _is_departing(view, machine):
            continue
        about = MachineRecord.load(stored.value)
        volumes = (names_in(VOLUMES, one)[1] for one in scan(view.items(VOLUMES), key_of(VOLUMES, machine, "")))
        has_data = any(volume in task.volumes or volume.startswith(f"{task.application}.") for volume in volumes)
        if has_data or about.role != "agent" or machine in view.departures.endangered.get(task.application, ()):
            return about.name
    return ""


def _is_departing(view: View, machine: str) -> bool:
    order = view.order(machine)
    if machine not in view.machines.alive:  # One that has not returned in time is not waited for.
        return order.is_updating and (order.turn is None or order.turn.is_over or view.now < order.turn.deadline)
    return order.is_updating or (order.request is not None and order.request.waits_for_work)


def reboot_hold(view: View, unit: str, machine: str, item: Item | None) -> tuple[Hold | None, float]:
    """Return why a launched unit may not start before a reboot, and since when. ``item`` is its stored placement."""
    if not _can_wait(view, unit):
        return None, 0.0
    since = round(view.now, 3)
    if item is not None:
        place = PlaceRecord.load(item.value)
        if place.launched and place.run_id == view.units[unit].run_id:
            return None, 0.0
        since = place.held_since or since
    name = awaited_reboot(view, unit, machine)
    if not name or abs(view.now - since) >= JOB_WAIT_S:
        return None, 0.0
    view.this_pass.successors.add(unit)
    return Hold(f"{name} is about to reboot; the job waits for that, {JOB_WAIT_S / 60:g} minutes at most"), since


def _can_wait(view: View, unit: str) -> bool:
    """No job waits that a release, a restore, a backup, another unit or a person at a terminal is waiting for."""
    if not is_job(view, unit) or view.job_end(unit) is not None:
        return False
    spec = view.specs[unit]
    if spec.is_global or spec.remain_after_exit or spec.one_off or is_backup(spec):
        return False
    if view.dependencies.services_of(unit) or running_release(view, spec.application):
        return False
    return not (view.dependencies.is_involved(unit) and view.dependencies.graph_of(unit).followers.get(unit))
