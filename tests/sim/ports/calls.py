"""Blocking work in the simulator."""

from __future__ import annotations

from collections.abc import Callable

from kernel.sim import SimMachine


def call_later[T](
    machine: SimMachine,
    work: Callable[[], T],
    done: Callable[[T | None, BaseException | None], None],
    delay_s: Callable[[Exception | None], float],
) -> None:
    """Wait before the work, and again before its answer, by its error; the host may end during either delay."""

    def run() -> None:
        value = None
        failure = None
        try:
            value = work()
        except Exception as error:
            failure = error
        machine.later(delay_s(failure), lambda: done(value, failure))

    machine.later(delay_s(None), run)
