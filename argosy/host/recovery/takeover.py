"""Finds out whether a standby has taken over from this host, which as the only voter would otherwise go on alone.

See docs/decisions/store.md#a-second-server-has-no-vote.
"""

from __future__ import annotations

import asyncio
import logging
import re
import time
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from actors.leader.leader_actor import LeaderActor
from actors.local.departure import StopLeftovers, Sweeper, Swept
from actors.machine import ShutDown
from actors.ports import Ports
from actors.replica.messages import ReplicaStatus, Status
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.records import Record
from kernel.actor import Ref
from kernel.dispatch import LoopDispatcher
from kernel.system import System
from transport import tls
from transport.handshake import MACHINE, Hello
from transport.identities import cluster_at

from ..addresses import ask
from ..membership import HostError, Membership
from ..shutdown import STOP_UNITS_S

logger = logging.getLogger("argosy.host")

#: Seconds that the standbys have to answer, and between two rounds of questions.
ANSWER_S = 3.0
ASK_S = 5.0
_FILE = "standbys.json"
#: In the place of its incarnation, a replaced host's hello says how many milliseconds ago its units last ran.
_IDLE = re.compile(r"idle-ms=([0-9]{1,15})")


def idle_s(hello: Hello | None) -> float | None:
    """Return for how long a replaced only voter has run nothing, or None if the hello is not that of one."""
    said = _IDLE.fullmatch(hello.incarnation) if hello is not None else None
    return int(said[1]) / 1000 if said else None


class _Replaced(HostError):
    """The host has nothing left to do, so ``deploy/argosy.service`` does not restart it."""

    status = 78


class _Standby(Record, frozen=True):
    id: str
    name: str
    address: str  # of its transport


class _Known(Record, frozen=True):
    """The content of the file, which is needed before the store is open."""

    cluster: str
    standbys: tuple[_Standby, ...] = ()
    successor: str = ""  # the name of the standby that has taken over
    swept_at: float = 0.0  # when this host last stopped units that had outlived their host process


class TakeoverWatch:
    """Asks the standbys of an only voter which cluster they belong to.  A recovery changes that."""

    def __init__(self, folder: Path, membership: Membership) -> None:
        cluster = membership.cluster
        self._machine = membership.machine
        self._lease = folder / "lease"
        self._path = folder / _FILE
        self._identity = folder / "identity" if membership.secure else None
        self._known = _Known(cluster)
        with suppress(OSError, ValueError):  # Without a readable file, the first round of ``await_takeover`` asks.
            if (stored := _Known.load(self._path.read_bytes())).cluster == cluster:
                self._known = stored
        self._saved = self._known

    async def is_replaced(self, is_running: bool = False) -> bool:
        """Ask the standbys, even if the answer is known: that is how the recovered cluster learns to raise an alert."""
        idle_ms = 0 if is_running else max(1, round(1000 * (time.time() - self._ran_until())))
        own = Hello(self._known.cluster, self._machine, f"idle-ms={idle_ms}", MACHINE, 0)
        await asyncio.gather(*(self._ask(standby, own) for standby in self._known.standbys))
        await self._save()
        return bool(self._known.successor)

    def _ran_until(self) -> float:
        """An only voter renews its lease for as long as its host runs."""
        with suppress(OSError):
            return max(self._known.swept_at, self._lease.stat().st_mtime)
        return self._known.swept_at

    async def tell(self, swept: Swept) -> None:
        """Let the successor know if units have been running without a host process."""
        if swept.was_any_running:
            self._known = replace(self._known, swept_at=time.time())
            await self.is_replaced(is_running=bool(swept.left))

    async def _ask(self, standby: _Standby, own: Hello) -> None:
        with suppress(OSError, tls.IdentityError):  # A timeout is among the first.
            # The files are read each time, because the certificate may have been renewed.
            context = tls.client_context(self._identity) if self._identity is not None else None
            async with asyncio.timeout(ANSWER_S):
                if await cluster_at(standby.address, standby.id, context, own) not in ("", own.cluster):
                    self._known = replace(self._known, successor=standby.name)

    async def _save(self) -> None:
        if self._known != self._saved:
            with suppress(OSError):  # The disk is full, and the next round tries again.
                await asyncio.to_thread(tls.write_private, self._path, self._known.dump())
                self._saved = self._known

    async def await_takeover(self, raft: Ref) -> None:
        """Follow the cluster's members, and return when a standby has taken over."""
        while True:
            try:
                status: ReplicaStatus = await ask(raft, Status())
            except Exception as error:  # The replica is busy or restarting.
                logger.debug("the standbys are not known: %s", error)
            else:
                members = heirs(status.voters, status.learners) if status.id in status.voters else []
                standbys = (_Standby(one, status.name_of(one), status.info[one].address) for one in members)
                self._known = replace(self._known, standbys=tuple(standbys))
            if await self.is_replaced(is_running=True):
                return
            await asyncio.sleep(ASK_S)

    def error(self, left: list[str]) -> HostError:
        """Return the host's last message.  ``left``: the units that could not be stopped."""
        name = self._known.successor
        units = f"could not stop {', '.join(sorted(left)[:20])}" if left else "has stopped its units"
        return (HostError if left else _Replaced)(
            f"{name} has taken over, so this host {units}, and starts nothing. Its "
            "volumes are kept. To bring it back as the standby, run 'argosy machine add USER@HOST' for it. "
            f"To continue here instead, switch {name} off for good, delete {self._path}, and start the host"
        )


async def stop_leftovers(ports: Ports, name: str, with_storage: bool = False) -> Swept:
    """Stop the units of an earlier host process, with no other actor running."""
    system = System(name, {"loop": LoopDispatcher(asyncio.get_running_loop())}, lambda error: logger.error("%s", error))
    try:
        swept: Swept = await ask(system.spawn(Sweeper, ports, name="sweeper"), StopLeftovers(with_storage))
        return swept
    finally:
        system.stop()


def stop_leading(system: System) -> None:
    """End all that a leader does, such as timers and DNS records."""
    for mailbox in system.mailboxes():
        if isinstance(mailbox.actor, LeaderActor):
            mailbox.post(mailbox.stop_now)


async def step_aside(system: System, machine: Ref) -> list[str]:
    """Stop leading, and then stop the units.  Return those that still run."""
    logger.error("a standby has taken over: stopping this machine's units")
    stop_leading(system)
    left: list[str] = await ask(machine, ShutDown(STOP_UNITS_S, keeps_storage=True))
    return left
