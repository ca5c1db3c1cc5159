"""When an ACME order may be placed or a certificate is renewed, and what a failure changes.

The figures keep within the limits of Let's Encrypt, which allows five failed validations of a name an hour.
"""

from __future__ import annotations

import hashlib

from msgspec.structs import replace

from kernel.util.backoff import Backoff

from ..records import IngressConfig
from .issuer import AcmeError, Window
from .records import CertificateRecord, OrderRecord

MINUTE_S = 60.0
HOUR_S = 3600.0
DAY_S = 86400.0
#: The pause after each refused order in a row; the last is repeated.
BACKOFF_S = (MINUTE_S, 5 * MINUTE_S, 15 * MINUTE_S, 45 * MINUTE_S, 2 * HOUR_S, 6 * HOUR_S, 12 * HOUR_S, DAY_S)
#: The first pause after the server did not answer; it doubles up to an hour.
OUTAGE_S = 10.0
#: Refused orders of one host name in an hour, whatever asks for another.
REFUSALS_PER_HOUR_MAX = 4
#: How long a first order waits for the leader to reach the ingress by the host name.
DOUBT_S = 10.0
#: How long the ingresses get to load the token of a challenge.
TOKEN_S = 10.0
#: The pause after an attempt whose outcome was never stored.
INTERRUPTED_S = 20.0
#: How long an order may stay incomplete.
ORDER_S_MAX = HOUR_S
#: How long lego may take for one by DNS-01.
DNS_ORDER_S_MAX = 20 * MINUTE_S
#: The longest Retry-After that is honoured for one host name, and for all the others.
RETRY_AFTER_S_MAX = 7 * DAY_S
PAUSE_S_MAX = 15 * MINUTE_S
#: The time between two requests for renewal information, unless the server names one.
ASK_S = 6 * HOUR_S
PROBLEM_CHARS_MAX = 500


def settings_of(config: IngressConfig) -> str:
    """A digest of the settings on which an order depends."""
    more = config.acme_eab_id, config.acme_eab_secret, config.acme_dns, config.acme_dns_secret, config.acme_dns_resolver
    settings = config.acme, config.acme_email, config.acme_authority, *filter(None, (*more, config.acme_dns_cluster))
    return hashlib.sha256("\n".join(settings).encode()).hexdigest()[:16]


def current(order: OrderRecord | None, config: IngressConfig) -> OrderRecord:
    """The record of a host name under this configuration: another server has limits of its own."""
    settings = settings_of(config)
    if order is None or order.directory != config.acme:
        return OrderRecord(config.acme, settings)
    return order if order.settings == settings else replace(order, settings=settings, next_at=0.0)


def allowed_at(order: OrderRecord) -> float:
    """The time before which the server is not asked, even if the back-off is cut short."""
    is_full = len(order.refused_at) >= REFUSALS_PER_HOUR_MAX
    return max(order.not_before, order.refused_at[0] + HOUR_S if is_full else 0.0)


def kept_until(order: OrderRecord) -> float:
    """How long a record outlives its route, so that adding the route again does not reset the limits."""
    return max(order.not_before, order.began_at + HOUR_S, *(at + HOUR_S for at in order.refused_at))


def is_from_future(order: OrderRecord, now: float) -> bool:
    """Return whether a record was written while the clock was far ahead, so that its pauses would last far too long."""
    return max(order.began_at, order.next_at - BACKOFF_S[-1], order.not_before - RETRY_AFTER_S_MAX) > now + HOUR_S


def renewal_time(record: CertificateRecord, now: float) -> float:
    """Return when to renew a certificate.  If it was stored while the clock was ahead, only its own dates count."""
    return min(record.renew_at, _after_two_thirds(record)) if record.stored_at > now + HOUR_S else record.renew_at


def _after_two_thirds(record: CertificateRecord) -> float:
    return record.not_after - (record.not_after - record.not_before) / 3


def after_probe(order: OrderRecord, doubt: str, now: float) -> tuple[OrderRecord, bool]:
    """The record after a probe, and whether to order now.

    A failed probe only delays, because many networks do not reach their public address from inside.  One that
    succeeds again ends the back-off.
    """
    if doubt and not (order.doubt or order.began_at):
        return replace(order, doubt=doubt, next_at=now + DOUBT_S), False
    if now < order.next_at and (doubt or not order.doubt):
        return order, False
    return replace(order, doubt=doubt, began_at=now, next_at=now + INTERRUPTED_S), True


def placed(order: OrderRecord, url: str) -> OrderRecord:
    """The record once the server has accepted an order."""
    return replace(order, url=url, token="", next_at=0.0, outages=0)


def announced(order: OrderRecord, token: str, now: float) -> OrderRecord:
    """The record that tells the ingresses which challenge is the cluster's."""
    return replace(order, token=token, next_at=now + TOKEN_S)


def failed(order: OrderRecord, error: AcmeError, now: float) -> OrderRecord:
    """The record after a failure.  An outage keeps the order, whose certificate may have been issued."""
    not_before = now + min(error.retry_after_s, RETRY_AFTER_S_MAX) if error.retry_after_s else 0.0
    order = replace(order, problem=" ".join(str(error).split())[:PROBLEM_CHARS_MAX], not_before=not_before)
    if not error.is_refusal:
        pause = Backoff(OUTAGE_S, HOUR_S).after(order.outages)
        return replace(order, outages=order.outages + 1, next_at=now + pause)
    return replace(
        order,
        url="",
        outages=0,
        refusals=order.refusals + 1,
        refused_at=(*order.refused_at, now)[-REFUSALS_PER_HOUR_MAX:],
        next_at=now + BACKOFF_S[min(order.refusals, len(BACKOFF_S) - 1)],
    )


def scheduled(record: CertificateRecord, origin: str, now: float) -> CertificateRecord:
    """The record of a new certificate, which is renewed after two thirds of its lifetime."""
    record = replace(record, origin=origin, stored_at=now, ask_at=now if record.renewal_id else 0.0)
    return _renewed_at(record, _after_two_thirds(record))


def advised(record: CertificateRecord, window: Window | None, share: float, now: float) -> CertificateRecord:
    """The record after a request for renewal information; ``share``, from 0 to 1, picks a time in the window."""
    if window is None:
        return replace(record, ask_at=now + DAY_S)
    ask_at = now + min(max(window.retry_after_s or ASK_S, MINUTE_S), DAY_S)
    return _renewed_at(replace(record, ask_at=ask_at), window.start + share * (window.end - window.start))


def _renewed_at(record: CertificateRecord, moment: float) -> CertificateRecord:
    """Whatever the server or the clocks say, a renewal comes neither right after the last one nor too late."""
    left = record.not_after - record.stored_at
    earliest = record.stored_at + (min(HOUR_S, left / 3) if left > 0 else HOUR_S)
    return replace(record, renew_at=max(earliest, min(moment, record.not_after - left / 10)))
