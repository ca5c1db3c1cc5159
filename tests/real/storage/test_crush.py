"""The rule that spreads copies over sites, in the map of a real monitor. No OSD runs, so this is cheap."""

from __future__ import annotations

import re
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from msgspec.structs import replace

from argosy.drivers.ceph.servers import machine
from argosy.drivers.ceph.servers.crush import CrushMap
from argosy.drivers.network.programs import run_program
from argosy_core.rules.storage.cluster import Member, Spread
from argosy_core.rules.storage.server_keys import derive_key

from ..standalone_ceph import install
from .lab import GIB, Lab, ceph_of, laboratory
from .site import missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())

MEMBERS = [Member(f"m{number}", f"m{number}", "", number, GIB) for number in range(9)]


@pytest.fixture(params=["installed", "trixie"])
def lab(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Lab]:
    install()
    if request.param != "installed":
        ceph_of(request.param)
    with laboratory(tmp_path) as lab:
        if request.param != "installed":
            lab.use(request.param)
        lab.files[0].configure(lab.setup(0))
        lab.files[0].create_monitor(lab.setup(0))
        lab.start("mon", 0)
        lab.ceph.connect(lab.cluster, "admin", derive_key("seed", "client.admin"))
        lab.until("a quorum", lambda: lab.ceph.run("fsid"))
        for member in MEMBERS:
            lab.ceph.run("osd new", uuid=str(uuid.uuid4()), id=member.number)
            boot(lab, member)
        machine._create_pools(lab.ceph, lab.cluster)
        yield lab


def boot(lab: Lab, member: Member) -> None:
    """Send the commands with which an OSD starts."""
    lab.ceph.run("osd crush set-device-class", ids=[str(member.number)], **{"class": "ssd"})
    location = ["root=default", f"host={member.daemon}"]
    lab.ceph.run("osd crush create-or-move", id=member.number, weight=0.002, args=location)


def follow(lab: Lab, spread: Spread | None, sites: Sequence[str]) -> CrushMap:
    members = tuple(replace(member, domain=site) for member, site in zip(MEMBERS, sites, strict=False))
    CrushMap(lab.ceph).follow(replace(lab.cluster, spread=spread, members=members), lab.files[0].config)
    return CrushMap(lab.ceph)


def mappings(lab: Lab) -> list[list[int]]:
    """Return the disks that the rule of the pools chooses for each of 1,024 inputs."""
    (rule,) = {pool["crush_rule"] for pool in lab.read("osd dump")["pools"]}
    file = lab.folder / "crush"
    file.write_bytes(lab.ceph.run("osd getcrushmap"))
    shown = run_program(["crushtool", "-i", str(file), "--test", "--show-mappings", "--num-rep=3", f"--rule={rule}"])
    return [list(map(int, disks.split(","))) for disks in re.findall(r"\[(.*)\]", shown)]


def fewest_sites(lab: Lab, sites: Sequence[str]) -> int:
    return min(len({sites[disk] for disk in disks}) for disks in mappings(lab))


def test_each_copy_is_in_another_site_until_the_rule_is_reverted(lab: Lab) -> None:
    sites = [*["aws/eu_1/zürich a=b"] * 7, "default", ""]
    original = mappings(lab)
    assert fewest_sites(lab, sites) == 1

    crush = follow(lab, Spread.SITES, sites)
    assert crush.spread is Spread.SITES
    assert [crush.domains[member.daemon] for member in MEMBERS] == sites
    assert fewest_sites(lab, sites) == 3

    spread = mappings(lab)
    boot(lab, MEMBERS[0])
    assert mappings(lab) == spread
    epoch = lab.read("osd dump")["epoch"]
    follow(lab, Spread.SITES, sites)
    follow(lab, None, [""] * 9)
    assert lab.read("osd dump")["epoch"] == epoch

    assert follow(lab, Spread.MACHINES, sites).domains == {}
    assert mappings(lab) == original

    follow(lab, Spread.SITES, "aaabbbccc")
    assert follow(lab, Spread.PROVIDERS, "abdabdabe").spread is Spread.PROVIDERS
    assert fewest_sites(lab, "abdabdabe") == 3
    machine.forget_member(lab.ceph, MEMBERS[8])
    assert set(follow(lab, Spread.PROVIDERS, "abdabdab").domains.values()) == set("abd")
    assert fewest_sites(lab, "abdabdab") == 3
