"""PostgreSQL on Ceph in several sites, under a client that keeps writing. Tests and benchmarks share these steps."""

from __future__ import annotations

import itertools
import select
import subprocess
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from bench.storage import history
from bench.storage.history import Write

from ... import docker_compose
from ...waiting import wait_until
from ..apps import stock_images
from ..cluster import run_argosy
from ..network.site import founded
from ..standalone_ceph import install
from ..storage.site import await_storage, load_images, remove_disks
from .cluster import Sites

_COMPOSE = """
services:
  db:
    image: postgres:15
    pull_policy: never
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -U postgres -h 127.0.0.1, interval: 5s, start_period: 5m}
    x-argosy: {route: "tcp:5432,port=5432"}
volumes:
  data: {x-argosy: {size: 512M}}
"""
_INSERT = "insert into rows values ({}) returning extract(epoch from pg_postmaster_start_time());\n"
#: Seconds between two requests.
_PAUSE_S = 0.2


class DatabaseSites(Sites):
    """Its command line knows the cluster only from the context file, as a user's does."""

    def argosy(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        context = str(self.folder / "h1" / "context.toml")
        return run_argosy(self.folder, "--context", context, *arguments, before=self.operator, seconds=900)

    def on_machine(self, number: int, *words: str) -> list[str]:
        """Linux shares the CPU between sessions. Each of Ceph's daemons has its own, so each host needs one too."""
        return super().on_machine(number, "setsid", *words)

    def _where(self) -> tuple[str, str]:
        return super()._where()[0], ",".join(map(self.address, self._hosts()))

    def _hosts(self) -> list[int]:
        return [number for number in list(self.running) if self[number].is_on]

    def do(self, *arguments: str) -> str:
        """Run a command that must succeed, and print it with its output."""
        print(time.strftime("%X"), "$ argosy", *arguments, flush=True)
        done = self.argosy(*arguments)
        print(done.stderr + done.stdout, flush=True)
        assert done.returncode == 0, done.stderr + done.stdout + self.host_logs()
        return done.stdout

    def add(self, *numbers: int) -> None:
        """Let machines join, and wait until all reach each other in the private network."""
        for number in numbers:
            self.start(number, "--join", self.address(self._hosts()[0]), "--token", self.token())
        wait_until("the new machines", lambda: {f"h{number}" for number in numbers} <= set(self.ready()))
        self.await_network()

    def await_network(self) -> None:
        wait_until("the private network", lambda: self.argosy("network", "check").returncode == 0)

    def deploy(self) -> None:
        project = self.folder / "shop"
        project.mkdir()
        (project / "compose.yaml").write_text(_COMPOSE)
        self.do("app", "deploy", str(project))
        create = "create table if not exists rows (id int)"
        wait_until("the database", lambda: self.client.run(*self.psql(), "-c", create).returncode == 0)
        self.in_database("sync", "-f", "/var/lib/postgresql/data")  # This image's initdb does not.

    def in_database(self, *words: str) -> str:
        """Return the output of a program in the database's container."""
        machine, container = self.container("shop-db")
        return machine.ok("docker", "exec", "--user=postgres", container, *words)

    def home(self) -> int:
        """Return the number of the database's machine."""
        return int(self.container("shop-db")[0].name.removeprefix("h"))

    def psql(self, attempt: int = 0) -> list[str]:
        """Return the command of a client outside the cluster, which tries the ingress of each machine that is on.

        Each ``attempt`` begins with another, because one may accept connections without reaching the database.
        """
        numbers = deque(reversed(self._hosts()))
        numbers.rotate(-attempt)
        hosts = ",".join(self.network.public[f"h{number}"] for number in numbers)
        server = f"host={hosts} user=postgres password=secret sslmode=disable gssencmode=disable"
        return ["psql", "-qAt", "--set=ON_ERROR_STOP=1", server]

    def await_settled(self) -> None:
        """Wait until all machines and copies are back, and no site has half of the votes."""

        def are_votes_spread() -> bool:
            rows = self.rows("machine", "list")
            votes = [self.network.site_of[row["name"]] for row in rows if row["voter"]]
            return bool(votes) and all(2 * votes.count(site) < len(votes) for site in votes)

        wait_until("all machines", lambda: len(self.ready()) == len(self.machines))
        await_storage(self)
        wait_until("votes in all sites", are_votes_spread)


@contextmanager
def started(cluster: DatabaseSites) -> Iterator[DatabaseSites]:
    """Start hosts on the first three machines, with WireGuard and the ingress."""
    install("postgresql-client")
    try:
        with founded(cluster, 3):
            load_images(cluster, stock_images.POSTGRES)
            cluster.operator = (*cluster.operator, "env", f"ARGOSY_COMPOSE={docker_compose.program()}")
            cluster.ok("network", "enable", "--mode", "wireguard")
            cluster.ok("ingress", "enable")
            yield cluster
    finally:
        remove_disks(cluster.folder)


class Client:
    """Inserts rows, and never repeats one. It connects again after an error, or ``timeout_s`` without an answer."""

    def __init__(self, cluster: DatabaseSites, timeout_s: float) -> None:
        self.writes: list[Write] = []
        self.failures = 0
        self._cluster = cluster
        self._timeout_s = timeout_s
        self._numbers = itertools.count()
        self._is_stopped = threading.Event()

    @contextmanager
    def writing(self) -> Iterator[Client]:
        thread = threading.Thread(target=self._run)
        thread.start()
        try:
            self.await_commit()
            yield self
        finally:
            self._is_stopped.set()
            thread.join()

    def await_commit(self) -> None:
        """Wait until a row that is sent from now on is acknowledged."""
        now = time.monotonic()
        wait_until("a commit", lambda: self.writes and self.writes[-1].sent > now)

    def longest_pause(self, since: float) -> float:
        """Wait for another commit, and return the most seconds without one."""
        self.await_commit()
        return history.longest_pause(self.writes.copy(), since)

    def lost(self) -> set[int]:
        """Return the acknowledged rows that the database lacks."""
        writes = self.writes.copy()
        assert not history.of_second_writers(writes)
        stored = self._cluster.in_database("psql", "-qAtc", "select id from rows")
        return history.lost(writes, 0, map(int, stored.split()))

    def _run(self) -> None:
        pipe = subprocess.PIPE
        while not self._is_stopped.wait(_PAUSE_S):
            command = self._cluster.network.command("op", *self._cluster.psql(self.failures))
            with subprocess.Popen(command, bufsize=0, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as psql:
                while self._insert(psql) and not self._is_stopped.wait(_PAUSE_S):
                    pass
                psql.kill()

    def _insert(self, psql: subprocess.Popen[bytes]) -> bool:
        number = next(self._numbers)
        sent = time.monotonic()
        with suppress(BrokenPipeError):
            psql.stdin.write(_INSERT.format(number).encode())
        has_answered = select.select([psql.stdout], [], [], self._timeout_s)[0]
        server = psql.stdout.readline() if has_answered else b""
        if server:
            self.writes.append(Write(0, number, sent, time.monotonic(), float(server)))
        else:
            self.failures += 1
        return bool(server)
