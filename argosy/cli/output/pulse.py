"""Reports a long step in lines on stderr, for output that cannot show a progress bar."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

#: The seconds until the first line, so that a short step prints nothing, and those between the later lines.
FIRST_S = 10.0
NEXT_S = 30.0
#: The seconds between two looks at a text whose changes are all printed.
LOOK_S = 1.0


@contextmanager
def pulse(describe: Callable[[], str], each_change: bool = False) -> Iterator[None]:
    """Print what ``describe`` returns for as long as the block runs, also while that makes no progress.

    With ``each_change``, each new text is printed soon, and none is repeated.
    """
    began = time.monotonic()
    ended = threading.Event()

    def report() -> None:
        delay = LOOK_S if each_change else FIRST_S
        shown = ""
        while not ended.wait(delay):
            text = describe()
            if text != shown or not each_change:
                # One write keeps the lines of several threads apart.
                print(f"argosy: {text} ({time.monotonic() - began:.0f} s)\n", end="", file=sys.stderr, flush=True)
            shown = text
            delay = LOOK_S if each_change else NEXT_S

    thread = threading.Thread(target=report, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
