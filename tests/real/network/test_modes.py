"""Changes between all modes in one network namespace, without a cluster."""

from __future__ import annotations

import subprocess
import sys

import pytest

from .site import missing

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

MACHINE = """
mount -n -t tmpfs tmpfs /run
ip link add eth0 up type veth peer name far
ip link set far up
ip address add 10.77.0.1/24 dev eth0
exec "$@"
"""
SETUP = """
import itertools, pathlib
from argosy_core.rules.network.plan import Plan
from argosy_core.rules.network.ranges import DEFAULT_RANGES
from argosy_core.rules.network.records import Mode, NetworkConfig, SubnetRecord
from argosy.drivers.network.overlay import HostOverlay
from argosy.drivers.network.programs import run_program

overlay = HostOverlay(pathlib.Path("/run"), "0" * 32, "10.77.0.1", "unix:///run/no-engine", set())
overlay.identity()
"""
CHANGES = """
peers = (SubnetRecord("10.128.1.0/24", "10.77.0.2", "1" * 42 + "A="),)
for before, after in itertools.permutations(Mode, 2):
    for mode in (before, after, after):
        applied = overlay.apply(Plan(NetworkConfig(mode, *DEFAULT_RANGES[0]), "10.128.0.0/24", peers))
        assert not applied.problem and not applied.repaired, (before, after, applied)
overlay.remove()
left = "".join(map(run_program, (["ip", "link"], ["ip", "route"], ["nft", "list", "ruleset"])))
assert "argosy" not in left.lower() and "10.128." not in left, left
"""
OFF_LINK = """
def apply(*addresses):
    peers = tuple(SubnetRecord(f"10.128.{n}.0/24", address, "") for n, address in enumerate(addresses, 1))
    return overlay.apply(Plan(NetworkConfig(Mode.ROUTES, *DEFAULT_RANGES[0]), "10.128.0.0/24", peers))

apply("10.77.0.2", "10.77.0.3")
for _ in range(2):
    applied = apply("10.78.0.2", "10.77.0.3")
    assert not applied.problem and not applied.repaired, applied
routes = run_program(["ip", "route"])
assert "10.128.2.0/24 via 10.77.0.3" in routes and "10.128.1.0" not in routes, routes
assert "--mode vxlan" in apply("10.78.0.2", "10.78.0.3", "10.77.0.3").problem
"""
FLUSHED = """
from argosy_core.rules.network import isolation, translation

plan = Plan(NetworkConfig(Mode.ROUTES, *DEFAULT_RANGES[0]), "10.128.0.0/24", ())
tables = {
    ("ip", translation.TABLE): translation.whole_table(plan.subnet, plan.config.service_range, ()),
    ("ip", isolation.TABLE): isolation.rules(plan.config, plan.bridge_address, (), ()),
    ("bridge", isolation.PORTS_TABLE): isolation.port_rules(isolation.BridgePorts()),
}
watched = set()
overlay = HostOverlay(pathlib.Path("/run"), "0" * 32, "10.77.0.1", "unix:///run/no-engine", watched)
for (family, name), script in tables.items():
    watched.add(name)
    for verb in ("flush", "delete"):
        run_program(["nft", "-f", "-"], script)
        assert overlay.apply(plan).lost_tables == (), name
        run_program(["nft", verb, "table", family, name])
        assert overlay.apply(plan).lost_tables == (name,), (verb, name)
    watched.clear()
"""
IDLE = """
import sys

plan, started = Plan(NetworkConfig(Mode.ROUTES, *DEFAULT_RANGES[0]), "10.128.0.0/24", ()), set()
sys.addaudithook(lambda event, args: event == "subprocess.Popen" and started.add(pathlib.Path(args[0]).name))
for damage, part in ((["nft", "flush table inet argosy"], "rules"), (["iptables", "--flush"], "iptables")):
    for _ in range(3):
        started.clear()
        overlay.apply(plan)
    assert started <= {"ip"}, started
    run_program(damage)
    assert overlay.apply(plan).repaired == (part,)
"""
ALONE = """
import sys
from tests.waiting import wait_until

plan, started = Plan(NetworkConfig(Mode.WIREGUARD, *DEFAULT_RANGES[0]), "10.128.0.0/24", ()), []
sys.addaudithook(lambda event, args: event == "subprocess.Popen" and started.append(args[0]))

def is_at_rest():
    started.clear()
    for _ in range(3):
        assert not overlay.apply(plan).problem
    return not started

assert not is_at_rest()
wait_until("the kernel has nothing more to announce", is_at_rest)
run_program(["ip", "link", "set", overlay._wireguard.name, "down"])
assert "tunnel" in overlay.apply(plan).repaired
"""
FOREIGN = """
from argosy_core.rules.network.isolation import IsolationTable
from argosy.drivers.network.firewall import transactions

plan = Plan(NetworkConfig(Mode.ROUTES, *DEFAULT_RANGES[0]), "10.128.0.0/24", ())
table = IsolationTable(plan.config, plan.bridge_address)
overlay.apply(plan)
for number, part in enumerate(("chain ip argosy-isolation between_members", "set ip argosy-isolation internal")):
    transactions.run(table.script({"a": [f"10.128.{number}.2"]}, ["10.128.0.2"]))
    assert not transactions.take_foreign(1e10 + 100 * number)
    run_program(["nft", f"flush {part}"])
    transactions.run(table.script({"a": [f"10.128.{number}.4"]}, ["10.128.0.2"]))
    assert transactions.take_foreign(1e10 + 100 * number)
run_program(["nft", "add table ip other"])
assert not transactions.take_foreign(1e10 + 100)
assert transactions.take_foreign(1e10 + 101)
"""


def run_apart(script: str) -> None:
    """Run Python code on a machine of its own."""
    apart = ("unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc")
    words = [*apart, "sh", "-ec", MACHINE, "sh", sys.executable, "-c", SETUP + script]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_one_pass_completes_each_change_and_removal_leaves_nothing() -> None:
    run_apart(CHANGES)


def test_plain_routes_fail_only_on_the_machines_that_are_off_the_link() -> None:
    run_apart(OFF_LINK)


def test_a_table_that_is_emptied_or_deleted_is_reported_as_lost() -> None:
    run_apart(FLUSHED)


def test_the_rules_are_read_only_after_they_have_changed() -> None:
    run_apart(IDLE)


def test_a_machine_without_peers_starts_no_program_at_rest() -> None:
    run_apart(ALONE)


def test_foreign_transactions_are_told_from_own_ones_and_reported_at_a_limited_rate() -> None:
    run_apart(FOREIGN)
