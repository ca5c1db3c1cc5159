"""The thread that watches the event loop, and runs the stand-in while the loop computes for too long.

A loop that uses no CPU time is blocked, for example by a disk: that is a hang, and gets no stand-in.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator

from actors.replica.state import LONE_TICK_S
from argosy.drivers.machine.turn_meter import TurnMeter
from metrics.sample import Sample
from transport.tcp import TcpNet

from .stand_in.stand_in import HUNG_S, TICK_S, StandIn

logger = logging.getLogger("argosy.loop")

#: Seconds without CPU time after which the loop counts as blocked; an idle one uses some at each tick.
BLOCKED_S = 0.25


class Watchdog:
    """The lock of the net guards the stand-in, which the loop also runs for the frames that it reads."""

    def __init__(self, stand_in: StandIn, net: TcpNet, meter: TurnMeter) -> None:
        self._stand_in = stand_in
        self._net = net
        self._meter = meter
        self._stopped = threading.Event()
        self._cpu_s = self._computed_at = self._active_s = 0.0
        self._was_hung = self._has_failed = False
        self._thread = threading.Thread(target=self._run, name="watchdog", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """End the thread, before the links are closed."""
        self._stopped.set()
        self._thread.join()
        self._net.tap = None
        self._meter.close()

    def _run(self) -> None:
        while not self._stopped.is_set():
            try:
                self._watch()
            except Exception:
                self._failed()
                self._stopped.wait(TICK_S)

    def _watch(self) -> None:
        """One tick."""
        began = time.monotonic()
        is_held = self._meter.look()
        is_active = False
        if (cpu_s := self._meter.cpu_s()) != self._cpu_s:
            self._cpu_s = cpu_s
            self._computed_at = began
        with self._net.lock:
            if began - self._computed_at < BLOCKED_S:
                is_active = self._stand_in.tick()
            self._net.tap = self._see if is_active else None
        may_rest = self._stand_in.is_alone and not is_active
        self._meter.set_resting(may_rest)
        if is_active and is_held:
            self._net.attend(TICK_S)
        else:
            self._stopped.wait(LONE_TICK_S if may_rest else TICK_S)
        if is_active:
            self._active_s += time.monotonic() - began
        if self._stand_in.is_hung and not self._was_hung:
            logger.error(
                "the host gives up its lease after %g s without progress: %s",
                HUNG_S,
                self._meter.calls or "an actor hangs",
            )
        self._was_hung = self._stand_in.is_hung

    def _see(self, sender: str, frame: bytes) -> None:
        try:
            self._stand_in.see(sender, frame)
        except Exception:
            self._failed()

    def _failed(self) -> None:
        """A defect here must not end the host, nor fill its log."""
        if not self._has_failed:
            self._has_failed = True
            logger.exception("the stand-in failed")

    def metrics(self) -> Iterator[Sample]:
        """The turns of the loop, and how long the stand-in was needed."""
        yield from self._meter.metrics()
        yield Sample("argosy_loop_stand_in_seconds", self._active_s)
