"""Starts the actors of one host, in production and in the simulator alike.

The caller passes real or simulated ports; this module must not know which.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from actors.agent.agent import Agent, Voters
from actors.agent.server import AgentServer
from actors.events.messages import RECORDER
from actors.events.recorder import EventRecorder
from actors.figures.collector import COLLECTOR, FigureCollector
from actors.figures.monitor import MONITOR, Monitor
from actors.images.cleaner import ImageCleaner
from actors.images.copier import ImageCopier
from actors.images.messages import CLEANER, COPIER
from actors.ingress.address_keeper import AddressKeeper
from actors.ingress.certificate_manager import CertificateManager
from actors.ingress.floating_address import FloatingAddress
from actors.ingress.floating_peers import FloatingPeers
from actors.ingress.ingress import Ingress
from actors.ingress.messages import FLOATING_ADDRESS, INGRESS
from actors.ingress.prober import IngressProber
from actors.ingress.record_keeper import RecordKeeper
from actors.ingress.route_keeper import RouteKeeper
from actors.leader.clones import Clones
from actors.leader.cluster.reach_monitor import ReachMonitor
from actors.leader.cluster.retirements import Retirements
from actors.leader.cluster.surveyor import Surveyor
from actors.leader.cluster.voter_manager import VoterManager
from actors.leader.deployment.file_collector import FileCollector
from actors.leader.deployment.old_containers import OldContainers
from actors.leader.deployment.releases import Releases
from actors.leader.deployment.rollouts import Rollouts
from actors.leader.images.standby_images import StandbyImages
from actors.leader.jobs.timers import Timers
from actors.leader.monitoring.gauges import ClusterGauges
from actors.leader.monitoring.heartbeat import HeartbeatCaller
from actors.leader.monitoring.notifier import Notifier
from actors.leader.updates.reboots import Reboots
from actors.leader.updates.scheduler import Scheduler
from actors.leader.volumes.data_followers import DataFollowers
from actors.leader.volumes.volume_operations import VolumeOperations
from actors.local.departure import Departure
from actors.local.path_watch import PATH_WATCH, PathWatch
from actors.local.volume_watch import VOLUME_WATCH, VolumeWatch
from actors.lock_manager import LockManager
from actors.machine import Identity, Machine
from actors.network.attachments import ATTACHMENTS, Attachments
from actors.network.overlay import NETWORK_ACTOR, NetworkManager
from actors.network.service_names import ServiceNames
from actors.network.service_records import ServiceRecords
from actors.network.subnets import SubnetAllocator
from actors.ports import Ports
from actors.replica.membership import DEPARTURE
from actors.replica.state import PeerSettings
from actors.secret_keys import SecretKeys
from actors.standby.alarm import StandbyAlarm
from actors.standby.copy_keeper import CopyKeeper
from actors.standby.late_backups import LateBackups
from actors.standby.late_writes import LATE_BACKUPS
from actors.standby.messages import COPY_KEEPER
from actors.standby.takeovers import Takeovers
from actors.storage.keeper import StorageKeeper
from actors.storage.lender import LENDER, SnapshotLender
from actors.storage.messages import MOUNTER
from actors.storage.mounter import Mounter
from actors.storage.server import StorageServer
from actors.storage.server_requests import SERVER
from actors.storage.upkeep import VolumeUpkeep
from actors.unit_manager import UnitManager
from actors.update.updater import Updater
from actors.volume_worker import WORKER, VolumeWorker
from argosy.control.agent_control import AgentControl
from argosy.control.control import Control
from argosy.control.rehearsals.rehearser import Rehearser
from argosy.control.table import COMMANDS
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.actor import Ref
from kernel.system import System
from transport.router import Router

from .store_actors import LIMIT, Environment, HostActors, boot_store, founding_snapshot, start_system

__all__ = [
    "LIMIT",
    "Environment",
    "HostActors",
    "boot",
    "boot_agent",
    "boot_replica",
    "founding_snapshot",
    "start_control",
]


def boot_agent(environment: Environment, identity: Identity, seeds: dict[str, str]) -> HostActors:
    """Start the actors of a machine without a vote; ``seeds``: transport addresses of voters, by id."""
    control = partial(start_control, environment, identity.id, identity.version, kind=AgentControl)
    actors = start_system(environment, identity.id, identity.name, control, Agent, seeds)
    actors.router.may_say = partial(_agent_accepts, actors.raft)
    _start_machine(actors, environment.ports, identity)
    return actors


def boot_replica(
    environment: Environment, machine: str, name: str, version: str, settings: PeerSettings | None = None
) -> HostActors:
    """Start a voter's replica of the store alone, with the commands of operators."""
    return boot_store(environment, machine, name, settings, partial(start_control, environment, machine, version))


