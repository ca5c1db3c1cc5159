"""The default range is widened while containers run."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from . import images
from .site import Site, missing, running_site
from .test_container_networks import get, is_blocked

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

UNIT = "[Container]\nImage={image}\nExec=probe serve 80 {name}\nNetwork={network}.network\n{place}"


def start(site: Site, name: str, network: str, number: int) -> None:
    text = UNIT.format(image=images.MUSL, name=name, network=network, place=site.pinned_to(number))
    site.submit({f"{network}.network": "[Network]\n", f"{name}.container": text})
    site.ok("unit", "start", name)


def test_containers_keep_their_addresses_names_and_isolation(tmp_path: Path) -> None:
    with running_site(tmp_path) as site:
        start(site, "web", "shop", 1)
        start(site, "db", "shop", 2)
        assert get(site, "web", "db").startswith("db")
        before = {unit: (site.container(unit), site.address_of(unit)) for unit in ("web", "db")}

        rows = site.json("network", "enable", "--container-range", "10.128.0.0/10")

        assert [(row["state"], row["container_range"]) for row in rows] == [("ready", "10.128.0.0/10")] * 2
        assert get(site, "web", "db").startswith("db")
        assert get(site, "db", "web").startswith("web")
        for machine in site.machines.values():
            assert "10.128.0.0/11" not in machine.ok("ip", "route")
            assert "dev argosy" in machine.ok("ip", "route", "get", "10.191.255.2")
        start(site, "cache", "shop", 2)
        start(site, "stranger", "blog", 1)
        assert get(site, "web", "cache").startswith("cache")
        assert is_blocked(site, "stranger", site.address_of("db"))
        site.ok("network", "check")
        assert {unit: (site.container(unit), site.address_of(unit)) for unit in before} == before

        # A /9 would cover the services, as a /10 does in a cluster from before 0.11.0.
        refusal = site.argosy("network", "enable", "--container-range", "10.128.0.0/9").stderr
        (remedy,) = re.findall(r"run 'argosy ([^']+)'", refusal)
        site.ok("unit", "stop", "web", "db", "cache", "stranger")
        assert [row["subnet"] for row in site.json(*remedy.split())] == [row["subnet"] for row in rows]
        site.ok("unit", "start", "web", "db")
        assert get(site, "web", "db").startswith("db")
