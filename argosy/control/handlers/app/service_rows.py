"""Describes the state of each service of an application, for its status and for the list of applications."""

from __future__ import annotations

from actors.operator.verbs.apps.app import AwaitedStart, ServiceRow
from argosy_core.rules.apps.clones.preview_routes import NOBODY
from argosy_core.rules.apps.data_jobs import release_backup_unit
from argosy_core.rules.apps.parts import Seen
from argosy_core.rules.apps.records import AppRecord, Change, Contents, Deployment, Part, PendingBackup, Phase, Stage
from argosy_core.rules.apps.releases.release import is_at_work
from argosy_core.rules.apps.replicas import instance_spec
from argosy_core.rules.causes import Cause
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.container import host_names
from argosy_core.rules.deploy.health import Run
from argosy_core.rules.records import RolloutPhase

from ...conditions import broken_link_to
from ...fleet_mirror import FleetMirror
from ...state.app_records import contents, unit_states, with_extras
from ...state.app_services import names_of

#: The seconds after which a closed port is worth a word.
_SLOW_S = 5.0
#: The same for a start that is at work. Any program is so for a moment.
_AT_WORK_S = 30.0


def service_rows(fleet: FleetMirror, name: str, record: AppRecord) -> list[ServiceRow]:
    """The files of the live release, or of the one that is being deployed."""
    newest = record.releases[-1]
    deployment = record.deployment
    live = contents(fleet, name, record.current)
    coming = contents(fleet, name, newest.number) if deployment is not None else Contents()
    parts = coming.parts | live.parts if newest.failure else coming.parts or live.parts
    parts = with_extras(fleet, name, parts)
    seen = unit_states(fleet).seen(name, parts)
    names = names_of(fleet, name, parts)
    found = []
    for unit, part in sorted(parts.items()):
        one = seen[unit] if not seen[unit].is_foreign else Seen()
        is_scaled = deployment is None and one.replicas != part.replicas  # by hand
        is_timed = not part.units and part.replicas is None  # its units count only while they run as services
        own = [
            u for u, run in one.runs.items() if run.is_launched and not (is_timed and (part.is_job or run.has_ended))
        ]
        units = own if one.hash and is_scaled else list(dict.fromkeys([*part.units, *own]))
        down = list(units) if fleet.is_outdated else [run for run in units if not one.is_up(run)]
        state, detail = _condition(part, one, units, down)
        if down and state == "degraded":
            detail = broken_link_to(fleet, down[0]) or detail
        signaled = [run for run in units if one.is_up(run) and one.runs[run].ended_by and not fleet.is_outdated]
        if signaled and not down:
            state = "stopped" if len(signaled) == len(units) else "degraded"
            detail = (
                f"{one.runs[signaled[0]].ended_by} has ended it; 'argosy unit restart {signaled[0]}' starts it again"
            )
        down += signaled
        closed = [run for run in units if run not in down and one.runs[run].closed]
        if closed and not down:
            state = "degraded"
            detail = one.runs[closed[0]].closed
        unseen = _unseen(fleet, one, units)
        if unseen and not down:
            state = "unknown" if len(unseen) == len(units) else "degraded"
            detail = f"the machine of {unseen[0]} is stalled"
        down += unseen
        if deployment is not None and unit in newest.changes:
            if stage := _stage(unit, newest.changes[unit], deployment, one, part):
                state = stage
                detail = _about_stage(name, unit, stage, deployment, one, part, fleet.wall())
            elif deployment.phase is Phase.ROLLING and unit in newest.not_listening and not down:
                state = "starting"
                detail = f"waiting up to {part.policy.deadline:g} s for its routed port to accept connections"
                down = units
            elif deployment.phase is Phase.ROLLING and unit in deployment.erring and not down:
                state = "starting"
                detail = f"waiting up to {part.policy.deadline:g} s for an answer that is no server error"
                down = units
        down = [*down, *(run for run in closed if run not in down)]
        if fleet.is_outdated:
            state = "unknown"
            detail = detail and f"last known: {detail}"
        cause = _cause(one, down) if state in ("failed", "degraded") else None
        found.append(
            ServiceRow(
                unit=unit,
                state=state,
                units=len(units),
                healthy=len(units) - len(down),
                detail=detail,
                cause=cause,
                warning=_warning(one),
                awaited=_awaited_start(one, part, fleet.wall()) if state in ("starting", "updating") else None,
                closed_routes=() if fleet.is_outdated else _closed_routes(unit, part, one),
                service=names.of(unit),
            )
        )
    return found


def _closed_routes(name: str, part: Part, seen: Seen) -> tuple[str, ...]:
    """Return the routes that get requests, and whose port is closed in every instance that is up."""
    reports = [run.closed_routes or frozenset() for unit, run in seen.runs.items() if seen.is_up(unit)]
    if not reports or not all(reports):
        return ()
    routes = instance_spec(name, part.content).routes
    used = (route.name for route in routes if not route.options.redirect and route.options.allow != NOBODY)
    return tuple(route for route in used if all(route in closed for closed in reports))


def _awaited_start(seen: Seen, part: Part, now: float) -> AwaitedStart | None:
    """Return the first unit with the file of a part that has been running for a while, and has never been ready."""
    for unit, run in seen.runs.items():
        if run.state.is_unproven and run.state.version == part.hash and now - run.state.since > _AT_WORK_S:
            return AwaitedStart(unit, run.side, run.state.since)
    return None


def _warning(seen: Seen) -> str:
    return next((host_names.warning(run.missed_host_name) for run in seen.runs.values() if run.missed_host_name), "")


