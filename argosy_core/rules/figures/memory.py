"""The memory that a machine and its services use, in the coarse steps that placement works with."""

from __future__ import annotations

from collections import deque

from msgspec import Struct

from ..unitfile import names
from .port import Measurement
from .values import SAMPLE_S, Bytes

_STEP_BYTES_MIN = 4 * 1024**2
#: A figure falls once the use has stayed below this share of it for five minutes.
_LOW_SHARE = 0.8
_FALL_SAMPLES = round(300 / SAMPLE_S)
#: The system's use is the lowest of the last minute.
_SYSTEM_SAMPLES = round(60 / SAMPLE_S)


class MemoryUse(Struct, frozen=True):
    """The memory in use on one machine, without the cache that the kernel can reclaim."""

    #: The use of each unit. For the instances of a template, it has their average under the template's name.
    services: dict[str, Bytes] = {}
    #: The use of everything else, such as the operating system, the container engine and Argosy.
    system: Bytes = 0


def rounded_up(size: int) -> int:
    """Round a size up to the next step. There are 16 steps between two powers of two."""
    step = max(_STEP_BYTES_MIN, (1 << size.bit_length()) // 32)
    return max(1, -(-size // step)) * step


class _Level:
    """Follows a size upwards at once, and downwards only after it has stayed much lower for a while."""

    def __init__(self) -> None:
        self._level = 0
        self._low_samples = 0
        self._highest_low = 0

    def follow(self, size: int) -> int:
        if size < _LOW_SHARE * self._level:
            self._low_samples += 1
            self._highest_low = max(self._highest_low, size)
            if self._low_samples < _FALL_SAMPLES:
                return self._level
            self._level = rounded_up(self._highest_low)
        self._level = max(self._level, rounded_up(size))
        self._low_samples = 0
        self._highest_low = 0
        return self._level


class MemoryGauge:
    """Turns the samples of a machine into figures that rarely change. All voters therefore get the same ones."""

    def __init__(self) -> None:
        self._services: dict[str, _Level] = {}
        self._system = _Level()
        self._remainders: deque[int] = deque(maxlen=_SYSTEM_SAMPLES)

    def read(self, sample: Measurement) -> MemoryUse:
        """Take the next sample into account, and return the current figures."""
        sizes: dict[str, list[int]] = {}
        for unit, figures in sample.units.items():
            if figures.memory_bytes is not None:
                size = max(0, figures.memory_bytes - sample.caches.get(unit, 0))
                sizes.setdefault(names.parse(unit).template or unit, []).append(size)
        self._services = {service: self._services.get(service) or _Level() for service in sorted(sizes)}
        services = {
            service: level.follow(sum(sizes[service]) // len(sizes[service]))
            for service, level in self._services.items()
        }
        # A unit that is starting or stopping may not be measured, and must not be taken for a part of the system.
        self._remainders.append(max(0, (sample.machine.memory_bytes or 0) - sum(map(sum, sizes.values()))))
        return MemoryUse(services, self._system.follow(min(self._remainders)))
