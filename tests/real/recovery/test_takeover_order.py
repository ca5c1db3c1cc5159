"""``argosy cluster takeover`` with real hosts on loopback, and without Docker: refusals, rights and interruptions."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from argosy.host.recovery.orders import ORDER_FILE
from argosy_core.rules.rebuild.records import CONFIRMATION
from kernel.util.host_port import split_host_port
from transport.context import Context

from ...waiting import wait_until
from ..cluster import STAYS, argosy_command, environment, processes_of, run_argosy
from ..hosts import Hosts

pytestmark = pytest.mark.timeout(600)


class Pair(Hosts):
    """h1 and its standby h2, and a workstation whose context lists h1 first."""

    def open(self) -> None:
        self.found(1)
        self.context = Path(shutil.copy(self.folder / "h1/context.toml", self.folder / "workstation.toml"))
        self.join(2)
        wait_until("the standby", lambda: sorted(self.ready()) == ["h1", "h2"])
        wait_until("the authority's key", (self.folder / "h2/identity/ca.key").exists)
        self.run("machine", "list")
        assert self.endpoints() == (self.address(1), self.address(2))

    def endpoints(self) -> tuple[str, ...]:
        return Context.load(self.context).endpoints

    def run(self, *words: str, status: int = 0, context: Path | None = None) -> str:
        """Run a command on the workstation, and return all that it prints, or only its JSON."""
        done = run_argosy(self.folder, "--context", str(context or self.context), *words)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout if "--json" in words else done.stdout + done.stderr

    def take_over(self, *options: str, status: int = 0, context: Path | None = None) -> str:
        return self.run("cluster", "takeover", *options, status=status, context=context)

    def await_copied(self) -> None:
        """Wait until h2 has applied all that h1 has, and remembers that."""
        mark = self.folder / "h2/raft/committed"
        for name in ("marker-1", "marker-2"):
            before = mark.read_bytes()
            self.run("--endpoint", self.address(2), "kv", "put", f"/{name}", "1")
            wait_until("the commit index", lambda before=before: mark.read_bytes() != before)

    def restart_standby(self) -> None:
        self.kill(2)
        self.start(2)
        wait_until("its start", lambda: "would take" in self.argosy("cluster", "takeover", "--dry-run").stdout)

    def kill_after_order(self) -> None:
        """Kill the command and the standby's host as soon as the order is saved."""
        words = [argosy_command(), "--context", str(self.context), "cluster", "takeover", CONFIRMATION]
        with self.dropping_packets(1), subprocess.Popen(words, env=environment(self.folder)) as command:
            try:
                wait_until("the order", (self.folder / "h2" / ORDER_FILE).exists, look_s=0.005)
                self.kill(2)
            finally:
                command.kill()

    @contextmanager
    def dropping_packets(self, number: int) -> Iterator[None]:
        """Let the address of a killed host be silent, as a listener with a full backlog is."""
        address = split_host_port(self.address(number))
        with ExitStack() as sockets:
            sockets.enter_context(socket.create_server(address, backlog=0))
            for _ in range(3):
                filler = sockets.enter_context(socket.socket())
                filler.setblocking(False)
                filler.connect_ex(address)
            yield


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with Pair.at_free_ports(tmp_path, 3) as hosts:
        hosts.open()
        yield hosts


