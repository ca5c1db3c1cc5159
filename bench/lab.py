"""What the benchmarks share: how long to run, and clusters that start when first needed."""

from __future__ import annotations

import math
import shutil
import statistics
import tempfile
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from types import TracebackType
from typing import Any

from . import wrk
from .hosts import ArgosyCluster
from .peers import EtcdCluster

#: Debian packages of the programs that rows need.
PACKAGES = {
    "etcd": "etcd-server",
    "h2load": "nghttp2-client",
    "perf": "linux-perf",
    "dnsmasq": "dnsmasq-base",
    "nft": "nftables",
    "ip": "iproute2",
}


class MissingError(Exception):
    """A program is not installed; the text says how to install it."""


@dataclass(frozen=True, slots=True)
class Traffic:
    """The sizes of the rows on the network, names and ingress."""

    updates: int
    drains: int
    services: int
    changes: int  # of one endpoint
    machines: int  # of the hollow fleet


@dataclass(frozen=True, slots=True)
class Effort:
    """How much of each kind of work one run does."""

    rounds: int  # interleaved turns of the load generator
    load_s: float  # seconds of each turn
    kills: int  # leaders killed, of each system
    losses: int  # machines lost
    handovers: int  # locks passed on
    idle_s: float
    messages: int  # told to one actor
    actors: int
    threads: int  # thread actors of the peer
    actor_runs: int
    shims: int
    few: int  # interleaved turns of what is slow to set up
    heavy_s: float  # seconds of each turn with large values, or with snapshots
    watch_s: float
    stored: int  # keys of a peer that is started again
    starts: int
    image_mib: int
    crowd_kills: int
    hollow: tuple[tuple[int, int], ...]  # machines and units of hollow fleets
    traffic: Traffic
    deployments: int  # interleaved turns of each kind of first deployment
    churn: int  # units that are started and destroyed
    replacements: int = 50  # deployments of a single instance
    backups: int = 20  # of each database
    uploads: tuple[int, int] = (50_000, 32)  # files of 100 kB in a backup, and the scale of pgbench beside them
    leader_kills: int = 50  # under plain writes
    absences_s: tuple[float, ...] = (60.0, 60.0)  # of one voter: as the leader, and then as a follower
    updated_fleet: tuple[int, int] = (1_000, 100_000)  # machines and units
    compose_fleet: tuple[int, int, int] = (100, 10_000, 50)  # machines, containers and applications
    cores_compose: tuple[int, int, int] = (1_000, 100_000, 500)  # the same in virtual time
    cores_day: tuple[int, int, int] = (195, 15_000, 3_000)  # the same with small applications, within an hour
    cores_plain: tuple[int, int] = (5_000, 1_000_000)  # machines and units in virtual time
    replicas: int = 200  # of a service that is updated in virtual time
    ingresses: int = 300  # machines that all run one
    faults: range = range(100)  # the seeds of faults under replicated storage
    releases: tuple[int, int, int] = (20, 5, 5)  # of Django: good ones, those that exit, and those that stay unhealthy
    edits: int = 3  # interleaved turns of the other rows with Django
    leader_losses: int = 500  # silent ones, in the simulator
    cut_s: float = 180.0  # of each link between two members of the storage
    idle_containers: tuple[int, ...] = (10, 50)  # on a lone server
    services: tuple[int, ...] = (3, 30)  # of the projects for everyday commands


_TRAFFIC, _LITTLE_TRAFFIC = Traffic(100, 10, 2_000, 20, 5_000), Traffic(3, 2, 100, 5, 50)
_FLEETS, _FLEET = ((1_000, 200_000),), ((100, 1_000),)
FULL = Effort(
    5, 8.0, 5, 5, 100, 20.0, 200_000, 20_000, 2_000, 5, 20, 5, 6.0, 5.0, 1_000_000, 3, 300, 30, _FLEETS, _TRAFFIC, 3,
    churn=1_000_000,
)  # fmt: skip
QUICK = Effort(
    5, 2.0, 5, 2, 40, 6.0, 50_000, 5_000, 500, 5, 8, 3, 2.0, 1.0, 100_000, 2, 60, 3, _FLEET, _LITTLE_TRAFFIC, 1,
    churn=8_000, replacements=5, backups=3, uploads=(5_000, 3),
    leader_kills=5, absences_s=(15.0,), updated_fleet=(100, 10_000), faults=range(4),
    compose_fleet=(10, 300, 5), cores_compose=(100, 1_000, 5), cores_plain=(100, 10_000), replicas=100,
    ingresses=30, cores_day=(12, 60, 12), releases=(2, 1, 1), edits=1, leader_losses=20, cut_s=30.0,
    services=(3,),
)  # fmt: skip
#: With these counts, the rows of ``--expect`` take about half an hour.
BRIEF = replace(FULL, load_s=2.0, heavy_s=3.0, few=3, releases=(3, 0, 0), idle_containers=(10,))


