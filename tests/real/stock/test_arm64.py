"""The package for arm64, under qemu-user."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from .. import namespaces
from ..network.current_engine import unpacked
from . import packages
from .trees import run

#: Gives this mount namespace the package, and Debian's libraries for arm64.
MOUNTS = """mkdir lib
ln -s "$1/usr/aarch64-linux-gnu/lib" lib/aarch64-linux-gnu
ln -s aarch64-linux-gnu/ld-linux-aarch64.so.1 lib/
mount -t overlay -o "lowerdir=$PWD/lib:/usr/lib" overlay /usr/lib
mount --bind root/opt /opt
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /sys/fs/cgroup
ip link set lo up
exec unshare --map-root-user --mount sh -ec "$2" sh "$1"
"""
#: Since Linux 6.7 a user namespace has its own table of emulators, so this machine's stays as it is.
HOST = r"""mkdir formats
mount -t binfmt_misc binfmt_misc formats
printf %s ":arm64:M:18:\xb7\x00::$1/usr/bin/qemu-aarch64:F" > formats/register
argosy="/opt/argosy/bin/argosy --timeout=300 --endpoint=unix://$PWD/data/argosy.sock"
/opt/argosy/bin/argosy start --bootstrap --name=arm --data-dir=data --supervisor=built-in >&2 &
until test -S data/argosy.sock; do kill -0 $!; sleep 0.2; done
$argosy unit start ./says.service >&2
until test -s said; do kill -0 $!; sleep 0.2; done
$argosy unit list --json
"""
UNIT = """[Service]
ExecStart=/opt/argosy/bin/python3 -uc "import bz2, ctypes, lzma, platform, pyexpat, signal, sqlite3; print(platform.machine()); signal.pause()"
StandardOutput=file:{folder}/said
[X-Argosy]
OnPartition=keep
"""


def test_an_arm64_host_runs_a_unit(tmp_path: Path) -> None:
    if reason := namespaces.missing():
        pytest.skip(reason)
    if tuple(map(int, re.findall(r"\d+", run("uname", "-r"))[:2])) < (6, 7):
        pytest.skip("an emulator for one namespace needs Linux 6.7")
    libraries = (f"{name}-arm64-cross" for name in ("libc6", "libgcc-s1", "libstdc++6"))
    emulator = unpacked("arm64", "qemu-user", *libraries, suite="trixie")
    run("dpkg-deb", "--extract", packages.current("arm64"), tmp_path / "root")
    (tmp_path / "says.service").write_text(UNIT.format(folder=tmp_path))
    apart = (
        "env",
        "-i",
        f"HOME={tmp_path}",
        "PATH=/usr/sbin:/usr/bin",
        "unshare",
        "--net",
        "--pid",
        "--kill-child",
        "--mount-proc",
    )
    (unit,) = json.loads(run(*apart, "sh", "-ec", MOUNTS, "sh", emulator, HOST, cwd=tmp_path))
    assert (unit["machine"], unit["sub"]) == ("arm", "running")
    assert (tmp_path / "said").read_text() == "aarch64\n"
