"""These pure rules decide how a new run of a service replaces a running one.

Releases, rollouts, restarts and moves keep their own order and records. Each describes a replacement to
:func:`advance`, and carries out the step that it returns. That keeps five rules:

1. The old run stops only if the new one works, if it could start again, or if a person has forced that. A
   blocked release is the exception; see ``argosy_core/rules/apps/order/blockage.py``.
2. Time alone never makes a run ready.
3. Every replacement ends, or says what it waits for.
4. After a failure, the old run is wanted again.
5. A step depends only on what is stored and reported, so any leader takes the same one.

A run is *ready* if it passes its check, if it has one, and accepts connections wherever visitors reached its
predecessor. Its machine decides that, and switches the visitors; see ``argosy_core/rules/container/start_checks.py``.
The run *works* once it has stayed ready for its ``monitor`` time.

A run that is not ready by its ``deadline`` has failed. Only work on data extends that without a limit.

Exits count sooner while visitors wait, so that the rollback ends within their hold. They count only while the other
services are calm, because a restarting database would otherwise fail a good release.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from ..wording import counted
from .census import Target

#: The automatic restarts after which a run that is not ready is in a crash loop.
LOOP_RESTARTS = 5
#: The exits with an error after which a run has failed while visitors wait for it.
HELD_EXITS = 2
#: The seconds for which the other services of its application must have been ready before such an exit counts.
CALM_S = 60.0
#: The deadlines that a start with signs of life gets while the old run serves. Waiting then costs visitors nothing.
SERVED_DEADLINES = 3
#: The seconds by which a machine's clock may be ahead before its times are ignored.
_AHEAD_S = 1.0


class Evidence(Enum):
    """This says what is known about a new run."""

    STARTING = auto()
    #: It does not answer yet, and has worked on data within its deadline, as a migration does.
    AT_WORK = auto()
    READY = auto()
    WORKS = auto()
    #: It has ended for good, or has used up its restarts.
    BROKEN = auto()


class Old(Enum):
    """This says what is known about the run that is being replaced."""

    #: It is healthy, or gets requests although it is not.
    SERVES = auto()
    #: It has stopped, or is of use to nobody.
    GONE = auto()


class Action(Enum):
    """This says what a replacement does next."""

    WAIT = auto()
    START_NEW = auto()
    STOP_OLD = auto()
    GO_BACK = auto()
    FINISH = auto()


class Step(NamedTuple):
    """A step is an action. If that is to go back, or to wait for something unusual, it has a reason for a person."""

    action: Action
    reason: str = ""


@dataclass(frozen=True, slots=True)
class Replacement:
    """These are the terms of one replacement. Points in time are in seconds since 1970, and durations in seconds."""

    #: When it began.
    since: float
    monitor: float
    deadline: float
    #: The time before which a ready run is not credited, as when a rollback returns to one that has kept running.
    monitored_from: float = 0.0
    starts_first: bool = False
    #: Why the old run could not start again with its data, if there is a reason.
    obstacle: str = ""
    #: Whether a person has ordered it in spite of that.
    is_forced: bool = False
    #: Whether the new run may be changing data, so that it must not be interrupted while it is at work.
    awaits_work: bool = False
    #: The automatic restarts after which a run that is not ready is broken.
    restarts_max: float = math.inf
    #: If visitors wait for the new run: since when no other service can be the cause of its failure.
    calm_since: float = math.inf
    #: The time before which its restarts do not count, because other units may have caused them.
    counts_from: float = 0.0
    #: Only an exit from this time on breaks a run that has used up its restarts.
    tried_until: float = 0.0
    #: If false, a run that has not crashed works after ``monitor``, although its previous run is kept for longer.
    awaits_trial: bool = True


def advance(replacement: Replacement, old: Old, new: Target | None, now: float) -> Step:
    """Return the next step. ``new`` is None until the new run has been ordered."""
    is_late = now - replacement.since > replacement.deadline
    if new is None:
        return _begin(replacement, old, is_late)
    evidence = evidence_of(replacement, new, now)
    if evidence is Evidence.BROKEN:
        return Step(Action.GO_BACK, _about_failure(new))
    if evidence is Evidence.WORKS:
        return Step(Action.FINISH if old is Old.GONE else Action.STOP_OLD)
    if evidence is Evidence.AT_WORK and replacement.awaits_work:
        return Step(Action.WAIT, new.reason if is_late else "")
    if evidence is Evidence.READY or not is_late:
        return Step(Action.WAIT)
    deadline = replacement.deadline
    if replacement.awaits_work and new.shows_life and new.is_covered:
        deadline *= SERVED_DEADLINES
    if now - replacement.since <= deadline:
        return Step(Action.WAIT, new.reason)
    return Step(Action.GO_BACK, about_deadline(new, deadline))


def _begin(replacement: Replacement, old: Old, is_late: bool) -> Step:
    if old is Old.GONE or replacement.starts_first:
        return Step(Action.START_NEW)
    if not replacement.obstacle or replacement.is_forced:
        return Step(Action.STOP_OLD)
    return Step(Action.GO_BACK if is_late else Action.WAIT, replacement.obstacle)


def evidence_of(replacement: Replacement, new: Target, now: float) -> Evidence:
    """Judge a new run from what its machine has reported."""
    if new.failed or has_failed_visitors(new, replacement.calm_since):
        return Evidence.BROKEN
    if new.well:
        return Evidence.WORKS if _has_lasted(replacement, new, now) else Evidence.READY
    has_used_up_restarts = _restarts_since(new, replacement.counts_from) >= replacement.restarts_max
    if has_used_up_restarts and new.exited_at >= replacement.tried_until:
        return Evidence.BROKEN
    return Evidence.AT_WORK if new.is_at_work else Evidence.STARTING


def _restarts_since(new: Target, since: float) -> int:
    """Return the restarts of a run from some time on. Only those after its last few crashes have a known time."""
    if since == math.inf:
        return 0
    later = sum(began >= since for began in new.crashes)
    return later if later < len(new.crashes) else new.restarts


def _has_lasted(replacement: Replacement, new: Target, now: float) -> bool:
    """Return whether a ready run has stayed so for its monitor time.

    The machine times a trial itself. Otherwise it only has to confirm that it has seen the run stay up.
    """
    if new.is_on_trial and (replacement.awaits_trial or new.restarts):
        return False
    if new.has_passed_trial or not replacement.monitor:
        return True
    ready_at = new.since if new.since <= now + _AHEAD_S else 0.0
    is_confirmed = new.is_on_trial or not new.is_young  # A run counts as young throughout its trial.
    return is_confirmed and now - max(ready_at, replacement.monitored_from) >= replacement.monitor


def has_failed_visitors(new: Target, calm_since: float) -> bool:
    """Return whether a run for which visitors wait has crashed so often that they should not wait any longer."""
    return not new.well and sum(began >= calm_since for began in new.crashes) >= HELD_EXITS


def calm_since(others: Iterable[Target], seconds: float = CALM_S) -> float:
    """Return the time from which all of these services have been ready for some seconds."""
    return max((other.since if other.well else math.inf for other in others), default=-math.inf) + seconds


def _about_failure(new: Target) -> str:
    if new.failed:
        return new.reason or "it failed"
    return f"{new.reason} ({counted(new.restarts, 'restart')})"


def about_deadline(new: Target, deadline: float) -> str:
    """Return the reason for a run that has missed its deadline."""
    message = f"it did not become healthy within {deadline:g} s"
    return f"{message}: {new.reason}" if new.reason else message
