"""Reads and counts the stored secrets, and finds the actor that has their keys."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from actors.secret_keys import Decrypt
from argosy_core.rules.backups.volume_backups import PASSWORD
from argosy_core.rules.ingress.certificates.records import SECRETS_PREFIX
from argosy_core.rules.notify.records import SECRETS_PREFIX as NOTIFY_PREFIX
from argosy_core.rules.records import SECRETS, key_of, name_in
from argosy_core.rules.steering.records import SECRETS_PREFIX as STEERING_PREFIX
from argosy_core.rules.storage.cluster import CLIENT_KEY, SERVER_SEED
from argosy_core.rules.unitfile import secrets
from argosy_core.rules.unitfile.container import private_values
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from kernel.errors import BadRequest, code_of
from kernel.ref import Ref

from ..call import Call
from ..fleet_mirror import FleetMirror

#: Seconds for a request about keys, which goes to all voters.
KEYS_S = 15.0


async def backup_password(call: Call, linearizable: bool = True) -> bytes | None:
    """Return the password of backups, as :func:`readable_value` does."""
    item = await call.read(lambda store: store.live.get(key_of(SECRETS, PASSWORD)), linearizable=linearizable)
    return await readable_value(call, PASSWORD, item)


async def readable_value(call: Call, name: str, item: Item | None) -> bytes | None:
    """Return the value of a stored secret, or None if it does not exist, is damaged or has lost its key."""
    if item is None:
        return None
    try:
        values: dict[str, bytes] = await call.ask(keys_actor(call), Decrypt({name: item.value}), KEYS_S)
    except Exception as error:
        report_if_defect(error)
        if code_of(error) in ("missing_key", "damaged_secret"):
            return None
        raise
    return values[name]


def counts_as_secret(name: str) -> bool:
    """Whether a stored name is an operator's secret, and neither a version of one nor a key of Argosy's own."""
    is_internal = name.startswith((SECRETS_PREFIX, NOTIFY_PREFIX, STEERING_PREFIX, CLIENT_KEY, SERVER_SEED))
    return not is_internal and not secrets.is_version(name)


@dataclass(slots=True)
class SecretCount:
    """Secrets that share their limits."""

    #: The names for which :func:`counts_as_secret` holds.
    names: set[str] = field(default_factory=set)
    #: The number of versions of each stored size.
    version_sizes: Counter[int] = field(default_factory=Counter)


class SecretCensus:
    """Counts the mirrored secrets for their limits. It is an index for :meth:`FleetMirror.index`.

    The private values of Compose services are counted apart, so that they take no room from the secrets of users.
    """

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self.reset()

    def reset(self) -> None:
        """Count all secrets."""
        self.ordinary = SecretCount()
        self.of_private_values = SecretCount()
        self._size_of: dict[bytes, int] = {}
        for key in self._fleet.items(SECRETS):
            self.changed(SECRETS, key)

    def count_for(self, name: str) -> SecretCount:
        """Return the count that a secret or a version belongs to."""
        return self.of_private_values if private_values.is_their_secret(name) else self.ordinary

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Count a secret that was written or deleted."""
        if prefix != SECRETS:
            return
        name = name_in(SECRETS, key)
        count = self.count_for(name)
        count.names.discard(name)
        if key in self._size_of:
            count.version_sizes -= Counter([self._size_of.pop(key)])
        item = self._fleet.items(SECRETS).get(key)
        if item is not None and secrets.is_version(name):
            self._size_of[key] = len(item.value)
            count.version_sizes[len(item.value)] += 1
        elif item is not None and counts_as_secret(name):
            count.names.add(name)


async def census_of(call: Call) -> SecretCensus:
    """Return the census with every change that was committed."""
    await call.read(lambda store: None)
    if not call.fleet.is_ready(SECRETS):
        await call.fleet.wait_until_ready()
    await call.actor.events_taken()
    return call.fleet.index(SecretCensus)


def keys_actor(call: Call) -> Ref:
    """The actor that encrypts on this host."""
    found = call.actor.system.find("secret-keys")
    if found is None:
        raise BadRequest("this host runs only the store: it has no fleet, and no secrets")
    return found
