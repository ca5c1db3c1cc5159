"""The actor that admits containers to the machine's bridge, and keeps their networks apart.

It chooses their addresses, records them as members in the store, and follows the networks that have a member here.
A container starts only after this machine's rules know all members of its networks up to its own record.  Both ends
check each packet, so the machine of the younger container always has the facts, however far the other one lags.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import Any, NamedTuple

from msgspec.structs import replace

from argosy_core.rules.cluster.leases import FleetSize
from argosy_core.rules.network import attachments, isolation
from argosy_core.rules.network.attachments import Attached, Attachment, Bridge, SavedAttachments
from argosy_core.rules.network.port import (
    ForeignChange,
    MachineNetwork,
    NetworkError,
    NetworkState,
    SubnetsWanted,
    TableLost,
)
from argosy_core.rules.network.records import names_in_member_key
from argosy_core.rules.network.seal import VirtualAddresses
from argosy_core.rules.workloads import Containers
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item
from kernel.actor import Ref, Timer, handles
from kernel.defects import report_if_defect
from kernel.mailbox import Promise

from ..local.supervisors import supervisors_of
from ..store_client import StoreClient
from .members import NetworkMembers
from .overlay import PROBLEM

logger = logging.getLogger("argosy.network")

#: The actor's name, which is also the source of its problem.
ATTACHMENTS = "attachments"
#: Seconds that a request waits for the store and the kernel.
ATTACH_S_MAX = 3.0
#: Seconds until a step that failed is repeated, and between two searches for the addresses of units that are gone.
RETRY_S = 0.5
SWEEP_S = 30.0
#: Records in one transaction.
WRITES_MAX = 64
#: Seconds for which a stopped unit of a large fleet keeps its address, so that its replacement changes no record.
LINGER_S = 5.0


@dataclass(frozen=True, slots=True)
class Attach:
    """Ask: admit a container.  Answers its address once it may start; raises ``NetworkError`` until then."""

    wanted: Attachment
    #: The container belongs to no unit, and is admitted only by a newly loaded table.
    is_throwaway: bool = False
    #: The address of the unit's kept container. It gets that back unless another unit has had it since.
    preferred: str = ""


@dataclass(frozen=True, slots=True)
class Detach:
    """Tell: the container of a unit has stopped."""

    unit: str


@dataclass(frozen=True, slots=True)
class StillAttached:
    """Tell a supervisor: its unit has an address.  It sends :class:`Detach` if the unit has stopped."""

    reply_to: Ref


@dataclass(frozen=True, slots=True)
class Memberships:
    """Published on this host: the member records of the networks that have been read.

    The records of a network are the same object until they change.
    """

    by_network: Mapping[str, Mapping[bytes, Item]]


class _Record(NamedTuple):
    """A member record in its stored form."""

    network: str
    key: bytes
    value: bytes


class Attachments(StoreClient):
    """Brings the disk, the store and the kernel in line with the containers that were admitted."""

    def __init__(
        self, machine: str, network: MachineNetwork, bridge: Bridge, containers: Containers, raft_ref: Any
    ) -> None:
        super().__init__(raft_ref)
        self._machine = machine
        self._network = network
        self._bridge = bridge
        self._containers = containers
        self._state = network.state
        self._attached = {attachment.unit: attachment for attachment in bridge.saved.containers}
        self._encoded: dict[str, tuple[Attachment, list[_Record]]] = {}  # by unit
        self._last_address = bridge.saved.last_address
        self._followed: dict[str, NetworkMembers] = {}
        #: the networks that the kernel's rules, which an earlier incarnation has loaded, know better than this one
        self._unread = set(bridge.saved.networks)
        self._saved: SavedAttachments | None = None if self._attached or self._unread else bridge.saved
        self._table: isolation.IsolationTable | None = None  # None while the kernel's rules are unknown
        self._admitted: dict[str, Attachment] = {}  # the containers that it accounts for
        self._waiting: dict[Promise, Attachment] = {}  # the requests for containers that are not admitted yet
        self._errors: dict[str, str] = {}  # by step
        self._running: dict[str, bool] = {}  # the steps in progress, and whether each must be repeated
        self._virtual = VirtualAddresses({})
        self._sweep: Timer | None = None
        self._is_large = False
        self._throwaways: set[str] = set()  # those that are attached; only their :class:`Detach` releases them
        self._lingering: dict[str, Timer] = {}  # by unit
        #: the last holder of each free address, in the order of their release
        self._released = {address: bridge.saved.holders.get(address, "") for address in bridge.saved.released}
        self._memberships = Memberships({})
        self._stale: set[str] = set()  # the networks whose records have changed since they were published
        self._local: dict[str, list[str]] = {}  # the addresses of this machine's containers, by network
        self._recorded: dict[str, Attachment] | None = None  # see _is_recorded; None if it must be computed again

    def on_start(self) -> None:
        """Continue with the containers that were saved."""
        for name in sorted(self._unread):
            self._follow(name)
        self._changed()
        self.system.subscribe(NetworkState, self.actor_ref, replay=True)
        self.system.subscribe(VirtualAddresses, self.actor_ref, replay=True)
        self.system.subscribe(FleetSize, self.actor_ref, replay=True)
        self.system.subscribe(TableLost, self.actor_ref)
        self.system.subscribe(ForeignChange, self.actor_ref)

    # -- messages ---------------------------------------------------------------------------------

    @handles(NetworkState)
    def _on_state(self, state: NetworkState) -> None:
        self._state = state
        if state.is_ready:
            self._begin("ports")
        self._begin("rules")

    @handles(VirtualAddresses)
    def _on_virtual_addresses(self, message: VirtualAddresses) -> None:
        self._virtual = message
        self._begin("rules")

    @handles(FleetSize)
    def _on_fleet_size(self, size: FleetSize) -> None:
        self._is_large = size.is_large

    @handles(TableLost)
    def _on_table_lost(self, message: TableLost) -> None:
        if message.table == isolation.TABLE:
            self._table = None
            self._admitted = {}
            self._unread = set()
            self._begin("rules")
        elif message.table == isolation.PORTS_TABLE:
            self._begin("ports")

    @handles(ForeignChange)
    def _on_foreign_change(self, _: ForeignChange) -> None:
        self._table = None
        self._begin("rules")

    @handles(Attach)
    async def _on_attach(self, message: Attach) -> str:
        if not self._state.is_ready:
            raise NetworkError(self._state.reason)
        attachment = replace(message.wanted, address=self._address_for(message.wanted, message.preferred))
        if timer := self._lingering.pop(attachment.unit, None):
            timer.cancel()
        if message.is_throwaway and attachment.unit not in self._throwaways:
            self._throwaways.add(attachment.unit)
            self._admitted.pop(attachment.unit, None)
            self._table = None
            self._begin("rules")
        if self._attached.get(attachment.unit) != attachment:
            self._attached[attachment.unit] = attachment
            self._changed()
        admission = Promise()
        self._waiting[admission] = attachment
        deadline = self.after(ATTACH_S_MAX, partial(self._give_up, admission))
        self._answer_admitted()
        await admission
        deadline.cancel()
        return attachment.address

    def _answer_admitted(self) -> None:
        """Let the containers start whose addresses are on the disk and in the kernel's rules."""
        for admission, attachment in list(self._waiting.items()):
            if self._admitted.get(attachment.unit) == attachment and self._is_saved(attachment):
                del self._waiting[admission]
                admission.reply()

    def _give_up(self, admission: Promise) -> None:
        if self._waiting.pop(admission, None) is not None:
            reason = next(iter(self._errors.values()), "the members of its networks are not known yet")
            admission.fail(NetworkError(reason))

    def _address_for(self, wanted: Attachment, preferred: str) -> str:
        """A unit keeps its address for as long as it stays in the same networks and application."""
        known = self._attached.get(wanted.unit)
        if (
            known is not None
            and known.networks == wanted.networks
            and known.owner == wanted.owner
            and self._is_in_subnets(known.address)
        ):
            return known.address
        if known is None and self._released.get(preferred) == wanted.holder and self._is_in_subnets(preferred):
            del self._released[preferred]
            return preferred
        taken = {attachment.address for attachment in self._attached.values()}
        subnet, *further = self._subnets_with_room(bool(wanted.networks), taken)
        holder = wanted.holder
        own = [address for address, last in self._released.items() if last == holder]
        self._last_address = attachments.longest_unused(
            subnet, bool(wanted.networks), taken, self._last_address, tuple(self._released), own, further
        )
        self._released.pop(self._last_address, None)
        if known is not None:
            self._released[known.address] = known.holder
        return self._last_address

    def _is_in_subnets(self, address: str) -> bool:
        return any(IPv4Address(address) in IPv4Network(subnet) for subnet in self._state.subnets)

    def _subnets_with_room(self, confined: bool, taken: set[str]) -> tuple[str, ...]:
        """Return the subnets to choose from.  If they are full, ask for another and raise ``NetworkError``."""
        state = self._state
        subnets = state.subnets
        if len(subnets) < state.subnets_max and attachments.is_full(subnets, confined, taken):
            self.system.publish(SubnetsWanted(len(subnets) + 1))
            raise NetworkError("this machine waits for a further subnet")
        reachable = subnets[: state.subnets_max]  # After a downgrade, some hosts reach only the first.
        return subnets if attachments.is_full(reachable, confined, taken) else reachable

    def _is_saved(self, attachment: Attachment) -> bool:
        return self._saved is not None and attachment in self._saved.containers

    @handles(Detach)
    def _on_detach(self, message: Detach) -> None:
        unit = message.unit
        self._throwaways.discard(unit)
        if not self._is_large or unit not in self._admitted:
            self._release(unit)
        elif unit not in self._lingering:
            self._lingering[unit] = self.after(LINGER_S, partial(self._release, unit))

    def _release(self, unit: str) -> None:
        if timer := self._lingering.pop(unit, None):
            timer.cancel()
        if (attachment := self._attached.pop(unit, None)) is not None:
            self._released[attachment.address] = attachment.holder
            self._admitted.pop(unit, None)
            self._encoded.pop(unit, None)
            self._changed()

    def _forget_departed(self) -> None:
        """Detach the units that left or stopped while nobody could tell this actor."""
        self._sweep = None
        for unit in sorted(self._attached.keys() - self._throwaways - set(self._containers.existing())):
            self._on_detach(Detach(unit))
        for unit in self._attached:
            for supervisor in supervisors_of(self.system, unit):
                supervisor.offer(StillAttached(self.actor_ref))
        self._plan_sweep()

    def _plan_sweep(self) -> None:
        if self._attached and self._sweep is None:
            self._sweep = self.after(SWEEP_S, self._forget_departed)

    def _changed(self) -> None:
        self.system.publish(Attached(tuple(self._attached.values())))
        self._recorded = None
        self._local = {}
        for attachment in self._attached.values():
            for network in attachment.networks:
                self._local.setdefault(network.name, []).append(attachment.address)
        for name in sorted(self._local.keys() - self._followed.keys()):
            self._follow(name)
        self._plan_sweep()
        self._begin("records")
        self._begin("rules")

    def _follow(self, name: str) -> None:
        self._followed[name] = NetworkMembers(self, name, self._machine, partial(self._on_members, name))

    def _on_members(self, network: str, concerns_own: bool) -> None:
        self._stale.add(network)
        if concerns_own:
            self._recorded = None
            self._begin("records")
        self._begin("rules")

    # -- steps ------------------------------------------------------------------------------------

    def _begin(self, step: str) -> None:
        """Run a step, or run it again once it has ended: it reads the state only when it begins."""
        is_running = step in self._running
        self._running[step] = True
        if not is_running:
            self.start_task(self._repeat(step))

    async def _repeat(self, step: str) -> None:
        work = {"records": self._write_records, "rules": self._load_rules, "ports": self._restore_ports}[step]
        await self.sleep(0)  # changes of the same moment are taken together
        while self._running[step]:
            self._running[step] = False
            try:
                await work()
                self._errors.pop(step, None)
            except Exception as error:  # no quorum, a full disk, or a program that failed
                report_if_defect(error)
                if step not in self._errors:
                    logger.warning("the %s of this machine's containers cannot be updated: %s", step, error)
                self._errors[step] = str(error)
                self._running[step] = True
            self._report()
            if step in self._errors:
                await self.sleep(RETRY_S)
        del self._running[step]

    def _report(self) -> None:
        error = self._errors.get("rules") or self._errors.get("ports")
        self.system.problems.report(ATTACHMENTS, f"{PROBLEM}containers cannot be isolated: {error}" if error else "")

    async def _restore_ports(self) -> None:
        """The runner of containers fills this table; the network's port reports its loss once it has seen it."""
        await self.outcome(partial(self._network.nft, isolation.PORTS_TABLE, isolation.ADD_PORTS_TABLE))
        await self.outcome(self._bridge.restore_ports)

    async def _write_records(self) -> None:
        """The disk comes first: it tells the next host process where the store may have records."""
        saved = SavedAttachments(
            tuple(self._attached.values()),
            tuple(sorted(self._followed)),
            self._last_address,
            tuple(self._released),
            dict(self._released),
        )
        if saved != self._saved:
            await self.outcome(partial(self._bridge.save, saved))
            self._saved = saved
            self._answer_admitted()
        writes = self._writes(saved)
        if writes:
            await self.change(commands.txn([], writes[:WRITES_MAX]))
            await self.events_taken()
            if writes == self._writes(saved):  # the events are late, or a voter has left out a record
                await self.sleep(RETRY_S)
            self._running["records"] = True
            return
        for name in sorted(self._followed.keys() - self._local.keys()):
            if self._is_read(name) and name not in {n.name for one in saved.containers for n in one.networks}:
                self.drop_mirror(self._followed.pop(name).mirror)
                self._stale.add(name)
                self._publish_members()
                self._running["records"] = True

    def _writes(self, saved: SavedAttachments) -> list[Operation]:
        """What makes the store agree with these containers; deletions come first, so no address is in it twice."""
        wanted: dict[str, dict[bytes, bytes]] = {}
        for attachment in saved.containers:
            for network, key, value in self._records_of(attachment):
                wanted.setdefault(network, {})[key] = value
        deletions: list[Operation] = []
        puts: list[Operation] = []
        for name, members in self._followed.items():
            records = wanted.get(name, {})
            if records == members.own:
                continue
            deletions += [commands.delete(key) for key in members.own if key not in records]
            if members.mirror.ready:
                puts += [commands.put(key, value) for key, value in records.items() if members.own.get(key) != value]
        return deletions + puts

    def _is_read(self, network: str) -> bool:
        return self._followed[network].mirror.ready

    def _records_of(self, attachment: Attachment) -> list[_Record]:
        """Return a container's member records, one for each of its networks.  They are encoded only once."""
        known, records = self._encoded.get(attachment.unit, (None, []))
        if known is not attachment:
            members = attachment.members(self._machine).items()
            records = [_Record(names_in_member_key(key).network, key, record.dump()) for key, record in members]
            if attachment.unit in self._attached:
                self._encoded[attachment.unit] = (attachment, records)
        return records

    def _publish_members(self) -> None:
        """Share the records with the actor of names, so that the machine follows each network only once."""
        if not self._stale:
            return
        by_network = dict(self._memberships.by_network)
        for name in sorted(self._stale):
            if name in self._followed:
                by_network[name] = dict(self._followed[name].mirror.items)
            else:
                by_network.pop(name, None)
        self._stale.clear()
        self._memberships = Memberships(by_network)
        self.system.publish(self._memberships)

    async def _load_rules(self) -> None:
        self._publish_members()
        state = self._state
        self._unread = {name for name in self._unread if name in self._followed and not self._is_read(name)}
        if state.config is None or not state.is_ready:
            return
        if self._unread and await self.outcome(partial(self._network.adopt, isolation.TABLE)):
            return
        self._unread = set()  # rules without the members on other machines are safer than none
        attached = list(self._attached.values())
        members = {
            name: self._followed[name].addresses(state.subnet, local, state.further)
            for name, local in self._local.items()
        }
        if sealed := [attachment for attachment in attached if attachment.is_sealed]:
            self._bridge.allow_peers({attachment.address: self._peers(attachment, members) for attachment in sealed})
        internal = [attachment.address for attachment in attached if attachment.is_internal]
        if self._recorded is None:
            self._recorded = {attachment.unit: attachment for attachment in attached if self._is_recorded(attachment)}
        admitted = dict(self._recorded)
        table = self._table
        if table is None or (table.config, table.bridge) != (state.config, state.bridge_address):
            table = self._table = isolation.IsolationTable(state.config, state.bridge_address)
        is_whole = table.is_new
        if script := table.script(members, internal):
            try:
                await self.outcome(partial(self._network.nft, isolation.TABLE, script))
            except NetworkError:
                self._table = None
                if is_whole:
                    raise
                self._begin("rules")  # Something else may have changed the table, so all of it is loaded at once.
                return
        self._admitted = admitted
        self._answer_admitted()

    def _peers(self, attachment: Attachment, members: dict[str, tuple[str, ...]]) -> frozenset[str]:
        """The containers and the services in the networks of a sealed container."""
        names = (network.name for network in attachment.networks)
        return frozenset(peer for name in names for peer in (*members[name], *self._virtual.by_network.get(name, ())))

    def _is_recorded(self, attachment: Attachment) -> bool:
        """Whether the copy of each of its networks has come as far as the container's own record."""
        records = self._records_of(attachment)
        return all(self._followed[network].own.get(key) == value for network, key, value in records)
