"""All checks of a history."""

from __future__ import annotations

from .calls import check_answers, check_real_time, check_registers
from .records import Guarantee, History, Violation
from .replay import Replay
from .watches import WatchCheck


def violations(history: History) -> list[Violation]:
    """What is wrong with a history whose clients have stopped."""
    replay = Replay(history)
    found = [*replay.violations, *check_answers(history, replay), *check_real_time(history, replay)]
    for watch in history.watches:
        found += WatchCheck(watch, replay).run()
    return [*found, *check_registers(history)]


def assert_correct(history: History) -> None:
    """Fail with the first violation of each guarantee."""
    found = violations(history)
    first: dict[Guarantee, Violation] = {}
    for violation in found:
        first.setdefault(violation.guarantee, violation)
    assert not first, "\n".join([f"{len(found)} violations", *map(str, first.values())])
