"""How long history lasts: on hosts, and in the program ``etcd``."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from actors.replica import compaction, snapshots
from actors.replica.messages import Propose
from actors.replica.state import PeerSettings
from argosy_core.store import commands, keyspace, retention
from argosy_core.store.retention import AutoCompaction

from .peers import Cluster


class Members(Cluster):
    """Voters that have a leader."""

    def __init__(self, voters: str, settings: PeerSettings) -> None:
        super().__init__(voters, settings=settings)
        self.voters = voters

    @property
    def store(self) -> Any:
        return self.replica(self.leader(self.voters)).store

    def do(self, command: list[Any], times: int = 1, seconds: float = 0.2) -> str | None:
        """Commit a command so many times, and let time pass; returns the code of the last one's error."""
        ref = self.ref(self.leader(self.voters))
        grows = command[0] not in (commands.COMPACT, commands.DELETE)
        futures = [ref.ask(Propose(command, 5.0, bounded=grows), block=False) for _ in range(times)]
        self.world.run(seconds)
        return getattr(futures[-1].error, "code", None)

    def has_limits(self, limits: retention.Limits) -> bool:
        return all(retention.limits_of(self.replica(name).store) == limits for name in self.voters)


@contextmanager
def running(voters: str = "a", **settings: Any) -> Iterator[Members]:
    members = Members(voters, PeerSettings(**settings))
    with members.world:
        members.leader(voters)
        members.world.run(0.5)
        yield members


PUT = commands.put(b"k", b"v")


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ten seconds for ten minutes, and 100 revisions for 10,000."""
    monkeypatch.setattr(retention, "KEPT_MS", 10_000)
    monkeypatch.setattr(retention, "KEPT_REVISIONS", 100)
    monkeypatch.setattr(retention, "EXTEND_FROM", 20)
    monkeypatch.setattr(compaction, "BY_AGE_S", 1.0)


@pytest.mark.usefixtures("small")
def test_a_host_keeps_what_is_recent_and_writes_nothing_while_idle() -> None:
    with running() as members:
        members.do(PUT, 300, 5)
        assert members.has_limits(retention.EXTENDED)
        members.do(PUT, 200, 1)
        assert members.store.compacted == 0
        last = members.raft("a").log.last_index
        members.world.run(6)
        assert members.raft("a").log.last_index == last
        members.do(PUT)
        assert members.store.compact_revision == 301, "the last revision of ten seconds ago"
        members.world.run(11)
        members.do(PUT)
        assert members.store.compact_revision == members.store.revision - 100


@pytest.mark.usefixtures("small")
def test_the_history_of_hosts_has_a_limit_of_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also where no version is superseded."""
    monkeypatch.setattr(retention, "KEPT_BYTES_MAX", 50 * keyspace.REVISION_BYTES)
    with running("abc") as members:
        members.do(["v2_create", "/queue", b"", None, False, True], 80, 1)
        assert {len(members.replica(name).store.events) for name in "abc"} == {46}


@pytest.mark.usefixtures("small")
def test_hosts_leave_the_limits_of_an_operator_alone() -> None:
    with running() as members:
        members.do(commands.set_history(1_000_000, 3_600_000))
        members.do(PUT, 300, 12)
        members.do(PUT)
        assert members.store.compacted == 0


def test_hosts_that_were_restored_from_the_program_etcd_limit_history_again() -> None:
    with running() as members:
        members.do(commands.set_history(*retention.NONE))
        assert members.has_limits(retention.EXTENDED)


def test_etcd_refuses_writes_at_its_quota_until_it_is_told_to_compact() -> None:
    with running(auto_compaction=AutoCompaction(), quota_bytes=20_000) as members:
        assert members.store.keeps_all
        members.do(PUT, 50, 2)
        assert (members.do(PUT), members.store.compacted) == ("no_space", 0)
        assert members.do(commands.compact(members.store.revision)) is None
        assert members.do(PUT) is None


def test_writes_through_v2_do_not_fill_the_quota_of_etcd() -> None:
    """Also after a write through v3."""
    through_v2 = ["v2_set", "/k", b"v", None, False]
    with running(auto_compaction=AutoCompaction(), quota_bytes=20_000) as members:
        members.do(PUT)
        assert [members.do(through_v2, 15) for _ in range(8)] == [None] * 8
        assert 8_000 < members.store.events.size_of_v2 == members.store.history_size <= 10_000


def test_a_few_writes_through_v2_compact_nothing() -> None:
    with running(auto_compaction=AutoCompaction(), quota_bytes=20_000) as members:
        members.do(["v2_set", "/k", b"v", None, False], 3)
        assert [members.do(PUT) for _ in range(45)][-1] == "no_space"
        assert members.store.compacted == 0


@pytest.mark.parametrize("auto", [AutoCompaction(), AutoCompaction(seconds=86_400)])
def test_a_store_of_the_previous_version_never_fills_its_quota_with_history(auto: AutoCompaction) -> None:
    """That version compacted by itself, whatever its flags said.  The keys take most of the quota here."""
    with running(auto_compaction=auto, quota_bytes=40_000) as members:
        members.do(commands.put(b"large", bytes(28_000)))
        members.do(commands.set_history(*retention.INITIAL))
        assert [members.do(PUT, 10) for _ in range(12)] == [None] * 12
        assert len(members.store.events) > 10 and not members.store.keeps_all


def test_compaction_at_a_large_deletion_makes_room() -> None:
    """No later revision can be written while the store is full."""
    with running(auto_compaction=AutoCompaction(seconds=1), quota_bytes=20_000) as members:
        members.do(commands.put(b"large", bytes(30_000)))
        members.do(commands.delete(b"large"), seconds=2.5)
        assert members.store.size == 0 and members.do(PUT) is None


def test_periodic_compaction_keeps_its_period() -> None:
    with running(auto_compaction=AutoCompaction(seconds=4)) as members:
        members.do(PUT, 10, 5)
        assert members.store.compacted == 0
        members.do(PUT, 10, 4)
        assert members.store.compact_revision == 11
        members.world.run(4)
        assert members.store.compact_revision == 21


def test_compaction_by_revisions_keeps_their_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retention, "BY_REVISION_S", 3.0)
    with running(auto_compaction=AutoCompaction(revisions=5)) as members:
        members.do(PUT, 20, 1)
        assert members.store.compacted == 0
        members.world.run(3)
        assert members.store.compact_revision == 16


@pytest.mark.slow("It takes too long for `make test`.")
def test_long_transactions_are_allowed_without_a_new_revision() -> None:
    with running("abc", auto_compaction=AutoCompaction()) as members:
        members.until(lambda: retention.allows_long_txns(members.store), "they are still refused")
        assert members.store.revision == 1


def test_snapshots_get_rarer_as_history_grows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "HISTORY_REVISIONS", 10)
    with running(auto_compaction=AutoCompaction(), snapshot_entries=10) as members:
        indexes = set()
        for _ in range(40):
            members.do(PUT, 10)
            indexes.add(members.peer("a").snapshots.index)
        assert 3 < len(indexes) < 8