def _unseen(fleet: FleetMirror, seen: Seen, units: list[str]) -> list[str]:
    """Return the units that were running when their machine stalled."""
    if fleet.is_outdated or not fleet.items(STALLS):
        return []
    return [
        unit for unit in units if seen.is_up(unit) and not seen.runs[unit].has_ended and fleet.has_stalled_copy(unit)
    ]


def _cause(seen: Seen, down: list[str]) -> Cause:
    """The cause of the first unit that is down although it was started; the others were stopped."""
    runs = (seen.runs[unit] for unit in down if unit in seen.runs)
    return next((run.state.cause for run in runs if run.is_launched), Cause.COMMAND)


def _condition(part: Part, seen: Seen, units: list[str], down: list[str]) -> tuple[str, str]:
    """The state of a part that no deployment is changing, and its explanation."""
    if not seen.hash:
        return "missing", ""
    ailing = [unit for unit in down if unit in seen.runs and seen.runs[unit].is_launched]
    if ailing:
        first = seen.runs[ailing[0]].state
        reason = f"{ailing[0]}: {first.reason}" if len(units) > 1 else first.reason
        return "failed" if first.failed else "degraded", reason
    if down:
        return "stopped" if len(down) == len(units) else "degraded", f"not started: {', '.join(down[:5])}"
    if failed := [run.state.reason for run in seen.runs.values() if run.state.failed and not units]:
        return "idle", f"its last run has failed: {failed[0]}"
    has_ended = part.is_job or all(seen.runs[unit].has_ended for unit in units)
    state = "idle" if not units else "completed" if has_ended else "running"
    return state, "its file is not that of the release" if seen.differs(part) else ""


def _has_passed(deployment: Deployment, unit: str) -> bool:
    return unit in deployment.progress and deployment.progress[unit].stage in (Stage.UP, Stage.DONE)


def _awaited_backup(deployment: Deployment) -> PendingBackup | None:
    """Return the backup of a release while it is being made."""
    return deployment.backup if deployment.backup is not None and deployment.backup.since else None


def _stage(unit: str, change: Change, deployment: Deployment, seen: Seen, part: Part) -> str:
    """What a deployment is doing with a part; empty if it is done with it."""
    stage = deployment.progress[unit].stage if unit in deployment.progress else None
    if deployment.phase is Phase.RETURNING:
        is_undone = stage is Stage.RETURNED and not seen.is_replacing
        return "" if stage is None else "undone" if is_undone else "rolling-back"
    if deployment.phase is Phase.FETCHING and deployment.restores:
        return "restoring" if deployment.stopping_since else "waiting"
    if deployment.phase is Phase.FETCHING and deployment.maintenance is not None and deployment.maintenance.since:
        return "waiting"
    if deployment.phase is Phase.FETCHING and (deployment.obstacles or _awaited_backup(deployment)):
        return "waiting"
    if deployment.phase is not Phase.ROLLING:
        return ("fetching" if part.has_image else "waiting") if deployment.phase is Phase.FETCHING else ""
    if seen.active is not None:
        return {RolloutPhase.PAUSED: "paused", RolloutPhase.WAITING: "canary"}.get(seen.active.phase, "updating")
    if stage in (None, Stage.PLACED):
        return "waiting"
    if seen.is_replacing:
        return "updating"
    is_update = change is Change.UPDATE and not part.is_job
    return "" if stage in (Stage.UP, Stage.DONE) else "updating" if is_update else "starting"


def _is_slow_to_listen(unit: str, part: Part, run: Run, now: float) -> bool:
    """Return whether a routed container whose file has no health check has run for a while, and is not ready."""
    is_running = run.state.is_pending and bool(run.state.since) and not (run.is_starting or run.state.awaits_stop)
    if not (is_running and part.has_image and now - run.state.since > _SLOW_S):
        return False
    spec = instance_spec(unit, part.content)
    return bool(spec.routes) and not spec.is_checked


def _is_long_at_work(run: Run, now: float) -> bool:
    return run.state.is_at_work and now - run.state.since > _AT_WORK_S


def _about_stage(
    application: str, unit: str, stage: str, deployment: Deployment, seen: Seen, part: Part, now: float
) -> str:
    """What a part is waiting for; the ordinary steps of a start are not worth a word."""
    if unit in deployment.overdue:
        return "its start is still at work, and may be changing data; 'argosy app rollback' ends it"
    if stage == "waiting" and unit in deployment.obstacles:
        return f"up to {part.policy.deadline:g} s before anything is changed: {deployment.obstacles[unit]}"
    if stage == "waiting" and (backup := _awaited_backup(deployment)) is not None:
        service = release_backup_unit(application)
        way_out = "" if backup.is_required else f"; 'argosy unit stop {service}' goes on without a backup"
        return f"for {service}{way_out}"
    if stage == "waiting" and deployment.restores:
        return "for its data; 'argosy volume list' shows how far that is"
    if stage == "waiting":
        if first := [other for other in deployment.waits.get(unit, ()) if not _has_passed(deployment, other)]:
            return f"for {', '.join(first[:5])}"
        return "for the end of its present run" if is_at_work(part, seen) else ""
    if stage == "starting" and is_at_work(part, seen):
        return f"its present run may take {part.policy.deadline:g} s more at most; then it is stopped"
    if stage == "rolling-back" and part.is_job and any(run.is_starting for run in seen.runs.values()):
        return "the job is not interrupted; 'argosy app rollback' stops it"
    for name, run in seen.runs.items() if stage in ("starting", "updating", "rolling-back") else ():
        is_late = stage != "rolling-back" and (
            run.is_ailing or run.is_held or _is_long_at_work(run, now) or _is_slow_to_listen(unit, part, run, now)
        )
        if (is_late or run.state.is_slow_to_stop(now)) and run.is_launched:
            return run.state.reason if name == unit else f"{name}: {run.state.reason}"
    return seen.active.reason if seen.active is not None else ""
