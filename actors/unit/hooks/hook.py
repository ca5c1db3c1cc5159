"""The base class of hooks, each of which provides one resource for the runs of a unit and releases it afterwards."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import ClassVar, Protocol

from argosy_core.rules.causes import Cause
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import Process

from ..context import UnitContext
from ..drivers import Driver, driver_of


class Waiter(Protocol):
    """Lets :meth:`Hook.prepare` wait for a resource, and ends the wait when the unit's start is over."""

    async def retry[T](self, attempt: Callable[[], Awaitable[T]], problem: str) -> T:
        """Call ``attempt`` repeatedly until it raises no exception, and return its result.

        In the meantime, the unit's status shows ``problem`` and the last error. If the start is stopped or times out,
        this method does not return, and no further hook is prepared.
        """


class Hook:
    """Provides one resource for a run, such as its ports or its secrets. Each method does nothing unless overridden.

    The unit manager can be restarted between any two calls, and its hooks with it. Whatever a hook must remember
    therefore belongs in the run's :class:`~argosy_core.rules.recovery.Notes`, which the shim keeps.
    """

    #: Limits the hook to the units that have this kind of driver. None means that it applies to all units.
    driver: ClassVar[type[Driver] | None] = None
    #: Whether the time that the hook waits is excluded from ``TimeoutStartSec=``.
    is_patient: ClassVar[bool] = False
    #: The cause that is reported for the delay of a start while the hook waits.
    waits_for: ClassVar[Cause] = Cause.APPLICATION

    def __init__(self, context: UnitContext) -> None:
        self.context = context

    def applies_to(self, spec: UnitSpec) -> bool:
        """Return whether the hook takes part in the runs of this unit."""
        return self.driver is None or isinstance(driver_of(spec), self.driver)

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        """Return the notes of a new run with the hook's choices added, such as free ports.

        Automatic restarts keep them.
        """
        return notes

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        """Provide the resource before the first command of a run, including a run that is an automatic restart.

        Raise ``OSError`` or ``ValueError`` with the reason if the unit cannot start. An implementation must wait only
        through ``waiter``. It must also be idempotent, because a restarted manager prepares again if the start has
        commands left.
        """

    def variables(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        """Return default environment variables for the unit's commands, which the unit file can override."""
        return {}

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        """Return environment variables that take precedence over those of the unit file."""
        return {}

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        """Return the request that creates a container with the resource added. It may raise like :meth:`prepare`."""
        return run

    def complete_process(self, process: Process) -> Process:
        """Return a command that runs on the machine with the resource added.

        This is also called for such commands of a container's unit, and for an operator's exec session.
        """
        return process

    def adopt(self, notes: Notes) -> None:
        """Restore the hook's state from the notes that the shim or container has kept.

        This is called on every connection to the workload, for every kind of unit, and even if the unit file is unknown
        or invalid.
        """

    def resume(self, spec: UnitSpec) -> None:
        """Get ready for an automatic restart of a run that an earlier incarnation of the manager may have prepared."""

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        """Release the resource after a run. ``is_restarting`` says that an automatic restart follows.

        An implementation must be idempotent and must not raise. It is called even if the hook has prepared nothing.
        """
