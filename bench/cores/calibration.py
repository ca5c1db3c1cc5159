"""Measures the charges on this computer, with the real transport, disk thread and nft.

The measurements run in a network namespace of their own, because they load rules.
"""

from __future__ import annotations

import asyncio
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import msgspec
import uvloop

from argosy.drivers.machine.clock import RealRng
from argosy.drivers.storage.disk import RealDisk
from argosy_core.rules.network import translation
from argosy_core.rules.network.names_table import Instance, Service
from transport import ca, tls
from transport.handshake import MACHINE
from transport.router import CONTROL
from transport.tcp import TcpNet

from ..programs import ROOT, children_cpu_s
from .charges import Charges, Cost

#: The sizes of a small and of a large frame or write, and how often each is measured.
_SMALL = 200
_LARGE = 100_000
_REPETITIONS = 200
#: How often nft runs for each figure.
_NFT_RUNS = 3
#: The services of a full machine, and the instances of each.
_SERVICES = 100
_INSTANCES = 200


def measure() -> Charges:
    """Measure all charges, which takes a few seconds."""
    namespaces = ["--net"] if os.geteuid() == 0 else ["--net", "--map-root-user"]
    command = ["unshare", *namespaces, sys.executable, "-m", "bench.cores.calibration"]
    return msgspec.json.decode(subprocess.check_output(command, cwd=ROOT), type=Charges)


def _line(small_s: float, large_s: float, more_bytes: int = _LARGE - _SMALL) -> Cost:
    return Cost(small_s, max(0.0, large_s - small_s) / more_bytes)


async def _link(folder: Path) -> Cost:
    """Bounce frames between two hosts. Each round trip has two writes and two reads."""
    loop = asyncio.get_running_loop()
    authority = ca.make_authority("bench")
    rng = RealRng()

    def net_of(name: str) -> TcpNet:
        tls.save(folder / name, ca.issue(*authority, name, MACHINE))
        contexts = tls.server_context(folder / name), tls.client_context(folder / name)
        return TcpNet(loop, "bench", name, rng.token(), rng.below, *contexts)

    caller = net_of(rng.token())
    echo = net_of(rng.token())
    heard: asyncio.Queue[None] = asyncio.Queue()
    echo.listen(lambda sender, frame: echo.send(sender, CONTROL, frame))
    caller.listen(lambda sender, frame: heard.put_nowait(None))
    caller.on_link(lambda machine, is_up: heard.put_nowait(None))
    await echo.serve("127.0.0.1", 0)
    caller.set_peers({echo.machine: f"127.0.0.1:{echo.port}"})
    await heard.get()

    async def cpu_s(size: int) -> float:
        began = time.thread_time()
        for _ in range(_REPETITIONS):
            caller.send(echo.machine, CONTROL, bytes(size))
            await heard.get()
        return (time.thread_time() - began) / _REPETITIONS / 4

    cost = _line(await cpu_s(_SMALL), await cpu_s(_LARGE))
    await caller.close()
    await echo.close()
    return cost


def _knock_s() -> float:
    with socket.create_server(("127.0.0.1", 0), backlog=_REPETITIONS) as listener:
        began = time.thread_time()
        for _ in range(_REPETITIONS):
            socket.create_connection(listener.getsockname()).close()
        return (time.thread_time() - began) / _REPETITIONS


async def _disk(folder: Path) -> tuple[Cost, Cost]:
    """Return the CPU time and the lower quartile of the duration of a synced append to the log."""
    loop = asyncio.get_running_loop()
    disk = RealDisk(loop, folder)

    async def perform(*operations: tuple[object, ...]) -> float:
        began = time.monotonic()
        done = loop.create_future()
        disk.submit(list(operations), done.set_result)
        if error := await done:
            raise error
        return time.monotonic() - began

    cpu_s = []
    took_s = []
    for size in (_SMALL, _LARGE):
        await perform(("create", "log", size * _REPETITIONS))
        began = time.process_time()
        times = [await perform(("write", "log", n * size, bytes(size)), ("sync", "log")) for n in range(_REPETITIONS)]
        cpu_s.append((time.process_time() - began) / _REPETITIONS)
        took_s.append(statistics.quantiles(times)[0])  # Slower ones may have waited for a processor.
    disk.close()
    return _line(*cpu_s), _line(*took_s)


def _nft_s(script: str) -> float:
    began = children_cpu_s()
    for _ in range(_NFT_RUNS):
        subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)
    return (children_cpu_s() - began) / _NFT_RUNS


def _nft() -> Cost:
    """Load all services of a full machine, and then add a single rule to them."""
    services = [
        Service(f"10.95.0.{n}", tuple(Instance("m", f"10.97.{m}.{n}", (), True) for m in range(_INSTANCES)))
        for n in range(1, _SERVICES + 1)
    ]
    whole = translation.whole_table("10.97.0.0/24", "10.95.0.0/16", services)
    whole_s = _nft_s(whole)
    small_s = _nft_s(f"add chain ip {translation.TABLE} probe\nadd rule ip {translation.TABLE} probe accept\n")
    return _line(small_s, whole_s, len(whole))


def _main() -> None:
    if subprocess.check_output(["ip", "link", "show", "up"]):
        raise SystemExit("this loads firewall rules, so it needs a new network namespace: run it under 'unshare --net'")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory() as folder:
        charges = Charges(uvloop.run(_link(Path(folder))), _knock_s(), *uvloop.run(_disk(Path(folder))), _nft())
    print(msgspec.json.encode(charges).decode())


if __name__ == "__main__":
    _main()
