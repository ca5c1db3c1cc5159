"""The state of the certificates, as ``argosy certificate list`` and the metrics show it."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from ...unitfile.ingress.routes import Tls
from . import orders
from .plan import Inventory
from .records import AUTHORITY_KEY, CertificateRecord, Source, choose

#: An operator's certificate is shown as ending this long before its end, or for the last fifth of its lifetime.
ENDING_S = 14 * orders.DAY_S


class State(StrEnum):
    """Of a certificate."""

    VALID = "valid"
    PROVISIONAL = "provisional"  # an internal one stands in for the one that a route should have
    FAILING = "failing"  # it is valid, but its renewal fails
    ENDING = "ending"  # an operator must replace it soon
    EXPIRED = "expired"
    UNUSED = "unused"
    UNREADABLE = "unreadable"  # its key cannot be decrypted
    MISSING = "missing"  # a host name has no certificate


class CertificateRow(Struct):
    """A certificate, or a host name without one.  Times are in seconds since 1970."""

    certificate: str  # source and name
    name: str
    source: str
    state: State
    hosts: list[str]  # that it covers
    serves: list[str]  # host names of routes that get it
    problem: str = ""
    issuer: str = ""
    fingerprint: str = ""
    not_before: float | None = None
    not_after: float | None = None
    remaining_s: float | None = None
    renew_at: float | None = None
    next_attempt_at: float | None = None
    wants_acme: bool = False  # it stands in for a certificate from an ACME server


def rows(inventory: Inventory, now: float, unreadable: Mapping[str, str]) -> list[CertificateRow]:
    """A row for each certificate, and for each host name without one; ``unreadable``: problems by secret."""
    hosts = inventory.hosts()
    chosen = choose(hosts, inventory.certificates.values())
    lapsed = choose(hosts, (r for r in inventory.certificates.values() if r.source is Source.OPERATOR and r.expired))
    found = {record.id: _row(record, now) for record in inventory.certificates.values()}
    for host, tls in sorted(hosts.items()):
        record = chosen.get(host)
        if record is None:
            problem = unreadable.get(AUTHORITY_KEY, "the leader has not signed one yet")
            found[host] = CertificateRow(
                certificate="", name=host, source="", state=State.MISSING, hosts=[host], serves=[], problem=problem
            )
            continue
        row = found[record.id]
        row.serves.append(host)
        row.state, row.problem = _state(inventory, host, tls, record, lapsed.get(host), now)
        row.wants_acme = record.source is Source.INTERNAL and _wants_acme(inventory, tls)
        if record.source is Source.INTERNAL and AUTHORITY_KEY in unreadable:
            row.state, row.problem = State.FAILING, unreadable[AUTHORITY_KEY]
        if host in inventory.orders and inventory.needs_acme(tls, record):
            order = inventory.order_of(host)
            row.next_attempt_at = max(order.next_at, orders.allowed_at(order), inventory.paused_until, now)
    for record in inventory.certificates.values():
        row = found[record.id]
        if record.secret in unreadable:
            row.state, row.problem = State.UNREADABLE, unreadable[record.secret]
        elif now >= record.not_after:
            row.state = State.EXPIRED
    return sorted(found.values(), key=lambda row: (row.name, row.source))


def _row(record: CertificateRecord, now: float) -> CertificateRow:
    row = CertificateRow(record.id, record.name, record.source.value, State.UNUSED, list(record.hosts), [])
    return replace(
        row,
        issuer=record.issuer,
        fingerprint=record.fingerprint,
        not_before=record.not_before,
        not_after=record.not_after,
        remaining_s=max(record.not_after - now, 0.0),
        renew_at=record.renew_at or None,
    )


def _state(
    inventory: Inventory, host: str, tls: Tls, served: CertificateRecord, lapsed: CertificateRecord | None, now: float
) -> tuple[State, str]:
    """The state of the certificate that a host name is served with, and the reason."""
    if served.source is Source.OPERATOR:
        if served.not_after - now < min(ENDING_S, (served.not_after - served.not_before) / 5):
            return State.ENDING, "Argosy cannot renew it; add its successor: argosy certificate add FILE..."
        return State.VALID, ""
    if served.source is Source.ACME:
        is_due = served.origin != inventory.directory or now >= served.renew_at
        problem = _obstacle(inventory, host) if is_due else ""
        return (State.FAILING, f"it cannot be renewed: {problem}") if problem else (State.VALID, "")
    if _wants_acme(inventory, tls):
        return State.PROVISIONAL, _obstacle(inventory, host) or _progress(inventory, host)
    if lapsed is not None:
        remedy = f"add its successor, or remove it: argosy certificate remove {lapsed.id}"
        return State.PROVISIONAL, f"{lapsed.id} has expired; {remedy}"
    return State.VALID, ""


def _wants_acme(inventory: Inventory, tls: Tls) -> bool:
    return tls is Tls.ACME or (tls is Tls.DEFAULT and bool(inventory.directory))


def _obstacle(inventory: Inventory, host: str) -> str:
    """Why a host name gets no ACME certificate; empty if nothing has failed."""
    if not inventory.directory:
        return "no ACME server is configured: argosy ingress enable --acme URL"
    if not inventory.serving:
        return "no ingress is running to answer the ACME server; see argosy ingress list"
    order = inventory.order_of(host)
    if order.problem and order.doubt and not order.outages:
        return f"{order.problem}; the leader's own check: {order.doubt}"
    return order.problem


def _progress(inventory: Inventory, host: str) -> str:
    order = inventory.order_of(host)
    if order.url or (order.began_at and not order.doubt):
        return "an ACME order is under way"
    if order.doubt:
        return f"an ACME order follows shortly, although the leader's own check failed: {order.doubt}"
    return "waiting for its turn at the ACME server"
