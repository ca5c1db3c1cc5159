"""The parts of the store that a machine follows for one service, or for the names of one network."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from ipaddress import IPv4Network
from itertools import islice
from typing import NamedTuple

from brain.store import Item
from fleet.network.attachments import application_of, names_in_member_key
from fleet.network.instances import instance_of, needs_bridge
from fleet.network.names_table import Instance, NetworkNames, Service
from fleet.network.records import MEMBERS, SUBNETS, MemberRecord, NetworkConfig, SubnetRecord
from fleet.network.services import ALIASES, SERVICES, AliasRecord, ServiceRecord
from fleet.records import ENDPOINTS, EndpointRecord, endpoints_prefix, key_of, name_in, names_in_endpoint_key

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
                key,
                lambda items: self._on_change(),
                lambda key, item, before: self._on_change(),
                is_single=not key.endswith(b"/"),
                may_start_stale=self._is_new,
            )
        return self._mirrors[key]

    def _keep_only(self, keys: set[bytes]) -> None:
        for key in sorted(self._mirrors.keys() - keys):
            self._owner.drop_mirror(self._mirrors.pop(key))


class NotRead(Exception):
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


class FollowedService(_Followed):
    """The record and the endpoints of a service."""

    def __init__(self, owner: StoreClient, is_new: bool, on_change: Callable[[], None]) -> None:
        super().__init__(owner, is_new, on_change)
        self._endpoints: dict[bytes, _Endpoint] = {}  # by their stored form
        self._container_range = ""  # for which they were decoded

    def entry(self, name: str, config: NetworkConfig | None, every: EveryService | None) -> Service | None:
        """The service as the table must have it; None if it does not exist.  Raises :class:`NotRead`.

        With ``every``, it needs no watches of its own, except for a first lookup before that is ready.
        """
        if every is not None and not every.is_ready and not self._is_new:
            raise NotRead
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
        containers = config.container_range if config is not None else ""
        known = self._endpoints if containers == self._container_range else {}
        self._endpoints = {value: known.get(value) or _endpoint(value, containers) for value in endpoints}
        self._container_range = containers
        machines = sorted({one.bridged_at for one in self._endpoints.values() if one.bridged_at})
        subnets = zip(machines, values(*(key_of(SUBNETS, machine) for machine in machines)), strict=True)
        bridges = {machine: str(IPv4Network(SubnetRecord.load(one[0]).subnet)[1]) for machine, one in subnets if one}
        self._keep_only(needed)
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


class _Member(NamedTuple):
    """What a member record says, with the application to which its unit belongs."""

    unit: str
    application: str
    record: MemberRecord
    stored: bytes


@lru_cache(_DECODED_MAX)
def _member(key: bytes, value: bytes) -> _Member:
    record = MemberRecord.load(value)
    unit = names_in_member_key(key).unit
    return _Member(unit, application_of(unit, record.aliases), record, value)


class FollowedNetwork(_Followed):
    """The aliases and the members of a network."""

    def __init__(self, owner: StoreClient, is_new: bool, on_change: Callable[[], None]) -> None:
        super().__init__(owner, is_new, on_change)
        self._members: dict[bytes, _Member] = {}  # by key

    def entry(self, network: str) -> NetworkNames:
        """The names as the table must have them; raises :class:`NotRead`."""
        aliases, members = (self._mirror(key_of(prefix, network, "")) for prefix in (ALIASES, MEMBERS))
        if not (aliases.ready and members.ready):
            raise NotRead
        services = {
            name_in(aliases.prefix, key): AliasRecord.load(item.value).names for key, item in aliases.items.items()
        }
        # a member has no lease: of the records of a unit that has left a lost machine, the newest counts
        oldest_first = sorted(members.items.items(), key=lambda pair: pair[1].mod)
        newest: dict[tuple[str, str], str] = {}  # by alias and unit; a global unit may have an alias for each machine
        owners: dict[str, str] = {}  # by unit
        known = self._members
        self._members = {}
        for key, item in oldest_first:
            member = known.get(key)
            if member is None or member.stored != item.value:
                member = _member(key, item.value)
            self._members[key] = member
            unit, application, record, _ = member
            owners[unit] = application
            for alias in record.aliases:
                newest[alias, unit] = record.address
        names = NetworkNames(services, {}, {})
        for (alias, unit), address in newest.items():
            owner = owners[unit]
            is_service = alias in services
            if not is_service:
                names.addresses[alias] = (*names.addresses.get(alias, ()), address)
            if owner and not (is_service and _has_own_service(services[alias], owner)):
                own = names.by_application.setdefault(owner, {})
                own[alias] = (*own.get(alias, ()), address)
        return names


@lru_cache(_DECODED_MAX)
def _has_own_service(services: tuple[str, ...], application: str) -> bool:
    return any(service.endswith(f".{application}") for service in services)
