"""The failure domains of a new storage, and the machines that it refuses."""

from __future__ import annotations

import pytest

from argosy_core.rules.storage import distances, membership, spread
from argosy_core.rules.storage.cluster import Distance, Member, Spread, StorageCluster
from argosy_core.rules.storage.membership import GIB, Applicant
from argosy_core.rules.storage.server_port import Fitness


@pytest.mark.parametrize(
    ("sites", "providers", "expected"),
    [
        ("aabb", "xxyy", Spread.MACHINES),
        ("abcc", "xxyy", Spread.SITES),
        ("abcd", "xxyz", Spread.PROVIDERS),
        ("abcd", "xxy ", Spread.SITES),
        ("aabc", "wxyz", Spread.SITES),
    ],
)
def test_providers_are_chosen_only_if_that_also_keeps_sites_apart(sites: str, providers: str, expected: Spread) -> None:
    labels = [{"site": site, "provider": provider.strip()} for site, provider in zip(sites, providers, strict=True)]
    assert spread.widest(labels) is expected


def test_a_forgotten_label_does_not_become_another_site() -> None:
    members = tuple(Member(site, site, "", number, 2 * GIB, domain=site) for number, site in enumerate("abc"))
    cluster = StorageCluster("", members=members, spread=Spread.SITES)
    (objection,) = membership.objections(cluster, Applicant("d", "d", "10.0.0.1", 0, Fitness(free=9 * GIB)), 2 * GIB)
    assert "label it first" in objection


def test_a_host_that_answers_slowly_is_neither_distant_nor_out_of_time() -> None:
    busy = Applicant("d", "d", "10.0.0.1", 0, Fitness(free=9 * GIB), round_trip_s=0.4, clock_skew_s=0.2)
    assert membership.objections(StorageCluster(""), busy, 2 * GIB) == []


def test_not_every_distance_can_be_accepted() -> None:
    after = StorageCluster("", distances=(Distance(("a", "b"), 0.15),))
    assert "at most 100 ms" in distances.objection(StorageCluster(""), after, is_accepted=True)
