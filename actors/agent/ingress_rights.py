"""What an agent may read and write for the ingress, in addition to the rights of ``rights.py``."""

from __future__ import annotations

from argosy_core.rules.ingress.certificates.records import ACCOUNT, BUNDLES, CERTIFICATES, ORDERS
from argosy_core.rules.ingress.floating import FLOATING
from argosy_core.rules.ingress.front import FRONT
from argosy_core.rules.ingress.pauses import PAUSES
from argosy_core.rules.ingress.records import CONFIG, CONFIRMATIONS, ROUTES, SERVING, UNIT, Confirmation, RouteRecord
from argosy_core.rules.records import PLACES, STATES, key_of
from argosy_core.rules.records.sides import unit_of
from argosy_core.rules.steering.records import STEERING
from argosy_core.rules.unitfile.ingress.passwords import secrets_in
from argosy_core.store.commands import PutView
from argosy_core.store.store import Store, prefix_end

#: Ranges that every agent may read; none contains a private key.
READABLE = (ROUTES, SERVING, CONFIRMATIONS, CERTIFICATES, ACCOUNT, ORDERS, CONFIG, FRONT, FLOATING, STEERING, PAUSES)
#: The largest value of a confirmation.
_VALUE_BYTES_MAX = 64


def is_own(agent: str, key: bytes) -> bool:
    """Whether a key says that this machine serves, or is one of its confirmations."""
    if key.startswith(CONFIRMATIONS):
        return key.isascii() and key[len(CONFIRMATIONS) :].split(b"/")[2:] == [agent.encode()]
    return key == key_of(SERVING, agent)


def is_valid(put: PutView) -> bool:
    """Whether other machines can read the value of a key that :func:`is_own` accepts."""
    if put.key.startswith(SERVING):
        return put.value == b""
    if put.value is None or len(put.value) > _VALUE_BYTES_MAX:
        return False
    try:
        Confirmation.load(put.value)
    except ValueError:
        return False
    return True


def has_ingress(store: Store, agent: str) -> bool:
    """Whether HAProxy's unit is placed on a machine, or is still stopping there."""
    return key_of(PLACES, agent, UNIT) in store.live or key_of(SERVING, agent) in store.live


def may_put(store: Store, agent: str, key: bytes) -> bool:
    """Stopping units wait for every machine that serves, and a machine confirms only for units that exist."""
    unit = unit_of(key.removeprefix(CONFIRMATIONS).rpartition(b"/")[0].decode()).encode()
    return has_ingress(store, agent) and (key.startswith(SERVING) or STATES + unit in store.live)


def uses_secret(store: Store, agent: str, name: str) -> bool:
    """Whether a secret is the key of a certificate or has a route's passwords, and the machine must serve it."""
    if key_of(PLACES, agent, UNIT) not in store.live:
        return False
    return name.startswith(BUNDLES) or any(
        name in secrets_in(RouteRecord.load(item.value).options.password_secret)
        for _, item in store.live.containing(ROUTES, prefix_end(ROUTES), name.encode())
    )
