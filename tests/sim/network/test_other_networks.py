"""Machines that have Tailscale, or only IPv6."""

from __future__ import annotations

from ipaddress import IPv4Network

import pytest
from msgspec.structs import replace

from argosy_core.rules.network.ranges import DEFAULT_RANGES
from argosy_core.rules.network.records import Mode, NetworkConfig
from argosy_core.rules.troubles.infrastructure.other_networks import of_tailscale
from argosy_core.rules.troubles.report import Findings

from ..ports.network import SimOverlay
from ..scheduling.test_unequal_machines import pool_of

__all__ = ["pool_of"]


def report(patch: pytest.MonkeyPatch, **facts: bool) -> None:
    patch.setattr(SimOverlay, "identity", lambda overlay: replace(overlay.peer, **facts))


def test_no_default_range_has_addresses_of_tailscale() -> None:
    assert not any(
        IPv4Network(block).overlaps(IPv4Network("100.64.0.0/10")) for pair in DEFAULT_RANGES for block in pair
    )


def test_the_doctor_names_a_collision_with_tailscale(pool_of, monkeypatch: pytest.MonkeyPatch) -> None:
    pool = pool_of(8, 8, 8)
    assert "Tailscale" not in str(pool.ask("doctor", {}))
    pool.ok("network", "enable", "--container-range=100.96.0.0/11", "--service-range=100.95.0.0/16")
    assert "Tailscale drops" in str(pool.ask("doctor", {})["notes"])
    report(monkeypatch, has_tailscale=True)
    pool.world.run(35)
    summaries = [problem["summary"] for problem in pool.ask("doctor", {})["problems"]]
    assert "the private network collides with Tailscale on m1, m2, m3" in summaries
    # Nothing fails, as when Tailscale's firewall is switched off, which the cluster cannot see.
    (collision,) = (problem for problem in pool.ask("doctor", {})["problems"] if "Tailscale" in problem["summary"])
    assert not collision["is_failure"]
    pool.run("doctor", "--accept", collision["id"])
    assert "Tailscale" not in str(pool.ask("doctor", {})["problems"])


def test_an_accepted_collision_with_tailscale_returns_when_something_fails() -> None:
    config = NetworkConfig(Mode.WIREGUARD, "100.96.0.0/11", "100.95.0.0/16")
    findings = Findings()
    findings.add(of_tailscale(config, ["m1"], has_failures=True))
    findings.accept({"tailscale"})
    assert [problem.id for problem in findings.report("cluster").problems] == ["tailscale"]


def test_a_plan_says_that_containers_cannot_reach_out_over_ipv6(pool_of, monkeypatch: pytest.MonkeyPatch) -> None:
    report(monkeypatch, has_only_ipv6=True)
    pool = pool_of(8, 8, 8)
    plan = pool.run("app", "plan", pool.write("shop", web={}, agent={"network_mode": "host"}))
    assert "shop-web.service: containers on m1, m2, m3 can reach nothing outside" in plan.output
    assert "shop-agent.service, shop-web" not in plan.output
