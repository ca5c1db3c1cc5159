"""Follows the certificates and their keys for the ingress of this machine, on a voter or an agent."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from argosy_core.rules.ingress.certificates.records import (
    ACCOUNT,
    CERTIFICATES,
    AccountRecord,
    CertificateRecord,
    choose,
    hosts_of,
)
from argosy_core.rules.unitfile.ingress.routes import Tls
from argosy_core.store.store import Item
from kernel.errors import code_of

from ..store_client import StoreClient
from ..unit.messages import ReadSecrets

logger = logging.getLogger("argosy.certificates")

#: Secrets that are read at a time, and the seconds that this may take.
BATCH = 16
READ_S = 15.0
#: Seconds before a failed read is repeated; longer if the secret cannot be decrypted.
RETRY_S = 1.0
UNREADABLE_RETRY_S = 10.0
#: Errors that last until an administrator acts.
_UNREADABLE = ("missing_key", "damaged_secret")


@dataclass(frozen=True, slots=True)
class Bundle:
    """A certificate as HAProxy loads it."""

    record: CertificateRecord
    pem: bytes = field(repr=False)  # the chain, then the key


class CertificateMirror:
    """A part of an actor.  ``on_change`` is called in its turn, and never before :attr:`ready`.

    A certificate whose key cannot be read keeps its previous version, if there is one.
    """

    def __init__(self, owner: StoreClient, on_change: Callable[[], None]) -> None:
        #: Whether all certificates have been read once.  Until then a running HAProxy must keep what it has.
        self.ready = False
        #: Why the keys of certificates cannot be read, by their ids.
        self.problems: dict[str, str] = {}
        self._owner = owner
        self._on_change = on_change
        self._bundles: dict[bytes, Bundle] = {}
        self._stale: set[bytes] = set()  # keys of records that have changed
        self._is_reading = False
        self._is_stopped = False
        self._records = owner.mirror(CERTIFICATES, self._on_reset, lambda key, _, __: self._refresh({key}))
        self._account = owner.mirror(ACCOUNT, lambda _: self._refresh(()), lambda *_: self._refresh(()))

    @property
    def thumbprint(self) -> str:
        """Of the ACME account; empty without one.  The answer to an HTTP-01 challenge is ``TOKEN.THUMBPRINT``."""
        item = self._account.items.get(ACCOUNT)
        return AccountRecord.load(item.value).thumbprint if item is not None else ""

    def by_host(self, routes: Iterable[tuple[str, Tls]]) -> dict[str, Bundle]:
        """The certificate of each host name that has one, given the host name and ``tls=`` of all routes."""
        if not self._bundles:
            return {}
        chosen = choose(hosts_of(routes), (bundle.record for bundle in self._bundles.values()))
        return {host: self._bundles[record.key] for host, record in chosen.items()}

    def stop(self) -> None:
        """Stop following, and forget the keys."""
        self._is_stopped = True
        self._bundles = {}
        self._owner.drop_mirror(self._records)
        self._owner.drop_mirror(self._account)

    def _on_reset(self, items: dict[bytes, Item]) -> None:
        self._refresh({*items, *self._bundles})

    def _refresh(self, keys: Iterable[bytes]) -> None:
        self._stale.update(keys)
        if not self._is_reading and not self._is_stopped:
            self._is_reading = True
            self._owner.start_task(self._read_stale())

    async def _read_stale(self) -> None:
        await self._owner.sleep(0.0)  # the other changes of the same transaction
        while self._stale and not self._is_stopped:
            keys = sorted(self._stale)
            self._stale = set()
            wanted = [record for key in keys if (record := self._update(key)) is not None]
            for start in range(0, len(wanted), BATCH):
                if not await self._read(wanted[start : start + BATCH]):
                    self._stale.update(record.key for record in wanted[start:])
                    await self._owner.sleep(RETRY_S)
                    break
        self._is_reading = False
        if self._records.ready and self._account.ready and not self._is_stopped:
            self.ready = True
            self._on_change()

    def _update(self, key: bytes) -> CertificateRecord | None:
        """Apply a change of a record; returns the record if its secret must be read."""
        item = self._records.items.get(key)
        known = self._bundles.get(key)
        if item is None:
            self._bundles.pop(key, None)
            self.problems.pop(key.removeprefix(CERTIFICATES).decode(), None)
            return None
        record = CertificateRecord.load(item.value)
        if known is None or known.record.fingerprint != record.fingerprint:
            return record
        self._bundles[key] = Bundle(record, known.pem)
        return None

    async def _read(self, records: list[CertificateRecord]) -> bool:
        """Read the secrets of certificates; False if the cluster did not answer."""
        machine = self._owner.system.find("machine")
        if machine is None:
            return False
        answers = await self._owner.ask_all([(machine, ReadSecrets((record.secret,))) for record in records], READ_S)
        if self._is_stopped:
            return False
        is_complete = True
        for record, answer in zip(records, answers, strict=True):
            if not isinstance(answer, BaseException):
                self.problems.pop(record.id, None)
                if record.secret in answer:  # otherwise it has just been removed
                    self._bundles[record.key] = Bundle(record, answer[record.secret])
            elif code_of(answer) in _UNREADABLE:
                self._retry_later(record)
            else:
                logger.info("certificate %s cannot be read yet: %s", record.id, answer)
                is_complete = False
        return is_complete

    def _retry_later(self, record: CertificateRecord) -> None:
        if record.id not in self.problems:
            logger.error("the key of certificate %s cannot be decrypted", record.id)
        self.problems[record.id] = (
            f"the key of certificate {record.id} cannot be decrypted; restore the keys of the secrets "
            f"(argosy secret recover FILE), or replace it (argosy certificate remove {record.id})"
        )
        self._owner.after(UNREADABLE_RETRY_S, lambda: self._refresh({record.key}))
