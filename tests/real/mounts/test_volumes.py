"""The port for replicated volumes, with the clients that this kernel allows; test_kernel.py repeats it in another."""

from __future__ import annotations

import errno
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network
from argosy.drivers.ceph import helper
from argosy.drivers.ceph.clients import block, shared, writeback
from argosy.drivers.ceph.clients.mount_table import mount_at
from argosy.drivers.ceph.clients.place import Place
from argosy.drivers.ceph.clients.programs import ENVIRONMENT
from argosy.drivers.ceph.clients.volumes import CephVolumes
from argosy.host import removal
from kernel.ports.replicated import Attachment, StorageError, StorageTimeout, Stored, successor

from ...waiting import wait_until
from ..network.current_engine import unpacked

MIB = 1 << 20
only_block = pytest.mark.parametrize("volume", ["block"], indirect=True)


def mounted(port: CephVolumes, volume: Stored, sync: bool = True) -> Path:
    port.create(volume, 32 * MIB)
    port.attach(volume)
    return Path(port.mount(volume, sync))


def assert_guarded(path: Path) -> None:
    with pytest.raises(OSError, match="Too many levels"):
        os.listdir(path)
    assert subprocess.run(["mkdir", "-p", path], capture_output=True, check=False).returncode


@contextmanager
def copied_mounts() -> Iterator[None]:
    """Keep a private copy of all present mounts, as each machine does that another test starts at this moment."""
    command = ["unshare", "--mount", "sh", "-c", "echo; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        yield


def test_a_volume_is_adopted_moved_and_deleted(machine, volume, tmp_path, monkeypatch) -> None:
    first, second = machine("a"), machine("b")
    assert first.missing() == ""
    assert_guarded(Path(first.path(volume)))
    first.create(volume, 32 * MIB)
    client = first.attach(volume)
    assert_guarded(Path(first.path(volume)))
    path = Path(first.mount(volume, sync=False))
    assert os.listdir(path) == []
    (path / "file").write_text("not synced")
    (tmp_path / "bound here").mkdir()
    subprocess.run(["mount", "--bind", path, tmp_path / "bound here"], check=True)
    first.close()

    restarted = machine("a")
    assert restarted.attachments() == [Attachment(volume, client, is_mounted=True)]
    assert restarted.attach(volume) == client
    with pytest.raises(StorageError, match="still attached"):
        second.delete(volume)
    with copied_mounts(), monkeypatch.context() as patch:
        drop_copies = Place.drop_copies

        def drop_all_copies(place: Place) -> None:
            """Argosy removes only its own mount points.  A copy at that of the test would keep the client running."""
            (tmp_path / "bound here").rmdir()  # fails unless it was unmounted here
            drop_copies(place)

        patch.setattr(Place, "drop_copies", drop_all_copies)
        restarted.detach(volume)
    assert restarted.attachments() == []
    assert mount_at(tmp_path / "bound here") is None
    assert_guarded(path)

    assert (mounted(second, volume) / "file").read_text() == "not synced"
    second.take_snapshot(volume, "last")
    second.detach(volume)
    second.delete(volume)
    second.delete(volume)
    with pytest.raises(StorageError, match="could not be attached"):
        second.attach(volume)


def test_a_fenced_machine_cannot_write_and_can_return(machine, volume) -> None:
    old, new = machine("a"), machine("b")
    with (mounted(old, volume) / "file").open("wb", buffering=0) as file:
        file.write(b"before")
        new.fence([old.attach(volume)])
        path = mounted(new, volume)
        with pytest.raises(OSError, match="Errno"):
            file.write(b", too late")
        assert old.attachments()[0].problem == "the storage has fenced its client"
        old.detach(volume, force=True)
        assert (path / "file").read_text() == "before"
        (path / "file").write_text("after")
        new.detach(volume)
        assert (mounted(old, volume) / "file").read_text() == "after"
        with suppress(OSError):
            file.close()


def test_a_volume_that_a_container_holds_is_not_called_detached(machine, volume, tmp_path, monkeypatch) -> None:
    port = machine("a")
    path = mounted(port, volume)
    (tmp_path / "inside").mkdir()
    apart = ["unshare", "--mount", "sh", "-c"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with copied_mounts():
        holding = [*apart, 'mount --bind "$0" "$1"; echo; cat', path, tmp_path / "inside"]
        with subprocess.Popen(holding, **pipes) as container, monkeypatch.context() as patch:
            container.stdout.readline()
            patch.setattr(block if volume.kind == "block" else shared, "END_S", 0.5)
            with pytest.raises(StorageError, match="still in use"):
                port.detach(volume)
        port.detach(volume)
    assert port.attachments() == []


def test_the_first_write_after_a_snapshot_is_not_in_it(machine, volume) -> None:
    home, snapshot = machine("a"), volume._replace(snapshot="before")
    path = mounted(home, volume)
    home.mount(volume, sync=False)
    with (path / "log").open("wb", buffering=0) as log:
        log.write(b"old")
        subprocess.run(["sync", "-f", path], check=True)
        home.take_snapshot(volume, "before")
        os.pwrite(log.fileno(), b"new", 0)
        os.fdatasync(log.fileno())
    home.attach(snapshot)
    assert Path(home.mount(snapshot), "log").read_bytes() == b"old"


def test_snapshots_are_read_elsewhere_and_rolled_back(machine, volume) -> None:
    home, other = machine("a"), machine("b")
    path, snapshot = mounted(home, volume), volume._replace(snapshot="before")
    content = os.urandom(MIB) + bytes(MIB) + b"end"
    (path / "table").write_bytes(content)
    (path / "same").write_text("same")
    os.chown(path / "table", 70, 70)
    before = (path / "table").stat()
    subprocess.run(["sync", "-f", path], check=True)
    other.take_snapshot(volume, "before")
    (path / "table").write_bytes(os.urandom(len(content)))
    os.utime(path / "table", ns=(before.st_atime_ns, before.st_mtime_ns))
    (path / "new").touch()
    other.take_snapshot(volume, "before")
    assert [one.name for one in other.snapshots(volume)] == ["before"]

    other.attach(snapshot)
    copy = Path(other.mount(snapshot))
    assert (copy / "table").read_bytes() == content
    with pytest.raises(OSError, match="Read-only"):
        (copy / "new").touch()
    with pytest.raises(StorageError, match="@absent"):
        home.roll_back(volume, "absent")
    listed = set()
    home.roll_back(volume, "before", lambda _: listed.update(one.volume for one in home.attachments()) or True)
    assert listed == {volume}, "a listed snapshot without a holder would be detached"
    assert sorted(os.listdir(path)) == ["same", "table"]
    assert ((path / "table").read_bytes(), (path / "table").stat().st_uid) == (content, 70)
    assert "sync" in mount_at(path.parent).options
    assert [one.volume for one in home.attachments()] == [volume]
    home.delete_snapshot(volume, "before")
    home.delete_snapshot(volume, "before")  # it can be repeated
    assert home.snapshots(volume) == []


def images_of(port: CephVolumes, volume: Stored) -> list[str]:
    return sorted(port._helper.ask(list[str], "block", "names", volume.name))


def returned_to(port: CephVolumes, volume: Stored, snapshot: str, kept_as: str) -> tuple[Stored, Path]:
    """The steps of a restore from a snapshot."""
    clone = Stored(successor(volume.name, os.urandom(3).hex()))
    for _ in range(2):
        port.clone(volume._replace(snapshot=snapshot), clone.name)
    port.detach(volume)
    port.take_snapshot(volume, kept_as)
    port.attach(clone)
    return clone, Path(port.mount(clone))


@only_block
def test_a_clone_replaces_a_volume_and_inherits_its_snapshots(machine, volume) -> None:
    port, other = machine("a"), machine("b")
    path, first, second = mounted(port, volume), os.urandom(5 * MIB), os.urandom(5 * MIB)
    (path / "table").write_bytes(first)
    port.take_snapshot(volume, "first")
    (path / "table").write_bytes(second)
    clone, path = returned_to(port, volume, "first", "second")
    assert (path / "table").read_bytes() == first
    (path / "more").write_text("third")

    again, path = returned_to(port, clone, "second", "third")
    other.take_snapshot(again, "fourth")
    (path / "during").write_bytes(first)
    other.consolidate(again)
    assert [one.name for one in other.snapshots(again)] == ["first", "fourth", "second", "third"]
    for name, files in (("first", {"table": first}), ("third", {"table": first, "more": b"third"})):
        other.attach(snapshot := again._replace(snapshot=name))
        assert {one.name: one.read_bytes() for one in Path(other.mount(snapshot)).iterdir()} == files
        other.detach(snapshot)
    for name in ("first", "second", "third"):
        other.delete_snapshot(again, name)
    other.consolidate(again)
    assert images_of(port, volume) == [again.name]

    port.detach(again)
    other.attach(again)
    path = Path(other.mount(again))
    assert {one.name: one.read_bytes() for one in path.iterdir()} == {"table": second, "during": first}
    other.clone(again._replace(snapshot="fourth"), successor(again.name, "abandoned"))
    other.detach(again)
    port.delete(again)
    assert images_of(port, volume) == []


@only_block
def test_a_machine_that_froze_during_a_return_to_a_snapshot_changes_nothing_when_it_wakes(machine, volume) -> None:
    frozen, port = machine("a"), machine("b")
    path = mounted(port, volume)
    (path / "table").write_text("old")
    port.take_snapshot(volume, "old")
    lost = Stored(successor(volume.name, "dead"))
    frozen.clone(volume._replace(snapshot="old"), lost.name)
    clone, path = returned_to(port, volume, "old", "kept")
    (path / "table").write_text("acknowledged")
    port.take_snapshot(clone, "new")
    again, path = returned_to(port, clone, "new", "kept-too")

    frozen.clone(volume._replace(snapshot="old"), lost.name)
    frozen.take_snapshot(volume, "late")
    for stale in (volume, clone):
        frozen.consolidate(stale)
    frozen.abandon(lost)
    port.detach(again)
    port.attach(again)
    assert Path(port.mount(again), "table").read_text() == "acknowledged"


def test_a_bulk_copy_does_not_wait_for_each_write_and_the_next_host_knows(machine, volume) -> None:
    port = machine("a")
    path = mounted(port, volume)
    port.relax(volume)
    assert "sync" not in mount_at(path.parent).options
    assert [one.is_relaxed for one in machine("a").attachments()] == [True]
    port.mount(volume)
    assert "sync" in mount_at(path.parent).options and not port.attachments()[0].is_relaxed


def test_a_full_volume_refuses_writes(machine, volume) -> None:
    port = machine("a")
    path = mounted(port, volume)
    command = ["dd", "if=/dev/zero", f"of={path}/big", "bs=1M", "count=500"]
    complaint = subprocess.run(command, capture_output=True, text=True, check=False).stderr
    assert os.strerror(errno.ENOSPC if volume.kind == "block" else errno.EDQUOT) in complaint
    assert 24 * MIB < port.usage(volume).size <= 32 * MIB
    wait_until("it shows as full", lambda: port.usage(volume).used > 22 * MIB)


@only_block
def test_trimming_gives_room_back(machine, volume) -> None:
    port = machine("a")
    path = mounted(port, volume)
    (path / "big").write_bytes(os.urandom(20 * MIB))
    port.take_snapshot(volume, "full")
    (path / "big").unlink()
    subprocess.run(["sync", "-f", path], check=True)
    port.trim(volume)
    image = subprocess.check_output(["dd", f"if={mount_at(path.parent).source}", "bs=1M", "iflag=direct"])
    assert image.count(0) > 30 * MIB
    assert 20 * MIB <= port.snapshots(volume)[0].size <= 32 * MIB


@only_block
def test_a_volume_mounts_with_the_coreutils_of_rust(machine, volume, tmp_path, monkeypatch) -> None:
    """Their ``dd`` does not align its buffer for a direct read, in Debian 13 and Ubuntu 26.04."""
    with in_network(Path(f"/proc/{os.getppid()}")):  # This process is in Ceph's namespace, which has no mirror.
        root = unpacked("rust-coreutils", "rust-coreutils", suite="trixie", whole=True)
    libraries = next((root / "usr/lib").glob("*-linux-gnu"))
    loader = next(libraries.glob("ld-linux*"))
    (tmp_path / "dd").write_text(
        f'#!/bin/sh\nexec {loader} --library-path {libraries} {root}/usr/bin/coreutils dd "$@"\n'
    )
    (tmp_path / "dd").chmod(0o755)
    assert subprocess.check_output([tmp_path / "dd", "--version"]).startswith(b"dd 0.0.")
    monkeypatch.setitem(ENVIRONMENT, "PATH", f"{tmp_path}:{ENVIRONMENT['PATH']}")
    port = machine("a")
    (mounted(port, volume) / "file").write_text("kept")
    port.detach(volume)
    assert (mounted(port, volume) / "file").read_text() == "kept"


@only_block
def test_a_damaged_volume_is_never_formatted(machine, volume) -> None:
    port = machine("a")
    device = mount_at(mounted(port, volume).parent).source
    with open(device, "rb"):  # keeps a loop device
        subprocess.run(["umount", device], check=True)
        subprocess.run(["dd", "if=/dev/zero", f"of={device}", "bs=4096", "count=1", "oflag=direct"], check=True)
    assert port.attachments()[0].problem == "it was unmounted"
    with pytest.raises(StorageError, match="bad superblock"):
        mounted(port, volume)
    assert_guarded(Path(port.path(volume)))


@only_block
def test_a_file_system_that_needs_a_manual_check_is_repaired(machine, volume) -> None:
    port = machine("a")
    path = mounted(port, volume)
    (path / "folder").mkdir()
    for name in ("folder/file", "other"):
        (path / name).write_text(name)
    device = mount_at(path.parent).source
    with pytest.raises(StorageError, match="not mounted"):
        port.repair(volume)
    with open(device, "rb"):  # keeps a loop device
        subprocess.run(["umount", device], check=True)
        for damage in ("unlink /data/folder", "ssv state 2"):
            subprocess.run(["debugfs", "-w", "-R", damage, device], check=True)
    with pytest.raises(StorageError) as refusal:
        mounted(port, volume)
    assert refusal.value.errno == errno.EUCLEAN
    assert "WAS MODIFIED" in port.repair(volume)
    assert Path(port.mount(volume), "other").read_text() == "other"
    assert [one.read_text() for one in path.parent.glob("lost+found/*/file")] == ["folder/file"]


@only_block
def test_unsynced_writes_are_stored_soon_even_without_a_host(machine, volume, tmp_path) -> None:
    """Linux itself would wait for 30 s."""

    def is_stored(content: bytes) -> bool:
        image = subprocess.check_output(["dd", f"if={mount.source}", "bs=1M", "iflag=direct", "status=none"])
        return content in image

    def flusher() -> int:
        return Place(path.parents[1]).load().flusher[0]

    port = machine("a")
    path, first, second = mounted(port, volume, sync=False), os.urandom(64), os.urandom(64)
    mount = mount_at(path.parent)
    limits = Path("/sys/class/bdi", mount.device)
    port.close()
    (path / "file").write_bytes(first)
    wait_until("the writeback", lambda: is_stored(first), 20)
    assert int((limits / "max_ratio").read_text()) < 100
    queue = Path("/sys/dev/block", mount.device, "queue/nr_requests")
    assert (int(queue.read_text()) < 10) == mount.source.startswith("/dev/loop"), "an fsync waits behind the queue"
    os.kill(killed := flusher(), signal.SIGKILL)
    (path / "file").write_bytes(second)
    port = machine("a")
    wait_until("another process", lambda: port.keep_writing_back(volume) or flusher() != killed)
    wait_until("the writeback", lambda: is_stored(second), 20)
    last = flusher()
    port.detach(volume)
    wait_until("its end", lambda: not Path(f"/proc/{last}").exists())
    assert not limits.exists() or (limits / "max_ratio").read_text() == "100\n"


@only_block
@pytest.mark.skipif(not any(Path("/sys/class/bdi").glob("*/strict_limit")), reason="it needs Linux 6.2")
def test_a_writer_is_held_back_when_too_much_is_dirty(machine, volume, ceph, monkeypatch) -> None:
    def written() -> int:
        return (path / "big").stat().st_size

    monkeypatch.setattr(writeback, "DIRTY_BYTES_MAX", 8 * MIB)
    port = machine("a")
    port.create(volume, 256 * MIB)
    path = mounted(port, volume, sync=False)
    with (path / "big").open("wb") as file:
        file.write(bytes(MIB))
        port.flush(volume)
        with ceph.frozen("osd"):
            writer = subprocess.Popen(["dd", "if=/dev/zero", "bs=64K", "count=768", "status=none"], stdout=file)
            with pytest.raises(subprocess.TimeoutExpired):
                writer.wait(3)
            assert written() < 32 * MIB
        assert writer.wait() == 0


@only_block
def test_a_snapshot_has_unsynced_writes_only_after_a_flush(machine, volume) -> None:
    def content(name: str) -> list[str]:
        port.attach(snapshot := volume._replace(snapshot=name))
        return [one.read_text() for one in Path(port.mount(snapshot)).iterdir()]

    port = machine("a")
    path = mounted(port, volume)
    port.relax(volume)  # without the periodic writeback
    (path / "upload").write_text("unsynced")
    port.take_snapshot(volume, "early")
    port.flush(volume)
    port.take_snapshot(volume, "flushed")
    assert content("flushed") == ["unsynced"] != content("early")


@only_block
def test_inodes_are_counted(machine, volume) -> None:
    port = machine("a")
    path, before = mounted(port, volume, sync=False), port.usage(volume)
    for number in range(100):
        (path / str(number)).touch()
    assert port.usage(volume).inodes_used == before.inodes_used + 100 < before.inodes


def test_a_mount_that_hangs_is_forced_off(machine, volume, ceph) -> None:
    port = machine("a")
    path = mounted(port, volume)
    client = port.attach(volume)
    (path / "file").write_text("kept")
    with ceph.frozen("osd"), ceph.frozen("mon"), ceph.frozen("mds"):
        writer = subprocess.Popen(["sh", "-c", 'echo; echo lost >"$0"/other', path], stdout=subprocess.PIPE)
        writer.stdout.readline()
        assert port.attachments() == [Attachment(volume, client, is_mounted=True)]
        assert writer.poll() is None
        port.detach(volume, force=True)
        assert port.attachments() == []
        assert_guarded(path)
    port.fence([client])
    writer.communicate()
    assert (mounted(port, volume) / "file").read_text() == "kept"


def test_a_helper_that_hangs_is_replaced(ceph, monkeypatch) -> None:
    connected = helper.Helper()
    connected.configure(ceph.connection)
    try:
        connected.mon({"prefix": "fsid"}, 60)
        connected._process._child.send_signal(signal.SIGSTOP)
        with pytest.raises(StorageTimeout):
            connected.mon({"prefix": "fsid"}, 0.1)
        monkeypatch.setattr(helper, "HUNG_S", 0)
        assert ceph.connection.fsid.encode() in connected.mon({"prefix": "fsid"}, 60)
    finally:
        connected.close()


@only_block
def test_a_journal_is_replayed_with_few_requests(machine, volume) -> None:
    def reads() -> dict[str, int]:
        return {one.name: int((one / "stat").read_text().split()[0]) for one in Path("/sys/dev/block").iterdir()}

    old, new, commits = machine("a"), machine("b"), 300
    old.create(volume, 1 << 30)
    client = old.attach(volume)
    with Path(old.mount(volume), "log").open("wb", buffering=0) as log:
        for _ in range(commits):
            log.write(bytes(4096))
    new.fence([client])
    new.attach(volume)
    before = reads()
    found = Path(new.mount(volume), "log").stat()
    device = f"{os.major(found.st_dev)}:{os.minor(found.st_dev)}"
    assert found.st_size == commits * 4096
    assert reads()[device] - before.get(device, 0) < commits


def test_mistakes_are_refused(machine, ceph) -> None:
    port = machine("a")
    with pytest.raises(StorageError, match="not a valid name"):
        port.create(Stored("../other", "shared"), MIB)
    with pytest.raises(StorageError, match="not the address of one client"):
        port.fence(["10.77.0.1:0/0"])
    port.configure(replace(ceph.connection, user="nobody"))
    with pytest.raises(StorageError, match="cannot connect to the storage at") as refusal:
        port.create(Stored("new"), MIB)
    assert ceph.connection.key not in str(refusal.value)


def test_the_removal_of_the_package_unmounts_and_keeps_the_last_write(machine, volume, tmp_path, monkeypatch) -> None:
    path = mounted(machine("removed"), volume, sync=False)
    (path / "last").write_text("write")
    monkeypatch.setattr(removal, "folder_of_mounts", lambda _: tmp_path / "removed")
    removal.Removal(tmp_path, "", None).unmount_volumes()
    assert_guarded(path)
    other = machine("other")
    other.attach(volume)
    assert Path(other.mount(volume), "last").read_text() == "write"
