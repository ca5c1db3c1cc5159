"""A replicated dict of three peers beside PySyncObj's: the same number of writes in flight."""

from __future__ import annotations

import importlib.util
import json
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from argosy.cli.provision import local_cluster
from bench.store.v2_api import compare

from .. import wrk
from ..lab import Lab, MissingError, in_turns
from ..ports import free_offset, free_ports
from ..programs import ROOT, bound
from ..table import Row
from ..waiting import until
from ..wrk import Load

PEER = "PySyncObj"
PEERS = 3
IN_FLIGHT = 256


class _Dicts:
    """Three processes; each has a session of its own, as each Argosy host has."""

    def __init__(self, folder: Path, arguments: list[list[str]]) -> None:
        """``arguments``: of ``bench.store.dict_child``, for each process."""
        folder.mkdir(parents=True, exist_ok=True)
        self._processes: list[subprocess.Popen[str]] = []
        for number, words in enumerate(arguments):
            with open(folder / f"p{number}.log", "ab") as log:
                self._processes.append(
                    subprocess.Popen(
                        [*bound("SIGKILL"), sys.executable, "-m", "bench.store.dict_child", *words],
                        cwd=ROOT,
                        stdin=subprocess.PIPE,
                        stdout=subprocess.PIPE,
                        stderr=log,
                        text=True,
                        start_new_session=True,
                    )
                )

    def ask(self, number: int, question: dict[str, Any]) -> dict[str, Any]:
        """One line to a process, one back."""
        process = self._processes[number]
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write(json.dumps(question) + "\n")
        process.stdin.flush()
        line = process.stdout.readline()
        if not line:
            raise RuntimeError(f"process {number} of the replicated dict has ended")
        answer: dict[str, Any] = json.loads(line)
        return answer

    def leader(self) -> int:
        """Which process leads, once all are ready."""

        def found() -> list[int]:
            answers = [self.ask(number, {}) for number in range(PEERS)]
            leaders = [number for number, answer in enumerate(answers) if answer["leads"]]
            return leaders if all(answer["ready"] for answer in answers) and len(leaders) == 1 else []

        return until("the leader of the replicated dict", found)[0]

    def load(self, seconds: float) -> Load:
        """Sets with callbacks from the process that leads: no forwarding."""
        question = {"seconds": seconds, "in_flight": IN_FLIGHT, "keys": wrk.KEYS, "value_bytes": wrk.VALUE_BYTES}
        return Load(**self.ask(self.leader(), question))

    def stop(self) -> None:
        """End all."""
        for process in self._processes:
            process.kill()
            process.wait(10)
            for pipe in (process.stdin, process.stdout):
                assert pipe is not None
                pipe.close()


def _pysyncobj(folder: Path) -> _Dicts:
    addresses = [f"127.0.0.1:{port}" for port in free_ports(PEERS)]
    return _Dicts(folder, [["pysyncobj", own, *(a for a in addresses if a != own)] for own in addresses])


def _hosts(folder: Path) -> _Dicts:
    local_cluster.create(folder, PEERS, free_offset(PEERS))
    return _Dicts(folder, [["argosy", str(folder / f"m{number + 1}")] for number in range(PEERS)])


def dicts(lab: Lab) -> list[Row]:
    """256 sets in flight, three peers; PySyncObj keeps nothing on disk."""
    lab.need("wrk")
    if importlib.util.find_spec("pysyncobj") is None:
        raise MissingError("pip install 'argosy[test]' (pysyncobj)")
    ours = lab.argosy
    groups: dict[str, _Dicts] = {}

    def load(name: str) -> Load:
        if name in groups:
            return groups[name].load(lab.effort.load_s)
        return wrk.run(ours.url(ours.leader()), "put.lua", IN_FLIGHT, lab.effort.load_s)

    with ExitStack() as stack:
        for name, start in ((PEER, _pysyncobj), ("inside", _hosts)):
            groups[name] = start(lab.folder / f"dict-{name}")
            stack.callback(groups[name].stop)
            groups[name].load(1.0)  # warms the path up
        loads = in_turns(lab.effort.few, ("argosy", PEER, "inside"), load)
    work = f"replicated dict set 256 B, {IN_FLIGHT} in flight"
    inside = {"argosy": loads.pop("inside"), PEER: loads[PEER]}
    return [
        compare(work, loads, PEER, 15.0),
        compare(f"{work}, from the leader's process as with {PEER}", inside, PEER, 15.0),
    ]
