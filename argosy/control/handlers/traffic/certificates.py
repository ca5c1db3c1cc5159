"""Commands about the certificates of the ingress.  None of them returns a key."""

from __future__ import annotations

import re
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from actors.ingress.certificate_writes import delete_certificate, delete_secret, put_certificate
from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic.certificate import AddArguments, AuthorityArguments, CertificateArguments
from actors.secret_keys import Encrypt
from argosy_core.rules.ingress.certificates import orders
from argosy_core.rules.ingress.certificates.issuer import Issued
from argosy_core.rules.ingress.certificates.plan import Inventory
from argosy_core.rules.ingress.certificates.records import (
    ADDED_MAX,
    AUTHORITY,
    AUTHORITY_KEY,
    BUNDLE_BYTES_MAX,
    ORDERS,
    AuthorityRecord,
    CertificateRecord,
    Source,
    choose,
)
from argosy_core.rules.ingress.certificates.status import CertificateRow, rows
from argosy_core.rules.ingress.records import INGRESS
from argosy_core.rules.records import key_of
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Store, prefix_end
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...state.certificates import unreadable_secrets
from ...state.secrets import KEYS_S, keys_actor

#: Seconds to wait for the leader to create the authority, and between two reads.
AUTHORITY_S = 20.0
AGAIN_S = 0.1
_NAME = re.compile(r"[a-z0-9*_-][a-z0-9._-]{0,252}\Z")


class _Stored:
    """The records of certificates at one revision."""

    def __init__(self, store: Store) -> None:
        self._items = dict(store.range(INGRESS, prefix_end(INGRESS)))
        self.inventory = Inventory()
        for key, item in self._items.items():
            self.inventory.put(key, item.value)

    def unchanged(self, key: bytes) -> Compare:
        return commands.modified_at(key, self._items[key].mod if key in self._items else 0)

    def served_by(self, record: CertificateRecord, *added: CertificateRecord) -> list[str]:
        """The host names that get a certificate, once others are ``added``."""
        records = self.inventory.certificates | {other.id: other for other in added}
        chosen = choose(self.inventory.hosts(), records.values())
        return sorted(host for host, other in chosen.items() if other.id == record.id)


async def _commit(call: Call, guards: list[Compare], changes: list[Operation]) -> None:
    if not await call.transaction(guards, changes):
        raise Failed("the certificate was changed at the same time; try again")


async def list_certificates(call: Call, _: Arguments) -> list[CertificateRow]:
    """All certificates, and the host names that have none."""
    unreadable = await unreadable_secrets(call)
    return rows((await call.read(_Stored)).inventory, call.wall(), unreadable)


class Added(Struct):
    """An operator's certificate that was stored."""

    certificate: str
    hosts: list[str]
    serves: list[str]
    not_after: float
    replaced: bool


async def add(call: Call, args: AddArguments) -> Added:
    """Store an operator's certificate; one of the same name is replaced."""
    if args.name and not _NAME.match(args.name):
        raise BadRequest(f"--name {args.name[:80]!r}: use up to 253 lower-case letters, digits and . _ -")
    issued = await _checked(call, args.pem)
    record = replace(issued.record, name=args.name or issued.record.name, stored_at=call.wall())
    encrypted = await call.ask(keys_actor(call), Encrypt(record.secret, issued.pem), KEYS_S)
    stored = await call.read(_Stored)
    known = stored.inventory.certificates
    old = known.get(record.id)
    serves = stored.served_by(record, record)
    if old is None and sum(other.source is Source.OPERATOR for other in known.values()) >= ADDED_MAX:
        raise Failed(f"certificates_max: {ADDED_MAX} certificates have been added already; remove one first")
    if old is not None and not args.force:
        had = dict.fromkeys(stored.served_by(old))
        hosts = {host: tls for host, tls in stored.inventory.hosts().items() if host in had}
        if lost := sorted(hosts.keys() - choose(hosts, [record]).keys()):
            remedy = f"keep both with another --name, or replace it with --name '{old.name}'"
            raise Failed(f"{old.id} also serves {', '.join(lost)}, which this certificate does not cover; {remedy}")
    await _commit(call, [stored.unchanged(record.key)], put_certificate(record, encrypted))
    return Added(record.id, list(record.hosts), serves, record.not_after, old is not None)


