"""Decisions about existing data that depend on what only real engines report."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules.apps import identity
from argosy_core.rules.apps.data import adoption
from argosy_core.rules.apps.data.adoption import Adopter, Adoption, Survey
from argosy_core.rules.apps.data_search import Search
from argosy_core.rules.apps.records import Checkout
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.unitfile import dialect, parser
from kernel.ports.findings import ComposeMount, Finding, Findings, User

SEARCH = Search("shop", keys={"shop.rows": "old_rows"}, services={"db": "shop-db"}, required=("photos",))


def decide(mount: str, *answers: Findings, units: tuple[str, ...] = ("db",), search: Search = SEARCH) -> Adoption:
    tie = "WithVolumes=shop.path-srv" * mount.startswith("/")
    text = dialect.marked(f"[Container]\nImage=app:1\nVolume={mount}\n[X-Argosy]\nApplication=shop\n{tie}\n")
    specs = [parser.load_shared(f"shop-{unit}.service", text) for unit in units]
    survey = Survey({f"m{number}": answer for number, answer in enumerate(answers, 1)})
    state = Placements({machine: Candidate(machine, machine) for machine in survey.answers})
    return Adopter("shop", search, survey, state).decide(specs, adoption.new_uses(specs, []))


def test_machines_that_share_an_engine_have_one_candidate() -> None:
    found = decide("photos:/data", Findings(), *[Findings({"photos": Finding("same")})] * 2)
    assert (found.homes, found.refusals, found.warnings) == ({"photos": "m2"}, [], [])


def test_a_path_of_all_machines_is_ambiguous_only_if_it_is_written() -> None:
    answers = [Findings({"/srv": Finding(identity)}) for identity in "ab"]
    assert not decide("/srv:/data:ro", *answers).refusals
    assert "several machines" in decide("/srv:/data", *answers).refusals[0]


@pytest.mark.parametrize(
    ("options", "writes", "is_refused"), [("", True, True), ("", False, False), (":ro", True, False)]
)
def test_a_path_gets_no_second_writer(options: str, writes: bool, is_refused: bool) -> None:
    answer = Findings({"/srv": Finding("a", users=(User("other", writes=writes),))})
    assert bool(decide(f"/srv:/data{options}", answer).refusals) == is_refused


@pytest.mark.parametrize(("project", "copies"), [("shop", 1), ("shop_old", 0)])
def test_the_label_tells_projects_with_similar_names_apart(project: str, copies: int) -> None:
    assert len(decide("shop.rows:/data", Findings({"shop_old_rows": Finding("a", project=project)})).copies) == copies


def test_each_replica_gets_its_own_anonymous_volume_and_the_others_are_named() -> None:
    mounts = tuple(ComposeMount("shop", "db", "/data", f"v{replica}", replica) for replica in "123")
    answer = Findings({mount.source: Finding(mount.source) for mount in mounts}, mounts)
    found = decide("shop.db-%i:/data", answer, units=("db@1", "db@2"))
    assert {copy.volume: copy.source for copy in found.copies} == {"shop.db-1": "v1", "shop.db-2": "v2"}
    assert "it stays in the volume v3 on m1" in found.warnings[0]


def test_a_folder_that_only_the_machine_has_does_not_start_empty() -> None:
    answer = Findings({"/opt/shop/data": Finding("a")}, (ComposeMount("shop", "db", "/data", "/opt/shop/data"),))
    assert "without the data that Compose has in /opt/shop/data on m1" in decide("shop.dir:/data", answer).refusals[0]


def test_a_plan_only_warns_while_compose_still_runs() -> None:
    answer = Findings({"shop_old_rows": Finding("a", users=(User("shop-db-1"),))})
    found = decide("shop.rows:/data", answer, search=replace(SEARCH, is_preview=True))
    assert found.copies and not found.refusals and "stop it before you deploy" in found.warnings[0]
    assert "stop it first" in decide("shop.rows:/data", answer).refusals[0]


def test_a_global_service_is_no_second_writer() -> None:
    answer = Findings({"photos": Finding("a", users=(User("other"),))})
    assert "the container other uses" in decide("photos:/data\n[X-Fleet]\nGlobal=true", answer).refusals[0]


@pytest.mark.parametrize(
    ("place", "lineage", "is_same"),
    [
        ("deploy in git.example/team/shop", "shallow", True),
        ("deploy in ssh-alias/Team/Shop", "first", True),
        ("deploy in ci.example/scm/team/shop", "shallow", True),
        ("deploy in git.example/team/_git/shop", "shallow", True),
        ("deploy in git.example/fork/shop", "first", False),
        ("deploy in git.example/other/team/shop", "other", False),
        ("blog/deploy in ssh-alias/team/shop", "other", False),
    ],
)
def test_a_repository_has_several_addresses(place: str, lineage: str, is_same: bool) -> None:
    theirs = Checkout("deploy in git.example/team/shop", "first", True)
    assert identity.is_same_project(Checkout(place, lineage, True), theirs, {}, {}) == is_same
