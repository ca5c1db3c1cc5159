"""Hosts that are started one by one, as ``argosy start``, for tests of joining and of agents."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from argosy.cli.session import ClientSession

from ..previous import is_earlier
from ..waiting import PATIENCE_S, wait_until
from . import exits
from .cluster import argosy_command, environment, output_of, port_offset, processes_of, run_argosy

#: Commands that print the answer to their verb.  Tests poll them, and a process for each poll would slow hosts down.
_POLLED = {("cluster", "status"), ("machine", "list"), ("unit", "list")}


class Hosts:
    """Hosts h1, h2, ..., each in the foreground of a process of its own; h1 founds the cluster."""

    #: the command prefix of a program that runs the operator's command line elsewhere
    operator: tuple[str, ...] = ()
    #: where they serve HTTP and gRPC
    loopback = "127.0.0.1"

    def __init__(self, folder: Path, offset: int, *before: str) -> None:
        """``before`` is the command prefix of a program that runs each host."""
        self._before = before
        self.folder = folder
        self.offset = offset
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        #: the hosts that may exit with an error without failing a wait
        self.may_exit: set[str] = set()

    @classmethod
    @contextmanager
    def at_free_ports(cls, folder: Path, machines: int, *before: str) -> Iterator[Self]:
        """An empty set of hosts on free ports; all hosts are stopped afterwards."""
        with port_offset(machines) as offset:
            hosts = cls(folder, offset, *before)
            try:
                yield hosts
            finally:
                hosts.stop()

    def address(self, number: int) -> str:
        """The address of a host's transport."""
        return f"127.0.0.1:{7000 + self.offset + number}"

    def port(self, number: int) -> int:
        """Where a host serves HTTP."""
        return 4000 + self.offset + number

    # -- life cycle ------------------------------------------------------------------------

    def start(self, number: int, *more: str) -> None:
        """Start a host, with whatever its directory holds."""
        options = {
            "name": f"h{number}",
            "data-dir": str(self.folder / f"h{number}"),
            "transport": self.address(number),
            "client": f"{self.loopback}:{self.port(number)}",
            "grpc": f"{self.loopback}:{2378 + self.offset + number}",
            "supervisor": "built-in",  # systemd runs the units of one host only
        }
        words = [word for name, value in options.items() for word in (f"--{name}", value)]
        with (self.folder / f"h{number}.log").open("ab") as log:
            self.running[number] = subprocess.Popen(
                self.on_machine(number, argosy_command(), "start", *words, *more),
                env=environment(self.folder),
                stdout=log,
                stderr=log,
            )
        exits.watch(f"h{number}", self.running[number], Path(log.name), self.may_exit)

    def on_machine(self, number: int, *words: str) -> list[str]:
        """A command as it is run on a machine."""
        return [*self._before, *words]

    def join(self, number: int, role: str = "voter", *more: str) -> None:
        """Start a host that joins the founder."""
        self.start(number, "--join", self.address(1), "--token", self.token("--role", role), *more)

    def found(self, voters: int = 1, agents: int = 0, *more: str) -> None:
        """Start hosts and wait until all are ready; ``more`` holds options of the founder."""
        self.start(1, "--bootstrap", *more)
        wait_until("the founder", lambda: self.voters() == 1)
        for number in range(2, voters + 1):
            self.join(number)
        if voters == 2:
            self.promote(2)
        wait_until("all voters", lambda: self.voters() == voters)
        for number in range(voters + 1, voters + agents + 1):
            self.join(number, "agent")
        everybody = [f"h{n}" for n in range(1, voters + agents + 1)]
        wait_until("all machines", lambda: sorted(self.ready()) == sorted(everybody))

    def promote(self, number: int) -> None:
        """Give the second server a vote, as soon as it has caught up."""
        wait_until("its vote", lambda: self.argosy("cluster", "voters", "--promote", f"h{number}").returncode == 0)

    def kill(self, number: int) -> None:
        """Send SIGKILL to a host process; its units keep running."""
        self.running[number].kill()
        self.running[number].wait(PATIENCE_S)

    def stop(self) -> None:
        """Stop the hosts and their units."""
        for number in self.running:
            self.kill(number)
        for process in processes_of(self.folder):
            with suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)

    # -- requests --------------------------------------------------------------------------

    def argosy(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run the command line against the first three hosts."""
        context, endpoints = self._where()
        return run_argosy(self.folder, "--context", context, "--endpoint", endpoints, *arguments, before=self.operator)

    def _where(self) -> tuple[str, str]:
        return str(self.folder / "h1" / "context.toml"), ",".join(map(self.address, (1, 2, 3)))

    def _poll(self, *words: str) -> Any:
        """What a command prints with ``--json``; None if no host answers.  An earlier release asks its own hosts."""
        if words not in _POLLED or is_earlier(os.environ.get("PYTHONPATH", "")):
            done = self.argosy("--timeout", "5", *words, "--json")
            return json.loads(done.stdout) if done.returncode == 0 else None
        session = ClientSession(*self._where(), timeout=5.0)
        try:
            return session.ask(".".join(words))
        except SystemExit:
            return None
        finally:
            if session._client is not None:
                session._client.close()

    def ok(self, *arguments: str) -> str:
        """Run a command that must succeed; its output."""
        return output_of(self.argosy(*arguments))

    def json(self, *arguments: str) -> Any:
        """What a command prints with ``--json``."""
        return json.loads(self.ok(*arguments, "--json"))

    def rows(self, *listing: str) -> list[dict[str, Any]]:
        """A listing; empty if no host answers."""
        return list(self._poll(*listing) or [])

    def units(self) -> dict[str, dict[str, Any]]:
        """The rows of ``unit list`` by name."""
        return {row["unit"]: row for row in self.rows("unit", "list")}

    def voters(self) -> int:
        """The number of voters, if a host answers."""
        members = status["members"] if (status := self._poll("cluster", "status")) else []
        return sum(member["role"] in ("voter", "leader") for member in members)

    def states(self) -> dict[str, str]:
        """The states of machines by name."""
        return {row["name"]: row["state"] for row in self.rows("machine", "list")}

    def ready(self) -> list[str]:
        """The machines that take units."""
        return [name for name, state in self.states().items() if state == "ready"]

    def token(self, *more: str) -> str:
        """A token with which one host may join."""
        return self.ok("cluster", "token", *more).strip()
