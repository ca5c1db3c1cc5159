"""Calls the hooks of a unit: in order before a run, and in reverse order after it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from argosy_core.rules.causes import Cause
from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.defects import report_if_defect
from kernel.errors import ExpectedError
from kernel.turns import Turns

from .hook import Hook

#: The seconds between two attempts of a hook that is waiting for its resource.
RETRY_S = 0.5


class _StartEndedError(ExpectedError):
    """Raised to abandon a waiting hook, because the start that it was preparing was stopped or has timed out."""


class HookRunner:
    """Calls the hooks of one unit. See :class:`~actors.unit.hooks.hook.Hook` for the meaning of each phase."""

    def __init__(self, turns: Turns, hooks: Sequence[Hook], on_problem: Callable[[str], None]) -> None:
        """``on_problem`` is called with the reason after each failed attempt, and with an empty string on success."""
        self.hooks = hooks
        #: Whether a start is being held up by a hook whose last attempt has failed.
        self.is_blocked = False
        self._turns = turns
        self._on_problem = on_problem
        #: The cause to report for a problem of the hook that is being prepared.
        self.waits_for = Cause.APPLICATION
        # The id of the invocation, or run, that each hook has last prepared.
        self._prepared: dict[Hook, str] = {}
        # The invocation that is waiting for a patient hook, if any.
        self._patient_for: str | None = None

    def _hooks_of(self, spec: UnitSpec) -> list[Hook]:
        return [hook for hook in self.hooks if hook.applies_to(spec)]

    def waits_patiently(self, invocation: str) -> bool:
        """Return whether this run is waiting for a hook whose time is excluded from ``TimeoutStartSec=``."""
        return self._patient_for == invocation

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        """Return the notes of a new run, completed by the hooks."""
        for hook in self._hooks_of(spec):
            notes = hook.allocate(spec, notes)
        return notes

    async def prepare(self, spec: UnitSpec, invocation: str, is_current: Callable[[], bool]) -> bool:
        """Prepare, in order, the hooks that have not yet prepared this run. The first error is raised.

        Return False if the start has ended while a hook was waiting, which is what ``is_current`` checks.
        """
        waiter = _Waiter(self._turns, lambda problem: self._end_attempt(is_current(), problem))
        for hook in self._hooks_of(spec):
            if self._prepared.get(hook) != invocation:
                self._patient_for = invocation if hook.is_patient else None
                self.waits_for = hook.waits_for
                try:
                    await hook.prepare(spec, waiter)
                except _StartEndedError:
                    return False
                finally:
                    if self._patient_for == invocation:
                        self._patient_for = None
                self._prepared[hook] = invocation
        return True

    def _end_attempt(self, is_current: bool, problem: str) -> None:
        """Publish the result of a hook's attempt, or raise :class:`_StartEndedError` if the start is over."""
        self.is_blocked = is_current and bool(problem)
        if not is_current:
            raise _StartEndedError
        self._on_problem(problem)

    def adopt(self, notes: Notes) -> None:
        """Let every hook restore its state from the notes that were found in the shim or container."""
        for hook in self.hooks:
            hook.adopt(notes)

    def resume(self, spec: UnitSpec) -> None:
        """Tell the unit's hooks that a run was adopted, and goes on."""
        for hook in self._hooks_of(spec):
            hook.resume(spec)

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        """Clean up every hook, even an unprepared one, since an earlier incarnation of the manager may have prepared
        it.
        """
        self._prepared.clear()
        for hook in reversed(self._hooks_of(spec)):
            hook.clean_up(spec, is_restarting)


@dataclass(frozen=True, slots=True)
class _Waiter:
    """The :class:`~actors.unit.hooks.hook.Waiter` of one start."""

    turns: Turns
    #: Called after each attempt with its problem, or with an empty string. It raises if the start is over.
    end_attempt: Callable[[str], None]

    async def retry[T](self, attempt: Callable[[], Awaitable[T]], problem: str) -> T:
        while True:
            try:
                result = await attempt()
            except Exception as error:  # For example, the cluster has no quorum.
                report_if_defect(error)
                self.end_attempt(f"{problem}: {error}")
            else:
                self.end_attempt("")
                return result
            await self.turns.sleep(RETRY_S)
