"""Slots on real block devices: loop devices with ext4 file systems."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers import boot
from argosy.drivers.slots import loader, loader_port
from argosy.drivers.slots.store import Slots
from argosy_core.rules.updates.release import CHUNK_BYTES, ReleaseError

from ...os import systems
from .test_slots import check_every_cut, image, launched, offer, started, update

DEVICE_BYTES = 8 * 1024 * 1024


def _why_not() -> str:
    """What is missing for a loop device and a mount; the kernel may refuse them, but the tools must exist."""
    if not all(map(shutil.which, ("losetup", "mke2fs", "mksquashfs", "veritysetup"))):
        return "as root: apt-get install mount e2fsprogs squashfs-tools cryptsetup-bin"
    if os.geteuid() != 0:
        return "only root makes loop devices and mounts: run as root"
    tried = subprocess.run(["losetup", "-f"], capture_output=True, text=True, check=False)
    return "" if tried.returncode == 0 else f"this kernel gives no loop device: {tried.stderr.strip()}"


pytestmark = [
    pytest.mark.skipif(bool(_why_not()), reason=_why_not()),
    pytest.mark.slow("It checks what the simulator replaces, and needs no cluster."),
]


@pytest.fixture
def devices(tmp_path: Path) -> Iterator[dict[str, str]]:
    """One for each slot."""
    made = {}
    for slot in boot.SLOTS:
        file = tmp_path / f"device-{slot}"
        file.write_bytes(b"\xff" * DEVICE_BYTES)
        made[slot] = subprocess.run(
            ["losetup", "-f", "--show", str(file)], capture_output=True, text=True, check=True
        ).stdout.strip()
    yield made
    for target in tmp_path.glob("**/*.mounted"):
        subprocess.run(["umount", "--lazy", str(target)], capture_output=True, check=False)
    for device in made.values():
        subprocess.run(["losetup", "-d", device], check=True)


def file_system(folder: Path, name: str, files: dict[str, str], kib: int = 2048) -> Path:
    """An ext4 file system with these files."""
    tree, out = folder / f"content-{name}", folder / f"{name}.ext4"
    for path, text in files.items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)
    subprocess.run(
        ["mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", str(tree), str(out), f"{kib}k"], check=True
    )
    return out


def content(device: str, size: int = DEVICE_BYTES) -> bytes:
    with open(device, "rb") as file:
        return file.read(size)


def restore(device: str, data: bytes) -> None:
    with open(device, "r+b") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


@pytest.mark.thorough("The same test with files runs before each merge.")
@pytest.mark.parametrize("good", [True, False])
def test_a_crash_at_any_point_leaves_a_complete_version_on_a_device(
    tmp_path: Path, devices: dict[str, str], monkeypatch: pytest.MonkeyPatch, good: bool
) -> None:
    """It is the old or the new version, whichever write, sync or rename was the last."""
    place = Slots(tmp_path / "base", devices)
    update(place, offer(place, file_system(tmp_path, "1", {"version": "1"}, 512), "1", 1), True)
    second = offer(place, file_system(tmp_path, "2", {"version": "2"}, 768), "2", 2)
    before = {slot: content(device) for slot, device in devices.items()}

    def restored() -> Slots:
        shutil.rmtree(tmp_path / "home", ignore_errors=True)
        shutil.copytree(tmp_path / "base", tmp_path / "home", symlinks=True)
        for slot, device in devices.items():
            restore(device, before[slot])
        return Slots(tmp_path / "home", devices)

    check_every_cut(monkeypatch, restored, second, good)


def test_only_changed_chunks_are_fetched_and_written_to_a_device(
    tmp_path: Path, devices: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Chunks are copied from the running device; those that are already in place are not written again."""
    place, other = Slots(tmp_path / "home", devices), Slots(tmp_path / "publisher")
    data = bytearray(os.urandom(40 * CHUNK_BYTES + 100))
    (tmp_path / "one").write_bytes(data)
    first = offer(place, tmp_path / "one", "1", 1)
    update(place, first, True)
    update(place, first, True)  # both slots hold it now
    place.chunks.keep_only(set())
    for path in place.chunks.folder.glob("??/*"):
        path.unlink() if path.name != first.manifest else None
    data[7 * CHUNK_BYTES] ^= 1
    (tmp_path / "two").write_bytes(data)
    second = offer(other, tmp_path / "two", "2", 2)
    place.chunks.put(second.manifest, other.chunks.get(second.manifest) or b"")
    [missing] = place.missing(second.manifest)
    place.chunks.put(missing, other.chunks.get(missing) or b"")
    written: list[int] = []
    real = os.pwrite
    monkeypatch.setattr(os, "pwrite", lambda handle, piece, at: written.append(at) or real(handle, piece, at))  # type: ignore[func-returns-value]
    update(place, second, True)
    assert written == [7 * CHUNK_BYTES]
    assert content(devices[place.record().active], len(data)) == bytes(data)


