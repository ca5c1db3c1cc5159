"""Starts the actors of one host, in production and in the simulator alike.

The caller passes real or simulated ports; this module must not know which.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from brain import snapshot
from brain.raft import Config, Message
from brain.store import Store
from fleet.records import REMOVED
from fleet.unitfile.spec import UnitSpec
from kernel.actor import Ref
from kernel.dispatch import Dispatcher
from kernel.supervision import RestartLimit
from kernel.system import System
from transport.router import Router

from .agent.agent import Agent, Voters
from .agent.messages import removal_request
from .agent.server import AgentServer
from .events.messages import RECORDER
from .events.recorder import EventRecorder
from .figures.collector import COLLECTOR, FigureCollector
from .figures.monitor import MONITOR, Monitor
from .images.cleaner import ImageCleaner
from .images.copier import ImageCopier
from .images.messages import CLEANER, COPIER
from .ingress.address_keeper import AddressKeeper
from .ingress.certificate_manager import CertificateManager
from .ingress.floating_address import FloatingAddress
from .ingress.floating_peers import FloatingPeers
from .ingress.ingress import Ingress
from .ingress.messages import FLOATING_ADDRESS, INGRESS
from .ingress.prober import IngressProber
from .ingress.record_keeper import RecordKeeper
from .ingress.route_keeper import RouteKeeper
from .leader.clones import Clones
from .leader.data_followers import DataFollowers
from .leader.etcd_keys import EtcdKeys
from .leader.file_collector import FileCollector
from .leader.gauges import ClusterGauges
from .leader.heartbeat import HeartbeatCaller
from .leader.notifier import Notifier
from .leader.old_containers import OldContainers
from .leader.reach_monitor import ReachMonitor
from .leader.reboots import Reboots
from .leader.releases import Releases
from .leader.retirements import Retirements
from .leader.rollouts import Rollouts
from .leader.scheduler import Scheduler
from .leader.standby_images import StandbyImages
from .leader.surveyor import Surveyor
from .leader.timers import Timers
from .leader.volume_operations import VolumeOperations
from .leader.voter_manager import VoterManager
from .local.departure import Departure
from .local.path_watch import PATH_WATCH, PathWatch
from .local.volume_watch import VOLUME_WATCH, VolumeWatch
from .lock_manager import LockManager
from .machine import Identity, Machine
from .network.attachments import ATTACHMENTS, Attachments
from .network.overlay import NETWORK_ACTOR, NetworkManager
from .network.service_names import ServiceNames
from .network.service_records import ServiceRecords
from .network.subnets import SubnetAllocator
from .operator.agent_control import AgentControl
from .operator.call import Authority
from .operator.control import Control
from .operator.table import COMMANDS
from .ports import Ports
from .raft_peer import RaftPeer
from .rehearsals.rehearser import Rehearser
from .replica.etcd_voter import EtcdVoter
from .replica.membership import DEPARTURE
from .replica.messages import SnapshotChunk, StillMember
from .replica.state import PeerSettings, Replica
from .secret_keys import SecretKeys
from .storage.keeper import StorageKeeper
from .storage.lender import LENDER, SnapshotLender
from .storage.messages import MOUNTER
from .storage.mounter import Mounter
from .storage.server import StorageServer
from .storage.server_requests import SERVER
from .storage.upkeep import VolumeUpkeep
from .unit_manager import UnitManager
from .update.updater import Updater
from .volume_worker import WORKER, VolumeWorker

#: The restart limit of a host's own actors: it allows for occasional kills by chaos tests, and stops a crash loop.
LIMIT = RestartLimit(restarts=10, within=10.0, backoff=0.05)


@dataclass(frozen=True, slots=True)
class Environment:
    """What the actors of a host run on."""

    cluster: str
    ports: Ports
    dispatcher: Dispatcher
    pool: Dispatcher  # for actors that may block
    authority: Authority | None  # None without TLS
    on_fatal: Callable[[BaseException], None]
    #: where the log is kept in an external store
    store_prefix: str = "/argosy"


@dataclass(slots=True)
class HostActors:
    """One host's actors; those of the fleet are missing where only the store runs."""

    system: System
    router: Router
    raft: Ref
    control: Ref
    secret_keys: Ref | None = None
    machine: Ref | None = None
    scheduler: Ref | None = None
    timers: Ref | None = None
    rollouts: Ref | None = None
    desk: Ref | None = None  # the AgentServer, by its path
    electorate: Ref | None = None  # the VoterManager, by its path
    lock_manager: Ref | None = None
    updater: Ref | None = None


