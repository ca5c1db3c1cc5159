"""An idle host runs ``ip`` only after something has changed its interfaces or routes."""

from __future__ import annotations

import subprocess
import sys

import pytest

from .. import namespaces

PROGRAM = """
import subprocess, sys
from argosy.drivers.network.kernel_view import KernelView
from argosy.drivers.network.links import read_links, read_routes

def ip(line):
    subprocess.run(["ip", *line.split()], check=True)

def read():
    readings.append(None)
    return read_links(), read_routes()

with open("/proc/sys/net/ipv6/conf/default/disable_ipv6", "w") as setting:
    setting.write("1")
ip("link set lo up")
ip("address add 10.9.0.1/24 dev lo")
readings = []
view = KernelView(read)
for _ in range(3):
    view.current()
assert len(readings) == 1
for change in ("route add 10.8.0.0/24 dev lo", "link set lo mtu 1400", "address add 10.7.0.1/24 dev lo"):
    before = view.current()
    ip(change)
    assert before != view.current() == (read_links(), read_routes()), change
count = len(readings)
view.current(is_forced=True)
assert len(readings) == count + 1
"""


@pytest.mark.skipif(bool(namespaces.missing()), reason=namespaces.missing())
@pytest.mark.slow("The repair of the private network relies on these announcements.")
def test_each_change_is_seen_and_nothing_else_is_read():
    subprocess.run(["unshare", "--net", sys.executable, "-c", PROGRAM], check=True)
