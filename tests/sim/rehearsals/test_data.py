"""No deployment, rehearsal or update passes on the wrong data."""

from __future__ import annotations

from msgspec.structs import replace

from .theatre import DB, TEST, URL, container, theatre

__all__ = ["theatre"]
PG_17 = {"PG_MAJOR": "17", "PGDATA": "/var/lib/postgresql/data"}
PG_18 = {"PG_MAJOR": "18", "PGDATA": "/var/lib/postgresql/18/docker"}


def deploy_database(theatre):
    theatre.publish("17", DB, **PG_17)
    theatre.write(db=container(DB, "Volume=pg:/var/lib/postgresql/data\n"))
    theatre.app("deploy")


def build_on(theatre, version, distribution):
    images = theatre.engines["m1"].images
    name = next(name for name, image in images.items() if theatre.versions[image.digest] == version)
    images[name] = replace(images[name], c_library=distribution)


def test_a_deployment_stops_before_it_leaves_a_database_behind(theatre):
    deploy_database(theatre)
    theatre.publish("18", DB, **PG_18)
    assert "'app deploy' stops without" in theatre.app("plan", "--pull", status=1)
    for options in ((), ("--rehearse",)):
        said = theatre.app("deploy", "--pull", *options, status=1)
        assert "leave the existing data behind in shop.pg" in said and "--allow-incompatible-data" in said
    assert (theatre.production("db"), theatre.runs()) == (["17"], [])
    assert "warning: db:" in theatre.app("deploy", "--pull", "--allow-incompatible-data")
    theatre.app("rollback")
    assert theatre.production("db") == ["17", "18", "17"]


def test_a_deployment_stops_if_only_the_data_path_changes(theatre):
    deploy_database(theatre)
    theatre.write(
        db=container(DB, "Volume=pg:/var/lib/postgresql/data\nEnvironment=PGDATA=/var/lib/postgresql/data/pg\n")
    )
    assert "leave the existing data behind in shop.pg" in theatre.app("deploy", status=1)
    assert theatre.production("db") == ["17"]


def test_nothing_advises_a_pull_of_another_major_version(theatre):
    deploy_database(theatre)
    theatre.ask("notify.add", {"url": URL, "name": "hook"})
    theatre.app("update", "--every", "weekly")
    theatre.publish("18", DB, **PG_18)
    texts = [theatre.app("update", status=1), theatre.app("update"), theatre.run("doctor").output]
    for text in texts:
        assert "migration of the data" in text and "--pull" not in text


def test_another_c_library_holds_an_update_and_warns_a_deployment(theatre):
    deploy_database(theatre)
    theatre.publish("17 again", DB, **PG_17)
    build_on(theatre, "17", "Debian 12")
    build_on(theatre, "17 again", "Debian 13")
    for said in (theatre.app("update", status=1), theatre.app("deploy", "--pull")):
        assert "C library of Debian 12 to that of Debian 13" in said and "REINDEX" in said
    assert theatre.outcomes() == ["held"]


def test_an_existing_volume_that_a_release_adds_is_copied(theatre):
    theatre.write(old=container(more="Volume=files:/files\n"))
    theatre.app("deploy")
    (theatre.folder / "shop/old.container").unlink()
    theatre.fleet.data["m1"]["shop.files"] = b"rows"
    theatre.app("deploy")
    theatre.write(web=container(more="Volume=files:/files\n"))
    theatre.app("deploy", "--rehearse", *TEST, "--no-block")
    theatre.await_step("starting the live release")
    clone = theatre.ask("app.rehearsals", {"name": "shop"})["clone"]
    assert theatre.fleet.data["m1"][f"{clone}.files"] == b"rows"
    theatre.await_tidy()
    assert theatre.outcomes() == ["live"] and "was copied too" in theatre.app("rehearsals", "1")
    assert theatre.fleet.data["m1"] == {"shop.files": b"rows"}
