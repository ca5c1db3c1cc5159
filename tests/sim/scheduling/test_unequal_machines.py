"""Compose applications on machines that differ in memory: where they run, and whether their verdict is true."""

from __future__ import annotations

import json
from collections import Counter
from contextlib import ExitStack
from dataclasses import replace

import pytest

from argosy_core.rules.figures.port import Measurement
from argosy_core.rules.figures.values import SAMPLE_S, Disk, MachineFigures, UnitFigures
from argosy_core.rules.images.manifest import digest_of
from kernel.sim import Faults, World

from ... import docker_compose
from ..apps.test_reaching import add_bridges
from ..fleet import Fleet
from ..images.yard import Yard
from ..journeys.pool.memory import oom_kill
from ..shell import _connected

GIB = 1024**3
IMAGE = "registry.test/app:1"


class Pool(Yard):
    """Three voters with memory of the given sizes in GiB. ``use`` has the GiB that each service is measured to use."""

    def __init__(self, world, folder, patch, sizes):
        self.use = {}
        self.sizes = {f"m{number}": size * GIB for number, size in enumerate(sizes, 1)}
        self._patch = patch
        plain = Fleet._ports

        def ports(fleet, machine):
            found, *rest = plain(fleet, machine)
            return replace(found, meter=Meter(self, machine.name)), *rest

        patch.setattr(Fleet, "_ports", ports)
        super().__init__(world, folder)

    def prepare(self):
        add_bridges(self.fleet, self._patch)
        for name, engine in self.engines.items():
            engine.registry[IMAGE] = digest_of(b"1")
            self.fleet._about[name].update(memory=self.sizes[name])

    def write(self, name, **services):
        folder = self.folder / name
        folder.mkdir(exist_ok=True)
        services = {service: {"image": IMAGE, "restart": "always", **keys} for service, keys in services.items()}
        (folder / "compose.yaml").write_text(json.dumps({"services": services}))
        return folder

    def deploy(self, name, **services):
        self.ok("app", "deploy", self.write(name, **services), "--no-block")
        self.wait(lambda: self.ask("app.releases", {"name": name})[-1]["ended"], 100)

    def measure(self, **use):
        self.use.update(use)
        self.world.run(2 * SAMPLE_S)

    def hosts(self, service):
        running = self.fleet.books.running
        return Counter(machine for unit in running if f"-{service}" in unit for machine in running[unit])

    def kill_for_memory(self, unit):
        (machine,) = self.fleet.books.running[unit]
        oom_kill(self.machines[machine].place.shims[unit], unit, machine)
        self.world.run(5)

    def verdict(self, name):
        return self.ok("app", "status", name, "--verbose").partition("Survives the loss of any one machine: ")[2]


class Meter:
    def __init__(self, pool, machine):
        self._pool = pool
        self._machine = machine

    def measure(self, targets, done):
        units = {
            target.unit: UnitFigures(memory_bytes=int(size * GIB))
            for target in targets
            for service, size in self._pool.use.items()
            if target.is_running and f"-{service}" in target.unit
        }
        machine = MachineFigures(
            memory_bytes=GIB // 4 + sum(figures.memory_bytes for figures in units.values()),
            memory_total_bytes=self._pool.sizes[self._machine],
            disks=(Disk("/", ("data",), 2 * GIB, GIB, 0.5),),
        )
        done(Measurement(machine, units, {}), None)


@pytest.fixture
def pool_of(tmp_path, monkeypatch):
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    with ExitStack() as stack:

        def start(*sizes):
            world = stack.enter_context(World(1, Faults()))
            pool = stack.enter_context(_connected(Pool(world, tmp_path, monkeypatch, sizes)))
            pool.ok("network", "enable")
            return pool

        yield start


def test_the_verdict_follows_the_limit_and_then_the_measured_use(pool_of):
    pool = pool_of(2, 2, 64)
    pool.deploy("shop", search={"mem_limit": "16g"})
    assert pool.hosts("search") == {"m3": 1}
    assert "m3 was chosen because limits and reservations exceeded" in pool.ok("unit", "why", "shop-search")
    assert pool.verdict("shop").startswith("unknown (memory was not checked: ")
    pool.measure(search=1)
    assert pool.verdict("shop").startswith("yes (the other machines have enough capacity)")
    pool.measure(search=8)
    assert "no (without m3, m1 would take over shop-search.service, and need 8.25 GiB" in pool.verdict("shop")
    assert "would take over shop-search.service, and lack 6.25G" in pool.run("machine", "retire", "m3").stdout
    pool.ok("machine", "retire", "m3", "--dry-run", "--ignore-memory")

    pool.machines["m3"].crash(power=True)  # An estimate refuses nothing.
    pool.wait(lambda: pool.hosts("search") == {"m1": 1})


