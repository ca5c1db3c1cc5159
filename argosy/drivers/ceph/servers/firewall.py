"""Lets only machines reach this machine's servers, and no container.  The methods block."""

from __future__ import annotations

from collections.abc import Sequence

from argosy_core.rules.network.records import QUOTED_BRIDGES
from argosy_core.rules.storage.cluster import MONITOR_PORT

from ...network.firewall import Table, delete_chains, set_chains, transactions
from .config import FIRST_PORT, LAST_PORT

TABLE = "argosy-storage"
CHAIN = "ARGOSY-STORAGE"
_CALLERS = {CHAIN: "INPUT"}
_REFUSALS_TABLE = "argosy-storage-monitors"
_CLIENTS_TABLE = "argosy-storage-clients"
#: Seconds after which the kernel ends a refusal that is not renewed.
REFUSAL_S = 30


def refuse_monitors(addresses: Sequence[str]) -> None:
    """Refuse the traffic of monitors between this machine and exactly these others, for :data:`REFUSAL_S`.

    Connections are reset, or they would stay in TCP's backoff long after the refusal has ended.
    """
    if not addresses:
        Table(_REFUSALS_TABLE).delete()
        return
    script = f"""\
add table inet {_REFUSALS_TABLE}
delete table inet {_REFUSALS_TABLE}
table inet {_REFUSALS_TABLE} {{
set refused {{
    type ipv4_addr; timeout {REFUSAL_S}s; elements = {{ {", ".join(addresses)} }}
}}
chain arrive {{
    type filter hook input priority filter;
    ip saddr @refused tcp dport {MONITOR_PORT} reject with tcp reset
    ip saddr @refused tcp sport {MONITOR_PORT} reject with tcp reset
}}
}}
"""
    transactions.run(script)


def refuse_clients(monitors: Sequence[str]) -> None:
    """Let only the monitors at these addresses reach this machine's one, for :data:`REFUSAL_S`."""
    script = f"""\
add table inet {_CLIENTS_TABLE}
delete table inet {_CLIENTS_TABLE}
table inet {_CLIENTS_TABLE} {{
set closed {{
    type inet_service; timeout {REFUSAL_S}s; elements = {{ {MONITOR_PORT} }}
}}
chain arrive {{
    type filter hook input priority filter;
    tcp dport @closed ip saddr != {{ {", ".join(monitors)} }} reject with tcp reset
}}
}}
"""
    transactions.run(script)


def admit_clients() -> None:
    """Undo :func:`refuse_clients`."""
    Table(_CLIENTS_TABLE).delete()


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
    {servers} iifname {{ {QUOTED_BRIDGES}, "docker0" }} drop
    {servers} iifname "br-*" drop
    {servers} ip saddr & 0.0.0.255 != 0.0.0.1 drop
{bars}}}
}}
""")
        ports = (MONITOR_PORT, f"{FIRST_PORT}:{LAST_PORT}")
        rules = [f"-A {CHAIN} -d {address}/32 -p tcp -m tcp --dport {port} -j ACCEPT" for port in ports]
        set_chains({CHAIN: rules}, _CALLERS)

    def remove(self) -> None:
        """Undo :meth:`apply`, and end all refusals."""
        self._table.delete()
        refuse_monitors([])
        admit_clients()
        delete_chains(_CALLERS)
