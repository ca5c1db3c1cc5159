"""Restores of a snapshot that etcd 3.5.16 wrote; ``tests/conformance/test_import.py`` compares with running ones.

Its revisions: 2 and 3 put ``/a/b``, 4 puts and 5 deletes ``gone``, 6 puts ``leased`` with the lease -7, and 7 puts
``/n/0`` to ``/n/9``.  It is compacted at 3.  The users root and ann have the password ``secret``, and ann has the role
guest.
"""

from __future__ import annotations

import errno
import random
from pathlib import Path

import bcrypt
import pytest

from argosy.cli import etcd
from argosy.cli.etcd_flags.parsing import parse
from argosy.cli.etcd_flags.restoring import restore_for_etcd
from argosy.gateway.auth.users import verify_password
from argosy.host import restore as restoring
from argosy.host.config import HostConfig
from argosy.host.data_directory import RESTORING
from argosy.host.etcd_data.bolt import DamagedError
from argosy.host.etcd_data.database import read_database
from argosy.host.membership import HostError
from argosy.host.restore import restore
from argosy.host.snapshot_source import ImportOptions, read_source
from argosy_core.store import auth, commands, snapshot
from argosy_core.store.keyspace import Item
from argosy_core.store.store import Store

FILE = Path(__file__).with_name("etcd-3.5.snapshot")
DATA = FILE.read_bytes()
#: A ``KeyValue`` of the same length as that of ``/n/0``.
RESERVED = b"\n\x09/_argosy/\x10\x07\x18\x07 \x01*\xd3\x04"


def host_in(folder: Path) -> HostConfig:
    return HostConfig(name="one", data_dir=str(folder), private_network=False)


def stored(folder: Path) -> tuple[snapshot.Meta, Store]:
    (file,) = (folder / "raft").iterdir()
    return snapshot.load(str(file), file.read_bytes())


def test_keys_history_and_leases_are_kept(tmp_path: Path) -> None:
    restored = restore(FILE, host_in(tmp_path))
    meta, store = stored(tmp_path)
    assert (restored.revision, restored.keys, store.revision, store.compact_revision) == (7, 12, 7, 3)
    assert store.live[b"/a/b"] == Item(b"2", 2, 3, 2, 0, 0)
    assert [item.value for _, item in store.range(b"gone", revision=4)] == [b"x"]
    assert store.range(b"gone", revision=5) == []
    assert {lease: (held.ttl_ms, held.keys) for lease, held in store.leases.items()} == {
        1: (900_000, set()),
        2: (600_000, {b"leased"}),
    }
    store.apply(0, commands.lease_revoke([2]))
    assert b"leased" not in store.live
    assert meta.index > 0, "a member that joins must be sent the snapshot"


def test_passwords_work_and_a_role_named_guest_gives_nothing_to_anonymous_clients() -> None:
    source = read_source(FILE)
    state = auth.state_of(source.store)
    assert state.enabled
    assert (state.roles, state.users["ann"].roles) == ({"etcd-guest": [("r", b"/a/b", None)]}, ("etcd-guest",))
    assert any("etcd-guest" in note for note in source.notes)
    assert [verify_password(word, state.users["ann"].hash) for word in ("secret", "secret\0", "")] == [
        True,
        False,
        False,
    ]
    assert verify_password("x" * 100, bcrypt.hashpw(b"x" * 72, bcrypt.gensalt(4)).decode())
    assert state.secret != auth.state_of(read_source(FILE).store).secret


def test_members_get_the_same_store_and_other_data_makes_another_cluster(tmp_path: Path) -> None:
    first, second = (read_source(FILE, is_shared=True).store for _ in range(2))
    assert list(first.dump()) == list(second.dump())

    def cluster(folder: str, bump: int) -> str:
        flags = {"name": "a", "data-dir": str(tmp_path / folder), "initial-cluster": "a=https://127.0.0.1:2380"}
        return restore_for_etcd(FILE, flags, ImportOptions(), bump)[0].cluster

    assert cluster("one", 0) == cluster("two", 0) != cluster("bumped", 100)
    assert (stored(tmp_path / "bumped")[1].revision, stored(tmp_path / "bumped")[1].compacted) == (107, 107)


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (b"", "is empty"),
        (b"\x1f\x8b" + DATA, "compressed"),
        (DATA[:100], "truncated"),
        (DATA[:-32], "--skip-hash-check"),
        (DATA[: 8192 + 32], "checksum"),
        (DATA.replace(b"leased", b"LEASED"), "checksum"),
    ],
    ids=["empty", "gzip", "head", "no checksum", "truncated", "changed"],
)
def test_a_damaged_file_is_refused_and_nothing_is_created(data: bytes, error: str, tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(data)
    with pytest.raises(HostError, match=error):
        restore(tmp_path / "file", host_in(tmp_path / "new"))
    assert not (tmp_path / "new").exists()


def test_without_the_checksum_damage_is_still_an_error_and_never_a_crash() -> None:
    for size in (20, 4096, 8192, len(DATA) - 4096):
        with pytest.raises(DamagedError, match="truncated"):
            read_database(DATA[:size], "", 0)
    with pytest.raises(DamagedError, match="reserved"):
        read_database(DATA.replace(b"\n\x04/n/0\x10\x07\x18\x07 \x01*\xd8\x04xxxxx", RESERVED), "", 0)
    draw, refused = random.Random(1), 0
    places = [at for at, byte in enumerate(DATA) if byte not in b"\0x"]
    for _ in range(200):
        data = bytearray(DATA)
        data[draw.choice(places) + draw.randrange(-1, 1)] = draw.randrange(256)
        try:
            read_database(bytes(data), "", 0)
        except DamagedError:
            refused += 1
    assert refused > 20


@pytest.mark.parametrize("is_host", [True, False])
def test_directories_restored_alone_do_not_become_one_cluster_each(
    is_host: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(etcd, "serve_process", lambda *_: 0)
    if is_host:
        restore(FILE, host_in(tmp_path))
    else:
        flags = {"name": "default", "data-dir": str(tmp_path), "initial-advertise-peer-urls": "http://localhost:2380"}
        restore_for_etcd(FILE, flags, ImportOptions(), 0)
    founders = "--initial-cluster=default=http://localhost:2380,other=http://localhost:2390"
    with pytest.raises(HostError, match="was restored as a cluster of one"):
        etcd.run(parse([f"--data-dir={tmp_path}", founders], {}))


def test_a_full_disk_leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(restoring, "_install", fail)
    (tmp_path / "lost+found").mkdir()
    for folder in (tmp_path, tmp_path / "new"):
        with pytest.raises(HostError, match="No space left on device; nothing was restored"):
            restore(FILE, host_in(folder))
    assert [path.name for path in tmp_path.iterdir()] == ["lost+found"]


def test_only_an_unfinished_restore_is_replaced(tmp_path: Path) -> None:
    restore(FILE, host_in(tmp_path))
    with pytest.raises(HostError, match="belongs to a cluster already"):
        restore(FILE, host_in(tmp_path))
    (tmp_path / RESTORING).touch()
    restore(FILE, host_in(tmp_path), bump=5)
    assert stored(tmp_path)[1].revision == 12
    assert not (tmp_path / RESTORING).exists()
    (tmp_path / "theirs/member/snap").mkdir(parents=True)
    with pytest.raises(HostError, match="has data of etcd"):
        restore(FILE, host_in(tmp_path / "theirs"))
