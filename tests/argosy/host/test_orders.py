"""A host's start with an order to take over: it is carried out whole, or the standby stays as it was."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from argosy.cli.commands.clusters.recovery import cluster_recover
from argosy.drivers.storage.lineage import read_lineage
from argosy.host.membership import Membership
from argosy.host.recovery.orders import ORDER_FILE, HostOrders, carry_out_order
from argosy.host.recovery.store import read_state
from argosy_core.rules.cluster.lineage import LINEAGE, Lineage, LostMachine
from argosy_core.rules.records import AuditEntry
from argosy_core.rules.standby.orders import VALID_S, Order
from argosy_core.rules.standby.takeover import TAKEOVER, Plan, ordered
from argosy_core.store import snapshot
from argosy_core.store.protocol import Config
from argosy_core.store.restore import founding_meta
from argosy_core.store.store import Store

AUDIT_KEY = "/_argosy/audit/1"


@pytest.fixture
def first() -> Iterator[socket.socket]:
    """The first server's port, on which nothing listens."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved


@pytest.fixture
def folder(tmp_path: Path, first: socket.socket) -> Path:
    """The directory of the standby m2, with an order."""
    info = tuple((name, (name, f"127.0.0.1:{first.getsockname()[1]}", "")) for name in ("m1", "m2"))
    meta = founding_meta(Config(frozenset({"m1"}), frozenset({"m2"}), info=info))
    (tmp_path / "raft").mkdir()
    (tmp_path / "raft" / snapshot.file_name(meta.index)).write_bytes(snapshot.dump(meta, Store()))
    Membership("m2", "old", secure=False).save(tmp_path)
    (tmp_path / ORDER_FILE).write_bytes(order().dump())
    return tmp_path


def order(age: float = 0.0) -> Order:
    now = time.time() - age
    entry = AuditEntry(now, "sam", "certificate", "", "m2", "standby.takeover", "from m1")
    return Order("old", "m2", ordered(Plan("m2", "m1", ""), "sam", now), AUDIT_KEY, entry)


def start(folder: Path) -> str:
    return carry_out_order(folder, Membership.load(folder))


def has_taken_over(folder: Path) -> bool:
    """The directory must be in one of the two states, and have no order left."""
    membership = Membership.load(folder)
    store, config = read_state(folder, membership)
    signs = {
        membership.cluster != "old",
        config.everyone == {"m2"},
        TAKEOVER in store.live,
        AUDIT_KEY.encode() in store.live,
        LINEAGE in store.live and len(Lineage.load(store.live[LINEAGE].value).recoveries) == 1,
        read_lineage(folder, membership.cluster).replaced == ["old"],
    }
    assert len(signs) == 1 and not (folder / ORDER_FILE).exists()
    return signs.pop()


def fail_rename(patch: pytest.MonkeyPatch, number: int, error: BaseException) -> None:
    replace, left = os.replace, iter(range(number, -100, -1))

    def failing(*paths: Path) -> None:
        if next(left) == 0:
            raise error
        replace(*paths)

    patch.setattr(os, "replace", failing)


#: The renames are those of the lineage, the snapshot, the membership, the old state and the new one.
@pytest.mark.parametrize("rename", range(5))
@pytest.mark.parametrize("returns", [False, True], ids=["off", "returns"])
def test_a_crash_leaves_the_standby_or_the_new_cluster(
    folder: Path, first: socket.socket, rename: int, returns: bool
) -> None:
    with pytest.MonkeyPatch.context() as patch, pytest.raises(KeyboardInterrupt):
        fail_rename(patch, rename, KeyboardInterrupt())
        start(folder)
    if returns:
        first.listen()
    is_dropped = returns and rename < 3
    assert ("still reaches the host of m1" in start(folder)) == is_dropped
    assert has_taken_over(folder) != is_dropped


@pytest.mark.parametrize("rename", range(5))
def test_a_full_disk_leaves_a_host_that_can_start(folder: Path, rename: int, monkeypatch: pytest.MonkeyPatch) -> None:
    fail_rename(monkeypatch, rename, OSError(errno.ENOSPC, "No space left on device"))
    assert ("No space left" in start(folder)) == (rename < 3)
    assert has_taken_over(folder) == (rename >= 3)


@pytest.mark.parametrize(
    ("content", "reason"),
    [(order(2 * VALID_S).dump(), "did not start within 10 minutes"), (b"{", "is damaged")],
    ids=["old", "damaged"],
)
def test_an_order_that_nobody_vouches_for_is_dropped(folder: Path, content: bytes, reason: str) -> None:
    (folder / ORDER_FILE).write_bytes(content)
    assert reason in start(folder)
    assert not has_taken_over(folder)


@pytest.mark.parametrize(("obstacle", "reason"), [("disk", "free some space"), ("first", "still reaches the host")])
def test_a_refused_order_is_not_saved(folder: Path, first: socket.socket, obstacle: str, reason: str) -> None:
    (folder / ORDER_FILE).unlink()
    if obstacle == "first":
        first.listen()
    size = shutil.disk_usage(folder).total if obstacle == "disk" else 0

    async def place() -> Exception:
        orders = HostOrders(folder, Membership.load(folder), Mock(), "")
        result = asyncio.get_running_loop().create_future()
        others = [LostMachine("m1", "m1", f"127.0.0.1:{first.getsockname()[1]}")]
        orders.place(order(), others, size, lambda _, error: result.set_result(error))
        await result
        assert not orders.is_pending
        return result.result()

    assert reason in str(asyncio.run(place()))
    assert not has_taken_over(folder)


def test_the_manual_recovery_of_a_standby_names_the_command(folder: Path) -> None:
    result = CliRunner().invoke(cluster_recover, [f"--data-dir={folder}", "--confirm=m2"], catch_exceptions=False)
    assert result.exit_code == 0 and "'argosy cluster takeover'" in result.output
