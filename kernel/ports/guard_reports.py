"""The report with which a machine's container guard tells the voters whether its containers work.

A report is one short line on a new TCP connection to a voter's transport port.  It needs neither the host process nor a
disk, and it passes a network that drops large packets, which a TLS handshake would not.  Only the hash of its token is
in the store.  See docs/decisions/failover.md#the-guards-reports.  The guard imports this module: standard
library only.
"""

from __future__ import annotations

import hashlib
from enum import StrEnum
from typing import NamedTuple

#: What a report begins with.  Neither a TLS record nor a frame of the transport can begin so.
PREFIX = b"argosy-guard "
#: The longest report.
REPORT_BYTES_MAX = 128
#: Seconds between two reports while the machine holds its lease, and while it does not.  The silence of a guard
#: is evidence only in the second case, so only then must its reports be frequent.
CALM_REPORT_S = 20.0
URGENT_REPORT_S = 0.5


class Finding(StrEnum):
    """What the guard knows of the containers that follow their storage."""

    NONE = "none"  # there are no such containers, so the guard may exit
    SERVING = "serving"
    DOWN = "down"  # the traffic of one is refused, or one has ended that nobody can restart


class GuardReport(NamedTuple):
    """The last report of a guard, as a voter has it."""

    finding: Finding
    age_s: float


def token_hash(token: str) -> str:
    """The name under which the store and the voters know a guard."""
    return hashlib.sha256(token.encode()).hexdigest()[:32]


def encode(token: str, finding: Finding) -> bytes:
    """The line that a guard sends."""
    return PREFIX + f"{token} {finding}\n".encode()


def decode(line: bytes) -> tuple[str, Finding]:
    """The hash of a report's token, and its finding; raises ``ValueError``.  Later versions may append words."""
    token, finding, *_ = line.removeprefix(PREFIX).decode("ascii").split()
    return token_hash(token), Finding(finding)
