"""A service whose profile is not named stays as it is, as under Compose."""

from __future__ import annotations

import json

import pytest

from ..journeys.project import SERVER, image_of
from .team import Team

USAGE = 2


def write(team: Team, version: int, **services: dict[str, object]) -> None:
    """Write the project ``blog``, whose service ``web`` needs no profile."""
    (team.folder / "blog").mkdir(exist_ok=True)
    whole = {name: {"image": image_of(version), **SERVER, **keys} for name, keys in {"web": {}, **services}.items()}
    (team.folder / "blog/compose.yaml").write_text(json.dumps({"services": whole}))


def running(team: Team, service: str) -> set[int]:
    return {one.number for one in team.site.containers.running("blog") if one.service == service}


@pytest.mark.parametrize("options", [(), ("--rehearse",), ("--maintenance",)])
def test_it_is_neither_updated_nor_removed_until_an_option_says_so(team: Team, options: tuple[str, ...]) -> None:
    follows = {"web": {"condition": "service_started", "restart": True}}
    admin = {"profiles": ["staff"], "scale": 2, "depends_on": follows}
    write(team, 1, admin=admin)
    team.app("deploy", "blog", "--profile=staff", "--route=admin=admin.test,port=80")
    web, admins = running(team, "web"), running(team, "admin")
    assert "nothing to change" in team.app("deploy", "blog")
    write(team, 2, admin=admin)
    assert "admin: it stays as it is" in team.app("plan", "blog", status=1)
    team.app("deploy", "blog", *options)
    assert len(admins) == 2 and running(team, "admin") == admins and running(team, "web").isdisjoint(web)
    assert "admin.test" in team.app("routes", "blog")
    assert "add --profile" in team.app("deploy", "blog", "--no-route=admin.test", status=USAGE)
    team.app("deploy", "blog", "--profile=staff")
    assert running(team, "admin").isdisjoint(admins)
    assert "not among the profiles" in team.app("deploy", "blog", "--no-profile=stuff", status=USAGE)
    team.app("deploy", "blog", "--no-profile=staff", "--no-route=admin.test")
    assert "blog-admin" not in str(team.ask("unit.list"))
    assert "nothing to change" in team.app("deploy", "blog")


def test_a_stopped_service_and_a_finished_job_do_not_run_again(team: Team) -> None:
    job = {"profiles": ["tools"], "restart": "no", "deploy": {"mode": "replicated-job"}, "depends_on": ["web"]}
    write(team, 1, migrate=job, debug={"profiles": ["tools"]})
    team.app("deploy", "blog", "--profile=tools")
    team.app("stop", "blog", "debug")
    starts = team.site.containers.starts.total()
    write(team, 2, migrate=job, debug={"profiles": ["tools"]})
    team.app("deploy", "blog")
    assert team.site.containers.starts.total() == starts + 1
    assert {one.service for one in team.site.containers.running("blog")} == {"web"}


@pytest.mark.parametrize(
    "other", [{"profiles": ["staff", "prod"]}, {"profiles": ["lost"], "depends_on": ["nowhere"]}], ids=str
)
def test_other_services_do_not_hide_it(team: Team, other: dict[str, object]) -> None:
    write(team, 1, admin={"profiles": ["staff"]}, mail={"profiles": ["prod"]})
    team.app("deploy", "blog", "--profile=staff", "--profile=prod")
    admin = running(team, "admin")
    write(team, 2, admin={"profiles": ["staff"]}, mail={"profiles": ["prod"]}, other=other)
    team.app("deploy", "blog", "--profile=prod")
    assert admin and running(team, "admin") == admin


def test_a_service_that_leaves_the_file_is_removed(team: Team) -> None:
    write(team, 1, cache={}, mail={"profiles": ["staff"]}, admin={"profiles": ["staff"], "depends_on": ["cache"]})
    team.app("deploy", "blog", "--profile=staff")
    admin = running(team, "admin")
    write(team, 1, admin={"profiles": ["staff"]})
    assert team.app("deploy", "blog").startswith("cache, mail: removed")
    assert running(team, "admin") == admin


def test_the_network_that_it_shares_is_not_taken_away(team: Team) -> None:
    write(team, 1, debug={"profiles": ["tools"], "network_mode": "service:web"})
    team.app("deploy", "blog", "--profile=tools")
    assert "it needs blog-web-pod.service" in team.app("deploy", "blog", status=USAGE)
    team.app("deploy", "blog", "--no-profile=tools")


def test_removing_most_services_with_their_profile_is_not_taken_for_another_project(team: Team) -> None:
    write(team, 1, admin={"profiles": ["staff"]}, mail={"profiles": ["staff"]})
    team.app("deploy", "blog", "--profile=staff")
    team.app("deploy", "blog", "--no-profile=staff")
    team.site.wait(lambda: {one.service for one in team.site.containers.running("blog")} == {"web"})
