"""Generates the store of a running fleet, with the production encoders and the store's own commands.

``tests/bench/test_held.py`` compares the records with those of a simulated start.
"""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Callable, Iterable, Iterator
from ipaddress import IPv4Network

from msgspec.structs import replace

from actors.agent.server import LEASE_MS_LONGEST
from actors.stored_units import dumped, new_record
from argosy_core.rules.apps.records import APPS, AppRecord, Change, Part, Release, release_key
from argosy_core.rules.cluster.keyring import KEY_BYTES, Keyring
from argosy_core.rules.files.records import SECRET_VERSIONS, SecretOffer
from argosy_core.rules.images.holders import HOLDERS, HOLDERS_MAX, ImageHolders
from argosy_core.rules.images.records import IMAGES, TAGS, ImageRecord, TagRecord
from argosy_core.rules.ingress import records as ingress
from argosy_core.rules.ingress.haproxy.unit import unit_file
from argosy_core.rules.network import services
from argosy_core.rules.network.records import CONFIG, FURTHER_ALLOWED
from argosy_core.rules.records import (
    CURRENT_KEY,
    NONCE_BYTES,
    PLACES,
    SECRETS,
    UNITS,
    CurrentKey,
    Desired,
    PlaceRecord,
    UnitRecord,
    key_of,
)
from argosy_core.rules.unitfile.ingress.routes import Tls
from argosy_core.rules.unitfile.secrets import version_of
from argosy_core.store import commands, packing, restore
from argosy_core.store.commands import Command, Operation
from argosy_core.store.keyspace import COMPACT, FORMAT
from argosy_core.store.store import Store, StoreError
from tests.sim.ports.network import simulated_peer

from ..fleets.hollow_apps import BACKEND, EDGE, FIRST_INGRESS, FRONTEND, Size, route_of
from .application import BACKEND_IMAGE, PASSWORD, digest_of, image_of, release_of, secret_of, tag_of
from .machines import NETWORK, STARTED_AT, SUBNET_CONTAINERS, Machine

_KEY = "0123456789abcdef"
#: The key of the generated secrets, as a voter's file has it.
KEYRING = f"{_KEY} {'00' * KEY_BYTES}"
#: The write that makes it the current key.
CHOOSE_KEY = commands.put(CURRENT_KEY, CurrentKey(_KEY).dump())
_SERVICE_RANGE = IPv4Network(NETWORK.service_range)
#: The number of the run that a first release starts.
_FIRST_RUN = 2


def machines_of(size: Size) -> list[Machine]:
    """Return the agents of a fleet."""
    ingresses = range(FIRST_INGRESS, FIRST_INGRESS + size.ingresses)
    subnets = math.ceil(size.containers / size.machines / SUBNET_CONTAINERS)
    return [Machine(number, number in ingresses, subnets) for number in range(size.machines)]


def blobs_of(application: str) -> dict[str, int]:
    """Return the sizes of the blobs of an application's image, by digest. All images share one layer."""
    own = {application: 600, f"{application} config": 2_000, f"{application} layer": 2**20}
    return {digest_of(name): size for name, size in (own | {"base": 2**25}).items()}


def pushed_image(application: str, holder: str) -> Iterator[Operation]:
    """Yield the writes with which a push of an application's image ends."""
    tag = tag_of(application)
    image = ImageRecord(tag, blobs_of(application), "linux/amd64", STARTED_AT, (holder,), (application,))
    yield commands.put(key_of(IMAGES, digest_of(application)), image.dump())
    yield commands.put(key_of(TAGS, tag), TagRecord(digest_of(application)).dump())


