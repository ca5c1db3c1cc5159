"""One machine at a time deletes a replicated volume."""

import pytest

from actors.replica.messages import Propose
from actors.storage import mounter
from argosy_core.rules.records import key_of
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume, VolumeState
from argosy_core.store import commands
from kernel.ports.replicated import StorageError
from kernel.sim import Faults, World

from ..ports.replicated import SimReplicated
from .test_servers import Site


@pytest.mark.parametrize("first_fails", [False, True])
def test_the_others_step_in_only_if_the_first_member_keeps_failing(monkeypatch, first_fails):
    tried = []

    def delete(self, volume):
        tried.append(self._machine.name)
        if first_fails and tried[-1] == tried[0]:
            raise StorageError("its helper does not start")

    monkeypatch.setattr(SimReplicated, "delete", delete)
    monkeypatch.setattr(mounter, "DELETE_AFTER_S", 10.0)
    with World(1, Faults()) as world:
        site = Site(world)
        site.ask("storage.enable")
        world.run(3)
        raft, key = site.fleet.leader().host.raft, key_of(REPLICATED, "data")
        record = ReplicatedVolume("data-1", state=VolumeState.DELETING)
        raft.ask(Propose(commands.put(key, record.dump()), 5.0), block=False)
        world.run(8)
        assert len(set(tried)) == 1 and (key in raft.view.store.live) == first_fails
        site.wait(lambda: key not in raft.view.store.live, 10)


@pytest.mark.parametrize("members", ["m1 m2 m3", "a1 a2 m1"])
def test_a_member_that_cannot_use_the_storage_delays_no_deletion(monkeypatch, members):
    with World(1, Faults()) as world:
        site = Site(world, agents=2)
        site.ask("storage.enable", machines=members.split())
        raft, key = site.fleet.leader().host.raft, key_of(REPLICATED, "data")
        first = StorageCluster.load(raft.view.store.live[CLUSTER].value).members[0].name
        monkeypatch.setattr(SimReplicated, "missing", lambda self: "no client" * (self._machine.name == first))
        world.run(2 * mounter.PROBE_S)
        record = ReplicatedVolume("data-1", state=VolumeState.DELETING)
        written = raft.ask(Propose(commands.put(key, record.dump()), 5.0), block=False)
        world.run(8)
        assert written.get(timeout=0) and key not in raft.view.store.live
