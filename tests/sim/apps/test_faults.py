"""Whatever fails during a release, the application ends wholly on the old release or wholly on the new one."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.records import APPS
from argosy_core.rules.records import Desired
from argosy_core.rules.unitfile.dialect import unmarked
from kernel.sim import World

from ..fleet import _disturb, _heal, faults_of
from ..seeds import few_of
from ..stage import Stage
from .shop import MIGRATE, Shop, arguments, container, service

AFTER = "[Unit]\nRequires=shop-migrate.service\nAfter=shop-migrate.service shop-db.service\n"
#: The files that may get a version that fails, in turn.
BREAKS = ("", "migrate", "", "web@", "", "db", "", "cache")


def texts(version: str, bad: str, order: str) -> dict[str, str]:
    """The second version updates each kind of unit, and has a cache in place of the mailer."""

    def of(name: str) -> str:
        return "bad" if name == bad else version

    extra = "mail" if version == "1" else "cache"
    return {
        "db": service(of("db")),
        "migrate": MIGRATE.format(of("migrate")),
        "web@": service(of("web@"), "Port=http\nHealthCheck=http://:PORT/\n" + AFTER, f"order {order}"),
        "box": container(version, "[Service]\nRestart=always\n"),
        "clean": f"[Service]\nType=oneshot\nExecStart=/bin/migrate {version}\n[X-Argosy]\nApplication=shop\n",
        "clean.timer": f"[Timer]\nOnActiveSec={version}d\n",
        extra: service(of(extra)),
    }


def disturb(shop: Shop) -> None:
    """Any fault of the fleet's tests, or one that is aimed at those who carry out the release."""
    fleet, world = shop.fleet, shop.world
    leaders = [machine for machine in fleet.machines if machine.alive and machine.host.raft.view.leads]
    kind = world.random.choice(("any", "any", "leader", "actor"))
    if kind == "any" or not leaders:
        _disturb(fleet)
    elif kind == "leader":
        leader = leaders[0]
        leader.crash(power=False)
        world.call_later(world.random.random() * 3, lambda: leader.alive or leader.start())
    else:
        leaders[0].host.system.find(world.random.choice(("releases", "rollouts", "scheduler"))).kill()


@pytest.mark.parametrize("seed", few_of(range(16), 1))
def test_a_release_is_all_or_nothing(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Faults last for as long as the release does, and so they also hit its return.  No client follows it."""
    with World(seed, faults_of(seed)) as world:
        shop = Shop(Stage(world, seed, before=lambda fleet: setattr(fleet, "has_engines", True)), monkeypatch)
        fleet, draw = shop.fleet, world.random
        bad, order = BREAKS[seed % len(BREAKS)], draw.choice(("stop-first", "start-first"))
        old, new = texts("1", "", order), texts("2", bad, order)
        instances = [f"web@{n}" for n in (1, 2, 3, "surge-1")]
        fleet.books.kept = {f"shop-{name}.service" for name in (*old, *new, *instances)}
        shop.release(old, 2)
        assert shop.ended(120)["state"] == "current"
        fleet.wanted = {"shop-web@1.service"}  # operators stop and restart it meanwhile
        shop.release(new, 3)
        if seed % 5 == 4:
            world.call_later(
                draw.random() * 12, lambda: is_deploying(shop) and fleet.command("app.rollback", name="shop")
            )
        for _ in range(12):
            world.run(draw.random() * 4)
            if not is_deploying(shop):
                break
            disturb(shop)
        _heal(fleet)
        release = shop.ended(400)

        is_live = release["state"] == "current"
        assert not (is_live and bad) and shop.status()["release"] == (2 if is_live else 1), release
        files, replicas, version = (new, 3, "2") if is_live else (old, 2, "1")
        wanted = {file["name"]: file["content"] for file in arguments(files)["files"]}
        wanted |= {f"shop-web@{n}.service": files["web@"] for n in range(1, replicas + 1)}
        world.run(1)
        stored = shop.stored()
        assert {unit: unmarked(record.content) for unit, record in stored.items()} == wanted, release
        idle = {unit for unit, record in stored.items() if record.desired is not Desired.LAUNCHED}
        assert idle == {"shop-web@.service", "shop-clean.service"}, release
        assert all(row["ended"] for row in fleet.do("unit.rollouts"))
        running = dict.fromkeys(["db", "cache" if is_live else "mail", *instances[:replicas]], version)
        shop.stage.wait(lambda: shop.running() == running | {"box": version}, 60)
        shop.stage.wait(lambda: shop.status()["state"] == "running")

        starts, job = shop.started, "migrate bad" if bad == "migrate" else "migrate 2"
        first = next((at for at, start in enumerate(starts) if start.endswith((" 2", " bad"))), len(starts))
        assert starts[first : first + 1] in ([], [job]), "a service was changed before the job"
        assert bad != "migrate" or not [start for start in starts if start.endswith(" 2")]
        assert not [start for start in starts if start.startswith("clean")]
        assert "migrate 1" not in starts[first:]


def is_deploying(shop: Shop) -> bool:
    """Whether any replica has a release that has not ended."""
    stores = [machine.host.raft.view.store for machine in shop.fleet.machines if machine.alive]
    return not stores or any(
        b'"deployment"' in item.value for store in stores if (item := store.live.get(APPS + b"shop"))
    )
