"""The store's rates and the failover of three machines, beside earlier releases."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.previous import FORMAT_0_3, PREVIOUS, version_of

from ..hosts import ArgosyCluster
from ..lab import Lab, in_turns, median
from ..outages import losses
from ..programs import ROOT
from ..sources import compiled_release, uncompiled_sources
from ..table import Row
from . import v2_api

#: The share by which a figure may be worse, because rounds of one version differ by about that much.
_TOLERANCE = 0.1
#: The share of its best rates that the store may lose over all releases.
_LOSS_MAX = 0.05
_CONNECTIONS = 64
#: The script and the query of each load. The writes come first, because they create the keys.
_LOADS = {
    "v2 PUT 256 B": ("put.lua", ""),
    "v2 GET, local": ("get.lua", ""),
    "v2 GET, quorum": ("get.lua", "?quorum=true"),
}
#: The turns of each load, and their seconds. Short turns let both versions meet the same speed of a shared processor.
_TURNS = 16
_LOAD_S = 1.0
#: How often each version loses a follower, and its leader.
_LOSSES = 3


def regressions(lab: Lab) -> list[Row]:
    """The store and failovers of this version and the previous release in turn, both uncompiled."""
    lab.need("wrk")
    current, previous = uncompiled_sources(lab)
    peer = f"Argosy {version_of(previous)}"
    with _running(lab, current) as ours, _running(lab, previous) as theirs:
        clusters = {"argosy": ours, peer: theirs}
        urls = {name: cluster.url(cluster.leader()) for name, cluster in clusters.items()}
        rows = []
        for work, (script, query) in _LOADS.items():
            loads = v2_api.take_turns(lab, urls, script, _CONNECTIONS, query, _TURNS, _LOAD_S)
            rows.append(v2_api.compare(f"{work}, c={_CONNECTIONS}", loads, peer, 1 - _TOLERANCE))
        return rows + [_failover(clusters, peer, role) for role in ("follower", "leader")]


def since_fastest(lab: Lab) -> list[Row]:
    """The store of this tree, that of the compiled 0.3.0 and etcd in turn. Small losses add up over releases."""
    return _beside_compiled(lab, FORMAT_0_3, 1 - _LOSS_MAX)


def since_previous(lab: Lab) -> list[Row]:
    """The same with the previous release, compiled for its own Python."""
    return _beside_compiled(lab, PREVIOUS, 1.0)


def _beside_compiled(lab: Lab, commit: str, goal: float) -> list[Row]:
    lab.need("wrk", "etcd")
    release = compiled_release(commit)
    version = version_of(release)
    peer = f"Argosy {version}"
    works = [(work, _CONNECTIONS) for work in _LOADS] + [("v2 PUT 256 B", 1)]
    with _running(lab, ROOT) as ours, _running(lab, release) as theirs:
        clusters = {"argosy": ours, v2_api.PEER: lab.etcd, peer: theirs}
        rows = []
        for work, connections in works:
            script, query = _LOADS[work]
            urls = {name: cluster.url(cluster.leader()) for name, cluster in clusters.items()}
            loads = v2_api.take_turns(lab, urls, script, connections, query, _TURNS, _LOAD_S)
            rows.append(v2_api.compare(f"{work}, c={connections}, beside {version}", loads, peer, goal))
            rows.append(v2_api.compare(f"{work}, c={connections}, beside etcd", loads, v2_api.PEER, None))
        return rows


def _failover(clusters: dict[str, ArgosyCluster], peer: str, role: str) -> Row:
    seconds = in_turns(_LOSSES, clusters, lambda name: losses.lose(clusters[name], [role])[role][0])
    ours = median(seconds["argosy"])
    theirs = median(seconds[peer])
    return Row(
        f"a {role} loses power, until its units are healthy elsewhere",
        f"{ours:.2f} s",
        f"{peer} {theirs:.2f} s",
        f"{ours / theirs:.2f}x",
        f"<= {1 + _TOLERANCE:g}x",
        ours / theirs <= 1 + _TOLERANCE,
        data=seconds,
    )


@contextmanager
def _running(lab: Lab, source: Path) -> Iterator[ArgosyCluster]:
    cluster = ArgosyCluster(lab.folder / f"{source.name}-cluster", source=source)
    try:
        cluster.start()
        versions = {machine["version"] for machine in cluster.ask("machine.list")}
        if versions != {version_of(source)}:
            raise RuntimeError(f"the hosts of {source} run {', '.join(versions)}")
        yield cluster
    finally:
        cluster.stop()