def founding_snapshot(members: dict[str, tuple[str, str, str]], voters: frozenset[str]) -> tuple[str, bytes]:
    """(file name, content) from which the first peers of a cluster start.

    ``members``: (name, transport address, client URL) by id.
    """
    config = Config(voters, frozenset(members) - voters, info=tuple(sorted(members.items())))
    return snapshot.file_name(0), snapshot.dump(snapshot.Meta(0, 0, config), Store())


def boot_agent(environment: Environment, identity: Identity, seeds: dict[str, str]) -> HostActors:
    """Start the actors of a machine without a vote; ``seeds``: transport addresses of voters, by id."""
    actors = _start(environment, identity.id, identity.name, identity.version, AgentControl, Agent, seeds)
    actors.router.may_say = partial(_agent_accepts, actors.raft)
    _start_machine(actors, environment.ports, identity)
    return actors


def boot_replica(
    environment: Environment, machine: str, name: str, version: str, settings: PeerSettings | None = None
) -> HostActors:
    """Start a voter's replica of the store alone, with the commands of operators."""
    actors = _start(environment, machine, name, version, Control, RaftPeer, settings)
    actors.router.may_say = partial(_voter_accepts, actors.raft, machine)
    if environment.ports.etcd is not None:
        prefix = f"{environment.store_prefix}/{environment.cluster}"
        ports = environment.ports
        raft = actors.raft
        actors.system.spawn(EtcdVoter, machine, prefix, ports.etcd, raft, actors.router, name="etcd", limit=LIMIT)
        actors.system.spawn(EtcdKeys, prefix, ports.etcd, ports, raft, name="etcd-keys", limit=LIMIT)
    return actors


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
    if (servers := ports.storage_servers) is not None:
        system.spawn(StorageKeeper, identity.id, servers, ports, raft, router, name="storage-keeper", limit=LIMIT)
    system.spawn(VolumeUpkeep, identity.id, ports, raft, router, name="volume-upkeep", limit=LIMIT)
    system.spawn(StandbyImages, identity.id, ports, raft, router, name="standby-images", limit=LIMIT)
    system.spawn(Surveyor, identity.id, ports, raft, router, name="surveyor", limit=LIMIT)
    system.spawn(DataFollowers, identity.id, ports, raft, router, name="data-followers", limit=LIMIT)
    system.spawn(Reboots, ports, raft, name="reboots", limit=LIMIT)
    system.spawn(Retirements, ports, raft, name="retirements", limit=LIMIT)
    system.spawn(Rehearser, ports, raft, name="rehearsals", limit=LIMIT)
    system.spawn(FileCollector, ports, raft, name="files", limit=LIMIT)
    system.spawn(SubnetAllocator, ports, raft, name="subnets", limit=LIMIT)
    system.spawn(ReachMonitor, identity.id, ports, raft, router, name="reach", limit=LIMIT)
    return actors


def _start(
    environment: Environment,
    machine: str,
    name: str,
    version: str,
    control_class: type[Control],
    raft_class: type[Agent] | type[RaftPeer],
    *raft_arguments: Any,
) -> HostActors:
    """Start what every host has: access to the store, and the commands of operators."""
    ports = environment.ports
    dispatchers = {"loop": environment.dispatcher, "pool": environment.pool}
    system = System(name, dispatchers, environment.on_fatal)
    router = Router(system, ports.net, environment.dispatcher, machine)
    raft = system.spawn(raft_class, machine, ports, router, *raft_arguments, name="raft", limit=LIMIT)
    control = system.spawn(
        control_class,
        machine,
        environment.cluster,
        ports,
        raft,
        router,
        environment.authority,
        version,
        COMMANDS,
        name="control",
        limit=LIMIT,
    )
    return HostActors(system, router, raft, control)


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


#: Messages that are accepted from a machine which this one does not know as a member.
_FROM_OUTSIDERS = (Message, SnapshotChunk, StillMember)


def _agent_accepts(raft: Any, machine: str, path: str, message: Any) -> bool:
    """Whether an agent accepts a message: the sender must be a member, as far as the agent knows."""
    known: Voters = raft.view
    return known.status is None or machine in known.status.voters or machine in known.status.learners


def _voter_accepts(raft: Any, here: str, machine: str, path: str, message: Any) -> bool:
    """Whether a voter accepts a message: a machine that was removed still has its certificate.

    Raft's own messages are accepted from anybody else: a peer that was away does not know its new members yet (4.2.3).
    """
    replica: Replica = raft.view
    if REMOVED + machine.encode() in replica.store.live:
        if path == "desk":
            return bool(message == removal_request(machine))
        return path == "raft" and isinstance(message, StillMember)
    if path == "raft" and isinstance(message, _FROM_OUTSIDERS):
        return True
    members = replica.raft.config.everyone
    return machine in members or here not in members
