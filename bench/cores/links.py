"""The links between simulated hosts. They lose no frames, and are open while both machines have power."""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial

from kernel.ports.protocols import Net
from transport.tcp import SILENT_S

from .charges import Charges
from .timeline import Loop


class Links(Net):
    """The net port of a host. Like the real one, it writes the frames of one iteration together."""

    def __init__(self, everyone: dict[str, Links], machine: str, sender: str, loop: Loop, charges: Charges) -> None:
        """``everyone`` has all hosts by id and by address. Other hosts see this one's frames as from ``sender``."""
        self.machine = machine
        self.received_bytes = 0
        #: Sees each frame when it arrives, even if the loop is busy.
        self.tap: Callable[[str, bytes], None] | None = None
        self.on_link: Callable[[str, bool], None] = lambda machine, is_up: None
        #: Each is called when this machine loses power.
        self._on_loss: list[Callable[[], None]] = []
        self._everyone = everyone
        self._sender = sender
        self._loop = loop
        self._timeline = loop.timeline
        self._charges = charges
        self._peers: dict[str, str] = {}
        self._on_frame: Callable[[str, bytes], None] = lambda sender, frame: None
        self._unwritten: dict[Links, list[bytes]] = {}
        self._wire_free_at = 0.0
        self._knocks: dict[str, bool] = {}
        self._lost_at: float | None = None
        self._is_closed = False  # The other hosts know that its links are gone.
        self._refuses_knocks = False

    def listen(self, on_frame: Callable[[str, bytes], None]) -> None:
        self._on_frame = on_frame

    def set_peers(self, addresses: dict[str, str]) -> None:
        self._peers = dict(addresses)

    def peer_addresses(self) -> list[str]:
        return sorted(address for machine, address in self._peers.items() if machine != self.machine)

    def round_trip_s(self, machine: str) -> float:
        return 2 * self._charges.wire.fixed_s

    def _linked(self, machine: str) -> Links | None:
        other = self._everyone.get(machine)
        if other is None or other._is_closed or not (machine in self._peers or self.machine in other._peers):
            return None
        return other

    def send(self, machine: str, lane: int, frame: bytes) -> bool:
        other = self._linked(machine)
        if other is None:
            return False
        if not self._unwritten:
            self._loop.flushes.append(self._flush)
        self._unwritten.setdefault(other, []).append(frame)
        return True

    def _flush(self) -> None:
        wire = self._charges.wire
        for other, frames in self._unwritten.items():
            size = sum(map(len, frames))
            self._loop.charge(self._charges.link.of(size))
            self._wire_free_at = max(self._wire_free_at, self._loop.clock()) + size * wire.byte_s
            self._timeline.at(self._wire_free_at + wire.fixed_s, partial(other._arrive, self._sender, frames, size))
        self._unwritten.clear()

    def send_now(self, machine: str, frame: bytes) -> None:
        """Send a frame of the stand-in, ahead of those of the current turn."""
        if (other := self._linked(machine)) is not None:
            arrives = self._timeline.now + self._charges.wire.of(len(frame))
            self._timeline.at(arrives, partial(other._arrive, self._sender, [frame], len(frame)))

    def _arrive(self, sender: str, frames: list[bytes], size: int) -> None:
        if self._lost_at is not None:
            return
        self.received_bytes += size
        if self.tap is not None:
            for frame in frames:
                self.tap(sender, frame)
        self._loop.wake(partial(self._read, sender, frames, size))

    def _read(self, sender: str, frames: list[bytes], size: int) -> None:
        self._loop.charge(self._charges.link.of(size))
        if self._lost_at is None:
            for frame in frames:
                self._on_frame(sender, frame)

    def silent_s(self, machine: str) -> float:
        other = self._linked(machine)
        if other is None:
            return math.inf
        return 0.0 if other._lost_at is None else self._loop.clock() - other._lost_at

    def when_silent(self, action: Callable[[], None]) -> bool:
        """Call for each peer that loses power. Return False instead if one has lost it already."""
        peers = [self._everyone[machine] for machine in self._peers]
        if any(peer._lost_at is not None for peer in peers):
            return False
        for peer in peers:
            peer._on_loss.append(action)
        return True

    def knock(self, address: str) -> None:
        self._loop.charge(self._charges.knock_s)
        other = self._everyone.get(address)
        if other is not None and (other._lost_at is None or other._refuses_knocks):
            self._knocks[address] = other._lost_at is None

    def knocks(self) -> dict[str, bool]:
        knocks = self._knocks
        self._knocks = {}
        return knocks

    def cut(self, is_silent: bool) -> None:
        """End all links. A silent machine's links time out; otherwise they are reset, and knocks are refused."""
        self._lost_at = self._timeline.now
        self._refuses_knocks = not is_silent
        for action in self._on_loss:
            action()
        self._timeline.at(self._lost_at + (SILENT_S if is_silent else 0.0), self._close)

    def _close(self) -> None:
        self._is_closed = True
        for name, other in self._everyone.items():
            if name == other.machine and other._lost_at is None and self._linked(name) is not None:
                other._loop.wake(partial(other.on_link, self.machine, False))
