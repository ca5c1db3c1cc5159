"""The updater's hold on the reboot lock, and its changes to this machine's orders."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from argosy_core.rules.records import LOCKS, ORDERS, key_of
from argosy_core.rules.updates.states import Facts
from argosy_core.store import commands, locks
from argosy_core.store.commands import Compare

from ..lock_manager import Acquire, Claim, ClaimsOf, Release, SetPhase
from ..machine import Identity
from ..replica.messages import ReplicaError
from ..store_client import StoreClient
from .mirror import UpdateMirror

#: Seconds to wait in the queue of the lock, before asking again.
WAIT_S = 3600.0
#: The timeout in seconds for what the lock manager knows locally.
LOCAL_S = 2.0
#: The timeout in seconds for what it needs the cluster for.
LOCK_S = 10.0
#: Seconds after which the quorum is asked again whether it can spare this machine.
NO_QUORUM_S = 15.0
#: Seconds before the lock is requested again after an objection.
_AGAIN_S = 5.0
#: The name under which the updater holds the reboot lock.
BY = "updater"


class OwnLock:
    """A part of the updater.  Its coroutines raise :class:`ReplicaError`."""

    def __init__(self, actor: StoreClient, identity: Identity, stored: UpdateMirror) -> None:
        self.no_quorum = ""  # why the quorum could not spare this machine a moment ago
        self._actor = actor
        self._identity = identity
        self._stored = stored
        self._group = ""
        self._objection = ""  # why the lock manager keeps this machine out of the queue

    async def claims(self) -> list[Claim]:
        """This machine's claims in all groups."""
        claims: list[Claim] = await self._ask(ClaimsOf(self._identity.name), LOCAL_S)
        return claims

    def choose(self, claims: list[Claim], *, is_busy: bool) -> Claim:
        """The claim in the group that the metadata name, unless the updater still holds or awaits another one."""
        held = [claim.group for claim in claims if claim.token and claim.by == BY]
        if held:
            self._group = held[0]
        elif not is_busy:
            self._group = self._stored.subscription().group
        return next(
            (claim for claim in claims if claim.group == self._group), Claim(self._group, "", "", place=self._objection)
        )

    async def acquire(self, purpose: str) -> None:
        """Wait for the lock, or for a short while if the quorum needs this machine."""
        answer = await self._ask(Acquire(self._group, self._identity.name, purpose, WAIT_S, BY), WAIT_S + LOCK_S)
        self._objection = answer.get("quorum", "")
        if self._objection:
            await self._actor.sleep(_AGAIN_S)

    async def leave_queue(self, facts: Facts) -> None:
        """Stop waiting for the lock."""
        self._objection = ""
        if facts.lock:
            await self._ask(Release(self._group, self._identity.name, 0, False, BY))

    async def release(self, facts: Facts) -> None:
        """Release the lock, if the updater holds it."""
        if facts.token:
            await self._ask(Release(self._group, self._identity.name, facts.token, False, BY))

    async def set_phase(self, facts: Facts, phase: str, seconds: float) -> None:
        """Say what the lock is held for, and when that is overdue."""
        await self._ask(self._phase(facts, phase, seconds))

    async def announce_reboot(self, facts: Facts, seconds: float, changes: Mapping[str, object]) -> bool:
        """Change the orders, if this machine still holds the lock and the quorum can spare it."""
        answer = await self._ask(self._phase(facts, locks.REBOOTING, seconds))
        if "quorum" in answer:
            self.no_quorum = answer["quorum"]
            self._actor.after(NO_QUORUM_S, self._forget_quorum)
            return False
        since = answer["revision"] + 1
        guards = [
            commands.compare(key, "mod", "<", since)
            for key in (key_of(LOCKS, self._group), locks.semaphore_key(self._group))
        ]
        await self.change_orders(changes, guards)
        return True

    async def change_orders(self, changes: Mapping[str, object], guards: Sequence[Compare] = ()) -> None:
        """Change fields of this machine's orders, unless they, or what ``guards`` compares, have changed meanwhile."""
        orders, revision = self._stored.orders()
        key = key_of(ORDERS, self._identity.id)
        unchanged = [commands.modified_at(key, revision), *guards]
        write = commands.put(key, replace(orders, **changes).dump())
        result = await self._actor.change(commands.txn(unchanged, [write]))
        if not result["succeeded"]:
            raise ReplicaError(
                "failed", "an operator is changing this machine's update instructions or its reboot lock"
            )

    def _forget_quorum(self) -> None:
        self.no_quorum = ""

    def _phase(self, facts: Facts, phase: str, seconds: float) -> SetPhase:
        return SetPhase(self._group, self._identity.name, facts.token, phase, max(1, int(seconds)))

    async def _ask(self, message: object, seconds: float = LOCK_S) -> Any:
        manager = self._actor.system.find("lock-manager")
        if manager is None:
            raise ReplicaError("failed", "the lock manager is being restarted")
        return await self._actor.ask(manager, message, seconds)
