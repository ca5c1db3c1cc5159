"""The real :class:`argosy_core.rules.volumes.pauses.Pauses`, with the means by which backups pause units."""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from argosy_core.rules.backups.jobs import NotCaptured
from argosy_core.rules.volumes.pauses import Pauses
from kernel.ports.protocols import VolumeError

from . import processes
from .pause import Pause, only_pause, paused


class UnitPauses(Pauses):
    """``base``: the host's directory."""

    def __init__(self, base: Path) -> None:
        self._base = base.absolute()
        self._running: dict[str, tuple[Pause, ExitStack]] = {}

    def begin(self, pause: str, units: Sequence[str], seconds: float) -> None:
        deadline = time.monotonic() + seconds
        with ExitStack() as stack:
            stack.enter_context(only_pause(self._base))
            if (left := deadline - time.monotonic()) <= 0:
                raise VolumeError("a backup is pausing units")
            try:
                running = stack.enter_context(paused(self._base, left))
                running.include(lambda: processes.of_units(self._base, units))
            except (NotCaptured, OSError) as error:
                raise VolumeError(f"its units could not be paused: {error}") from None
            timer = threading.Timer(left, self._expire, (pause,))
            timer.daemon = True
            stack.callback(timer.cancel)
            self._running[pause] = running, stack.pop_all()
            timer.start()

    def end(self, pause: str) -> None:
        if (found := self._running.pop(pause, None)) is not None:
            with found[1], suppress(NotCaptured):
                found[0].confirm()
                return
        raise VolumeError("the pause of its units ended too early")

    def _expire(self, pause: str) -> None:
        with suppress(VolumeError):
            self.end(pause)
