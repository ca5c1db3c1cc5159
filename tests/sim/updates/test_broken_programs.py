"""A program of the network that fails only when it is next run is found before a failover needs it."""

from __future__ import annotations

from kernel.sim import Faults, World

from ..journeys.pool.layouts import servers_in
from ..journeys.pool.model import SHOP
from ..troubles.test_site_survival import start  # noqa: F401 - a fixture
from .shop import Shop

CRASH = "nft failed: exit status -11"


def test_a_round_halts_at_its_canary(monkeypatch):
    with World(1, Faults()) as world:
        shop = Shop(world, monkeypatch, "")
        shop.update("nftables")
        assert world.run_until(lambda: shop.installed, 120)
        [canary] = shop.installed
        shop.fleet.networks[canary].overlay.dormant_fault = CRASH
        shop.until(lambda: shop.round_state() == "halted", 1200)
        assert CRASH in shop.alert(f"{canary} is in quarantine")
        assert shop.installed == [canary]


def test_a_machine_that_cannot_run_it_is_no_room_for_a_failover(start):  # noqa: F811
    user = start(tuple(server._replace(site="") for server in servers_in("aaa")), has_storage=True)
    user.wait(lambda: "; ".join(user.verdict(SHOP).reasons), every_s=5)
    overlays = [network.overlay for name, network in user.site.fleet.networks.items() if name != user.machine_of("db")]
    for overlay in overlays:
        overlay.dormant_fault = CRASH
    assert CRASH in " ".join(user.run("network", "check").output.split())
    user.site.world.run(2)
    verdict = user.verdict(SHOP)
    assert verdict.answer == "unknown"
    assert "which cannot run a program of the network" in verdict.reasons[0]

    overlays[0].dormant_fault = overlays[1].dormant_fault = ""
    user.wait(lambda: "; ".join(user.verdict(SHOP).reasons), every_s=5)
