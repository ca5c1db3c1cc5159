"""A voter returns after a power cut or a partition, in which no connection was reset.

After a long silence TCP repeats its packets only rarely.  These tests need not wait for that: they drop the packets of the
old connections for good, so only a host that replaces them gets its lease back.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import closing

import pytest

from ...waiting import wait_until
from ..namespaces import Apart, missing, voters_apart

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Apart]:
    with voters_apart(tmp_path_factory.mktemp("returns")) as running:
        yield running


def _silence_connections(hosts: Apart) -> None:
    """The present connections of the others with h1 never carry a packet again."""

    def run(number: int, *words: str) -> str:
        return subprocess.run(hosts.on_machine(number, *words), check=True, capture_output=True, text=True).stdout

    for number in (2, 3):
        for line in run(number, "ss", "-Htn", "dst", hosts.network.addresses["h1"]).splitlines():
            near, far = (address.rpartition(":")[2] for address in line.split()[3:5])
            for chain, source, target in ("INPUT", far, near), ("OUTPUT", near, far):
                run(number, "iptables", "-A", chain, "-p", "tcp", "--sport", source, "--dport", target, "-j", "DROP")


def _await_state(hosts: Apart, state: str) -> None:
    """Every command must succeed, although h1 is the first endpoint."""
    wait_until(
        f"h1 to be {state}",
        lambda: ("h1", state) in [(row["name"], row["state"]) for row in hosts.json("machine", "list")],
    )


def test_after_a_power_cut(hosts: Apart) -> None:
    session = hosts.session()
    with closing(session.client()):
        session.ask("machine.list")
        _silence_connections(hosts)
        hosts.cut_power(1)
        assert len(session.ask("machine.list")) == 3
    _await_state(hosts, "lost")
    hosts.power_on(1)
    _await_state(hosts, "ready")


def test_after_a_partition(hosts: Apart) -> None:
    hosts.network.cut("h1")
    _silence_connections(hosts)
    _await_state(hosts, "lost")
    hosts.network.heal("h1")
    _await_state(hosts, "ready")
