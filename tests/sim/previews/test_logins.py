"""What happens to the routes with ``auth=`` when their login service is gone, and when they are previewed."""

from __future__ import annotations

from http import HTTPStatus

import pytest

from ..journeys.visitors import Visitor
from .team import HOST, Team

STAFF = "staff.test"


@pytest.fixture(autouse=True)
def _sign_on(team: Team) -> None:
    team.app("deploy", "shop", "--name=sso")
    team.app("deploy", "shop", f"--route=web={STAFF},auth=http://web.sso.internal:80/,auth-header=X-User")


def test_a_route_without_its_login_service_is_reported_as_down(team: Team) -> None:
    def outages() -> list[tuple[str, str]]:
        team.site.world.run(35)
        problems = team.site.ask("doctor", {})["problems"]
        return [(one["id"], one["reason"]) for one in problems if one["id"].startswith("route-down")]

    assert outages() == []
    assert f"this takes down {STAFF}\n" in team.app("stop", "sso")
    assert team.answers(STAFF, Visitor(has_session=True)) == HTTPStatus.SERVICE_UNAVAILABLE
    assert outages() == [(f"route-down/{STAFF}", "its login service web.sso.internal has no healthy instance")]
    assert f"the route {STAFF} answers 503" in team.app("status", "shop")
    team.app("start", "sso")
    assert outages() == []


def test_a_clone_never_becomes_a_login_service(team: Team) -> None:
    team.app("remove", "sso", "--volumes")
    with team.site.as_operator():
        assert "is used by the login service web.sso.internal" in team.app("clone", "shop", "sso", status=1)
    team.preview()
    route = "--route=web=wiki.test,auth=http://web.shop--pr-7.internal/"
    assert "belongs to the clone shop--pr-7" in team.app("deploy", "shop", route, status=1)


def test_a_preview_gets_no_identity_from_its_visitors(team: Team) -> None:
    team.preview()
    team.answers()
    identities = team.site.proxies["m1"].wanted.layout.identities
    assert identities[HOST] == identities[f"{HOST}/admin"] == ("x-user",)
