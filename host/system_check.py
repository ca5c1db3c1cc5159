"""Watches for damage that dm-verity has found in the system partition."""

from __future__ import annotations

import asyncio
import logging
import subprocess

from fleet.problem_codes import ProblemCode
from kernel.problems import Problems
from runners.slots import verity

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
