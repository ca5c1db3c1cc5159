"""A real etcd that keeps the log is restored from a backup, or runs out of space."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from ...conformance import servers, suite
from ...waiting import wait_until
from ..cluster import Cluster, port_offset
from .test_external_store import hosts


class Etcd:
    """One member of Debian's etcd that can be stopped and started."""

    def __init__(self, folder: Path, offset: int, flags: tuple[str, ...]) -> None:
        self.server = servers.Server(servers.debian_program("etcd"), offset, 1)
        self._folder = folder
        self._data = folder / "data"
        self._flags = flags
        self._running = ExitStack()
        self._data.mkdir(parents=True)

    def start(self) -> None:
        command = [*self.server.command(0, self._data), *self._flags]
        self._running.enter_context(
            suite.started(command, self._folder, servers.plain_variables(), self._folder / "log")
        )
        wait_until("etcd to be ready", self.server.is_ready)

    def stop(self) -> None:
        self.server.close()
        self._running.close()

    def ctl(self, *words: str) -> None:
        command = [servers.debian_program("etcdctl"), f"--endpoints={self.server.url}", *words]
        variables = {**servers.plain_variables(), "ETCDCTL_API": "3"}
        subprocess.run(command, cwd=self._folder, env=variables, check=True, capture_output=True, timeout=120)

    def restore(self, backup: str) -> None:
        """Replace the data of the stopped member."""
        shutil.rmtree(self._data / "j0")
        peer = f"http://127.0.0.1:{self.server.peer_ports[0]}"
        flags = ("--name=j0", f"--initial-cluster=j0={peer}", f"--initial-advertise-peer-urls={peer}")
        self.ctl("snapshot", "restore", backup, f"--data-dir={self._data / 'j0'}", *flags)


@contextmanager
def cluster_with_etcd(folder: Path, *flags: str) -> Iterator[tuple[Cluster, Etcd]]:
    with port_offset(1) as offset:
        etcd = Etcd(folder / "etcd", offset, flags)
        try:
            etcd.start()
            with hosts(folder, etcd.server) as cluster:
                yield cluster, etcd
        finally:
            etcd.stop()


def await_status(cluster: Cluster, text: str) -> str:
    """The output of ``cluster status``, once it contains a text."""
    return wait_until(text, lambda: text in (said := cluster.argosy("cluster", "status").stdout) and said)


def test_no_acknowledged_write_is_lost_with_a_restore(tmp_path: Path) -> None:
    """etcd is restored while all hosts run, and then while one is off, for which the others wait."""
    with cluster_with_etcd(tmp_path) as (cluster, etcd):
        with cluster.writer("/kept") as writer:
            writer.await_more(5)
            etcd.ctl("snapshot", "save", "backup")
            writer.await_more(20)
            etcd.stop()
            etcd.restore("backup")
            etcd.start()
            writer.await_more(20)

            etcd.stop()
            cluster.local("kill", "m3")
            etcd.restore("backup")
            etcd.start()
            said = await_status(cluster, "etcd lost writes")
            assert "NO QUORUM" in said and "Start m3" in said
            assert cluster.http(1, "GET", "/health").status == 503
            cluster.local("boot", "m3")
            writer.await_more(20)
        cluster.await_ready()
        cluster.assert_kept(writer, "/kept")
        assert "etcd lost writes" not in await_status(cluster, "tolerates 2 more")


def test_a_cluster_whose_log_is_in_etcd_can_be_recovered_from_one_host(tmp_path: Path) -> None:
    with cluster_with_etcd(tmp_path) as (cluster, _):
        cluster.ok("kv", "put", "/kept", "1")
        recover = ("cluster", "recover", "--data-dir", str(cluster.dir / "m1"), "--confirm", "m1")
        wait_until("the key on m1", lambda: cluster.http(1, "GET", "/v2/keys/kept").status == 200)
        cluster.local("kill", "m1")
        assert "stop all hosts first" in cluster.argosy(*recover).stderr
        for machine in ("m2", "m3"):
            cluster.local("kill", machine)
        cluster.ok(*recover)
        cluster.local("boot", "m1")
        wait_until("a write", lambda: cluster.http(1, "PUT", "/v2/keys/x", {"value": "1"}).status in (200, 201))
        assert cluster.http(1, "GET", "/v2/keys/kept").status == 200


def test_status_shows_a_full_etcd_until_space_is_freed(tmp_path: Path) -> None:
    with cluster_with_etcd(tmp_path, "--quota-backend-bytes=4000000") as (cluster, etcd):
        filler = {"key": "b3RoZXI=", "value": "AAAA" * 100_000}
        wait_until("etcd to be full", lambda: etcd.server.v3("kv/put", filler).status != 200)
        said = await_status(cluster, "database space exceeded")
        assert "etcdctl compact" in said
        await_status(cluster, "NO QUORUM")
        for number in (1, 2, 3):
            wait_until("/health to fail", lambda number=number: cluster.http(number, "GET", "/health").status == 503)
        assert "database space exceeded" in cluster.argosy("kv", "put", "/x", "1").stderr

        etcd.ctl("compact", "--physical", etcd.server.v3("kv/range", {"key": "YQ=="}).json()["header"]["revision"])
        etcd.ctl("defrag")
        etcd.ctl("alarm", "disarm")
        await_status(cluster, "tolerates 2 more")
        cluster.ok("kv", "put", "/x", "2")
