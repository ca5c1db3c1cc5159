"""Computes the placement of a unit on a machine: the record that tells the machine what to run.

A *run* is one start of a unit, identified by the hash of its file and a counter. The unit's record names the *wanted*
run. The machine follows only the placement, so the scheduler delays a start or a stop by what it writes there:

- A run is *released* once a placement has allowed it to start.
- A *hold* is the reason why the wanted run may not start, or may not stay up. See ``holds.py``.
- A run is *kept* if it goes on while the next run is held, so that the service stays available.
- A run *lingers* if it is to stop or restart, but other units have to stop first. See ``relations.py``.

:func:`place_value` has three steps:

1. It asks the unit's dependencies. If the stored run is kept or lingers, the placement goes on naming that run, and
   the other steps are left out.
2. It decides whether the wanted run may start.
3. It builds the record of the wanted run, which reports that decision and does not change it.

Two fields of the record let a new run start before the old one stops. A *side* is one of the two slots in which one
machine can run a unit; see ``argosy_core/rules/records/sides.py``. A *relief* is a second placement, on another
machine, that replaces the first as soon as its run works; see ``reliefs.py``.
"""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.deploy.arrivals import STEADY_S
from argosy_core.rules.records import Desired, PlaceRecord, UnitRecord
from argosy_core.rules.records.units import Relief
from argosy_core.rules.scheduling.ordering.dependencies import Hold
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import loss, partitions
from argosy_core.store.store import Item

from ...stored_units import dumped
from . import sidecars
from .holds import UNWANTED, Start, decide_start
from .insights import insight_for
from .relations import dependency_hold, may_withdraw, must_linger, outlasts_hold
from .served import is_releasing, served_before
from .view import View


def place_value(
    view: View, unit: str, machine: str, item: Item | None = None, chosen_by: str = "", relief: Relief | None = None
) -> bytes:
    """Return the value that a unit's placement on a machine should have.

    ``item`` is the stored placement. ``chosen_by`` and ``relief`` are for a new one; a stored one keeps its own.
    """
    stored = PlaceRecord.load(item.value) if item is not None else None
    wanted = view.units[unit].on(machine)
    end = view.job_end(unit)
    is_skipped = end is not None and not end.machine  # The run counts as completed, although no machine has run it.
    should_run = wanted.desired is Desired.LAUNCHED and not is_skipped

    hold = None
    if view.dependencies.is_involved(unit) and not is_skipped:
        is_released = stored is not None and stored.releases(wanted.run_id)
        if should_run:
            hold = dependency_hold(view, unit, machine, is_released)
        if item is not None and stored is not None:
            value = _prolonged_value(view, unit, machine, item, stored, hold, is_released)
            if value is not None:
                return value

    start = decide_start(view, unit, machine, wanted, item, hold) if should_run else UNWANTED

    if stored is not None:
        chosen_by = stored.chosen_by
        relief = _unfinished_relief(view, unit, stored)
    is_done = end is not None and view.runs_once(unit)
    return dumped(_record(view, unit, machine, wanted, stored, start, is_done, chosen_by, relief))


def _prolonged_value(
    view: View, unit: str, machine: str, item: Item, stored: PlaceRecord, hold: Hold | None, is_released: bool
) -> bytes | None:
    """Return the value that lets the stored run go on for the sake of a dependency, or None if nothing calls for that.

    ``stored`` is the record in ``item``. ``hold`` and ``is_released`` describe the wanted run.
    """
    if hold is not None and not is_released and outlasts_hold(view, unit, machine, stored, hold):
        return replace(stored, hold=hold.reason, blocked=hold.blocked).dump()  # The run is kept.
    if must_linger(view, unit, item, machine):
        withdraws = stored.withdraws or may_withdraw(view, unit, machine)
        lingering = replace(stored, hold=None, blocked=None, withdraws=withdraws)
        return item.value if lingering == stored else lingering.dump()
    if is_released and hold is not None and sidecars.must_wait(view, unit, machine):
        return item.value  # The hold would stop a sidecar before its main unit has left the traffic.
    return None


def _unfinished_relief(view: View, unit: str, stored: PlaceRecord) -> Relief | None:
    """Return the relief of a stored placement for as long as the placement that it replaces exists."""
    relief = stored.relief
    return relief if relief is not None and relief.source in view.places.placed.get(unit, ()) else None


def _record(
    view: View,
    unit: str,
    machine: str,
    wanted: UnitRecord,
    stored: PlaceRecord | None,
    start: Start,
    is_done: bool,
    chosen_by: str,
    relief: Relief | None,
) -> PlaceRecord:
    """Return the placement of the wanted run. :class:`PlaceRecord` explains the fields."""
    spec = view.specs.get(unit)
    hold = start.hold
    volumes = view.placements.volumes
    mounts = tuple([(one, volumes.replicated[one].name) for one in volumes.mounts(spec)]) if spec is not None else ()
    keeps_running, follows_storage = _partition_policy(view, unit, spec, wanted, mounts)
    return PlaceRecord(
        wanted.content,
        wanted.hash,
        start.is_allowed,
        wanted.run,
        "keep" if keeps_running else None,
        hold.reason if hold is not None else None,
        hold.blocked if hold is not None else None,
        writes=start.writes,
        is_done=is_done,
        mounts=mounts,
        follows_storage=follows_storage,
        awaits_stop=hold is not None and hold.awaits_stop,
        chosen_by=chosen_by,
        host_name=wanted.host_name,
        held_since=start.held_since,
        side=wanted.side,
        trial=wanted.trial if relief is None or spec is None else max(spec.update.monitor, STEADY_S),
        previous=None if start.awaits_storage else wanted.previous,
        relief=relief,
        served=served_before(view, unit, machine, stored),
        is_superseded=wanted.is_superseded and is_releasing(view, spec),
        has_loose_data=_has_loose_data(view, unit, machine, stored),
        insight=insight_for(view, unit, machine),
    )


def _partition_policy(
    view: View, unit: str, spec: UnitSpec | None, wanted: UnitRecord, mounts: tuple[tuple[str, str], ...]
) -> tuple[bool, bool]:
    """Return whether a unit runs on when its machine loses its lease: in any case, and while it can write to storage.

    The first never holds for a unit with ``mounts``, which are its replicated volumes.
    """
    if spec is None:
        return False, False
    has_timer = view.timers.counts[unit] > 0
    keeps_running = spec.keeps_running(wanted.on_partition, has_timer)
    follows_storage = False
    if spec.volumes and not has_timer:
        keeps_running = keeps_running or partitions.keeps_local(spec, wanted.content)
        kinds = {volume: view.placements.volumes.kind(volume) for volume, _ in mounts}
        follows_storage = partitions.follows_storage(spec, wanted.content, kinds)
    return keeps_running and not mounts, follows_storage


def _has_loose_data(view: View, unit: str, machine: str, stored: PlaceRecord | None) -> bool:
    """Return whether a unit would have to wait for this machine. Until that reports, the stored answer holds."""
    if stored is None or unit not in view.specs:
        return False
    if not stored.has_loose_data and unit not in view.placements.ties.loose_data:
        return False
    state = view.states(unit).get(machine)
    return stored.has_loose_data if state is None else loss.waits_for_loose_data(view.specs[unit], state)
