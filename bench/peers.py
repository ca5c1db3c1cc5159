"""Three etcd processes on loopback: the peer of the store, durable, at its defaults.

Each has a session of its own, as each Argosy host has: the kernel divides a busy processor
among sessions first (autogroups), so another arrangement would favour one side.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import urllib.request
from functools import partial
from pathlib import Path
from typing import Any

from .ports import free_ports
from .programs import begin, flags
from .waiting import until

MEMBERS = 3


class EtcdCluster:
    """Members are numbered from 0."""

    def __init__(self, folder: Path, program: str = "etcd") -> None:
        """``program``: by default the installed one."""
        self._program = program
        self.folder = folder
        self._ports = free_ports(2 * MEMBERS)
        self._processes: list[subprocess.Popen[bytes] | None] = [None] * MEMBERS

    def url(self, member: int) -> str:
        """The client URL of a member."""
        return f"http://127.0.0.1:{self._ports[member]}"

    def _peer_url(self, member: int) -> str:
        return f"http://127.0.0.1:{self._ports[MEMBERS + member]}"

    def start(self) -> None:
        """Start all members and wait until they serve."""
        for member in range(MEMBERS):
            self.boot(member)
        self.await_whole()

    def boot(self, member: int) -> None:
        """Start one member, with whatever its directory holds."""
        program = shutil.which(self._program)
        assert program is not None
        options = flags(
            name=f"e{member}",
            data_dir=str(self.folder / f"e{member}"),
            listen_client_urls=self.url(member),
            advertise_client_urls=self.url(member),
            listen_peer_urls=self._peer_url(member),
            initial_advertise_peer_urls=self._peer_url(member),
            initial_cluster=",".join(f"e{n}={self._peer_url(n)}" for n in range(MEMBERS)),
            initial_cluster_token="bench",
        )
        log = self.folder / f"e{member}.log"
        self._processes[member] = begin([program, *options], log, ETCD_ENABLE_V2="true")

    def _get(self, member: int, path: str) -> Any:
        with urllib.request.urlopen(self.url(member) + path, timeout=2) as answer:
            return json.load(answer)

    def await_whole(self) -> None:
        """Wait until every member says that it is healthy and a leader is known."""
        for member in range(MEMBERS):
            until(f"etcd member {member}", partial(self._is_healthy, member))
        self.leader()

    def _is_healthy(self, member: int) -> bool:
        return bool(self._get(member, "/health")["health"] == "true")

    def leader(self) -> int:
        """Which member leads, as soon as one says so."""
        return until("etcd's leader", self._leaders)[0]

    def _leaders(self) -> list[int]:
        found = []
        for member in range(MEMBERS):
            try:
                if self._get(member, "/v2/stats/self")["state"] == "StateLeader":
                    found.append(member)
            except OSError, ValueError, KeyError:  # it was killed, or is starting
                continue
        return found

    def kill(self, member: int) -> None:
        """SIGKILL; it stays off until it is booted."""
        process = self._processes[member]
        assert process is not None
        process.kill()
        process.wait(10)

    def pids(self) -> list[int]:
        """Process ids of the members."""
        return [p.pid for p in self._processes if p is not None and p.poll() is None]

    def log_index(self) -> int:
        """How far the log is (from an answer's header)."""
        with urllib.request.urlopen(self.url(0) + "/v2/keys/", timeout=5) as answer:
            return int(answer.headers["X-Raft-Index"])

    def stop(self) -> None:
        """End all members."""
        for process in self._processes:
            if process is not None and process.poll() is None:
                process.kill()
                process.wait(10)
