"""Lets the packets of other machines pass the rules with which Docker 28 guards each container.  It blocks.

The network's own option does that too, but an engine before 28.2 does not store it, so it is lost in an upgrade. Only
the packets that Argosy's table of nftables admits are accepted here, and that table still sees them.
"""

from __future__ import annotations

from argosy_core.rules.network.plan import Plan
from argosy_core.rules.network.ranges import probe_address
from argosy_core.rules.network.records import BRIDGE

from .firewall import transactions
from .programs import find_program, run_program

#: The first major version of Docker that drops packets for containers unless they come from their bridge.
GUARDING_SINCE = 28
_MARK = "-m comment --comment argosy"


def admit_peers(plan: Plan, link: str) -> None:
    """Accept the private network's packets from the interface ``link``, and between this machine's bridges.

    The probe of ``network check`` gets the same guard as a container, so that it fails wherever a container would.
    """
    containers = plan.config.container_range
    accepts = [f"-s {containers} -d {subnet} -i {link} {_MARK} -j ACCEPT" for subnet in plan.subnets]
    if plan.further:
        accepts += [f"-s {subnet} -d {containers} -i {name} {_MARK} -j ACCEPT" for name, subnet in plan.bridges.items()]
    guard = f"-d {probe_address(plan.subnet)}/32 ! -i {BRIDGE} {_MARK} -j DROP"
    guarding = [rule for rule in _rules() if _MARK in rule or any(f"! -i {name} " in rule for name in plan.bridges)]
    own = [rule for rule in guarding if _MARK in rule]
    if own != [*accepts, guard] or guarding[: len(accepts)] != accepts:
        inserted = [f"-I PREROUTING {rule}" for rule in reversed(accepts)]
        _restore([*(f"-D PREROUTING {rule}" for rule in own), *inserted, f"-A PREROUTING {guard}"])


def remove() -> None:
    """Undo :func:`admit_peers`."""
    if own := [rule for rule in _rules() if _MARK in rule]:
        _restore([f"-D PREROUTING {rule}" for rule in own])


def _rules() -> list[str]:
    """Unlike ``iptables``, this program does not fail if the kernel lacks the table."""
    lines = run_program(["iptables-save"]).partition("*raw\n")[2] if find_program("iptables-save") else ""
    rules = lines.partition("COMMIT\n")[0].splitlines()
    return [rule.removeprefix("-A PREROUTING ") for rule in rules if rule.startswith("-A PREROUTING ")]


def _restore(lines: list[str]) -> None:
    transactions.run("\n".join(["*raw", *lines, "COMMIT\n"]), ["iptables-restore", "--wait", "10", "--noflush"])
