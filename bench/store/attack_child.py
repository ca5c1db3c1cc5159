"""Every attack of ``tests/attacks.py`` at once, every two seconds.

Run it as ``python -m bench.store.attack_child HTTP TRANSPORT``.
With ``--yielding``, its session gets the lowest priority.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from threading import Thread

from tests.attacks import ATTACKS, Attacker

#: Seconds from one beginning of an attack to the next: without a pause the faster processor would win.
PERIOD_S = 2.0
#: The nice value of this session; writing to it needs a session of its own.
_AUTOGROUP = Path("/proc/self/autogroup")


def _repeat(attack: Callable[[Attacker], None], http: int, transport: int) -> None:
    while True:
        begun = time.monotonic()
        attacker = Attacker(http, transport)
        attack(attacker)
        time.sleep(max(0.0, begun + PERIOD_S - time.monotonic()))
        attacker.close()


def main() -> None:
    """Attack until killed; says so when the attacks begin."""
    os.nice(19)  # without effect on other sessions, where Linux divides the processors among sessions
    if "--yielding" in sys.argv[3:] and _AUTOGROUP.exists():
        _AUTOGROUP.write_text("19")
    http, transport = map(int, sys.argv[1:3])
    threads = [Thread(target=_repeat, args=(attack, http, transport)) for attack in ATTACKS]
    for thread in threads:
        thread.start()
    print("attacking", flush=True)


if __name__ == "__main__":
    main()
