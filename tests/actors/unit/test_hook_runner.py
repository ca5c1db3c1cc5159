"""The order of hooks, and what happens when one fails or waits."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

import pytest
from msgspec.structs import replace

from actors.unit.drivers import ContainerDriver, ProcessDriver
from actors.unit.hooks.hook import Hook, Waiter
from actors.unit.hooks.runner import HookRunner
from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.task import Resume, Task, Wait

PROCESS = parser.load_shared("u.service", "[Service]\nExecStart=/bin/true\n", parser.MachineSpecifiers())
CONTAINER = parser.load_shared("u.service", "[Container]\nImage=example.test/app\n", parser.MachineSpecifiers())


class Recording(Hook):
    """Records its calls.  It raises ``error`` once, and its first ``outages`` attempts fail."""

    def __init__(self, name: str, calls: list[str]) -> None:
        self.name, self.calls = name, calls
        self.error: Exception | None = None
        self.outages = 0

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        return replace(notes, ports={**notes.ports, self.name: len(notes.ports)})

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        await waiter.retry(self._attempt, f"{self.name} waits")
        error, self.error = self.error, None
        if error is not None:
            raise error
        self.calls.append(f"prepare {self.name}")

    async def _attempt(self) -> None:
        if self.outages:
            self.outages -= 1
            raise TimeoutError("no quorum")

    def adopt(self, notes: Notes) -> None:
        self.calls.append(f"adopt {self.name} {notes.invocation}")

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        self.calls.append(f"clean {self.name}" + " for a restart" * is_restarting)


class Rig:
    """A runner with the hooks a, b and c, whose sleeps end when the test says so."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.problems: list[str] = []
        self.results: list[bool] = []
        self.sleepers: list[Resume] = []
        self.a, self.b, self.c = (Recording(name, self.calls) for name in "abc")
        self.runner = HookRunner(cast(Any, self), [self.a, self.b, self.c], self.problems.append)

    def sleep(self, seconds: float) -> Wait[None]:
        return Wait(self.sleepers.append)

    def wake(self) -> None:
        self.sleepers.pop()(None, None)

    def prepare(self, invocation: str, spec: UnitSpec = PROCESS, is_current: Callable[[], bool] = lambda: True) -> None:
        async def run() -> None:
            self.results.append(await self.runner.prepare(spec, invocation, is_current))

        Task(run()).step()


def test_hooks_are_prepared_in_order_and_cleaned_up_in_reverse() -> None:
    rig = Rig()
    assert rig.runner.allocate(PROCESS, Notes()).ports == {"a": 0, "b": 1, "c": 2}
    rig.prepare("1")
    rig.runner.clean_up(PROCESS, is_restarting=False)
    assert rig.results == [True]
    assert rig.calls == ["prepare a", "prepare b", "prepare c", "clean c", "clean b", "clean a"]


def test_each_run_is_prepared_once() -> None:
    rig = Rig()
    for invocation in ("1", "1", "2"):
        rig.prepare(invocation)
    assert rig.calls.count("prepare a") == 2
    rig.runner.clean_up(PROCESS, is_restarting=True)
    rig.prepare("2")
    assert rig.calls[-4:] == ["clean a for a restart", "prepare a", "prepare b", "prepare c"]


def test_a_failure_skips_the_later_hooks_and_all_are_cleaned_up() -> None:
    rig = Rig()
    rig.b.error = OSError("disk full")
    with pytest.raises(OSError, match="disk full"):
        rig.prepare("1")
    rig.runner.clean_up(PROCESS, is_restarting=False)
    assert rig.calls == ["prepare a", "clean c", "clean b", "clean a"]


def test_the_next_command_of_a_run_resumes_at_the_hook_that_failed() -> None:
    """A start goes on after a failure of ``ExecStartPre=-...``."""
    rig = Rig()
    rig.b.error = ValueError("no such user")
    with pytest.raises(ValueError, match="no such user"):
        rig.prepare("1")
    rig.prepare("1")
    assert rig.calls == ["prepare a", "prepare b", "prepare c"]


def test_a_waiting_hook_holds_up_the_later_ones_and_shows_why() -> None:
    rig = Rig()
    rig.b.outages = 2
    rig.prepare("1")
    rig.wake()
    assert (rig.calls, rig.runner.is_blocked, rig.problems[-1]) == (["prepare a"], True, "b waits: no quorum")
    rig.wake()
    assert (rig.results, rig.runner.is_blocked, rig.problems[-1]) == ([True], False, "")
    assert rig.calls == ["prepare a", "prepare b", "prepare c"]


@pytest.mark.parametrize("outages", [1, 5], ids=["last attempt succeeds", "last attempt fails"])
def test_nothing_is_prepared_once_the_start_has_ended(outages: int) -> None:
    rig = Rig()
    rig.b.outages = outages
    is_current = True
    rig.prepare("1", is_current=lambda: is_current)
    is_current = False
    rig.wake()
    assert (rig.results, rig.calls, rig.sleepers, rig.runner.is_blocked) == ([False], ["prepare a"], [], False)


def test_a_new_runner_adopts_a_run_and_cleans_it_up_without_having_prepared_it() -> None:
    rig = Rig()
    rig.runner.adopt(Notes(invocation="1"))
    rig.runner.clean_up(PROCESS, is_restarting=False)
    assert rig.calls == ["adopt a 1", "adopt b 1", "adopt c 1", "clean c", "clean b", "clean a"]


@pytest.mark.parametrize(("spec", "name"), [(PROCESS, "a"), (CONTAINER, "b")])
def test_a_hook_can_be_limited_to_one_driver(spec: UnitSpec, name: str) -> None:
    rig = Rig()
    rig.a.driver, rig.b.driver = ProcessDriver, ContainerDriver  # type: ignore[misc]
    assert list(rig.runner.allocate(spec, Notes()).ports) == [name, "c"]
    rig.prepare("1", spec)
    rig.runner.clean_up(spec, is_restarting=False)
    assert rig.calls == [f"prepare {name}", "prepare c", "clean c", f"clean {name}"]
