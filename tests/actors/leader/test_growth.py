"""Ten times the units cost the scheduler and commands about ten times the work."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from functools import lru_cache

import pytest
from msgspec.structs import replace

from actors.leader.scheduling.decisions import Pass
from actors.leader.scheduling.leaving import drain
from actors.leader.scheduling.losses import Losses
from actors.leader.scheduling.placing import place_missing
from actors.leader.scheduling.view import View
from actors.stored_units import new_record
from argosy_core.rules.records import ALIVE, MACHINES, UNITS, Desired, key_of
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.unitfile import parser

from ...work import TOLERANCE, growth
from .test_decisions import Stored, draining

#: Lines of the instances of a template; ``{}`` is the instance before.
RULES = [
    "[Unit]\nRequires=u@{0}.service\nAfter=u@{0}.service",
    "[Unit]\nConflicts=other@{}.service",
    "[X-Fleet]\nMachineOf=u@{}.service",
    "[X-Argosy]\nCpu=1m\nMemory=1M",
    "[X-Argosy]\nSpread=machine\nMaxPerMachine=1000",
]


@pytest.mark.parametrize("rule", RULES)
def test_units_are_taken_in_placed_and_stopped_at_linear_cost(rule: str) -> None:
    def prepare(count: int) -> Callable[[], None]:
        stored, specs = Stored(), {}
        for number in range(count):
            unit, text = f"u@{number:03}.service", f"[Service]\nExecStart=/bin/a\n{rule.format(f'{number - 1:03}')}"
            stored.put(key_of(UNITS, unit), replace(new_record(text), desired=Desired.LAUNCHED))
            specs[unit] = parser.load(unit, text)[0]
        mirrors = defaultdict(dict, {prefix: dict(stored.below(prefix)) for prefix in (MACHINES, ALIVE)})
        arriving, units = stored.below(UNITS), list(specs)

        def run() -> None:
            view = View(mirrors.__getitem__, lambda unit, _: specs[unit], 1000.0)
            for key, item in arriving.items():
                mirrors[UNITS][key] = item
                view.update(key)
            place_missing(Pass(view, units, Losses()))
            dependencies.plan("start", units, specs, specs.get)
            dependencies.plan("stop", units[:1], specs, specs.get)

        return run

    assert growth(prepare, 6) < TOLERANCE


def test_a_drain_has_linear_cost() -> None:
    def prepare(count: int) -> Callable[[], None]:
        stored = draining(count, 1)
        stored.below = lru_cache(stored.below)  # type: ignore[method-assign]
        return lambda: drain(stored.begin())

    assert growth(prepare, 10) < TOLERANCE
