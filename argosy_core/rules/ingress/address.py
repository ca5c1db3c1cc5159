"""An address on which the ingress listens."""

from __future__ import annotations

from ipaddress import ip_address
from typing import NamedTuple

from kernel.util.host_port import split_host_port


class Address(NamedTuple):
    """An IP address and a port; an empty host stands for all addresses of the machine."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Read ``[ADDRESS]:PORT``; raises ``ValueError``."""
        try:
            host, port = split_host_port(text)
            if port and "%" not in host:
                return cls(host and str(ip_address(host)), port)
        except ValueError:
            pass
        raise ValueError(f"{text!r} is neither :PORT nor IP-ADDRESS:PORT")
