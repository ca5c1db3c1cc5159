"""Runs blocking code, such as the command line and the programs of backups, in the simulator's time."""

from __future__ import annotations

import importlib
import pkgutil
import time
import uuid
from collections.abc import Callable
from functools import cache
from types import ModuleType
from typing import Any

import pytest
from greenlet import GreenletExit, getcurrent, greenlet

from kernel.sim import World

#: The code that gets the simulator's clock and random numbers.
_PACKAGES = (
    "argosy.cli.apps",
    "argosy.cli.commands",
    "argosy.cli.doctor",
    "argosy.cli.images",
    "argosy.cli.output",
    "argosy.cli.rebuild",
    "argosy.cli.settings",
)
_MODULES = ("argosy.cli.following", "argosy.cli.session", "argosy.drivers.backup.upkeep")
#: The shortest sleep, in seconds. Faster polling would only cost CPU time.
SLEEP_S_MIN = 0.4


class Program(greenlet):
    """Blocking code that runs beside the command line. The simulator resumes it, so a seed still decides all."""

    def __init__(self, unit: str, work: Callable[[], None], has_power: Callable[[], bool]) -> None:
        super().__init__(work)
        self.unit = unit
        self._has_power = has_power
        self._is_killed = False

    def resume(self) -> None:
        """Run the program until it waits again."""
        if not self.dead:
            self.parent = getcurrent()
            self.switch()

    def kill(self) -> None:
        """End the program. Its ``finally`` clauses can no longer reach the cluster."""
        self._is_killed = True
        if self:
            self.resume()

    @property
    def is_killed(self) -> bool:
        return self._is_killed or not self._has_power()

    def exit_if_killed(self) -> None:
        if self.is_killed:
            raise GreenletExit


class Clock:
    """Takes the place of the module ``time``."""

    def __init__(self, world: World, patch: pytest.MonkeyPatch) -> None:
        self._world = world
        for module in _client_modules():
            if vars(module).get("time") is time:
                patch.setattr(module, "time", self)
            if "uuid4" in vars(module):
                patch.setattr(module, "uuid4", lambda: uuid.UUID(int=world.random.getrandbits(128)))

    def __getattr__(self, name: str) -> Any:
        return getattr(time, name)

    def monotonic(self) -> float:
        return self._world.now

    def time(self) -> float:
        return self._world.machines["m1"].wall()

    def sleep(self, seconds: float) -> None:
        self.wait(lambda wake: None, max(seconds, SLEEP_S_MIN))

    def wait(self, begin: Callable[[Callable[[], None]], None], seconds: float) -> None:
        """Call ``begin`` with a function that ends the wait, and block the caller for at most ``seconds``."""
        caller = getcurrent()
        is_over = False

        def wake() -> None:
            nonlocal is_over
            if not is_over and isinstance(caller, Program):
                self._world.call_later(0, caller.resume)
            is_over = True

        if isinstance(caller, Program):
            caller.exit_if_killed()
        timeout = self._world.call_later(seconds, wake)
        begin(wake)
        if isinstance(caller, Program):
            caller.parent.switch()
            caller.exit_if_killed()
        while not is_over:
            self._world.step()
        timeout.cancel()


@cache
def _client_modules() -> list[ModuleType]:
    names = list(_MODULES)
    for package in map(importlib.import_module, _PACKAGES):
        names += [found.name for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}.")]
    return [importlib.import_module(name) for name in names]
