"""Decides which certificates are signed, ordered, renewed and removed, from the stored records and the time."""

from __future__ import annotations

import math
from dataclasses import dataclass, field

from msgspec.structs import replace

from ...records import name_in
from ...unitfile.ingress.routes import Tls, host_of
from ..records import CONFIG, ROUTES, SERVING, IngressConfig, RouteRecord
from . import orders
from .records import (
    ACCOUNT,
    AUTHORITY,
    CERTIFICATES,
    ORDERS,
    PAUSE,
    AccountRecord,
    AuthorityRecord,
    CertificateRecord,
    OrderRecord,
    PauseRecord,
    Source,
    certified,
    choose,
    hosts_of,
)

#: How long a certificate outlives its route.  Let's Encrypt counts the certificates of a name for a week.
KEPT_S = {Source.INTERNAL: orders.HOUR_S, Source.ACME: 7 * orders.DAY_S}
#: No cluster has been off for longer, because the certificates of its hosts would have expired.
_PLAUSIBLE_S = 365 * orders.DAY_S


class Inventory:
    """The records that certificates depend on."""

    def __init__(self) -> None:
        self.config: IngressConfig | None = None
        self.authority: AuthorityRecord | None = None
        self.account: AccountRecord | None = None
        self.pause: PauseRecord | None = None
        self.certificates: dict[str, CertificateRecord] = {}  # by id
        self.orders: dict[str, OrderRecord] = {}  # by host name
        self.routes: dict[str, Tls] = {}  # by host name and path
        self.aliases: dict[str, str] = {}  # of the routes that have the certificate of another name
        self.serving: set[bytes] = set()

    def put(self, key: bytes, value: bytes | None) -> bool:
        """Note the value of a key, or its deletion; returns whether certificates depend on it."""
        if key == CONFIG:
            self.config = IngressConfig.load(value) if value is not None else None
        elif key == AUTHORITY:
            self.authority = AuthorityRecord.load(value) if value is not None else None
        elif key == ACCOUNT:
            self.account = AccountRecord.load(value) if value is not None else None
        elif key == PAUSE:
            self.pause = PauseRecord.load(value) if value is not None else None
        elif key.startswith(SERVING):
            (self.serving.add if value is not None else self.serving.discard)(key)
        elif value is None:
            return self._drop(key)
        elif key.startswith(CERTIFICATES):
            self.certificates[name_in(CERTIFICATES, key)] = CertificateRecord.load(value)
        elif key.startswith(ORDERS):
            self.orders[name_in(ORDERS, key)] = OrderRecord.load(value)
        elif key.startswith(ROUTES):
            self._put_route(name_in(ROUTES, key), RouteRecord.load(value))
        else:
            return False
        return True

    def _put_route(self, name: str, record: RouteRecord) -> None:
        self.routes[name] = record.tls
        self.aliases.pop(name, None)
        if record.options.has_wildcard_certificate:
            self.aliases[name] = certified(name, record.options)

    def _drop(self, key: bytes) -> bool:
        if key.startswith(ROUTES):
            self.aliases.pop(name_in(ROUTES, key), None)
        for prefix, records in ((CERTIFICATES, self.certificates), (ORDERS, self.orders), (ROUTES, self.routes)):
            if key.startswith(prefix):
                records.pop(name_in(prefix, key), None)
                return True
        return False

    def hosts(self) -> dict[str, Tls]:
        """The host names that need a certificate."""
        routes = self.routes.items() if self.config is not None else ()
        return hosts_of((host_of(self.aliases.get(name, name)), tls) for name, tls in routes)

    @property
    def directory(self) -> str:
        """The URL of the ACME directory; empty if nothing may be ordered."""
        return self.config.acme if self.config is not None else ""

    def needs_acme(self, tls: Tls, served: CertificateRecord | None) -> bool:
        """Whether certificates are ordered for a host name that is ``served`` with this one now."""
        is_added = served is not None and served.source is Source.OPERATOR and not served.expired
        return bool(self.directory) and tls is not Tls.INTERNAL and not is_added

    def order_of(self, host: str) -> OrderRecord:
        """The attempts for a host name at the configured server."""
        assert self.config is not None
        return orders.current(self.orders.get(host), self.config)

    @property
    def paused_until(self) -> float:
        """The end of a pause that the configured server has asked for."""
        return self.pause.until if self.pause is not None and self.pause.directory == self.directory else 0.0


