"""Watches the machine's container engine, and tells a slow one from one that is down or not installed."""

from __future__ import annotations

import logging
from collections.abc import Callable

from argosy_core.rules.records.machines import Devices
from argosy_core.rules.workloads import Containers
from kernel.turns import Turns

logger = logging.getLogger("argosy.machine")

#: Seconds without an answer after which an engine counts as slow, and other machines are preferred.
SLOW_S = 2.0


class EngineWatch:
    """What is known about the container engine. ``on_change`` is called when the machine's record must be updated."""

    def __init__(self, turns: Turns, on_change: Callable[[], None]) -> None:
        #: The engine's version. It is empty while no engine answers.
        self.version = ""
        #: Whether an engine has answered this host process, and so is installed.
        self.has_answered = False
        #: Whether its last answer was late, or its next one is.
        self.is_slow = False
        #: For an engine that is down: the seconds for which it counted as slow before that was decided.
        self.waited_s = 0.0
        self.devices: Devices | None = None
        #: Its settings that Argosy does not honour.
        self.settings: tuple[str, ...] = ()
        self._turns = turns
        self._on_change = on_change
        self._is_finding_devices = False

    async def check(self, containers: Containers) -> None:
        """Ask the engine for its version, and wait until it has answered, has refused, or is found to hang."""
        turns = self._turns
        slow_at = turns.now() + SLOW_S
        timer = turns.after(SLOW_S, lambda: self._set_slow(True))
        version: str = await turns.outcome(lambda done: containers.find_version(lambda found: done(found, None)))
        timer.cancel()
        late_s = max(0.0, turns.now() - slow_at)
        if version != self.version:
            logger.info("the container engine %s", f"has version {version}" if version else "does not answer")
            self.version = version
            self.has_answered = True
            self.waited_s = 0.0 if version else round(late_s, 1)
            self._on_change()
        self._set_slow(late_s > 0)
        if version and not self._is_finding_devices:
            turns.start_task(self._find_devices(containers))  # If the engine hangs now, the next check must not wait.

    def _set_slow(self, is_slow: bool) -> None:
        if is_slow != self.is_slow:
            self.is_slow = is_slow
            self._on_change()

    async def _find_devices(self, containers: Containers) -> None:
        """Look up the devices that containers can use here, and the engine's settings."""
        self._is_finding_devices = True
        devices = await self._turns.outcome(lambda done: containers.find_devices(lambda found: done(found, None)))
        settings = await self._turns.outcome(lambda done: containers.find_settings(lambda found: done(found, None)))
        self._is_finding_devices = False
        if settings is not None and settings != self.settings:
            self.settings = settings
            self._on_change()
        if devices is not None and devices != self.devices:
            self.devices = devices
            self._on_change()