async def _checked(call: Call, pem: bytes) -> Issued:
    issuer = call.host.ports.issuer
    now = call.wall()
    if issuer is None:
        raise BadRequest("this host runs only the store, and has no certificates")
    if len(pem) > BUNDLE_BYTES_MAX:
        raise BadRequest(f"bundle_bytes_max: chain and key have {len(pem)} bytes, more than {BUNDLE_BYTES_MAX}")
    try:
        issued: Issued = await call.actor.outcome(partial(issuer.call, lambda: issuer.check(pem, now)))
    except ValueError as error:
        raise BadRequest(str(error)) from None
    return issued


class Removed(Struct):
    """A certificate that was removed, and the host names that now get another."""

    certificate: str
    served: list[str]


async def remove(call: Call, args: CertificateArguments) -> Removed:
    """Delete a certificate with its key; a name alone means the operator's, if there is one."""
    stored = await call.read(_Stored)
    record = _find(stored.inventory, args.name, list(Source))
    await _commit(call, [stored.unchanged(record.key)], delete_certificate(record))
    return Removed(record.id, stored.served_by(record))


def _find(inventory: Inventory, name: str, sources: list[Source]) -> CertificateRecord:
    name = name.lower()
    for candidate in (name, *(f"{source}/{name}" for source in sources)):
        if candidate in inventory.certificates:
            return inventory.certificates[candidate]
    raise Missing(f"unknown certificate {name[:300]!r}; argosy certificate list shows their names")


class Renewal(Struct):
    """The certificate that will be issued, and the earliest time that the server's limits allow."""

    certificate: str
    not_before: float


async def renew(call: Call, args: CertificateArguments) -> Renewal:
    """Make the renewal of a certificate due, and end the back-off of its host name."""
    stored = await call.read(_Stored)
    now = call.wall()
    inventory = stored.inventory
    record = _find(inventory, args.name, [Source.ACME, Source.INTERNAL, Source.OPERATOR])
    if record.source is Source.OPERATOR:
        raise BadRequest(f"Argosy cannot renew {record.id}; add its successor: argosy certificate add FILE...")
    host = record.name
    if host not in stored.served_by(record):
        raise Failed(f"no route uses {record.id}, so it is not renewed")
    order_key = key_of(ORDERS, host)
    due = commands.put(record.key, replace(record, renew_at=now).dump())
    guards = [stored.unchanged(record.key), stored.unchanged(order_key)]
    if not inventory.needs_acme(inventory.hosts()[host], record):
        if record.source is Source.ACME:
            raise Failed("no ACME server is configured: argosy ingress enable --acme URL")
        await _commit(call, guards, [due])
        return Renewal(record.id, now)
    order = replace(inventory.order_of(host), next_at=0.0)
    changes = [due] if record.source is Source.ACME else []
    if host in inventory.orders:
        changes.append(commands.put(order_key, order.dump()))
    await _commit(call, guards, changes)
    return Renewal(f"{Source.ACME}/{host}", max(now, orders.allowed_at(order), inventory.paused_until))


async def authority(call: Call, args: AuthorityArguments) -> AuthorityRecord:
    """The authority of internal certificates, which the leader creates once the ingress is enabled."""
    stored = await call.read(_Stored)
    deadline = call.actor.now() + AUTHORITY_S
    if stored.inventory.config is None and (args.replace or stored.inventory.authority is None):
        raise Failed("the ingress is not enabled, so it has no certificate authority yet; run: argosy ingress enable")
    if args.replace:
        await _commit(call, [stored.unchanged(AUTHORITY)], [commands.delete(AUTHORITY), delete_secret(AUTHORITY_KEY)])
    call.repeat_reads_until(deadline)
    while (item := await call.read(lambda store: store.live.get(AUTHORITY))) is None:
        if call.actor.now() > deadline:
            raise Failed("the leader has not created the certificate authority yet; check its log")
        await call.actor.sleep(AGAIN_S)
    return AuthorityRecord.load(item.value)
