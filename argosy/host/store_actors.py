"""Starts a host's access to the store, on which all its other actors build.

The program ``etcd`` needs no more than this, so this module imports none of the fleet's actors.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from actors.agent.messages import removal_request
from actors.leader.cluster.etcd_keys import EtcdKeys
from actors.ports import Ports
from actors.raft_peer import RaftPeer
from actors.replica.etcd_voter import EtcdVoter
from actors.replica.messages import SnapshotChunk, StillMember
from actors.replica.state import PeerSettings, Replica
from argosy_core.rules.records import REMOVED
from argosy_core.store import snapshot
from argosy_core.store.raft import Config, Message
from argosy_core.store.store import Store
from kernel.actor import Actor, Ref
from kernel.dispatch import Dispatcher
from kernel.supervision import RestartLimit
from kernel.system import System
from transport.router import Router

if TYPE_CHECKING:  # ``dataclass`` would resolve a lazy import.
    from argosy.control.call import Authority

#: Starts the actor ``control``, given the actor ``raft``.
type StartControl = Callable[[Ref, Router, System], Ref]
#: Messages that are accepted from a machine which this one does not know as a member.
_FROM_OUTSIDERS = (Message, SnapshotChunk, StillMember)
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


def start_system(
    environment: Environment,
    machine: str,
    name: str,
    start_control: StartControl,
    raft_class: type[Actor],
    setup: object,
) -> HostActors:
    """Start what every host has: access to the store, and the commands of operators."""
    ports = environment.ports
    dispatchers = {"loop": environment.dispatcher, "pool": environment.pool}
    system = System(name, dispatchers, environment.on_fatal)
    router = Router(system, ports.net, environment.dispatcher, machine)
    raft = system.spawn(raft_class, machine, ports, router, setup, name="raft", limit=LIMIT)
    return HostActors(system, router, raft, start_control(raft, router, system))


def boot_store(
    environment: Environment, machine: str, name: str, settings: PeerSettings | None, start_control: StartControl
) -> HostActors:
    """Start a voter's replica of the store."""
    actors = start_system(environment, machine, name, start_control, RaftPeer, settings)
    actors.router.may_say = partial(_voter_accepts, actors.raft, machine)
    if environment.ports.etcd is not None:
        prefix = f"{environment.store_prefix}/{environment.cluster}"
        ports = environment.ports
        raft = actors.raft
        actors.system.spawn(EtcdVoter, machine, prefix, ports.etcd, raft, actors.router, name="etcd", limit=LIMIT)
        actors.system.spawn(EtcdKeys, prefix, ports.etcd, ports, raft, name="etcd-keys", limit=LIMIT)
    return actors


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