class Lab:
    """Closes what it started, whatever happens."""

    def __init__(self, effort: Effort, say: Callable[[str], None]) -> None:
        self.effort = effort
        self.say = say
        self._stack = ExitStack()
        self._argosy: ArgosyCluster | None = None
        self._etcd: EtcdCluster | None = None
        self._shared: tuple[object, Any] = (None, None)
        self._sharing = ExitStack()
        self.folder = Path()

    def __enter__(self) -> Lab:
        self.folder = Path(tempfile.mkdtemp(prefix="argosy-bench-"))
        self._stack.callback(shutil.rmtree, self.folder, ignore_errors=True)
        self._stack.enter_context(self._sharing)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stack.close()

    @staticmethod
    def need(*programs: str) -> None:
        """Raise :class:`MissingError` unless all of them are installed."""
        missing = [PACKAGES.get(name, name) for name in programs if shutil.which(name) is None]
        if missing:
            raise MissingError(f"as root: apt-get install {' '.join(missing)}")

    def shared[T](self, start: Callable[[Lab], AbstractContextManager[T]]) -> T:
        """What ``start`` sets up; consecutive rows share it, until one asks for something else."""
        if self._shared[0] is not start:
            self.unshare()
            self._shared = start, self._sharing.enter_context(start(self))
        return self._shared[1]

    def unshare(self) -> None:
        """Stop what rows have shared."""
        self._shared = None, None
        self._sharing.close()

    @property
    def argosy(self) -> ArgosyCluster:
        """Three hosts that run, with the keys that reads ask for."""
        if self._argosy is None:
            self.say("starting three Argosy hosts")
            cluster = ArgosyCluster(self.folder / "argosy")
            self._stack.callback(cluster.stop)
            cluster.start()
            self._argosy = cluster
            self._fill(cluster.url(cluster.leader()))
        return self._argosy

    @property
    def running(self) -> ArgosyCluster | None:
        """Those hosts, if a row has started them."""
        return self._argosy

    @property
    def etcd(self) -> EtcdCluster:
        """Three etcd members that run, with the same keys."""
        self.need("etcd")
        if self._etcd is None:
            self.say("starting three etcd members")
            cluster = EtcdCluster(self.folder / "etcd")
            self._stack.callback(cluster.stop)
            cluster.start()
            self._etcd = cluster
            self._fill(cluster.url(cluster.leader()))
        return self._etcd

    def _fill(self, url: str) -> None:
        """Put every key once, so that no read misses; also warms the path up."""
        if shutil.which("wrk") is not None:
            for seconds in (2.0, 10.0):  # more on a machine that is busy
                if wrk.run(url, "fill.lua", 8, seconds).requests >= wrk.KEYS:
                    return
            raise wrk.WrkError("the keys could not be put within 12 s")


def in_turns[Name, T](rounds: int, names: Iterable[Name], measure: Callable[[Name], T]) -> dict[Name, list[T]]:
    """Measure each in turn, so many rounds; every other round begins with the last one."""
    out: dict[Name, list[T]] = {name: [] for name in names}
    for turn in range(rounds):
        for name in out if turn % 2 == 0 else reversed(out):
            out[name].append(measure(name))
    return out


def median_round[T](ours: list[T], theirs: list[T], figure: Callable[[T], float]) -> tuple[T, T]:
    """Return both results of the round with the median ratio. Of two in the middle, it is the lower one."""
    rounds = sorted(zip(ours, theirs, strict=True), key=lambda pair: figure(pair[0]) / figure(pair[1]))
    return rounds[(len(rounds) - 1) // 2]


def median(values: list[float]) -> float:
    """The middle one."""
    return statistics.median(values)


def percentile(values: list[float], share: float) -> float:
    """The smallest value that at least this share of them do not exceed."""
    ordered = sorted(values)
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)]
