"""Pauses in the simulator: nothing stops, but tests can see which units would, and for how long."""

from __future__ import annotations

from collections.abc import Sequence

from argosy_core.rules.volumes.pauses import Pauses
from kernel.ports.protocols import VolumeError
from kernel.sim import SimMachine


class SimPauses(Pauses):
    """``paused``, which all machines share, has the units and the end of each pause, by machine and id."""

    def __init__(self, machine: SimMachine, paused: dict[tuple[str, str], tuple[Sequence[str], float]]) -> None:
        self._machine = machine
        self._paused = paused

    def begin(self, pause: str, units: Sequence[str], seconds: float) -> None:
        self._paused[self._machine.name, pause] = units, self._machine.wall() + seconds

    def end(self, pause: str) -> None:
        if self._paused.pop((self._machine.name, pause), ((), 0.0))[1] <= self._machine.wall():
            raise VolumeError("the pause of its units ended too early")
