"""The answers that describe the whole cluster.  ``cluster.py``, which every command loads, defers them."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.operation_row import Operation
from argosy_core.rules.records.updates import Drift


class MemberRow(Struct):
    """A machine with a copy of the store; ``seen``: whether it has answered the leader."""

    id: str
    name: str
    address: str
    role: str  # leader, voter or learner
    state: str  # active, unreachable, or unknown without a leader
    seen: bool
    certificate_end: float  # Unix time
    cannot_write: bool = False


class ProblemRow(Struct):
    """A problem, and the name of the machine that has it."""

    machine: str
    text: str


class ClusterStatus(Struct):
    """The members; ``quorum_margin``: how many of the voters that answer and can write may still be lost."""

    name: str
    members: list[MemberRow]
    leader: str
    term: int
    commit_index: int
    revision: int
    authority_end: float = 0.0  # Unix time; 0 without TLS
    quorum_margin: int = 0
    store: str = ""  # what keeps the log: one of STORES
    drift: list[Drift] = []
    problems: list[ProblemRow] = []  # of all machines, those of members first
    broken_links: list[tuple[str, str]] = []  # the names of voters that cannot reach each other
    last_seen_s: float = 0.0  # seconds since the host that answers knew a leader; 0 while it does


class Operations(Struct):
    """The first operations, and how many there are."""

    operations: list[Operation]
    total: int
