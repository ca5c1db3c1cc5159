"""The shutdown of a host process: a restart keeps its units, the machine's shutdown stops them; leadership moves."""

from __future__ import annotations

import asyncio
import logging
import shlex
from pathlib import Path

from actors.ingress.messages import INGRESS, KeepServing
from actors.replica.messages import ReplicaStatus, Status, TransferLeadership
from argosy.drivers.ceph import hung_clients
from argosy.drivers.machine import service_manager
from kernel.actor import Ref
from kernel.system import System
lazy from actors.machine import PrepareRestart, ShutDown

from .addresses import ask

logger = logging.getLogger("argosy.host")

#: Seconds after which the reboot command is run again if the machine is still up.
REBOOT_AGAIN_S = 30.0
#: Seconds that preparing a restart may take, and the transfer of leadership.
PREPARE_S = 3.0
TRANSFER_S = 1.0
#: Seconds that the ingress may take to bind its records to the lease of the restart.
SERVING_S = 1.0
#: Seconds between two polls for the leader during the transfer.
TRANSFER_CHECK_S = 0.01
#: Seconds that systemd's answer may take.
SYSTEMCTL_S = 5.0
#: Seconds that all units together have to stop when the machine shuts down, and that the host needs afterwards.
STOP_UNITS_S = 900.0
END_S = 15.0
#: Exists while the removal of the package stops the host.
REMOVAL_MARK = Path("/run/argosy.removal")


async def reboot(command: str) -> None:
    """Run the configured command repeatedly until the machine reboots.

    Meanwhile the machine holds the reboot lock, which shows as overdue to operators.
    """
    argv = shlex.split(command)
    while True:
        logger.warning("rebooting this machine: %s", command)
        try:
            process = await asyncio.create_subprocess_exec(
                *argv, stdin=asyncio.subprocess.DEVNULL, start_new_session=True
            )
            status = await process.wait()
            if status:
                logger.error("%s: exit status %d", command, status)
        except OSError as error:
            logger.error("--reboot-command %s: %s", command, error.strerror)
        await asyncio.sleep(REBOOT_AGAIN_S)


async def is_machine_stopping() -> bool:
    """Whether systemd is stopping the whole machine, or the package is being removed: then the units stop, too."""
    if REMOVAL_MARK.exists():  # noqa: ASYNC240 - it is in memory
        return True
    try:
        systemctl = await asyncio.create_subprocess_exec(
            "systemctl", "is-system-running", stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.DEVNULL
        )
        state, _ = await asyncio.wait_for(systemctl.communicate(), SYSTEMCTL_S)
    except OSError, TimeoutError:
        return False
    return state.strip() == b"stopping"


async def stop_units(machine: Ref) -> None:
    """Withdraw and stop the units of a machine that shuts down; systemd waits for that."""
    logger.info("the machine is shutting down: stopping its units")
    stop_s = STOP_UNITS_S + 2 * END_S
    service_manager.notify(f"EXTEND_TIMEOUT_USEC={round(stop_s * 1e6)}")
    try:
        left = await asyncio.wait_for(ask(machine, ShutDown(STOP_UNITS_S)), STOP_UNITS_S + END_S)
    except Exception as error:
        logger.warning("the units could not be stopped: %s", str(error) or "no answer in time")
    else:
        if left:
            logger.warning("not stopped within %.0f minutes: %s", STOP_UNITS_S / 60, ", ".join(left[:20]))
    if not REMOVAL_MARK.exists():  # noqa: ASYNC240 - it is in memory
        await asyncio.to_thread(hung_clients.shorten_shutdown, stop_s)


async def prepare_restart(machine: Ref) -> None:
    """Let the machine keep its lease, and with it its units, until the next host process has started."""
    try:
        is_kept = await asyncio.wait_for(ask(machine, PrepareRestart()), PREPARE_S)
    except Exception as error:
        logger.warning("the machine's lease could not be kept for the restart: %s", str(error) or "no answer in time")
    else:
        logger.info("the machine's lease is %s", "kept for the restart" if is_kept else "not held")


async def keep_serving(system: System) -> None:
    """Let stopping units wait for this machine's ingress during the restart, too: HAProxy still sends them requests."""
    if (ingress := system.find(INGRESS)) is not None:
        try:
            await asyncio.wait_for(ask(ingress, KeepServing()), SERVING_S)
        except Exception as error:
            logger.info("stopping units will not wait for this ingress: %s", str(error) or "no answer in time")


async def transfer_leadership(raft: Ref) -> None:
    """Transfer leadership, if this voter is the leader and there is another one."""
    raft.offer(TransferLeadership())
    try:
        async with asyncio.timeout(TRANSFER_S):
            while True:
                status: ReplicaStatus = await ask(raft, Status())
                if status.role != "leader" or not status.active:
                    return
                await asyncio.sleep(TRANSFER_CHECK_S)
    except Exception as error:  # a replica that still reads its disk does not answer in time
        logger.info("leadership was not transferred: %s", str(error) or "no answer in time")
