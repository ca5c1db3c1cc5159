"""Which writes count as those of a container. A shell with its own mounts stands for it."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from argosy.drivers.containers.access.volume_writes import VolumeWrites

from ....waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="it mounts folders")
#: Only the volume is writable, beside the root and a folder in memory.
_SETUP = """
mount --bind root root; mount --bind volume root/data; mount -t tmpfs tmpfs root/run; mount --rbind -o ro /usr root/usr
exec chroot root /bin/sh
"""


class Container:
    def __init__(self, shell: subprocess.Popen[str]) -> None:
        self.pid = shell.pid
        self._shell = shell
        self._writes = VolumeWrites(shell.pid)
        self._marks = 0

    def run(self, script: str) -> None:
        print(f"{script}; echo done", file=self._shell.stdin, flush=True)
        assert self._shell.stdout.readline() == "done\n"

    def look(self) -> set[str]:
        return {Path(path).name for path in self._writes.take([self.pid])}

    def written(self) -> set[str]:
        """Return the names of the files that have been counted up to a further write of the shell itself."""
        self._marks += 1
        mark = f"mark-{self._marks}"
        seen = set()

        def has_mark():
            self.run(f"echo >> /data/{mark}")
            seen.update(self.look())
            return mark in seen

        wait_until("the mark", has_mark)
        return {name for name in seen if not name.startswith("mark-")}


@pytest.fixture
def container(tmp_path):
    for name in ("volume", "root/data", "root/run", "root/usr"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("bin", "lib", "lib64"):
        (tmp_path / "root" / name).symlink_to(f"usr/{name}")
    argv = ["unshare", "--mount", "sh", "-ec", _SETUP]
    with subprocess.Popen(argv, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as shell:
        container = Container(shell)
        container.run("true")
        container.written()
        yield container


def test_only_the_writes_of_its_own_processes_to_a_volume_count(container, tmp_path) -> None:
    (tmp_path / "volume/of a neighbor").write_text("data")
    subprocess.run(["chroot", f"/proc/{container.pid}/root", "sh", "-c", "echo > /data/check"], check=True)
    container.run("echo > /in-the-image; echo > /run/in-memory; echo > '/data/its own'")
    assert container.written() == {"its own"}


def test_the_writes_of_children_that_have_ended_count(container) -> None:
    def is_counted():
        container.run("sh -c 'echo > /data/converted'")
        return "converted" in container.look()

    wait_until("a write", is_counted)


def test_the_watch_goes_on_after_a_flood_of_writes(container) -> None:
    container.run("for n in $(seq 3000); do echo > /data/$n; done")
    container.written()
    container.run("echo > /data/later")
    assert "later" in container.written()
