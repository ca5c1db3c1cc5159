"""What can happen to a machine.  Each fault lasts as long as its context."""

from __future__ import annotations

import os
import re
import shutil
import signal
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from argosy.cli.demo.lab.machine import Machine
from tests.real.network.site import Site

from .writers import PROGRESS_S

#: In a machine's shell, the folder of the ledger's volume ``$0``.
VOLUME = "/run/argosy-mounts/*/ledger?$0*/mount/data"
#: Patterns of command lines: Ceph's servers, and all that runs only because of the storage.
SERVERS = r"(\S*/)?ceph-(mon|osd|mds) "
STORAGE = rf"{SERVERS}|ceph-fuse |qemu-storage-daemon |.*syscalls\.py write_back |.*run_module\('bindings'"
_FILL = """for size in 1073741824 33554432 1048576 32768 4096; do
    while fallocate --offset=$(stat --format=%s filler) --length=$size filler; do :; done
done"""


def processes(machine: Machine, pattern: str = "") -> list[Path]:
    """The directories in a machine's own ``/proc`` whose command lines begin with a pattern."""
    found = []
    for process in (machine.process / "root/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended
            if re.match(pattern, (process / "cmdline").read_text().replace("\0", " ")):
                found.append(process)
    return found


def send(machine: Machine, name: str, pattern: str = "") -> None:
    """Send a signal to those processes."""
    machine.run("kill", f"-{name}", *(process.name for process in processes(machine, pattern)))


@contextmanager
def stopped(machine: Machine, pattern: str = "") -> Iterator[None]:
    """Those processes do not run."""
    send(machine, "STOP", pattern)
    try:
        yield
    finally:
        send(machine, "CONT", pattern)


@contextmanager
def without_power(site: Site, number: int) -> Iterator[None]:
    """The machine is off."""
    site.cut_power(number)
    try:
        yield
    finally:
        site.power_on(number)


@contextmanager
def dropping(site: Site, ways: Iterable[tuple[int, int]]) -> Iterator[None]:
    """Packets from the first machine of each pair do not reach the second."""
    chain = "add table ip fault; add chain ip fault in { type filter hook prerouting priority -500; }"
    receivers = set()
    try:
        for sender, receiver in ways:
            address = (site[sender].process / "root/sys/class/net/eth0/address").read_text().strip()
            site[receiver].ok("nft", f"{chain}; add rule ip fault in ether saddr {address} drop")
            receivers.add(receiver)
        yield
    finally:
        for receiver in receivers:
            site[receiver].ok("nft", "delete table ip fault")


def fill(machine: Machine, folder: str, argument: str) -> None:
    """Give all free blocks to the file ``filler``; ``folder`` is a word of the shell, with ``argument`` as ``$0``."""
    machine.ok("sh", "-ec", f"cd {folder}; touch filler; {_FILL}", argument)


def pretend_shutdown(machine: Machine) -> None:
    """Let ``systemctl`` say that the machine is stopping, until its next boot."""
    pretend = 'printf "#!/bin/sh\\necho stopping\\n" >/run/state; chmod +x /run/state; mount -nB /run/state "$0"'
    machine.ok("sh", "-ec", pretend, str(shutil.which("systemctl")))


def reboot(site: Site, number: int) -> None:
    """Shut a machine down as systemd would, and start it again."""
    pretend_shutdown(site[number])
    os.kill(site.pid(number), signal.SIGTERM)
    site.running[number].wait(PROGRESS_S)
    site.cut_power(number)
    site.power_on(number)
