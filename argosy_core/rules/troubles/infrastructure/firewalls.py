"""Ports that a firewall closes though they should be open, and ports that bypass it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from ...cluster.firewall_commands import FirewallKind, open_ports
from ...container.database_ports import BYPASS
from ..report import Check, Problem, some
from ..trouble import deploy_again


def closed_ingress(machine: str, host: str, ports: Sequence[int], firewall: FirewallKind = FirewallKind.UFW) -> Problem:
    """The client reaches a machine at ``host``, but not these ports of its ingress."""
    tool = "ufw" if firewall is FirewallKind.UFW else "iptables"
    return Problem(
        check=Check.NETWORK,
        id=f"closed-ingress/{machine}",
        machine=machine,
        summary=f"the ingress of {machine} cannot be reached from here",
        reason=f"HAProxy is listening and {host} is reachable, but not on port {' and '.join(map(str, ports))}",
        remedy=f"Allow this traffic in both the provider's firewall and the machine's. With {tool}",
        fix=open_ports(firewall, [f"{port}/tcp" for port in ports]),
        fix_on=machine,
    )


def open_database(unit: str, databases: Iterable[str], app: str, closing: str = "") -> Problem:
    """A container publishes the ports of these programs without naming an address.

    ``closing`` is the deployment that closes them without an edit, if there is one.
    """
    remedy = "Remove the port from ports: or PublishPort=, or bind it to an address; use 0.0.0.0 if it should be public"
    if closing:
        remedy = (
            "If any client uses the machine's port, bind it to an address in the file, or to 0.0.0.0 for all. "
            "Otherwise close it from the project's folder, which restarts the service"
        )
    return Problem(
        check=Check.UNITS,
        id=f"open-database/{unit}",
        app=app,
        summary=f"{unit} publishes the port of {some(databases)} on all addresses",
        reason=BYPASS,
        remedy=remedy,
        fix=closing or deploy_again(app),
    )
