"""A cluster of Argosy hosts on loopback, as ``argosy up`` runs it."""

from __future__ import annotations

import os
import signal
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

from argosy.cli.provision import local_cluster
from argosy.cli.session import ClientSession
from tests.host_logs import HOST_LOGS
from tests.previous import python_for

from .ports import free_offset
from .programs import ROOT, begin, flags
from .waiting import until

MACHINES = 3


class ArgosyCluster:
    """Machines are numbered from 0; their names are m1, m2, ..."""

    def __init__(
        self,
        folder: Path,
        machines: int = MACHINES,
        slots: bool = False,
        engine: str = "",
        store: str = "",
        source: Path = ROOT,
    ) -> None:
        """``slots``: its machines take releases; ``engine``: where containers run; ``store``: an etcd for the log.

        The hosts run from the tree ``source``.
        """
        self._source = source
        self.folder = folder
        self.machines = machines
        self._engine = engine
        self._slots = ["--slots"] if slots else []
        self._store = ["--store", store, "--insecure"] if store else []
        self.offset = free_offset(machines)
        self._process: subprocess.Popen[bytes] | None = None
        self._long_turns: dict[int, int] = {}  # by process id

    def start(self) -> None:
        """Start it and wait until all machines are ready."""
        self.folder.mkdir(parents=True, exist_ok=True)
        if self._engine and not (self.folder / "cluster.json").exists():
            local_cluster.create(self.folder, self.machines, self.offset)
            for config in self.folder.glob("m*/host.toml"):
                config.write_text(f'engine = "{self._engine}"\n' + config.read_text())
        options = flags(machines=str(self.machines), dir=str(self.folder), port_offset=str(self.offset))
        command = [python_for(self._source), "-m", "argosy", "up", "--no-default", *options, *self._slots, *self._store]
        self._process = begin(command, self.folder / "bench-up.log", "SIGTERM", PYTHONPATH=str(self._source))
        until("the context of the cluster", (self.folder / "context.toml").exists)
        self.await_whole()
        for log in self.folder.glob("m*/host.log"):
            HOST_LOGS.follow(log)
        self.take_long_turns()  # those of the start

    def url(self, machine: int) -> str:
        """The HTTP address of a machine."""
        return f"http://127.0.0.1:{local_cluster.HTTP + 1 + machine + self.offset}"

    def session(self, machine: int | None = None) -> ClientSession:
        """A link of its own to one machine, or to any."""
        endpoint = "" if machine is None else f"127.0.0.1:{local_cluster.TRANSPORT + 1 + machine + self.offset}"
        return ClientSession(context=str(self.folder / "context.toml"), endpoint=endpoint, timeout=30.0)

    def ask(self, verb: str, machine: int | None = None, wait_s: float = 5.0, **args: Any) -> Any:
        """One question on a link of its own."""
        session = self.session(machine)
        try:
            return session.try_ask(verb, wait_s, **args)
        finally:
            session.client().close()

    def submit(self, name: str, content: str) -> None:
        """Store a unit file."""
        self.ask("unit.submit", files=[{"name": name, "content": content, "path": name}], replace=True)

    def change(self, verb: str, *units: str, seconds: float = 60.0) -> None:
        """Start, unload or destroy units, and wait until it is done."""
        self.ask(f"unit.{verb}", None, seconds + 10, units=list(units), within=seconds)

    def await_whole(self) -> None:
        """Wait until every machine is ready and has caught up, and the leader hears every member."""

        def whole() -> bool:
            status = self.ask("cluster.status")
            ready = [m for m in self.ask("machine.list") if m["state"] == "ready"]
            active = all(member["state"] == "active" for member in status["members"])
            current = all(self.ask("raft.status", machine)["is_current"] for machine in range(self.machines))
            return bool(status["leader"]) and active and current and len(ready) == self.machines

        until("the cluster", whole)

    def leader(self) -> int:
        """Which machine leads."""
        name = until("a leader", lambda: self.ask("cluster.status")["leader"])
        return int(name[1:]) - 1

    def home(self, machine: int) -> Path:
        """A machine's directory."""
        return self.folder / f"m{machine + 1}"

    def kill(self, machine: int) -> None:
        """SIGKILL to the host process alone; it stays off until it is booted."""
        (self.home(machine) / "off").touch()
        os.kill(local_cluster.host_pid(self.home(machine)), signal.SIGKILL)

    def power_off(self, machine: int) -> None:
        """SIGKILL to the host process and all that it ran."""
        local_cluster.kill(self.folder, f"m{machine + 1}")

    def boot(self, machine: int) -> None:
        """Switch a machine on again."""
        local_cluster.boot(self.folder, f"m{machine + 1}")

    def pids(self) -> list[int]:
        """The host processes."""
        return [local_cluster.host_pid(self.home(n)) for n in range(self.machines)]

    def metric(self, machine: int, name: str) -> float:
        """One plain sample of a host's metrics page."""
        with urllib.request.urlopen(self.url(machine) + "/metrics", timeout=60) as answer:
            for line in answer.read().decode().splitlines():
                if line.startswith(f"{name} "):
                    return float(line.rpartition(" ")[2])
        raise ValueError(f"no sample {name}")

    def take_long_turns(self) -> dict[int, int]:
        """By machine, the long turns of its event loop since the last call; none for a host that started since."""
        before, pids = self._long_turns, self.pids()
        counts = [int(self.metric(number, "argosy_loop_long_turn_seconds_count")) for number in range(self.machines)]
        self._long_turns = dict(zip(pids, counts, strict=True))
        return {number: counts[number] - before[pid] for number, pid in enumerate(pids) if pid in before}

    def stop(self) -> None:
        """End everything."""
        if self._process is not None:
            self._process.terminate()
            try:
                self._process.wait(30)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait(10)
        if (self.folder / "cluster.json").exists():
            local_cluster.stop_cluster(self.folder)