def test_a_device_accepts_only_suitable_releases_that_fit(tmp_path: Path, devices: dict[str, str]) -> None:
    """An oversized release, a file tree, a missing device and a mounted one are refused; the running one stays."""
    place = Slots(tmp_path / "home", devices)
    first = offer(place, file_system(tmp_path, "1", {"version": "1"}), "1", 1)
    update(place, first, True)
    (tmp_path / "large").write_bytes(b"x" * (DEVICE_BYTES + 1))
    with pytest.raises(OSError, match="does not fit"):
        place.write(offer(place, tmp_path / "large", "2", 2))
    with pytest.raises(ReleaseError, match="not a tree of files"):
        place.write(offer(place, image(tmp_path, "3"), "3", 3))
    wrong = Slots(tmp_path / "home", {**devices, "B": str(tmp_path / "large")})
    with pytest.raises(OSError, match="not a block device"):
        wrong.write(offer(place, tmp_path / "1.ext4", "4", 4))
    assert started(place) == "1"
    record = place.record()
    boot.mount(place.folder, "A", record)
    assert (boot.root_of(place.folder, "A", record) / "version").read_text() == "1"
    boot.mount(place.folder, "A", record)  # repeating it is no error
    record.active = "B"
    boot.save(place.folder, record)
    with pytest.raises(OSError, match=r"[Bb]usy"):
        place.write(offer(place, tmp_path / "1.ext4", "5", 5))


@pytest.mark.parametrize(("damaged", "expected"), [(False, "B"), (True, "A")])
@pytest.mark.parametrize("on_device", [True, False])
def test_the_launcher_starts_a_version_from_a_file_system(
    tmp_path: Path, devices: dict[str, str], on_device: bool, damaged: bool, expected: str
) -> None:
    """Mounted read-only, from a device or a file; if the active slot cannot be mounted, the other one is started.

    The slot is damaged before it is ever mounted: a mount lives on in every mount namespace that another test
    creates meanwhile, and keeps its device busy.
    """
    home = tmp_path / "home"
    place = Slots(home, devices if on_device else {})
    marker = tmp_path / "marker"
    program = f"import os\nopen({str(marker)!r}, 'a').write(os.environ['ARGOSY_RELEASE'] + ' ' + os.path.dirname(os.path.dirname(__file__)) + '\\n')\n"
    for version in ("1", "2"):
        made = offer(
            place,
            file_system(tmp_path, version, {"cli/__init__.py": "", "cli/main.py": program, "version": version}),
            version,
            int(version),
        )
        update(place, made, True)
    if damaged:
        target = place.record().slots["B"].source
        os.chmod(target, 0o644)
        restore(target, bytes(65536))
    assert launched(home) == [expected]
    record, root = place.record(), place.folder / f"{expected}.mounted"
    assert marker.read_text() == f"{1 if damaged else 2} {root}\n"
    assert (record.active, record.slots["B"].state) == (expected, "unreadable" if damaged else "ok")
    with pytest.raises(OSError, match="[Rr]ead-only"):
        (root / "x").touch()


def test_a_trial_version_that_cannot_be_mounted_is_abandoned_at_once(tmp_path: Path, devices: dict[str, str]) -> None:
    """It counts as damaged, and the originally installed version is started."""
    home = tmp_path / "home"
    place = Slots(home, devices)
    (tmp_path / "noise").write_bytes(os.urandom(100_000))
    slot = place.write(offer(place, tmp_path / "noise", "7", 7))
    place.change_record(lambda record: record.begin_trial(slot, 60))
    assert launched(home) == [""]
    record = place.record()
    assert not record.trial and next(iter(record.bad.values())).found == "damaged"
    assert "cannot be mounted" in record.last.reason and record.last.result == "failed"


def test_a_new_system_is_written_with_its_kernel_and_tried_by_the_boot_loader(
    tmp_path: Path, devices: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a machine that boots from a system image, with its partitions and the entries of systemd-boot."""
    labels, efi = tmp_path / "labels", tmp_path / "efi"
    labels.mkdir()
    for slot, label in loader.SYSTEMS.items():
        (labels / label).symlink_to(devices[slot])
    (efi / loader.ENTRIES).mkdir(parents=True)
    (efi / loader.ENTRIES / "argosy-A-1.conf").write_text("the first system")
    monkeypatch.setattr(loader, "LABELS", labels)
    loop = asyncio.new_event_loop()
    slots = loader_port.LoaderSlots(loop, tmp_path / "home", efi, "A", lambda: None)
    try:
        with pytest.raises(OSError, match="not a system from"):
            slots.write(offer(slots, file_system(tmp_path, "1", {"version": "1"}), "1.0", 1))
        files = {"boot/vmlinuz-6.1": b"a kernel", "boot/initrd.img-6.1": b"an initrd", "data": os.urandom(10_000)}
        release = offer(slots, systems.make(tmp_path / "2.squashfs", files), "2.0", 2)
        assert slots.write(release) == "B"
        assert content(devices["A"]) == b"\xff" * DEVICE_BYTES, "the running system is not touched"
        assert (efi / loader.kernel("B")).read_text() == "a kernel"
        assert (efi / loader.initrd("B")).read_text() == "an initrd"
        names = [path.name for path in (efi / loader.ENTRIES).iterdir()]
        assert names == ["argosy-A-1.conf"], "it is not started before the updater says so"
        slots.change_record(lambda record: record.begin_trial("B", 60.0))
        assert (efi / loader.ENTRIES / "argosy-B-2+3.conf").exists()
    finally:
        slots.close()
        loop.close()
