"""Several logins for one registry."""

from __future__ import annotations

import json

import pytest

from argosy_core.rules.images import logins

from ..apps.test_rights import CONTAINER, deploy, yard
from ..ports.processes import SimContainers
from .yard import Yard

__all__ = ["yard"]


@pytest.mark.parametrize(
    ("image", "user"),
    [("nginx:1", "library"), ("docker.io/a/b/c:1", "a/b"), ("a/b@sha256:0", "a/b"), ("a/bc", "a"), ("ab/c", "")],
)
def test_the_longest_path_decides(image: str, user: str) -> None:
    value = logins.dump({path: {"username": path, "password": "x"} for path in ("", "a", "a/b", "library")})
    assert logins.for_image(image, value) == {"username": user, "password": "x"}


def test_each_image_is_pulled_with_the_login_of_its_path(yard: Yard, monkeypatch: pytest.MonkeyPatch) -> None:
    def log_in(target: str, user: str) -> str:
        monkeypatch.setattr("argosy.cli.commands.secret._password", lambda _: f"token of {user}")
        return yard.run("registry", "login", target, "-u", user, "--no-check").output

    def users() -> dict[str, str]:
        return {row["name"]: row["username"] for row in json.loads(yard.run("registry", "list", "--json").output)}

    def noting(engine, unit, source, done) -> None:
        used[unit] = source.login and source.login["password"]
        fetch(engine, unit, source, done)

    used, fetch = {}, SimContainers.fetch
    monkeypatch.setattr(SimContainers, "fetch", noting)
    assert "replaces" not in log_in("r.test", "first") + log_in("r.test/b", "b")
    assert "replaces the login of first" in log_in("r.test", "all")
    assert "as in HOST/team" in log_in("r.test/B/", "b")
    assert users() == {"r.test": "all", "r.test/b": "b"}
    assert not deploy(yard, "shop", {f"{team}.container": CONTAINER.format(f"r.test/{team}/web:1") for team in "ab"})
    assert (used["shop-a.service"], used["shop-b.service"]) == ("token of all", "token of b")
    assert [yard.run("registry", "logout", "r.test").exit_code for _ in range(2)] == [0, 1]
    assert users() == {"r.test/b": "b"}
    assert not yard.run("registry", "logout", "r.test/b").exit_code and users() == {}
