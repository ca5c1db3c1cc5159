"""Argosy's own Ceph without hosts: its files, settings and housekeeping, on loopback in a network namespace."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec
import pytest

from argosy.cli.demo.lab.network import in_network
from argosy.drivers.ceph import helper
from argosy.drivers.ceph.clients.volumes import CephVolumes
from argosy.drivers.ceph.servers import config, connection, files, housekeeping, machine, standalone, survey
from argosy.drivers.network.programs import find_program, run_program
from argosy_core.rules.storage import judgement
from argosy_core.rules.storage.cluster import Member, Phase, StorageCluster
from argosy_core.rules.storage.packages import SERVER_PACKAGES
from argosy_core.rules.storage.server_keys import derive_key
from argosy_core.rules.storage.server_port import Setup, Survey
from argosy_core.rules.storage.status import StorageStatus
from kernel.errors import Failed
from kernel.ports.replicated import Connection

from ...waiting import wait_until
from ..network.current_engine import unpacked

GIB = 1 << 30
_PACKAGES = (*SERVER_PACKAGES, "ceph-common", "python3-rados", "python3-rbd", "python3-cephfs")
_PROGRAMS = (*SERVER_PACKAGES, "ceph-authtool", "monmaptool", "crushtool", "ceph", "rados", "python3")
_OFFLINE_TOOLS = ("ceph-objectstore-tool", "ceph-monstore-tool", "osdmaptool")


def ceph_of(suite: str) -> Path:
    """Ceph of another release of Debian.  The first call downloads it, so it must be made outside a laboratory."""
    return unpacked(f"ceph-servers-{suite}", *_PACKAGES, suite=suite, whole=True)


class Lab:
    """Members are given by number.  The first three have monitors."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch, sizes: tuple[int, ...], seed: str) -> None:
        self.folder, self._patch, self._seed = folder, patch, seed
        members = [Member(f"m{n}", f"m{n}", f"127.0.0.{n + 1}", n, size, "", n < 3) for n, size in enumerate(sizes)]
        self.cluster = StorageCluster(str(uuid.uuid4()), members=tuple(members))
        self.files = [files.MemberFiles(folder, self.cluster.fsid, member) for member in members]
        self.daemons: dict[tuple[str, int], subprocess.Popen[bytes]] = {}
        self.ceph, self.housekeeper = connection.Ceph(), housekeeping.Housekeeper()
        self._ports: list[CephVolumes] = []

    def setup(self, number: int, is_settled: bool = False) -> Setup:
        return Setup(self.cluster, self.cluster.members[number], self._seed, is_settled)

    def use(self, suite: str) -> None:
        """From now on, programs and bindings are those of a suite of Debian."""
        root, wrappers = ceph_of(suite), self.folder / suite
        wrappers.mkdir(exist_ok=True)
        for name in (*_PROGRAMS, *_OFFLINE_TOOLS):
            inside = f'mount --bind {root}/usr /usr && exec /usr/bin/{name} "$@"'
            (wrappers / name).write_text(f"""#!/bin/sh\nexec unshare --mount sh -c '{inside}' - "$@"\n""")
            (wrappers / name).chmod(0o755)
        self._patch.setenv("PATH", str(wrappers), prepend=":")
        self._patch.setattr(helper, "SYSTEM_PYTHON", str(wrappers / "python3"))

    def create(self) -> None:
        """Wait until it has its pools."""
        for number, own in enumerate(self.files):
            own.configure(self.setup(number))
            if self.cluster.members[number].is_monitor:
                own.create_monitor(self.setup(number))
                self.start("mon", number)
        self.ceph.connect(self.cluster, "admin", derive_key(self._seed, "client.admin"))
        self.until("a quorum", lambda: self.ceph.run("fsid"))
        for number, own in enumerate(self.files):
            own.create_disk(self.setup(number), self.ceph)
            self.start("osd", number)
        self.until("the disks", lambda: all(disk.is_up for disk in self.survey().disks))
        machine._create_pools(self.ceph, self.cluster)
        self.cluster = msgspec.structs.replace(self.cluster, phase=Phase.READY)

    def start(self, kind: str, number: int) -> None:
        name = str(number) if kind == "osd" else f"s{number}"
        command = [find_program(f"ceph-{kind}"), "-f", "-c", self.files[number].config, "-i", name]
        with (self.folder / f"{kind}{number}.log").open("ab") as log:
            self.daemons[kind, number] = subprocess.Popen(
                ["setpriv", "--pdeathsig=KILL", *command], cwd="/", stdout=log, stderr=log
            )

    def kill(self, kind: str, number: int) -> None:
        daemon = self.daemons.pop((kind, number))
        daemon.kill()
        daemon.wait()

    def survey(self) -> Survey:
        return survey.Surveyor().survey(self.ceph)

    def tend(self, is_settled: bool = False) -> Survey:
        return self.housekeeper.tend(self.setup(0, is_settled), self.ceph, self.files[0].config, self.survey())

    def status(self) -> StorageStatus:
        return judgement.status_of(self.cluster, self.tend(), {})

    def await_clean(self) -> None:
        self.until("clean groups", lambda: (groups := self.tend().groups) and all(one.is_clean for one in groups))

    def read(self, prefix: str, **arguments: Any) -> Any:
        return self.ceph.read(Any, prefix, **arguments)

    def python(self, script: str) -> str:
        """Run a script that has the pool of volumes as ``pool``."""
        opening = f"import rados, rbd\nceph = rados.Rados(conffile='{self.files[0].config}')\nceph.connect()\n"
        # An orderly exit would destroy the library's global objects while its threads still use them.
        closing = "import os\nos._exit(0)"
        program = f"{opening}pool = ceph.open_ioctx('volumes')\n{script}\n{closing}"
        command = [helper.SYSTEM_PYTHON, "-I", "-u", "-c", program]
        return subprocess.check_output(command, text=True, timeout=600)

    def tool(self, *words: str) -> str:
        return run_program([words[0], "-c", str(self.files[0].config), *words[1:]])

    def port(self) -> CephVolumes:
        """The volumes of another machine."""
        cluster, port = self.cluster, CephVolumes(self.folder / f"mounts{len(self._ports)}")
        key = derive_key(self._seed, "client.argosy")
        port.configure(Connection(cluster.fsid, cluster.monitors, "argosy", key, cluster.pool, cluster.file_system))
        self._ports.append(port)
        return port

    def until(self, what: str, condition: Callable[[], Any]) -> Any:
        def attempt() -> Any:
            with suppress(Failed):
                return condition()

        return wait_until(what, attempt, 90, 1.0)

    def stop(self) -> None:
        for port in self._ports:
            for one in port.attachments():
                port.detach(one.volume, force=True)
            port.close()
        self._ports.clear()
        self.ceph.close()
        for kind, number in list(self.daemons):
            self.kill(kind, number)


