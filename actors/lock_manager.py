"""The lock manager: gives the actors of this host access to the reboot lock.

The store decides when it applies a ``lock`` command (``brain/locks.py``).  This actor proposes the commands,
answers waiting machines as soon as they are granted a slot, and lists the groups.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from brain import commands, locks
from brain.store import Item
from fleet.cluster.stalls import STALLS
from fleet.records import LOCKS, MACHINES, MachineRecord, key_of, name_in
from kernel.actor import Timer, handles
from kernel.mailbox import Promise
from metrics.sample import Sample

from .ports import Ports
from .replica.messages import NO_LEADER, TIMED_OUT, LeaderChanged, Query, Range, ReplicaError, ReplicaStatus, Status
from .replica.state import Replica
from .store_client import StoreClient

logger = logging.getLogger("argosy.locks")

#: Seconds that a machine may wait in the queue.
WAIT_S_MAX = 86_400.0
#: Why a lock is refused: others hold it or wait for it, the quorum needs the machine, the time to wait is over, or
#: an operator removed the machine from the queue.
REFUSALS = ("held", "quorum", "timeout", "removed")
#: Seconds that the Raft peer has to report whether it knows a leader.
LEADER_S = 2.0
#: Seconds between two checks, on the leader's host, for waiting machines that are gone or can be granted a slot.
LOOK_S = 0.5
#: Seconds until a machine that could not be removed from a queue is removed again.
LEAVE_AGAIN_S = 2.0


@dataclass(frozen=True, slots=True)
class Acquire:
    """Ask: take a slot, and wait up to ``wait`` seconds for one.  Answer: ``{granted, token}``."""

    group: str
    machine: str
    reason: str
    wait: float = 0.0
    by: str = "operator"


@dataclass(frozen=True, slots=True)
class Release:
    """Ask: release a slot.  The holder's token is needed unless ``force``."""

    group: str
    machine: str
    token: int = 0
    force: bool = False
    by: str = "operator"


@dataclass(frozen=True, slots=True)
class SetPhase:
    """Ask: set the holder's phase, and the seconds from now that it may take."""

    group: str
    machine: str
    token: int
    phase: str
    deadline_s: int


@dataclass(frozen=True, slots=True)
class SetMax:
    """Ask: how many may hold at once; 0 pauses all grants."""

    group: str
    max_holders: int


@dataclass(frozen=True, slots=True)
class LockStatus:
    """Ask: all groups, or one.  Answer: a list of :class:`GroupStatus`."""

    group: str = ""


class HolderStatus(Struct, frozen=True):
    """A machine that holds a slot."""

    machine: str
    token: int
    reason: str
    since_s: float  # ago
    phase: str
    overdue: bool


class WaiterStatus(Struct, frozen=True):
    """A machine in the queue."""

    machine: str
    reason: str
    since_s: float  # ago


class GroupStatus(Struct, frozen=True):
    """A group as clients see it; ``stale``: no leader is known that could confirm it."""

    group: str
    max: int
    holders: list[HolderStatus]
    queue: list[str]
    available: int
    waiting: list[WaiterStatus]
    history: tuple[locks.Entry, ...]
    stale: bool = False


@dataclass(frozen=True, slots=True)
class ClaimsOf:
    """Ask: what a machine holds and waits for, as far as this host knows.  Answer: a list of :class:`Claim`."""

    machine: str


@dataclass(frozen=True, slots=True)
class Claim:
    """A machine holds a slot of a group, or waits for one."""

    group: str
    by: str  # who asked for it
    reason: str
    token: int = 0  # 0 while it waits
    place: str = ""  # its position in the queue, as a phrase for messages


