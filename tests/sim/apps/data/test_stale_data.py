"""Compose's old containers do not return, and data that was copied before is not adopted again unasked."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy.control.handlers.deployment import app_releases
from argosy_core.rules.volumes.usage import Volumes
from kernel.errors import Failed
from kernel.ports.findings import ComposeContainer
from kernel.ports.protocols import VolumeError

from ...ports.volumes import SimVolumes
from .test_host_paths import MOUNT, PATH, VOLUME, Site, shop

__all__ = ["shop"]
ADOPT = f"--adopt-path={PATH}"
CONTAINERS = [
    ComposeContainer("db", "shop-db-1", "shop", "db", "always", sources=(PATH,)),
    ComposeContainer("web", "shop-web-1", "shop", "web", "always"),
    ComposeContainer("running", "shop-web-2", "shop", "web", "always", is_running=True),
    ComposeContainer("omitted", "shop-proxy-1", "shop", "proxy", "always"),
    ComposeContainer("stranger", "blog-web-1", "blog", "web", "always"),
]


@pytest.fixture
def switched_off(shop: Site) -> set[str]:
    """Give m2 the containers, and return the ids of those whose restart policy is off."""
    off: set[str] = set()
    search = SimVolumes.search

    def with_containers(port, cluster, question):
        there = CONTAINERS if port._machine.name == "m2" and question.returning else []
        return replace(
            search(port, cluster, question), returning=tuple(found for found in there if found.id not in off)
        )

    def switch(port, policies, is_on, revision):
        (off.difference_update if is_on else off.update)(policies)

    shop.patch.setattr(SimVolumes, "search", with_containers)
    shop.patch.setattr(SimVolumes, "switch_restarts", switch)
    shop.write(db=MOUNT, web="")
    return off


@pytest.mark.parametrize("options", [(), (ADOPT,)], ids=["in place", "copied"])
def test_only_the_stopped_containers_that_a_release_replaces_are_retired(shop: Site, switched_off, options):
    undo = "'docker update --restart=always shop-db-1 shop-web-1'"
    assert undo in shop.run(1, "plan", *options) and not switched_off
    assert undo in shop.deploy(*options)
    shop.stage.world.run(2)
    assert switched_off == {"db", "web"}
    fix = shop.problems()["old-containers/shop/m2"]["fix"]
    assert fix == "docker update --restart=no shop-web-2 && docker stop shop-web-2"


def test_a_release_that_takes_no_data_retires_nothing(shop: Site, switched_off):
    shop.data["m2"]["shop_rows"] = b"rows"
    shop.write(db="rows:/data", web="")
    shop.deploy("--no-adopt")
    assert not switched_off


def test_they_stay_retired_if_a_failed_release_has_started_a_service(shop: Site, switched_off):
    shop.fails = True
    shop.run(1, "deploy", ADOPT)
    shop.stage.world.run(2)
    assert shop.mounted and switched_off == {"db", "web"}


def test_the_cluster_puts_the_policies_back_if_nothing_has_started_even_without_the_client(shop: Site, switched_off):
    shop.patch.setattr(
        "argosy_core.rules.apps.releases.release._Turn._fetch", lambda turn: turn._step()
    )  # an endless pull
    shop.deploy(ADOPT, "--no-block")
    shop.stage.machine("m2").crash(power=True)
    shop.stage.world.run(5)
    shop.shell.ok("app", "rollback", "shop", "--no-block")
    shop.stage.world.run(2)
    assert switched_off
    shop.stage.machine("m2").start()
    shop.stage.wait(lambda: not switched_off, 90)


def test_a_release_that_is_refused_at_the_last_moment_puts_them_back(shop: Site, switched_off):
    async def refuse(*_):
        assert switched_off
        raise Failed("another operation has begun")

    shop.patch.setattr(app_releases, "_commit", refuse)
    assert "another operation" in shop.refusal(ADOPT) and not switched_off


def test_nothing_is_deployed_if_they_cannot_be_retired(shop: Site, switched_off):
    def fail(*_):
        raise VolumeError("the engine does not answer")

    shop.patch.setattr(SimVolumes, "switch_restarts", fail)
    assert "on m2: the engine does not answer; nothing was deployed" in shop.refusal(ADOPT)


@pytest.mark.parametrize(
    ("mount", "option", "copy"), [(MOUNT, ADOPT, VOLUME), ("rows:/data", "--adopt-project=shop", "shop.rows")]
)
def test_a_second_copy_of_the_same_data_needs_a_choice_and_each_advice_works(shop: Site, mount, option, copy):
    shop.data["m2"]["shop_rows"] = b"rows"
    shop.write(db=mount)
    shop.deploy(option)
    shop.data["m2"][copy] = b"later rows"
    shop.shell.ok("app", "remove", "shop")
    shop.folder = shop.folder.rename(shop.folder.with_name("store"))
    assert f"was copied into {copy} earlier" in shop.refusal(option, "--adopt-from=m2", "--name=store")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Volumes, "all_operations", lambda _: [])  # as after a week
        assert f"deploy with '--name shop', or mount a volume with 'name: {copy}'" in shop.refusal(
            option, "--name=store"
        )

    shop.deploy(option, "--name=shop")
    assert shop.volumes() == [copy] and shop.data["m2"][copy] == b"later rows"
    shop.shell.ok("app", "remove", "shop")

    shop.write({"kept": {"name": copy}}, db="kept:/data")
    shop.deploy()
    assert shop.machines() == {"db": "m2"} and shop.data["m2"][copy] == b"later rows"
    shop.shell.ok("app", "remove", "store")

    shop.write(db=mount)
    shop.deploy(option, "--adopt-again", "--name=store")
    assert shop.data["m2"][copy.replace("shop", "store", 1)] == b"rows"
