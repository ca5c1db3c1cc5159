"""Who votes: one change at a time, three as soon as there are three, then odd numbers."""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from argosy_core.rules.cluster.failure_domains import Location
from argosy_core.rules.cluster.voters import REPLACE_S, VOTERS_ACCEPTED, Change, Member, next_change


def members(voters: int, ready: int, lost: int = 0, silent: float = REPLACE_S) -> list[Member]:
    """Voters v1.., of which the last ``lost`` are silent, and machines that stand by, s1.."""
    made = [Member(f"v{n}", True, silent if n > voters - lost else 0.0) for n in range(1, voters + 1)]
    return made + [Member(f"s{n}", False, 0.0, True) for n in range(1, ready + 1)]


@pytest.mark.parametrize(
    ("voters", "ready", "size", "expected"),
    [
        (1, 1, 5, None),
        (1, 2, 5, "promote"),
        (0, 1, 5, "promote"),
        (2, 1, 5, "promote"),
        (3, 1, 5, None),
        (3, 2, 5, "promote"),
        (4, 1, 5, "promote"),
        (5, 4, 5, None),
        (3, 2, 3, None),
        (1, 1, 1, None),
        (5, 0, 3, "demote"),
        (2, 0, 5, None),
        (3, 0, 5, None),
        (5, 2, 7, "promote"),
    ],
)
def test_number_of_voters(voters: int, ready: int, size: int, expected: str | None) -> None:
    change = next_change(members(voters, ready), "v1", size)
    assert (change.verb if change else None) == expected


def test_a_lost_voter_is_replaced_by_a_standby() -> None:
    assert next_change(members(3, 1, lost=1), "v1", 3) == Change("replace", "s1", "v3")
    assert next_change(members(3, 1, lost=1, silent=REPLACE_S - 1), "v1", 3) is None
    assert next_change(members(3, 0, lost=1), "v1", 3) is None


def test_a_lagging_or_silent_member_is_not_promoted() -> None:
    late = [*members(3, 0, lost=1), Member("s1", False, 0.0, is_ready=False), Member("s2", False, 5.0, is_ready=True)]
    assert next_change(late, "v1", 3) is None


def test_the_leader_keeps_its_vote() -> None:
    change = next_change(members(5, 0), "v5", 3)
    assert change == Change("demote", "v4")


@given(st.integers(1, 9), st.integers(0, 9), st.integers(0, 4), st.sampled_from(VOTERS_ACCEPTED))
def test_changes_converge_within_the_configured_number_of_voters(voters: int, ready: int, lost: int, size: int) -> None:
    """Whatever there is at first: a few changes later nothing is to be done, and what is left is as good as can be."""
    known = {m.id: m for m in members(voters, ready, min(lost, voters - 1))}
    for _ in range(40):
        change = next_change(known.values(), "v1", size)
        if change is None:
            break
        if change.instead_of:
            old = known[change.instead_of]
            known[old.id] = Member(old.id, False, old.silent_s)
        new = known[change.member]
        known[new.id] = Member(new.id, change.verb != "demote", new.silent_s, True)
    else:
        raise AssertionError("the changes never converge")
    count = sum(m.votes for m in known.values())
    assert 1 <= count <= max(size, 1) and known["v1"].votes
    spare = [m for m in known.values() if not m.votes and m.is_ready and not m.silent_s]
    assert not spare or not [m for m in known.values() if m.votes and m.silent_s]


def in_sites(layout: str) -> list[Member]:
    """Each letter is the site of a machine, and capitals vote. The first machine leads."""
    return [
        Member(f"m{index}", site.isupper(), is_ready=True, location=Location(site.lower()))
        for index, site in enumerate(layout)
    ]


def at_rest(machines: list[Member], size: int = 5) -> str:
    """Apply changes until there is none, and return the sites of the voters."""
    known = {member.id: member for member in machines}
    for _ in range(20):
        change = next_change(known.values(), "m0", size)
        if change is None:
            assert known["m0"].votes
            return "".join(sorted(member.location.site for member in known.values() if member.votes))
        if change.instead_of:
            known[change.instead_of] = replace(known[change.instead_of], votes=False)
        known[change.member] = replace(known[change.member], votes=change.verb != "demote")
    raise AssertionError("the votes never come to rest")


@pytest.mark.parametrize(
    ("layout", "size", "expected"),
    [
        pytest.param("AAABBc", 5, "aabbc", id="a swap saves the quorum"),
        pytest.param("AAAbc", 5, "abc", id="three voters survive where five would not"),
        pytest.param("ABCaa", 5, "abc", id="more machines in one site get no majority"),
        pytest.param("ABCaab", 5, "aabbc", id="the number grows where it can"),
        pytest.param("AAABC", 5, "aaabc", id="the number never falls by itself"),
        pytest.param("AAABC", 3, "abc", id="a lower number takes votes from the largest site"),
        pytest.param("AAAh", 5, "aaa", id="a second site gains no vote"),
        pytest.param("AABBCh", 5, "aabbc", id="a fourth site gains no vote"),
    ],
)
def test_votes_are_spread_where_that_saves_the_quorum(layout: str, size: int, expected: str) -> None:
    assert at_rest(in_sites(layout), size) == expected


@pytest.mark.parametrize("index", [3, 5])
@pytest.mark.parametrize("fault", [{"silent_s": 1.0}, {"is_steady": False}])
def test_a_swap_waits_for_all_voters_and_for_the_standby(index: int, fault: dict) -> None:
    machines = in_sites("AAABBc")
    machines[index] = replace(machines[index], **fault)
    assert next_change(machines, "m0", 5) is None


def test_the_number_of_voters_does_not_grow_while_a_site_is_away() -> None:
    machines = in_sites("ABCaaa")
    machines[2] = replace(machines[2], silent_s=REPLACE_S)
    assert at_rest(machines) == "aab"


def test_votes_are_spread_over_providers() -> None:
    machines = [
        replace(member, location=Location(member.location.site, provider))
        for member, provider in zip(in_sites("ABCde"), "xxxyz", strict=True)
    ]
    assert at_rest(machines) == "ade"


@given(st.text("abcd", min_size=3, max_size=9), st.sampled_from([3, 5, 7]))
def test_no_site_keeps_a_majority_that_other_voters_would_avoid(sites: str, size: int) -> None:
    def survives(voters: str | tuple[str, ...]) -> bool:
        return all(2 * voters.count(site) < len(voters) for site in voters)

    voters = at_rest(in_sites(sites[:size].upper() + sites[size:]), size)
    assert len(voters) == min(size, len(sites))
    assert survives(voters) == any(map(survives, combinations(sites, len(voters))))
