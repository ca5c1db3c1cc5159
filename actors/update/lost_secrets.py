"""Keeps an automatic update from stopping a unit that could not start again, because its secret was deleted."""

from __future__ import annotations

from argosy_core.rules.unitfile import needed_secrets, secrets
from argosy_core.rules.unitfile.draft import MachineSpecifiers
from kernel.defects import report_if_defect
from kernel.system import System
from kernel.turns import Turns

from ..pace import Pace
from ..unit.hooks.secrets import READ_TIMEOUT_S
from ..unit.messages import ReadSecrets
from .mirror import UpdateMirror

#: The seconds between two checks while an update is blocked.
AGAIN_S = 10.0


class LostSecrets:
    """Reads secrets only just before a drain, and then for as long as one is missing."""

    def __init__(self, turns: Turns, system: System, stored: UpdateMirror, machine: MachineSpecifiers) -> None:
        self._turns = turns
        self._system = system
        self._stored = stored
        self._machine = machine
        #: Why this machine must not be drained, or empty.
        self.blocker = ""

    async def allow_drain(self) -> bool:
        """Return whether every running unit has its secrets.  If not, :attr:`blocker` says why until they have."""
        self.blocker = await self._find_blocker()
        if self.blocker:
            self._turns.start_task(self._await_repair())
        return not self.blocker

    async def _await_repair(self) -> None:
        while self.blocker:
            await self._turns.sleep(AGAIN_S)
            self.blocker = await self._find_blocker()

    async def _find_blocker(self) -> str:
        pace = Pace(self._turns)
        for unit, text in self._stored.running_files().items():
            names = tuple(needed_secrets.needed(unit, text, self._machine))
            await pace.spend(len(text))
            if not names:
                continue
            try:
                values = await self._turns.ask(self._system.find("machine"), ReadSecrets(names), READ_TIMEOUT_S)
            except Exception as error:
                report_if_defect(error)
                return f"the secrets of {unit} cannot be read: {error}"
            for name in names:
                if name not in values:
                    return f"{unit} could not start again, because its secret {secrets.secret_of(name)} was deleted"
        return ""