def start_control(
    environment: Environment,
    machine: str,
    version: str,
    raft: Ref,
    router: Router,
    system: System,
    *,
    kind: type[Control] = Control,
    name: str = "control",
) -> Ref:
    """Start the actor that executes the commands of operators."""
    arguments = machine, environment.cluster, environment.ports, raft, router, environment.authority, version, COMMANDS
    return system.spawn(kind, *arguments, name=name, limit=LIMIT)


def boot(environment: Environment, identity: Identity, settings: PeerSettings | None = None) -> HostActors:
    """Start every actor of a voter."""
    actors = boot_replica(environment, identity.id, identity.name, identity.version, settings)
    system = actors.system
    raft = actors.raft
    router = actors.router
    ports = environment.ports
    assert ports.keyring is not None, "a voter keeps the keys of the secrets"
    actors.secret_keys = system.spawn(
        SecretKeys, identity.id, ports.rng, ports.keyring, raft, router, name="secret-keys", limit=LIMIT
    )
    actors.desk = system.spawn(AgentServer, raft, actors.secret_keys, name="desk", limit=LIMIT)
    if ports.events is not None:
        system.spawn(EventRecorder, identity.id, ports.events, ports.clock, raft, router, name=RECORDER, limit=LIMIT)
    if ports.meter is not None:
        system.spawn(FigureCollector, ports.clock, raft, name=COLLECTOR, limit=LIMIT)
        system.spawn(ClusterGauges, name="gauges", limit=LIMIT)
    _start_machine(actors, ports, identity)
    actors.scheduler = system.spawn(Scheduler, ports, raft, system.find(COLLECTOR), name="scheduler", limit=LIMIT)
    actors.electorate = system.spawn(VoterManager, ports, raft, router, name="electorate", limit=LIMIT)
    actors.timers = system.spawn(Timers, ports, raft, name="timers", limit=LIMIT)
    actors.rollouts = system.spawn(Rollouts, identity.id, ports, raft, router, name="rollouts", limit=LIMIT)
    system.spawn(Releases, identity.id, ports, raft, router, name="releases", limit=LIMIT)
    system.spawn(OldContainers, identity.id, ports, raft, router, name="old-containers", limit=LIMIT)
    system.spawn(Takeovers, identity.id, ports, raft, router, name="takeovers", limit=LIMIT)
    system.spawn(Clones, ports, raft, name="clones", limit=LIMIT)
    system.spawn(VolumeOperations, identity.id, ports, raft, router, name="volume-operations", limit=LIMIT)
    if ports.proxy is not None:
        system.spawn(RouteKeeper, ports, raft, name="routes", limit=LIMIT)
    if ports.announcer is not None:
        system.spawn(FloatingPeers, ports, raft, name="floating-peers", limit=LIMIT)
    if ports.providers is not None:
        steering = identity.id, environment.cluster, ports.providers, ports, raft, router
        system.spawn(AddressKeeper, *steering, name="address-keeper", limit=LIMIT)
        system.spawn(RecordKeeper, *steering, name="record-keeper", limit=LIMIT)
        system.spawn(IngressProber, *steering, name="ingress-prober", limit=LIMIT)
    system.spawn(ServiceRecords, ports, raft, name="service-records", limit=LIMIT)
    if ports.issuer is not None:
        system.spawn(CertificateManager, ports, raft, environment.cluster, name="certificates", limit=LIMIT)
    if ports.sender is not None:
        system.spawn(Notifier, environment.cluster, ports.sender, ports, raft, name="notifier", limit=LIMIT)
        system.spawn(HeartbeatCaller, environment.cluster, ports.sender, ports, raft, name="heartbeat", limit=LIMIT)
    if ports.sender is not None and ports.alarm is not None:
        alarm = identity.id, environment.cluster, ports.sender, ports.alarm, ports.clock, raft, router
        system.spawn(StandbyAlarm, *alarm, name="standby-alarm", limit=LIMIT)
    if ports.volumes is not None:
        system.spawn(LateBackups, environment.cluster, ports.volumes, ports, raft, name=LATE_BACKUPS, limit=LIMIT)
    if (servers := ports.storage_servers) is not None:
        system.spawn(StorageKeeper, identity.id, servers, ports, raft, router, name="storage-keeper", limit=LIMIT)
    system.spawn(VolumeUpkeep, identity.id, ports, raft, router, name="volume-upkeep", limit=LIMIT)
    system.spawn(StandbyImages, identity.id, ports, raft, router, name="standby-images", limit=LIMIT)
    if ports.volumes is not None and ports.warm_copies is not None:
        system.spawn(CopyKeeper, ports.volumes, ports.warm_copies, ports.clock, raft, name=COPY_KEEPER, limit=LIMIT)
    system.spawn(Surveyor, identity.id, ports, raft, router, name="surveyor", limit=LIMIT)
    system.spawn(DataFollowers, identity.id, ports, raft, router, name="data-followers", limit=LIMIT)
    system.spawn(Reboots, ports, raft, name="reboots", limit=LIMIT)
    system.spawn(Retirements, ports, raft, name="retirements", limit=LIMIT)
    system.spawn(Rehearser, ports, raft, name="rehearsals", limit=LIMIT)
    system.spawn(FileCollector, ports, raft, name="files", limit=LIMIT)
    system.spawn(SubnetAllocator, ports, raft, name="subnets", limit=LIMIT)
    system.spawn(ReachMonitor, identity.id, ports, raft, router, name="reach", limit=LIMIT)
    return actors


