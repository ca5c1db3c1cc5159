"""Runs commands on a simulated cluster of the release in ``PYTHONPATH``, and prints the virtual seconds of each.

usage: python -P simulated_child.py STEPS

STEPS is a list in JSON. A step is the name of a command, or the services that are to be deployed.
The previous release runs this file too, so it uses only what both versions have.
"""

from __future__ import annotations

import json
import logging
import sys
import tempfile
from pathlib import Path
from typing import Any

import pytest

from kernel.sim import Faults, World
from tests.sim.apps.test_depends_on import Composed
from tests.sim.apps.test_reaching import IMAGE, Cluster, add_bridges
from tests.sim.images.yard import Yard
from tests.sim.shell import _connected

try:
    from argosy_core.rules.images.port import LocalImage
    from tests.sim.ports import processes
except ModuleNotFoundError:  # 0.11.0
    from fleet.images.port import LocalImage
    from runners.sim import processes

#: Virtual seconds between two commands.
_REST_S = 30
#: Only the previous release needs more than the default timeout.
_TIMEOUT = "--timeout=600"


def _seconds(cluster: Cluster, step: str | dict[str, dict[str, Any]]) -> float:
    world = cluster.yard.world
    target = cluster.folder.name
    if isinstance(step, dict):
        cluster.write(**{name: keys | {"image": IMAGE} for name, keys in step.items()})
        step, target = "deploy", str(cluster.folder)
    world.run(_REST_S)
    begun = world.now
    cluster.yard.ok(_TIMEOUT, "app", step, target)
    return world.now - begun


def main() -> None:
    """Three voters, whose containers start and stop at once, and are healthy after a second."""
    logging.disable(logging.CRITICAL)
    with (
        tempfile.TemporaryDirectory() as folder,
        pytest.MonkeyPatch.context() as patch,
        World(1, Faults()) as world,
        _connected(Yard(world, Path(folder))) as yard,
    ):
        patch.setattr(processes, "IMAGE_S", 0.0)  # Otherwise each command would wait for a pull of the same image.
        for engine in yard.engines.values():
            engine.images[IMAGE] = LocalImage(IMAGE.partition("@")[2])
        Composed(yard, patch)
        add_bridges(yard.fleet, patch)
        cluster = Cluster(yard)
        cluster.restart()
        yard.ok("network", "enable")
        print(json.dumps([_seconds(cluster, step) for step in json.loads(sys.argv[1])]))


if __name__ == "__main__":
    main()
