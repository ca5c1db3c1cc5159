"""The log entries of an update in a small and in a large hollow fleet, in which every machine runs an ingress.

``python -m bench.ingresses 30 300`` prints them for fleets of these sizes.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from .fleets.compose_fleet import ComposeFleet
from .fleets.hollow_apps import FIRST_INGRESS, Application
from .fleets.hollow_fleet import PATIENCE_S
from .lab import Lab
from .table import Row

#: The goal for the entries in the large fleet, relative to those in the small one.
_RATIO = 2.0
#: Two web instances and their backend.
_CONTAINERS = 3
#: Seconds in which the ingresses delete their last confirmations.
_TAIL_S = 2.0


def updates(lab: Lab) -> list[Row]:
    """An update of two instances on many machines and on a tenth as many, all with an ingress."""
    large = lab.effort.ingresses
    small = large // 10
    few, many = (_entries(machines, lab.folder, lab.say) for machines in (small, large))
    work = f"log entries for an update of two instances on {large} machines with an ingress; the peer has {small}"
    note = "simulated: machines are agents in a few processes, without engines or HAProxy"
    return [Row(work, str(many), str(few), f"{many / few:.1f}x", f"<= {_RATIO:g}x", many <= _RATIO * few, note)]


def _entries(ingresses: int, parent: Path | None, say: Callable[[str], None]) -> int:
    with tempfile.TemporaryDirectory(dir=parent, ignore_cleanup_errors=True) as folder:
        fleet = ComposeFleet(Path(folder), FIRST_INGRESS + ingresses, ingresses, say)
        try:
            fleet.start()
            fleet.start_machines(PATIENCE_S, is_bare=False)
            fleet.enable_features(PATIENCE_S)
            before = _deploy(fleet, release=1)
            return _deploy(fleet, release=2) - before
        finally:
            fleet.stop()


def _deploy(fleet: ComposeFleet, release: int) -> int:
    """Deploy a release, wait until every ingress routes to it, and return the index of the last log entry."""
    fleet.deploy({"shop": Application(_CONTAINERS, release)}, fleet.leader(), PATIENCE_S)
    fleet.await_traffic(PATIENCE_S)
    time.sleep(_TAIL_S)
    return int(fleet.metric(fleet.leader(), "argosy_raft_commit_index"))


def main() -> None:
    """Print the entries for each size."""
    parser = argparse.ArgumentParser(prog="python -m bench.ingresses", description=__doc__)
    parser.add_argument("machines", type=int, nargs="+", help="machines with an ingress")
    for machines in parser.parse_args().machines:
        print(f"{machines} ingresses: {_entries(machines, None, lambda line: None)} log entries", flush=True)


if __name__ == "__main__":
    main()
