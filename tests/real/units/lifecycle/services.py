"""Unit files for the tests of this package, and what their processes leave behind."""

from __future__ import annotations

import sys
from pathlib import Path

from ....answers import Answer
from ....waiting import wait_until
from ...cluster import STAYS, Cluster

UNIT = f"{sys.executable} -S -E {Path(__file__).parents[2] / 'data' / 'unit.py'}"
METADATA = {"m1": {"zone": "a"}, "m2": {"zone": "b"}, "m3": {"zone": "b", "disk": "ssd"}}


def service_file(*lines: str, fleet: str = "", own: str = "") -> str:
    return "[Service]\n" + "\n".join(lines) + f"\n[X-Fleet]\n{fleet}\n[X-Argosy]\n{STAYS}\n{own}\n"


def started_pids(path: Path) -> list[int]:
    """Process ids that units wrote down, one for each start."""
    return [int(line) for line in path.read_text().split()] if path.exists() else []


def main_pid(cluster: Cluster, unit: str) -> int:
    return wait_until(f"the process of {unit}", lambda: int(cluster.row(unit)["pid_or_container"] or 0))


def announced(cluster: Cluster, number: int = 1) -> dict[str, str]:
    reply: Answer = cluster.http(number, "GET", "/v2/keys/services/web?recursive=true&quorum=true")
    if reply.status == 404:
        return {}
    return {node["key"]: node["value"] for node in reply.json()["node"].get("nodes", [])}
