"""A placement ranks few machines, and yet has the order that ranking all of them gives."""

from __future__ import annotations

import random
from dataclasses import fields, replace

import pytest

from argosy_core.rules.figures.memory import MemoryUse
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.criteria import Occasion, Outage
from argosy_core.rules.scheduling.image_facts import ImageFacts
from argosy_core.rules.scheduling.load import Load
from argosy_core.rules.scheduling.members import keep
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.scheduling.ranking import Ranking
from argosy_core.rules.unitfile import parser

from ....compiled import needs_interpreter

RULES = ["Spread=machine", "Spread=zone", "Memory=64M", "Spread=zone\nCpu=0.5", "Affinity=zone=a\nSpread=machine"]


def _spec(unit, rules):
    return parser.load_shared(unit, f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\n{rules}\n")


class _Images(ImageFacts):
    def __init__(self, holders=(), failed=()):
        self._holders = set(holders)
        self._failed = set(failed)

    def holders(self, spec):
        return self._holders

    def failed_pulls(self, spec):
        return self._failed


def _container(unit, rules="", limit="0"):
    return parser.load_shared(unit, f"[Container]\nImage=web\nMemory={limit}\n[X-Argosy]\n{rules}\n")


def _all_ranked(spec, state, occasion):
    """Rank every machine in a copy of the state that has no indexes yet."""
    public = {field.name: getattr(state, field.name) for field in fields(state) if not field.name.startswith("_")}
    return sorted(state.machines, key=Ranking(spec, Placements(**public), occasion).rank)


@pytest.mark.parametrize("seed", range(4))
def test_the_order_is_that_of_ranking_all_machines(seed):
    rng, state = random.Random(seed), Placements()
    for _ in range(600):
        machine, unit = f"m{rng.randrange(7)}", f"t{rng.randrange(3)}@{rng.randrange(12)}.service"
        action = rng.choice(["place"] * 5 + ["machine", "machine", "drop", "remove", "spec", "leave", "fail", "use"])
        rules = rng.choice([*RULES, "", ""])
        spec = rng.choice([_spec(unit, rules), _container(unit, rules, rng.choice(["0", "1g", "8g"]))])
        if action == "machine":
            zone = (("zone", rng.choice("abc")),)
            memory = 2 ** rng.randrange(30, 33)
            state.set_machine(Candidate(machine, machine, zone, cpus=8, memory=memory, flapping=rng.random() < 0.1))
            state.set_machine(replace(state.machines[machine], updates=(rng.choice(["round 1", "round 2"]),)))
            state.set_update(rng.choice(["round 1", "round 1", "round 2"]))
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
            state.images = _Images({f"m{rng.randrange(7)}" for _ in range(3)}, {f"m{rng.randrange(20)}"})
        elif action == "use":
            state.set_usage(machine, MemoryUse({spec.name.template: 2 ** rng.randrange(24, 31)}, system=2**28))
            state.set_estimate(spec.name.template, rng.choice([0, 2**24, 2**29, 2**31]))
        elif unit not in state.where:
            state.set_spec(unit, spec)
            state.place(unit, machine)
        state.evacuees = rng.choice([set(), {unit}])
        occasion = Occasion(rng.choice(list(Outage)))
        assert placement.ranked(spec, state, occasion) == _all_ranked(spec, state, occasion)


@needs_interpreter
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


@needs_interpreter
def test_an_empty_machine_that_refuses_does_not_make_a_placement_rank_all_others(monkeypatch):
    state = Placements()
    for number in range(30):
        state.set_machine(Candidate(f"m{number}", f"m{number}", draining=not number))
    ranked = []
    rank = Ranking.rank
    for number in range(40):
        spec = _spec(f"web@{number}.service", "Spread=machine")
        state.set_spec(spec.name.full, spec)
        if number == 39:
            monkeypatch.setattr(Ranking, "rank", lambda self, machine: ranked.append(machine) or rank(self, machine))
        state.place(spec.name.full, placement.choose(spec, state).machine)
    assert len(set(ranked)) == 2


@needs_interpreter
@pytest.mark.parametrize("name", ["web{}.service", "web@{}.service"])
def test_a_large_unit_does_not_rank_all_small_machines(name, monkeypatch):
    state = Placements()
    for number in range(150):
        state.set_machine(Candidate(f"{number:03}", f"m{number}", memory=[2, 8, 64][number % 3] << 30))
    ranked = []
    rank = Ranking.rank
    monkeypatch.setattr(Ranking, "rank", lambda self, machine: ranked.append(machine) or rank(self, machine))
    for number in range(150):
        spec = _container(name.format(number), limit="12g")
        state.set_spec(spec.name.full, spec)
        state.place(spec.name.full, placement.choose(spec, state).machine)
    assert len(ranked) < 6 * 150
