"""The commands about applications, as administrators and as operators of one application use them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.control.access import FromToken
from argosy_core.rules.records import SECRETS

from ..files.site import stored, until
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
    assert printed[-1] == "release 1 of shop is live"
    shell.ok("app", "deploy", shop, "--name", "blog")
    assert {"shop-db", "blog-db", "shop-web@2", "blog-web@2"} < shell.units()
    assert shell.ok("app", "plan", shop) == shell.ok("app", "deploy", shop) == "nothing to change: shop has release 1\n"
    (shop / "db.service").write_text(DB.replace("serve 1", "serve 2"))
    assert "+ExecStart=/bin/serve 2" in shell.ok("app", "deploy", shop, "--verbose")
    shell.ok("app", "rollback", "shop")
    assert "serve 1" in shell.ok("unit", "cat", "shop-db")
    rows = json.loads(shell.ok("app", "releases", "shop", "--json"))
    assert [(row["who"], row["changes"]) for row in rows[1:]] == [("root", {"shop-db.service": "update"})] * 2
    (shop / "far.service").write_text(DB + "[X-Fleet]\nMachineMetadata=zone=none\n")
    failed = shell.run("app", "deploy", shop)
    assert failed.exit_code == 1 and "shop-far.service: no machine can take it" in failed.stderr
    (shop / "far.service").write_text(DB + "[X-Fleet]\nConflicts=db.service\n")
    assert "release 4 was rolled back, and shop has release 3" in shell.run("app", "deploy", shop).stderr
    shell.ok("app", "logs", "shop", "far")
    assert "running" in shell.ok("app", "status", "shop")
    shell.ok("app", "logs", "shop", "web")
    shell.ok("app", "remove", "shop")
    assert shell.units() == {"blog-db", "blog-web@", "blog-web@1", "blog-web@2"}


def test_a_refused_deployment_sets_no_secret(shell: Shell, shop: Path) -> None:
    (shop / "secrets").mkdir()
    (shop / "secrets/pw").write_text("first")
    (shop / "db.service").write_text(DB.replace("monitor 0s", "monitor 5s") + "Secret=pw\n")
    (shop / "bad.service").write_text(DB + "Colour=blue\n")
    assert shell.run("app", "deploy", shop).exit_code == 2 and not stored(shell, SECRETS)
    (shop / "bad.service").unlink()
    shell.ok("app", "deploy", shop, "--no-block")
    before = stored(shell, SECRETS)
    (shop / "secrets/pw").write_text("second")
    assert "is being deployed" in shell.run("app", "deploy", shop).stderr and stored(shell, SECRETS) == before


def test_progress_has_few_lines_and_names_the_canaries(shell: Shell, shop: Path) -> None:
    (shop / "web@.service").write_text(WEB.replace("monitor 0s", "monitor 1s, canary 1"))
    printed = shell.ok("app", "deploy", shop, "--verbose")
    summary, *lines = (line for line in printed.splitlines() if line.startswith("web: "))
    assert summary.startswith("web: new")
    states = ["waiting: for shop-db.service", "starting", "running"]
    assert [line.partition(": ")[2] for line in lines] in (
        states,
        ["waiting", *states],
        states[1:],
        ["waiting", *states[1:]],
    )
    (shop / "web@.service").write_text((shop / "web@.service").read_text().replace("serve 1", "serve 2"))
    assert "'argosy unit rollout shop-web@.service promote'" in shell.ok("app", "deploy", shop)
    assert shell.ok("app", "rollback", "shop") == "release 2 of shop is rolled back\n"


def test_an_interrupted_command_leaves_the_release_to_the_cluster(shell: Shell, shop: Path) -> None:
    def interrupt(verb: str, args: dict[str, Any]) -> Any:
        if verb == "app.status":
            raise KeyboardInterrupt
        return shell.ask(verb, args)

    shell.relay = interrupt
    result = shell.run("app", "deploy", shop)
    assert result.exit_code == 130 and "the cluster goes on with release 1" in result.stderr
    until(shell, lambda: shell.ask("app.list", {})[0]["state"] == "running")


def test_volumes_and_secrets_stay_unless_their_removal_is_asked_for(shop: Path) -> None:
    def left() -> list[str]:
        volumes = [row["volume"] for row in shell.ask("volume.list", {})]
        return sorted(volumes + [row["name"] for row in shell.ask("secret.list", {})])

    (shop / "secrets").mkdir()
    (shop / "secrets/pw").write_text("first")
    (shop / "store.container").write_text(
        "[Container]\nImage=r.example/db\nNetwork=none\nVolume=data:/data\nSecret=pw\n"
    )
    with open_shell() as shell:
        shell.fleet.has_engines = True
        shell.fleet.machines[0].crash(power=True)
        shell.fleet.machines[0].start()
        shell.world.run(10.0)
        for name in ("shop", "shop-x"):
            shell.ok("app", "deploy", shop, "--name", name)
            shell.fleet.data["m1"][f"{name}.data"] = b"rows"
        assert shell.ok("app", "remove", "shop") == "shop is removed\nkept volumes: shop.data\n"
        assert left() == ["shop-x.data", "shop-x.pw", "shop.data", "shop.pw"]
        assert "deleted secrets: shop.pw" in shell.ok("app", "remove", "shop", "--secrets")
        assert "deleted volumes: shop.data" in shell.ok("app", "remove", "shop", "--volumes")
        assert left() == ["shop-x.data", "shop-x.pw"] and list(shell.fleet.data["m1"]) == ["shop-x.data"]
        assert "unknown application shpo" in shell.run("app", "remove", "shpo", "--volumes").stderr
        shell.ok("app", "remove", "shop-x", "--volumes", "--secrets")
        assert not left() and not shell.fleet.data["m1"] and not stored(shell, SECRETS)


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
    assert "only administrators can change User=" in refusal("app", "deploy", shop)
    (shop / "db.service").write_text(DB)
    (shop / "new.service").write_text(DB)
    assert "not in a container" in refusal("app", "deploy", shop)
    assert [row["who"] for row in shell.ask("app.releases", {"name": "shop"})] == ["root", "ci", "ci"]


def test_asking_for_logs_with_only_a_service_shows_where_its_name_belongs(shell: Shell, shop: Path) -> None:
    shell.ok("app", "deploy", shop)
    assert "'argosy app logs APP web'" in shell.run("app", "logs", "web").stderr
    shell.ok("app", "logs", "shop", "web")
