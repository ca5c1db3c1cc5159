"""PostgreSQL goes from three machines with Ceph to four, and back to one, while a client keeps writing."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..apps import stock_images
from ..cluster import run_argosy
from ..network.site import ENGINE, Site
from ..standalone_ceph import install
from .site import load_images, missing, remove_disks

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

COMPOSE = """
services:
  db:
    image: postgres:15
    pull_policy: never
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -U postgres -h 127.0.0.1, interval: 5s, start_period: 5m}
    x-argosy: {route: "tcp:5432,port=5432"}
volumes:
  data: {x-argosy: {size: 512M}}
"""
#: Sends rows over one connection until that breaks. psql prints a row only once the server has committed it.
WRITER = """
while :; do
  while echo 'insert into rows values (gen_random_uuid()) returning id;'; do sleep 0.2; done | "$@"
  sleep 1
done
"""


class ChangingSite(Site):
    """Its command line knows the cluster only from the context file, as a user's does."""

    def argosy(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        context = str(self.folder / "h1" / "context.toml")
        return run_argosy(self.folder, "--context", context, *arguments, before=self.operator, seconds=900)

    def psql(self) -> list[str]:
        """Return the command of a client outside the cluster, which tries the ingress of each machine."""
        hosts = ",".join(self.network.addresses[f"h{number}"] for number in (4, 3, 2, 1))
        server = f"host={hosts} user=postgres password=secret connect_timeout=5 sslmode=disable"
        return ["psql", "-qAt", "--set=ON_ERROR_STOP=1", server]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[ChangingSite]:
    install("postgresql-client")
    site = ChangingSite(tmp_path, 4, ENGINE)
    try:
        site.open()
        load_images(site, stock_images.POSTGRES)
        site.found(3)
        site.operator = (*site.operator, "env", f"ARGOSY_COMPOSE={docker_compose.program()}")
        site.ok("network", "enable")
        site.ok("ingress", "enable")
        site.ok("storage", "enable", "--size", "2G")
        yield site
    finally:
        site.stop()
        remove_disks(tmp_path)


def start_writer(site: ChangingSite) -> Path:
    """Start the client, which ends with its machine, and return the file of its acknowledged rows."""
    create = "create table if not exists rows (id uuid)"
    wait_until("the database", lambda: site.client.run(*site.psql(), "-c", create).returncode == 0)
    rows = site.folder / "acknowledged"
    writer = shlex.join(["sh", "-c", WRITER, "writer", *site.psql()])
    site.client.ok("sh", "-c", f"{writer} </dev/null >{rows} 2>{site.folder}/writer.log &")
    return rows


def await_more_rows(rows: Path) -> None:
    size = rows.stat().st_size
    wait_until("new rows", lambda: rows.stat().st_size > size)


def retire(site: ChangingSite, number: int) -> list[str]:
    """Retire a machine by doing what the command prints, switch it off, and return the commands that it asked for."""
    name = f"h{number}"
    site.may_exit.add(name)
    done = site.argosy("machine", "retire", name)
    print(done.stderr, done.stdout)
    advised = re.findall(r"^ +argosy (.+)$", done.stdout, re.MULTILINE)
    if advised:
        for command in advised:
            print(site.ok(*shlex.split(command)))
        done = site.argosy("machine", "retire", name)
        print(done.stderr, done.stdout)
    assert done.stdout == f"{name}: retired; you can switch it off\n", site.host_logs()
    site.cut_power(number)
    return advised


def test_a_database_grows_to_four_machines_and_shrinks_to_one_without_losing_a_row(site: ChangingSite) -> None:
    project = site.folder / "shop"
    project.mkdir()
    (project / "compose.yaml").write_text(COMPOSE)
    site.ok("app", "deploy", str(project))
    rows = start_writer(site)
    await_more_rows(rows)
    site.join(4)
    wait_until("the fourth machine", lambda: "h4" in site.ready())
    wait_until("its network", lambda: site.argosy("network", "check").returncode == 0)

    expected = (["storage enable --machine h4"], ["volume localize shop.data", "storage disable"], [])
    for advice in expected:
        # The database's own machine retires each time: once with a replicated volume, and twice with a local one.
        [volume] = site.json("volume", "list")
        assert retire(site, int(volume["machine"].removeprefix("h"))) == advice
        await_more_rows(rows)

    acknowledged = set(rows.read_text().split())
    stored = set(site.client.ok(*site.psql(), "-c", "select id from rows").split())
    print(f"{len(acknowledged)} rows were acknowledged, and {len(stored)} are stored")
    assert acknowledged <= stored
    assert [(row["state"], row["voter"]) for row in site.json("machine", "list")] == [("ready", True)]
    assert not site.json("secret", "rotate")["unreadable"]
    site.ok("access", "grant", "auditor", "--role", "reader")  # This needs the key of the certificate authority.