@dataclass(slots=True)
class Plan:
    """What is due now, and when to decide again."""

    now: float
    wake_at: float = math.inf
    updates: list[CertificateRecord] = field(default_factory=list)
    removals: list[CertificateRecord] = field(default_factory=list)
    forgotten: list[str] = field(default_factory=list)  # host names whose order records are deleted
    needs_authority: bool = False
    needs_account: bool = False
    sign: list[str] = field(default_factory=list)  # host names
    order: list[str] = field(default_factory=list)  # host names to probe, or whose orders take a step
    ask: list[CertificateRecord] = field(default_factory=list)  # for renewal information
    #: The end of the certificates that are signed again because they have not begun.  The clock may just as well be
    #: behind now, so their replacements must last as long.
    sign_until: float = 0.0

    def is_due(self, moment: float) -> bool:
        """Whether a time has come; if not, the plan is made again then."""
        if moment > self.now:
            self.wake_at = min(self.wake_at, moment)
        return moment <= self.now


def make_plan(inventory: Inventory, now: float) -> Plan:
    """Every host name gets a valid certificate at once, and the one that its route asks for as soon as possible."""
    plan = Plan(now)
    hosts = inventory.hosts()
    records = [
        record if record.expired == plan.is_due(record.not_after) else replace(record, expired=not record.expired)
        for record in inventory.certificates.values()
    ]
    chosen = choose(hosts, records)
    authority = inventory.authority
    plan.needs_authority = inventory.config is not None and (authority is None or _has_just_ended(plan, authority))
    ordered = set()
    for host, tls in hosts.items():
        served = chosen.get(host)
        if authority is not None and not plan.needs_authority and _needs_signing(plan, served, authority):
            plan.sign.append(host)
        if inventory.needs_acme(tls, served) and _plan_acme(plan, inventory, host):
            ordered.add(host)
    used = {(record.source, record.name) for record in chosen.values()}
    for stored, record in zip(inventory.certificates.values(), records, strict=True):
        is_used = (record.source, record.name) in used
        if not is_used or record.unused_since or record is not stored:
            _plan_upkeep(plan, stored, record, is_used, record.name in chosen)
    idle = (host for host in inventory.orders if host not in ordered)
    plan.forgotten += [host for host in idle if plan.is_due(orders.kept_until(inventory.orders[host]))]
    return plan


def _has_just_ended(plan: Plan, authority: AuthorityRecord) -> bool:
    """Visitors trust the authority, so a clock that jumps decades past its end must not replace it."""
    return plan.is_due(authority.not_after) and plan.now < authority.not_after + _PLAUSIBLE_S


def _needs_signing(plan: Plan, served: CertificateRecord | None, authority: AuthorityRecord) -> bool:
    if served is None or served.expired:
        return True
    if served.source is not Source.INTERNAL:
        return False
    if authority.created_at <= plan.now < served.not_before:
        plan.sign_until = max(plan.sign_until, served.not_after)
        return True
    return served.origin != authority.fingerprint or plan.is_due(served.renew_at)


def _plan_acme(plan: Plan, inventory: Inventory, host: str) -> bool:
    """Returns whether the host name needs a new certificate."""
    held = inventory.certificates.get(f"{Source.ACME}/{host}")
    paused_until = inventory.paused_until
    if paused_until > plan.now + orders.PAUSE_S_MAX + orders.HOUR_S:  # the clock was ahead
        paused_until = 0.0
    if held is not None and held.origin == inventory.directory and not plan.is_due(orders.renewal_time(held, plan.now)):
        if held.ask_at and plan.is_due(max(held.ask_at, paused_until)):
            plan.ask.append(held)
        return False
    order = inventory.order_of(host)
    if orders.is_from_future(order, plan.now):
        plan.forgotten.append(host)
    elif inventory.account is None:
        plan.needs_account = True
    elif inventory.serving and plan.is_due(max(orders.allowed_at(order), paused_until)):
        if plan.is_due(order.next_at) or (order.doubt and not order.url):
            plan.order.append(host)
    return True


def _plan_upkeep(
    plan: Plan, stored: CertificateRecord, record: CertificateRecord, is_used: bool, is_routed: bool
) -> None:
    """Mark a certificate that has expired or lost its route, and remove it in time; an operator's is never removed."""
    record = replace(record, unused_since=0.0 if is_used else record.unused_since or plan.now)
    if not is_used and record.source in KEPT_S:
        is_superseded = record.source is Source.INTERNAL and is_routed
        if is_superseded or record.expired or plan.is_due(record.unused_since + KEPT_S[record.source]):
            plan.removals.append(record)
            return
    if record != stored:
        plan.updates.append(record)
