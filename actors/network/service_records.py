"""Gives services their virtual addresses and aliases, on the Raft leader.

The records follow from the stored unit files, not from what runs: a name resolves while its service has no instance.
Nothing is read or written while the cluster has no private network.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network
from itertools import islice
from typing import ClassVar

from sortedcontainers import SortedSet

from argosy_core.rules.network import services
from argosy_core.rules.network.attachments import needs_bridge
from argosy_core.rules.network.records import CONFIG, NetworkConfig
from argosy_core.rules.network.services import (
    ADDRESSES,
    ALIASES,
    SERVICES,
    AddressRecord,
    Alias,
    AliasRecord,
    Claim,
    Claims,
    ServiceRecord,
)
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.unitfile import parser
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.keyspace import SHARED_MAX
from argosy_core.store.store import Item
from kernel.actor import Ref

from ..fleet_indexes import TURN_KEYS
from ..leader.leader_actor import LeaderActor, Round, Transaction
from ..ports import Ports
from ..replica.window import scan_items
from ..stored_units import template_of, unit_record

#: Files that are read in one turn, and names that are written in one transaction.
BATCH_MAX = 32
#: Units that are looked at in one turn. The instances of a template count as one file.
_UNITS_MAX = 250
_PROBLEM = "service-addresses"
#: It differs from the placeholders of a file that is read for no machine.
_OTHER_MACHINE = parser.MachineSpecifiers("1" * 32, "other", "1" * 32)


class ServiceRecords(LeaderActor):
    """Keeps the records of ``argosy_core/rules/network/services.py`` equal to what the unit files ask for."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (CONFIG,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (UNITS, SERVICES, ADDRESSES, ALIASES)

    def __init__(self, ports: Ports, raft_ref: Ref) -> None:
        super().__init__(ports, raft_ref)
        self._claims = Claims()
        self._all: Iterator[tuple[bytes, Item]] | None = None  # units that were not searched in this term
        self._unread: dict[bytes, None] = {}  # keys of units; in order, so that a template's instances are neighbours
        self._names: SortedSet[str] = SortedSet()  # whose records may be out of date
        self._aliases: SortedSet[Alias] = SortedSet()
        self._homeless: set[str] = set()  # names for which the range has no address
        self._batch: tuple[list[str], list[Alias]] = [], []  # of the last transaction

    def on_lead(self) -> None:
        """Only the leader knows whether the range is full."""
        self.system.problems.clear(_PROBLEM)
        self._all = None

    def on_mirror_ready(self) -> None:
        """Check every record."""
        self._claims = Claims()
        self._homeless = set()
        self._all = scan_items(self.items(UNITS))
        self._unread = {}
        self._names = SortedSet(name_in(SERVICES, key) for key in self.items(SERVICES))
        self._aliases = SortedSet(Alias(*name_in(ALIASES, key).rsplit("/", 1)) for key in self.items(ALIASES))
        self.wake()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Check the records that depend on a unit; all of them if the range may have changed."""
        if key == CONFIG:
            self.on_mirror_ready()
        elif key.startswith(UNITS):
            self._unread[key] = None
            self.wake()

    @property
    def is_busy(self) -> bool:
        """Whether the network is enabled."""
        return CONFIG in self.items(CONFIG)

    async def reconcile(self) -> Round:
        """Read some files, or else write some records.  None is deleted before all files are read."""
        if not self.is_busy:
            self._all = None
            return Round()
        if not self._read_files():
            return Round(again_s=0.0)
        transactions = self._next_records()
        return Round(transactions, again_s=0.0) if self._names or self._aliases else Round(transactions)

    def on_not_written(self) -> None:
        """Check those records again."""
        self._names.update(self._batch[0])
        self._aliases.update(self._batch[1])

    def _read_files(self) -> bool:
        """Read the files of one turn; returns whether none is left."""
        if self._all is not None and len(self._unread) < BATCH_MAX:
            some = list(islice(self._all, TURN_KEYS))
            self._unread.update((key, None) for key, item in some if may_serve(item.value))
            if len(some) < TURN_KEYS:
                self._all = None
        files: set[tuple[str, str]] = set()
        for _ in range(min(len(self._unread), _UNITS_MAX)):
            if len(files) >= BATCH_MAX:
                break
            key, _ = self._unread.popitem()
            unit = name_in(UNITS, key)
            item = self.items(UNITS).get(key)
            claim = None
            if item is not None and may_serve(item.value):
                content = unit_record(item.value).content
                representative = _representative(unit, content)
                files.add((representative, content))
                claim = _claim(representative, content)
            names, aliases = self._claims.replace(unit, claim)
            self._names |= names
            self._aliases |= aliases
        return self._all is None and not self._unread

    def _next_records(self) -> list[Transaction]:
        names = list(islice(self._names, BATCH_MAX))
        aliases = list(islice(self._aliases, BATCH_MAX))
        aliases = [] if len(names) < len(self._names) else aliases  # an alias never precedes its service
        self._names.difference_update(names)
        self._aliases.difference_update(aliases)
        chosen: set[str] = set()
        changes = [change for name in names for change in self._service_changes(name, chosen)]
        changes += [change for alias in aliases for change in self._alias_changes(alias)]
        self._report()
        self._batch = names, aliases
        # a transaction that timed out may still be applied: the guards keep an address from being given twice
        guards = [commands.created_at(key_of(ADDRESSES, address), 0) for address in sorted(chosen)]
        guards += [self._unchanged(key_of(SERVICES, name)) for name in names]
        return [(guards, changes)] if changes else []

    def _unchanged(self, key: bytes) -> commands.Compare:
        item = self.items(SERVICES).get(key)
        return commands.modified_at(key, item.mod if item is not None else 0)

    def _service_changes(self, name: str, chosen: set[str]) -> list[Operation]:
        """``chosen``: the addresses that this transaction gives away."""
        key = key_of(SERVICES, name)
        service = self._claims.service(name)
        item = self.items(SERVICES).get(key)
        stored = ServiceRecord.load(item.value) if item is not None else None
        addresses = IPv4Network(NetworkConfig.load(self.items(CONFIG)[CONFIG].value).service_range)
        self._homeless.discard(name)
        if stored is not None and service and IPv4Address(stored.address) in addresses:
            return (
                [] if stored.service == service else [commands.put(key, ServiceRecord(service, stored.address).dump())]
            )
        if stored is not None:  # a new address, if it needs one, follows in the next transaction
            self._names |= {name, *self._homeless}
            return [commands.delete(key), commands.delete(key_of(ADDRESSES, stored.address))]
        if not service:
            return []
        taken = self.items(ADDRESSES)
        if len(taken) + len(chosen) >= addresses.num_addresses - 2:
            self._homeless.add(name)
            return []
        address = services.free_address(name, addresses, lambda one: one in chosen or key_of(ADDRESSES, one) in taken)
        chosen.add(address)
        record = ServiceRecord(service, address)
        return [commands.put(key, record.dump()), commands.put(key_of(ADDRESSES, address), AddressRecord(name).dump())]

    def _alias_changes(self, alias: Alias) -> list[Operation]:
        key = key_of(ALIASES, *alias)
        names = self._claims.names_with(alias)
        item = self.items(ALIASES).get(key)
        value = AliasRecord(names).dump()
        if not names:
            return [commands.delete(key)] if item is not None else []
        return [commands.put(key, value)] if item is None or item.value != value else []

    def _report(self) -> None:
        remedy = "destroy units that are no longer needed"
        text = f"service range full: some services have no address and no name (service_addresses_max); {remedy}"
        self.system.problems.report(_PROBLEM, text if self._homeless else "")


@lru_cache(SHARED_MAX)
def may_serve(value: bytes) -> bool:
    """Whether the file in a unit's record may be that of a service."""
    return services.MAY_SERVE.search(value) is not None


def _representative(unit: str, content: str) -> str:
    """Return the first instance of a unit's template if all instances ask for the same names, or else the unit."""
    template = template_of(unit)
    if template and parser.of_instances(template, content) is not None:
        return template.replace("@", "@1", 1)
    return unit


@lru_cache(parser.TEMPLATES_MAX)
def _claim(unit: str, content: str) -> Claim | None:
    try:
        spec = parser.load_shared(unit, content)
        name = spec.name
        other = f"{name.prefix}@{name.instance}0{name.suffix}" if name.instance else unit
        has_own_aliases = (name.instance or "%" in content) and needs_bridge(spec)
        sibling = parser.load_shared(other, content, _OTHER_MACHINE) if has_own_aliases else None
    except ValueError:  # a timer, or a file that another version has accepted
        return None
    return services.claim_of(spec, sibling)
