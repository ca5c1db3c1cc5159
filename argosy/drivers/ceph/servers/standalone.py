"""Runs a member's daemons without its host, where no other machine and no mounted volume can reach them."""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from argosy_core.rules.storage.daemons import Daemon
from kernel.errors import Failed

from ...machine.linux import CLONE_NEWNET, libc
from ...machine.processes import has_ended, send_signal, start_time
from ...network.programs import find_program
from .config import RUN_DIRECTORY
from .offline import run_tool

#: Seconds that a daemon has to end, or to get ready.
WAIT_S = 600.0
_POLL_S = 0.2


def stop_daemons(config: Path) -> None:
    """End the daemons with this configuration.  They outlive their host, which starts them again.

    They are killed, because an orderly exit waits for a quorum.  All that they have acknowledged is on the disk.
    """
    programs = {f"ceph-{daemon}" for daemon in Daemon}
    found: dict[int, str] = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # It has just ended.
            # The name comes first: reading the command line of a process that waits for a volume may block.
            is_daemon = os.fsdecode((process / "comm").read_bytes()).strip() in programs
            if is_daemon and bytes(config) in (process / "cmdline").read_bytes().split(b"\0"):
                found[int(process.name)] = start_time(int(process.name))
    send_signal(list(found), signal.SIGKILL)
    deadline = time.monotonic() + WAIT_S
    while running := [pid for pid, started in found.items() if not has_ended(pid, started)]:
        if time.monotonic() > deadline:
            raise Failed(f"Ceph's process {running[0]} does not end; check the disk, and reboot this machine")
        time.sleep(_POLL_S)


@contextmanager
def isolated_network(address: str) -> Iterator[None]:
    """Move this thread, and the processes that it starts, into a network that has only this address."""
    with open("/proc/thread-self/ns/net", "rb") as original:
        if libc.unshare(CLONE_NEWNET):
            raise Failed(f"a network namespace cannot be created: {os.strerror(ctypes.get_errno())}")
        try:
            run_tool("ip", "link", "set", "lo", "up")
            run_tool("ip", "address", "replace", f"{address}/32", "dev", "lo")
            yield
        finally:
            libc.setns(original.fileno(), CLONE_NEWNET)


@contextmanager
def running(config: Path, daemon: Daemon, name: str, check: Callable[[], object]) -> Iterator[None]:
    """Run a daemon, and enter the block once ``check`` no longer raises :class:`Failed`.  It ends with this thread."""
    RUN_DIRECTORY.mkdir(0o700, exist_ok=True)
    log = config.with_name(f"recovery-{daemon}.log")
    command = [find_program("setpriv"), "--pdeathsig=KILL", find_program(f"ceph-{daemon}"), "-f", "-c", str(config)]
    with log.open("wb") as output:
        child = subprocess.Popen(
            [*command, "-i", name], stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd="/", umask=0o077
        )
    try:
        deadline = time.monotonic() + WAIT_S
        while problem := _failure_of(check):
            if child.poll() is not None or time.monotonic() > deadline:
                raise Failed(f"ceph-{daemon} does not serve ({problem}); see {log}")
            time.sleep(_POLL_S)
        yield
    finally:
        child.kill()
        child.wait()


def _failure_of(check: Callable[[], object]) -> str:
    try:
        check()
    except Failed as error:
        return str(error)
    return ""
