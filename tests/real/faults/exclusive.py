"""Exclusive units that record when and where they run."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from ...waiting import wait_until
from ..cluster import Cluster

FENCED = Path(__file__).parents[1] / "data" / "fenced.py"


@dataclass
class RunLog:
    """The shared file in which the units record that they run."""

    path: Path

    def runs(self, unit: str) -> list[tuple[int, str, int, int]]:
        """The fence, machine, and first and last heartbeat in ns of each placement of a unit."""
        seen: dict[tuple[int, str], list[int]] = {}
        for line in self.path.read_text().splitlines():
            name, fence, machine, at = line.split()
            if name == f"{unit}.service":
                seen.setdefault((int(fence), machine), []).append(int(at))
        return sorted((fence, machine, min(at), max(at)) for (fence, machine), at in seen.items())

    def assert_never_two(self, unit: str) -> list[tuple[int, str, int, int]]:
        """Placements follow one another: a later one begins only after the earlier one is over."""
        runs = self.runs(unit)
        for (fence, machine, _, last), (later, other, first, _) in pairwise(runs):
            assert fence < later, f"{unit}: {machine} and {other} ran with fences {fence} and {later}"
            assert last < first, (
                f"{unit}: ran on {machine} (fence {fence}) and on {other} (fence {later}) "
                f"at the same time for {(last - first) / 1e9:.3f} s"
            )
        return runs


@contextmanager
def exclusive_units(cluster: Cluster, folder: Path) -> Iterator[RunLog]:
    """Six fenced units, two on each machine; one of each pair ignores SIGTERM."""
    cluster.await_whole()
    run_log = RunLog(folder / "runs")
    for name, more in (("polite@.service", ""), ("stubborn@.service", " stubborn")):
        cluster.submit(
            name,
            f"""
[Service]
ExecStart={sys.executable} {FENCED} {run_log.path}{more}
Restart=always
TimeoutStopSec=1s
[X-Argosy]
OnPartition=stop
""",
        )
    for name in ("polite", "stubborn"):
        cluster.start(*[f"{name}@{n}" for n in (1, 2, 3)])
    wait_until(
        "every unit to have written, and its process to be known",
        lambda: (
            all(run_log.runs(u) for u in unit_names(cluster)) and all(r["pid_or_container"] for r in cluster.units())
        ),
    )
    yield run_log
    for machine in cluster.names():
        if (cluster.dir / machine / "off").exists():
            cluster.local("boot", machine)
    cluster.await_whole()
    cluster.destroy_all()


def unit_names(cluster: Cluster) -> list[str]:
    return [row["unit"].removesuffix(".service") for row in cluster.units()]


def units_on(cluster: Cluster, machine: str) -> list[str]:
    return [r["unit"].removesuffix(".service") for r in cluster.units() if r["machine"] == machine]


def await_moved(cluster: Cluster, run_log: RunLog, units: list[str], machine: str) -> None:
    """Wait until all of them run and write on other machines."""
    wait_until(
        f"{', '.join(units)} to run elsewhere than on {machine}",
        lambda: (
            all((r := cluster.row(u))["machine"] not in ("", machine) and r["active"] == "active" for u in units)
            and all(run_log.runs(u)[-1][1] != machine for u in units)
        ),
    )
