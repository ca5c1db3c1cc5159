"""Lets the connections to a floating address end before the address leaves this machine. These functions block."""

from __future__ import annotations

from collections.abc import Sequence

from ..network.firewall import Table, transactions
from ..network.programs import run_program

_TABLE = "argosy-farewell"
#: The seconds after which the kernel admits connections again by itself, even if the host process has died.
_CLOSED_S = 6
#: The states of TCP in which a client may still expect something.
_BUSY_STATES = ("syn-recv", "established", "close-wait", "fin-wait-1", "last-ack")


def ignore_new_connections(addresses: Sequence[str]) -> None:
    """Drop the first packet of each new connection. Its client repeats it, and then reaches the next holder."""
    script = f"""\
add table inet {_TABLE}
delete table inet {_TABLE}
table inet {_TABLE} {{
set closed4 {{ type ipv4_addr; timeout {_CLOSED_S}s; }}
set closed6 {{ type ipv6_addr; timeout {_CLOSED_S}s; }}
chain arrive {{
    type filter hook input priority filter;
    ip daddr @closed4 tcp flags & (syn | ack) == syn drop
    ip6 daddr @closed6 tcp flags & (syn | ack) == syn drop
}}
}}
"""
    for address in addresses:
        script += f"add element inet {_TABLE} closed{6 if ':' in address else 4} {{ {address} }}\n"
    transactions.run(script)


def admit_new_connections() -> None:
    """Undo :func:`ignore_new_connections`."""
    Table(_TABLE).delete()


def has_connections(addresses: Sequence[str]) -> bool:
    """Return whether any client is still connected to one of these addresses."""
    return bool(run_program(["ss", "-Htn", *_selection(addresses)]).strip())


def reset_connections(addresses: Sequence[str]) -> None:
    """Tell the remaining clients that their connections are gone, so that an idle one does not lose its next request.

    A kernel without ``CONFIG_INET_DIAG_DESTROY`` does nothing.
    """
    run_program(["ss", "--kill", "-Htn", *_selection(addresses)])


def _selection(addresses: Sequence[str]) -> list[str]:
    states = [word for state in _BUSY_STATES for word in ("state", state)]
    sources = " or ".join(f"src [{address}]" if ":" in address else f"src {address}" for address in addresses)
    return [*states, f"( {sources} )"]
