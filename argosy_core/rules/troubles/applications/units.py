"""The troubles of units.  The instances of a template share one trouble of each kind."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from ...causes import Cause
from ...container import host_names
from ...deploy.results import RESULTS
from ...ingress.claims import family
from ...output import check_output
from ...reach.records import Reach
from ...records import StateRecord
from ...scheduling.obstacles import Obstacle, ObstacleKind
from ...service_types import Exit
from .. import broken_paths
from ..trouble import Kind, Severity, Subject, Trouble, argosy, deploy_again, id_of

#: A restart loop: so many runs in a row have failed, each within so many seconds.
LOOP_RUNS = 3
SHORT_RUN_S = 300.0
#: A loop has ended after so many seconds of running, or twice its longest run.  So many seconds for all its runs
#: make a loop even of clean exits.
CALM_S = 60.0
#: Seconds after which a start that waits for something, such as a secret or an image, is a trouble.
STUCK_S = 60.0
#: The most instances that a command names.  Their template would stand for the healthy ones, too.
NAMED_MAX = 10
#: The refusal of a machine that is drained.
DRAINED = "it is being drained"


class Copy(NamedTuple):
    """A unit, and the name of its machine if it has one."""

    unit: str
    app: str
    machine: str = ""


def of_state(copy: Copy, state: StateRecord, now: float) -> Trouble | None:
    """The trouble of a unit that should run, from its state in the wanted run."""
    found = _of_state(copy, state, now)
    if found is None or not check_output(state) or str(check_output(state)) not in found.reason:
        return found
    details = argosy("unit", "why", copy.unit)
    return replace(found, alert_reason=f"its health check does not pass; '{details}' shows its output", details=details)


def _of_state(copy: Copy, state: StateRecord, now: float) -> Trouble | None:
    if state.cause is Cause.REGISTRY and (state.pull_failure or state.pull_progress):
        has_failed = state.active == "failed" or _loops(state)
        return _lacks_image(copy, state) if has_failed or now >= state.since + STUCK_S else None
    if _loops(state) and (state.active != "active" or now < _calm_at(state)):
        return _loop(copy, state)
    if state.active == "failed":
        return _failure(
            copy, Kind.UNIT_FAILED, "has failed", _why_failed(state), state.result, state.since, state.blame
        )
    if state.active == "activating" and state.problem and now >= state.since + STUCK_S:
        return cannot_start(copy, state.problem, state.since)
    if state.is_overdue:
        return _still_starting(copy, state)
    if state.active == "active" and state.health == "failing" and not state.starting:
        remedy = "Fix the cause. If the unit does not recover automatically, restart it"
        reason = str(check_output(state)) or "the check has not passed"
        return _trouble(copy, Kind.UNIT_UNHEALTHY, "fails its health check", reason, remedy, _restart([copy.unit]))
    return misses_data(copy, state.missed_host_name) if state.missed_host_name else None


def changes_at(state: StateRecord, now: float) -> float | None:
    """When :func:`of_state` gives another answer for the same state."""
    if state.active == "active" and _loops(state):
        due = _calm_at(state)
    else:
        is_waiting = state.active == "activating" and (state.problem or state.pull_progress)
        due = state.since + STUCK_S if is_waiting else now
    return due if due > now else None


def _lacks_image(copy: Copy, state: StateRecord) -> Trouble:
    """Return the trouble of a start that waits for a download, or whose pull has failed."""
    why = argosy("unit", "why", copy.unit)
    fix = why
    if not state.pull_failure:
        what = "is waiting for its image"
        remedy = "It starts when the download is complete. To see the progress"
    else:
        what = "cannot pull its image"
        remedy = "Check the image's name, the registry, and its login ('argosy registry login')"
        if state.active == "failed":
            remedy += ". Then restart the unit"
            fix = _restart([copy.unit])
        else:
            remedy += ". The pull is repeated automatically. To see the latest answer"
    since = state.runs[-LOOP_RUNS].ended if _loops(state) else state.since
    reason = state.pull_failure or state.pull_progress
    return replace(_trouble(copy, Kind.UNIT_FAILED, what, reason, remedy, fix, since), details=why)


def _still_starting(copy: Copy, state: StateRecord) -> Trouble:
    """Return the trouble of a Compose service that takes longer to start than its health check allows for."""
    reason = "its post_start hook has not ended" if state.sub == "start-post" else "its health check has not passed yet"
    if not state.pid:
        reason = "its container has not been started yet"
    remedy = "It is not stopped, because it may be recovering its data. To see whether it makes progress"
    logs = argosy("unit", "logs", copy.unit)
    found = _trouble(copy, Kind.UNIT_UNHEALTHY, "is still starting", reason, remedy, logs, state.since)
    return replace(found, details=argosy("unit", "why", copy.unit))


def _loops(state: StateRecord) -> bool:
    runs = state.runs[-LOOP_RUNS:]
    if state.restarts < LOOP_RUNS - 1 or len(runs) < LOOP_RUNS or (state.is_over and state.active != "failed"):
        return False
    have_failed = all(run.result != "success" and run.ended - run.began < SHORT_RUN_S for run in runs)
    return have_failed or runs[-1].ended - runs[0].began < CALM_S


def _calm_at(state: StateRecord) -> float:
    return state.since + max(CALM_S, *(2 * (run.ended - run.began) for run in state.runs[-LOOP_RUNS:]))


def _loop(copy: Copy, state: StateRecord) -> Trouble:
    last = state.runs[-1]
    how = _in_words(last.result, state.problem or last.exit)
    reason = f"{how} after {last.ended - last.began:.0f} s; restarts: {state.restarts}"
    since = state.runs[-LOOP_RUNS].ended
    if state.active == "failed":
        return _failure(
            copy, Kind.RESTART_LOOP, "has failed in a restart loop", reason, last.result, since, state.blame
        )
    found = _failure(copy, Kind.RESTART_LOOP, "is in a restart loop", reason, last.result, since, state.blame)
    if last.result == "oom-kill" or state.blame is Cause.IMAGE_DELETED:
        return found
    remedy = "Check the unit's log, and fix the cause. If its configuration is wrong, correct and deploy it"
    return replace(found, remedy=remedy, fix=deploy_again(copy.app))


def _failure(copy: Copy, kind: Kind, what: str, reason: str, result: str, since: float, cause: Cause) -> Trouble:
    if result == "oom-kill":
        remedy = "Raise the memory limit, and deploy again"
        fix = deploy_again(copy.app)
    elif copy.app and cause is Cause.IMAGE_DELETED:
        remedy = "The registry no longer has this image. Deploy the image that its tag now points to"
        fix = f"{deploy_again(copy.app)} --pull"
    else:
        remedy = (
            f"If the configuration is wrong, correct it and run '{deploy_again(copy.app)}'. Otherwise fix the cause, "
            "and restart the unit"
        )
        fix = _restart([copy.unit])
    return _trouble(copy, kind, what, reason, remedy, fix, since)


def _why_failed(state: StateRecord) -> str:
    return _in_words(state.result, state.problem or str(check_output(state)) or state.last_exit or "")


def _in_words(result: str, detail: str) -> str:
    if detail and result in ("exit-code", "success"):
        return detail
    if result == "exit-code":  # the main process would have left its status
        return "one of its commands, such as ExecStartPre=, has failed"
    return RESULTS.get(result, result) + (f" ({detail})" if detail else "")


def exited(copy: Copy, since: float, last_exit: str | None = None) -> Trouble:
    """A service that is no job has ended with success."""
    remedy = f"Set Restart=always, or Type=oneshot if it is meant to exit ({deploy_again(copy.app)}). To run it again"
    found = _trouble(copy, Kind.UNIT_FAILED, "has exited", last_exit or str(Exit()), remedy, _restart([copy.unit]))
    return replace(found, severity=Severity.WARNING, since=since)


def misses_data(copy: Copy, host_name: str) -> Trouble:
    """A service runs, but its volume has data under another ``host_name``."""
    reason = f"its volume has a folder for the host name {host_name}, and the container has another name"
    remedy = f"If the folder is obsolete, delete it and restart the service; {host_names.remedy(host_name)}, and deploy"
    found = _trouble(copy, Kind.VOLUME_LEFT, "runs without its earlier data", reason, remedy, deploy_again(copy.app))
    return replace(found, severity=Severity.WARNING)


def cannot_start(copy: Copy, reason: str, since: float | None = None) -> Trouble:
    """A unit has a machine, and waits for something that does not come."""
    remedy = "The unit starts as soon as this is resolved. If its configuration is wrong, correct and deploy it"
    found = _trouble(copy, Kind.UNIT_FAILED, "cannot start", reason, remedy, deploy_again(copy.app), since)
    return replace(found, details=argosy("unit", "why", copy.unit))


def unplaced(copy: Copy, volume: str = "") -> Trouble:
    """A unit that should run has no live machine.  ``copy.machine``: a lost one that has it, or its ``volume``."""
    if copy.machine and volume:
        reason = f"its volume {volume} is on {copy.machine}, which is lost"
        remedy = f"Start {copy.machine}; if it is permanently lost, restore the volume on another machine"
        fix = argosy("volume", "restore", volume, "--machine", "MACHINE")
    elif copy.machine:
        reason = f"its machine {copy.machine} is lost"
        remedy = f"Start {copy.machine}; if it is permanently lost, remove it"
        fix = argosy("machine", "remove", copy.machine)
    else:
        reason = "no machine can take it"
        remedy = "Add a machine that meets the unit's requirements, or relax them and deploy again"
        fix = deploy_again(copy.app)
    found = _trouble(copy, Kind.UNIT_UNPLACED, "cannot be scheduled", reason, remedy, fix)
    return replace(found, details=argosy("unit", "why", copy.unit))


def behind_broken_link(copy: Copy, reach: Reach) -> Trouble:
    """A unit waits for a machine that has no lease, but is up."""
    return replace(
        unplaced(copy),
        reason=broken_paths.partly_heard(f"its machine {copy.machine}", reach),
        remedy=broken_paths.REPAIR_LINK,
        fix=argosy("machine", "show", copy.machine),
    )


def refused(trouble: Trouble, refusal: str, obstacle: Obstacle | None = None) -> Trouble:
    """A trouble of :func:`unplaced` with the scheduler's reason and obstacle, which are those of the first machine."""
    if obstacle is not None and obstacle.kind is ObstacleKind.BRAKE:
        remedy = "Start the lost machines, or let their units fail over"
        fix = argosy("cluster", "release-brake")
        return replace(trouble, reason=f"{trouble.reason}; {refusal}", remedy=remedy, fix=fix)
    if trouble.machine:
        is_said = obstacle is not None and obstacle.kind is ObstacleKind.LOST_VOLUME
        return trouble if is_said else replace(trouble, reason=f"{trouble.reason}; {refusal}")
    remedy = trouble.remedy
    fix = trouble.fix
    match obstacle:
        case Obstacle(ObstacleKind.MISSING_LABEL, label):
            remedy = "Correct the placement constraint, or add that label to a machine"
            fix = argosy("machine", "metadata", "MACHINE", label)
        case Obstacle(ObstacleKind.FAILED_RESTORE, volume):
            remedy = "Fix the error that 'argosy volume list' shows, and try again"
            fix = argosy("volume", "restore", volume, "REPOSITORY", "--machine", "MACHINE")
        case Obstacle(ObstacleKind.VOLUME_OPERATION):
            remedy = "Wait for the operation to finish. To see its progress"
            fix = argosy("volume", "list")
        case Obstacle(ObstacleKind.PINNED):
            remedy = "Add that machine, free resources on it, or pin the unit to another machine and deploy again"
        case Obstacle(ObstacleKind.DRAIN):
            remedy = "Add a machine, or undrain one"
            fix = argosy("machine", "undrain", "MACHINE")
    return replace(trouble, reason=f"{trouble.reason}: {refusal}", remedy=remedy, fix=fix)


