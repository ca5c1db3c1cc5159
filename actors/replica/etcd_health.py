"""Finds out whether this host can write to the etcd that keeps the log.  A part of the voter for etcd.

A full etcd still answers reads and renews leases, and only the leader's host uses etcd at all.  So every host sends
a write from time to time whose condition never holds: etcd checks its quota and permissions, and stores nothing.
"""

from __future__ import annotations

from typing import Final, Literal

from kernel.actor import Actor
from kernel.ports.protocols import Etcd, EtcdChange, EtcdError

#: Seconds for which writes must have failed before that is reported.
PERSISTS_S: Final = 1.0
#: A revision that no key has: it is that of an empty etcd.
_NO_KEYS_REVISION: Final = 1
#: What is written.  Probes are small, so they may succeed while entries are refused.
Write = Literal["probe", "entries"]


class EtcdHealth:
    """Probes etcd, and reports persistent write failures as a problem of this host."""

    def __init__(self, actor: Actor, etcd: Etcd, key: bytes) -> None:
        """``key``: one that this host may write."""
        self._actor = actor
        self._etcd = etcd
        self._probe = EtcdChange(((key, _NO_KEYS_REVISION),), ((key, b"", 0),))
        self._failing_since: dict[Write, float] = {}
        self._errors: dict[Write, str] = {}  # of those that persist
        #: whether etcd votes; otherwise the cluster writes without it
        self.is_needed = True

    @property
    def is_failing(self) -> bool:
        """Whether the last write of some kind has failed."""
        return bool(self._failing_since)

    async def probe(self) -> None:
        """Try a write."""
        try:
            await self._actor.outcome(lambda done: self._etcd.change(self._probe, done))
        except EtcdError as error:
            self.failed("probe", error)
        else:
            self.clear("probe")

    def failed(self, write: Write, error: Exception) -> None:
        """Record that a write has failed."""
        now = self._actor.now()
        if now - self._failing_since.setdefault(write, now) >= PERSISTS_S:
            self._errors[write] = str(error)
            self._report()

    def clear(self, write: Write) -> None:
        """Record that a write has succeeded, or is no longer needed."""
        self._failing_since.pop(write, None)
        self._errors.pop(write, None)
        self._report()

    def _report(self) -> None:
        error = self._errors.get("probe") or self._errors.get("entries")
        self._actor.system.problems.report(
            "etcd", f"etcd unusable: {error}" if error else "", cannot_write=self.is_needed
        )
