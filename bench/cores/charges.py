"""What hosts pay for the work that the simulation leaves out. :mod:`bench.cores.calibration` measures it."""

from __future__ import annotations

from typing import NamedTuple

from msgspec import Struct


class Cost(NamedTuple):
    """The seconds that an operation takes, as a linear function of its size."""

    fixed_s: float = 0.0
    byte_s: float = 0.0

    def of(self, size: int) -> float:
        """Return the seconds for so many bytes."""
        return self.fixed_s + size * self.byte_s

    def __str__(self) -> str:
        return f"{self.fixed_s * 1e6:,.0f} us and {self.byte_s * 1e9:.1f} ns a byte"


#: The assumed network between machines: a round trip of 0.2 ms, and 1 Gbit/s out of each machine.
ETHERNET = Cost(0.0001, 8e-9)


class Charges(Struct, frozen=True):
    """The costs of one computer."""

    #: The CPU time for one write or one read on a link: TLS, TCP and the event loop.
    link: Cost = Cost()
    #: The CPU time for a knock.
    knock_s: float = 0.0
    #: The CPU time for a synced write, and the time until it is done.
    disk: Cost = Cost()
    sync: Cost = Cost()
    #: The CPU time for a run of nft on a full machine.
    nft: Cost = Cost()
    #: The time from a write on a link until its arrival.
    wire: Cost = ETHERNET

    def __str__(self) -> str:
        return f"TLS and TCP {self.link}; a sync {self.sync}; nft {self.nft}; the wire, assumed, {self.wire}"