def of_backup(copy: Copy, content: str, state: StateRecord) -> Trouble | None:
    """The trouble of a backup's service, which lasts until a run succeeds; ``content``: its file."""
    last = state.runs[-1] if state.runs else None
    if state.active == "failed":
        reason = _why_failed(state)
        since = state.since
    elif state.is_busy and last is not None and last.result != "success":
        reason = f"{last.exit or last.result}; the next attempt is running"
        since = last.ended
    else:
        return None
    volume = found[1] if (found := re.search(r"^WithVolumes=(\S+)", content, re.MULTILINE)) else copy.unit
    remedy = "Fix the error in the backup's log, and run the backup again"
    return replace(
        _trouble(copy, Kind.BACKUP_FAILED, "", reason, remedy, _restart([copy.unit]), since),
        severity=Severity.WARNING,
        subject=Subject.VOLUME,
        name=volume,
        summary=f"the backup of volume {volume} has failed",
    )


def of_repeated_job(copy: Copy, state: StateRecord) -> Trouble | None:
    """The failure of a scheduled job lasts during its next run, or a frequent one would never be reported."""
    if state.active != "activating" or not state.runs or (last := state.runs[-1]).result == "success" or _loops(state):
        return None
    reason = f"{_in_words(last.result, last.exit)}; the next run has begun"
    return _failure(copy, Kind.UNIT_FAILED, "has failed", reason, last.result, last.ended, state.blame)


def shared(trouble: Trouble, units: Sequence[str], count: int) -> Trouble:
    """The trouble of ``count`` instances or machines; ``units``: the first of them."""
    if count == 1:
        return trouble
    if trouble.fix == _restart([trouble.unit]):
        named = sorted(set(units))
        part = f" (the first {len(named)})" if count > len(units) and trouble.name != trouble.unit else ""
        trouble = replace(trouble, remedy=trouble.remedy + part, fix=_restart(named))
    return replace(trouble, count=count, summary=f"{trouble.summary} (and {count - 1} more of {trouble.name})")


def _trouble(
    copy: Copy, kind: Kind, what: str, reason: str, remedy: str, fix: str, since: float | None = None
) -> Trouble:
    name = family(copy.unit)
    return Trouble(
        id=id_of(kind, name),
        kind=kind,
        severity=Severity.CRITICAL,
        subject=Subject.UNIT,
        name=name,
        app=copy.app,
        unit=copy.unit,
        machine=copy.machine,
        summary=f"{copy.unit} {what}",
        reason=reason,
        since=since,
        remedy=remedy,
        fix=fix,
        details=argosy("unit", "logs", copy.unit),
    )


def _restart(units: Sequence[str]) -> str:
    return argosy("unit", "restart", *units)
