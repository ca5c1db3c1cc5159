"""Raft peers on simulated machines, for tests of what the core alone cannot show."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from actors.ports import Ports
from actors.raft_peer import RaftPeer
from actors.replica.messages import ChangeConfig, Propose
from actors.replica.state import PeerSettings
from argosy_core.store import snapshot
from argosy_core.store.raft import Config
from argosy_core.store.snapshot import Meta
from argosy_core.store.store import Store
from kernel.actor import Ref
from kernel.ports.protocols import DiskError
from kernel.sim import SimDispatcher, SimMachine, World
from kernel.system import System
from transport.router import Router

NAMES = "abcd"
INFO = tuple((name, (name, name, "")) for name in NAMES)
#: Allocating segments of the default size would take most of the time of a short test.
SMALL_SEGMENTS = PeerSettings(segment_bytes=256 * 1024)


class Host:
    """A machine with a Raft peer."""

    def __init__(self, machine: SimMachine, settings: PeerSettings | None = None) -> None:
        assert machine.net is not None
        dispatcher = SimDispatcher(machine)
        self.fatal: list[BaseException] = []
        self.system = System(machine.name, {"loop": dispatcher, "pool": dispatcher}, self.fatal.append)
        router = Router(self.system, machine.net, dispatcher, machine.name)
        machine.net.on_link(router.link_changed)
        ports = Ports(machine, machine, machine.disk, machine.net, None)
        self.peer = self.system.spawn(RaftPeer, machine.name, ports, router, settings, name="raft")


class Cluster:
    """Four machines, of which some are the first voters."""

    def __init__(self, voters: str, seed: int = 1, settings: PeerSettings | None = None) -> None:
        self.world = World(seed)
        settings = settings or SMALL_SEGMENTS
        self.machines = {name: SimMachine(self.world, name, lambda machine: Host(machine, settings)) for name in NAMES}
        config = Config(frozenset(voters), info=INFO)
        first = snapshot.dump(Meta(0, 0, config), Store())
        for machine in self.machines.values():
            machine.disk.install(snapshot.file_name(0), first)
            machine.start()

    def ref(self, name: str) -> Ref:
        """The peer of a machine."""
        ref: Ref = self.machines[name].host.peer
        return ref

    def peer(self, name: str) -> Any:
        """The actor itself, for inspection."""
        return self.ref(name)._mailbox.actor  # type: ignore[union-attr]

    def replica(self, name: str) -> Any:
        """The state that a peer publishes as its view."""
        return self.ref(name).view

    def raft(self, name: str) -> Any:
        """The Raft core of a peer."""
        return self.replica(name).raft

    def leader(self, among: str = "abc") -> str:
        """Wait for a leader, and return its name."""
        self.until(lambda: any(self.leads(name) for name in among), "no leader")
        return next(name for name in among if self.leads(name))

    def put(self, through: str, key: bytes, value: bytes = b"", timeout: float = 5.0) -> Any:
        """The future of a write."""
        return self.ref(through).ask(Propose(["put", key, value, 0], timeout), block=False)

    def until(self, condition: Callable[[], bool], what: str) -> None:
        """Let time pass until a condition holds."""
        assert self.world.run_until(condition, 30), what

    def cut_off(self, name: str) -> None:
        """Partition a machine from all others."""
        rest = [other for other in NAMES if other != name]
        self.world.cut = {(name, other) for other in rest} | {(other, name) for other in rest}

    def leads(self, name: str) -> bool:
        """Whether this machine considers itself leader."""
        return bool(self.replica(name).leads)

    def change(self, verb: str, member: str, expected: Callable[[Config], bool]) -> None:
        """One step of a membership change, through a, tried until it holds there and is complete."""

        def holds() -> bool:
            config = self.raft("a").config
            return expected(config) and not config.outgoing

        for _ in range(50):
            self.ref("a").ask(ChangeConfig(verb, member, (member, member, "")), block=False)
            if self.world.run_until(holds, 0.5):
                return
        raise AssertionError(f"{verb} {member} did not complete")

    def value(self, name: str) -> list[bytes]:
        """What a machine's store has for the key."""
        return [item.value for _, item in self.replica(name).store.range(b"k")]


class HeldDisk:
    """A full disk: operations that may wait for space are held, the others fail."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._disk: Any = cluster.machines[name].disk
        self._real = self._disk.submit
        self._held: list[tuple[Any, Any]] = []
        self._disk.submit = self._submit
        self._disk.full = "disk full: /data/wal could not be written"
        self.refused = 0

    def _submit(self, operations: Any, done: Any, if_room: bool = False) -> None:
        if if_room and not self._held:  # behind held operations it is held too
            self.refused += 1
            self._real([], lambda error: done(error or DiskError("disk full: a piece", full=True)))
        else:
            self._held.append((operations, done))

    def make_room(self) -> None:
        """Free space: run all held operations."""
        self._disk.full = ""
        self._disk.submit = self._real
        for operations, done in self._held:
            self._real(operations, done)
