"""A preview follows its branch, and a branch that cannot work is refused before its data is copied."""

from __future__ import annotations

from http import HTTPStatus

import pytest

from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.records import key_of

from ..journeys.project import CRASHES, ROWS, SERVER, image_of
from ..journeys.visitors import Visitor, password_hash
from .team import HOST, PREVIEW, Team


def routes(team: Team) -> dict[str, tuple[str, int]]:
    """Return the unit and the port of each path of the preview."""
    found = {}
    for unit in (row["unit"] for row in team.site.ask("unit.list", {}) if row["unit"].startswith(PREVIEW)):
        for line in team.site.ask("unit.cat", {"unit": unit}).splitlines():
            if line.startswith(f"Route={HOST}"):
                path, *options = line.removeprefix(f"Route={HOST}").split(",")
                port = next(option.removeprefix("port=") for option in options if option.startswith("port="))
                found[path] = (unit.removeprefix(f"{PREVIEW}-").removesuffix(".service"), int(port))
    return found


def services(**own: dict[str, object]) -> dict[str, object]:
    return {"services": {name: {"image": image_of(2), **SERVER, **more} for name, more in own.items()}}


@pytest.mark.parametrize("exists", [False, True])
def test_it_takes_the_port_of_the_branch(team: Team, exists: bool) -> None:
    if exists:
        team.preview()
    team.write(2, expose=["8080"])
    output = team.preview()
    assert routes(team) == {"": ("web", 8080), "/admin": ("web", 8080)}
    assert "shop.test" not in output


def test_a_new_path_gets_the_protection_above_it_and_other_hosts_are_named(team: Team) -> None:
    wishes = ["shop.test/api,port=81", "shop.test/admin/api,port=81,allow=0.0.0.0/0", "api.test,port=81"]
    team.write(2, services(web={"volumes": [f"rows:{ROWS}"]}, api={"x-argosy": {"route": wishes}}))
    assert "lacks api.test" in team.preview()
    assert routes(team)["/api"] == routes(team)["/admin/api"] == ("api", 81)
    assert team.answers(f"{HOST}/api") == PREVIEW
    assert team.answers(f"{HOST}/api", Visitor()) == HTTPStatus.UNAUTHORIZED
    assert team.answers(f"{HOST}/admin/api") == HTTPStatus.FORBIDDEN
    assert team.answers("api.test") == HTTPStatus.NOT_FOUND


def test_its_output_says_nothing_of_what_only_production_would_have(team: Team) -> None:
    cache = {"ports": ["6379:6379"], "volumes": ["receipts:/receipts"]}
    volumes = {"rows": {}, "receipts": {"external": True}}
    team.write(2, services(web={"volumes": [f"rows:{ROWS}"]}, cache=cache) | {"volumes": volumes})
    output = team.preview()
    assert "6379 (Redis)" not in output and "the cluster's volume" not in output
    assert "left out of the clone" in output


def test_a_renamed_service_is_refused_before_the_copy_and_the_remedy_works(team: Team) -> None:
    team.write(2, services(front={"volumes": [f"rows:{ROWS}"]}))
    assert "'--route SERVICE=shop.test'" in team.preview(status=1)
    assert key_of(CLONES, PREVIEW) not in team.live
    team.preview("pr-7", "--route=front=shop.test", "--route=front=shop.test/admin")
    assert team.answers() == PREVIEW
    assert team.answers(f"{HOST}/admin") == HTTPStatus.FORBIDDEN


@pytest.mark.parametrize("exists", [False, True])
def test_an_administrator_gives_a_new_secret_to_all_previews(team: Team, exists: bool) -> None:
    if exists:
        team.preview()
    team.write(2, {"secrets": {"stripe": {"external": True}}}, secrets=["stripe"])
    assert "'argosy secret set shop.previews.stripe'" in team.preview(status=1)
    assert (key_of(CLONES, PREVIEW) in team.live) is exists
    team.site.ask("secret.set", {"name": "shop.previews.stripe", "value": b"test key"})
    assert "store it first" not in team.preview()
    assert team.answers() == PREVIEW


def test_a_preview_whose_first_deployment_failed_is_not_listed_as_running(team: Team) -> None:
    team.site.publish(image_of(3, CRASHES))
    team.write(2, image=image_of(3, CRASHES))
    team.preview(status=1)
    assert team.answers() == HTTPStatus.NOT_FOUND
    assert [row["state"] for row in team.site.ask("app.previews", {"name": "shop"})["previews"]] != ["running"]


def test_the_settings_warn_of_a_path_that_admits_nobody(team: Team) -> None:
    team.site.ask("secret.set", {"name": "shop.staff", "value": f"bob:{password_hash(2)}".encode()})
    team.app("deploy", "shop", "--route=web=shop.test/admin,password-secret=staff")
    assert "/admin admits nobody in a preview" in team.app("previews", "shop")


def test_a_new_path_is_no_way_around_a_protected_one(team: Team) -> None:
    team.write(2, **{"x-argosy": {"route": "shop.test/x,port=80,strip-prefix"}})
    assert "through which /admin loses its protection" in team.preview(status=1)
    assert key_of(CLONES, PREVIEW) not in team.live
    team.write(2, **{"x-argosy": {"route": "shop.test/Admin/users,port=80"}})
    team.preview()
    assert team.answers(f"{HOST}/Admin/users") == HTTPStatus.FORBIDDEN


def test_a_branch_drops_a_path_that_it_has_added(team: Team) -> None:
    team.write(2, **{"x-argosy": {"route": "shop.test/api,port=80"}})
    team.preview()
    team.write(2)
    team.preview()
    assert routes(team).keys() == {"", "/admin"}


def test_a_rollback_does_not_take_the_url_away(team: Team) -> None:
    team.preview()
    assert "without its URL" in team.app("rollback", "shop", "--preview=pr-7", status=1)
    assert team.answers() == PREVIEW
