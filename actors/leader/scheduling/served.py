"""Tells the machine of a new run what visitors got from its predecessor, until the run is ready.

The predecessor may have ended by then. So the answer is stored when a replacement begins: in the placement, in the
move, in the pause, or in the deployment.
"""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.apps.records import APPS, AppRecord, Phase, Stage
from argosy_core.rules.container.start_checks import has_own_ports, served_by
from argosy_core.rules.deploy.overlap import in_front
from argosy_core.rules.ingress.pauses import PAUSES, Pause, under_other_name
from argosy_core.rules.ingress.records import ROUTES
from argosy_core.rules.records import Desired, PlaceRecord
from argosy_core.rules.records.units import Served
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import databases

from .routes_needing import need_of
from .view import View

#: What the stored form of a placement contains while its run has yet to be ready.
_MARK = b'"served":'


def is_awaited(view: View, unit: str) -> bool:
    """Return whether the placement of a unit has to change once its run is ready."""
    if unit in view.kinds.globals:
        return False
    stored = (view.places.get((machine, unit)) for machine in view.places.placed.get(unit, ()))
    return any(item is None or _MARK in item.value for item in stored)  # The index lags until the next pass.


def served_before(view: View, unit: str, machine: str, stored: PlaceRecord | None) -> Served | None:
    """Return the value for a unit's placement on a machine, which has been ``stored`` so far."""
    wanted = view.units[unit]
    spec = view.specs.get(unit)
    if spec is None or spec.is_global or wanted.desired is not Desired.LAUNCHED or not has_own_ports(spec):
        return None
    if not (view.items(ROUTES) or spec.volumes):
        return None
    states = view.states(unit)
    state = states.get(machine)
    if stored is not None and stored.run_id == wanted.run_id and (stored.launched or stored.served is not None):
        is_ready = state is not None and state.is_well(wanted.run_id) and wanted.trial is None and not state.is_young
        return None if is_ready and view.kept(PAUSES, unit) is None else stored.served
    present = (served_by(in_front(state)) for state in states.values())
    remembered = _remembered(view, spec, stored)
    is_returning = remembered is not None and remembered.is_optional and not spec.routes
    served = remembered if is_returning else next(filter(None, present), remembered)
    if spec.routes and _has_gone_forward(view, spec):
        return Served(served.routes if served is not None else (), is_last_resort=True)
    if served is not None and spec.routes:
        return Served(served.routes)
    if served is not None and (databases.written(spec) or need_of(view, spec).routes):
        return replace(served, routes=())
    is_resumed = stored is None and bool(view.places.placed.get(unit))  # Its machine is lost.
    return Served() if is_resumed and not spec.routes and need_of(view, spec).routes else None


def _has_gone_forward(view: View, spec: UnitSpec) -> bool:
    """Return whether the newest release was put back because its rollback did not work, and is not known to work."""
    item = view.kept(APPS, spec.application) if spec.application else None
    if item is None or b'"retried"' not in item.value:
        return False
    record = AppRecord.load(item.value)
    release = record.releases[-1]
    return bool(release.retried) and (record.deployment is not None or bool(release.relapse))


def is_releasing(view: View, spec: UnitSpec | None) -> bool:
    """Return whether a release of a unit's application is on its way forward."""
    item = view.kept(APPS, spec.application) if spec is not None and spec.application else None
    deployment = AppRecord.load(item.value).deployment if item is not None else None
    return deployment is not None and deployment.phase in (Phase.ROLLING, Phase.PRUNING)


def is_being_updated(view: View, spec: UnitSpec) -> bool:
    """Return whether a release is replacing a unit's service. A move would begin its deadline anew."""
    item = view.kept(APPS, spec.application) if spec.application else None
    deployment = AppRecord.load(item.value).deployment if item is not None and b'"deployment"' in item.value else None
    progress = deployment.progress.get(spec.name.template or spec.name.full) if deployment is not None else None
    return progress is not None and progress.stage is Stage.ROLLING


def _remembered(view: View, spec: UnitSpec, stored: PlaceRecord | None) -> Served | None:
    """Return what a predecessor has served that has stopped, or has another name."""
    move = view.placements.ties.open_moves.get(spec.name.full)
    if stored is None and move is not None and move.served is not None:
        return move.served
    item = view.kept(APPS, spec.application) if spec.application else None
    deployment = AppRecord.load(item.value).deployment if item is not None and b'"replaces"' in item.value else None
    served = deployment.replaces.get(spec.name.template or spec.name.full) if deployment is not None else None
    if deployment is not None and served is not None and deployment.phase is not Phase.RETURNING:
        return served
    paused = view.kept(PAUSES, spec.name.full) or view.kept(PAUSES, under_other_name(spec.name.full))
    if stored is None and paused is not None:
        return Served(ports=Pause.load(paused.value).ports)
    # The failed version may have broken it, so nothing is required.
    return Served(ports=served.ports, is_optional=True) if served is not None else None
