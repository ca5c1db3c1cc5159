"""The commands that open ports in a machine's own firewall.  Argosy prints them, and never runs them."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

#: The rules that the package iptables-persistent loads at boot, as on Oracle's images.
SAVED_RULES = "/etc/iptables/rules.v4"


class FirewallKind(StrEnum):
    """What filters a machine's incoming traffic, if anything does."""

    UFW = "ufw"
    IPTABLES = "iptables"
    #: iptables, with rules in :data:`SAVED_RULES`
    SAVED_IPTABLES = "iptables-persistent"


def open_ports(kind: FirewallKind, ports: Sequence[str]) -> str:
    """Return a shell command for root that opens ports, which are written as ``443/tcp``.

    A rule is inserted first, because the chain may end with a rejection.  The saved rules are edited, not saved anew:
    that would also store the rules of Docker and Argosy, which must not be loaded at boot.
    """
    if kind is FirewallKind.UFW:
        return " && ".join(f"ufw allow {port}" for port in ports)
    parts = (port.partition("/") for port in ports)
    rules = [f"-I INPUT -p {protocol} --dport {number} -j ACCEPT" for number, _, protocol in parts]
    commands = [f"iptables {rule}" for rule in rules]
    if kind is FirewallKind.SAVED_IPTABLES:
        lines = "\\n".join(rules)
        commands.append(f"sed -i '/^\\*filter/,/^COMMIT/s/^COMMIT/{lines}\\n&/' {SAVED_RULES}")
    return " && ".join(commands)
