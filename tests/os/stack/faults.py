"""Faults of the guest that end with their context.  The workstation still reaches it."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

from argosy.drivers.ceph.servers.config import FIRST_PORT, LAST_PORT
from argosy_core.rules.storage.cluster import MONITOR_PORT

from .cluster import OTHERS, Stack

#: Stops all processes but systemd, ssh and this shell, until standard input ends.
_STOP_ALL = """kill -STOP $(ps -N --pid 1,2,$$ --ppid 2,$$ -C sshd,sshd-session -o pid=) 2>/dev/null
echo stopped
read line
kill -CONT -1
"""


@contextmanager
def _dropping(stack: Stack, incoming: list[str], outgoing: list[str]) -> Iterator[None]:
    rules = ["add table ip fault"]
    for hook, conditions in (("prerouting", incoming), ("postrouting", outgoing)):
        rules.append(f"add chain ip fault {hook} {{ type filter hook {hook} priority -500; }}")
        rules += [f"add rule ip fault {hook} {condition} drop" for condition in conditions]
    stack.guest.ok("nft", "; ".join(rules))
    try:
        yield
    finally:
        if stack.guest.pid:
            stack.guest.ok("nft", "delete table ip fault")


def partition(stack: Stack, condition: str = "") -> AbstractContextManager[None]:
    """Packets to and from the other machines are dropped, or those of them that meet a condition."""
    others = ", ".join(stack.site.machines[name].address for name in OTHERS)
    return _dropping(stack, [f"ip saddr {{ {others} }} {condition}"], [f"ip daddr {{ {others} }} {condition}"])


def without_large_packets(stack: Stack) -> AbstractContextManager[None]:
    """As with a wrong MTU."""
    return partition(stack, "meta length gt 1000")


def without_storage(stack: Stack) -> AbstractContextManager[None]:
    """A firewall blocks the ports of Ceph's servers between this machine and the others."""
    ports = [f"tcp {end} {{ {MONITOR_PORT}, {FIRST_PORT}-{LAST_PORT} }}" for end in ("sport", "dport")]
    return _dropping(stack, [f"iif != lo {port}" for port in ports], [f"oif != lo {port}" for port in ports])


@contextmanager
def stuck(stack: Stack) -> Iterator[None]:
    """No service runs, but the kernel does, and with it Ceph's clients."""
    command = stack.guest.command("sh", "-c", _STOP_ALL)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        assert shell.stdout and shell.stdout.readline() == b"stopped\n"
        yield


@contextmanager
def without_engine(stack: Stack) -> Iterator[None]:
    """Docker stops, and its containers with it."""
    stack.guest.ok("systemctl", "stop", "docker.socket", "docker")
    try:
        yield
    finally:
        stack.guest.ok("systemctl", "start", "docker")
