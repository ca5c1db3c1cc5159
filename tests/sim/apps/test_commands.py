"""The commands about applications, as administrators and as operators of one application use them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from actors.operator.access import FromToken
from actors.operator.command import Command

from ..shell import Shell, open_shell

DB = "[Service]\nExecStart=/bin/serve 1\nUser=app\n[X-Argosy]\nUpdate=monitor 0s\n"
WEB = "[Unit]\nAfter=db.service\n" + DB + "Replicas=2\n"


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_shell(1) as opened:
        yield opened


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    (folder := tmp_path / "shop").mkdir()
    (folder / "db.service").write_text(DB)
    (folder / "web@.service").write_text(WEB)
    return folder


def test_two_applications_have_the_same_files_and_one_is_rolled_back(shell: Shell, shop: Path) -> None:
    assert shell.run("app", "plan", shop).exit_code == 1 and shell.units() == set()
    printed = shell.ok("app", "deploy", shop).splitlines()
    assert printed[-1] == "release 1 of shop is live" and "shop-web@.service: running" in printed
    shell.ok("app", "deploy", shop, "--name", "blog")
    assert {"shop-db", "blog-db", "shop-web@2", "blog-web@2"} < shell.units()
    assert shell.ok("app", "plan", shop) == shell.ok("app", "deploy", shop) == "nothing to change: shop has release 1\n"
    (shop / "db.service").write_text(DB.replace("serve 1", "serve 2"))
    assert "+ExecStart=/bin/serve 2" in shell.ok("app", "deploy", shop)
    shell.ok("app", "rollback", "shop")
    assert "serve 1" in shell.ok("unit", "cat", "shop-db")
    rows = json.loads(shell.ok("app", "releases", "shop", "--json"))
    assert [(row["who"], row["changes"]) for row in rows[1:]] == [("root", {"shop-db.service": "update"})] * 2
    (shop / "far.service").write_text(DB + "[X-Fleet]\nMachineMetadata=zone=none\n")
    failed = shell.run("app", "deploy", shop)
    assert failed.exit_code == 1 and "shop-far.service: no machine can take it" in failed.stderr
    assert "running" in shell.ok("app", "status", "shop")
    shell.ok("app", "logs", "shop", "web")
    shell.ok("app", "remove", "shop")
    assert shell.units() == {"blog-db", "blog-web@", "blog-web@1", "blog-web@2"}


def test_an_operator_runs_and_deploys_only_its_application(shell: Shell, shop: Path) -> None:
    for name in ("shop", "shop-admin"):
        shell.ok("app", "deploy", shop, "--name", name)
    token = shell.ok("access", "grant", "ci", "--role", "operator", "--app", "shop", "--token").strip()

    def as_operator(verb: str, args: dict[str, Any]) -> Any:
        return shell.send(FromToken(token, "10.0.0.8", Command(verb, args)))

    def refusal(*words: str | Path) -> str:
        result = shell.run(*words)
        assert result.exit_code
        return result.stderr

    shell.relay = as_operator
    (shop / "db.service").write_text(DB.replace("serve 1", "serve 2"))
    shell.ok("app", "deploy", shop)
    shell.ok("unit", "restart", "shop-web@1")
    shell.ok("app", "rollback", "shop")
    assert "not your application" in refusal("app", "deploy", shop, "--name", "shop-admin")
    assert "not one of your units" in refusal("unit", "stop", "shop-admin-db")
    assert "only administrators" in refusal("app", "remove", "shop", "--volumes")
    (shop / "db.service").write_text(DB.replace("User=app", "User=root"))
    assert "only administrators change User=" in refusal("app", "deploy", shop)
    (shop / "db.service").write_text(DB)
    (shop / "new.service").write_text(DB)
    assert "not in a container" in refusal("app", "deploy", shop)
    assert [row["who"] for row in shell.ask("app.releases", {"name": "shop"})] == ["root", "ci", "ci"]
