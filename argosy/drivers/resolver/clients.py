"""Decides who may ask: programs and containers of this machine, and nobody else."""

from __future__ import annotations

import re
import sys
import time
from ipaddress import IPv4Address, IPv4Network, ip_address

from argosy_core.rules.network.translation import ENGINE_BRIDGE

#: Seconds for which the routes are not read again.
REREAD_S = 1.0
_ENGINE_BRIDGES = re.compile(rf"{ENGINE_BRIDGE}|br-[0-9a-f]{{12}}")


class LocalSources:
    """The addresses that belong to this machine."""

    def __init__(self) -> None:
        self._bridges: list[IPv4Network] = []
        self._read_at = -REREAD_S

    def contains(self, source: str, subnet: str) -> bool:
        """Whether an address is on loopback, in the machine's ``subnet``, or on a bridge of its engine."""
        address = ip_address(source)
        if address.is_loopback or (subnet and address in IPv4Network(subnet)):
            return True
        if time.monotonic() - self._read_at >= REREAD_S:
            self._bridges = _engine_subnets()
            self._read_at = time.monotonic()
        return any(address in bridge for bridge in self._bridges)


def _engine_subnets() -> list[IPv4Network]:
    with open("/proc/net/route") as file:
        rows = [line.split() for line in file if _ENGINE_BRIDGES.fullmatch(line.partition("\t")[0])]
    direct = [(_address(row[1]), _address(row[7])) for row in rows if not int(row[2], 16) and int(row[7], 16)]
    return [IPv4Network(f"{destination}/{mask}") for destination, mask in direct]


def _address(field: str) -> IPv4Address:
    return IPv4Address(int(field, 16).to_bytes(4, sys.byteorder))
