"""Decides which tunnels a machine keeps open, so that its peers can reach it through NAT or a stateful firewall."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from .public_addresses import is_public
from .records import SubnetRecord

#: Seconds between keepalives. Routers forget an idle UDP flow after as little as 30 s.
KEEPALIVE_S = 25
#: With fewer peers than this, keepalives cost so little that a machine need not know whether it is behind NAT.
_FEW_PEERS = 32
#: Each pass asks about every peer, and parsing thousands of addresses is slow.
_is_public = lru_cache(16_384)(is_public)


def kept_open(address: str, peers: Sequence[SubnetRecord]) -> set[str]:
    """Return the subnets of the peers to which the machine that advertises this address sends keepalives."""
    if len(peers) < _FEW_PEERS:
        return {peer.subnet for peer in peers}
    if _is_public(address):
        return set()
    return {peer.subnet for peer in peers if _is_public(peer.address)}
