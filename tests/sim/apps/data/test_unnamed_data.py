"""Releases of Compose files whose services have volumes of images, or keep running without a lease."""

from __future__ import annotations

import pytest

from actors.operator.verbs.image import Declared

from .test_data import Author, shop

__all__ = ["shop"]


def declare(monkeypatch: pytest.MonkeyPatch, *paths: str) -> None:
    monkeypatch.setattr("argosy.cli.images.volumes._ask", lambda *_: Declared(list(paths)))


@pytest.mark.parametrize("mounts", [[], ["/data"]])
def test_one_replica_keeps_the_volume(shop: Author, monkeypatch: pytest.MonkeyPatch, mounts: list[str]) -> None:
    declare(monkeypatch, "/data")
    shop.write(redis={"volumes": mounts})
    shop.deploy()
    home = shop.machines()["redis"]
    shop.write(redis={"volumes": mounts, "deploy": {"replicas": 1}})
    assert "behind" not in shop.deploy("--name=shop") and list(shop.machines().values()) == [home]
    assert len(shop.shell.fleet.do("volume.list")) == 1


def test_a_rename_says_how_to_keep_the_volume(shop: Author, monkeypatch: pytest.MonkeyPatch) -> None:
    declare(monkeypatch, "/data")
    shop.write(redis="")
    shop.deploy()
    home = shop.machines()["redis"]
    shop.write(cache="")
    assert "To keep the data, mount a volume with 'name: shop.redis_1_data'" in shop.run(1, "plan", "--name=shop")
    shop.write({"old": {"name": "shop.redis_1_data"}}, cache="old:/data")
    assert "behind" not in shop.deploy("--name=shop") and shop.machines() == {"cache": home}


def test_a_rollback_to_a_release_without_the_name_warns(shop: Author, monkeypatch: pytest.MonkeyPatch) -> None:
    shop.write(redis="")
    for paths in ([], ["/data"]):
        declare(monkeypatch, *paths)
        shop.deploy()
    said = shop.shell.ok("app", "rollback", "shop")
    assert "behind in the volume shop.redis_1_data" in said and "may start with an empty /data" in said


@pytest.mark.parametrize("seconds", [0, 10])
@pytest.mark.parametrize("mount", ["rows:/data", "/srv/rows:/data"])
def test_a_rename_during_a_partition_gives_no_second_writer(shop: Author, mount: str, seconds: int) -> None:
    shop.write(db=mount)
    shop.deploy()
    world, home, counts = shop.shell.world, shop.machines()["db"], set()
    world.on_step = lambda: counts.add(len(shop.machines()))
    world.partition({home})
    world.run(seconds)
    shop.write(base=mount)
    shop.shell.run("app", "deploy", shop.folder, "--name=shop", "--no-block")
    world.run(60)
    assert shop.machines() == {"db": home}
    world.heal()
    world.run(60)
    shop.deploy("--name=shop")
    assert shop.machines() == {"base": home} and max(counts) == 1
