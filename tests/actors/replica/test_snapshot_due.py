"""When a snapshot is due, and at which pace it is written."""

from __future__ import annotations

import pytest

from actors.replica.snapshots import WRITE_BYTES, log_bytes_due
from actors.replica.state import PeerSettings
from argosy_core.store import snapshot
from argosy_core.store.journal import PART
from kernel.time_share import TimeShare

from .peers import Cluster


@pytest.mark.parametrize(("store_mib", "log_mib"), [(100, 100), (256, 256), (1_000, 256), (2_048, 512)])
def test_a_store_is_written_once_for_as_much_log_unless_that_takes_too_much_memory(
    store_mib: int, log_mib: int
) -> None:
    assert log_bytes_due(store_mib * 2**20) == log_mib * 2**20


def test_a_busy_peer_writes_several_chunks_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(TimeShare, "has_time", True)
    cluster = Cluster("a", settings=PeerSettings(snapshot_entries=40))
    with cluster.world:
        disk, sizes = cluster.machines[cluster.leader()].disk, []
        real = disk.submit

        def submit(operations, done, if_room=False):
            sizes.extend(len(one[3]) for one in operations if one[0] == "write" and one[1].endswith(PART))
            real(operations, done, if_room)

        disk.submit = submit
        for number in range(40):
            cluster.put("a", b"%d" % number, bytes([number]) * 100_000)
            cluster.world.run(0.1)
        name = snapshot.file_name(cluster.peer("a").snapshots.index)
        _, store = snapshot.load(name, bytes(disk.read(name)))
        assert all(store.live[b"%d" % number].value == bytes([number]) * 100_000 for number in range(30))
        assert len(sizes) > 1 and all(WRITE_BYTES <= size < 1.5 * WRITE_BYTES for size in sizes[:-1])
