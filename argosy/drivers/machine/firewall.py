"""Finds out which tool manages this machine's firewall."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.cluster.firewall_commands import SAVED_RULES, FirewallKind

_UFW_SETTINGS = Path("/etc/ufw/ufw.conf")


def firewall_kind() -> FirewallKind:
    """Return the tool with which ports are opened here.  Oracle's images have ufw, but it is switched off."""
    with suppress(OSError):
        if b"ENABLED=yes" in _UFW_SETTINGS.read_bytes().splitlines():
            return FirewallKind.UFW
    return FirewallKind.SAVED_IPTABLES if os.path.exists(SAVED_RULES) else FirewallKind.IPTABLES
