"""Which paths a reboot erases, on real mounts in a namespace of their own."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")

MOUNTS = """
new() { mkdir -p "$2"; mount -t "$1" none "$2"; }
overlay() {
    mkdir -p "$1" "$2/upper" "$2/work"
    mount -t overlay -o "lowerdir=$PWD/lower,upperdir=$PWD/$2/upper,workdir=$PWD/$2/work" overlay "$1"
}
mkdir lower disk early-disk
truncate -s 16M disk.img
mkfs.ext4 -q -m 0 disk.img
mount -o loop disk.img disk
new tmpfs tmpfs
new ramfs ramfs
overlay on-tmpfs tmpfs/layer
overlay on-disk disk/layer

# As after switch_root, the paths of these upper layers lead nowhere, or to another file system.
new tmpfs initrd
overlay root initrd
overlay decoy initrd/decoy
umount -l initrd
mkdir -p initrd/decoy/upper
mount --bind disk early-disk
overlay root/srv early-disk/srv
umount -l early-disk

mkdir root/opt
mount --bind disk root/opt
new tmpfs covered/inner
mkdir disk/inner
mount --bind disk covered
ln -s ../tmpfs/missing disk/to-memory
ln -s ../disk tmpfs/to-disk
touch tmpfs/file
mkfifo tmpfs/pipe
exec "$@"
"""
PROGRAM = (
    "import sys; from argosy.drivers.volumes.volatility import volatile_among; print(*volatile_among(sys.argv[1:]))"
)
ERASED = "tmpfs tmpfs/file tmpfs/not/yet ramfs on-tmpfs/data root/data decoy disk/to-memory/data".split()
KEPT = "disk disk/not/yet on-disk/data root/srv/data root/opt/data covered/inner tmpfs/to-disk/data tmpfs/pipe".split()


def test_only_the_paths_in_memory_are_erased(tmp_path: Path) -> None:
    words = ["unshare", "--mount", "sh", "-ec", MOUNTS, "sh", sys.executable, "-c", PROGRAM, *ERASED, *KEPT]
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.stdout.split() == ERASED, done.stderr
