"""Units on replicated volumes of real Ceph: a database, an image's files, and a state directory."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from ...waiting import wait_until
from ..apps import stock_images
from ..network.site import Site
from .site import await_storage, ceph_config, missing, storage_site

pytestmark = [pytest.mark.thorough, pytest.mark.skipif(bool(missing()), reason=missing())]

COMPOSE = """
services:
  db:
    image: postgres:15
    pull_policy: never
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data: {x-argosy: {size: 512M}}
"""
FILES = """[Container]
Image=localhost/postgres:15
Pull=never
Exec=sleep infinity
User=postgres
Volume=files:/var/lib/postgresql
[X-Argosy]
VolumeStorage=files shared size=64M
MaxPerMachine=1
"""
STATE = """[Service]
User=nobody
StateDirectory=argosy-test-replicated
ExecStart=/bin/sh -c 'cd $STATE_DIRECTORY; echo $ARGOSY_MACHINE >>log; echo ran on $(cat log); exec sleep 1d'
[X-Argosy]
VolumeStorage=/var/lib/argosy-test-replicated block size=32M
"""
DB = "shop-db.service"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with storage_site(tmp_path_factory.mktemp("volumes")) as site:
        for machine in site.machines.values():
            stock_images.load(machine.engine(), stock_images.POSTGRES)
        yield site


def test_replicas_share_a_volume_that_has_the_files_and_the_owner_of_the_image(site: Site) -> None:
    site.submit({"files@.container": FILES})
    site.ok("unit", "start", "files@1", "files@2")
    assert site.inside("files@1.service", "touch", "/var/lib/postgresql/upload").returncode == 0
    assert site.inside("files@2.service", "ls", "-A", "/var/lib/postgresql").stdout.split() == ["data", "upload"]


def test_a_state_directory_follows_its_unit(site: Site) -> None:
    for number, starts in ((1, "h1"), (2, "h1 h2")):
        path = site.folder / "state.service"
        path.write_text(STATE + site.pinned_to(number))
        site.ok("unit", "submit", "--replace", str(path))
        site.ok("unit", "start", "state")
        wait_until(starts, lambda text=f"ran on {starts}": text in site.argosy("unit", "logs", "state").stdout)
    site.ok("unit", "destroy", "state")
    site[2].ok("rmdir", "/var/lib/argosy-test-replicated")  # the machine's own folder is empty


def _sql(site: Site, query: str, avoided: int = 0) -> tuple[int, str]:
    """The machine on which the database answers, and its answer."""

    def answer() -> tuple[int, str] | None:
        for number, machine in site.machines.items():
            if number == avoided:
                continue
            for container in machine.ok("docker", "ps", "-q", "--filter", "name=shop").split():
                done = machine.run("docker", "exec", container, "psql", "-qAtU", "postgres", "-c", query)
                if done.returncode == 0:
                    return number, done.stdout.strip()
        return None

    return wait_until(f"an answer to {query}", answer)


def test_postgresql_keeps_its_commits_through_a_drain_a_broken_mount_and_a_power_cut(site: Site) -> None:
    project = site.folder / "shop"
    project.mkdir()
    (project / "compose.yaml").write_text(COMPOSE)
    site.ok("app", "deploy", str(project))
    first, _ = _sql(site, "create table t as select 1 as n")
    assert site.inside(DB, "sync", "-f", "/var/lib/postgresql/data").returncode == 0  # initdb has not
    site.ok("machine", "drain", f"h{first}")
    home, _ = _sql(site, "insert into t values (2)", first)
    site.ok("machine", "undrain", f"h{first}")

    before = site.container(DB)[1]
    client = json.loads(site[home].ok("sh", "-c", "cat /run/argosy-mounts/*/shop*/client/client.json"))
    site[home].ok("ceph", "-c", str(ceph_config(site, home)), "osd", "blocklist", "add", client["address"])
    wait_until("a new container", lambda: site.container(DB)[1] != before)
    assert _sql(site, "insert into t values (3)")[0] == home

    await_storage(site)
    site.cut_power(home)
    assert _sql(site, "insert into t values (4); select sum(distinct n) from t", home)[1] == "10"
