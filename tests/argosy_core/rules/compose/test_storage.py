"""What becomes of mounts, and where services with storage run."""

from __future__ import annotations

from itertools import permutations

import pytest
from msgspec import structs

from argosy_core.rules.apps.project import Import
from argosy_core.rules.files.archive import ARCHIVE_BYTES_MAX
from argosy_core.rules.records import VolumeCopy
from argosy_core.rules.scheduling.placement import Candidate, Placements, choose
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container import companions

from .projects import HOME, bind, created, lines, notes, project, refusal, spec, volume


def test_what_is_only_read_is_shipped() -> None:
    mounts = [
        bind("a.conf", "/a.conf"),
        bind("site", "/site", read_only=True),
        bind("sql", "/docker-entrypoint-initdb.d"),
    ]
    found = project({"web": {"volumes": mounts}}, {"a.conf": b"", "site/index": b"", "sql/a.sql": b""})
    assert {line for line in lines(found) if line.startswith(("File", "Volume"))} == {
        "File=./a.conf,target=/a.conf,mount=rw",
        "File=./site,target=/site",
        "File=./sql,target=/docker-entrypoint-initdb.d",
    }
    assert "warning: web: volumes: ./a.conf is shipped with each release, and writes to it stay" in notes(found)


@pytest.mark.parametrize(("files", "imported"), [({}, False), ({"data/db/": b""}, False), ({"data/db/a": b""}, True)])
def test_a_folder_that_one_service_writes_is_a_volume_for_all(files: dict[str, bytes], imported: bool) -> None:
    services = {"db": {"volumes": [bind("data/db", "/d")]}, "web": {"volumes": [bind("data/db", "/w", read_only=True)]}}
    found = project(services, files)
    assert created(found)["HostConfig"]["Mounts"] == [
        {"Type": "volume", "Source": "data-db-dir", "Target": "/w", "ReadOnly": True}
    ]
    assert found.imports == [Import("data-db-dir.volume", f"{HOME}/data/db")] * imported


def test_a_folder_does_not_take_the_name_of_a_volume() -> None:
    found = project({"web": {"volumes": [bind("data", "/a"), volume("data", "/b")]}}, volumes={"data": {}})
    assert {"Volume=data-dir.volume:/a", "Volume=data.volume:/b"} <= lines(found)
    assert "would both become the volume a-b-dir" in refusal(
        {"web": {"volumes": [bind("a/b", "/a"), bind("a-b", "/b")]}}
    )


def test_replicas_on_one_machine_cannot_share_a_port() -> None:
    service = {"volumes": [volume("one")], "scale": 2, "ports": [{"target": 1, "published": "1"}]}
    assert "services.web.ports: replicas that share storage" in refusal({"web": service})


@pytest.mark.parametrize(
    "mount",
    [
        bind("nginx.conf", "/etc/nginx/nginx.conf"),
        bind("Caddyfile", "/etc/caddy/Caddyfile"),
        bind("a.xyz", "/b.xyz"),
        bind("id_ed25519", "/key"),
        bind("site", "/site", read_only=True),
        bind("site", "/site", bind=None),
    ],
)
def test_a_missing_file_is_an_error(mount: dict[str, object]) -> None:
    assert " is missing; create " in refusal({"web": {"volumes": [mount]}})


def test_data_inside_the_folder_of_another_service_is_refused() -> None:
    services = {"db": {"volumes": [bind("data/db", "/d")]}, "backup": {"volumes": [bind("data", "/b", read_only=True)]}}
    assert "services.backup.volumes: ./data/db is mounted separately from ./data" in refusal(
        services, {"data/db/a": b""}
    )


def test_services_that_share_storage_meet_in_whatever_order_they_start() -> None:
    found = project(
        {
            "a": {"volumes": [volume("one")]},
            "b": {"volumes": [volume("one"), volume("two"), bind("/srv/media", "/m")]},
            "c": {"volumes": [volume("two")], "deploy": {"replicas": 2}},
            "d": {"volumes": [bind("/srv/media/tv", "/m")]},
        }
    )
    deployed = [structs.replace(spec(found, unit), application="shop") for unit in ("a", "c@1", "c@2", "d")]
    for order in permutations(deployed):
        state = Placements({name: Candidate(name, name) for name in ("m1", "m2", "m3")})
        chosen = set()
        for unit in order:
            state.units[unit.name.full] = unit
            machine = choose(unit, state)[0]
            state.place(unit.name.full, machine)
            chosen.add(machine)
            for name in (name for name in unit.volumes if not state.volumes.copies(name)):
                state.volumes.set(name, machine, VolumeCopy(machine, (unit.name.full,)))
        assert chosen == {"m1"}


