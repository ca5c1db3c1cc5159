"""Lets only machines reach this machine's servers, and no container.  The methods block."""

from __future__ import annotations

from collections.abc import Sequence

from fleet.network.records import BRIDGE
from fleet.storage.cluster import MONITOR_PORT

from ...network.firewall import Table, delete_chains, set_chains
from .config import FIRST_PORT, LAST_PORT

TABLE, CHAIN = "argosy-storage", "ARGOSY-STORAGE"
_CALLERS = {CHAIN: "INPUT"}


class Firewall:
    """A table of nftables, and a chain of iptables that gets machines past a firewall such as ufw."""

    def __init__(self) -> None:
        self._table = Table(TABLE)

    def apply(self, address: str, barred: Sequence[str] = ()) -> None:
        """Guard the servers at an address of the private network, also against the ``barred`` machines.

        A machine has the first address of its subnet, which the network's own rules let no container use.
        """
        servers = f"ip daddr {address} tcp dport {{ {MONITOR_PORT}, {FIRST_PORT}-{LAST_PORT} }}"
        bars = "".join(f"    {servers} ip saddr {machine} drop\n" for machine in barred)
        self._table.load(f"""\
add table inet {TABLE}
delete table inet {TABLE}
table inet {TABLE} {{
chain arrive {{
    type filter hook input priority filter;
    {servers} iifname {{ "{BRIDGE}", "docker0" }} drop
    {servers} iifname "br-*" drop
    {servers} ip saddr & 0.0.0.255 != 0.0.0.1 drop
{bars}}}
}}
""")
        ports = (MONITOR_PORT, f"{FIRST_PORT}:{LAST_PORT}")
        rules = [f"-A {CHAIN} -d {address}/32 -p tcp -m tcp --dport {port} -j ACCEPT" for port in ports]
        set_chains({CHAIN: rules}, _CALLERS)

    def remove(self) -> None:
        """Undo :meth:`apply`."""
        self._table.delete()
        delete_chains(_CALLERS)
