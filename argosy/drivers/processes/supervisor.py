"""Chooses what runs the processes of units on this machine: systemd, or Argosy's own supervisor."""

from __future__ import annotations

import logging
import os
from itertools import takewhile
from pathlib import Path
lazy import asyncio

from ..machine.facts import systemd_version
lazy from ..systemd.claim import claim
lazy from ..systemd.processes import SystemdProcesses
lazy from .port import Processes

logger = logging.getLogger("argosy.units")

#: Values of the setting ``supervisor``.
AUTO = "auto"
SYSTEMD = "systemd"
BUILT_IN = "built-in"
SUPERVISORS = (AUTO, SYSTEMD, BUILT_IN)
#: The name of the first process.  A container may see the directories of another systemd.
_INIT_NAME = Path("/proc/1/comm")
_BUS = Path("/run/dbus/system_bus_socket")
#: The first version of systemd that has every feature that is used; ``LoadCredential=`` is the newest.
_VERSION_MIN = 247


def missing() -> str:
    """Why systemd cannot run units here; empty if it can."""
    if _INIT_NAME.read_text().strip() != "systemd":
        return "systemd is not the init system of this machine"
    if os.geteuid() != 0:
        return "only root may run units with systemd"
    if not _BUS.is_socket():
        return f"there is no system bus at {_BUS}"
    version = systemd_version()
    number = int("0" + "".join(takewhile(str.isdecimal, version)))
    return (
        ""
        if number >= _VERSION_MIN
        else f"systemd {version or 'of unknown version'} is too old: {_VERSION_MIN} or later is required"
    )


def make_processes(choice: str, loop: asyncio.AbstractEventLoop, base: Path) -> Processes:
    """The runner of processes; ``base`` is the machine's directory.

    Raises ``ValueError`` if it is unavailable.  Units that systemd runs already stay with it in any case.
    """
    reason = missing()
    if choice == SYSTEMD and reason:
        raise ValueError(reason)
    has_units = any((base / "units").glob("*/systemd.json"))
    if reason or (choice == BUILT_IN and not has_units):
        if choice == AUTO:
            logger.info("Argosy's own supervisor runs the units: %s", reason)
        return Processes(loop, base)
    try:
        claimed = claim(base)
    except ValueError as error:
        if choice == SYSTEMD:
            raise
        logger.info("Argosy's own supervisor runs the units: %s", error)
        return Processes(loop, base)
    return SystemdProcesses(loop, base, claimed, takes_new=choice != BUILT_IN)