def test_a_group_has_the_constraints_of_all_its_services() -> None:
    def on(machine: str) -> dict[str, object]:
        return {"volumes": [volume("one")], "deploy": {"placement": {"constraints": [f"node.hostname == {machine}"]}}}

    assert spec(project({"db": on("m2"), "web": {"volumes": [volume("one")]}})).machine_id == "m2"
    assert "pinned to different machines: m2 and m3" in refusal({"db": on("m2"), "web": on("m3")})


def test_only_paths_with_data_tie_a_service_to_its_machine() -> None:
    mounts = [bind("/etc/localtime", "/etc/localtime"), bind("/var/run/docker.sock", "/var/run/docker.sock")]
    found = project({"web": {"volumes": mounts}, "db": {"volumes": [bind("/srv/db", "/d")]}})
    assert (spec(found).volumes, spec(found, "db").volumes) == ((), ("path-srv-db",))
    assert created(found, "db")["HostConfig"]["Binds"] == ["/srv/db:/d"]
    assert "warning: web: volumes: /var/run/docker.sock shows only the containers of one machine" in notes(found)


def test_the_check_of_a_unit_does_not_contradict_the_plan() -> None:
    found = project({"web": {"volumes": [bind("/srv/db", "/d"), volume("old")]}}, volumes={"old": {"external": True}})
    text = found.files["web.container"]
    text += "".join(companions.embedded(name, found.files[name]) for name in ("old.volume", "default.network"))
    assert parser.check("web.service", text) == []


def test_a_single_writer_of_a_share_stops_before_it_is_started_elsewhere() -> None:
    volumes = {"nas": {"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/export"}}}
    assert spec(project({"web": {"volumes": [volume("nas")]}}, volumes=volumes)).on_partition == "stop"
    assert not spec(project({"web": {"volumes": [volume("nas") | {"read_only": True}]}}, volumes=volumes)).on_partition


def test_volumes_with_options() -> None:
    nfs = {"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/export"}}
    local = {"driver_opts": {"type": "none", "o": "bind", "device": f"{HOME}/db"}}
    volumes = {"nas": nfs, "old": {"external": True, "name": "pg"}, "local": local}
    found = project({"web": {"volumes": list(map(volume, volumes))}}, {"db/a": b""}, volumes=volumes)
    assert spec(found).volumes == ("pg", "db-dir")
    assert "External=yes" in lines(found, "old.volume")
    cifs = {"driver_opts": {"type": "cifs", "o": "username=me,password=hunter2", "device": "//nas/a"}}
    assert "o contains a password" in refusal({"web": {"volumes": [volume("nas")]}}, volumes={"nas": cifs})


def test_a_volume_without_a_name_keeps_its_data() -> None:
    scratch = [volume("", target) for target in ("/tmp", "/usr/src/node_modules", "/app/target")]
    services = {"db": {"volumes": [volume("", "/data")]}, "web": {"volumes": [bind("src", "/app"), *scratch]}}
    found = project({**services, "many": {"volumes": [volume("", "/data")], "scale": 2}})
    assert [spec(found, name).volumes for name in ("db", "web")] == [("db-data",), ("src-dir",)]
    assert [spec(found, f"many@{n}").movable_volumes for n in (1, 2)] == [["many_1_data"], ["many_2_data"]]
    assert spec(found, "many@1").on_volume_loss == "start-empty"


def test_a_volume_without_a_name_in_a_mounted_folder_is_kept_once_all_machines_can() -> None:
    services = {"web": {"volumes": [bind("src", "/app"), volume("", "/app/uploads")]}}
    assert spec(project(services)).volumes == ("src-dir", "web_1_app-uploads")
    assert "Volume=/app/uploads" in lines(project(services, is_upgraded=False))


