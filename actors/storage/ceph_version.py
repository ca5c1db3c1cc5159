"""Keeps a newer major version of Ceph off this machine's disk for as long as its system can be rolled back.

It may rewrite the disk, which the previous system could then not read.  The launcher and the boot loader roll back
without asking the updater, so the daemons wait for the commit, and are judged after it.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from argosy_core.rules.storage.server_port import Fitness, StorageServers
from argosy_core.rules.updates.probes import MachineProbe
from kernel.errors import Failed
from kernel.ports.boot_record import BootRecord
from kernel.turns import Turns


async def installed_ceph(turns: Turns, servers: StorageServers) -> int:
    """Return the major version of this system's servers, or 0 if it has none.  Raises ``Failed`` if they do not run."""
    found: Fitness = await turns.outcome(partial(servers.examine, ""))
    return found.ceph


async def awaits_commit(turns: Turns, servers: StorageServers, record: BootRecord, running: str) -> bool:
    """Return whether the daemons must not start yet.  A system before 0.8.0 has not recorded its version."""
    return record.is_provisional(running) and await installed_ceph(turns, servers) > record.ceph


def probes_of_trial(record: BootRecord) -> set[str]:
    """Return the baseline.  A system before 0.8.0 records none, but a member's daemons are judged all the same."""
    return {MachineProbe.STORAGE} if record.probes is None else set(record.probes)


async def probes_after_commit(
    turns: Turns, servers: StorageServers, record: BootRecord, running: str
) -> tuple[str, ...]:
    """Return the probes of the baseline that cannot pass during the trial."""
    with suppress(Failed):  # Servers that cannot even state their version never start, so the trial fails.
        if MachineProbe.STORAGE in probes_of_trial(record) and await awaits_commit(turns, servers, record, running):
            return (MachineProbe.STORAGE,)
    return ()
