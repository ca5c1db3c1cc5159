"""The real :class:`~argosy_core.rules.storage.server_port.StorageServers`.

It loads and starts nothing until it is used.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.storage.cluster import Member, StorageCluster
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.storage.server_port import Done, Fitness, Setup, StorageServers, Survey
from argosy_core.rules.storage.status import StorageStatus
from kernel.errors import Failed

from ...defects import report_port_defect
lazy from .machine import Servers

logger = logging.getLogger("argosy.storage")


class HostStorageServers(StorageServers):
    """Each daemon and each kind of work has a thread, so that the report of a loss waits for nothing else."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._servers: Servers | None = None
        self._lanes: dict[str, ThreadPoolExecutor] = {}

    def examine(self, device: str, done: Done[Fitness]) -> None:
        self._call("checks", lambda servers: servers.examine(device), done)

    def round_trips(self, addresses: Sequence[str], done: Done[dict[str, float]]) -> None:
        self._call("distances", lambda servers: servers.round_trips(addresses), done)

    def prepare(self, setup: Setup, daemon: Daemon, done: Done[dict[str, str]]) -> None:
        self._call(daemon, lambda servers: servers.prepare(setup, daemon), done)

    def keep_up(self, setup: Setup, done: Done[None]) -> None:
        self._call("checks", lambda servers: servers.keep_up(setup), done)

    def report_exit(self, setup: Setup, daemon: Daemon, done: Done[None]) -> None:
        self._call(daemon, lambda servers: servers.report_exit(setup, daemon), done)

    def report_loss(self, setup: Setup, lost: Member, done: Done[None]) -> None:
        self._call("losses", lambda servers: servers.report_loss(setup, lost), done)

    def unreached(self, addresses: Sequence[str], done: Done[list[str]]) -> None:
        self._call("links", lambda servers: servers.unreached(addresses), done)

    def avoid_link(self, setup: Setup, link: Mapping[Member, Member], done: Done[None]) -> None:
        self._call("detours", lambda servers: servers.avoid_link(setup, link), done)

    def check_disk(self, setup: Setup, member: Member, done: Done[bool]) -> None:
        self._call("stalls", lambda servers: servers.check_disk(setup, member), done)

    def tend(self, setup: Setup, done: Done[Survey]) -> None:
        self._call("surveys", lambda servers: servers.tend(setup), done)

    def erase(self, fsid: str, member: Member, done: Done[None]) -> None:
        self._call(Daemon.DISK, lambda servers: servers.erase(fsid, member), done)

    def check_external(self, cluster: StorageCluster, key: str, done: Done[str]) -> None:
        self._call("checks", lambda servers: servers.check_external(cluster, key), done)

    def survey_external(self, cluster: StorageCluster, key: str, done: Done[StorageStatus]) -> None:
        self._call("surveys", lambda servers: servers.survey_external(cluster, key), done)

    def close(self) -> None:
        """Drop the work that has not begun; the daemons keep running."""
        for lane in self._lanes.values():
            lane.shutdown(wait=False, cancel_futures=True)
        if self._servers is not None:
            self._servers.close()

    def _call[T](self, lane: str, work: Callable[[Servers], T], done: Done[T]) -> None:
        servers = self._servers = self._servers or Servers(self._folder)

        def run() -> None:
            try:
                result = work(servers)
            except (Failed, NetworkError, OSError) as error:
                done(None, Failed(str(error)))
            except Exception as error:  # the units must keep their host
                logger.warning("the storage's servers could not be read or changed")
                report_port_defect(error, "the work on the storage's servers")
                done(None, Failed(f"unexpected {type(error).__name__}; the host's log has more"))
            else:
                done(result, None)

        if lane not in self._lanes:
            self._lanes[lane] = ThreadPoolExecutor(1, f"storage-{lane}")
        self._lanes[lane].submit(run)
