"""The state machine of a release: which phases and stages may follow which, and what its record must satisfy.

A transition is the difference that one transaction makes to an application's record. The simulator checks each one
against these tables. A host checks nothing, because it must also continue the releases that other versions have begun.
See ``release.py`` for the whole process.
"""

from __future__ import annotations

from itertools import pairwise

from ..records import AppRecord, Deployment, Phase, Stage

#: The phases that may follow each phase. None means that no deployment is in progress. The leader's steps make these
#: changes, except that a command begins ``FETCHING`` and ``REMOVING``, and may cause ``RETURNING``.
PHASE_TRANSITIONS: dict[Phase | None, tuple[Phase | None, ...]] = {
    # A rollback that is live already may still fail its monitoring.
    None: (Phase.FETCHING, Phase.RETURNING, Phase.REMOVING),
    # A release that starts nothing is live at once. One that has restored only some volumes ends without a rollback.
    Phase.FETCHING: (Phase.ROLLING, Phase.PRUNING, Phase.RETURNING, None, Phase.REMOVING),
    Phase.ROLLING: (Phase.PRUNING, Phase.RETURNING, Phase.REMOVING),
    Phase.PRUNING: (None, Phase.REMOVING),
    # The next release may take over from a rollback, and so may the same one if it goes forward.
    Phase.RETURNING: (None, Phase.FETCHING, Phase.REMOVING),
    # A removal ends with the deletion of the record.
    Phase.REMOVING: (),
}

#: For the phase that a transaction leads to, the stages that may follow each stage of a part. None means that the
#: release has not touched the part. A part returns to ``PLACED`` when it is stopped because another needs its storage.
STAGE_TRANSITIONS: dict[Phase, dict[Stage | None, tuple[Stage, ...]]] = {
    Phase.FETCHING: {None: (Stage.PLACED,)},
    Phase.ROLLING: {
        # An obsolete part that is destroyed early, to make room, is done without having been started.
        None: (Stage.PLACED, Stage.BEGUN, Stage.ROLLING, Stage.STARTED, Stage.DONE),
        Stage.PLACED: (Stage.BEGUN, Stage.ROLLING, Stage.STARTED, Stage.DONE),
        Stage.BEGUN: (Stage.ROLLING, Stage.STARTED, Stage.DONE, Stage.PLACED),
        Stage.ROLLING: (Stage.STARTED, Stage.UP, Stage.BEGUN, Stage.PLACED),
        Stage.STARTED: (Stage.UP, Stage.DONE, Stage.PLACED),
        Stage.UP: (Stage.DONE, Stage.PLACED),
        Stage.DONE: (Stage.PLACED,),
    },
    # The step that finds the last parts done also makes the release live.
    Phase.PRUNING: {Stage.STARTED: (Stage.DONE,), Stage.UP: (Stage.DONE,)},
    Phase.RETURNING: {
        # The parts that an unfinished rollback has left to this release enter as ``BEGUN``.
        None: (Stage.BEGUN, Stage.PLACED),
        Stage.PLACED: (Stage.BEGUN, Stage.RETURNED),
        Stage.BEGUN: (Stage.RETURNED, Stage.PLACED),
        Stage.ROLLING: (Stage.BEGUN, Stage.RETURNED, Stage.PLACED),
        Stage.STARTED: (Stage.BEGUN, Stage.RETURNED, Stage.PLACED),
        Stage.UP: (Stage.BEGUN, Stage.RETURNED, Stage.PLACED),
        Stage.DONE: (Stage.BEGUN, Stage.RETURNED, Stage.PLACED),
        Stage.RETURNED: (Stage.PLACED,),
    },
}

#: The stages of a part that has not begun to get its new file, and of one that other parts may start after.
_WAITING = (None, Stage.PLACED)
_RUNNING = (Stage.STARTED, Stage.UP, Stage.DONE)


