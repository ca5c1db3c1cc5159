"""Disks and releases of a small system that does not boot."""

from __future__ import annotations

import filecmp
import json
import os
import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from argosy.drivers.os_image import build, debian, disk, installer
from argosy.drivers.os_image.tools import DISK_TOOLS, ImageError, require, run
from argosy.drivers.slots import artefact, loader, store, verity
from argosy_core.rules.updates import release

from . import systems

SIZES = disk.Sizes(4 * disk.MIB, 16 * disk.MIB)
FILES = {
    debian.LOADER: b"a loader",
    "boot/vmlinuz-1": b"a kernel",
    "boot/initrd.img-1": b"an initrd",
    "usr/data": random.Random(1).randbytes(3 * disk.MIB).hex().encode(),
}


@pytest.fixture(scope="module")
def small(tmp_path_factory: pytest.TempPathFactory) -> Path:
    try:
        require(DISK_TOOLS)
    except ImageError as error:
        pytest.skip(str(error))
    return systems.make(tmp_path_factory.mktemp("system") / "small.squashfs", FILES)


def write(out: Path, system: Path, sizes: disk.Sizes = SIZES) -> Path:
    build.build(out, build.format_of(out), system, sizes, print)
    return out


def test_the_hash_tree_is_read_as_veritysetup_wrote_it(small: Path, tmp_path: Path) -> None:
    tree = verity.read(small)
    run("veritysetup", "verify", f"--hash-offset={tree.offset}", small, small, tree.root)
    assert tree.end == small.stat().st_size
    for size in (0, 10, tree.offset, tree.offset + verity.BLOCK_BYTES):
        (tmp_path / "short").write_bytes(small.read_bytes()[:size])
        with pytest.raises(OSError, match="not a system from 'argosy os build'"):
            verity.read(tmp_path / "short")


def test_a_change_near_the_start_of_a_system_leaves_most_chunks_the_same(small: Path, tmp_path: Path) -> None:
    changed = systems.make(tmp_path / "changed.squashfs", {**FILES, "bin/new": b"shifts the rest" * 20_000})
    old, new = (store.scan(system)[0] for system in (small, changed))
    fetched = sum(size for chunk, size in artefact.chunk_sizes(new).items() if chunk not in old[0].chunks)
    assert fetched < changed.stat().st_size / 10
    manifest = release.manifest_bytes(new)
    assert release.manifest(manifest, release.digest(manifest)) == new


def test_the_partitions_have_what_the_boot_loader_looks_for(small: Path, tmp_path: Path) -> None:
    image = write(tmp_path / "one.img", small)
    parts = json.loads(run("sfdisk", "--json", image))["partitiontable"]["partitions"]
    offsets = {part["name"]: part["start"] * disk.SECTOR_BYTES for part in parts}
    assert list(offsets) == ["efi", "system-a", "system-b", "var"]
    run("cmp", f"--bytes={small.stat().st_size}", f"--ignore-initial=0:{offsets['system-a']}", small, image)
    run("e2fsck", "-fn", f"{image}?offset={offsets['var']}")
    entry = run("mtype", "-i", f"{image}@@{offsets['efi']}", f"::/{loader.ENTRIES}/argosy-A-1.conf")
    assert (loader.running_slot(entry), loader.running_hash(entry)) == ("A", verity.read(small).root)
    assert image.stat().st_blocks * 512 < 32 * disk.MIB, "zeros are not stored"
    assert filecmp.cmp(image, write(tmp_path / "again.img", small), shallow=False)


@pytest.mark.boots
def test_a_qcow2_image_has_the_same_content(small: Path, tmp_path: Path) -> None:
    run("qemu-img", "compare", "-F", "qcow2", write(tmp_path / "a.img", small), write(tmp_path / "a.qcow2", small))


def test_a_system_that_is_too_large_is_refused(small: Path, tmp_path: Path) -> None:
    with pytest.raises(ImageError, match="the system needs 4 MiB, but its partition has only 1 MiB"):
        write(tmp_path / "one.img", small, disk.Sizes(disk.MIB, disk.MIB))
    assert not list(tmp_path.iterdir())


@contextmanager
def attached(file: Path) -> Iterator[Path]:
    name = run("losetup", "--find", "--show", file).strip()
    try:
        yield Path(name)
    finally:
        run("losetup", "--detach", name)


@pytest.fixture
def device(tmp_path: Path) -> Iterator[Path]:
    run("truncate", f"--size={SIZES.total}", tmp_path / "disk")
    with attached(tmp_path / "disk") as made:
        yield made


@pytest.mark.boots
def test_an_installation_destroys_nothing_by_accident(small: Path, device: Path, tmp_path: Path) -> None:
    run("mkfs.ext4", "-q", device)
    before, damaged = run("cksum", device), tmp_path / "damaged"
    damaged.write_bytes(small.read_bytes()[:5000] + b"changed" + small.read_bytes()[5007:])
    with pytest.raises(ImageError, match=r"contains data \(ext4\); --wipe overwrites it"):
        installer.install(device, small, SIZES, {}, wipe=False)
    with pytest.raises(ImageError, match="at least 4354 MiB are needed"):
        installer.install(device, small, disk.Sizes(), {}, wipe=True)
    with pytest.raises(ImageError, match="Verification failed"):
        installer.install(device, damaged, SIZES, {}, wipe=True)
    with pytest.raises(ImageError, match="not a whole disk"):
        installer.install(damaged, small, SIZES, {}, wipe=True)
    with os.fdopen(os.open(device, os.O_RDONLY | os.O_EXCL)), pytest.raises(ImageError, match="is in use"):
        installer.install(device, small, SIZES, {}, wipe=True)
    with attached(write(tmp_path / "older.img", small)), pytest.raises(ImageError, match="named efi, system-a"):
        installer.install(device, small, SIZES, {}, wipe=True)
    assert run("cksum", device) == before
    installer.install(device, small, SIZES, {"user-data": b"hello"}, wipe=True)
    assert run("mtype", "-i", f"{device}@@{disk.MARGIN_BYTES}", "::/user-data") == "hello"
