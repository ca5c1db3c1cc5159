"""Each program that a host runs for containers, network, ingress and volumes is broken in turn, and a probe finds it."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from argosy_core.rules.updates.probes import MachineProbe

from ...waiting import wait_until
from ..network.machine import Machine
from ..network.site import Site
from .probes import broken, failures
from .site import missing, storage_site

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

#: The programs that each probe must find.  The machines of a site use the clients of Ceph that run in user space.
FOUND_BY = {
    "container": "nft ip iptables runc containerd-shim-runc-v2 docker-init docker-proxy",
    "network": "nft ip iptables wg conntrack modprobe",
    "ingress": "haproxy",
    "block-volume": "qemu-storage-daemon losetup mkfs.ext4 mount umount setpriv",
    "shared-volume": "ceph-fuse stat",
}
SELDOM_STARTED = """
    dockerd containerd keepalived lego restic rsync tar e2fsck resize2fs fstrim sync truncate wipefs
    ceph ceph-authtool ceph-mds ceph-mgr ceph-mon ceph-osd crushtool monmaptool
""".split()


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with storage_site(tmp_path_factory.mktemp("programs"), size="2G") as site:
        site.ok("ingress", "enable")
        await_probes(site, *MachineProbe)
        yield site


@pytest.fixture
def canary(site: Site) -> Machine:
    return site[3]


def await_probes(site: Site, *probes: str) -> None:
    def have_passed() -> bool:
        found = failures(site, site[3], *probes)
        print(found)
        return not found

    wait_until("the probes to pass", have_passed, look_s=2)


def problems(site: Site, machine: Machine) -> str:
    (row,) = (row for row in site.json("machine", "list") if row["name"] == machine.name)
    return "; ".join(row["problems"])


@pytest.mark.parametrize(
    ("probe", "program"), [(probe, one) for probe, some in FOUND_BY.items() for one in some.split()]
)
def test_a_probe_finds_the_broken_program(site: Site, canary: Machine, probe: str, program: str) -> None:
    with broken(canary, program):
        found = failures(site, canary, probe)
    print(found)
    assert found.get(probe, "it does not apply") != "it does not apply"
    await_probes(site, probe)


@pytest.mark.parametrize("program", SELDOM_STARTED)
def test_a_program_that_is_seldom_started_is_named(site: Site, canary: Machine, program: str) -> None:
    with broken(canary, program):
        assert failures(site, canary, "programs") == {"programs": f"{program} failed: exit status -11"}


def test_the_probes_leave_nothing_behind(site: Site, canary: Machine) -> None:
    await_probes(site, *MachineProbe)
    assert not canary.ok("docker", "ps", "--all", "--quiet")
    assert "self-test" not in canary.ok("sh", "-c", "ps -e -o args; ls /run/argosy-credentials.0/*")
    assert not list((site.folder / canary.name / "units").glob("*probe*"))
    wait_until("no problem", lambda: not problems(site, canary))


def test_a_host_reports_a_broken_nft_unasked_and_the_check_names_it(site: Site, canary: Machine) -> None:
    with broken(canary, "nft"):
        wait_until("the problem", lambda: "nft failed" in problems(site, canary))
        assert "change-network" in site.ok("machine", "show", canary.name, "--json")
        check = site.argosy("network", "check", "--json")
    (failed,) = [row for row in json.loads(check.stdout) if row["result"] == "failed"]
    assert (failed["machine"], failed["step"]) == (canary.name, "setup") and "nft failed" in failed["detail"]
    wait_until("no problem", lambda: not problems(site, canary))


def test_the_programs_of_each_tunnel_are_tried(site: Site, canary: Machine) -> None:
    if '"wireguard-go"' in site.ok("network", "status", "--json"):
        with broken(canary, "wireguard-go"):
            assert "wireguard-go failed" in failures(site, canary, "network")["network"]
    site.ok("network", "enable", "--mode", "vxlan")
    await_probes(site, "network")
    with broken(canary, "bridge"):
        assert "bridge failed" in failures(site, canary, "network")["network"]