@contextmanager
def laboratory(folder: Path, sizes: tuple[int, ...] = (2 * GIB,), more: str = "", seed: str = "seed") -> Iterator[Lab]:
    """A storage that is not created yet.  ``more``: further lines of its configuration."""
    apart = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo && cat"]
    fixed = config._FIXED
    if len(sizes) == 1:
        fixed = fixed.replace("default_size = 3", "default_size = 1").replace("min_size = 2", "min_size = 1")
    with (
        pytest.MonkeyPatch.context() as patch,
        tempfile.TemporaryDirectory(dir="/run") as sockets,
        subprocess.Popen(apart, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder,
    ):
        assert holder.stdout.readline()
        patch.setattr(config, "_FIXED", fixed + more)
        for module in (config, files, standalone):
            patch.setattr(module, "RUN_DIRECTORY", Path(sockets))
        for name in ("MONITOR_S", "DISK_S"):
            patch.setattr(connection, name, 15.0)
        patch.setattr(housekeeping, "CHECK_S", 0.0)
        patch.setattr(housekeeping, "REST_S", 10.0)
        lab = Lab(folder, patch, sizes, seed)
        with in_network(Path(f"/proc/{holder.pid}")):
            try:
                yield lab
            finally:
                lab.stop()
                for disk in folder.glob("*/osd"):
                    shutil.rmtree(disk)
