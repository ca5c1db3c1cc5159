"""The machine actor runs the units that the scheduler has placed on this machine.

It mirrors the machine's placements from the store, keeps one *supervisor* (a :class:`UnitManager`) for each unit, and
answers the supervisors' requests. Its parts, in ``actors/local/``, hold the machine's lease, publish the machine's
record, and write the units' states to the store. A service whose new run starts before the previous one stops has a
supervisor for each of its two *sides*, so supervisors and their placements go by local names.

Three rules ensure that a unit never runs twice, unless it has ``OnPartition=keep``. First, a unit starts only after its
state is in the store, bound to the machine's lease. Second, the deadline in the local lease file, at which the shims
stop their units, is extended only when the lease is renewed. Third, a unit's state is deleted only when none of its
processes is left.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.releases.synced import is_outdated
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.files.records import piece_key
from argosy_core.rules.network.attachments import readiness
from argosy_core.rules.network.port import NetworkState
from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.rules.records import PLACES, SECRETS, STATES, DistributionState, MachineRecord, key_of, name_in
from argosy_core.rules.records.sides import local_names, name_on_side, unit_of
from argosy_core.rules.storage.doubts import CUT_OFF
from argosy_core.rules.unitfile.draft import MachineSpecifiers
from argosy_core.rules.workloads import Containers
from argosy_core.store.store import Item
from kernel.actor import Ref, Timer, handles
from kernel.defects import report_if_defect
from kernel.ports.protocols import DiskError
from kernel.problems import ProblemsChanged
from metrics.sample import Sample

from .agent.agent import Voters
from .agent.messages import LeaseRests
from .local.confirmations import Confirmations, await_held_routes
from .local.engine import EngineWatch
from .local.identity import Identity
from .local.lease import MachineLease
from .local.pod_withdrawals import PodWithdrawals
from .local.predecessors import Predecessors
from .local.record import RecordWriter
from .local.shutdown import ShutDown, Shutdown
from .local.states import UnitStates
from .local.store import StoreAccess
from .local.supervisors import Supervisors, placements_of
from .local.volume_users import UsedVolumes
from .ports import Ports
from .replica.messages import Status
from .secret_keys import Decrypt, readable_piece
from .storage.messages import MountAbility
from .store_client import StoreClient
from .unit.messages import (
    Assign,
    AwaitConfirmed,
    AwaitPaused,
    AwaitPod,
    AwaitWithdrawn,
    EngineDown,
    Gone,
    Here,
    IsOutdated,
    KeysNamedHere,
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
#: Seconds between those checks while the engine is down. Its containers are moved unless its return is seen in time.
_ENGINE_DOWN_LOOK_S = 1.0
#: The problem that the machine reports while its container engine is down.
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
#: Seconds between checks whether a unit's old supervisor has ended, so that a new one can take its name.
SUPERVISE_AGAIN_S = 0.05


@dataclass(frozen=True, slots=True)
class RecordChanged:
    """Tell the machine actor that a fact in the machine's public record has changed, so that it writes the record."""


@dataclass(frozen=True, slots=True)
class PrepareRestart:
    """Ask the machine actor to make its lease outlast a planned restart of the host process, so that no unit moves.

    The reply is whether that succeeded. From then on, this process writes no states and starts no units.
    """


class MachineStatus(Struct, frozen=True):
    """The machine actor replies to ``Status`` with this."""

    name: str
    id: str
    holds_lease: bool
    #: The units that the scheduler has placed here, and those that have an actor, which includes any that are stopping.
    placed: list[str]
    supervised: list[str]


