"""The lock manager gives the actors of this host access to the reboot lock.

The reboot lock limits how many machines reboot at once. Each *group* of machines has a counting semaphore with a number
of *slots* and a queue. A machine that is granted a slot gets a fencing *token*, which it needs to release it.

This actor grants nothing itself: the store decides when it applies a ``lock`` command (see
``argosy_core/store/locks.py``). The actor proposes those commands, replies to waiting callers as soon as their machines
are granted a slot, and reports the state of the groups. CoreOS's locksmith keeps the same lock under keys of its own,
and its changes are merged in.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.rules.records import LOCKS, ORDERS, Orders, key_of, name_in
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.store import commands, locks
from argosy_core.store.store import Item
from kernel.actor import Timer, handles
from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from metrics.sample import Sample

from .operator.verbs.lock_status import GroupStatus, HolderStatus, WaiterStatus
from .ports import Ports
from .replica.messages import NO_LEADER, TIMED_OUT, LeaderChanged, Query, Range, ReplicaError, ReplicaStatus, Status
from .replica.state import Replica
from .store_client import StoreClient
from .stored_verdicts import votes_of

logger = logging.getLogger("argosy.locks")

#: The longest time, in seconds, that a request may wait in the queue.
WAIT_S_MAX = 86_400.0
#: The reasons for a refusal, as metrics label them: others hold the lock or wait for it, the quorum needs the machine,
#: the wait has timed out, or the machine was removed from the queue.
REFUSALS = ("held", "quorum", "timeout", "removed")
#: Seconds that the Raft peer has to report whether it knows a leader.
LEADER_S = 2.0
#: Seconds between two checks, on the leader's host, for waiting machines that are gone or can be granted a slot.
LOOK_S = 0.5
#: Seconds between attempts to remove a machine from a queue.
LEAVE_AGAIN_S = 2.0
#: The source of the problem that a reboot is held back.
_PROBLEM = "reboot"
#: Seconds within which whoever still wants that reboot asks again. FleetLock's clients do so every five minutes.
_ASKS_S = 20.0
_FLEET_LOCK_ASKS_S = 600.0


@dataclass(frozen=True, slots=True)
class Acquire:
    """Request a slot of a group for a machine, waiting in the queue for up to ``wait`` seconds.

    The reply is a dictionary with ``granted`` and, if that is true, the ``token``. A wait that times out raises
    :class:`ReplicaError`. ``by`` names the requester in the group's history.

    A machine that the quorum needs because of a full disk or a broken link does not queue, where it would delay others.
    The reply then has ``is_held_back``, and a caller that is willing to wait asks again.
    """

    group: str
    machine: str
    reason: str
    wait: float = 0.0
    by: str = "operator"


@dataclass(frozen=True, slots=True)
class Release:
    """Request that a machine's slot is released, or that the machine leaves the queue.

    Releasing a slot requires the holder's ``token``, unless ``force`` is set.
    """

    group: str
    machine: str
    token: int = 0
    force: bool = False
    by: str = "operator"


@dataclass(frozen=True, slots=True)
class SetPhase:
    """Request that a holder's phase, such as ``rebooting``, is recorded, with a deadline in seconds from now.

    A holder that exceeds its deadline is reported as overdue, but keeps its slot.
    """

    group: str
    machine: str
    token: int
    phase: str
    deadline_s: int


@dataclass(frozen=True, slots=True)
class SetMax:
    """Request a new number of slots for a group. Current holders keep their slots, and 0 pauses all grants."""

    group: str
    max_holders: int


@dataclass(frozen=True, slots=True)
class LockStatus:
    """Request the status of one group, or of all if ``group`` is empty. The reply is a list of :class:`GroupStatus`."""

    group: str = ""


@dataclass(frozen=True, slots=True)
class ClaimsOf:
    """Request the slots that a machine holds or waits for, according to this host's copy of the groups.

    The reply is a list of :class:`Claim`.
    """

    machine: str


@dataclass(frozen=True, slots=True)
class Claim:
    """A claim is a slot of a group that a machine holds, or the machine's position in that group's queue."""

    group: str
    #: Who requested the slot.
    by: str
    reason: str
    #: The fencing token, or 0 while the machine waits.
    token: int = 0
    #: A phrase for messages that describes the position in the queue. It is empty for a holder.
    place: str = ""


class LockManager(StoreClient):
    """This actor proposes the commands of the reboot lock, and tells waiting callers when they are granted a slot."""

    def __init__(self, name: str, ports: Ports, raft_ref: Any) -> None:
        """``name`` is the name of this machine."""
        super().__init__(raft_ref)
        self._name = name
        self._ports = ports
        #: The waiting callers by group and machine: each one's pending reply, and the revision at which it was queued.
        self._waiting: dict[tuple[str, str], list[tuple[Promise, int]]] = {}
        #: The mirror of the groups' records in the store.
        self._groups: Any = None
        #: The mirror of locksmith's records of the same groups.
        self._semaphores: Any = None
        #: The timer that runs :meth:`_reconcile` while this host leads and a group may be due.
        self._reconcile_timer: Timer | None = None
        self._is_leading = False
        self._is_reconciling = False
        #: The machine whose reboot was last held back, and when that is no longer reported.
        self._held_back = ""
        self._end_report_at = 0.0
        #: The number of requests through this host that were granted.
        self.grants = 0
        #: The number of requests through this host that were refused, by reason.
        self.refusals = dict.fromkeys(REFUSALS, 0)

    def metrics(self) -> Iterator[Sample]:
        """Yield the state of each group, and the numbers of requests through this host that were granted or refused."""
        for lock in self.status():
            labels = (lock.group,)
            yield Sample("argosy_lock_holders", len(lock.holders), labels)
            yield Sample("argosy_lock_max", lock.max, labels)
            yield Sample("argosy_lock_queue", len(lock.queue), labels)
            oldest_s = max((holder.since_s for holder in lock.holders), default=0.0)
            yield Sample("argosy_lock_oldest_hold_seconds", oldest_s, labels)
            yield Sample("argosy_lock_overdue", sum(holder.overdue for holder in lock.holders), labels)
        yield Sample("argosy_lock_grants", self.grants)
        for reason, count in self.refusals.items():
            yield Sample("argosy_lock_refusals", count, (reason,))

    def on_start(self) -> None:
        """Mirror the groups and locksmith's records from the store, and subscribe to changes of leadership."""
        self._end_report()
        self._semaphores = self.mirror(locks.SEMAPHORES, self._resume_reconciling, self._resume_reconciling)
        self._groups = self.mirror(LOCKS, self._on_groups, self._on_group)
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        """Run the periodic reconciliation only while this host leads, so that one host in the cluster does it."""
        self._is_leading = message.leading
        self._pause_reconciling()
        self._resume_reconciling()

    # -- commands --------------------------------------------------------------------------------

    @handles(Acquire)
    async def _on_acquire(self, message: Acquire) -> dict[str, Any]:
        """Propose to take a slot, and reply with the store's decision.

        If no slot is granted at once and the caller is willing to wait, the reply follows when the wait ends.
        """
        wait_s = min(message.wait, WAIT_S_MAX)
        voters = await self._voters_for(message.group)
        is_holder = message.machine in self._current(message.group).holders
        if not is_holder and (objection := await self._objection(message.machine, message.by)):
            return self._refuse(objection)
        command = commands.lock_acquire(
            message.group,
            message.machine,
            reason=message.reason,
            boot_id=self._ports.processes.boot_id,
            wait=wait_s > 0,
            by=message.by,
            via=self._name,
            voters=voters,
        )
        answer = dict(await self.change(command))
        if answer["granted"]:
            self.grants += 1
        elif wait_s:
            answer = await self._wait(message.group, message.machine, wait_s, answer["revision"])
            if objection := await self._objection(message.machine, message.by):
                await self._on_release(Release(message.group, message.machine, answer["token"], by=message.by))
                return self._refuse(objection)
        elif "quorum" in answer:
            self.refusals["quorum"] += 1
        else:
            self.refusals["held"] += 1
        return answer

    def _refuse(self, objection: str) -> dict[str, Any]:
        self.refusals["quorum"] += 1
        return {"granted": False, "position": 0, "holders": [], "quorum": objection, "is_held_back": True}

    @handles(Release)
    async def _on_release(self, message: Release) -> dict[str, Any]:
        """Propose to release a machine's slot or to remove it from the queue, and reply with the store's decision."""
        group = message.group
        machine = message.machine
        voters = await self._voters_for(group)
        command = commands.lock_release(
            group, machine, token=message.token, force=message.force, by=message.by, voters=voters
        )
        return dict(await self.change(command))

    @handles(SetPhase)
    async def _on_phase(self, message: SetPhase) -> dict[str, Any]:
        """Propose a holder's new phase and deadline, and reply with the store's decision."""
        group = message.group
        machine = message.machine
        voters = await self._voters_for(group)
        if message.phase == locks.REBOOTING and (objection := await self._objection(machine, "")):
            return {"quorum": objection}
        command = commands.lock_set_phase(
            group, machine, token=message.token, phase=message.phase, deadline_s=message.deadline_s, voters=voters
        )
        return dict(await self.change(command))

    @handles(SetMax)
    async def _on_set_max(self, message: SetMax) -> dict[str, Any]:
        """Propose a group's new number of slots, and reply with the old and the new number."""
        voters = await self._voters_for(message.group)
        command = commands.lock_set_max(message.group, message.max_holders, by="operator", voters=voters)
        return dict(await self.change(command))

    async def _voters_for(self, group: str) -> list[str]:
        """Validate a group's name, and return the result of :meth:`_voters` for a command on that group.

        Validating here refuses an invalid name at once, even while the cluster has no quorum.
        """
        locks.check_group(group)
        return await self._voters()

    async def _voters(self) -> list[str]:
        """Return the voters' names for a lock command, so that the store grants no reboot that would cost the quorum.

        The list is empty if an external etcd provides the quorum.
        """
        status: ReplicaStatus = await self.ask(self.raft_ref, Status(), timeout=6.0)
        return [] if status.external else sorted(map(status.name_of, status.voters))

    async def _objection(self, name: str, by: str) -> str:
        """Say why a full disk or a broken link forbids a machine's reboot, and report that as a problem of this host.

        The store's own rule cannot learn such facts, since every version must apply the log alike. They come from this
        host's replica. An agent has none, and never objects.
        """
        replica = self.raft_ref.view
        if not isinstance(replica, Replica):
            return ""
        status: ReplicaStatus = await self.ask(self.raft_ref, Status(), timeout=6.0)
        ids = {status.name_of(voter): voter for voter in status.voters}
        if name not in ids or status.external:
            return ""
        holders = [ids[one] for group in self._group_names() for one in self._current(group).holders if one in ids]
        objection = votes_of(status, lambda _, key: replica.store.live.get(key)).reboot_objection(ids[name], holders)
        orders = replica.store.live.get(key_of(ORDERS, ids[name]))
        allowed_until = Orders.load(orders.value).may_reboot_until if orders is not None else None
        if not objection or self._ports.clock.wall() < (allowed_until or 0.0):
            if name == self._held_back:
                self._end_report()
            return ""
        objection += f"; '{argosy('lock', 'allow', name)}' lets it reboot anyway"
        self._end_report_at = self.now() + (_FLEET_LOCK_ASKS_S if by == locks.FLEET_LOCK else _ASKS_S)
        self.after(self._end_report_at - self.now() + LOOK_S, self._expire_report)
        self._held_back = name
        self.system.problems.report(_PROBLEM, f"{ProblemCode.REBOOT_WAITS}: {objection}")
        return objection

    def _expire_report(self) -> None:
        if self.now() >= self._end_report_at:
            self._end_report()

    def _end_report(self) -> None:
        if self.system.problems.text_of(_PROBLEM):
            self.system.problems.clear(_PROBLEM)

    # -- waiting ---------------------------------------------------------------------------------

    async def _wait(self, group: str, machine: str, seconds: float, revision: int) -> dict[str, Any]:
        """Wait until a queued machine is granted a slot, and return the reply for the caller.

        ``revision`` is a revision of the store at which the machine was in the queue. Raises :class:`ReplicaError`
        after ``seconds``, or if the machine is removed from the queue.
        """
        promise = Promise()
        key = (group, machine)
        self._waiting.setdefault(key, []).append((promise, revision))
        timer = self.after(seconds, lambda: self._give_up(key, promise))
        self._answer_waiters(group)  # The slot may have been granted before this caller was registered.
        try:
            return dict(await promise)
        finally:
            timer.cancel()

    async def _give_up(self, key: tuple[str, str], promise: Promise) -> None:
        """Fail a caller whose wait has timed out, and take its machine out of the queue unless other callers wait."""
        if promise.done:
            return
        callers = self._waiting.pop(key, [])
        other_callers = [(other, revision) for other, revision in callers if other is not promise]
        self.refusals["timeout"] += 1
        promise.fail(ReplicaError(TIMED_OUT, "the lock was not granted in time; left the queue"))
        if other_callers:
            self._waiting[key] = other_callers
        else:
            group, machine = key
            await self._leave(group, machine)

    async def _leave(self, group: str, machine: str, by: str = "") -> None:
        """Remove a machine from the queue, retrying until that succeeds or a new caller waits for the machine.

        If the machine was granted a slot in the meantime, the slot is released, because nobody would use it.
        """
        token = 0
        while (group, machine) not in self._waiting:
            try:
                await self._on_release(Release(group, machine, token, by=by))
                return
            except (
                locks.LockError
            ):  # The machine was granted a slot at the last moment, and the release needs its token.
                token = await self._token(group, machine)
            except Exception as error:  # There is no quorum.
                report_if_defect(error)
                logger.info("%s is still in the queue of lock %s: %s", machine, group, error)
                await self.sleep(LEAVE_AGAIN_S)

    async def _token(self, group: str, machine: str) -> int:
        """Return the token of a machine's slot in a group, from a linearizable read, or 0 if it holds no slot."""
        _, found = await self.ask(self.raft_ref, Range(key_of(LOCKS, group), linearizable=True), timeout=6.0)
        if not found:
            return 0
        _, item = found[0]
        holder = locks.load(item.value, group).holders.get(machine)
        return holder.token if holder is not None else 0

    def _on_groups(self, items: dict[bytes, Item]) -> None:
        """Handle a complete load of the groups: reply to waiting callers, and remove orphaned entries from the queues.

        An entry is orphaned if it was queued through this host but no caller waits for it here, as after a restart.
        """
        self._resume_reconciling()
        for key, item in items.items():
            group = name_in(LOCKS, key)
            self._answer_waiters(group)
            for waiter in locks.load(item.value, group).queue:
                if waiter.via == self._name and (group, waiter.machine) not in self._waiting:
                    self.start_task(self._leave(group, waiter.machine, "its host was restarted"))

    def _on_group(self, key: bytes, *_: Item | None) -> None:
        """Handle a change of one group: reply to its waiting callers, and check soon whether it is due."""
        self._resume_reconciling()
        self._answer_waiters(name_in(LOCKS, key))

    def _answer_waiters(self, group: str) -> None:
        """Reply to a group's waiting callers whose machines were granted a slot, or were removed from the queue."""
        item = self._groups.items.get(key_of(LOCKS, group))
        if item is None:
            return
        state = locks.load(item.value, group)
        for machine, holder in state.holders.items():
            for promise, _ in self._waiting.pop((group, machine), ()):
                self.grants += 1
                promise.reply({"granted": True, "token": holder.token})
        queued = {waiter.machine for waiter in state.queue}
        for (awaited_group, machine), callers in list(self._waiting.items()):
            if awaited_group != group or machine in queued:
                continue
            # The mirror may lag. Absence means removal only once it has reached the revision that queued the machine.
            removed = [promise for promise, revision in callers if self._groups.revision >= revision]
            remaining = [(promise, revision) for promise, revision in callers if promise not in removed]
            if remaining:
                self._waiting[group, machine] = remaining
            else:
                del self._waiting[group, machine]
            for promise in removed:
                self.refusals["removed"] += 1
                promise.fail(ReplicaError("failed", f"{machine} was removed from the queue of lock {group}"))

    # -- on the leader's host --------------------------------------------------------------------

    def _resume_reconciling(self, *_: object) -> None:
        """Start the timer of :meth:`_reconcile` if this host leads. Only a change in the store makes a group due."""
        if self._is_leading and self._reconcile_timer is None:
            self._reconcile_timer = self.every(LOOK_S, self._reconcile)

    def _pause_reconciling(self) -> None:
        if self._reconcile_timer is not None:
            self._reconcile_timer.cancel()
            self._reconcile_timer = None

    async def _reconcile(self) -> None:
        """Propose the changes to groups that are due although nobody has sent a request.

        Waiters whose host is gone leave the queue, a slot is granted once the quorum can spare the machine, and
        locksmith's changes are merged. Each command is first tried on the local replica and proposed only if it would
        change something, so that merely waiting writes nothing to the log.
        """
        if self._is_reconciling or not (self._groups.ready and self._semaphores.ready):
            return
        due_groups = [group for group in self._group_names() if self._is_due(group)]
        if not due_groups:
            self._pause_reconciling()
            return
        self._is_reconciling = True
        try:
            voters = await self._voters()
            candidates = [commands.lock_reconcile(group, by="cluster", voters=voters) for group in due_groups]
            dry_run = Query(lambda store: [command for command in candidates if locks.would_change(store, command)])
            effective = await self.ask(self.raft_ref, dry_run, timeout=6.0)
            for command in effective:
                self.propose(command)
        except Exception as error:  # The timer tries again soon.
            report_if_defect(error)
            logger.info("the locks could not be checked: %s", error)
        finally:
            self._is_reconciling = False

    def _group_names(self) -> list[str]:
        """Return the sorted names of all groups, including those that exist only in locksmith's records."""
        names = {name_in(LOCKS, key) for key in self._groups.items}
        names.update(locks.group_of(key) for key in self._semaphores.items)
        names.discard("")  # ``group_of`` returns this for a key that is not the record of a group.
        return sorted(names)

    def _is_due(self, group: str) -> bool:
        """Return whether a group needs reconciling: machines wait in its queue, or locksmith has changed its record."""
        item = self._groups.items.get(key_of(LOCKS, group))
        stored = locks.load(item.value if item is not None else None, group)
        return bool(stored.queue) or self._current(group) != stored

    # -- status ----------------------------------------------------------------------------------

    def _current(self, group: str) -> locks.Group:
        """Return a group's state according to the mirrors, with any changes by locksmith merged in."""
        items = {**self._semaphores.items, **self._groups.items}
        return locks.current(items.get, key_of(LOCKS, group), group, self._now_ms())

    def _now_ms(self) -> int:
        """Return the log's time, in which slots are dated. An agent has no replica, and uses its wall clock."""
        replica = self.raft_ref.view
        return replica.log_time_ms() if isinstance(replica, Replica) else int(self._ports.clock.wall() * 1000)

    @handles(LockStatus)
    async def _on_status(self, message: LockStatus) -> list[GroupStatus]:
        """Reply with the status of the requested groups, marked as stale if no leader is known."""
        try:
            raft_status = await self.ask(self.raft_ref, Status(), LEADER_S)
            is_stale = not raft_status.leader
        except Exception as error:  # The local Raft peer does not answer or, on an agent, no voter does.
            report_if_defect(error)
            is_stale = True
        return [replace(group, stale=is_stale) for group in self.status(message.group)]

    @handles(Status)
    async def _on_own_status(self, _: Status) -> list[GroupStatus]:
        """Reply with the status of all groups."""
        return await self._on_status(LockStatus())

    def status(self, group: str = "") -> list[GroupStatus]:
        """Return the status of all groups as this host knows them, or only that of ``group``.

        A group that is not stored is shown with its defaults. If there are no groups at all, ``default`` is listed.
        """
        if self._groups is None:
            return []
        now_ms = self._now_ms()

        def age_s(since_ms: int) -> float:
            return round(max(0.0, (now_ms - since_ms) / 1000), 1)

        if group:
            names = [group]
        else:
            names = self._group_names() or ["default"]
        statuses = []
        for name in names:
            state = self._current(name)
            holders = [
                HolderStatus(
                    machine=machine,
                    token=holder.token,
                    reason=holder.reason,
                    since_s=age_s(holder.since_ms),
                    phase=holder.phase,
                    overdue=(now_ms - holder.since_ms) / 1000 > holder.deadline_s,
                )
                for machine, holder in sorted(state.holders.items())
            ]
            waiting = [WaiterStatus(waiter.machine, waiter.reason, age_s(waiter.since_ms)) for waiter in state.queue]
            queue = [waiter.machine for waiter in state.queue]
            status = GroupStatus(
                group=state.group,
                max=state.max,
                holders=holders,
                queue=queue,
                available=state.available,
                waiting=waiting,
                history=state.history,
            )
            statuses.append(status)
        return statuses

    @handles(ClaimsOf)
    def _on_claims(self, message: ClaimsOf) -> list[Claim]:
        """Reply with every slot that a machine holds and every queue that it waits in, across all groups."""
        if not (self._groups.ready and self._semaphores.ready):
            raise ReplicaError(NO_LEADER, "this host has not loaded the reboot locks yet; try again")
        claims = []
        for name in self._group_names():
            state = self._current(name)
            holder = state.holders.get(message.machine)
            if holder is not None:
                claims.append(Claim(state.group, holder.by or "", holder.reason, holder.token))
            for position, waiter in enumerate(state.queue, 1):
                if waiter.machine == message.machine:
                    holders = ", ".join(sorted(state.holders)) or "nobody"
                    paused = "" if state.max else " (max is 0: paused)"
                    place = f"number {position} in the queue of the lock, which {holders} holds{paused}"
                    claims.append(Claim(state.group, waiter.by or "", waiter.reason, place=place))
        return claims
