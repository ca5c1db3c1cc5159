"""The parts of the store that a machine follows for one service, or for the names of one network."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache
from ipaddress import IPv4Network
from itertools import islice
from typing import NamedTuple

from argosy_core.rules.network.alias_index import AliasIndex, Member
from argosy_core.rules.network.attachments import application_of
from argosy_core.rules.network.instances import instance_of, needs_bridge
from argosy_core.rules.network.names_table import Instance, NetworkNames, Service
from argosy_core.rules.network.records import (
    MEMBERS,
    SUBNETS,
    MemberRecord,
    NetworkConfig,
    SubnetRecord,
    names_in_member_key,
)
from argosy_core.rules.network.services import ALIASES, SERVICES, AliasRecord, ServiceRecord
from argosy_core.rules.records import (
    ENDPOINTS,
    EndpointRecord,
    endpoints_prefix,
    key_of,
    name_in,
    names_in_endpoint_key,
)
from argosy_core.rules.records.sides import unit_of
from argosy_core.store.store import Item
from kernel.errors import ExpectedError

from ..store_client import Mirror, StoreClient

#: Instances of one service that a machine sends connections to.
INSTANCES_MAX = 1_000
#: The number of recent records of each kind that need not be decoded when a machine follows them again.  A machine may
#: follow far more, so each service and network also keeps its own records decoded.
_DECODED_MAX = 8_192


def _values(mirror: Mirror, keys: Iterable[bytes]) -> list[bytes]:
    """At most :data:`INSTANCES_MAX` values: a change must not cost more in a larger service."""
    return [mirror.items[key].value for key in sorted(islice(keys, INSTANCES_MAX))]


class _Followed:
    """Mirrors that report to one callback.

    ``is_new``: the machine knows nothing yet, so a voter's own replica will do, even without a quorum.  Otherwise that
    replica could be older than what the machine knows.
    """

    def __init__(self, owner: StoreClient, is_new: bool, on_change: Callable[[], None]) -> None:
        self._owner = owner
        self._is_new = is_new
        self._on_change = on_change
        self._mirrors: dict[bytes, Mirror] = {}

    def stop(self) -> None:
        """Stop following."""
        self._keep_only(set())

    def _mirror(self, key: bytes) -> Mirror:
        """The mirror of a prefix, which ends with a slash, or of a single key."""
        if key not in self._mirrors:
            self._mirrors[key] = self._owner.mirror(
                key, self._on_reset, self._on_record, is_single=not key.endswith(b"/"), may_start_stale=self._is_new
            )
        return self._mirrors[key]

    def _on_reset(self, items: dict[bytes, Item]) -> None:
        self._on_change()

    def _on_record(self, key: bytes, item: Item | None, before: Item | None) -> None:
        self._on_change()

    def _keep_only(self, keys: set[bytes]) -> None:
        for key in sorted(self._mirrors.keys() - keys):
            self._owner.drop_mirror(self._mirrors.pop(key))


class NotRead(ExpectedError):
    """A mirror is not complete yet; the callback is called when it is."""


class EveryService:
    """The records and endpoints of all services, in two watches: for a machine that would otherwise need hundreds."""

    def __init__(self, owner: StoreClient, on_reset: Callable[[], None], on_change: Callable[[str], None]) -> None:
        """``on_change`` gets the DNS name of a service; ``on_reset`` is called when any may have changed."""
        self._on_reset = on_reset
        self._on_change = on_change
        self._keys: dict[bytes, dict[bytes, None]] = {}  # of endpoints, by the prefix of their service
        self._records = owner.mirror(SERVICES, lambda _: on_reset(), lambda key, *_: on_change(name_in(SERVICES, key)))
        self._endpoints = owner.mirror(ENDPOINTS, self._on_endpoints, self._on_endpoint)

    @property
    def is_ready(self) -> bool:
        """Whether both ranges have been read."""
        return self._records.ready and self._endpoints.ready

    def values(self, key: bytes) -> list[bytes]:
        """The record of a service by its key, or its endpoints by their prefix."""
        if key in self._records.items:
            return [self._records.items[key].value]
        return _values(self._endpoints, self._keys.get(key, ()))

    def _on_endpoints(self, items: dict[bytes, Item]) -> None:
        self._keys = {}
        for key in items:
            self._keys.setdefault(endpoints_prefix(names_in_endpoint_key(key).service), {})[key] = None
        self._on_reset()

    def _on_endpoint(self, key: bytes, item: Item | None, before: Item | None) -> None:
        service = names_in_endpoint_key(key).service
        keys = self._keys.setdefault(endpoints_prefix(service), {})
        if item is None:
            keys.pop(key, None)
        else:
            keys[key] = None
        if not keys:
            del self._keys[endpoints_prefix(service)]
        self._on_change(service.lower())


class _Endpoint(NamedTuple):
    """A decoded endpoint record: its instance, or else the machine at whose bridge that instance is reached."""

    instance: Instance | None
    bridged_at: str


class _Instances:
    """The instances of a service in the order of their endpoints' keys, which single changes keep up to date."""

    def __init__(self, address: str, container_range: str, endpoints: Mirror) -> None:
        self._address = address
        self._container_range = container_range
        self._endpoints = endpoints
        self._keys: list[bytes] = []
        self._instances: list[Instance] = []

    def take(self, key: bytes, item: Item | None) -> bool:
        """Apply the change of a record.  Return False if the service must be computed as a whole instead."""
        if not key.startswith(ENDPOINTS) or len(self._endpoints.items) > INSTANCES_MAX:
            return False
        at = bisect_left(self._keys, key)
        if at < len(self._keys) and self._keys[at] == key:
            del self._keys[at]
            del self._instances[at]
        if item is None:
            return True
        endpoint = _endpoint(item.value, self._container_range)
        if endpoint.instance is not None:
            self._keys.insert(at, key)
            self._instances.insert(at, endpoint.instance)
        return not endpoint.bridged_at

    def service(self) -> Service | None:
        """Return the entry for the table.  Raises :class:`NotRead`."""
        if not self._endpoints.ready:
            raise NotRead
        return Service(self._address, tuple(self._instances)) if self._address or self._instances else None


