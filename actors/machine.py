"""The machine actor: runs the units that are placed on this machine.

Follows the machine's placements in the store, keeps one supervisor per unit, and answers the supervisors'
requests.  Its parts hold the machine's lease and write the units' states.  Together they ensure that a unit
never runs twice, unless it has ``OnPartition=keep``: a unit starts only after its state, bound to the lease,
is in the store; the lease file that the shims obey is renewed only with the lease; and the state is deleted
only when nothing of the unit is left.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from brain.store import Item
from fleet.apps.records import APPS, AppRecord
from fleet.apps.synced import is_outdated
from fleet.cluster.leases import LEASE_S
from fleet.files.records import piece_key
from fleet.network.attachments import readiness
from fleet.network.port import NetworkState
from fleet.problem_codes import ProblemCode
from fleet.records import PLACES, SECRETS, STATES, DistributionState, MachineRecord, PlaceRecord, key_of, name_in
from fleet.records.machines import Devices
from fleet.storage.doubts import CUT_OFF
from fleet.unitfile.draft import MachineSpecifiers
from fleet.workloads import Containers
from kernel.actor import ActorStop, Ref, handles
from kernel.ports import DiskError
from kernel.problems import ProblemsChanged
from metrics.sample import Sample

from .agent.agent import Voters
from .agent.messages import LeaseRests
from .local.confirmations import Confirmations
from .local.identity import Identity
from .local.lease import MachineLease
from .local.pod_withdrawals import PodWithdrawals
from .local.predecessors import Predecessors
from .local.record import RecordWriter
from .local.shutdown import ShutDown, Shutdown
from .local.states import UnitStates
from .local.store import StoreAccess
from .local.volume_users import UsedVolumes, keep_mounts
from .ports import Ports
from .secret_keys import Decrypt, readable_piece
from .storage.messages import MountAbility
from .store_client import StoreClient
from .unit.messages import (
    Assign,
    AwaitConfirmed,
    AwaitPod,
    AwaitWithdrawn,
    EngineDown,
    Gone,
    Here,
    IsOutdated,
    LeaseState,
    MayStart,
    Placement,
    ReadPiece,
    ReadSecrets,
    ReadSpecifiers,
    Report,
    Started,
    WithdrawsInPod,
)
from .unit_manager import UnitManager

__all__ = ["LEASE_S", "Identity", "Machine", "PrepareRestart", "RecordChanged", "ShutDown"]

logger = logging.getLogger("argosy.machine")

#: Seconds between two checks of the container engine's version.
ENGINE_LOOK_S = 5.0
#: The same while an engine is missed: its containers move unless it is known to be back in time.
_MISSED_LOOK_S = 1.0
ENGINE_DOWN = (
    f"{ProblemCode.ENGINE_DOWN}: the container engine does not answer; start it, or "
    "restart this host if it was removed on purpose"
)
#: Seconds between two searches for containers that belong to no unit.
SWEEP_S = 30.0
#: Seconds until a sweep that could not read the store is repeated.
SWEEP_AGAIN_S = 2.0
#: Sub-states of units that metrics show even while no unit is in them.
SUBS_SHOWN = ("running", "exited", "dead", "failed", "auto-restart", "start", "start-pre", "stop-sigterm")
#: Seconds between checks whether a unit that was placed here again can get a new supervisor.
SUPERVISE_AGAIN_S = 0.05


@dataclass(frozen=True, slots=True)
class RecordChanged:
    """Tell the machine actor that the machine's public record has changed."""


@dataclass(frozen=True, slots=True)
class PrepareRestart:
    """Ask the machine actor to keep the lease during a planned restart of the host process.

    Answer: whether it is kept.  Afterwards this machine writes nothing, and starts no unit.
    """


