"""A unit that is said to have ample room finds a machine when the loss of its own is played through."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.scheduling.reserve import Evacuation, has_ample_room, stranded
from argosy_core.rules.unitfile import parser

RULES = [
    "Cpu=1",
    "Cpu=2",
    "Memory=1G",
    "Memory=2G\nCpu=1",
    "Cpu=1\nMaxPerMachine=1",
    "Cpu=1\n[X-Fleet]\nConflicts=t0@*",
]


def _cluster(rng):
    state = Placements()
    machines = rng.randrange(2, 14)
    for number in range(machines):
        state.set_machine(
            Candidate(f"m{number}", f"m{number}", cpus=rng.choice([4, 8]), memory=rng.choice([4, 8]) << 30)
        )
    rules = rng.choices(RULES, k=4)
    for number in range(rng.randrange(1, 6 * machines)):
        template = rng.randrange(len(rules))
        unit = f"t{template}@{number}.service"
        spec = parser.load_shared(unit, f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\n{rules[template]}\n")
        if machine := placement.choose(spec, state).machine:
            state.set_spec(unit, spec)
            state.place(unit, machine)
    return state


@pytest.mark.slow("It takes too long for `make test`.")
def test_a_unit_with_ample_room_is_never_stranded():
    outcomes = Counter()
    for seed in range(150):
        rng = random.Random(seed)
        state = _cluster(rng)
        unit = rng.choice(sorted(state.where))
        [machine] = state.where[unit]
        is_ample = has_ample_room(state.units[unit], Evacuation.of([machine], state), state)
        outcomes[is_ample, bool(stranded(machine, [unit], state))] += 1
    assert not outcomes[True, True]
    assert outcomes[True, False] > 10
    assert outcomes[False, True] > 10
