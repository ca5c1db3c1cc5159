"""Checks a running host's disks, certificate and system partition, and reports faults as problems of its machine.

Damage to the system partition is found by dm-verity; this module only asks the kernel about it.
"""

from __future__ import annotations

import asyncio
import logging
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from argosy.drivers.machine.disk_check import MIB, DiskCheck
from argosy.drivers.slots import verity
from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.store.wal import SEGMENT_BYTES
from kernel.problems import Problems
from metrics.sample import Sample

#: Seconds between two checks.
CHECK_S = 2.0
#: Seconds after which a disk that has not answered a check counts as stalled.
STALL_S = 30.0
#: Free bytes that the data directory needs for the states and logs of units.
UNITS_BYTES = MIB
#: Seconds before its expiry from which a certificate is a problem; it is due for renewal months earlier.
CERTIFICATE_S = 60 * 86400


def certificate_problem(end: float, now: float) -> str:
    """The problem of a certificate that expires at ``end``, or an empty string; ``end`` is 0 without TLS."""
    if not end or end - now > CERTIFICATE_S:
        return ""
    day = time.strftime("%Y-%m-%d", time.gmtime(end))
    return (
        f"{ProblemCode.CERTIFICATE_NOT_RENEWED}: it expires on {day}, and the machine must "
        "then join again; its host's log says why"
    )


class SelfCheck:
    """The periodic checks of one host."""

    def __init__(self, problems: Problems, folder: Path, has_log: bool, certificate_end: Callable[[], float]) -> None:
        """``folder``: the data directory.  ``has_log``: it contains the log, which may be on a disk of its own."""
        self._problems = problems
        self._certificate_end = certificate_end
        self._disks = {"data": DiskCheck(folder, UNITS_BYTES)}
        if has_log:
            self._disks = {"log": DiskCheck(folder / "raft", SEGMENT_BYTES), **self._disks}

    async def run(self) -> None:
        """Check and report until the task is cancelled."""
        while True:
            self._problems.report("certificate", certificate_problem(self._certificate_end(), time.time()))
            found = [await self._check(disk) for disk in self._disks.values()]
            self._problems.report("disk", next(filter(None, found), ""), cannot_write=True)
            await asyncio.sleep(CHECK_S)

    async def _check(self, disk: DiskCheck) -> str:
        """Check one disk.  A check that hangs is not repeated, so that it occupies only one thread."""
        check = asyncio.get_running_loop().run_in_executor(None, disk.run)
        await asyncio.wait([check], timeout=STALL_S)
        if not check.done():
            text = f"{ProblemCode.DISK_STALLED}: {disk.folder} has not answered for {STALL_S:g} s; see the kernel's log"
            self._problems.report("disk", text, cannot_write=True)
        return await check

    def metrics(self) -> Iterator[Sample]:
        """The free space of each directory."""
        for name, disk in self._disks.items():
            if disk.free_bytes is not None:
                yield Sample("argosy_disk_free_bytes", disk.free_bytes, (name,))


logger = logging.getLogger("argosy.host")

#: Seconds between two checks whether the kernel has found the system partition damaged.
SYSTEM_CHECK_S = 30.0


class SystemCheck:
    """The state of the system partition.  Damage is permanent: checks end once it is found."""

    def __init__(self) -> None:
        self.is_damaged = False

    async def run(self, problems: Problems) -> None:
        """Wait for a damaged block, and report it as a problem of the machine."""
        while not self.is_damaged:
            await asyncio.sleep(SYSTEM_CHECK_S)
            try:
                self.is_damaged = await asyncio.to_thread(verity.is_damaged)
            except (OSError, subprocess.SubprocessError) as error:
                logger.warning("the state of the system partition is unknown: %s", error)
        text = (
            f"{ProblemCode.SYSTEM_DAMAGED}: its partition does not match its hash; install a "
            "release, or reinstall this machine"
        )
        problems.report("system", text)
