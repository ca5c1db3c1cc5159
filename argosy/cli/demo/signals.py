"""A demo stops its machines when it is terminated or loses its terminal, just as it does after Ctrl-C."""

from __future__ import annotations

import signal
from typing import NoReturn

_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def interrupt_on_signals() -> None:
    """Make the first signal that would end the process raise KeyboardInterrupt. ``nohup`` keeps its effect."""
    for number in _ENDING:
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, _interrupt)


def ignore_signals() -> None:
    """Keep signals from interrupting the cleanup, and the programs that it runs."""
    for number in _ENDING:
        signal.signal(number, signal.SIG_IGN)


def _interrupt(*_: object) -> NoReturn:
    ignore_signals()
    raise KeyboardInterrupt
