"""The records that give services their names and virtual addresses, and how the leader derives them from unit files."""

from __future__ import annotations

import re
import zlib
from collections import Counter
from collections.abc import Callable
from ipaddress import IPv4Network
from typing import NamedTuple

from ..records import Record
from .records import NETWORK
lazy from ..unitfile.spec import UnitSpec

#: :class:`ServiceRecord` by DNS name, without the domain.  The leader writes these three while the network is enabled.
SERVICES = NETWORK + b"services/"
#: :class:`AddressRecord` by virtual address.
ADDRESSES = NETWORK + b"addresses/"
#: :class:`AliasRecord` by network and alias.
ALIASES = NETWORK + b"aliases/"

#: The longest name: the domain and the label of an instance must fit into the 253 characters of a DNS name.
NAME_CHARS_MAX = 200
_NAME = re.compile(r"[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*")
#: A file without any of these has no endpoint, and need not be parsed.
MAY_SERVE = re.compile(rb"Port|Service *=|Route|Network|Pod|--publish|-p ")


class ServiceRecord(Record, frozen=True):
    """The virtual address of a service; it is kept for as long as the service has units."""

    service: str  # as in the keys of its endpoints, where it may have capital letters
    address: str


class AddressRecord(Record, frozen=True):
    """The DNS name of the service that has a virtual address."""

    name: str


class AliasRecord(Record, frozen=True):
    """The services, by DNS name, whose instances all have an alias in a network."""

    names: tuple[str, ...]


def is_name(text: str) -> bool:
    """Whether a service or an alias can be looked up by this name."""
    return len(text) <= NAME_CHARS_MAX and _NAME.fullmatch(text) is not None


def is_service(spec: UnitSpec) -> bool:
    """Whether a unit is an instance of a service: other units can reach it while it runs."""
    container = spec.container
    is_attached = container is not None and bool(container.publish or container.private_networks or container.pod)
    return not spec.name.is_template and bool(spec.ports or spec.declared_service or spec.routes or is_attached)


def free_address(name: str, addresses: IPv4Network, is_taken: Callable[[str], bool]) -> str:
    """An address for a new service, from a range that is not full.

    The search begins at a hash of the name.  A service that is destroyed and created again therefore usually gets its
    old address, and another service seldom does.
    """
    usable = addresses.num_addresses - 2
    start = zlib.crc32(name.encode())
    candidates = (str(addresses[1 + (start + step) % usable]) for step in range(usable))
    return next(address for address in candidates if not is_taken(address))


class Alias(NamedTuple):
    """A name within a network."""

    network: str
    name: str


class Claim(NamedTuple):
    """The names that the file of one unit asks for."""

    service: str
    aliases: frozenset[Alias]


def claim_of(spec: UnitSpec, sibling: UnitSpec | None = None) -> Claim | None:
    """The names of a unit's service; None if it has none.

    ``sibling``: the same file, read for another instance and machine.  An alias that the two do not share, as from
    ``ContainerName=db-%i``, names one instance and not the service, unless each instance is a service of its own.
    """
    if not is_service(spec) or not is_name(spec.service.lower()):
        return None
    aliases = _aliases(spec)
    if sibling is not None and sibling.service == spec.service:
        shared = {alias.name for alias in _aliases(sibling)}
        aliases = frozenset(alias for alias in aliases if alias.name in shared)
    return Claim(spec.service, aliases)


def _aliases(spec: UnitSpec) -> frozenset[Alias]:
    networks = spec.container.private_networks if spec.container is not None else []
    return frozenset(Alias(network.name, alias) for network in networks for alias in network.aliases if is_name(alias))


class Claims:
    """The names that all units ask for.  The cost of a change does not depend on the number of units."""

    def __init__(self) -> None:
        self._units: dict[str, dict[str, Claim]] = {}  # by DNS name and unit
        self._name_of: dict[str, str] = {}  # by unit
        self._spellings: dict[str, Counter[str]] = {}  # by DNS name: the units with each spelling of the service
        self._holders: dict[Alias, Counter[str]] = {}  # the units with an alias, for each DNS name

    def replace(self, unit: str, claim: Claim | None) -> tuple[set[str], set[Alias]]:
        """Replace the claim of a unit; returns the DNS names and the aliases whose records may have changed."""
        before = self._units[self._name_of[unit]][unit] if unit in self._name_of else None
        changed = [one for one in (before, claim) if one is not None and before != claim]
        names = {one.service.lower() for one in changed}
        aliases = {alias for one in changed for alias in one.aliases}
        if changed and before is not None:
            self._remove(unit, before)
        if changed and claim is not None:
            self._add(unit, claim)
        for name in names & self._units.keys():  # an alias that all units have, or had, is one of any of them
            aliases |= next(iter(self._units[name].values())).aliases
        return names, aliases

    def service(self, name: str) -> str:
        """The service with a DNS name; empty if there is none.  Of ``Web`` and ``web``, the second has the name."""
        return max(self._spellings.get(name, ()), default="")

    def names_with(self, alias: Alias) -> tuple[str, ...]:
        """The services that an alias stands for: all their units have it."""
        holders = self._holders.get(alias, Counter())
        return tuple(sorted(name for name, count in holders.items() if count == len(self._units[name])))

    def _add(self, unit: str, claim: Claim) -> None:
        name = self._name_of[unit] = claim.service.lower()
        self._units.setdefault(name, {})[unit] = claim
        self._spellings.setdefault(name, Counter())[claim.service] += 1
        for alias in claim.aliases:
            self._holders.setdefault(alias, Counter())[name] += 1

    def _remove(self, unit: str, claim: Claim) -> None:
        name = self._name_of.pop(unit)
        del self._units[name][unit]
        if not self._units[name]:
            del self._units[name]
        _count_down(self._spellings, name, claim.service)
        for alias in claim.aliases:
            _count_down(self._holders, alias, name)


def _count_down[K](counters: dict[K, Counter[str]], key: K, counted: str) -> None:
    counters[key] -= Counter([counted])
    if not counters[key]:
        del counters[key]
