"""Hosts of the previous release share networks with those that apply the rules for large fleets."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from ...previous import install_previous, version_of
from ...test_tidy import ROOT
from ...waiting import wait_until
from .site import Site, missing, running_site
from .test_container_networks import is_blocked, server

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

LARGE = """\
from argosy_core.rules.cluster import leases
from argosy_core.rules.network import translation

leases.LARGE_FLEET = 1
translation.POOLED_FROM = 2
"""
WEB = ("Network=shop.network", "NetworkAlias=web", "[X-Argosy]", "Service=web")
UNITS = {
    "web2": server("web2", "h2", *WEB),
    "web3": server("web3", "h3", *WEB),
    "client2": server("client2", "h2", "Network=shop.network"),
    "client3": server("client3", "h3", "Network=shop.network"),
    "blog": server("blog", "h3", "Network=blog.network"),
}


def check_traffic(site: Site) -> None:
    for number in (2, 3):
        for web in ("web2", "web3"):
            wait_until(
                f"{web} answers client{number}",
                lambda: site.inside(f"client{number}", "probe", "get", "web", "80").stdout.startswith(web),
            )
        assert is_blocked(site, "blog", site.address_of(f"web{number}"))


def check_repair(site: Site) -> None:
    """Flush inner parts of the tables that change by differences, and wait until they are back."""
    pool = re.findall(r"map (service-\S+)", site[3].ok("nft", "list", "table", "ip", "argosy-services"))[0]
    parts = {"chain ip argosy-isolation between_members": "drop", f"map ip argosy-services {pool}": "elements"}
    for part, content in parts.items():
        site[3].ok("nft", f"flush {part}")
        wait_until(f"the repair of the {part}", lambda: content in site[3].ok("nft", f"list {part}"))


@pytest.mark.parametrize("has_previous_voter", [False, True])
def test_services_are_reached_and_isolated_across_versions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_previous_voter: bool
) -> None:
    previous = install_previous(tmp_path / "previous")
    (tmp_path / "large").mkdir()
    (tmp_path / "large" / "sitecustomize.py").write_text(LARGE)
    current = f"{tmp_path / 'large'}{os.pathsep}{ROOT}"
    monkeypatch.setenv("PYTHONPATH", f"{tmp_path / 'large'}{os.pathsep}{previous}" if has_previous_voter else current)

    def restart(number: int, search_path: str) -> None:
        site.kill(number)
        with monkeypatch.context() as patch:
            patch.setenv("PYTHONPATH", search_path)
            site.start(number)

    def is_previous(name: str) -> bool:
        rows = site.json("machine", "list")
        old = [row["name"] for row in rows if row["version"] == version_of(previous)]
        expected = ["h1", name] if has_previous_voter else [name]
        return sorted(old) == expected and all(row["state"] == "ready" for row in rows)

    with running_site(tmp_path, 1, 2) as site:
        site.ok("network", "enable", "--mode", "routes")
        monkeypatch.setenv("PYTHONPATH", current)
        if has_previous_voter:
            restart(3, current)
        else:
            restart(2, str(previous))
        wait_until("h2 runs the previous release", lambda: is_previous("h2"))
        networks = dict.fromkeys(("shop.network", "blog.network"), "[Network]\n")
        site.submit(networks | {f"{name}.container": text for name, text in UNITS.items()})
        site.ok("unit", "start", *UNITS)
        assert "chain service-" not in site[3].ok("nft", "list", "table", "ip", "argosy-services")
        check_traffic(site)
        assert "map service-" in site[3].ok("nft", "list", "table", "ip", "argosy-services")
        assert [len(row["endpoints"]) for row in site.json("service", "list") if row["service"] == "web"] == [2]
        assert site.json("ingress", "list") == []
        check_repair(site)
        site.ok("unit", "restart", "web2", "web3")
        check_traffic(site)

        restart(2, current)
        restart(3, str(previous))
        wait_until("the agents have swapped their versions", lambda: is_previous("h3"))
        site.ok("unit", "restart", "web2", "web3")
        check_traffic(site)

        site.kill(1)
        site.kill(2)
        check_traffic(site)
        site[2].ok("nft", "delete", "table", "ip", "argosy-services")
        site.start(2)
        wait_until("the table without a quorum", lambda: "map service-" in site[2].ok("nft", "list", "ruleset"))
        check_traffic(site)
