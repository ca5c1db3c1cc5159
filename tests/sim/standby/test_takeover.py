"""The recovered cluster restores what was lost, starts it, and leaves stopped what cannot return."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.leader.volumes import volume_operations
from actors.operator.verbs.backups.app_backup import INVENTORY
from argosy_core.rules.ingress.records import UNIT as INGRESS
from argosy_core.rules.standby.takeover import Stage, Survivors
from kernel.errors import Failed
from kernel.ports.protocols import VolumeError

from ..apps.data.test_unnamed_data import declare
from ..journeys import project
from ..journeys.backups import ADDRESS
from ..journeys.project import FILES, ROWS, SERVER
from ..journeys.site import Site
from ..ports.volumes import SimVolumes
from ..steering.cloud import ADDRESS as FLOATING
from ..steering.cloud import TOKEN, SimCloud, add_providers, address_of
from .takeover import ON_FIRST, Servers, database, open_servers, shop

SAVED = {ROWS: "saved", FILES: "saved"}


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    with open_servers(tmp_path) as made:
        yield made


def stages(rows: dict) -> dict[str, Stage]:
    return {name: row.stage for name, row in rows.items() if name != INGRESS or row.stage is not Stage.DONE}


def test_what_has_a_backup_returns_and_the_rest_stays_stopped_with_its_reason(servers: Servers) -> None:
    site = servers.site
    servers.deploy("shop", shop())
    servers.back_up("shop")
    servers.deploy("blog", database() | {"web": {"image": project.image_of(0), **SERVER}})
    site.containers.write("blog", "unsaved")
    servers.deploy("idle", database())
    servers.back_up("idle")
    site.ok("app", "stop", "idle")
    servers.deploy("paths", database(volumes=[f"/srv/rows:{ROWS}"]))
    servers.deploy("pinned", {"web": {"image": project.image_of(0), **SERVER, **ON_FIRST}})
    servers.settle()
    with pytest.raises(Failed, match="not the standby"):
        servers.plan()
    servers.lose_first()
    migrations = len(site.containers.migrations)

    plan = servers.order()
    assert plan.stopped == ("blog", "paths")
    volumes = {one.volume: one for one in plan.volumes}
    assert volumes["shop.rows"].backup[:8] == site.backups.ids("shop")[-1]
    assert volumes["shop.rows"].copy_time == volumes["shop.rows"].data_time > 0
    assert "/srv/rows" in str(plan.volumes) and "cannot run on m2" in str(plan.notes)

    site.proxies["m2"].can_connect = False
    site.world.run(10)
    assert servers.data("shop") == SAVED
    waiting = {row.name: row for row in servers.progress().rows}["shop"]
    assert (waiting.stage, waiting.detail) == (Stage.STARTING, "the route shop.test does not answer yet")
    assert "takeover" in site.ok("cluster", "operations")
    assert "is being taken over" in site.run("app", "stop", "shop").output
    assert site.ask(INVENTORY.name, {"name": "shop"}) is None, "a backup waits"
    advice = str(site.ask("doctor", {}))
    assert "during the takeover" in advice and "blog stays stopped" in advice
    assert "volume restore" not in advice and "start blog" not in advice
    site.proxies["m2"].can_connect = True

    rows = servers.finish()
    stopped = dict.fromkeys(("blog", "paths", "pinned"), Stage.STOPPED)
    assert stages(rows) == {"shop": Stage.DONE, "idle": Stage.DONE, **stopped}
    assert len(site.containers.migrations) == migrations, "the backup has the work of that job"
    assert {one.application for one in site.containers.running()} == {"shop"}
    assert site.fleet.data["m2"]["idle.rows"].endswith(b"saved") and "blog.rows" not in site.fleet.data["m2"]
    assert "argosy volume forget blog.rows" in site.ask("app.status", {"name": "blog"})["detail"]

    site.ok("volume", "forget", "blog.rows")
    assert servers.retry()["blog"].stage is Stage.DONE
    assert servers.data("blog") == {ROWS: ""}
    site.ok("app", "remove", "paths", "--yes")
    site.world.run(1)
    assert "stays stopped" not in str(site.ask("doctor", {}))


def test_it_survives_kills_and_repeats_the_migration_that_the_backup_lacks(servers: Servers) -> None:
    site = servers.site
    servers.deploy("shop", shop())
    servers.back_up("shop")
    servers.deploy("shop", shop(2), "--no-backup")
    servers.settle()
    servers.lose_first()
    migrations = len(site.containers.migrations)
    servers.order()
    standby = site.machines["m2"]
    seen = set()

    def step() -> object:
        replica = standby.host.raft.view
        live = replica.store.live if replica is not None else {}
        phases = [item.value.partition(b'"phase"')[2][:8] for key, item in live.items() if b"volume-operations/" in key]
        return (*phases, *(item.value for key, item in live.items() if key.endswith(b"/takeover/")))

    def is_new() -> bool:
        running = {one.service for one in site.containers.running("shop")}
        assert "web" not in running or len(site.containers.migrations) > migrations
        return len(step()) > 0 and step() not in seen

    while site.world.run_until(is_new, 8):
        seen.add(step())
        standby.crash(power=False)
        standby.start()
    assert len(seen) > 8
    assert stages(servers.finish()) == {"shop": Stage.DONE}
    assert servers.data("shop") == SAVED
    assert len(site.containers.migrations) == migrations + 1


@pytest.mark.parametrize(("survivors", "rows"), [(Survivors.KEEP, "later"), (Survivors.RESTORE, "saved")])
def test_the_user_chooses_what_becomes_of_a_survivor(servers: Servers, survivors: Survivors, rows: str) -> None:
    site = servers.site
    servers.deploy("shop", shop())
    site.ok("machine", "undrain", "m2")
    site.ok("volume", "move", "shop.rows", "m2")
    servers.back_up("shop")
    servers.settle()
    servers.lose_first()
    assert servers.plan().undecided == ("shop",)
    servers.order(survivors=survivors)

    def check() -> None:
        found = servers.data("shop")
        assert FILES not in found or found == {ROWS: rows, FILES: "saved"}

    assert stages(servers.finish(check)) == {"shop": Stage.DONE}
    assert servers.data("shop") == {ROWS: rows, FILES: "saved"}
    kept = [data for name, data in site.fleet.data["m2"].items() if name.endswith("shop.rows:old")]
    assert kept == ([b"/rows later"] if survivors is Survivors.RESTORE else [])


@pytest.mark.parametrize(("survivors", "rows"), [(Survivors.KEEP, "later"), (Survivors.RESTORE, "saved")])
def test_a_volume_whose_move_has_all_data_has_survived(servers: Servers, survivors: Survivors, rows: str) -> None:
    site = servers.site
    servers.deploy("shop", shop())
    servers.back_up("shop")
    servers.settle()
    site.ok("volume", "move", "shop.rows", "m2", "--no-block")
    live = site.machines["m2"].host.raft.view.store.live
    assert site.world.run_until(lambda: any(b'"switching"' in item.value for item in live.values()), 30)
    servers.lose_first()
    assert servers.plan().undecided == ("shop",)
    servers.order(survivors=survivors)
    assert stages(servers.finish()) == {"shop": Stage.DONE}
    assert servers.data("shop") == {ROWS: rows, FILES: "saved"}


def test_a_cache_on_the_standby_needs_no_choice_but_follows_one(
    servers: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = servers.site
    declare(monkeypatch, FILES)
    cache = {"image": project.image_of(0), "x-argosy": {"on_volume_loss": "start-empty"}, **SERVER}
    servers.deploy("shop", database(volumes=[f"rows:{ROWS}", "up:/files"]) | {"cache": cache})
    site.ok("machine", "undrain", "m2")
    site.ok("volume", "move", "shop.cache_1_files", "m2")
    servers.back_up("shop")
    servers.settle()
    servers.lose_first()
    plan = servers.plan()
    assert not plan.undecided and "shop.cache_1_files keeps data that is newer" in str(plan.notes)
    servers.order(survivors=Survivors.RESTORE)
    assert stages(servers.finish()) == {"shop": Stage.DONE}
    assert site.fleet.data["m2"]["shop.cache_1_files"].endswith(b"saved")


@pytest.mark.parametrize("way_back", ["rollback --data", "restore", "restore --data-only"])
def test_data_that_the_user_has_discarded_does_not_return(servers: Servers, way_back: str) -> None:
    site = servers.site
    servers.deploy("shop", shop())
    servers.back_up("shop")
    site.containers.write("shop", "saved")
    servers.deploy("shop", shop(2))
    servers.back_up("shop", "ruined")
    servers.settle()
    options = ["--snapshot", site.backups.ids("shop")[0]] if "restore" in way_back else []
    site.ok("app", *way_back.split(), "shop", *options, "--yes")
    if "--data-only" in way_back:
        site.ok("app", "start", "shop")
    site.world.run(6)
    servers.lose_first()
    plan = servers.order()
    assert all(one.copy_time == one.data_time for one in plan.volumes)
    assert f"{site.backups.ids('shop')[-1]} has data that a restore or a rollback has replaced" in str(plan.notes)
    servers.finish()
    assert servers.data("shop") == SAVED


@pytest.mark.parametrize("is_undone", [False, True])
def test_the_restore_of_one_volume_sets_only_that_back_however_long_ago_it_was(
    servers: Servers, monkeypatch: pytest.MonkeyPatch, is_undone: bool
) -> None:
    site = servers.site
    monkeypatch.setattr(volume_operations, "FORGET_S", 1.0)
    servers.deploy("shop", shop())
    servers.back_up("shop")
    servers.back_up("shop", "newer")
    servers.settle()
    first = min(site.ask("volume.backups", {"volume": "shop.rows"}), key=lambda snapshot: snapshot["time"])
    site.ok("volume", "restore", "shop.rows", "--snapshot", first["id"], "--yes", *([] if is_undone else ["--no-keep"]))
    if is_undone:
        servers.back_up("shop", "rejected")
        (kept,) = set(re.findall(r"before-restore-\w+", site.ok("volume", "snapshots", "shop.rows")))
        site.ok("volume", "restore", "shop.rows", "--snapshot", kept, "--yes")
    monkeypatch.setattr(volume_operations, "KEPT_S", 1.0)
    site.world.run(6)
    servers.lose_first()
    assert all(one.copy_time == one.data_time for one in servers.order().volumes)
    servers.finish()
    assert servers.data("shop") == (
        {ROWS: "newer", FILES: "rejected"} if is_undone else {ROWS: "saved", FILES: "newer"}
    )


@pytest.mark.parametrize(
    ("folder", "survivor", "runs"), [(ROWS, "up", 1), ("/var/lib/mysql", "up", 1), ("/var/lib/mysql", "rows", 0)]
)
def test_a_job_that_names_no_data_runs_again_unless_the_database_is_kept(
    servers: Servers, folder: str, survivor: str, runs: int
) -> None:
    site = servers.site
    db = database(volumes=[f"rows:{folder}"])
    servers.deploy("shop", shop(**db, migrate={"image": project.image_of(1)}))
    site.fleet.data["m1"].setdefault("shop.rows", b"tables")
    servers.back_up("shop")
    servers.deploy("shop", shop(2, **db, migrate={"image": project.image_of(2)}), "--no-backup")
    site.ok("machine", "undrain", "m2")
    site.ok("volume", "move", f"shop.{survivor}", "m2")
    servers.settle()
    servers.lose_first()
    migrations = len(site.containers.migrations)
    servers.order(survivors=Survivors.KEEP)
    assert stages(servers.finish()) == {"shop": Stage.DONE}
    assert len(site.containers.migrations) == migrations + runs


def test_doctor_asks_for_the_first_server_until_it_is_back(servers: Servers) -> None:
    site = servers.site
    servers.deploy("shop", shop())
    servers.back_up("shop")
    servers.settle()
    site.ok("doctor", "--accept", "quorum-margin")
    servers.lose_first()
    servers.order()
    servers.finish()
    advice = site.run("doctor").output
    assert "add it again as the new standby" in advice and "three voters" not in advice
    servers.bring_back()
    assert "new standby" not in site.run("doctor").output


def test_a_repository_that_fails_holds_up_no_other_and_the_copies_can_replace_it(
    servers: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = servers.site
    for name in ("blog", "wiki"):
        servers.deploy(name, database())
        servers.back_up(name)
    servers.settle()
    servers.lose_first()
    with monkeypatch.context() as patch:
        patch.delitem(site.fleet.repositories, ADDRESS)
        plan = servers.plan()
        assert plan.stopped == ("blog", "wiki") and all(one.is_only_copy for one in plan.volumes)
        assert "--use-copies" in plan.volumes[0].obstacle and not servers.plan(uses_copies=True).stopped
    fetch = SimVolumes.fetch

    def fail_for_blog(port: SimVolumes, volume: str, *rest: object) -> None:
        if volume == "blog.rows":
            raise VolumeError("restic: connection refused")
        fetch(port, volume, *rest)

    monkeypatch.setattr(SimVolumes, "fetch", fail_for_blog)
    servers.order()
    rows = servers.finish()
    assert stages(rows) == {"blog": Stage.FAILED, "wiki": Stage.DONE}
    assert "connection refused" in rows["blog"].detail and "--use-copies" in rows["blog"].detail
    assert servers.retry()["blog"].stage is Stage.FAILED and not servers.data("blog")
    del site.fleet.repositories[ADDRESS]
    assert servers.retry(uses_copies=True)["blog"].stage is Stage.DONE
    assert servers.data("blog") == {ROWS: "saved"}


def test_a_release_in_progress_is_undone_and_the_standby_gets_the_ingress(servers: Servers) -> None:
    site = servers.site
    servers.deploy("shop", shop())
    servers.back_up("shop")
    servers.settle()
    site.ok("machine", "metadata", "m1", "edge=yes")
    site.ok("ingress", "enable", "--machine-metadata", "edge=yes")
    site.ok("machine", "drain", "m2", "--no-block")
    migrations = len(site.containers.migrations)
    servers.deploy("shop", shop(2, extra={"image": project.image_of(0), **SERVER}), "--no-block", "--no-backup")
    assert site.world.run_until(lambda: len(site.containers.migrations) > migrations, 30)
    servers.lose_first()
    notes = str(servers.order().notes)
    assert "release 2 of shop was under way" in notes and "ingress" in notes and "drained" in notes
    assert stages(servers.finish()) == {"shop": Stage.DONE}
    images = {one.service: one.image.partition("@")[0] for one in site.containers.running("shop")}
    assert images == {"db": project.DATABASE, "web": project.image_of(1)}
    assert len(site.containers.migrations) == migrations + 1
    assert site.ask("app.status", {"name": "shop"})["state"] == "running"
    servers.deploy("shop", shop(2))


def test_each_server_takes_over_in_turn_with_the_address_and_the_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clouds = []
    prepare = Site.prepare

    def in_cloud(site: Site) -> None:
        prepare(site)
        clouds.append(SimCloud(site.world, ["m1", "m2"]))
        add_providers(site.fleet, monkeypatch, clouds[0])

    monkeypatch.setattr(Site, "prepare", in_cloud)
    with open_servers(tmp_path) as servers:
        site, (cloud,) = servers.site, clouds
        servers.deploy("shop", shop())
        servers.settle()
        provider = {"floating_provider": "hetzner", "floating_addresses": [FLOATING], "floating_token": TOKEN}
        site.ask("ingress.enable-with-provider", provider)
        names = {"names": [project.HOST], "zones": ["test"], "provider": "rfc2136", "credentials": TOKEN}
        site.ask("ingress.dns.enable", names)
        for text in ("first", "second"):
            servers.back_up("shop", text)
            site.world.run(12)
            servers.lose_first()
            servers.order()
            assert stages(servers.finish()) == {"shop": Stage.DONE}
            assert servers.data("shop") == {ROWS: text, FILES: text}
            assert cloud.holder == servers.standby
            assert cloud.records[project.HOST] == (address_of(servers.standby),)
            if text == "first":
                servers.bring_back()