class LockManager(StoreClient):
    """Proposes commands of the reboot lock, and tells waiting machines when they are granted a slot."""

    def __init__(self, name: str, ports: Ports, raft_ref: Any) -> None:
        """``name`` is the name of this machine."""
        super().__init__(raft_ref)
        self._name = name
        self._ports = ports
        #: waiting callers by group and machine, each with the revision since which the machine is in the queue
        self._waiting: dict[tuple[str, str], list[tuple[Promise, int]]] = {}
        self._groups: Any = None
        self._semaphores: Any = None
        self._looking: Timer | None = None  # while this host leads
        self._is_reconciling = False
        self.grants = 0
        self.refusals = dict.fromkeys(REFUSALS, 0)

    def metrics(self) -> Iterator[Sample]:
        """Each group's lock, and what this host granted and refused."""
        for lock in self.status():
            group = (lock.group,)
            yield Sample("argosy_lock_holders", len(lock.holders), group)
            yield Sample("argosy_lock_max", lock.max, group)
            yield Sample("argosy_lock_queue", len(lock.queue), group)
            oldest_s = max((holder.since_s for holder in lock.holders), default=0.0)
            yield Sample("argosy_lock_oldest_hold_seconds", oldest_s, group)
            yield Sample("argosy_lock_overdue", sum(holder.overdue for holder in lock.holders), group)
        yield Sample("argosy_lock_grants", self.grants)
        for kind, count in self.refusals.items():
            yield Sample("argosy_lock_refusals", count, (kind,))

    def on_start(self) -> None:
        """Follow the groups."""
        self._semaphores = self.mirror(locks.SEMAPHORES)
        self._groups = self.mirror(LOCKS, self._on_groups, lambda key, *_: self._check(name_in(LOCKS, key)))
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        if self._looking is not None:
            self._looking.cancel()
        self._looking = self.every(LOOK_S, self._reconcile) if message.leading else None

    # -- commands --------------------------------------------------------------------------------

    @handles(Acquire)
    async def _on_acquire(self, message: Acquire) -> dict[str, Any]:
        wait = min(message.wait, WAIT_S_MAX)
        command = commands.lock_acquire(
            message.group,
            message.machine,
            reason=message.reason,
            boot_id=self._ports.processes.boot_id,
            wait=wait > 0,
            by=message.by,
            via=self._name,
            voters=await self._voters_for(message.group, message.machine),
        )
        answer = dict(await self.change(command))
        if answer["granted"]:
            self.grants += 1
        elif wait:
            return await self._wait(message.group, message.machine, wait, answer["revision"])
        else:
            self.refusals["quorum" if "quorum" in answer else "held"] += 1
        return answer

    @handles(Release)
    async def _on_release(self, message: Release) -> dict[str, Any]:
        group, machine = message.group, message.machine
        voters = await self._voters_for(group, machine)
        command = commands.lock_release(
            group, machine, token=message.token, force=message.force, by=message.by, voters=voters
        )
        return dict(await self.change(command))

    @handles(SetPhase)
    async def _on_phase(self, message: SetPhase) -> dict[str, Any]:
        group, machine = message.group, message.machine
        voters = await self._voters_for(group, machine)
        command = commands.lock_set_phase(
            group, machine, token=message.token, phase=message.phase, deadline_s=message.deadline_s, voters=voters
        )
        return dict(await self.change(command))

    @handles(SetMax)
    async def _on_set_max(self, message: SetMax) -> dict[str, Any]:
        voters = await self._voters_for(message.group)
        command = commands.lock_set_max(message.group, message.max_holders, by="operator", voters=voters)
        return dict(await self.change(command))

    async def _voters_for(self, group: str, subject: str = "") -> list[str]:
        """:meth:`_voters` for a command on a group; an invalid group name is refused first, without a quorum."""
        locks.check_group(group)
        return await self._voters(subject)

    async def _voters(self, subject: str = "") -> list[str]:
        """Names of the voters, of which a majority must stay up; ``subject``: the machine that a command is about.

        One that cannot write gets a name that no live machine has, so the store of every version counts it as down.
        """
        status: ReplicaStatus = await self.ask(self.raft_ref, Status(), 6.0)
        names = {voter: status.name_of(voter) for voter in status.voters} if not status.external else {}
        return sorted(
            f"{name} (cannot write)" if name != subject and self._cannot_write(voter) else name
            for voter, name in names.items()
        )

    def _cannot_write(self, machine: str) -> bool:
        """As far as this host has a copy of the store."""
        replica = self.raft_ref.view
        if not isinstance(replica, Replica):
            return False
        item, is_stalled = (
            replica.store.live.get(key_of(MACHINES, machine)),
            key_of(STALLS, machine) in replica.store.live,
        )
        return is_stalled or (item is not None and MachineRecord.load(item.value).cannot_write)

    # -- waiting ---------------------------------------------------------------------------------

    async def _wait(self, group: str, machine: str, seconds: float, revision: int) -> dict[str, Any]:
        """Wait for the grant; ``revision``: since which the machine is in the queue."""
        promise, key = Promise(), (group, machine)
        self._waiting.setdefault(key, []).append((promise, revision))
        timer = self.after(seconds, lambda: self._give_up(key, promise))
        self._check(group)  # it may have been granted meanwhile
        try:
            return dict(await promise)
        finally:
            timer.cancel()

    async def _give_up(self, key: tuple[str, str], promise: Promise) -> None:
        if promise.done:
            return
        others = [entry for entry in self._waiting.pop(key, []) if entry[0] is not promise]
        self.refusals["timeout"] += 1
        promise.fail(ReplicaError(TIMED_OUT, "the lock was not granted in time; left the queue"))
        if others:
            self._waiting[key] = others  # the machine stays in the queue for them
        else:
            await self._leave(*key)

    async def _leave(self, group: str, machine: str, by: str = "") -> None:
        """Remove a machine from the queue, unless somebody waits for it again."""
        token = 0
        while (group, machine) not in self._waiting:
            try:
                await self._on_release(Release(group, machine, token, by=by))
                return
            except locks.LockError:  # it was granted the lock in the last moment: release that
                token = await self._token(group, machine)
            except Exception as error:  # there is no quorum
                logger.info("%s is still in the queue of lock %s: %s", machine, group, error)
                await self.sleep(LEAVE_AGAIN_S)

    async def _token(self, group: str, machine: str) -> int:
        """The token with which a machine holds a lock; 0 if it does not."""
        _, found = await self.ask(self.raft_ref, Range(key_of(LOCKS, group), linearizable=True), 6.0)
        holder = locks.load(found[0][1].value, group).holders.get(machine) if found else None
        return holder.token if holder is not None else 0

    def _on_groups(self, items: dict[bytes, Item]) -> None:
        for key, item in items.items():
            group = name_in(LOCKS, key)
            self._check(group)
            for waiter in locks.load(item.value, group).queue:
                if waiter.via == self._name and (group, waiter.machine) not in self._waiting:
                    self.start_task(self._leave(group, waiter.machine, "its host was restarted"))

    def _check(self, group: str) -> None:
        """Answer machines that were granted a slot, or removed from the queue."""
        item = self._groups.items.get(key_of(LOCKS, group))
        if item is None:
            return
        state = locks.load(item.value, group)
        for machine, holder in state.holders.items():
            for promise, _ in self._waiting.pop((group, machine), ()):
                self.grants += 1
                promise.reply({"granted": True, "token": holder.token})
        queued = {waiter.machine for waiter in state.queue}
        for (name, machine), waiting in list(self._waiting.items()):
            if name != group or machine in queued:
                continue
            removed = [promise for promise, revision in waiting if self._groups.revision >= revision]
            self._waiting[name, machine] = [entry for entry in waiting if entry[0] not in removed]
            for promise in removed:
                self.refusals["removed"] += 1
                promise.fail(ReplicaError("failed", f"{machine} was removed from the queue of lock {group}"))

    # -- on the leader's host --------------------------------------------------------------------

    async def _reconcile(self) -> None:
        """Update groups when machines have come or gone, without a request."""
        if self._is_reconciling or not (self._groups.ready and self._semaphores.ready):
            return
        due = [name for name in self._names() if self._is_due(name)]
        if not due:
            return
        self._is_reconciling = True
        try:
            voters = await self._voters()
            checks = [commands.lock_reconcile(name, by="cluster", voters=voters) for name in due]
            changing = Query(lambda store: [check for check in checks if locks.would_change(store, check)])
            for command in await self.ask(self.raft_ref, changing, 6.0):
                self.propose(command)
        except Exception as error:  # tried again soon
            logger.info("the locks could not be checked: %s", error)
        finally:
            self._is_reconciling = False

    def _names(self) -> list[str]:
        """All groups, including those that only locksmith uses."""
        own = {name_in(LOCKS, key) for key in self._groups.items}
        return sorted((own | {locks.group_of(key) for key in self._semaphores.items}) - {""})

    def _is_due(self, group: str) -> bool:
        """Whether a machine waits, or locksmith's record differs from ours."""
        item = self._groups.items.get(key_of(LOCKS, group))
        stored = locks.load(item.value if item is not None else None, group)
        return bool(stored.queue) or self._current(group) != stored

    # -- status ----------------------------------------------------------------------------------

    def _current(self, group: str) -> locks.Group:
        items = {**self._semaphores.items, **self._groups.items}
        return locks.current(items.get, key_of(LOCKS, group), group, int(self._ports.clock.wall() * 1000))

    @handles(LockStatus)
    async def _on_status(self, message: LockStatus) -> list[GroupStatus]:
        try:
            is_stale = not (await self.ask(self.raft_ref, Status(), LEADER_S)).leader
        except Exception:  # the peer, or all voters, do not answer
            is_stale = True
        return [replace(group, stale=is_stale) for group in self.status(message.group)]

    def status(self, group: str = "") -> list[GroupStatus]:
        """All groups as this host knows them, or one, whether it exists or not."""
        if self._groups is None:
            return []
        now_ms = self._ports.clock.wall() * 1000

        def since_s(since_ms: int) -> float:
            return round(max(0.0, (now_ms - since_ms) / 1000), 1)

        out = []
        for state in map(self._current, [group] if group else self._names() or ["default"]):
            holders = [
                HolderStatus(
                    machine,
                    holder.token,
                    holder.reason,
                    since_s(holder.since_ms),
                    holder.phase,
                    (now_ms - holder.since_ms) / 1000 > holder.deadline_s,
                )
                for machine, holder in sorted(state.holders.items())
            ]
            waiting = [WaiterStatus(waiter.machine, waiter.reason, since_s(waiter.since_ms)) for waiter in state.queue]
            queue = [waiter.machine for waiter in state.queue]
            out.append(GroupStatus(state.group, state.max, holders, queue, state.available, waiting, state.history))
        return out

    @handles(ClaimsOf)
    def _on_claims(self, message: ClaimsOf) -> list[Claim]:
        if not (self._groups.ready and self._semaphores.ready):
            raise ReplicaError(NO_LEADER, "this host has not loaded the reboot locks yet; try again")
        claims = []
        for state in map(self._current, self._names()):
            held = state.holders.get(message.machine)
            if held is not None:
                claims.append(Claim(state.group, held.by or "", held.reason, held.token))
            for position, waiter in enumerate(state.queue, 1):
                if waiter.machine == message.machine:
                    holders = ", ".join(sorted(state.holders)) or "nobody"
                    paused = "" if state.max else " (max is 0: paused)"
                    place = f"number {position} in the queue of the lock, which {holders} holds{paused}"
                    claims.append(Claim(state.group, waiter.by or "", waiter.reason, place=place))
        return claims
