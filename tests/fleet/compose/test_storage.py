"""What becomes of mounts, and where services with storage run."""

from __future__ import annotations

from itertools import permutations

import pytest

from fleet.apps.project import Import
from fleet.records import VolumeCopy
from fleet.scheduling.placement import Candidate, Placements, choose

from .projects import HOME, bind, created, lines, notes, project, refusal, spec, volume


def test_what_is_only_read_is_shipped() -> None:
    mounts = [
        bind("a.conf", "/a.conf"),
        bind("site", "/site", read_only=True),
        bind("sql", "/docker-entrypoint-initdb.d"),
    ]
    found = project({"web": {"volumes": mounts}}, {"a.conf": b"", "site/index": b"", "sql/a.sql": b""})
    assert {line for line in lines(found) if line.startswith(("File", "Volume"))} == {
        "File=./a.conf,target=/a.conf",
        "File=./site,target=/site",
        "File=./sql,target=/docker-entrypoint-initdb.d",
    }
    assert "warning: web: volumes: ./a.conf is shipped with each release, and the container cannot write" in notes(
        found
    )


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
        bind("site", "/site", read_only=True),
        bind("site", "/site", bind=None),
    ],
)
def test_a_missing_file_is_an_error(mount: dict[str, object]) -> None:
    assert " is missing; create " in refusal({"web": {"volumes": [mount]}})


def test_data_inside_the_folder_of_another_service_is_refused() -> None:
    services = {"db": {"volumes": [bind("data/db", "/d")]}, "backup": {"volumes": [bind("data", "/b", read_only=True)]}}
    assert "services.backup.volumes: ./data/db is mounted apart from ./data" in refusal(services, {"data/db/a": b""})


def test_services_that_share_storage_meet_in_whatever_order_they_start() -> None:
    found = project(
        {
            "a": {"volumes": [volume("one")]},
            "b": {"volumes": [volume("one"), volume("two"), bind("/srv/media", "/m")]},
            "c": {"volumes": [volume("two")], "deploy": {"replicas": 2}},
            "d": {"volumes": [bind("/srv/media/tv", "/m")]},
        }
    )
    for order in permutations([spec(found, unit) for unit in ("a", "c@1", "c@2", "d")]):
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
    assert "it names m2 and m3" in refusal({"db": on("m2"), "web": on("m3")})


def test_only_paths_with_data_tie_a_service_to_its_machine() -> None:
    mounts = [bind("/etc/localtime", "/etc/localtime"), bind("/var/run/docker.sock", "/var/run/docker.sock")]
    found = project({"web": {"volumes": mounts}, "db": {"volumes": [bind("/srv/db", "/d")]}})
    assert (spec(found).volumes, spec(found, "db").volumes) == ((), ("path-srv-db",))
    assert created(found, "db")["HostConfig"]["Binds"] == ["/srv/db:/d"]
    assert "warning: web: volumes: /var/run/docker.sock shows only the containers of one machine" in notes(found)


def test_volumes_with_options() -> None:
    nfs = {"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/export"}}
    local = {"driver_opts": {"type": "none", "o": "bind", "device": f"{HOME}/db"}}
    volumes = {"nas": nfs, "old": {"external": True, "name": "pg"}, "local": local}
    found = project({"web": {"volumes": list(map(volume, volumes))}}, {"db/a": b""}, volumes=volumes)
    assert spec(found).volumes == ("pg", "db-dir")
    assert "External=yes" in lines(found, "old.volume")
    cifs = {"driver_opts": {"type": "cifs", "o": "username=me,password=hunter2", "device": "//nas/a"}}
    assert "o has a password" in refusal({"web": {"volumes": [volume("nas")]}}, volumes={"nas": cifs})


def test_volumes_from_shares_unnamed_volumes_too() -> None:
    found = project({"db": {"volumes": [volume("", "/data")]}, "web": {"volumes_from": ["db:ro"]}})
    assert "Volume=db-data.volume:/data:ro" in lines(found)
    assert "Volume=db-data.volume:/data" in lines(found, "db.container")