@pytest.mark.parametrize(("limit", "moves"), [("16g", True), ("1g", False)])
def test_a_service_that_is_killed_on_too_small_a_machine_moves_once_a_larger_one_is_back(pool_of, limit, moves):
    pool = pool_of(2, 2, 64)
    pool.ok("machine", "drain", "m3")
    pool.deploy("shop", search={"mem_limit": limit})
    small = pool.hosts("search")
    for _ in range(3):
        pool.kill_for_memory("shop-search.service")
        assert pool.hosts("search") == small

    pool.ok("machine", "undrain", "m3")
    pool.world.run(5)
    assert pool.hosts("search") == small, "a service that runs is left alone"
    for _ in range(3):
        pool.kill_for_memory("shop-search.service")
        assert pool.hosts("search") == ({"m3": 1} if moves else small)


def test_a_failover_goes_where_the_measured_use_fits(pool_of):
    pool = pool_of(8, 2, 8)
    pool.deploy("shop", search={})
    assert pool.hosts("search") == {"m1": 1}
    assert "memory in use was not checked" in pool.verdict("shop")
    pool.measure(search=4)
    assert pool.verdict("shop").startswith("yes (the other")
    pool.machines["m1"].crash(power=True)
    pool.wait(lambda: pool.hosts("search") == {"m3": 1})
    assert pool.ask("unit.why", {"unit": "shop-search"})["criterion"] == "memory"


def test_a_machine_that_is_short_of_memory_is_reported_with_a_remedy_that_works(pool_of):
    pool = pool_of(2, 8, 8)
    pool.deploy("shop", search={})
    pool.measure(search=1.6)
    assert pool.hosts("search") == {"m1": 1}  # An estimate moves nothing.
    (trouble,) = pool.ask("troubles", {})["troubles"]
    assert trouble["kind"] == "memory-low" and "shop-search.service" in trouble["reason"]
    pool.ok(*trouble["fix"].split()[1:])
    pool.wait(lambda: pool.hosts("search") == {"m2": 1})
    pool.measure()
    assert not pool.ask("troubles", {})["troubles"]


def test_constraints_are_judged_by_the_rules_of_the_scheduler(pool_of):
    pool = pool_of(8, 8, 8)
    pool.ok("machine", "metadata", "m1", "disk=ssd")
    pool.deploy("shop", search={"deploy": {"placement": {"constraints": ["node.labels.disk == ssd"]}}})
    assert pool.verdict("shop").startswith("no (without m1, ")
    pool.ok("machine", "metadata", "m3", "disk=ssd")
    pool.measure()
    assert pool.verdict("shop").startswith("yes")


def test_production_takes_the_room_of_staging_which_was_told_so(pool_of):
    pool = pool_of(14, 8, 2)
    pool.deploy("shop", search={"mem_reservation": "7g", "x-argosy": {"priority": 80}})
    pool.deploy("staging", api={"mem_reservation": "5g"})
    pool.measure()
    assert pool.verdict("shop").startswith("yes")
    assert "which shop-search.service would evict" in pool.verdict("staging")
    blog = pool.write("blog", web={"mem_reservation": "8g", "x-argosy": {"priority": 60}})
    assert "staging-api.service will move to another machine" in pool.run("app", "plan", blog).output
    pool.ok("machine", "metadata", "m2", "tier=test")
    pinned = {"placement": {"constraints": ["node.labels.tier == test"]}}
    pool.deploy("staging", api={"mem_reservation": "5g", "deploy": pinned})
    assert "staging-api.service cannot run elsewhere, and will be stopped" in pool.run("app", "plan", blog).output

    pool.machines["m1"].crash(power=True)
    pool.wait(lambda: pool.hosts("search") == {"m2": 1})


def test_a_service_that_has_no_room_now_does_not_survive_a_loss(pool_of):
    pool = pool_of(8, 8, 8)
    pool.deploy("shop", search={"mem_reservation": "7g"})
    pool.deploy("staging", worker={"mem_reservation": "2g", "deploy": {"replicas": 2}})
    assert "without m1, no machine can run shop-search.service" in pool.run("doctor").output
    pool.ok("machine", "drain", "m1", "--deadline", "1s", "--no-block")
    pool.wait(lambda: not pool.hosts("search"))
    assert pool.verdict("shop").startswith("no (even now, no machine can run shop-search.service: ")
    assert "Memory=7G: 6G of 8G are free" in pool.verdict("shop")
