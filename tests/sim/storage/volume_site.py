"""Simulated machines whose units write to replicated volumes, in a storage that somebody else runs."""

from __future__ import annotations

from typing import Any

from actors.replica.messages import Propose
from argosy_core.rules.records import SECRETS, Record, key_of
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, Phase, StorageCluster
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.store import commands
from kernel.sim import World

from ..stage import Stage

DATA = "/var/lib/data"


def unit(storage: str = "block", more: str = "", name: str = "data") -> str:
    """What follows the command of a unit with a replicated state directory."""
    return f"StateDirectory={name}\n[X-Argosy]\nVolumeStorage=/var/lib/{name} {storage}\n{more}\n"


class VolumeSite(Stage):
    def __init__(
        self, world: World, seed: int = 1, agents: int = 0, is_enabled: bool = True, size: int = 3, before: Any = None
    ) -> None:
        super().__init__(world, seed, size, before, agents)
        self.storage = self.fleet.storage
        self.wait(lambda: [row["state"] for row in self.fleet.do("machine.list")] == ["ready"] * (size + agents))
        if is_enabled:
            self.enable()

    def enable(self) -> None:
        self.store(key_of(SECRETS, CLIENT_KEY), b"key")
        self.store(CLUSTER, StorageCluster("f", Phase.READY, external_monitors=("ceph:3300",), external_room=4 << 30))

    @property
    def live(self) -> Any:
        self.wait(self.fleet.leader)
        return self.fleet.leader().host.raft.view.store.live

    def store(self, key: bytes, value: bytes | Record) -> None:
        data = value if isinstance(value, bytes) else value.dump()
        deadline = self.world.now + 60
        while key not in self.live or self.live[key].value != data:
            assert self.world.now < deadline, f"{key!r} is not stored, or is overwritten at once"
            self.fleet.leader().host.raft.ask(Propose(commands.put(key, data), 5.0), block=False)
            self.world.run(0.1)

    def record(self, volume: str = DATA) -> ReplicatedVolume:
        return ReplicatedVolume.load(self.live[key_of(REPLICATED, volume)].value)

    def run(self, **files: str) -> None:
        self.put(**files)
        self.do("unit.start", *files)
        self.wait(lambda: all(map(self.where, files)))

    def writers(self, volume: str = DATA) -> list[str]:
        """The machines from which the storage accepts a write."""
        stored = self.record(volume).stored
        return [one.name for one in self.fleet.machines if self.storage.write(one.name, stored, one.name.encode())]

    def await_move(self, name: str, source: str, seconds: float = 30.0) -> str:
        self.wait(lambda: self.where(name) not in ("", source), seconds)
        return self.where(name)