def broken_by(before: AppRecord | None, after: AppRecord) -> str:
    """Describe the invariant or the table that a transaction breaks, or return an empty string.

    A transaction is not blamed for a record that was inconsistent before, because another version may have stored that.
    """
    if before is None:
        return broken_invariant(after)
    if broken_invariant(before):
        return ""
    return broken_invariant(after) or forbidden_transition(before, after)


def broken_invariant(record: AppRecord) -> str:
    """Describe an invariant of ``AppRecord`` or ``Deployment`` that a record breaks, or return an empty string."""
    if any(earlier.number >= later.number or not earlier.ended for earlier, later in pairwise(record.releases)):
        return "a release must end before the next one begins, with a higher number"
    if record.current and record.current not in record.kept:
        return f"the live release {record.current} is not kept"
    newest = record.releases[-1]
    work = record.deployment
    if work is not None and work.phase is Phase.REMOVING:
        return ""
    if bool(newest.ended) != (work is None):
        return "the newest release must have a deployment exactly until it has ended"
    if work is not None and bool(newest.failure) != (work.phase is Phase.RETURNING):
        return "a release must be rolled back exactly if it has failed"
    has_succeeded = not newest.failure and (work is None or work.phase is Phase.PRUNING)
    if (record.current == newest.number) != has_succeeded:
        return "the newest release must be live exactly if it has succeeded"
    return _broken_in_deployment(work) if work is not None else ""


def _broken_in_deployment(work: Deployment) -> str:
    """Describe an invariant of ``Deployment`` that is broken, or return an empty string."""
    if work.phase is Phase.FETCHING and any(one.stage is not Stage.PLACED for one in work.progress.values()):
        return "a part has begun before the release was prepared"
    if work.phase in (Phase.ROLLING, Phase.PRUNING) and (work.snapshots or work.restores or work.backup):
        return "the release has gone ahead before its snapshots and restores, or its backup"
    if work.phase is Phase.PRUNING and any(_stage(work, name) is not Stage.DONE for name in work.waits):
        return "the release is live before all its parts are done"
    return ""


def forbidden_transition(before: AppRecord, after: AppRecord) -> str:
    """Describe a change between two successive records that the tables do not allow, or return an empty string."""
    old = before.deployment
    new = after.deployment
    old_phase = old.phase if old is not None else None
    new_phase = new.phase if new is not None else None
    is_next_release = after.releases[-1].number != before.releases[-1].number
    if (new_phase is not old_phase or is_next_release) and new_phase not in PHASE_TRANSITIONS[old_phase]:
        return f"the phase {new_phase} must not follow {old_phase}"
    if old is None and new_phase is Phase.RETURNING and before.monitoring is None:
        return "the phase returning must not follow None, unless the release is still monitored"
    begins = is_next_release or (bool(after.releases[-1].retried) and not before.releases[-1].retried)
    if begins != (new_phase is Phase.FETCHING and old_phase is not Phase.FETCHING):
        return "a release must enter the phase fetching exactly once for each try, when that begins"
    if old is None or new is None or begins or new.phase is Phase.REMOVING:
        return ""
    for name in old.progress | new.progress:
        was = _stage(old, name)
        now = _stage(new, name)
        if now is not was and now not in STAGE_TRANSITIONS[new.phase].get(was, ()):
            return f"the stage {now} of {name} must not follow {was} in the phase {new.phase}"
        if new.phase is Phase.ROLLING and was in _WAITING and now not in _WAITING:
            for first in new.waits.get(name, ()):
                # A part that was stopped early does not wait for the end of a rollout either.
                overlaps = first in new.overlaps.get(name, ()) or name in after.releases[-1].hung
                running = (*_RUNNING, Stage.ROLLING) if overlaps else _RUNNING
                if _stage(old, first) not in running and _stage(new, first) not in running:
                    return f"{name} must not begin before {first} has started"
    return ""


def _stage(deployment: Deployment, name: str) -> Stage | None:
    """Return the stage of a part, or None if the deployment has not touched it."""
    return deployment.progress[name].stage if name in deployment.progress else None
