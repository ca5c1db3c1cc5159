"""What a unit's endpoint record contains, and which records other machines may rely on."""

from __future__ import annotations

import ipaddress
import re

from kernel.host_port import PORT_MAX

from .records import EndpointRecord

_HOST = re.compile(r"[A-Za-z0-9_.:%-]{1,253}")
_NAME = re.compile(r"[A-Za-z0-9:_.\\@-]{1,256}")


def is_valid(record: EndpointRecord) -> bool:
    """Whether a record leads somewhere, and has nothing but names, addresses and ports in its fields."""
    names = (record.service, record.machine, record.unit, *(port.name for port in record.ports))
    numbers = [port.number for port in record.ports]
    numbers += [number for mapping in record.mappings for number in (mapping.inner, mapping.outer)]
    return (
        bool(record.ports or record.mappings or record.container_address)
        and all(_NAME.fullmatch(name) for name in names)
        and all(0 <= number <= PORT_MAX for number in numbers)
        and all(mapping.protocol in ("tcp", "udp") for mapping in record.mappings)
        and _HOST.fullmatch(record.address) is not None
        and (not record.container_address or _is_ipv4(record.container_address))
    )


def _is_ipv4(text: str) -> bool:
    try:
        ipaddress.IPv4Address(text)
    except ValueError:
        return False
    return True
