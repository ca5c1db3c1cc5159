"""A grant for previews reaches nothing else, and no operator weakens the protection of a preview."""

from __future__ import annotations

from http import HTTPStatus

import pytest

from argosy.control.access import Forbidden
from argosy.control.table import COMMANDS
from argosy_core.rules.unitfile.dialect import unmarked
from kernel.errors import ArgosyError

from ..journeys.project import ROWS, SERVER, image_of
from ..journeys.visitors import OFFICES, Visitor, password_hash
from .team import HOST, PREVIEW, ROUTE, Team

WEB = f"{PREVIEW}-web.service"


def production(team: Team) -> dict[bytes, bytes]:
    """Return the records that define production."""
    kinds = (b"units/shop-web", b"apps/shop", b"app-releases/shop/", b"secrets/shop.", b"app-previews/")
    found = {key: item.value for key, item in team.live.items() if key.removeprefix(b"/_argosy/").startswith(kinds)}
    return {key: value for key, value in found.items() if b"shop--" not in key}


def test_the_grant_has_only_three_verbs_for_the_application() -> None:
    verbs = {verb for verb, row in COMMANDS.items() if row.arguments.concerns_only_previews}
    assert verbs == {"app.previews", "app.open-preview", "app.remove-preview"}


def test_the_grant_reaches_neither_production_nor_its_other_clones(team: Team) -> None:
    team.app("clone", "shop", "trial")
    team.app("deploy", "shop", "--name=blog")
    team.app("previews", "blog", "--route", f"web=*.other.example,allow={OFFICES[0]}")
    team.preview()
    before = production(team)
    with team.in_pull_request():
        for words in (
            "deploy shop",
            "deploy shop --rehearse",
            "deploy shop --clone trial",
            "deploy shop --name blog --preview pr-7",
            "deploy shop --name new",
            "status shop",
            "logs shop",
            "stop shop",
            "rollback shop",
            "remove shop",
            "remove trial",
            "clone shop mine",
            "exec shop web true",
        ):
            done = team.site.run("app", *words.split(), cwd=team.folder)
            assert done.exit_code and "not your application" in done.output, f"{words}: {done.output}"
    for verb, args in (
        ("app.configure-previews", {"name": "shop", "limit": 50}),
        ("app.evict-preview", {"name": "shop", "clone": PREVIEW}),
        ("app.clone-deploy", {"name": PREVIEW, "files": []}),
        ("secret.keep-version", {"application": PREVIEW, "name": "shop.reviewers", "value": b"x"}),
        ("unit.stop", {"units": ["shop-web.service"]}),
        ("unit.cat", {"unit": "shop-web.service"}),
    ):
        with pytest.raises(Forbidden):
            team.ask(verb, **args)
    assert production(team) == before


def test_nothing_in_a_branchs_file_leaves_the_preview(team: Team) -> None:
    site = team.site
    team.preview()
    before = production(team)
    for service in ({"privileged": True}, {"cap_add": ["NET_ADMIN"]}, {"volumes": ["/srv:/srv"]}):
        team.write(2, **service)
        assert "cannot be sealed" in team.preview(status=1)
    team.write(2, {"services": {"front": {"image": image_of(2), **SERVER}}})
    with team.in_pull_request():
        assert site.run("app", "deploy", "shop", "--preview=pr-7", cwd=team.folder).exit_code
    foreign = {
        "volumes": {"rows": {"external": True, "name": "shop.rows"}},
        "networks": {"default": {"name": "shop.default"}},
    }
    routes = ["shop.test/cart,port=80", "open.previews.example,port=80", f"{HOST}/admin/open,port=80"]
    team.write(2, foreign, ports=["8080:80"], **{"x-argosy": {"route": routes}})
    team.preview()
    site.containers.write(PREVIEW, "of the branch")
    assert site.containers.read("shop") == {ROWS: b"/rows of production"}
    assert not site.answers_on(8080)
    assert team.answers("shop.test/cart") == "shop"
    assert team.answers("open.previews.example") == HTTPStatus.NOT_FOUND
    assert team.answers(f"{HOST}/admin/open") == HTTPStatus.FORBIDDEN
    assert "shop.default" not in site.ask("unit.cat", {"unit": WEB})
    assert production(team) == before


