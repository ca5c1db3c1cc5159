"""The reports of the container guard in the simulator."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from argosy.drivers.guard_reports import Findings
from kernel.sim import SimMachine

#: Virtual seconds between two steps.
_STEP_S = 0.25


class SimGuard:
    """Like the real one, it outlives the host process, and its reports pass a network that drops large packets."""

    def __init__(
        self, machine: SimMachine, refused: Callable[[], Mapping[str, bool]], has_lease: Callable[[], bool]
    ) -> None:
        #: whether its process does not run, as when the machine is out of memory
        self.is_stuck = False
        self._machine = machine
        self._refused = refused
        self._has_lease = has_lease
        self._contacts: tuple[str, Sequence[str]] = ("", ())
        self._findings: Findings | None = None  # None while it does not run

    def report_to(self, token_hash: str, voters: Sequence[str]) -> None:
        """Take the host's directions."""
        if (token_hash, voters) != self._contacts:
            self._contacts = token_hash, voters
            if self._findings is not None:
                self._findings.report_again()

    def start(self) -> None:
        """Begin to report, unless it does."""
        if self._findings is None:
            self._findings = Findings()
            self._step(self._findings)

    def power_off(self) -> None:
        """The machine has lost power."""
        self._findings = None
        self.is_stuck = False

    def _step(self, findings: Findings) -> None:
        if findings is not self._findings:
            return
        world = self._machine.world
        if not self.is_stuck and findings.is_due(world.now, self._refused(), self._has_lease()):
            token_hash, voters = self._contacts
            for name in voters:
                voter = world.round_trip(self._machine.name, name)
                if voter is not None and voter.alive and not voter.paused and voter.net is not None:
                    voter.net.guard_reports[token_hash] = findings.finding, world.now
        world.call_later(_STEP_S, lambda: self._step(findings))
