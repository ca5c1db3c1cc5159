"""A local cluster, first healthy and then in real trouble: a failed migration, kills for memory, and a full disk.

It needs root, and mount and network namespaces of its own: it mounts file systems, and its ingress listens on port 80.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from argosy_core.rules.figures.series import RECENT_S

from ..real.cluster import STAYS, Cluster, port_offset
from ..real.ingress.test_cluster import ports
from ..waiting import wait_until

SHOP = f"{sys.executable} -u {Path(__file__).with_name('shop.py')}"
METADATA = {"m1": {"zone": "a"}, "m2": {"zone": "b"}, "m3": {"zone": "c"}}
KEYS = {"/config/shop/currency": "EUR", "/config/shop/features": '{"reviews": true}', "/config/motd": "Welcome"}


def _files(release: int) -> dict[str, str]:
    stays = f"[X-Argosy]\n{STAYS}\n"
    files = {
        "db.service": f"[Service]\nExecStart={SHOP} db\nStateDirectory=shop-db\n[X-Fleet]\nMachineMetadata=zone=a\n{stays}",
        "migrate.service": f"[Unit]\nAfter=db.service\n[Service]\nType=oneshot\nExecStart={SHOP} migrate {release}\n"
        "[X-Fleet]\nMachineMetadata=zone=a\n",
        "web@.service": f"[Unit]\nDescription=The shop's pages\nRequires=migrate.service\nAfter=migrate.service\n\n"
        f"[Service]\nEnvironment=RELEASE={release}\nExecStart={SHOP} web\nRestart=always\nMemoryMax=128M\n\n{stays}"
        "Replicas=3\nRoute=shop.example.com,tls=none\nHealthCheck=http://:PORT/health\nUpdate=parallel 1, monitor 1s\n",
    }
    if release > 1:
        files["worker.service"] = (
            f"[Service]\nExecStart={SHOP} worker\nRestart=always\nMemoryMax=96M\n"
            f"[X-Fleet]\nMachineMetadata=zone=b\n{stays}"
        )
    return files


def _deploy(cluster: Cluster, name: str, files: dict[str, str]) -> subprocess.CompletedProcess[str]:
    (folder := cluster.home / name).mkdir(exist_ok=True)
    for file, text in files.items():
        (folder / file).write_text(text)
    return cluster.argosy("app", "deploy", str(folder))


@contextmanager
def _small_disk(folder: Path) -> Iterator[None]:
    saved = folder.rename(folder.with_name("saved"))
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256M", "tmpfs", folder], check=True)
    try:
        shutil.copytree(saved, folder, dirs_exist_ok=True)
        shutil.rmtree(saved)
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def await_kills(cluster: Cluster, count: int) -> None:
    """Wait until the worker has been killed so often; each time takes it two minutes."""
    wait_until("the worker to run out of memory", lambda: cluster.row("shop-worker")["restarts"] >= count, 1800, 2)


@contextmanager
def _visitors(cluster: Cluster, host: str, pause_s: float) -> Iterator[None]:
    with subprocess.Popen([*SHOP.split(), "visit", str(ports(cluster)[0]), host, str(pause_s)]) as process:
        try:
            yield
        finally:
            process.kill()


def await_requests(cluster: Cluster) -> None:
    """Wait until the requests fill the graphs of the first page."""

    def oldest() -> float | None:
        series = cluster.ask("figures.series", app="shop", since=time.time() - RECENT_S, only_requests=True)
        return series["requests"]["requests_per_s"][0]

    wait_until("15 minutes of requests", oldest, 2 * RECENT_S, 10)


@contextmanager
def healthy_cluster() -> Iterator[Cluster]:
    """Three machines with two applications and their visitors."""
    namespaces = [
        Path(f"/proc/{process}/ns/{kind}").readlink() for kind in ("mnt", "net") for process in ("self", os.getppid())
    ]
    assert len(set(namespaces)) == 4, "run it with 'make pictures'"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for private in ("/var/lib", "/run"):  # a host below /var/lib also listens at /run/argosy.sock
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", private], check=True)
    (folder := Path("/var/lib/argosy")).mkdir()
    with ExitStack() as stack:
        cluster = Cluster(folder, stack.enter_context(port_offset()))
        cluster.create(METADATA)
        stack.enter_context(_small_disk(cluster.dir / "m3"))
        stack.callback(cluster.down)
        cluster.up()
        cluster.ok("ingress", "enable", "--machine-metadata", "zone=a")
        blog = f"[Service]\nExecStart={SHOP} web\n[X-Argosy]\n{STAYS}\nReplicas=2\nRoute=blog.example.com,tls=none\n"
        for name, files in (("shop", _files(1)), ("blog", {"web@.service": blog})):
            done = _deploy(cluster, name, files)
            assert done.returncode == 0, done.stderr
        for key, value in KEYS.items():
            cluster.ask("kv.put", key=key, value=value)
        cluster.ask("secret.set", name="restic-password", value=b"only for pictures")
        cluster.ok("volume", "backup", "/var/lib/shop-db", str(folder / "backups"))
        cluster.ok("cluster", "name", "production")
        stack.enter_context(_visitors(cluster, "shop.example.com", 0.25))
        stack.enter_context(_visitors(cluster, "blog.example.com", 1.0))
        yield cluster


def cause_trouble(cluster: Cluster) -> None:
    """Deploy a worker that leaks memory and a migration that fails, and fill a disk."""
    assert _deploy(cluster, "shop", _files(2)).returncode == 0
    await_kills(cluster, 2)
    assert _deploy(cluster, "shop", _files(3)).returncode == 1
    with suppress(OSError), open(cluster.dir / "m3" / "ballast", "wb", buffering=0) as ballast:
        while True:
            ballast.write(bytes(1024 * 1024))
    wait_until("the full disk", lambda: cluster.ask("machine.show", machine="m3")["problems"])