def _unit_specs(system: System) -> list[UnitSpec]:
    """Return the parsed files of this machine's units."""
    running = (mailbox.actor for mailbox in system.mailboxes())
    return [actor.service.spec for actor in running if isinstance(actor, UnitManager) and actor.service is not None]


def _start_machine(actors: HostActors, ports: Ports, identity: Identity) -> None:
    """Start the actors that run units and install updates, on a machine with a vote or without."""
    system = actors.system
    raft = actors.raft
    if ports.proxy is not None:  # before the machine, whose units look for it
        system.spawn(
            Ingress, identity, ports.proxy, raft, ports.local_addresses, ports.clock.wall, name=INGRESS, limit=LIMIT
        )
    if ports.announcer is not None:  # likewise
        system.spawn(FloatingAddress, identity, ports.announcer, raft, name=FLOATING_ADDRESS, limit=LIMIT)
    if ports.storage_servers is not None:  # likewise
        system.spawn(
            StorageServer, identity.id, ports.storage_servers, ports.clock, raft, ports.slots, name=SERVER, limit=LIMIT
        )
    if ports.replicated is not None:  # likewise
        system.spawn(Mounter, identity.id, actors.desk is not None, ports.replicated, raft, name=MOUNTER, limit=LIMIT)
        system.spawn(SnapshotLender, identity.id, ports.replicated, raft, name=LENDER, limit=LIMIT)
    if ports.images is not None:  # likewise
        is_member = actors.desk is not None
        router = actors.router
        system.spawn(
            ImageCopier, identity.id, is_member, ports.images, ports.rng, raft, router, name=COPIER, limit=LIMIT
        )
        system.spawn(ImageCleaner, identity.id, ports.images, ports.clock, raft, router, name=CLEANER, limit=LIMIT)
    if ports.presence is not None:  # likewise
        system.spawn(VolumeWatch, identity.id, ports.presence, raft, name=VOLUME_WATCH, limit=LIMIT)
    if ports.paths is not None:  # likewise
        system.spawn(PathWatch, ports.paths, partial(_unit_specs, system), name=PATH_WATCH, limit=LIMIT)
    actors.machine = system.spawn(Machine, identity, ports, raft, actors.secret_keys, name="machine", limit=LIMIT)
    system.spawn(Departure, identity.id, ports, actors.router, actors.machine, name=DEPARTURE, limit=LIMIT)
    if ports.network is not None and ports.bridge is not None and ports.containers is not None:
        parts = ports.network, ports.bridge, ports.containers
        system.spawn(Attachments, identity.id, *parts, raft, name=ATTACHMENTS, limit=LIMIT)
    actors.lock_manager = system.spawn(LockManager, identity.name, ports, raft, name="lock-manager", limit=LIMIT)
    actors.updater = system.spawn(Updater, identity, ports, raft, actors.router, name="updater", limit=LIMIT)
    if ports.meter is not None:
        system.spawn(Monitor, identity.id, ports.meter, ports.clock, raft, actors.router, name=MONITOR, limit=LIMIT)
    if ports.names is not None:
        system.spawn(ServiceNames, ports, raft, actors.desk is not None, identity.id, name="names", limit=LIMIT)
    if ports.volumes is not None:
        system.spawn(
            VolumeWorker,
            identity.id,
            ports.volumes,
            ports.rng,
            actors.router,
            ports.replicated,
            ports.pauses,
            name=WORKER,
            limit=LIMIT,
        )
    if ports.network is not None:
        system.spawn(NetworkManager, identity.id, ports.network, raft, name=NETWORK_ACTOR, limit=LIMIT)


def _agent_accepts(raft: Any, machine: str, path: str, message: Any) -> bool:
    """Whether an agent accepts a message: the sender must be a member, as far as the agent knows."""
    known: Voters = raft.view
    return known.status is None or machine in known.status.voters or machine in known.status.learners