class Machine(StoreClient):
    """Holds the machine's lease, and keeps a supervisor for each unit that is placed here."""

    def __init__(self, identity: Identity, ports: Ports, raft_ref: Any, secret_keys: Ref | None) -> None:
        """``secret_keys``: the actor that decrypts secrets; None without a vote: secrets then arrive decrypted."""
        super().__init__(raft_ref)
        self._secret_keys = secret_keys
        self._identity = identity
        self._ports = ports
        self._here = Here(
            identity.id,
            identity.name,
            identity.host,
            ports.processes.boot_id,
            identity.endpoint,
            identity.container_endpoint,
            identity.specifiers(ports.processes.boot_id),
        )
        self._places = key_of(PLACES, identity.id) + b"/"
        self._units: dict[str, Ref] = {}  # their supervisors
        self._placements: dict[str, Placement] = {}
        self._placements_known = False
        self._swept = False
        self._is_resting: bool | None = None  # as last published
        self._engine_version = ""  # empty while no engine answers
        self._devices: Devices | None = None
        self._store = StoreAccess(self, raft_ref)
        self._writer: RecordWriter = RecordWriter(self, self._store, self._record, lambda: self._lease.held)
        self._lease = MachineLease(
            self,
            self._store,
            ports,
            identity,
            self._record,
            self._lease_changed,
            self._writer.changed,
            self._on_disk_error,
            self._check_rest,
        )
        self._states = UnitStates(self, self._store, self._lease, identity.id, self._placements, self._units)
        self._predecessors = Predecessors(self._units, self._placements, self._states.of)
        self._pod_withdrawals = PodWithdrawals(self)
        self._shutdown = Shutdown(self, self._placements, self._units)
        self._volumes = UsedVolumes(self.system.publish)
        self._cannot_mount = ""
        self._distribution: DistributionState | None = None
        self.show(self._lease)

    def on_start(self) -> None:
        """Follow the placements; continue the lease or get one."""
        self.mirror(self._places, self._on_places, self._on_place)
        self.system.subscribe(ProblemsChanged, self.actor_ref)
        self.system.subscribe(NetworkState, self.actor_ref)
        self.system.subscribe(MountAbility, self.actor_ref, replay=True)
        self.system.subscribe(DistributionState, self.actor_ref, replay=True)
        self.start_task(self._lease.begin())
        if self._ports.containers is not None:
            self.start_task(self._follow_engine(self._ports.containers))
        self.every(SWEEP_S, self._sweep_containers)

    def metrics(self) -> Iterator[Sample]:
        """The lease, and a zero for each sub-state; supervisors count their own units."""
        yield Sample("argosy_machine_lease_held", self._lease.held)
        for sub in SUBS_SHOWN:
            yield Sample("argosy_units", 0, (sub,))

    def _lease_changed(self) -> None:
        if self._lease.held:
            self._writer.resume()
            self._states.lease_held()
            self.start_task(self._sweep())
            self._direct_guard()
        for ref in self._units.values():
            ref.offer(LeaseState(self._lease.held))

    def _check_rest(self) -> bool:
        """The lease rests in a large fleet, unless a unit stops with it; one that has lost its placement may."""
        voters = self.raft_ref.view
        is_resting = (
            isinstance(voters, Voters)
            and voters.is_large
            and all(unit in self._placements and self._placements[unit].keeps_running for unit in self._units)
        )
        if is_resting != self._is_resting:
            self._is_resting = is_resting
            self.system.publish(LeaseRests(is_resting))
        return is_resting

    def _on_disk_error(self, error: OSError) -> None:
        """End the host, after it has left the cause in its record."""
        text = f"{ProblemCode.DISK_FAULT}: {error.filename or 'the lease file'} cannot be written ({error.strerror})"
        self.system.problems.report("lease", text, cannot_write=True)

        async def end() -> None:
            await self._writer.write_once()
            self.system.fatal(DiskError(text))

        self.start_task(end())

    @handles(PrepareRestart)
    async def _on_prepare_restart(self, _: PrepareRestart) -> bool:
        return await self._states.stop()

    @handles(ShutDown)
    async def _on_shut_down(self, message: ShutDown) -> list[str]:
        self._shutdown.has_begun = True
        self._writer.changed()
        left = await self._shutdown.run(message.seconds, message.keeps_storage)
        if self._lease.held:  # the host ends next
            await self._writer.write_once()
        return left

    # -- the public record --------------------------------------------------------------------

    def _record(self) -> MachineRecord:
        containers, problems = self._ports.containers, self.system.problems
        record = self._identity.record(self._engine_version, containers is not None and bool(containers.existing()))
        network = readiness(self._ports.network.state if self._ports.network else None, self._identity.host)
        return replace(
            record,
            problems=problems.texts,
            cannot_write=problems.cannot_write,
            network=network,
            shuts_down=self._shutdown.has_begun,
            devices=self._devices,
            cannot_mount=self._cannot_mount,
            distribution=self._distribution,
            ingress_ports=tuple(self._ports.proxy.open_ports()) if self._ports.proxy is not None else (),
        )

    @handles(DistributionState)
    def _on_distribution(self, message: DistributionState) -> None:
        if message != self._distribution:
            self._distribution = message
            self._writer.changed()

    @handles(MountAbility)
    def _on_mount_ability(self, message: MountAbility) -> None:
        if message.problem != self._cannot_mount:
            self._cannot_mount = message.problem
            self._writer.changed()
            self._end_released()

    @handles(RecordChanged, ProblemsChanged, NetworkState)
    def _on_record_changed(self, _: RecordChanged | ProblemsChanged | NetworkState) -> None:
        self._writer.changed()

    def _direct_guard(self) -> None:
        """Tell the container guard the voters, to which it reports if this process stalls."""
        if self._ports.containers is not None and self._engine_version:
            self._ports.containers.report_to(self._ports.net.peer_addresses())

    async def _follow_engine(self, containers: Containers) -> None:
        """Keep the engine's version up to date: it may be installed, started or stopped at any time.

        A machine needs no engine: a silent one is a problem only if it has answered before, or has containers.
        """
        has_answered = False
        lacks_emulator = self._identity.lacks_emulator()
        while True:
            if self._identity.lacks_emulator() != lacks_emulator:  # one was installed or removed
                lacks_emulator = not lacks_emulator
                self._writer.changed()
            version = await self.outcome(lambda done: containers.find_version(lambda found: done(found, None)))
            if version != self._engine_version:
                logger.info("the container engine %s", f"has version {version}" if version else "does not answer")
                self._engine_version = version
                self._writer.changed()
                self._end_released()
            if version:
                await self._find_devices(containers)
            has_answered |= bool(version)
            is_missed = not version and (has_answered or bool(containers.existing()))
            self.system.problems.report("engine", ENGINE_DOWN if is_missed else "")
            self._direct_guard()
            for unit in sorted(self._units.keys() - self._placements.keys()) if is_missed else ():
                self._units[unit].offer(EngineDown())
            await self.sleep(_MISSED_LOOK_S if is_missed else ENGINE_LOOK_S)

    async def _find_devices(self, containers: Containers) -> None:
        devices = await self.outcome(lambda done: containers.find_devices(lambda found: done(found, None)))
        if devices is not None and devices != self._devices:
            self._devices = devices
            self._writer.changed()

    # -- placements -----------------------------------------------------------------------------

    def _on_places(self, items: dict[bytes, Item]) -> None:
        for key, item in items.items():
            self._on_place(key, item, None)
        for unit in [unit for unit in self._placements if self._places + unit.encode() not in items]:
            self._remove_placement(unit)
        self._placements_known = True
        self.start_task(self._lease.placements_known())
        self.start_task(self._sweep())

    def _on_place(self, key: bytes, item: Item | None, _: Item | None) -> None:
        unit = name_in(self._places, key)
        if item is None:
            self._remove_placement(unit)
            return
        wanted = PlaceRecord.load(item.value)
        keeps_running = wanted.on_partition == "keep"
        if self._is_resting and not keeps_running:
            self._lease.check_end()
        placement = Placement(
            unit,
            wanted.content,
            wanted.hash,
            wanted.launched,
            item.create,
            wanted.run,
            keeps_running,
            wanted.withdraws,
            wanted.is_done,
            wanted.writes,
            item.mod if wanted.writes else 0,
            wanted.mounts,
            wanted.follows_storage,
        )
        placement = keep_mounts(self._placements.get(unit), placement)
        if self._placements.get(unit) == placement and unit in self._units:
            return
        self._placements[unit] = placement
        self._volumes.on_placed(placement)
        if unit in self._units:
            self._units[unit].offer(Assign(placement))
        else:
            self._supervise(unit)

    def _remove_placement(self, unit: str) -> None:
        self._placements.pop(unit, None)
        if unit in self._units:
            self._units[unit].offer(Assign(None))

    def _supervise(self, unit: str) -> None:
        self._units[unit] = self.system.spawn(
            UnitManager, unit, self._here, self.actor_ref, self._ports, name=f"units/{unit}", parent=self
        )

    async def _sweep(self) -> None:
        """Once per incarnation, when the lease is held and the placements are known: end units that are not placed
        here, and delete the states that a previous incarnation wrote of units that are gone."""
        if self._swept or not self._lease.held or not self._placements_known:
            return
        self._swept = True
        try:
            places = await self._store.list(self._places)
            states = await self._store.list(key_of(STATES, self._identity.id) + b"/")
        except Exception:
            self._swept = False
            self.after(SWEEP_AGAIN_S, self._sweep)
            return
        placed = {name_in(self._places, key) for key in places} | set(self._placements)
        containers = self._ports.containers
        found = self._ports.processes.existing() + (containers.existing() if containers else [])
        self._end_unplaced([unit for unit in found if unit not in placed])
        self._predecessors.on_found(found, self.now())
        self._volumes.on_found(unit for unit in self._units if unit not in self._placements)
        self._states.delete_stale(states)
        if self._ports.files is not None:
            self._ports.files.sweep(self._units)

    def _end_released(self) -> None:
        """Clean up after the units that were given up while the engine or the storage did not answer."""
        if (
            self._ports.containers is not None
            and self._swept
            and self._engine_version
            and self._cannot_mount != CUT_OFF
        ):
            self._end_unplaced(self._ports.containers.existing())

    def _end_unplaced(self, found: list[str]) -> None:
        """Supervise those of these units that are not placed here, until nothing of them is left."""
        for unit in found:
            if unit not in self._placements and unit not in self._units and self.system.find(f"units/{unit}") is None:
                logger.info("unit %s is not placed here: ending it", unit)
                self._supervise(unit)

    def _sweep_containers(self) -> None:
        """Remove containers that belong to no unit of this machine."""
        if self._cannot_mount == CUT_OFF:  # those that were released must not lose their volumes to a sweep
            return
        if self._ports.containers is not None and self._swept and self._lease.held:
            self._ports.containers.sweep_soon(set(self._placements) | set(self._units))

    # -- messages of the supervisors --------------------------------------------------------------

    @handles(Started)
    def _on_started(self, message: Started) -> None:
        ref = self._units.get(message.unit)
        if ref is not None:
            ref.offer(LeaseState(self._lease.held))
            ref.offer(Assign(self._placements.get(message.unit)))

    @handles(MayStart)
    async def _on_may_start(self, message: MayStart) -> bool:
        placement = self._placements.get(message.unit)
        if placement is None or placement.fence != message.fence or self._shutdown.has_begun:
            return False
        if self._predecessors.must_wait(placement, self.now()):
            return False
        return await self._states.claim(placement, message.token_hash, self._ports.clock.wall())

    @handles(ReadSpecifiers)
    def _on_read_specifiers(self, message: ReadSpecifiers) -> MachineSpecifiers | None:
        return self._here.specifiers

    @handles(ReadSecrets)
    async def _on_read_secrets(self, message: ReadSecrets) -> dict[str, bytes]:
        found: dict[str, bytes] = {}
        for name in message.names:
            item = await self._store.get(key_of(SECRETS, name))
            if item is not None:
                found[name] = item.value
        if found and self._secret_keys is not None:
            found = await self.ask(self._secret_keys, Decrypt(found), 8.0)
        return found

    @handles(ReadPiece)
    async def _on_read_piece(self, message: ReadPiece) -> bytes | None:
        item = await self._store.get(key := piece_key(message.version, message.number))
        return await readable_piece(self, key, item.value) if item is not None else None

    @handles(IsOutdated)
    async def _on_is_outdated(self, message: IsOutdated) -> bool:
        item = await self._store.get(key_of(APPS, message.application))
        return item is not None and is_outdated(AppRecord.load(item.value), message.unit)

    @handles(Report)
    def _on_report(self, message: Report) -> None:
        if message.state.unit in self._units:  # otherwise the report was sent before the supervisor ended
            self._states.report(self._shutdown.shown(message.state))
            placement = self._placements.get(message.state.unit)
            if placement is not None and placement.hash == message.state.hash:
                self._volumes.on_current(placement)

    @handles(AwaitWithdrawn)
    async def _on_await_withdrawn(self, message: AwaitWithdrawn) -> str:
        is_stored = await self._states.await_withdrawn(message.endpoint, message.seconds)
        return "" if is_stored else "the store does not answer"

    @handles(AwaitConfirmed)
    async def _on_await_confirmed(self, message: AwaitConfirmed) -> str:
        return await Confirmations(self, message.endpoint).wait(message.seconds)

    @handles(WithdrawsInPod)
    def _on_withdraws_in_pod(self, message: WithdrawsInPod) -> None:
        self._pod_withdrawals.begin(message.pod, message.unit, message.seconds)

    @handles(AwaitPod)
    async def _on_await_pod(self, message: AwaitPod) -> str:
        await self._pod_withdrawals.finish(message.pod, message.unit)
        return ""

    @handles(Gone)
    async def _on_gone(self, message: Gone) -> None:
        unit = message.unit
        ref = self._units.pop(unit, None)
        if ref is not None:
            ref.offer(ActorStop())
        self._states.remove(unit)
        self._volumes.on_gone(unit, self._placements.get(unit))
        if self._ports.files is not None:
            self._ports.files.drop(unit)
        while unit in self._placements:  # it was placed here again meanwhile
            await self.sleep(SUPERVISE_AGAIN_S)
            if unit in self._units:
                return
            if unit in self._placements and self.system.find(f"units/{unit}") is None:
                self._supervise(unit)
                return
        self._states.touch(unit)
