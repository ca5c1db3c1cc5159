"""What ``unit`` commands, and other applications, do to an application's units during and between releases."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.operator.command import Command
from kernel.sim import Faults, World

from ..stage import Stage
from .shop import MIGRATE, Shop, files, service
from .shop import WEB as WEB_FILE

DB, WEB = "shop-db.service", "shop-web@.service"
COMMANDS: dict[str, tuple[str, dict[str, Any]]] = {
    "rollback": ("unit.rollback", {"unit": WEB}),
    "scale up": ("unit.scale", {"unit": WEB, "count": 5}),
    "scale down": ("unit.scale", {"unit": WEB, "count": 1}),
    "stop": ("unit.stop", {"units": ["shop-web@1"]}),
    "destroy instance": ("unit.destroy", {"units": ["shop-web@1"]}),
    "destroy template": ("unit.destroy", {"units": [WEB]}),
    "apply": ("unit.apply", {"files": files(web="9")[-1:], "set": "other"}),
}


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    with World(1, Faults()) as world:
        made = Shop(Stage(world, 1, size=1), monkeypatch)
        made.deploy(2)
        yield made


def test_the_next_deployment_undoes_each_command(shop: Shop) -> None:
    shop.deploy(2, web="2")
    for name, (verb, arguments) in COMMANDS.items():
        shop.fleet.do(verb, **arguments)
        shop.stage.wait(lambda: all(row["ended"] for row in shop.fleet.do("unit.rollouts")))
        release = shop.deploy(2, web="2")
        assert (release["state"], list(release["changes"])) == ("current", [WEB]), name
        shop.settles_on(web="2", replicas=2)
        assert not [start for start in shop.started if not start.startswith("web")], name
    shop.fleet.do("unit.scale", unit=WEB, count=3)
    shop.fleet.do("unit.destroy", units=[WEB, DB])
    shop.fleet.do("unit.submit", files=files()[:1])
    shop.fleet.do("app.remove", name="shop")
    assert not shop.stored()


@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_during_a_release_leaves_one_release_whole(shop: Shop, name: str) -> None:
    shop.begin(2, db="2", web="2")
    shop.stage.wait(lambda: "web@1 2" in shop.started)
    shop.fleet.do(COMMANDS[name][0], **COMMANDS[name][1])
    is_undone = name in ("destroy template", "rollback", "apply")
    assert shop.ended()["state"] == ("failed" if is_undone else "current")
    version = "1" if is_undone else "2"
    shop.settles_on(version, version, replicas=2)
    assert shop.begin(2, db=version, web=version)["changes"] == 0


def test_a_set_of_unit_apply_takes_no_unit_from_an_application(shop: Shop) -> None:
    other = {"name": "other.service", "content": "[Service]\nExecStart=/bin/serve 1\n"}
    [warning] = shop.fleet.do("unit.apply", files=[other, files()[0]], set="mine")["warnings"]
    assert "belongs to the application shop" in warning
    shop.fleet.do("unit.apply", files=[other], set="mine", prune=True)
    assert DB in shop.stored() and shop.begin(2)["changes"] == 0


def test_two_applications_never_share_a_unit(shop: Shop) -> None:
    """``shop`` with ``a-b`` and ``shop-a`` with ``b`` both want ``shop-a-b``, here at the same moment."""
    theirs = [{"name": "shop-a-b.service", "content": service("9").replace("=shop", "=shop-a")}]
    ours = {"name": "shop", "files": files(**{"a-b": "1"}), "replicas": {WEB: 2}}
    for arguments in (ours, {"name": "shop-a", "files": theirs}):
        shop.fleet.machines[0].host.control.ask(Command("app.deploy", arguments), block=False)
    shop.world.run(10)
    winner = shop.stored()["shop-a-b.service"].set.removeprefix("app:")
    loser = {"name": "shop-a", "files": theirs} if winner == "shop" else ours
    assert f"belongs to the application {winner};" in shop.refusal("app.deploy", **loser)
    shop.refusal("app.remove", name=loser["name"])
    assert "a-b" in shop.running()


def test_of_two_deployments_at_once_one_is_refused(shop: Shop) -> None:
    control = shop.fleet.machines[0].host.control
    asked = [
        control.ask(Command("app.deploy", {"name": "shop", "files": files(db=v), "replicas": {WEB: 2}}), block=False)
        for v in "23"
    ]
    shop.world.run_until(lambda: all(one.done for one in asked), 5)
    [refused] = [one for one in asked if one.error is not None]
    assert "release 2 of shop is being deployed" in str(refused.error)
    assert shop.ended()["release"] == 2
    shop.settles_on(db="32"[asked.index(refused)], replicas=2)


def test_a_rollback_passes_over_a_release_that_has_only_started_units(shop: Shop) -> None:
    shop.deploy(2, db="2")
    shop.fleet.do("unit.stop", units=["shop-web@1"])
    shop.deploy(2, db="2")
    shop.fleet.do("app.rollback", name="shop")
    assert shop.ended()["restores"] == 1


@pytest.mark.parametrize("remains", ["yes", "no"])
def test_after_a_rollback_an_old_job_runs_only_if_a_command_names_it(shop: Shop, remains: str) -> None:
    def texts(version: str) -> dict[str, str]:
        job = MIGRATE.format(version).replace("RemainAfterExit=yes", f"RemainAfterExit={remains}")
        return {"db": service(), "migrate": job, "web@": WEB_FILE.format(1)}

    assert not shop.outcome(texts("2")) and shop.outcome(texts("bad"))
    shop.stage.do("unit.start", "shop-web@1")
    shop.stage.do("unit.restart", "shop-db")
    shop.stage.do("unit.stop", "shop-db")
    shop.stage.do("unit.start", "shop-web@1", "shop-web@2")
    shop.settles_on(replicas=2)
    assert "migrate 2" not in shop.started
    shop.stage.do("unit.restart", "shop-migrate")
    assert "migrate 2" in shop.started


def test_an_application_is_removed_during_a_release(shop: Shop) -> None:
    shop.begin(2, web="2", cache="1")
    shop.stage.wait(lambda: "web@1 2" in shop.started)
    shop.fleet.do("app.remove", name="shop")
    assert not shop.stored() and not shop.running()
    assert shop.deploy()["release"] == 1
