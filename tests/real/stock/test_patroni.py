"""Patroni keeps its primary while ``cluster upgrade`` restarts every host, with default settings on both sides."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..apps import stock_images
from . import missing, packages, stock_site
from .machine import StockMachine

pytestmark = [pytest.mark.timeout(3600)]
PROJECT = Path(stock_images.__file__).with_name("projects") / "patroni"
#: The machine of each API's primary. The replicas run on m3.
PRIMARIES = {"ETCD": "m1", "ETCD3": "m2"}
#: Prints the seconds of each interruption of a container's reads.
GAPS = """
import os, time, urllib.request
last = time.monotonic()
while True:
    time.sleep(0.2)
    try:
        urllib.request.urlopen(os.environ["ARGOSY_ENDPOINT"] + "/v2/keys/service?quorum=true").close()
    except OSError:
        continue
    if (gap := time.monotonic() - last) > 1:
        print(f"{gap:.1f}", flush=True)
    last = time.monotonic()
"""


class Primary:
    """The container in which an application's PostgreSQL has started first."""

    def __init__(self, machine: StockMachine, application: str) -> None:
        self.machine = machine
        self.container = machine.ok("docker", "ps", "-qf", f"label=argosy.unit={application}-first.service").strip()

    def run(self, *words: str) -> str:
        return self.machine.ok("docker", "exec", self.container, *words).strip()

    def sql(self, statement: str) -> str:
        return self.run("psql", "-h", "localhost", "-qAtc", statement)

    def life(self) -> str:
        """Return values that change with a demotion, which restarts PostgreSQL as a replica."""
        return self.sql("select pg_is_in_recovery(), pg_postmaster_start_time()")

    def has_replica(self) -> bool:
        return self.sql("select state from pg_stat_replication") == "streaming"

    def measure_gaps(self) -> None:
        self.machine.ok("docker", "exec", "-d", self.container, "sh", "-c", 'exec python3 -c "$0" >/tmp/gaps', GAPS)


def test_the_primaries_of_both_apis_outlive_an_upgrade(tmp_path: Path) -> None:
    if reason := missing():
        pytest.skip(reason)
    image = stock_images.archive(stock_images.PATRONI)
    with stock_site(tmp_path, dict.fromkeys(("m1", "m2", "m3"), "bookworm"), docker=True) as site:
        site.ok("machine", "add", "--bootstrap", "--package", packages.current(), *site.destinations)
        wait_until("three voters", lambda: site.json("cluster", "status")["quorum_margin"] == 1)
        for machine in site.machines.values():
            with image.open("rb") as file:
                subprocess.run(machine.command("docker", "load", "--quiet"), stdin=file, check=True)
        site.variables["ARGOSY_COMPOSE"] = str(docker_compose.program())
        primaries = []
        for api, name in PRIMARIES.items():
            site.variables |= {"API": api, "FIRST": name, "SECOND": "m3"}
            site.ok("--timeout=600", "app", "deploy", shutil.copytree(PROJECT, tmp_path / api.lower()))
            primaries.append(Primary(site.machines[name], api.lower()))
        for primary in primaries:
            wait_until("the replica", primary.has_replica)
            primary.measure_gaps()
        before = [primary.life() for primary in primaries]

        done = site.json("cluster", "upgrade", "--package", packages.variant("next"))

        gaps = {primary.machine.name: primary.run("cat", "/tmp/gaps").split() for primary in primaries}
        print("seconds without the store:", gaps)
        assert sorted(done["upgraded"]) == sorted(site.machines)
        for api, primary in zip(PRIMARIES, primaries, strict=True):
            primary.sql("create table orders ()")
            assert site.ok("kv", "get", f"/service/{api}/leader").strip() == "first"
        assert [primary.life() for primary in primaries] == before, gaps
