"""The progress of one target: when it is tried again, and what an attempt changes."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from kernel.util.backoff import Backoff

from .messages import compose
from .port import Message, Outcome
from .records import Notice, Result, Target
from .services import stored_service

#: Seconds after the first failure; they double with each further one, up to the second value.
RETRY_S = 5.0
RETRY_S_MAX = 300.0


def next_attempt_at(target: Target, test: Result | None, now: float) -> float:
    """When a target may be tried; at once after a test that has succeeded, and if the clock has gone back."""
    last = target.last
    if not target.failures or last is None or now < last.at:
        return now
    if test is not None and not test.error and last.at < test.at <= now:
        return now
    return max(now, last.at + Backoff(RETRY_S, RETRY_S_MAX).after(target.failures - 1))


def last_result(target: Target, test: Result | None) -> Result | None:
    """How the last message to a target has fared, which may be a test."""
    return max(filter(None, (target.last, test)), key=lambda result: result.at, default=None)


def begun(target: Target) -> Target:
    """A target during an attempt.  If another was under way, nobody knows how that has ended."""
    return replace(target, is_sending=True, may_repeat=target.may_repeat or target.is_sending)


def next_message(target: Target, notices: Sequence[Notice], cluster: str, standby: str = "") -> tuple[Message, int]:
    """The message with the first of the notices that a target lacks, and the number of the last one in it."""
    service = stored_service(target.service, target.chars_max)
    return compose(notices, service, cluster, notices[0].number - target.sent - 1, target.may_repeat, standby)


def finished(target: Target, number: int, outcome: Outcome, now: float) -> Target:
    """A target after an attempt to send the notices up to ``number``."""
    result = Result(now, outcome.error)
    if not outcome.error:
        return replace(target, sent=number, is_sending=False, may_repeat=False, failures=0, last=result)
    may_repeat = target.may_repeat or outcome.may_have_arrived
    return replace(target, is_sending=False, may_repeat=may_repeat, failures=target.failures + 1, last=result)