class Machine(StoreClient):
    """This actor holds the machine's lease, and keeps a supervisor for each unit that is placed here."""

    def __init__(self, identity: Identity, ports: Ports, raft_ref: Any, secret_keys: Ref | None) -> None:
        """Create the actor and its parts.

        ``secret_keys`` is the actor that decrypts secrets. It is None on an agent, which receives them decrypted.
        """
        super().__init__(raft_ref)
        self._secret_keys = secret_keys
        self._identity = identity
        self._ports = ports
        self._here = Here(
            id=identity.id,
            name=identity.name,
            host=identity.host,
            boot_id=ports.processes.boot_id,
            endpoint=identity.endpoint,
            container_endpoint=identity.container_endpoint,
            specifiers=identity.specifiers(ports.processes.boot_id),
            enters_containers=identity.enters_containers,
        )
        #: The prefix of the keys of this machine's placements.
        self._placements_prefix = key_of(PLACES, identity.id) + b"/"
        self._placements: dict[str, Placement] = {}
        self._supervisors = Supervisors(self.system, self._placements, self._spawn_supervisor)
        #: The supervisor of each unit. A unit that has lost its placement keeps its supervisor until it has ended.
        self._units = self._supervisors.by_name
        #: Whether the placements have been loaded from the store at least once.
        self._placements_known = False
        #: Whether a unit has named keys here. It stays set, because a run may outlast its placement.
        self._has_named_keys = False
        #: Whether the initial cleanup, :meth:`_sweep`, is under way or done.
        self._swept = False
        #: The last published result of :meth:`_check_rest`.
        self._is_resting: bool | None = None
        self._store = StoreAccess(self, raft_ref)
        self._writer: RecordWriter = RecordWriter(self, self._store, self._record, lambda: self._lease.held)
        self._engine = EngineWatch(self, self._writer.changed)
        self._lease = MachineLease(
            turns=self,
            store=self._store,
            ports=ports,
            identity=identity,
            record=self._record,
            on_change=self._lease_changed,
            on_unregistered=self._writer.changed,
            on_disk_error=self._on_disk_error,
            may_rest=self._check_rest,
        )
        self._states = UnitStates(
            turns=self,
            store=self._store,
            lease=self._lease,
            machine=identity.id,
            placements=self._placements,
            supervised=self._supervisors.units,
            is_resting=self._check_rest,
        )
        self._predecessors = Predecessors(self._units, self._placements, self._supervisors.last_state)
        self._pod_withdrawals = PodWithdrawals(self)
        self._shutdown = Shutdown(self, self._placements, self._units)
        self._volumes = UsedVolumes(self.system.publish)
        #: Why this machine cannot mount replicated volumes. It is empty if it can.
        self._cannot_mount = ""
        self._distribution: DistributionState | None = None
        self.show(self._lease)

    def on_start(self) -> None:
        """Mirror this machine's placements, resume or acquire its lease, and start to monitor the container engine."""
        self.mirror(self._placements_prefix, self._on_places, self._on_place)
        self.system.subscribe(ProblemsChanged, self.actor_ref)
        self.system.subscribe(NetworkState, self.actor_ref)
        self.system.subscribe(MountAbility, self.actor_ref, replay=True)
        self.system.subscribe(DistributionState, self.actor_ref, replay=True)
        self.start_task(self._lease.begin())
        if self._ports.containers is not None:
            self.start_task(self._follow_engine(self._ports.containers))
        self.every(SWEEP_S, self._sweep_containers)

    def metrics(self) -> Iterator[Sample]:
        """Yield whether the lease is held, and a unit count of zero for each common sub-state.

        Each supervisor reports its own unit. The zeros keep the time series present while no unit is in a sub-state.
        """
        yield Sample("argosy_machine_lease_held", self._lease.held)
        for sub in SUBS_SHOWN:
            yield Sample("argosy_units", 0, (sub,))

    def broken_invariant(self) -> str:
        """Check the machine's lease."""
        return self._lease.broken_invariant()

    def _lease_changed(self) -> None:
        """Tell every supervisor that the lease was gained or lost. If it was gained, first resume writing states."""
        if self._lease.held:
            self._writer.resume()
            self._states.lease_held()
            self.start_task(self._sweep())
            self._direct_guard()
        for supervisor in self._units.values():
            supervisor.offer(LeaseState(self._lease.held))

    def _check_rest(self) -> bool:
        """Return whether the lease may *rest*, that is, be renewed less often, and publish any change of that.

        Resting reduces the load on the voters, and is only for agents of a large fleet. It requires that every unit
        here keeps running without the lease. A unit that has lost its placement might not, so it prevents resting.
        """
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
        """End the host process, because the lease file cannot be written.

        It first tries to store the cause in the machine's record, where operators can see it.
        """
        filename = error.filename or "the lease file"
        problem = f"{ProblemCode.DISK_FAULT}: {filename} cannot be written ({error.strerror})"
        self.system.problems.report("lease", problem, cannot_write=True)

        async def end_host() -> None:
            await self._writer.write_once()
            self.system.fatal(DiskError(problem))

        self.start_task(end_host())

    @handles(Status)
    def _on_status(self, _: Status) -> MachineStatus:
        """Reply with the machine's lease and units."""
        return MachineStatus(
            name=self._identity.name,
            id=self._identity.id,
            holds_lease=self._lease.held,
            placed=sorted({unit_of(name) for name in self._placements}),
            supervised=sorted({unit_of(name) for name in self._units}),
        )

    @handles(PrepareRestart)
    async def _on_prepare_restart(self, _: PrepareRestart) -> bool:
        """Stop writing states, and reply whether the lease will outlast the restart of the host process."""
        return await self._states.stop()

    @handles(ShutDown)
    async def _on_shut_down(self, message: ShutDown) -> list[str]:
        """Announce that the machine is shutting down, stop its units, and reply with those that did not end in time."""
        self._shutdown.has_begun = True
        self._writer.changed()
        still_running = await self._shutdown.run(message.seconds, message.keeps_storage)
        if self._lease.held:
            await self._writer.write_once()  # The host process ends next, so the record cannot wait.
        return still_running

    # -- the public record --------------------------------------------------------------------

    def _record(self) -> MachineRecord:
        """Build the machine's public record, which tells the scheduler and operators its abilities and problems."""
        containers = self._ports.containers
        problems = self.system.problems
        has_containers = containers is not None and bool(containers.existing())
        record = self._identity.record(self._engine.version, has_containers)
        network_state = self._ports.network.state if self._ports.network else None
        network = readiness(network_state, self._identity.host)
        return replace(
            record,
            problems=problems.texts,
            cannot_write=problems.cannot_write,
            network=network,
            subnets_max=network_state.subnets_max if network_state is not None else 1,
            lacks_programs=network_state is not None and network_state.lacks_programs,
            shuts_down=self._shutdown.has_begun,
            engine=record.engine or self._engine.has_answered or self._engine.is_slow,
            engine_is_slow=self._engine.is_slow,
            engine_waited_s=self._engine.waited_s,
            devices=self._engine.devices,
            engine_settings=self._engine.settings,
            cannot_mount=self._cannot_mount,
            distribution=self._distribution,
            ingress_ports=tuple(self._ports.proxy.open_ports()) if self._ports.proxy is not None else (),
        )

    @handles(DistributionState)
    def _on_distribution(self, message: DistributionState) -> None:
        """Update the machine's record when the state of the operating system's package updates changes."""
        if message != self._distribution:
            self._distribution = message
            self._writer.changed()

    @handles(MountAbility)
    def _on_mount_ability(self, message: MountAbility) -> None:
        """Record whether this machine can mount replicated volumes, and resume a cleanup that waited for that."""
        if message.problem != self._cannot_mount:
            self._cannot_mount = message.problem
            self._writer.changed()
            self._end_released()

    @handles(RecordChanged, ProblemsChanged, NetworkState)
    def _on_record_changed(self, _: RecordChanged | ProblemsChanged | NetworkState) -> None:
        self._writer.changed()

    def _direct_guard(self) -> None:
        """Give the voters' addresses to the container guard.

        The guard is a separate process, which reports to the voters if the host process stalls.
        """
        if self._ports.containers is not None and self._engine.version:
            self._ports.containers.report_to(self._ports.net.peer_addresses())

    async def _follow_engine(self, containers: Containers) -> None:
        """Poll the container engine for as long as this actor runs, since it may be installed or stopped at any time.

        The machine's record is updated when the engine's version, its devices or the installed CPU emulators change. A
        machine does not need an engine, so one that does not answer is a problem only if it has answered before, or if
        the machine has containers.
        """
        releasing: Timer | None = None
        lacks_emulator = self._identity.lacks_emulator()
        while True:
            if self._identity.lacks_emulator() != lacks_emulator:  # An emulator was installed or removed.
                lacks_emulator = not lacks_emulator
                self._writer.changed()
            version_before = self._engine.version
            await self._engine.check(containers)
            if self._engine.version != version_before:
                self._end_released()
            is_down = not self._engine.version and (self._engine.has_answered or bool(containers.existing()))
            self.system.problems.report("engine", ENGINE_DOWN if is_down else "")
            self._direct_guard()
            if is_down and releasing is None:  # It has its own timer, because a check of a hung engine takes long.
                releasing = self.every(_ENGINE_DOWN_LOOK_S, self._release_leaving)
            elif not is_down and releasing is not None:
                releasing.cancel()
                releasing = None
            await self.until_next_poll(_ENGINE_DOWN_LOOK_S if is_down else ENGINE_LOOK_S)

    def _release_leaving(self) -> None:
        """Tell the units that must leave this machine not to wait for the engine to confirm their end."""
        for unit in sorted(self._units.keys() - self._placements.keys()):
            self._units[unit].offer(EngineDown())

    # -- placements -----------------------------------------------------------------------------

    def _on_places(self, items: dict[bytes, Item]) -> None:
        """Handle a complete load of this machine's placements: apply each, and drop those that no longer exist."""
        for key, item in items.items():
            self._on_place(key, item, None)
        for unit in dict.fromkeys(map(unit_of, self._placements)):
            key = self._placements_prefix + unit.encode()
            if key not in items:
                self._on_place(key, None, None)
        self._placements_known = True
        self.system.publish(KeysNamedHere(self._has_named_keys))
        self.start_task(self._lease.placements_known())
        self.start_task(self._sweep())

    def _on_place(self, key: bytes, item: Item | None, _: Item | None) -> None:
        """Pass a new, changed or deleted placement to the unit's supervisor, starting one if necessary."""
        unit = name_in(self._placements_prefix, key)
        placements = placements_of(unit, item) if item is not None else {}
        for name in local_names(unit):
            if name in placements:
                self._assign(name, placements[name])
            elif self._placements.pop(name, None) is not None and name in self._units:
                self._units[name].offer(Assign(None))

    def _assign(self, name: str, placement: Placement) -> None:
        """Pass the placement of one side of a unit to its supervisor, unless it has that already."""
        if self._is_resting and not placement.keeps_running:
            # A resting lease counts as held for a while after its end. An exclusive unit must not rely on that.
            self._lease.check_end()
        if self._placements.get(name) == placement and name in self._units:
            return
        self._placements[name] = placement
        self._volumes.on_placed(placement)
        if not self._has_named_keys and "Keys" in placement.content:
            self._has_named_keys = True
            self.system.publish(KeysNamedHere(True))
        if name in self._units:
            self._units[name].offer(Assign(placement))
        elif self._supervisors.is_free(name):  # Otherwise :meth:`_on_gone` is waiting to start it.
            self._supervisors.start(name, may_be_running=not self._placements_known)

    def _spawn_supervisor(self, name: str, path: str) -> Ref:
        """Start a supervisor as a child actor. It then asks for its placement."""
        return self.system.spawn(UnitManager, name, self._here, self.actor_ref, self._ports, name=path, parent=self)

    async def _sweep(self) -> None:
        """Clean up what an earlier incarnation of this actor, or an earlier host process, has left behind.

        This ends the units that still exist here without a placement, and deletes the stored states and the shipped
        files of units that are gone. It runs once, as soon as the lease is held and the placements are known, and is
        retried if the store cannot be read.
        """
        if self._swept or not self._lease.held or not self._placements_known:
            return
        self._swept = True
        try:
            places = await self._store.list(self._placements_prefix)
            states = await self._store.list(key_of(STATES, self._identity.id) + b"/")
        except Exception as error:
            report_if_defect(error)
            self._swept = False
            self.after(SWEEP_AGAIN_S, self._sweep)
            return
        placed = set(self._placements)
        for key, item in places.items():
            placed.update(placements_of(name_in(self._placements_prefix, key), item))
        containers = self._ports.containers
        process_units = self._ports.processes.existing()
        container_units = containers.existing() if containers else []
        existing_units = process_units + container_units
        self._end_unplaced([unit for unit in existing_units if unit not in placed])
        self._predecessors.on_found(existing_units, self.now())
        self._volumes.on_found(unit for unit in self._units if unit not in self._placements)
        self._states.delete_stale(states)
        if self._ports.files is not None:
            self._ports.files.sweep(self._units)

    def _end_released(self) -> None:
        """Remove what is left of units that were given up while the engine or the storage did not answer.

        This does nothing until the storage answers again and the initial cleanup has begun.
        """
        if not self._swept or self._cannot_mount == CUT_OFF:
            return
        self._end_unplaced(self._ports.processes.existing())
        if self._ports.containers is not None and self._engine.version:
            self._end_unplaced(self._ports.containers.existing())

    def _end_unplaced(self, units: list[str]) -> None:
        """Start a supervisor for each of these units that has neither a placement nor a supervisor.

        A supervisor without a placement stops its unit and removes what is left of it.
        """
        for unit in units:
            if unit not in self._placements and self._supervisors.is_free(unit):
                logger.info("unit %s is not placed here: ending it", unit)
                self._supervisors.start(unit, may_be_running=True)

    def _sweep_containers(self) -> None:
        """Have the engine remove this machine's containers that belong to no placed or supervised unit."""
        if self._cannot_mount == CUT_OFF:
            return  # Containers that were given up while the storage is unreachable must not lose their volumes.
        if self._ports.containers is not None and self._swept and self._lease.held:
            self._ports.containers.sweep_soon(set(self._placements) | set(self._units))

    # -- messages of the supervisors --------------------------------------------------------------

    @handles(Started)
    def _on_started(self, message: Started) -> None:
        """Send the state of the lease and the unit's placement to a supervisor that has just started or restarted."""
        supervisor = self._units.get(message.unit)
        if supervisor is not None:
            supervisor.offer(LeaseState(self._lease.held))
            supervisor.offer(Assign(self._placements.get(message.unit)))

    @handles(MayStart)
    async def _on_may_start(self, message: MayStart) -> bool:
        """Reply whether a unit may start now. It may only after its state has been written to the store as a claim.

        The request is refused if the supervisor's placement is out of date, if the machine is shutting down, or if
        another unit on this machine has yet to give up storage that this one writes to.
        """
        placement = self._placements.get(message.unit)
        if placement is None or placement.fence != message.fence or self._shutdown.has_begun:
            return False
        self._supervisors.note_idle(message.unit)
        if self._predecessors.must_wait(placement, self.now()):
            return False
        now = self._ports.clock.wall()
        is_claimed = await self._states.claim(placement, message.token_hash, now, self._supervisors.with_claim)
        return is_claimed and not self._shutdown.has_begun  # A shutdown may have begun while the claim was written.

    @handles(ReadSpecifiers)
    def _on_read_specifiers(self, message: ReadSpecifiers) -> MachineSpecifiers | None:
        """Reply with the values that the ``%`` specifiers of unit files have on this machine."""
        return self._here.specifiers

    @handles(ReadSecrets)
    async def _on_read_secrets(self, message: ReadSecrets) -> dict[str, bytes]:
        """Reply with the decrypted values of the requested secrets, leaving out those that do not exist."""
        secrets: dict[str, bytes] = {}
        for name in message.names:
            item = await self._store.get(key_of(SECRETS, name))
            if item is not None:
                secrets[name] = item.value
        if secrets and self._secret_keys is not None:
            secrets = await self.ask(self._secret_keys, Decrypt(secrets), timeout=8.0)
        return secrets

    @handles(ReadPiece)
    async def _on_read_piece(self, message: ReadPiece) -> bytes | None:
        """Reply with one piece of a shipped file's archive, or with None if that piece does not exist."""
        key = piece_key(message.version, message.number)
        item = await self._store.get(key)
        if item is None:
            return None
        return await readable_piece(self, key, item.value)

    @handles(IsOutdated)
    async def _on_is_outdated(self, message: IsOutdated) -> bool:
        """Reply whether a running deployment has yet to update or destroy a unit, whose shipped files are then old."""
        item = await self._store.get(key_of(APPS, message.application))
        return item is not None and is_outdated(AppRecord.load(item.value), message.unit)

    @handles(Report)
    def _on_report(self, message: Report) -> None:
        """Queue a unit's new state to be written to the store.

        Once the unit reports the placed version of its file, the volumes that only earlier versions used are released.
        """
        state = message.state
        name = name_on_side(state.unit, state.side)
        if name not in self._units:
            return  # This is a late report of a supervisor that has ended since.
        self._supervisors.note(name, self._shutdown.shown(state))
        self._publish(state.unit)
        placement = self._placements.get(name)
        if placement is not None and placement.hash == state.hash:
            self._volumes.on_current(placement)

    def _publish(self, unit: str) -> None:
        """Queue the state of a unit to be written to the store, once that of each of its sides is known."""
        state = self._supervisors.combined(unit)
        if state is not None:
            self._states.report(state)

    @handles(AwaitPaused)
    async def _on_await_paused(self, message: AwaitPaused) -> str | None:
        """Wait until the routes that depend on a stopping unit are quiet.

        The reply says what is still missing. It is None if no route is paused.
        """
        return await await_held_routes(self, message.endpoint, is_shutdown=self._shutdown.has_begun)

    @handles(AwaitWithdrawn)
    async def _on_await_withdrawn(self, message: AwaitWithdrawn) -> str:
        """Wait until the store shows that a unit is withdrawn from traffic.

        The reply is empty on success. After the timeout, it says what is still missing.
        """
        is_stored = await self._states.await_withdrawn(message.endpoint, message.seconds)
        return "" if is_stored else "the store does not answer"

    @handles(AwaitConfirmed)
    async def _on_await_confirmed(self, message: AwaitConfirmed) -> str:
        """Wait until every ingress has confirmed that it has no more requests for a withdrawn unit.

        The reply is empty on success. After the timeout, it says what is still missing.
        """
        return await Confirmations(self, message.endpoint).wait(message.seconds)

    @handles(WithdrawsInPod)
    def _on_withdraws_in_pod(self, message: WithdrawsInPod) -> None:
        """Note that a unit of a pod is finishing its requests, so that the pod's other units wait for it."""
        self._pod_withdrawals.begin(message.pod, message.unit, message.seconds)

    @handles(AwaitPod)
    async def _on_await_pod(self, message: AwaitPod) -> str:
        """Reply once no other unit of the pod is still finishing requests, since a request may need all of them."""
        await self._pod_withdrawals.finish(message.pod, message.unit)
        return ""

    @handles(Gone)
    async def _on_gone(self, message: Gone) -> None:
        """Stop the supervisor of a unit of which nothing is left, and delete the unit's state and shipped files.

        If the unit was placed here again in the meantime, it gets a new supervisor as soon as the old one has ended.
        """
        name = message.unit
        unit = unit_of(name)
        self._supervisors.stop(name)
        self._states.remove(unit)
        self._publish(unit)
        self._volumes.on_gone(name, self._placements.get(name))
        if self._ports.files is not None:
            self._ports.files.drop(name)
        if name not in self._placements:
            self._states.touch(unit)  # This schedules the deletion of the stored state, unless the other side has one.
        while not self._supervisors.has_ended(name):
            await self.sleep(SUPERVISE_AGAIN_S)
        if name in self._placements and name not in self._units:
            self._supervisors.start(name, may_be_running=False)
        elif unit not in self._supervisors.units:
            self._states.touch(unit)  # Its placement may have been deleted during the wait.
