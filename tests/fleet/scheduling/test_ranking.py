"""A placement ranks few machines, and yet has the order that ranking all of them gives."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from fleet.scheduling import placement
from fleet.scheduling.load import Load
from fleet.scheduling.members import keep
from fleet.scheduling.placement import Candidate, Placements
from fleet.unitfile import parser

RULES = ["Spread=machine", "Spread=zone", "Memory=64M", "Spread=zone\nCpu=0.5", "Affinity=zone=a\nSpread=machine"]
#: The merge check runs these tests uncompiled.
counts_reads = pytest.mark.skipif(
    placement.__file__.endswith(".so"), reason="compiled code reads attributes directly, so no read can be counted"
)


def _spec(unit, rules):
    return parser.load_shared(unit, f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\n{rules}\n")


def _all_ranked(spec, state):
    together = Counter()
    for machine, candidate in state.machines.items() if spec.spread else ():
        together[candidate.facts.get(spec.spread, "")] += len(placement.siblings(spec, state, machine))
    return sorted(state.machines, key=placement._ranking(spec, state, together))


@pytest.mark.parametrize("seed", range(4))
def test_the_order_is_that_of_ranking_all_machines(seed):
    rng, state = random.Random(seed), Placements()
    for _ in range(600):
        machine, unit = f"m{rng.randrange(7)}", f"t{rng.randrange(3)}@{rng.randrange(12)}.service"
        action = rng.choice(["place"] * 5 + ["machine", "machine", "drop", "remove", "spec", "leave", "fail"])
        spec = _spec(unit, rng.choice(RULES))
        if action == "machine":
            zone = (("zone", rng.choice("abc")),)
            memory = 2 ** rng.randrange(30, 33)
            state.set_machine(Candidate(machine, machine, zone, cpus=8, memory=memory, flapping=rng.random() < 0.1))
        elif action == "drop":
            state.drop_machine(machine)
        elif action == "remove":
            state.remove(unit, min(state.where.get(unit, [machine])))
        elif action == "spec":
            state.set_spec(unit, rng.choice([spec, None]))
        elif action == "leave":
            keep(state.leaving, machine, min(state.leaving.get(machine, [unit])), machine not in state.leaving)
        elif action == "fail":
            state.failed_on = {unit: {machine}}
        elif unit not in state.where:
            state.set_spec(unit, spec)
            state.place(unit, machine)
        assert placement.ranked(spec, state) == _all_ranked(spec, state)


@counts_reads
@pytest.mark.parametrize("rules", RULES[:4])
def test_a_placement_does_not_rank_more_machines_in_a_larger_cluster(rules, monkeypatch):
    def ranked_among(machines):
        state, looks, getattr_of = Placements(), [], object.__getattribute__
        for number in range(machines):
            state.set_machine(Candidate(f"{number:04}", f"m{number}", (("zone", "abc"[number % 3]),), memory=2**36))
        with monkeypatch.context() as patch:
            for number in range(20):
                spec = _spec(f"web@{number}.service", rules)
                state.set_spec(spec.name.full, spec)
                state.place(spec.name.full, placement.choose(spec, state).machine)
                if not number:  # the first choice has built the indexes
                    for kind in (Load, Candidate):
                        patch.setattr(kind, "__getattribute__", lambda *args: looks.append(1) or getattr_of(*args))
        return len(looks)

    assert 0 < ranked_among(600) == ranked_among(30)


@counts_reads
def test_an_empty_machine_that_refuses_does_not_make_a_placement_rank_all_others(monkeypatch):
    state = Placements()
    for number in range(30):
        state.set_machine(Candidate(f"m{number}", f"m{number}", draining=not number))
    ranked = []
    facts = Candidate.facts
    for number in range(40):
        spec = _spec(f"web@{number}.service", "Spread=machine")
        state.set_spec(spec.name.full, spec)
        if number == 39:
            monkeypatch.setattr(Candidate, "facts", property(lambda one: ranked.append(one.id) or facts.__get__(one)))
        state.place(spec.name.full, placement.choose(spec, state).machine)
    assert len(set(ranked)) == 2