def test_nobody_gives_a_preview_another_route(team: Team) -> None:
    team.preview()
    text = unmarked(team.site.ask("unit.cat", {"unit": WEB}))
    weaker = text.replace("password-secret=shop.reviewers", "allow=0.0.0.0/0")
    without_admin = "".join(
        line for line in text.splitlines(True) if not line.startswith("Route=") or "/admin" not in line
    )
    assert text not in (weaker, without_admin)
    for changed in (weaker, without_admin):
        with pytest.raises(Forbidden, match="only administrators can change Route="):
            team.ask("unit.submit", files=[{"name": WEB, "content": changed}], replace=True)
    with pytest.raises(ArgosyError, match="a route that is not the preview's"):
        team.site.ask("unit.submit", {"files": [{"name": WEB, "content": weaker}], "replace": True})
    team.preview("pr-7", "--route=web=open.test", "--route=web=shop.test/admin")
    assert (team.answers("open.test"), team.answers(f"{HOST}/admin")) == (HTTPStatus.NOT_FOUND, HTTPStatus.FORBIDDEN)
    team.app("clone", "shop", "trial")
    team.site.ask(
        "app.deploy",
        {"name": "trial", "files": [{"name": "trial-web.service", "content": text.replace(PREVIEW, "trial")}]},
    )
    assert "Route=" not in team.site.ask("unit.cat", {"unit": "trial-web.service"})


def test_an_operator_of_production_changes_its_passwords_but_not_those_of_previews(team: Team) -> None:
    def set_secret(name: str, *numbers: int) -> None:
        lines = "".join(f"user{number}:{password_hash(number)}\n" for number in numbers)
        team.site.ask("secret.set", {"name": name, "value": lines.encode()})

    set_secret("shop.reviewers", 1, 2)
    set_secret("shop.staff", 2, 3)
    team.app("deploy", "shop", "--route=web=shop.test/admin,password-secret=staff")
    team.preview()
    answers = [team.answers(f"{HOST}/admin", Visitor(password=number)) for number in (1, 2, 3)]
    assert answers == [HTTPStatus.UNAUTHORIZED, PREVIEW, HTTPStatus.UNAUTHORIZED]
    token = team.site.ask("access.grant", {"name": "ci", "role": "operator", "applications": ["shop"]})["token"]
    value = f"own:{password_hash(4)}".encode()
    team.ask("secret.keep-version", token, application="shop", name="shop.staff", value=value)
    with pytest.raises(Forbidden, match="it protects the previews of shop"):
        team.ask("secret.keep-version", token, application="shop", name="shop.reviewers", value=value)
    with pytest.raises(Forbidden):
        team.ask("app.configure-previews", token, name="shop", route=ROUTE)
    with team.site.with_token(token):
        team.app("deploy", "shop", "--preview=pr-8")


def test_no_operator_controls_the_login_service_of_previews(team: Team) -> None:
    def configure(host: str, status: int) -> str:
        return team.app("previews", "shop", "--route", f"web=*.previews.example,auth=http://{host}/", status=status)

    for host in ("web.shop.internal", "shop.test"):
        assert f"the login service {host} belongs to shop" in configure(host, 1)
    assert "sso, which is not deployed" in configure("web.sso.internal", 1)
    team.app("deploy", "shop", "--name=sso")
    configure("web.sso.internal", 0)
    team.preview()
    assert "auth=http://web.sso.internal/" in team.site.ask("unit.cat", {"unit": WEB})
    team.site.ask("access.grant", {"name": "sam", "role": "operator", "units": ["sso-*"]})
    assert "is operated by sam" in team.await_end()
    assert "is operated by sam" in team.preview(status=1)


def test_a_branch_cannot_read_the_passwords_of_its_reviewers(team: Team) -> None:
    def mounting(secret: str, status: int) -> str:
        team.write(2, {"secrets": {secret: {"external": True}}}, secrets=[secret])
        return team.preview(status=status)

    team.site.ask("secret.set", {"name": "shop.unused", "value": b"key"})
    mounting("unused", 0)
    assert "the branch needs the secret reviewers" in mounting("reviewers", 1)