class FollowedService(_Followed):
    """The record and the endpoints of a service."""

    def __init__(self, owner: StoreClient, is_new: bool, on_change: Callable[[], None]) -> None:
        super().__init__(owner, is_new, on_change)
        self._endpoints: dict[bytes, _Endpoint] = {}  # by their stored form
        self._container_range = ""  # for which they were decoded
        self._instances: _Instances | None = None

    def _on_reset(self, items: dict[bytes, Item]) -> None:
        self._instances = None
        self._on_change()

    def _on_record(self, key: bytes, item: Item | None, before: Item | None) -> None:
        if self._instances is not None and not self._instances.take(key, item):
            self._instances = None
        self._on_change()

    def created(self, name: str, every: EveryService | None) -> int:
        """Return the revision at which the service got its virtual address, or 0 if it has none."""
        key = key_of(SERVICES, name)
        records = every._records if every is not None and every.is_ready else self._mirrors.get(key)
        item = records.items.get(key) if records is not None else None
        return item.create if item is not None else 0

    def entry(self, name: str, config: NetworkConfig | None, every: EveryService | None) -> Service | None:
        """The service as the table must have it; None if it does not exist.  Raises :class:`NotRead`.

        With ``every``, it needs no watches of its own, except for a first lookup before that is ready.
        """
        if every is not None and not every.is_ready and not self._is_new:
            raise NotRead
        containers = config.container_range if config is not None else ""
        if self._instances is not None and every is None and containers == self._container_range:
            return self._instances.service()
        self._instances = None
        needed: set[bytes] = set()

        def values(*keys: bytes) -> list[list[bytes]]:
            if every is not None and every.is_ready and all(key.startswith((SERVICES, ENDPOINTS)) for key in keys):
                return [every.values(key) for key in keys]
            needed.update(keys)
            mirrors = [self._mirror(key) for key in keys]
            if not all(mirror.ready for mirror in mirrors):
                raise NotRead
            return [_values(mirror, mirror.items) for mirror in mirrors]

        record = ServiceRecord(name, "")
        if config is not None:
            (stored,) = values(key_of(SERVICES, name))
            if not stored:
                self._keep_only(needed)
                return None
            record = ServiceRecord.load(stored[0])
        (endpoints,) = values(endpoints_prefix(record.service))
        known = self._endpoints if containers == self._container_range else {}
        self._endpoints = {value: known.get(value) or _endpoint(value, containers) for value in endpoints}
        self._container_range = containers
        machines = sorted({one.bridged_at for one in self._endpoints.values() if one.bridged_at})
        subnets = zip(machines, values(*(key_of(SUBNETS, machine) for machine in machines)), strict=True)
        bridges = {machine: str(IPv4Network(SubnetRecord.load(one[0]).subnet)[1]) for machine, one in subnets if one}
        self._keep_only(needed)
        if every is None and not machines:
            mirror = self._mirror(endpoints_prefix(record.service))
            kept = _Instances(record.address, containers, mirror)
            if all(kept.take(key, item) for key, item in mirror.items.items()):
                self._instances = kept
                self._endpoints = {}
                return kept.service()
        found = [
            _instance(value, containers, bridges.get(one.bridged_at, "")) if one.bridged_at else one.instance
            for value, one in self._endpoints.items()
        ]
        instances = tuple(instance for instance in found if instance is not None)
        return Service(record.address, instances) if record.address or instances else None


