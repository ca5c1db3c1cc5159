"""The database's machine fails, with Debian 13's Ceph and the kernel's clients.

After each test, the fixture ``stack`` checks that no acknowledged write is lost.
"""

from __future__ import annotations

import os
import signal
import time

import pytest

from ..waiting import wait_until
from .stack import faults
from .stack.book import book_on_guest
from .stack.cluster import DATA, LOOK_S, OTHERS, RECOVERY_S, Stack, report

pytestmark = [pytest.mark.boots, pytest.mark.timeout(3600)]
ROUNDS = range(1, int(os.environ.get("ROUNDS", "1")) + 1)
#: A file in each kind of volume, by the service that mounts it.
CANARIES = {"db": f"{DATA}/canary", "files": "/uploads/canary"}


def test_the_readmes_cluster_runs_on_what_a_rented_server_has(stack: Stack) -> None:
    guest = stack.guest
    assert guest.ok("cat", "/etc/debian_version").startswith("13.")
    assert guest.ok("ceph-osd", "--version").startswith("ceph version 18.")
    assert guest.ok("docker", "info", "--format={{.CgroupDriver}} {{.CgroupVersion}}") == "systemd 2\n"
    assert stack.shell(guest, "db", "cat /proc/1/attr/current") == "docker-default (enforce)\n"
    (link,) = guest.ok("ip", "-brief", "link", "show", "type", "wireguard").splitlines()  # wireguard-go's is a tun
    peers = guest.ok("wg", "show", link.split()[0], "transfer").splitlines()
    assert [int(peer.split()[2]) > 1_000_000 for peer in peers] == [True, True], "the copies were sent through it"
    for machine in stack.site.machines.values():
        stack.story.await_page(machine)
        stack.shell(machine, "files", "nc db 5432 -e /busybox true")


@pytest.mark.parametrize("_round", ROUNDS)
def test_a_power_cut(stack: Stack, _round: int) -> None:
    began = time.monotonic()
    stack.guest.power_off()
    stack.story.await_page(stack.await_failover("power cut", began))


@pytest.mark.parametrize("_round", ROUNDS)
def test_cached_writes_do_not_reach_the_volumes_when_a_partition_heals(stack: Stack, _round: int) -> None:
    """Both machines overwrite the same blocks in place, so a late write would replace the successor's."""
    guest = stack.guest
    for service, file in CANARIES.items():
        stack.shell(guest, service, f"echo old > {file}; sync {file}")
        stack.shell(guest, service, f"while :; do echo old 1<> {file}; sleep 0.2; done", "--detach")
    with faults.partition(stack):
        successor = stack.await_failover("partition", time.monotonic())
        for service, file in CANARIES.items():
            stack.shell(successor, service, f"echo new 1<> {file}; sync {file}")
        _, writes = guest.ok("sh", "-c", "cat /sys/block/rbd*/inflight").split()
        assert int(writes), "nothing is waiting to be written, so this test proves nothing"
    wait_until("the old device is gone", lambda: not guest.ok("ls", "/sys/bus/rbd/devices"), RECOVERY_S, LOOK_S)
    stack.settle()  # New mounts read from the storage, and not from a cache.
    assert [stack.shell(guest, service, f"cat {file}") for service, file in CANARIES.items()] == ["new\n", "new\n"]


def test_a_failover_to_the_kernels_client(stack: Stack) -> None:
    victim, drained = OTHERS
    stack.settle(victim)
    stack.site.ok("machine", "drain", drained)
    began = time.monotonic()
    stack.site.network.unplug(victim)
    stack.site.machines[victim].power_off()
    stack.await_failover("power cut of another machine", began, [stack.guest.name])
    stack.assert_kernel_clients()
    stack.site.ok("machine", "undrain", drained)


def test_a_plain_service_moves_while_its_writer_hangs_in_the_kernel(stack: Stack) -> None:
    def has_successor() -> bool:
        return any(stack.site.machines[name].run("pgrep", "-f", "^dd of=/var/lib/book").stdout for name in OTHERS)

    with book_on_guest(stack), faults.without_storage(stack):
        began = time.monotonic()
        wait_until("a successor", has_successor, RECOVERY_S, 1.0)
        report("without_storage: a plain service runs again", time.monotonic() - began)
        writer = stack.guest.ok("pgrep", "-f", "^dd of=/var/lib/book").strip()
        status = dict(line.split(":", 1) for line in stack.guest.ok("cat", f"/proc/{writer}/status").splitlines())
        pending = int(status["SigPnd"], 16) | int(status["ShdPnd"], 16)
        assert status["State"].split()[0] == "D", "the old writer still hangs"
        assert pending & 1 << (signal.SIGKILL - 1)


@pytest.mark.parametrize("fault", ["stuck", "without_engine", "without_storage", "without_large_packets"])
def test_a_half_dead_machine(stack: Stack, fault: str) -> None:
    began = time.monotonic()
    with getattr(faults, fault)(stack):
        stack.await_failover(fault, began)
