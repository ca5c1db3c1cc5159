"""A voter whose uplink is full with a transfer still renews the lease of the agent that receives it."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.images.manifest import digest_of

from ...image_archives import MIB, noise, write_archive
from ...waiting import wait_until
from ..cluster import processes_of
from ..namespaces import Apart, Network, missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())

LAYERS = [noise(seed, MIB) for seed in range(3)]
#: At this rate, the layers take three times as long as a lease lasts.
RATE = "2mbit"
EXCLUSIVE = "[Service]\nExecStart=/bin/sleep 9999\n[X-Fleet]\nMachineID=h2\n[X-Argosy]\nOnPartition=stop\n"
#: A host that, at SIGUSR2, requests the layers as its engine would, and writes each to a file.
PULLING_HOST = """
import asyncio, pathlib, runpy, signal, sys
from argosy.drivers.images.port import HostImages

serve = HostImages.serve

async def pull(images, digest):
    pathlib.Path({folder!r}, digest).write_bytes(b"".join([part async for part in images._read(digest)]))

def serve_and_pull(images, deliver):
    serve(images, deliver)
    pull_all = lambda: asyncio.gather(*(pull(images, digest) for digest in {digests!r}))
    images._loop.call_soon_threadsafe(images._loop.add_signal_handler, signal.SIGUSR2, pull_all)

HostImages.serve = serve_and_pull
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""


class Pair(Apart):
    """The voter h1, and the agent h2, which needs no engine to pull."""

    def on_machine(self, number: int, *words: str) -> list[str]:
        program = PULLING_HOST.format(folder=str(self.folder), digests=list(map(digest_of, LAYERS)))
        return super().on_machine(number, sys.executable, "-c", program, *words)

    def unit_pids(self) -> list[int]:
        return [process.pid for process in processes_of(self.folder) if process.command.startswith("/bin/sleep")]


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[Pair]:
    network = Network(["h1", "h2", "h3", "op"])
    pair = Pair(tmp_path, network)
    try:
        network.open()
        pair.found(voters=1, agents=1)
        yield pair
    finally:
        pair.stop()
        network.close()


def test_an_exclusive_unit_outlasts_a_pull_over_a_narrow_link(hosts: Pair, tmp_path: Path) -> None:
    hosts.ok("image", "push", "web:1", "--input", str(write_archive(tmp_path / "web.tar", LAYERS)))
    (tmp_path / "only.service").write_text(EXCLUSIVE)
    hosts.ok("unit", "start", str(tmp_path / "only.service"))
    before = wait_until("the unit's process", hosts.unit_pids)
    limit = f"tc qdisc add dev eth0 root tbf rate {RATE} burst 16k latency 100ms"
    subprocess.run(hosts.network.command("h1", *limit.split()), check=True)

    hosts.running[2].send_signal(signal.SIGUSR2)
    files = [tmp_path / digest_of(layer) for layer in LAYERS]
    wait_until("the layers", lambda: [file.read_bytes() for file in files if file.exists()] == LAYERS)

    assert hosts.unit_pids() == before
