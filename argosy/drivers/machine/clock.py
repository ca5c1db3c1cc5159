"""The clocks and the random numbers of this machine."""

from __future__ import annotations

import secrets
import time

from kernel.ports.protocols import Clock, Rng


class RealClock(Clock):
    """This host's clocks."""

    def monotonic(self) -> float:
        return time.monotonic()

    def wall(self) -> float:
        return time.time()


class RealRng(Rng):
    """The operating system's random source."""

    def below(self, n: int) -> int:
        return secrets.randbelow(n)

    def token(self) -> str:
        return secrets.token_hex(16)
