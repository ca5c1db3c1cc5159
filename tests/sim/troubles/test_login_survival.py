"""The verdict on an application includes the login service that its routes ask."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.troubles.failover.survival import Obstacle

from ..journeys.pool import projects
from ..journeys.pool.admin import Admin
from ..journeys.pool.layouts import servers_in
from ..journeys.pool.model import Pool
from ..journeys.project import SERVER

LOGIN = "web.sso.internal"


@pytest.fixture
def user(tmp_path: Path) -> Iterator[Admin]:
    with Admin(tmp_path, Pool(1, servers_in("abc"), ())) as admin:
        admin.set_up()
        yield admin


def deploy(user: Admin, name: str, *options: str, **web: object) -> str:
    (folder := user.folder / name).mkdir(exist_ok=True)
    project = {"services": {"web": {"image": projects.TOOL, **SERVER, **web}}, "volumes": {"sessions": {}}}
    (folder / "compose.yaml").write_text(json.dumps(project))
    return user.insist("app", "deploy", name, *options).output


def logins(user: Admin) -> list[Obstacle]:
    return [obstacle for obstacle in user.verdict("wiki").all_obstacles if obstacle.kind == "login"]


def test_an_application_survives_only_what_its_login_service_survives(user: Admin) -> None:
    deploy(user, "wiki", f"--route=web=wiki.test,port=80,auth=http://{LOGIN}:80/")
    assert [(one.reason, one.is_certain) for one in logins(user)] == [
        (f"its login service {LOGIN} has no instance", False)
    ]

    deploy(user, "sso", "--route=web=login.test,port=80")
    user.wait(lambda: "; ".join(user.verdict("wiki").sites.reasons), every_s=5)
    assert user.verdict("wiki").answer == "yes"

    deploy(user, "sso", volumes=["sessions:/rows"])
    verdict = user.verdict("wiki")
    reason = f"its login service {LOGIN} does not survive the loss of a machine"
    assert (verdict.answer, verdict.reasons) == ("no", (reason,))
    assert verdict.obstacles[0].fix == "argosy app status sso"
    assert verdict.sites.fatal == user.verdict("sso").sites.fatal != ()
    assert "sessions" not in str(verdict)
    assert reason in " ".join(user.run("app", "plan", "wiki", "--route=web=docs.test,port=80").output.split())

    deploy(user, "wiki", "--route=web=wiki.test,port=80,auth=http://login.test/")
    assert user.verdict("wiki").reasons == (reason.replace(LOGIN, "login.test"),)
