"""Changes between all modes in one network namespace, without a cluster."""

from __future__ import annotations

import subprocess
import sys

import pytest

from .site import missing

_MISSING = missing()
pytestmark = [pytest.mark.thorough, pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

MACHINE = """
mount -n -t tmpfs tmpfs /run
ip link add eth0 up type veth peer name far
ip link set far up
ip address add 10.77.0.1/24 dev eth0
exec "$@"
"""
CHANGES = """
import itertools, pathlib
from fleet.network.plan import Plan
from fleet.network.ranges import DEFAULT_RANGES
from fleet.network.records import Mode, NetworkConfig, SubnetRecord
from runners.network.overlay import HostOverlay
from runners.network.programs import run_program

overlay = HostOverlay(pathlib.Path("/run"), "0" * 32, "10.77.0.1", "unix:///run/no-engine", set())
overlay.identity()
peers = (SubnetRecord("10.128.1.0/24", "10.77.0.2", "1" * 42 + "A="),)
for before, after in itertools.permutations(Mode, 2):
    for mode in (before, after, after):
        applied = overlay.apply(Plan(NetworkConfig(mode, *DEFAULT_RANGES[0]), "10.128.0.0/24", peers))
        assert not applied.problem and not applied.repaired, (before, after, applied)
overlay.remove()
left = "".join(map(run_program, (["ip", "link"], ["ip", "route"], ["nft", "list", "ruleset"])))
assert "argosy" not in left.lower() and "10.128." not in left, left
"""


def test_one_pass_completes_each_change_and_removal_leaves_nothing() -> None:
    apart = ("unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc")
    words = [*apart, "sh", "-ec", MACHINE, "sh", sys.executable, "-c", CHANGES]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
