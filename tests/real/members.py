"""Members of etcd on machines of their own, with TLS and client certificates for clients and peers.

The machines are namespaces without a route out.  Clients run on a machine of their own, which the calling thread enters.
"""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from argosy.cli.demo.lab.machine import Machine, child_of
from argosy.cli.demo.lab.network import in_network

from ..answers import Answer
from ..outside.etcd_pki import Authority, client_context
from ..waiting import PATIENCE_S, wait_until
from .namespaces import Network

MEMBERS = 3


class Machines:
    """Three machines for members and one for clients, each with a certificate of one authority."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.network = Network([*(f"m{number}" for number in range(MEMBERS)), "client"])
        *self.servers, self.client = (Machine(folder, self.network, n, "127.0.0.1") for n in self.network.addresses)
        authority = Authority(folder / "pki")
        self.authority = authority.file
        self._files = {name: authority.issue(name, own, "127.0.0.1") for name, own in self.network.addresses.items()}
        #: the settings of clients
        self.https, self.grpc = (client_context(authority.file, self._files["client"], p) for p in ("http/1.1", "h2"))

    def credentials(self, machine: Machine) -> tuple[Path, Path]:
        """The files of a machine's certificate and key."""
        return self._files[machine.name].certificate, self._files[machine.name].key

    def entered(self) -> AbstractContextManager[None]:
        """This thread, and the threads that it starts, are on the clients' machine."""
        return in_network(self.client.process)

    def partition(self, number: int, senders: Sequence[int]) -> None:
        """A member's machine drops the packets of these others."""
        for sender in senders:
            self.servers[number].ok("iptables", "-A", "INPUT", "-s", self.servers[sender].address, "-j", "DROP")

    def heal(self) -> None:
        for machine in self.servers:
            self.network.heal(machine.name)


@contextmanager
def running_machines(folder: Path) -> Iterator[Machines]:
    """Machines that are on.  Whatever runs on them ends afterwards."""
    machines = Machines(folder)
    with ExitStack() as stack:
        stack.callback(machines.network.close)
        machines.network.open()
        for machine in (*machines.servers, machines.client):
            stack.callback(machine.power_off)
            machine.power_on()
        yield machines


class Program:
    """A server on a machine.  It inherits no variables, such as those of etcd or of a proxy."""

    def __init__(self, machine: Machine, name: str, command: Sequence[str | Path]) -> None:
        self._log = machine.disk / f"{name}.log"
        self._process = machine.spawn("env", "-i", f"PATH={os.defpath}", *map(str, command), log=name)
        self.pid = child_of(self._process)

    def log(self) -> str:
        return self._log.read_text(errors="replace")

    def assert_running(self) -> None:
        assert self._process.poll() is None, f"{self._log} ends with:\n{self.log()[-3000:]}"

    def pause(self) -> None:
        os.kill(self.pid, signal.SIGSTOP)

    def resume(self) -> None:
        os.kill(self.pid, signal.SIGCONT)
        self._process.send_signal(signal.SIGCONT)  # nsenter stops when its child does

    def kill(self) -> None:
        if self._process.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
            self._process.send_signal(signal.SIGCONT)
        self._process.wait(PATIENCE_S)


def long_options(options: dict[str, object]) -> list[str]:
    return [f"--{name}={value}" for name, value in options.items()]


class Members:
    """A cluster of the program that ``command`` starts.  Clients connect to ``port``, and peers to the next one."""

    def __init__(
        self, machines: Machines, name: str, command: Sequence[str | Path], size: int = MEMBERS, port: int = 2379
    ) -> None:
        self.machines = machines
        self.name = name
        self.numbers = range(size)
        self.port = port
        self.programs: dict[int, Program] = {}
        self._command = command

    def address(self, number: int) -> tuple[str, int]:
        return self.machines.servers[number].address, self.port

    def url(self, number: int) -> str:
        return f"https://{self.machines.servers[number].address}:{self.port}"

    def _peer_url(self, number: int) -> str:
        return f"https://{self.machines.servers[number].address}:{self.port + 1}"

    def identity(self, number: int) -> dict[str, object]:
        """The options that a member's start and the restoring of a snapshot have in common."""
        return {
            "name": f"m{number}",
            "data-dir": self.machines.servers[number].disk / self.name,
            "initial-advertise-peer-urls": self._peer_url(number),
            "initial-cluster": ",".join(f"m{other}={self._peer_url(other)}" for other in self.numbers),
            "initial-cluster-token": self.name,
        }

    def start(self, *numbers: int) -> None:
        """Start or restart members."""
        for number in numbers:
            machine = self.machines.servers[number]
            certificate, key = self.machines.credentials(machine)
            tls = {"cert-file": certificate, "key-file": key, "trusted-ca-file": self.machines.authority}
            tls["client-cert-auth"] = "true"
            options = {
                **self.identity(number),
                "listen-client-urls": self.url(number),
                "advertise-client-urls": self.url(number),
                "listen-peer-urls": self._peer_url(number),
                **tls,
                **{f"peer-{name}": value for name, value in tls.items()},
            }
            self.programs[number] = Program(machine, self.name, [*self._command, *long_options(options)])

    def kill(self, *numbers: int) -> None:
        for number in numbers:
            self.programs[number].kill()

    def request(self, number: int, path: str, message: dict[str, Any] | None = None) -> Answer:
        """A GET, or a POST of a message."""
        self.programs[number].assert_running()
        with closing(HTTPSConnection(*self.address(number), context=self.machines.https, timeout=60)) as connection:
            connection.request(*(("GET", path) if message is None else ("POST", path, json.dumps(message))))
            return Answer.read(connection.getresponse())

    def leader(self) -> int:
        """Wait until all members are healthy and name the same leader; returns its number."""

        def is_healthy(number: int) -> bool:
            return self.request(number, "/health").status == 200

        def agreed() -> list[int]:
            statuses = [self.request(number, "/v3/maintenance/status", {}).json() for number in self.numbers]
            leaders = {status.get("leader") for status in statuses}
            return [
                n for n, status in enumerate(statuses) if leaders == {status.get("header", {}).get("member_id", "")}
            ]

        for number in self.numbers:
            wait_until(f"member {number} of {self.name}", partial(is_healthy, number))
        return wait_until(f"the leader of {self.name}", agreed)[0]

    def assert_unbroken(self) -> None:
        """No member has ended by itself, or logged an internal error."""
        for program in self.programs.values():
            program.assert_running()
            log = program.log()
            assert "Traceback" not in log, log[log.index("Traceback") :][:3000]

    @contextmanager
    def running(self) -> Iterator[Members]:
        try:
            self.start(*self.numbers)
            self.leader()
            yield self
        finally:
            self.kill(*self.programs)