def test_a_service_that_is_tied_to_its_machine_runs_without_a_lease() -> None:
    job = {"volumes": [volume("one")], "deploy": {"mode": "replicated-job"}}
    path = {"volumes": [{"type": "bind", "source": "/srv/files", "target": "/files"}]}
    found = project({"db": {"volumes": [volume("one")]}, "files": path, "job": job})
    assert [spec(found, name).on_partition for name in ("db", "files", "job")] == ["keep", "keep", "stop"]


def test_a_database_without_a_volume_gets_a_warning_during_an_upgrade() -> None:
    init = [bind("a.sql", "/docker-entrypoint-initdb.d/a.sql")]
    services = {"a": {"image": "postgres:17", "volumes": init}, "b": {"image": "mongo", "volumes": [volume("one")]}}
    found = project(services, {"a.sql": b""}, is_upgraded=False)
    warned = [note.subject for note in found.notes if "lost at each restart" in note.text]
    assert warned == ["a"]


def test_what_is_too_large_to_ship_is_imported_or_refused() -> None:
    files = {"music/a.ogg": bytes(ARCHIVE_BYTES_MAX + 1)}
    found = project({"web": {"volumes": [bind("music", "/music", read_only=True)]}}, files)
    assert found.imports == [Import("music-dir.volume", f"{HOME}/music")]
    assert "Volume=music-dir.volume:/music:ro" in lines(found)
    assert "volumes: ./music/a.ogg is larger than" in refusal({"web": {"volumes": [bind("music/a.ogg", "/a")]}}, files)


@pytest.mark.parametrize("name", ["acme.json", "app.db"])
def test_a_single_file_with_data_is_refused_unless_it_is_only_read(name: str) -> None:
    assert f"./{name} holds data" in refusal({"web": {"volumes": [bind(name, f"/{name}")]}}, {name: b""})
    assert project({"web": {"volumes": [bind(name, f"/{name}", read_only=True)]}}, {name: b""})


@pytest.mark.parametrize("name", ["zone.db", "sample.log"])
def test_a_text_file_is_shipped_whatever_its_name(name: str) -> None:
    found = project({"web": {"volumes": [bind(name, f"/{name}")]}}, {name: b"text"})
    assert f"File=./{name},target=/{name},mount=rw" in lines(found)


def test_a_private_key_keeps_its_owner_and_mode() -> None:
    files = {"private.pem": b"-----BEGIN EC PRIVATE KEY-----\n", "private.conf": b""}
    found = project({"web": {"volumes": [bind(name, f"/{name}") for name in files]}}, files)
    assert {line for line in lines(found) if line.startswith("File")} == {
        "File=./private.pem,target=/private.pem,uid=70,gid=71,mode=0600,mount=rw",
        "File=./private.conf,target=/private.conf,mount=rw",
    }


@pytest.mark.parametrize(
    ("folder", "user", "owner"),
    [("logs", "50:0", {"User=50"}), ("private", "", {"User=70", "Group=71"}), ("logs", "", set[str]())],
)
def test_the_volume_of_an_empty_folder_belongs_to_its_user(folder: str, user: str, owner: set[str]) -> None:
    found = project({"web": {"user": user, "volumes": [bind(folder, "/d")]}}, {f"{folder}/": b""})
    assert lines(found, f"{folder}-dir.volume") == {"[Volume]", f"VolumeName={folder}-dir", *owner}


def test_the_sites_of_nginx_are_shipped_unless_it_writes_them() -> None:
    sites, files = bind("sites", "/etc/nginx/conf.d/"), {"sites/a.conf": b"", "templates/a": b""}
    assert "File=./sites,target=/etc/nginx/conf.d" in lines(project({"web": {"volumes": [sites]}}, files))
    assert project({"web": {"volumes": [sites, bind("templates", "/etc/nginx/templates")]}}, files).imports


def test_services_that_share_a_folder_of_sockets_run_together() -> None:
    mounts = [bind("/run/mysqld", "/run/mysqld"), bind("/run/dbus", "/run/dbus", read_only=True)]
    found = project({"db": {"volumes": mounts}, "web": {"volumes": mounts}})
    assert spec(found).volumes == spec(found, "db").volumes == ("path-run-mysqld",)


def test_volumes_from_shares_unnamed_volumes_too() -> None:
    found = project({"db": {"volumes": [volume("", "/data")]}, "web": {"volumes_from": ["db:ro"]}})
    assert "Volume=db-data.volume:/data:ro" in lines(found)
    assert "Volume=db-data.volume:/data" in lines(found, "db.container")
