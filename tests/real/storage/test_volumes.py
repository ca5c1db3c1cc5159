"""Units on replicated volumes of real Ceph: a database, an image's files, and a state directory."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest

from argosy.drivers.fence import LeaseFile
from bench.storage.machines import dropping

from ...waiting import wait_until
from ..apps import stock_images
from ..network.machine import Machine
from ..network.site import Site
from .site import await_storage, ceph_config, missing, storage_site

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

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


def _inserts(machine: Machine, container: str, address: str, value: int) -> bool:
    """Whether the server acknowledges a row to a client on its own machine."""
    image = machine.ok("docker", "inspect", "--format={{.Image}}", container).strip()
    client = ("docker", "run", "--rm", "--network=host", "--env=PGPASSWORD=secret", "--env=PGCONNECT_TIMEOUT=5", image)
    return not machine.run(
        *client, "psql", "-h", address, "-U", "postgres", "-c", f"insert into t values ({value})"
    ).returncode


def test_a_database_outlasts_the_quorum_but_acknowledges_nothing_without_its_storage(site: Site) -> None:
    """It syncs nothing, so only the guard keeps it from answering out of the page cache."""
    project = site.folder / "eshop"
    project.mkdir()
    text = COMPOSE.replace("size: 512M", "size: 512M, sync: false")
    (project / "compose.yaml").write_text(text.replace("    volumes:", "    command: -c fsync=off\n    volumes:", 1))
    site.ok("app", "deploy", str(project))
    unit = "eshop-db"
    home, _ = _sql(site, "create table t (n int)")
    (machine, container), address = site.container(unit), site.address_of(unit)
    inserts, others = partial(_inserts, machine, container, address), sorted(site.machines.keys() - {home})
    lease = LeaseFile(site.folder / f"h{home}" / "lease")
    wait_until("the server listens", lambda: inserts(1))

    with ExitStack() as paused:
        for number in others:
            os.kill(site.pid(number), signal.SIGSTOP)
            paused.callback(os.kill, site.pid(number), signal.SIGCONT)
        wait_until("the lease is long over", lambda: lease.seconds_to_kill() < -2)
        wait_until("a write without a quorum", lambda: inserts(2))
    wait_until("the lease", lambda: not lease.is_over())
    assert site.container(unit)[1] == container
    assert site.inside(unit, "sh", "-c", "psql -U postgres -c checkpoint && sync -f $PGDATA").returncode == 0

    site.kill(home)
    with dropping(site, [way for other in others for way in ((home, other), (other, home))]):
        refused = ("sh", "-c", f"bash -c '</dev/tcp/{address}/5432' 2>&1 | grep refused")
        wait_until("its traffic to be refused", lambda: machine.run(*refused).returncode == 0)
        assert container in machine.ok("docker", "ps", "-q", "--no-trunc") and not inserts(4)
        assert _sql(site, "insert into t values (8); select sum(n) from t", home)[1] == "11"
    assert not inserts(16), "Ceph has fenced it"
    site.start(home)
    wait_until("the old container to end", lambda: container not in machine.ok("docker", "ps", "-q", "--no-trunc"))
    site.ok("app", "remove", "eshop")
    await_storage(site)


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

    before = site.start_of(DB)
    client = json.loads(site[home].ok("sh", "-c", "cat /run/argosy-mounts/*/shop*/client/client.json"))
    site[home].ok("ceph", "-c", str(ceph_config(site, home)), "osd", "blocklist", "add", client["address"])
    wait_until("a new run", lambda: site.start_of(DB) != before)
    assert _sql(site, "insert into t values (3)")[0] == home

    await_storage(site)
    site.cut_power(home)
    assert _sql(site, "insert into t values (4); select sum(distinct n) from t", home)[1] == "10"
