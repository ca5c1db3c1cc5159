"""Where, and for how long, the leader asks a machine's HAProxy whether it still serves."""

from __future__ import annotations

from kernel.util.host_port import is_loopback

from ..ingress.address import Address
from ..ingress.floating import peer_host
from ..records import MachineRecord

#: Seconds in which a probe must be answered, which is also the time from one probe to the next.
PROBE_S = 3.0
#: Consecutive probes without an answer after which an ingress counts as silent.
MISSES_MAX = 3
_ALL_ADDRESSES = ("", "0.0.0.0", "::")  # noqa: S104


def probe_address(record: MachineRecord) -> Address | None:
    """Return the address at which other machines reach a machine's HTTP listener, or None if there is none."""
    try:
        # A record stored before 0.7.0 has only the ports that are open on all addresses, beginning with that for HTTP.
        listener = Address.parse(record.ingress_http or f":{record.ingress_ports[0]}")
    except IndexError, ValueError:
        return None
    machine_host = peer_host(record)
    host = machine_host if listener.host in _ALL_ADDRESSES else listener.host
    leads_elsewhere = host in _ALL_ADDRESSES or (is_loopback(host) and not is_loopback(machine_host))
    return None if leads_elsewhere else Address(host, listener.port)