@lru_cache(_DECODED_MAX)
def _endpoint(value: bytes, container_range: str) -> _Endpoint:
    record = EndpointRecord.load(value)
    if container_range and needs_bridge(record):
        return _Endpoint(None, record.machine)
    return _Endpoint(instance_of(record, IPv4Network(container_range) if container_range else None), "")


@lru_cache(_DECODED_MAX)
def _instance(endpoint: bytes, container_range: str, bridge: str) -> Instance | None:
    containers = IPv4Network(container_range) if container_range else None
    return instance_of(EndpointRecord.load(endpoint), containers, bridge)


@lru_cache(_DECODED_MAX)
def _member(key: bytes, value: bytes, revision: int) -> Member:
    record = MemberRecord.load(value)
    unit = unit_of(names_in_member_key(key).unit)
    return Member(revision, key, unit, application_of(unit, record.aliases), record.address, record.aliases)


@lru_cache(_DECODED_MAX)
def _services_in(value: bytes) -> tuple[str, ...]:
    return AliasRecord.load(value).names


class FollowedNetwork(_Followed):
    """The aliases and the members of a network."""

    def __init__(self, owner: StoreClient, is_new: bool, on_change: Callable[[], None]) -> None:
        super().__init__(owner, is_new, on_change)
        self._index = AliasIndex()
        self._indexed: Mapping[bytes, Item] = {}

    def entry(self, network: str, shared: Mapping[str, Mapping[bytes, Item]] | None = None) -> NetworkNames:
        """The names as the table must have them; raises :class:`NotRead`.

        With ``shared``, the member records that another actor has read for each network, it does not follow those.
        """
        aliases = self._mirror(key_of(ALIASES, network, ""))
        members = shared.get(network) if shared is not None else self._own_copy(network)
        if not aliases.ready or members is None:
            raise NotRead
        for key, item in members.items() ^ self._indexed.items():
            member = _member(key, item.value, item.mod)
            if members.get(key) is item:
                self._index.add(member)
            else:
                self._index.remove(member)
        self._indexed = members
        services = {name_in(aliases.prefix, key): _services_in(item.value) for key, item in aliases.items.items()}
        return self._index.names(services)

    def _own_copy(self, network: str) -> Mapping[bytes, Item] | None:
        mirror = self._mirror(key_of(MEMBERS, network, ""))
        return dict(mirror.items) if mirror.ready else None
