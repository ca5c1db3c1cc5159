"""The image moves before the service: in a failover, in a drain, and after a pull that has failed."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import replace

import pytest

from actors.leader.images import standby_images
from actors.replica.messages import Propose
from actors.stored_units import StoredUnits
from argosy_core.rules.images import standby
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, Phase, StorageCluster
from argosy_core.rules.troubles.applications import units as troubles
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..apps.test_rights import deploy
from ..ports.images import IMAGE_BYTES, RATE_LIMITED, SimPull, SimRegistry
from ..shell import in_front_of
from ..updates.test_reboots import SimDistribution
from .yard import Yard

IMAGE = "r.test/web:1"
UNIT = "shop-web.service"
WEB = f"""\
[Service]
Restart=always
RestartSec=1s
StartLimitBurst=0
[X-Argosy]
Update=monitor 0s
[Container]
Network=none
Retry=0
Image={IMAGE}
"""
ON_AGENTS = "[X-Fleet]\nMachineMetadata=web=yes\n"
VOLUMES = {
    "none": "",
    "block": "Volume=data:/data\n[X-Argosy]\nVolumeStorage=data block\n",
    "movable": "Volume=data:/data\n[X-Argosy]\nMovableVolumes=data\n",
}


class Shop(Yard):
    """Machines without images, and an application with one service."""

    def prepare(self):
        self.registry = SimRegistry(pull_s=1.0)
        self.engines["m1"].find = lambda image: LocalImage("")  # Or a deployment pulls it there, to read its volumes.
        self.reboots = []
        plain = self.fleet._ports

        def ports(machine):
            made, *others = plain(machine)
            return replace(made, distribution=SimDistribution(machine, self.fleet, self.reboots)), *others

        self.fleet._ports = ports

    def deploy(self, more=""):
        """Deploy the service, and return its machine before any other has the image."""
        if "VolumeStorage" in more:
            storage = StorageCluster("f", Phase.READY, external_monitors=("ceph:3300",), external_room=400 << 30)
            for key, value in ((key_of(SECRETS, CLIENT_KEY), b"key"), (CLUSTER, storage.dump())):
                self.fleet.leader().host.raft.ask(Propose(commands.put(key, value), 5.0), block=False)
            self.world.run(1)
        assert not deploy(self, "shop", {"web.container": WEB + more})
        assert self.holders() == {self.home()}
        return self.home()

    def deploy_without_a_spare(self, more=""):
        """Deploy it to the agents, whose disks are too full for spares; return its machine and the others."""
        for agent in self.fleet.agents:
            self.ok("machine", "metadata", agent, "web=yes")
        for engine in self.engines.values():
            engine.is_short = True
        home = self.deploy(more + ON_AGENTS)
        return home, *(agent for agent in self.fleet.agents if agent != home)

    def home(self):
        return min(self.fleet.books.running.get(UNIT, ()), default="")

    def holders(self):
        return {name for name, engine in self.engines.items() if engine.store.has(IMAGE)}

    def survival(self):
        return self.ask("app.status", {"name": "shop"})["survival"]

    def longest_outage_until(self, condition):
        """Return the longest time without a running service."""
        longest_s = 0.0
        seen_at = self.world.now
        for _ in range(1200):
            self.world.run(0.1)
            if self.home():
                longest_s = max(longest_s, self.world.now - seen_at)
                seen_at = self.world.now
                if condition():
                    return longest_s
        raise AssertionError(self.ok("unit", "why", UNIT))


@pytest.fixture
def open_shop(tmp_path):
    with World(1, Faults()) as world, ExitStack() as stack:

        def open_it(voters=1, agents=2):
            shop = Shop(world, tmp_path, voters, agents)
            stack.enter_context(in_front_of(shop.fleet)).relay = shop.ask
            return shop

        yield open_it


def test_a_failover_needs_no_registry_even_under_a_new_leader_and_beside_an_emptier_machine(open_shop):
    shop = open_shop(voters=3, agents=1)
    others = shop.machines.keys() - {shop.fleet.leader().name}
    for name in sorted(others):
        shop.ok("machine", "drain", name)
    home = shop.deploy()
    for name in sorted(others - {"a1"}):
        shop.ok("machine", "undrain", name)
    assert [obstacle["kind"] for obstacle in shop.survival()["obstacles"]] == ["download"]
    shop.wait(lambda: shop.survival()["answer"] == "yes")
    shop.ok("machine", "undrain", "a1")
    shop.world.run(7)
    (spare,) = shop.holders() - {home}
    shop.registry.refusal = RATE_LIMITED
    shop.machines[home].crash(power=True)
    shop.wait(shop.home, seconds=15)
    assert shop.home() == spare
    shop.wait(lambda: len(shop.registry.requests) > 2)  # It is the next spare's turn.


def test_the_verdict_follows_the_registry_and_a_pruned_spare(open_shop, monkeypatch):
    monkeypatch.setattr(standby, "CHECK_S", 4.0)
    monkeypatch.setattr(standby, "RETRY_S", 4.0)
    shop = open_shop(voters=3, agents=0)
    home = shop.deploy()
    shop.wait(lambda: shop.survival()["answer"] == "yes")
    shop.registry.refusal = RATE_LIMITED
    (spare,) = shop.holders() - {home}
    shop.engines[spare].store.names.clear()
    assert shop.survival()["answer"] == "unknown"
    shop.wait(lambda: shop.survival()["answer"] == "no")
    assert RATE_LIMITED in shop.survival()["reasons"][0]
    shop.registry.refusal = ""
    shop.wait(lambda: shop.survival()["answer"] == "yes")


def test_a_spare_gives_way_on_a_full_disk_and_its_record_ends_with_the_service(open_shop, monkeypatch):
    monkeypatch.setattr(standby, "CHECK_S", 4.0)
    monkeypatch.setattr(standby_images, "_KEPT_S", 1.0)
    shop = open_shop()
    home = shop.deploy()
    shop.world.run(8)
    store = shop.fleet.leader().host.raft.view.store
    revision = store.revision
    shop.world.run(12)
    assert store.revision == revision
    (spare,) = shop.holders() - {home}
    shop.engines[spare].is_short = shop.engines[home].is_short = True
    shop.wait(lambda: shop.holders() == shop.machines.keys() - {spare})
    shop.ok("app", "remove", "shop")
    shop.wait(lambda: key_of(HOLDERS, IMAGE) not in store.live)


def test_a_lone_machine_rarely_plans_spares_and_reads_each_service_once(open_shop, monkeypatch):
    shop = open_shop(agents=0)
    shop.fleet.do("unit.submit", files=[{"name": "web@.service", "content": WEB}])
    shop.fleet.do("unit.start", units=[f"web@{number}.service" for number in range(10)])
    shop.world.run(90)
    reads = []
    monkeypatch.setattr(StoredUnits, "first_instances", lambda _, template, count: reads.append(template) or [])
    shop.world.run(60)
    assert reads == ["web@.service"]


def test_a_spare_that_is_larger_than_stated_is_not_fetched_and_deleted_in_a_loop(open_shop, monkeypatch):
    monkeypatch.setattr(standby, "CHECK_S", 4.0)
    monkeypatch.setattr(standby, "RETRY_S", 4.0)
    shop = open_shop()
    home, other = shop.deploy_without_a_spare()
    engine = shop.engines[other]
    engine.is_short_of_space = lambda needed=0: needed / IMAGE_BYTES + 3.3 * engine.store.has(IMAGE) > 2.5
    shop.world.run(120)
    assert shop.registry.requests.count((other, IMAGE)) == 1
    assert shop.holders() == {home}

    engine.is_short_of_space = lambda needed=0: False
    shop.wait(lambda: other in shop.holders(), seconds=200)


@pytest.mark.parametrize("volume", VOLUMES)
def test_a_drain_fetches_before_it_stops_and_avoids_a_machine_that_cannot(open_shop, volume):
    shop = open_shop(agents=3)
    home, refused, last = shop.deploy_without_a_spare(VOLUMES[volume])
    shop.registry.pull_s = 12.0
    shop.registry.refusals[refused] = "no route to host"
    shop.ok("machine", "drain", home, "--no-block")
    shop.world.run(2)
    assert f"{last} is fetching its image" in shop.ok("unit", "why", UNIT)
    assert shop.longest_outage_until(lambda: shop.home() == last) < 5


def test_a_rebalancing_fetches_before_it_stops(open_shop):
    shop = open_shop()
    home, other = shop.deploy_without_a_spare()
    shop.registry.pull_s = 12.0
    pinned = f"[Service]\nExecStart=/bin/serve\n[X-Fleet]\nMachineID={home}\n"
    shop.ask("unit.submit", {"files": [{"name": "filler@.service", "content": pinned}]})
    shop.ok("unit", "start", "filler@1", "filler@2")
    shop.ok("cluster", "rebalance", "--apply")
    assert shop.longest_outage_until(lambda: shop.home() == other) < 5


def test_a_drain_names_the_registry_and_stops_the_service_only_at_its_deadline(open_shop):
    shop = open_shop()
    home, _ = shop.deploy_without_a_spare()
    shop.registry.refusal = RATE_LIMITED
    drained = shop.run("machine", "drain", home)
    assert drained.exit_code == 1 and RATE_LIMITED in " ".join(drained.output.split())
    assert shop.home() == home
    shop.ok("machine", "drain", home, "--deadline", "1s")
    assert not shop.home()


def test_a_round_halts_without_the_image_and_a_download_does_not_count_towards_its_deadline(open_shop):
    shop = open_shop()
    home, other = shop.deploy_without_a_spare()
    shop.ask("release.policy", {"policy": {"commit_after": 1.0, "drain_limit": 5.0}})
    shop.registry.refusal = RATE_LIMITED
    starts = shop.fleet.books.starts
    shop.ok("machine", "reboot", home, "--no-block")
    shop.world.run(15)
    halted = shop.ask("machine.updates", {})["round"]
    assert halted["state"] == "halted" and RATE_LIMITED in halted["reason"]
    assert (shop.home(), shop.fleet.books.starts, shop.reboots) == (home, starts, [])
    assert {row["state"] for row in shop.ask("machine.list", {})} == {"ready"}

    shop.registry.refusal = ""
    shop.registry.pull_s = 70.0
    shop.ok("machine", "reboot", "--cancel")
    shop.ok("machine", "reboot", home, "--no-block")
    assert shop.longest_outage_until(lambda: shop.reboots) < 2
    assert shop.home() == other


@pytest.mark.parametrize("volume", VOLUMES)
def test_a_service_whose_pull_fails_moves_to_a_machine_that_can_pull(open_shop, volume):
    shop = open_shop(agents=3)
    home, refused, last = shop.deploy_without_a_spare(VOLUMES[volume])
    shop.registry.refusals = dict.fromkeys((home, refused), "no route to host")
    shop.engines[home].store.names.clear()
    shop.machines[home].place.shims[UNIT].end(0)
    shop.wait(lambda: shop.home() == last, seconds=20)


def test_a_service_that_has_given_up_and_cannot_move_starts_when_the_registry_relents(open_shop):
    shop = open_shop(agents=0)
    shop.deploy("[Service]\nRestart=no\n")
    shop.registry.refusal = RATE_LIMITED
    shop.engines["m1"].store.names.clear()
    assert shop.run("unit", "restart", UNIT).exit_code == 1
    shop.world.run(40)
    shop.registry.refusal = ""
    shop.wait(shop.home, seconds=90)
    assert len(shop.registry.requests) == 4  # the deployment, the restart, and two attempts


def test_status_why_and_troubles_name_the_registrys_answer_and_then_the_progress(open_shop, monkeypatch):
    def assert_said_everywhere(text):
        outputs = shop.run("app", "status", "shop").output, shop.ok("unit", "why", UNIT)
        for output in (*outputs, str(shop.ask("troubles", {}))):
            assert text in output

    monkeypatch.setattr(troubles, "STUCK_S", 5.0)
    shop = open_shop()
    home, other = shop.deploy_without_a_spare()
    shop.registry.refusal = RATE_LIMITED
    shop.engines[home].store.names.clear()
    shop.machines[home].place.shims[UNIT].end(0)
    shop.world.run(60)
    assert_said_everywhere(RATE_LIMITED)
    assert f"on {home}" in shop.ok("unit", "why", UNIT)
    assert shop.registry.requests.count((other, IMAGE)) == 2  # at once, and after the first delay

    shop.registry.refusal = ""
    shop.registry.pull_s = 40.0
    shop.world.run(15)
    assert_said_everywhere(f"fetching the image {IMAGE}: 125M of 500M")


def test_an_agent_gets_a_login_for_a_drain_but_not_as_a_spare(open_shop, monkeypatch):
    attempt = SimPull._attempt
    monkeypatch.setattr(
        SimPull, "_attempt", lambda pull, count: attempt(pull, count) if pull._source.login else pull._done("denied")
    )
    monkeypatch.setattr("argosy.cli.commands.secret._password", lambda _: "token")
    shop = open_shop()
    shop.ok("registry", "login", "r.test", "-u", "shop", "--no-check")
    home, other = shop.deploy_without_a_spare()
    shop.engines[other].is_short = False
    shop.world.run(8)
    assert shop.holders() == {home}
    shop.registry.pull_s = 10.0
    shop.ok("machine", "drain", home, "--no-block")
    assert shop.longest_outage_until(lambda: shop.home() == other) < 2
