"""What it costs to start Argosy's programs: the help, the shell's completion, ``etcd`` and a host."""

from __future__ import annotations

import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.previous import python_for

from ..lab import Lab, median
from ..ports import free_ports
from ..programs import begin, children_cpu_s, environment, flags
from ..sources import uncompiled_sources
from ..table import Row
from ..waiting import until

_PROMPT_GOAL = 1.5
_ETCD_GOAL = 0.4
_HOST_GOAL = 0.7
_COMPLETED = ("argosy ", "argosy app de", "argosy app deploy --re")


def _program(tree: Path, name: str) -> list[str]:
    """Return the command that runs an installed program from a tree, which must be in ``PYTHONPATH``."""
    return [python_for(tree), "-P", "-c", f"from argosy._commands import {name}; {name}()"]


def _cpu_s(tree: Path, *words: str, **variables: str) -> float:
    before = children_cpu_s()
    command = [*_program(tree, "argosy"), *words]
    subprocess.run(command, env=environment(PYTHONPATH=str(tree), **variables), stdout=subprocess.DEVNULL, check=True)
    return children_cpu_s() - before


def _complete_s(tree: Path, line: str) -> float:
    tail = line.rpartition(" ")[2]
    return _cpu_s(tree, _ARGOSY_COMPLETE="bash_complete", ARGOSY_COMPLETE_LINE=line, ARGOSY_COMPLETE_TAIL=tail)


def _compare(
    lab: Lab, work: str, ours: Callable[[], float], peer: str, theirs: Callable[[], float], goal: float
) -> Row:
    """Measure both in turns. The ratio is the median of the rounds' ratios."""
    rounds = [(ours(), theirs()) for _ in range(lab.effort.rounds)]
    ratio = median([one / other for one, other in rounds])
    ours_s = median([one for one, _ in rounds])
    theirs_s = median([other for _, other in rounds])
    figures = (f"{ours_s:.2f} s", f"{peer} {theirs_s:.2f} s", f"{ratio:.2f}x", f"<= {goal:g}x")
    return Row(work, *figures, ratio <= goal, data={"rounds_s": rounds})


def prompt(lab: Lab) -> list[Row]:
    """The CPU time of the help and of completion, beside that of ``argosy version``."""
    current, previous = uncompiled_sources(lab)
    version = partial(_cpu_s, current, "version")
    works = {"argosy --help": partial(_cpu_s, current, "--help")}
    works |= {f"Tab after '{line}'": partial(_complete_s, current, line) for line in _COMPLETED}
    rows = [_compare(lab, f"{name}: CPU time", work, "version", version, _PROMPT_GOAL) for name, work in works.items()]
    before = partial(_cpu_s, previous, "version")
    return [*rows, _compare(lab, "argosy version: CPU time", version, "previous release", before, 1.05)]


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _launch_s(lab: Lab, tree: Path, command_of: Callable[[Path, str, int], list[str]]) -> float:
    """Return the seconds until a server with a new data directory accepts connections of clients."""
    folder = Path(tempfile.mkdtemp(dir=lab.folder))
    port = free_ports(1)[0]
    began = time.monotonic()
    server = begin(command_of(tree, str(folder / "data"), port), folder / "log", PYTHONPATH=str(tree))
    try:
        until("the clients' port", lambda: _listens(port), look_s=0.01)
        return time.monotonic() - began
    finally:
        server.terminate()
        server.wait()


def _etcd(tree: Path, folder: str, port: int) -> list[str]:
    clients = f"http://127.0.0.1:{port}"
    peers = f"http://127.0.0.1:{free_ports(1)[0]}"
    urls = flags(listen_client_urls=clients, advertise_client_urls=clients, listen_peer_urls=peers)
    cluster = flags(initial_advertise_peer_urls=peers, initial_cluster=f"default={peers}")
    return [*_program(tree, "etcd"), "--data-dir", folder, *urls, *cluster]


def _host(tree: Path, folder: str, port: int) -> list[str]:
    addresses = flags(
        transport=f"127.0.0.1:{free_ports(1)[0]}", client=f"127.0.0.1:{port}", grpc=f"127.0.0.1:{free_ports(1)[0]}"
    )
    own = flags(name="one", data_dir=folder, engine=f"unix://{folder}/no-engine", supervisor="built-in")
    return [*_program(tree, "argosy"), "start", "--bootstrap", "--no-private-network", *own, *addresses]


def servers(lab: Lab) -> list[Row]:
    """The time until ``etcd`` and a host listen, beside the previous release."""
    current, previous = uncompiled_sources(lab)
    rows = []
    for name, command_of, goal in (("the etcd command", _etcd, _ETCD_GOAL), ("a host", _host, _HOST_GOAL)):
        ours = partial(_launch_s, lab, current, command_of)
        theirs = partial(_launch_s, lab, previous, command_of)
        rows.append(_compare(lab, f"{name}, from its launch until it listens", ours, "previous release", theirs, goal))
    return rows
