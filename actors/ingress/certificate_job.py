"""What the leader's work on certificates needs: the issuer's threads, secrets, and writes within its term."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial

from argosy_core.rules.ingress.certificates.issuer import Issuer
from argosy_core.rules.ingress.records import INGRESS
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from kernel.errors import Missing

from ..leader.leader_actor import LeaderActor, NotWritten
from ..ports import Ports
from ..replica.messages import Range
from ..secret_keys import Decrypt, Encrypt

#: Seconds for a request about a secret, which may go to all voters.
SECRET_S = 15.0


class Job:
    """One piece of work.  Its writes hold only while the records that it was planned from are unchanged."""

    def __init__(self, actor: LeaderActor, ports: Ports, keys: Iterable[bytes]) -> None:
        """``keys``: of those records."""
        assert ports.issuer is not None
        self.issuer: Issuer = ports.issuer
        self.ports = ports
        self._actor = actor
        self._term = actor.term
        items = actor.items(INGRESS)
        self._revisions = {key: items[key].mod if key in items else 0 for key in keys}

    def now(self) -> float:
        """Seconds since 1970."""
        return self.ports.clock.wall()

    async def run[T](self, work: Callable[[], T]) -> T:
        """Call the issuer in a thread, unless the host has ceased to lead."""
        if not self._actor.active or self._actor.term != self._term:
            raise NotWritten("this host's term as leader is over")
        value: T = await self._actor.outcome(partial(self.issuer.call, work))
        return value

    async def write(self, changes: Sequence[Operation], conditions: Sequence[Compare] = ()) -> None:
        """Commit a transaction, and wait until the actor has seen it; raises :class:`NotWritten`."""
        guards = [commands.modified_at(key, revision) for key, revision in self._revisions.items()]
        result = await self._actor.change(commands.txn([*guards, *conditions], changes), term=self._term)
        await self._actor.events_taken()
        if not result["succeeded"]:
            raise NotWritten("a record was changed meanwhile")
        for change in changes:
            if (key := commands.key_of(change)) in self._revisions:
                self._revisions[key] = result["revision"] if commands.name_of(change) == commands.PUT else 0

    async def encrypt(self, name: str, value: bytes) -> bytes:
        """The stored form of a secret."""
        stored: bytes = await self._actor.ask(self._actor.system.find("secret-keys"), Encrypt(name, value), SECRET_S)
        return stored

    async def secret(self, name: str) -> bytes:
        """The value of a secret; raises ``Missing``, and ``SecretError`` if its key is lost."""
        actor = self._actor
        _, found = await actor.ask(actor.raft_ref, Range(key_of(SECRETS, name), linearizable=True), 6.0)
        if not found:
            raise Missing(f"the secret {name} does not exist")
        request = Decrypt({name: found[0][1].value})
        values: dict[str, bytes] = await actor.ask(actor.system.find("secret-keys"), request, SECRET_S)
        return values[name]
