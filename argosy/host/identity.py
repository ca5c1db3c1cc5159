"""Keeps two machines from running with one identity, as after a virtual machine is cloned.

A machine that has moved and a clone of its disk both show a known certificate at a new address. The difference is
whether the former address still answers with that certificate. The host checks this before it listens or dials, because
a clone must not vote or start units even once. A refusal is permanent, or the clone would take over during the
original's next restart, with an outdated log.

A host that has moved watches its former address for a day, but only reports what it finds. Each of the two may have
data that the other lacks, so a person must choose.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import msgspec

from kernel.util import presence
from transport import tls
from transport.context import Context, ContextError
from transport.handshake import AGENT, MACHINE, Hello
from transport.identities import identify
from transport.tcp import BULK

from .config import HostConfig
from .membership import HostError, Membership

logger = logging.getLogger("argosy.host")

#: Seconds between two looks at a host's former address, and for how long after the move they go on.
FORMER_S = 20.0
FORMER_S_MAX = 86_400.0
#: Seconds for which a second holder is reported after its last sign of life.
REPORT_S = 60.0


class _Place(msgspec.Struct, frozen=True):
    """Where a host last ran.  It has a file of its own, because earlier versions refuse new keys in ``host.json``."""

    machine: str
    address: str  # advertised
    listening: str
    is_copy: bool = False  # the host at that address was seen to run on after this data directory was copied


class IdentityGuard:
    """Checks a host's former address at its start, and watches for a second holder afterwards."""

    def __init__(self, config: HostConfig, folder: Path, membership: Membership) -> None:
        self._config = config
        self._folder = folder
        self._membership = membership
        self._path = folder / "address.json"
        self._here = _Place(membership.machine, config.public_transport, config.transport)
        self._before = self._load()
        self._twin = ""
        self._twin_seen = -math.inf
        self._has_seen_twin = asyncio.Event()

    def check(self) -> None:
        """Before the host listens or dials: raise :class:`HostError` if it is a copy of one that runs."""
        before = self._before
        if before is None or before == self._here:
            return
        # asked even if the answer cannot matter, since that is how the original learns of the copy
        if asyncio.run(self._is_held_at(before.address, "")) or (before.is_copy and not self._config.resync):
            raise self._refusal(before)

    def settle(self) -> None:
        """Record the present address, once nothing else can keep the host from starting."""
        before = self._before
        if before is not None and before.address != self._here.address:
            logger.warning("this machine's address has changed from %s to %s", before.address, self._here.address)
            self._move_context(before.address)
        if before != self._here:
            self._save(self._here)

    async def may_replace(self, listed: str, is_starting: bool, incarnation: str) -> bool:
        """Whether this host may publish its address in place of the one that the member list has.

        Raises :class:`HostError` for a copy of a data directory whose earlier version recorded no address.
        """
        if not await self._is_held_at(listed, incarnation):
            return True
        if self._before is None and is_starting:
            raise self._refusal(_Place(self._here.machine, listed, listed))
        self.saw_twin(listed)
        return False

    def saw_twin(self, address: str) -> None:
        """Another host has proved that it has this one's identity."""
        self._twin = address
        self._twin_seen = time.monotonic()
        self._has_seen_twin.set()

    async def watch(self, report: Callable[[str], None], incarnation: str) -> None:
        """Report a second holder until the task is cancelled.  A machine that was replaced may boot again."""
        former = self._before.address if self._before is not None and self._before != self._here else ""
        began = due = time.monotonic()
        if not former:
            await self._has_seen_twin.wait()
        while True:
            if former and due <= time.monotonic() < began + FORMER_S_MAX:
                due = time.monotonic() + FORMER_S
                if await self._is_held_at(former, incarnation):
                    self.saw_twin(former)
            problem = (
                f"cloned: the machines at {self._here.address} and {self._twin} have the same identity; switch the "
                "copy off, or empty its data directory and add it as a new machine"
            )
            report(problem if time.monotonic() - self._twin_seen < REPORT_S else "")
            await asyncio.sleep(1.0)

    async def _is_held_at(self, address: str, incarnation: str) -> bool:
        member = self._membership
        if not member.secure:
            return False
        own = Hello(member.cluster, member.machine, incarnation, AGENT if member.role == AGENT else MACHINE, BULK)
        found = await identify(address, tls.client_context(self._folder / "identity"), member.cluster, own)
        return found is not None and found.machine == member.machine and found.incarnation != incarnation

    def _refusal(self, original: _Place) -> HostError:
        """It lasts: a copy that is restarted every second would take over as soon as the original's host restarts."""
        if not original.is_copy:
            self._save(msgspec.structs.replace(original, is_copy=True))
        can_resync = self._membership.role != AGENT and bool(self._membership.seeds)
        return HostError(
            f"{self._folder} is a copy: the machine at {original.address} runs with the same identity, or did after "
            f"the copy was made, so this one at {self._here.address} stays out of the cluster.  To add it as a new "
            "machine, empty that directory.  To replace the original, switch that off for good, and "
            + ("start once with --resync" if can_resync else f"delete {self._path}")
        )

    def _move_context(self, former: str) -> None:
        """The founder's context file names the host's own address."""
        path = self._folder / "context.toml"
        try:
            if presence.exists(path) and former in (context := Context.load(path)).endpoints:
                endpoints = (self._here.address if one == former else one for one in context.endpoints)
                replace(context, endpoints=tuple(dict.fromkeys(endpoints))).save()
        except (ContextError, OSError) as error:
            logger.warning("%s still names the former address: %s", path, error)

    def _load(self) -> _Place | None:
        try:
            place = msgspec.json.decode(self._path.read_bytes(), type=_Place)
        except OSError, msgspec.DecodeError:
            return None
        return place if place.machine == self._here.machine else None

    def _save(self, place: _Place) -> None:
        try:
            tls.write_private(self._path, msgspec.json.encode(place))
        except OSError as error:  # a host must start on a full disk
            logger.warning("%s could not be written: %s", self._path, error.strerror)
