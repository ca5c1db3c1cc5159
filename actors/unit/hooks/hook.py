"""The interface of a hook."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import ClassVar, Protocol, TypeVar

from fleet.causes import Cause
from fleet.container.arguments import ContainerRun
from fleet.recovery import Notes
from fleet.unitfile.spec import UnitSpec
from fleet.workloads import Process

from ..context import UnitContext
from ..drivers import Driver, driver_of

T = TypeVar("T")


class Waiter(Protocol):
    """Lets :meth:`Hook.prepare` wait without outliving the start that it prepares."""

    async def retry(self, attempt: Callable[[], Awaitable[T]], problem: str) -> T:
        """Repeat ``attempt`` until it raises no exception, and return its result.

        Meanwhile the unit's state shows ``problem`` and the last error.  If the start is stopped or times out, this
        does not return, and no further hook is prepared.
        """


class Hook:
    """One resource of a run, such as its ports or its secrets.  Every method does nothing unless it is overridden.

    The unit manager can be restarted between any two calls, and its hooks with it.  What a hook must remember
    therefore belongs in the run's :class:`~fleet.recovery.Notes`, which the shim keeps.
    """

    #: Limits the hook to the units that have this kind of driver; None for all units.
    driver: ClassVar[type[Driver] | None] = None
    #: Whether TimeoutStartSec= excludes the time for which the hook waits.
    is_patient: ClassVar[bool] = False
    #: The cause of a start's delay while the hook waits.
    waits_for: ClassVar[Cause] = Cause.APPLICATION

    def __init__(self, context: UnitContext) -> None:
        self.context = context

    def applies_to(self, spec: UnitSpec) -> bool:
        """Whether the hook takes part in the runs of this unit."""
        return self.driver is None or isinstance(driver_of(spec), self.driver)

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        """Add what the hook has chosen to the notes of a new run.  Automatic restarts keep these choices."""
        return notes

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        """Provide the resource before the first command of a run, also of an automatic restart.

        Raises ``OSError`` or ``ValueError`` with the reason why the unit cannot start.  Must wait only through
        ``waiter``, and must be idempotent: a restarted manager prepares again if the start has commands left.
        """

    def variables(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        """Environment variables for the unit's commands; the unit file can override them."""
        return {}

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        """Environment variables that take precedence over those of the unit file."""
        return {}

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        """Add what the hook has prepared to the request that creates a container; may raise as :meth:`prepare`."""
        return run

    def complete_process(self, process: Process) -> Process:
        """Add to a command that runs on the machine, also for a container's unit or an operator's session."""
        return process

    def adopt(self, notes: Notes) -> None:
        """Restore the hook's state from the notes that the shim or container has kept.

        Called on every connection, for every kind of unit, and even if the unit file is unknown or invalid.
        """

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        """Release the resource after a run; ``is_restarting``: an automatic restart follows.

        Must be idempotent and must not raise.  It is also called if this hook has prepared nothing.
        """