class Generator:
    """Fills a store. ``home_of`` returns the number of a unit's machine; by default the machines take turns."""

    def __init__(self, size: Size, home_of: Callable[[str], int] | None = None) -> None:
        self.store = Store()
        self._size = size
        self._machines = machines_of(size)
        self._voter = Machine(size.machines).id
        turns = itertools.cycle(range(size.machines))
        self._home_of = home_of or (lambda _: next(turns))
        self._keyring = Keyring(KEYRING)
        self._random = random.Random(0)

    def fill(self) -> None:
        """Write all records."""
        self._write(self._cluster())
        for name, application in self._size.divided().items():
            self._write(self._application(name, application.containers))
            self.store.forget_until(self.store.revision)

    def snapshot(self) -> tuple[str, bytes]:
        """Return the name and the content of a voter's snapshot at rest: packed, and without history."""
        self._write([commands.put(FORMAT, COMPACT)])
        self.store.forget_until(self.store.revision)
        for _ in packing.steps(self.store, self.store.revision):
            pass
        number = self._size.machines
        member = f"voter{number}", f"{simulated_peer(number).address}:7000", ""
        return restore.refound(self.store, self._voter, member)

    def _write(self, steps: Iterable[Command]) -> None:
        """Each step is applied before the next one is made, which may depend on the store."""
        for step in steps:
            result, _ = self.store.apply(int(STARTED_AT * 1000), step)
            if isinstance(result, StoreError):
                raise result

    def _cluster(self) -> Iterator[Command]:
        edges = (f"{EDGE}=yes",)
        proxy = replace(new_record(unit_file(edges)), desired=Desired.LAUNCHED)
        place = _placement(proxy)
        yield commands.put(CONFIG, NETWORK.dump())
        yield commands.put(FURTHER_ALLOWED, b"")
        yield CHOOSE_KEY
        yield commands.put(ingress.CONFIG, ingress.IngressConfig(edges).dump())
        yield commands.put(ingress.LAST_CLAIM, b"")
        yield commands.put(key_of(UNITS, ingress.UNIT), proxy.dump())
        yield _holders(BACKEND_IMAGE, self._machines)
        for machine in self._machines:
            yield commands.lease_grant(machine.lease, LEASE_MS_LONGEST)
            yield from machine.registration()
            if machine.is_ingress:
                yield from self._running(ingress.UNIT, place, machine)
                yield commands.put_leased(key_of(ingress.SERVING, machine.id), b"", machine.lease)

    def _application(self, name: str, containers: int) -> Iterator[Operation]:
        secret = secret_of(name)
        version = version_of(secret, self._keyring.fingerprint(_KEY, secret, PASSWORD))
        for stored in (secret, version):
            value = self._keyring.encrypt(_KEY, stored, PASSWORD, self._random.randbytes(NONCE_BYTES))
            yield commands.put(key_of(SECRETS, stored), value)
        yield commands.put(key_of(SECRET_VERSIONS, version), SecretOffer(STARTED_AT, is_derived=True).dump())
        yield from pushed_image(name, self._voter)

        release = release_of(name, containers, version)
        homes = {unit: self._machines[self._home_of(unit)] for part in release.parts.values() for unit in part.units}
        first = next(iter(homes.values())).name
        entry = Release(
            number=1,
            who="a host",
            began=STARTED_AT,
            changes=dict.fromkeys(release.parts, Change.CREATE),
            ended=STARTED_AT + 5,
            summary=(f"{BACKEND}: new, on {first}", f"{FRONTEND}: new, on {first}; {containers - 1} instances"),
        )
        yield commands.put(key_of(APPS, name), AppRecord((entry,), current=1, starts_first=True).dump())
        yield commands.put(release_key(name, 1), release.dump())
        for file, part in release.parts.items():
            yield from self._part(name, file, part, homes)
        yield _holders(image_of(name), homes.values())

        route = ingress.RouteRecord(f"{FRONTEND}.{name}", Tls.NONE)
        yield commands.put(key_of(ingress.ROUTES, route_of(name)), route.dump())
        yield from self._names(name, BACKEND, (BACKEND, f"systemd-{name}-{BACKEND}"))
        yield from self._names(name, FRONTEND, (FRONTEND,))

    def _part(self, application: str, file: str, part: Part, homes: dict[str, Machine]) -> Iterator[Operation]:
        stored = replace(new_record(part.content), set=f"app:{application}")
        if part.replicas is not None:
            yield commands.put(key_of(UNITS, file), replace(stored, run=1, replicas=part.replicas).dump())
        launched = replace(stored, desired=Desired.LAUNCHED, run=_FIRST_RUN)
        place = replace(_placement(launched), chosen_by="machine")
        for unit in part.units:
            yield commands.put(key_of(UNITS, unit), dumped(launched))
            yield from self._running(unit, place, homes[unit])

    def _running(self, unit: str, place: PlaceRecord, machine: Machine) -> Iterator[Operation]:
        yield commands.put(key_of(PLACES, machine.id, unit), dumped(place))
        yield from machine.reports(unit, place, fence=self.store.revision)

    def _names(self, application: str, service: str, aliases: Iterable[str]) -> Iterator[Operation]:
        def is_taken(address: str) -> bool:
            return key_of(services.ADDRESSES, address) in self.store.live

        name = f"{service}.{application}"
        address = services.free_address(name, _SERVICE_RANGE, is_taken)
        yield commands.put(key_of(services.SERVICES, name), services.ServiceRecord(name, address).dump())
        yield commands.put(key_of(services.ADDRESSES, address), services.AddressRecord(name).dump())
        for alias in aliases:
            key = key_of(services.ALIASES, f"{application}.default", alias)
            yield commands.put(key, services.AliasRecord((name,)).dump())


def _holders(image: str, machines: Iterable[Machine]) -> Operation:
    listed = sorted({machine.id for machine in machines})[:HOLDERS_MAX]
    return commands.put(key_of(HOLDERS, image), ImageHolders(tuple(listed)).dump())


def _placement(unit: UnitRecord) -> PlaceRecord:
    """The scheduler stores ``held_since`` even if it is zero, and would rewrite a placement without it."""
    return PlaceRecord(unit.content, unit.hash, launched=True, run=unit.run, on_partition="keep", held_since=0.0)
