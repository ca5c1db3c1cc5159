"""How sites count in the ranking, and how round trips become distances."""

from __future__ import annotations

import random
from itertools import combinations

import pytest

from argosy_core.rules.cluster.geography import SITES_MAX, Distance, Geography
from argosy_core.rules.cluster.survey import PROOF_S, Survey
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.criteria import FIRST_START
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.scheduling.ranking import Ranking
from argosy_core.rules.unitfile import parser

from ....compiled import needs_interpreter
from .test_ranking import _all_ranked

DATA = "[Container]\nVolume=rows:/rows"


def cluster(layout, distant=("ab", "ac", "bc")) -> Placements:
    state = Placements()
    state.geography.distances = {tuple(pair): Distance(tuple(pair), 0.01, 0) for pair in distant}
    for number, site in enumerate(layout):
        state.set_machine(Candidate(f"{site}{number}", f"{site}{number}", (("site", site),), memory=2**36))
    return state


def submit(state, name, rules=""):
    spec = parser.load_shared(f"shop-{name}.service", f"[Container]\nImage=x\n[X-Argosy]\nApplication=shop\n{rules}\n")
    state.set_spec(spec.name.full, spec)
    return spec


def place(state, name, rules="", machine="") -> str:
    spec = submit(state, name, rules)
    machine = machine or placement.choose(spec, state).machine
    state.place(spec.name.full, machine)
    return machine


def sites_of_replicas(state, count, rules="") -> str:
    return "".join(sorted(place(state, f"web@{number}", rules)[0] for number in range(count)))


@pytest.mark.parametrize(
    ("distant", "rules", "sites"),
    [
        (["ab", "ac", "bc"], "", "bbb"),
        (["ac", "bc"], "", "aab"),
        ([], "", "abc"),
        (["ab", "ac", "bc"], "Spread=site", "abc"),
        (["ab", "ac", "bc"], "Affinity=site=c", "ccc"),
        (["ab", "ac", "bc"], "[Container]\nVolume=own-%i:/own", "abc"),
    ],
)
def test_replicas_spread_over_the_sites_near_their_data_unless_their_file_says_otherwise(distant, rules, sites):
    state = cluster("aaabc", distant)
    place(state, "db", DATA, "b3")
    assert sites_of_replicas(state, 3, rules) == sites


def test_replicas_without_data_spread_over_distant_sites():
    assert sites_of_replicas(cluster("aaabc"), 3) == "abc"


def test_data_joins_the_clients_that_were_placed_before_it():
    state = cluster("abc")
    submit(state, "db", DATA)
    assert sites_of_replicas(state, 3) == "aaa"
    assert place(state, "db", DATA) == "a0"


def test_a_dependency_decides_between_two_distant_keepers():
    state = cluster("abc")
    place(state, "files", "[Container]\nVolume=files:/files", "a0")
    place(state, "db", DATA, "c2")
    assert sites_of_replicas(state, 2, "StartAfter=shop-db.service") == "cc"


def test_a_full_site_overflows():
    state = cluster("ab")
    place(state, "db", DATA, "b1")
    assert sites_of_replicas(state, 3, "Memory=30G") == "abb"


def test_the_order_is_that_of_ranking_all_machines():
    draw = random.Random(1)
    state = cluster("aabbccd", draw.sample(list(combinations("abcd", 2)), 4))
    for number in range(150):
        machine = draw.choice(sorted(state.machines))
        labels = (("rack", draw.choice("xy")), ("site", draw.choice("abcd")))
        state.set_machine(Candidate(machine, machine, labels, memory=2 ** draw.randrange(30, 33)))
        name, rules = draw.choice([(f"db{number}", DATA), (f"web@{number}", ""), (f"api@{number}", "Spread=rack")])
        spec = submit(state, name, rules)
        assert list(Ranking(spec, state).best_first()) == _all_ranked(spec, state, FIRST_START)
        state.place(spec.name.full, machine)


@needs_interpreter
@pytest.mark.parametrize(
    "layout", ["ab" * 300 + "c" * 30, [f"s{number}-" for number in range(10 * SITES_MAX)]], ids=len
)
def test_a_placement_ranks_few_machines(layout, monkeypatch):
    state = cluster(layout)
    place(state, "db", DATA, max(state.machines))
    ranked = []
    rank = Ranking.rank
    monkeypatch.setattr(Ranking, "rank", lambda self, machine: ranked.append(machine) or rank(self, machine))
    sites_of_replicas(state, 20)
    assert len(ranked) <= 20 * 4


@pytest.mark.parametrize(
    ("milliseconds", "pause_s", "verdicts"),
    [
        ([9, 8, 30, 7, 90], 1, "nnddd"),
        ([50, 50, 1, 50, 50, 50, 50], 60, "nnnnnnn"),
        ([1, 9, 9, 9, 1], PROOF_S, "nnndn"),
        ([3, 3, 3, 2.1, 3, 2.1], PROOF_S, "nndddd"),
        ([1.9, 2.4, 2.4, 2.4, 1.9], PROOF_S, "nnnnn"),
    ],
)
def test_only_a_lasting_change_of_the_round_trip_is_written(milliseconds, pause_s, verdicts):
    survey = Survey()
    stored = Geography()
    seen = "n"
    for step, sample in enumerate(milliseconds):
        survey.note(("a", "b"), sample / 1000, step * pause_s)
        changes = survey.changes(stored, {"m1": "a", "m2": "b"}, revision=step)
        for key, value in changes.items():
            stored.update(key, value)
        seen += "d" if stored.separates("m1", "m2") else "n"
        assert bool(changes) == (seen[-1] != seen[-2])
    assert seen[1:] == verdicts
