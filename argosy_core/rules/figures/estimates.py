"""The memory use that machines have reported, as a voter keeps it for placement. Nothing of it is stored."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from itertools import islice
from typing import Protocol

import msgspec

from .memory import MemoryUse

#: Seconds for which the figure of a service outlasts its last report. It is needed most when its machine is lost.
KEPT_S = 24 * 3600.0
#: The most services that have a figure. Further ones are placed by their limits.
SERVICES_MAX = 200_000
#: The most bytes of one machine's encoded figures.
REPORT_BYTES_MAX = 256 * 1024
#: The number of changes that are remembered. A reader that has missed more compares everything.
_CHANGES_MAX = 20_000

_DECODER = msgspec.msgpack.Decoder(MemoryUse)


class Estimates:
    """The use on each machine, and the largest use of each service."""

    def __init__(self) -> None:
        self.machines: dict[str, MemoryUse] = {}
        self.services: dict[str, int] = {}
        #: The number of changes so far.
        self.version = 0
        self._changes: deque[str] = deque(maxlen=_CHANGES_MAX)  # Each is the id of a machine, or a service.
        self._encoded: dict[str, bytes] = {}
        self._sizes: dict[str, Counter[int]] = {}  # The number of machines that report each size, by service.
        self._unreported_since: dict[str, float] = {}

    def note(self, machine: str, encoded: bytes, now: float) -> None:
        """Take over a machine's encoded :class:`MemoryUse`. If that is empty or invalid, the machine is forgotten."""
        if encoded == self._encoded.get(machine, b""):
            return
        self._encoded.pop(machine, None)
        before = self.machines.pop(machine, MemoryUse())
        usage = _decode(encoded)
        if usage is not None:
            self._encoded[machine] = encoded
            self.machines[machine] = usage
        self._log(machine)
        old = before.services.items()
        new = (usage or MemoryUse()).services.items()
        for service, size in sorted(new - old):
            self._count(service, size, 1, now)
        for service, size in sorted(old - new):
            self._count(service, size, -1, now)

    def expire(self, now: float) -> None:
        """Forget the services that no machine has reported for a long time."""
        for service in [service for service, since in self._unreported_since.items() if now - since > KEPT_S]:
            del self._unreported_since[service]
            del self.services[service]
            self._log(service)

    def changed_since(self, version: int) -> list[str] | None:
        """Return the machines and services that have changed after a version, or None if that is too long ago."""
        missed = self.version - version
        return list(islice(reversed(self._changes), missed)) if missed <= len(self._changes) else None

    def _count(self, service: str, size: int, sign: int, now: float) -> None:
        if service not in self.services and (sign < 0 or len(self.services) >= SERVICES_MAX):
            return
        sizes = self._sizes.pop(service, Counter()) + Counter({size: sign})
        if not sizes:
            self._unreported_since[service] = now
            return
        self._sizes[service] = sizes
        self._unreported_since.pop(service, None)
        if max(sizes) != self.services.get(service):
            self.services[service] = max(sizes)
            self._log(service)

    def _log(self, name: str) -> None:
        self._changes.append(name)
        self.version += 1


def _decode(encoded: bytes) -> MemoryUse | None:
    try:
        return _DECODER.decode(encoded) if len(encoded) <= REPORT_BYTES_MAX else None
    except ValueError, msgspec.DecodeError, RecursionError:
        return None


class _Picture(Protocol):
    """The part of ``Placements`` that holds measurements."""

    usage: dict[str, MemoryUse]
    estimates: dict[str, int]

    def set_usage(self, machine: str, usage: MemoryUse | None) -> None: ...

    def set_estimate(self, service: str, size: int) -> None: ...


class Feed:
    """Keeps the measurements in one picture of the cluster up to date."""

    def __init__(self, state: _Picture) -> None:
        self._state = state
        self._source: Estimates | None = None
        self._version = 0
        self._due: set[str] = set()

    def steps(self, source: Estimates) -> Iterator[None]:
        """Copy what has changed, and yield after each machine and service. What is left over is copied next time."""
        state = self._state
        changed = source.changed_since(self._version) if source is self._source else None
        if changed is None:
            changed = [*state.usage, *state.estimates, *source.machines, *source.services]
        self._due.update(changed)
        self._source = source
        self._version = source.version
        while self._due:
            name = self._due.pop()
            if source.machines.get(name) is not state.usage.get(name):
                state.set_usage(name, source.machines.get(name))
            if source.services.get(name) != state.estimates.get(name):
                state.set_estimate(name, source.services.get(name, 0))
            yield