def test_it_refuses_until_an_administrator_confirms_that_a_silent_server_is_off(pair: Pair) -> None:
    contexts = {name: pair.folder / f"{name}.toml" for name in ("reader", "revoked", "granted")}
    for name, path in contexts.items():
        pair.run("access", "grant", name, "--role", name if name == "reader" else "administrator", "--out", str(path))
    pair.run("access", "revoke", "revoked")
    pair.await_copied()
    assert "still reaches the host of h1" in pair.take_over(CONFIRMATION, status=1)
    assert "h2 would take over from h1" in pair.take_over("--dry-run", status=1)
    os.kill(pair.running[1].pid, signal.SIGSTOP)  # Its units would keep running.
    assert "still reaches the host of h1" in pair.take_over(CONFIRMATION, status=1)

    pair.kill(1)
    pair.restart_standby()  # Now nobody tells it which entries are committed.
    assert "administrator" in pair.take_over(CONFIRMATION, status=1, context=contexts["reader"])
    assert "revoked" in pair.take_over(CONFIRMATION, status=3, context=contexts["revoked"])
    assert f"add {CONFIRMATION}" in pair.take_over(status=2)
    assert json.loads(pair.take_over("--dry-run", "--json", CONFIRMATION))["result"] == "planned"
    assert pair.endpoints() == (pair.address(1), pair.address(2))

    early = contexts["granted"]
    replace(Context.load(early), endpoints=(pair.address(1),)).save()
    assert "name it with --endpoint" in pair.take_over(CONFIRMATION, status=3, context=early)
    pair.take_over(CONFIRMATION, "--endpoint", pair.address(2), context=early)
    assert Context.load(early).endpoints == (pair.address(2),)


def test_it_takes_over_once_and_keeps_the_units_running(pair: Pair) -> None:
    unit = pair.folder / "stays.service"
    unit.write_text(f"[Service]\nExecStart=/bin/sleep 987\n[X-Argosy]\n{STAYS}\n")
    pair.run("machine", "drain", "h1")
    pair.run("unit", "start", str(unit))
    pair.run("machine", "undrain", "h1")

    def sleepers() -> list[int]:
        return [process.pid for process in processes_of(pair.folder) if "sleep 987" in str(process)]

    before = wait_until("the unit", sleepers)
    pair.await_copied()
    pair.kill(1)
    with pair.dropping_packets(1):
        done = json.loads(pair.take_over(CONFIRMATION, "--json"))
    assert (done["result"], done["plan"]["first"], done["takeover"]["standby"]) == ("complete", "h1", "h2")
    assert pair.running[2].poll() is None and pair.endpoints() == (pair.address(2),)
    wait_until("the unit's state", lambda: "running" in pair.run("unit", "list"))
    assert sleepers() == before

    assert json.loads(pair.take_over("--json"))["takeover"] == done["takeover"]
    assert "argosy machine add USER@HOST" in pair.take_over()
    entries = [entry for entry in json.loads(pair.run("access", "log", "--json")) if "takeover" in entry["verb"]]
    assert [(entry["who"], entry["about"]) for entry in entries] == [("administrator", "from h1")]


def test_a_killed_takeover_is_dropped_if_the_first_server_is_back_and_continues_otherwise(pair: Pair) -> None:
    pair.await_copied()
    pair.kill(1)
    pair.kill_after_order()
    pair.start(1)
    wait_until("the first server", lambda: "h1" in pair.ready())
    pair.start(2)
    wait_until("the standby", lambda: not (pair.folder / "h2" / ORDER_FILE).exists())
    pair.run("--endpoint", pair.address(1), "kv", "put", "/still", "leading")
    wait_until("its answer", lambda: "dropped an earlier order" in pair.argosy("cluster", "takeover").stderr)
    pair.run("machine", "list")
    assert set(pair.endpoints()) == {pair.address(1), pair.address(2)}

    pair.await_copied()
    pair.kill(1)
    pair.kill_after_order()
    pair.start(2)
    wait_until("the new leader", lambda: pair.ready() == ["h2"])
    assert "h2 took over from h1" in pair.take_over()
    assert pair.run("kv", "get", "/still").strip() == "leading"


def test_no_other_cluster_takes_over(tmp_path: Path) -> None:
    with Hosts.at_free_ports(tmp_path, 3) as hosts:
        hosts.found(1)
        done = hosts.argosy("cluster", "takeover", CONFIRMATION)
        assert done.returncode == 1 and "h1 is running, and has no standby" in done.stderr
        hosts.join(2)
        hosts.promote(2)
        wait_until("both voters", lambda: hosts.voters() == 2)
        hosts.kill(1)
        done = hosts.argosy("cluster", "takeover", CONFIRMATION)
        assert done.returncode == 1 and "h2 is not the standby of an only voter" in done.stderr
        assert "argosy cluster recover" in done.stderr
