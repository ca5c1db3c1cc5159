"""`machine add` on stock machines that have Docker: three at once beside one."""

from __future__ import annotations

import tempfile
import time
from pathlib import Path

from tests.real.stock import missing, packages, stock_site

from ..lab import Lab, MissingError, in_turns, median
from ..table import Row

RATIO_MAX = 1.5
_SIZES = {"one": 1, "three": 3}


def _until_serving(lab: Lab, count: int) -> float:
    suites = {f"m{number}": "trixie" for number in range(count)}
    with stock_site(Path(tempfile.mkdtemp(dir=lab.folder)), suites, docker=True) as site:
        begun = time.monotonic()
        site.ok("machine", "add", "--bootstrap", "--docker", "--ingress", *site.destinations)
        for machine in site.machines.values():
            site.run("curl", "--silent", f"http://{machine.address}/").check_returncode()
        return time.monotonic() - begun


def install(lab: Lab) -> list[Row]:
    """From stock machines until every ingress answers; the package is in the workstation's cache."""
    if reason := missing():
        raise MissingError(reason)
    packages.current()
    seconds = in_turns(lab.effort.deployments, _SIZES, lambda name: _until_serving(lab, _SIZES[name]))
    one, three = median(seconds["one"]), median(seconds["three"])
    return [
        Row(
            "three stock machines with Docker, until the cluster serves",
            f"{three:.1f} s",
            f"one machine {one:.1f} s",
            f"{three / one:.2f}",
            f"at most {RATIO_MAX}",
            three <= RATIO_MAX * one,
            "all machines share this machine's processors and disk",
            {"seconds": seconds},
        )
    ]
