"""Decides when a container with ``HealthOnFailure=heal`` is replaced."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from argosy_core.rules import healing
from argosy_core.rules.unitfile.secrets import is_login
from kernel.actor import Timer
from kernel.defects import report_if_defect

from .context import UnitContext
from .hooks.secrets import READ_TIMEOUT_S
from .messages import ReadSecrets
from .workload import Link

#: The seconds between two checks whether a container that is due could be started again.
_AGAIN_S = 1.0
#: The same while a secret is missing, since each check then reads from the store.
_SECRETS_AGAIN_S = 10.0


class Healer:
    """Follows the engine's health checks of one unit, and calls ``on_due`` when its container is to be replaced."""

    def __init__(self, context: UnitContext, on_due: Callable[[], None]) -> None:
        self._context = context
        self._on_due = on_due
        self._timer: Timer | None = None
        self._secret_names: tuple[str, ...] = ()

    def on_check(self, status: str, secret_names: Iterable[str] = ()) -> None:
        """Take the result of a check. A container that has never passed one may be recovering, and is left alone.

        ``secret_names`` are the stored names of the secrets that its replacement would read.
        """
        self._secret_names = tuple(name for name in secret_names if not is_login(name))
        context = self._context
        notes = context.workload.notes
        if status == "healthy":
            self.cancel()
            context.workload.note(replace(notes, was_healthy=True))
        elif status == "unhealthy" and notes.was_healthy and self._timer is None:
            self._timer = context.turns.after(healing.delay(notes.runs, context.ports.clock.wall()), self._heal)

    def cancel(self) -> None:
        """Drop a replacement that is not due yet, because the container has recovered, ended or been paused."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _heal(self) -> None:
        """Check the secrets first.  Without its lease, a machine restarts a unit with those of the last run."""
        if self._secret_names and self._context.holds_lease():
            self._context.turns.start_task(self._replace_if_secrets_exist(self._timer))
        else:
            self._replace()

    async def _replace_if_secrets_exist(self, due: Timer | None) -> None:
        turns = self._context.turns
        names = self._secret_names
        try:
            values = await turns.ask(self._context.machine, ReadSecrets(names), READ_TIMEOUT_S)
        except Exception as error:  # The new container could not read them either.
            report_if_defect(error)
            values = {}
        if self._timer is not due:  # The replacement was canceled meanwhile.
            return
        if all(name in values for name in names):
            self._replace()
        else:
            self._timer = turns.after(_SECRETS_AGAIN_S, self._heal)

    def _replace(self) -> None:
        """Have the container replaced, but not while a missing lease or a full disk would prevent its start."""
        context = self._context
        may_start = context.holds_lease() or not context.workload.fenced
        if context.workload.link is Link.UP and may_start and not context.system.problems.cannot_write:
            self._timer = None
            self._on_due()
        else:
            self._timer = context.turns.after(_AGAIN_S, self._heal)
