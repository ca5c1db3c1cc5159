"""The parts of the store that a machine follows for one service, or for the names of one network."""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import IPv4Network

from fleet.network.attachments import names_in_member_key
from fleet.network.instances import instance_of, needs_bridge
from fleet.network.names_table import NetworkNames, Service
from fleet.network.records import MEMBERS, SUBNETS, MemberRecord, NetworkConfig, SubnetRecord
from fleet.network.services import ALIASES, SERVICES, AliasRecord, ServiceRecord
from fleet.records import EndpointRecord, endpoints_prefix, key_of, name_in

from ..store_client import Mirror, StoreClient

#: Instances of one service that a machine sends connections to.
INSTANCES_MAX = 1_000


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


class FollowedService(_Followed):
    """The record and the endpoints of a service."""

    def entry(self, name: str, config: NetworkConfig | None) -> Service | None:
        """The service as the table must have it; None if it does not exist.  Raises :class:`NotRead`."""
        needed: set[bytes] = set()

        def values(*keys: bytes) -> list[list[bytes]]:
            needed.update(keys)
            mirrors = [self._mirror(key) for key in keys]
            if not all(mirror.ready for mirror in mirrors):
                raise NotRead
            return [[mirror.items[key].value for key in sorted(mirror.items)] for mirror in mirrors]

        record = ServiceRecord(name, "")
        if config is not None:
            (stored,) = values(key_of(SERVICES, name))
            if not stored:
                self._keep_only(needed)
                return None
            record = ServiceRecord.load(stored[0])
        endpoints = [EndpointRecord.load(value) for value in values(endpoints_prefix(record.service))[0]]
        endpoints = sorted(endpoints, key=lambda endpoint: endpoint.withdrawal != 0)[:INSTANCES_MAX]
        machines = sorted({endpoint.machine for endpoint in endpoints if config is not None and needs_bridge(endpoint)})
        subnets = zip(machines, values(*(key_of(SUBNETS, machine) for machine in machines)), strict=True)
        bridges = {machine: str(IPv4Network(SubnetRecord.load(one[0]).subnet)[1]) for machine, one in subnets if one}
        self._keep_only(needed)
        containers = IPv4Network(config.container_range) if config is not None else None
        found = (instance_of(endpoint, containers, bridges.get(endpoint.machine, "")) for endpoint in endpoints)
        instances = tuple(instance for instance in found if instance is not None)
        return Service(record.address, instances) if record.address or instances else None


class FollowedNetwork(_Followed):
    """The aliases and the members of a network."""

    def entry(self, network: str) -> NetworkNames:
        """The names as the table must have them; raises :class:`NotRead`."""
        aliases, members = (self._mirror(key_of(prefix, network, "")) for prefix in (ALIASES, MEMBERS))
        if not (aliases.ready and members.ready):
            raise NotRead
        services = {
            name_in(aliases.prefix, key): AliasRecord.load(item.value).names for key, item in aliases.items.items()
        }
        addresses: dict[str, list[str]] = {}
        # a member has no lease: of the records of a unit that has left a lost machine, the newest counts
        oldest_first = sorted(members.items.items(), key=lambda pair: pair[1].mod)
        for item in {names_in_member_key(key).unit: item for key, item in oldest_first}.values():
            member = MemberRecord.load(item.value)
            for alias in set(member.aliases) - services.keys():
                addresses.setdefault(alias, []).append(member.address)
        return NetworkNames(services, {alias: tuple(found) for alias, found in addresses.items()})
