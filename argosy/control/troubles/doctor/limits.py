"""Counts what a cluster holds, so that ``doctor`` can warn before a limit is reached.  It reads in short turns."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Network

from actors.leader.scheduling.inventory import candidate
from actors.network.followed import INSTANCES_MAX
from actors.pace import TURN_ROWS, Pace
from argosy_core.rules.apps.clones.records import CLONES_MAX, ClonePhase
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.limits import APPS_LIMIT, IMAGES_LIMIT, SECRETS_LIMIT, Limit
from argosy_core.rules.files.records import ARCHIVES, CLUSTER_BYTES_MAX, COUNTED_BYTES_MIN, ArchiveRecord
from argosy_core.rules.images.records import IMAGES, TAGS
from argosy_core.rules.ingress.certificates.records import ADDED_MAX, CERTIFICATES, Source
from argosy_core.rules.ingress.records import ROUTES
from argosy_core.rules.network.attachments import ADDRESSES_MAX, READY
from argosy_core.rules.network.ranges import DEFAULT_RANGES, SUBNET_PREFIX
from argosy_core.rules.network.records import (
    CONFIG,
    MACHINE_SUBNETS_MAX,
    MEMBERS,
    SUBNETS,
    NetworkConfig,
    SubnetRecord,
    names_in_member_key,
)
from argosy_core.rules.network.services import ADDRESSES
from argosy_core.rules.records import (
    ACCESS,
    ENDPOINTS,
    MACHINES,
    UNITS,
    endpoints_prefix,
    key_of,
    names_in_endpoint_key,
)
from argosy_core.rules.storage.volumes import REPLICATED, REPLICATED_MAX
from argosy_core.rules.troubles.report import Check, Problem
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.store.keyspace import count_between
from argosy_core.store.store import Store, prefix_end

from ...access import GRANTS_MAX
from ...call import Call
from ...clone_guard import all_clones
from ...state.pages import pages
from ...state.route_claims import ROUTES_LIMIT
from ...state.secrets import SecretCensus
from ...state.units import CLUSTER_UNITS_MAX
from . import watches

_MIB = 1024**2


async def _stored(prefix: bytes, call: Call) -> int:
    return await call.read(lambda store: count_between(store.live, prefix, prefix_end(prefix)), linearizable=False)


async def _mirrored(prefix: bytes, call: Call) -> int:
    return len(call.fleet.items(prefix))


async def _secrets(call: Call) -> int:
    census = call.fleet.index(SecretCensus)
    return max(len(census.ordinary.names), len(census.of_private_values.names))


async def _images(call: Call) -> int:
    return max(await _stored(IMAGES, call), await _stored(TAGS, call))


async def _clones(call: Call) -> int:
    clones = all_clones(call.fleet).values()
    return sum(clone.phase is not ClonePhase.ENDED and clone.preview is None for clone in clones)


async def _shipped_mib(call: Call) -> int:
    size = 0
    async for page in pages(call, ARCHIVES):
        size += sum(max(ArchiveRecord.load(item.value).size, COUNTED_BYTES_MIN) for _, item in page)
    return size // _MIB


def _next_services(first: bytes, store: Store) -> tuple[int, bytes]:
    """Return the most endpoints among the services of one turn, and the key to continue at, if any."""
    most = 0
    for _ in range(TURN_ROWS):
        found = store.range(first, prefix_end(ENDPOINTS), 0, 1)
        if not found:
            return most, b""
        prefix = endpoints_prefix(names_in_endpoint_key(found[0][0]).service)
        first = prefix_end(prefix)
        most = max(most, count_between(store.live, prefix, first))
    return most, first


async def _largest_service(call: Call) -> int:
    largest = 0
    first = ENDPOINTS
    while first:
        most, first = await call.read(partial(_next_services, first), linearizable=False)
        largest = max(largest, most)
    return largest


def _subnets_in(container_range: str) -> int:
    return 1 << (SUBNET_PREFIX - IPv4Network(container_range).prefixlen)


def _addresses_in(service_range: str) -> int:
    return IPv4Network(service_range).num_addresses - 2


_CLONES = Limit(
    "clones_max",
    "clones",
    CLONES_MAX,
    "new clones and rehearsals are refused",
    "Remove the clones that are no longer needed",
    ("app", "list"),
)
_UNITS = Limit(
    "cluster_units_max",
    "units",
    CLUSTER_UNITS_MAX,
    "new units are refused",
    "Destroy the units that are no longer needed",
    ("app", "list"),
)
_CERTIFICATES = Limit(
    "certificates_max",
    "certificates that operators add",
    ADDED_MAX,
    "new certificates are refused",
    "Remove the certificates that no route uses",
    ("certificate", "list"),
)
_REPLICATED = Limit(
    "replicated_max",
    "replicated volumes",
    REPLICATED_MAX,
    "new replicated volumes are refused",
    "Remove the volumes that are no longer needed",
    ("volume", "list"),
)
_SHIPPED = Limit(
    "cluster_bytes_max",
    "MiB of shipped files",
    CLUSTER_BYTES_MAX // _MIB,
    "deployments with new files are refused",
    "Move large files into images, or keep fewer releases with 'argosy app releases --keep'",
    ("app", "list"),
)
_GRANTS = Limit(
    "grants_max",
    "names with access",
    GRANTS_MAX,
    "new names are refused",
    "Revoke the access that is no longer needed",
    ("access", "list"),
)
_INSTANCES = Limit(
    "service_instances_max",
    "instances of one service",
    INSTANCES_MAX,
    "the service's name and address do not lead to further instances",
    "Divide the largest service into several",
    ("service", "list"),
)
#: The limits that do not depend on a cluster's settings, each with the function that counts what is in use.
COUNTED: list[tuple[Limit, Callable[[Call], Awaitable[int]]]] = [
    (APPS_LIMIT, partial(_mirrored, APPS)),
    (_CLONES, _clones),
    (_UNITS, partial(_mirrored, UNITS)),
    (SECRETS_LIMIT, _secrets),
    (IMAGES_LIMIT, _images),
    (_SHIPPED, _shipped_mib),
    (ROUTES_LIMIT, partial(_stored, ROUTES)),
    (_CERTIFICATES, partial(_stored, key_of(CERTIFICATES, Source.OPERATOR, ""))),
    (_REPLICATED, partial(_mirrored, REPLICATED)),
    (_GRANTS, partial(_stored, ACCESS)),
    (_INSTANCES, _largest_service),
]

_ADDRESSES = Limit(
    "addresses_max",
    "addresses for Compose containers",
    ADDRESSES_MAX * MACHINE_SUBNETS_MAX,
    "further containers wait for a machine, also after a failover",
    "Add machines. A machine takes no more once the range is full",
    ("machine", "list"),
)
_SUBNETS = Limit(
    "subnets_max",
    "subnets for machines",
    _subnets_in(DEFAULT_RANGES[0][0]),
    "further machines stay outside the private network",
    "Remove lost machines, or widen the range with 'argosy network enable --container-range'",
    ("network", "status"),
)
_SERVICE_ADDRESSES = Limit(
    "service_addresses_max",
    "addresses for services",
    _addresses_in(DEFAULT_RANGES[0][1]),
    "further services get no address and no name",
    "Widen the range with 'argosy network enable --service-range'",
    ("service", "list"),
)
#: The limits of the private network: the first for each machine, and the others with the default ranges.
OF_NETWORK = (_ADDRESSES, _SUBNETS, _SERVICE_ADDRESSES)


async def problems(call: Call) -> list[Problem]:
    """A warning for each limit that the cluster is close to, or has reached."""
    usage = [(limit, await count(call)) for limit, count in COUNTED] + await _network_usage(call)
    usage += await watches.usage(call)
    return [
        Problem(
            check=Check.UNITS,
            id=f"limit/{limit.name}",
            summary=f"{used:,} of {limit.most:,} {limit.what} are in use",
            reason=f"{limit.name}: at the limit, {limit.effect}",
            remedy=limit.remedy,
            fix=argosy(*limit.listing),
        )
        for limit, used in usage
        if limit.is_near(used)
    ]


async def _network_usage(call: Call) -> list[tuple[Limit, int]]:
    item = await call.read(lambda store: store.live.get(CONFIG), linearizable=False)
    if item is None:
        return []
    config = NetworkConfig.load(item.value)
    usage = [
        (replace(_SUBNETS, most=_subnets_in(config.container_range)), await _subnets(call)),
        (replace(_SERVICE_ADDRESSES, most=_addresses_in(config.service_range)), await _stored(ADDRESSES, call)),
    ]
    addresses = replace(_ADDRESSES, most=await _container_addresses(call))
    if addresses.most and addresses.is_near(await _stored(MEMBERS, call)):  # The exact count takes long.
        usage.append((addresses, await _containers(call)))
    return usage


async def _subnets(call: Call) -> int:
    taken = 0
    async for page in pages(call, SUBNETS):
        taken += sum(len(SubnetRecord.load(item.value).subnets) for _, item in page)
    return taken


async def _container_addresses(call: Call) -> int:
    """The addresses of all machines that accept Compose containers."""
    fleet = call.fleet
    pace = Pace(call.actor)
    addresses = 0
    for machine in fleet.machines():
        if fleet.is_alive(machine) and key_of(MACHINES, machine) in fleet.items(MACHINES):
            known = candidate(fleet.items, machine, is_flapping=False)
            if known.has_engine and known.network == READY and not known.draining:
                addresses += known.addresses
        await pace.rows()
    return addresses


async def _containers(call: Call) -> int:
    """The containers in private networks.  One that is in several has one address."""
    found = set[tuple[str, str]]()
    async for page in pages(call, MEMBERS):
        members = (names_in_member_key(key) for key, _ in page)
        found.update((member.machine, member.unit) for member in members if call.fleet.is_alive(member.machine))
    return len(found)
