"""Verbs about replicated storage."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.storage.cluster import Spread

from ..arguments import Arguments
from ..verb import Verb


class DisableArguments(Arguments, frozen=True):
    """``machine``: only this member leaves.  ``within``: the seconds to wait for the machines."""

    machine: str = ""
    within: float = 240.0


class EnableArguments(Arguments, frozen=True):
    """``devices``: paths by machine, or by "" for all.  ``size``: bytes of the file on the others."""

    machines: list[str] = []
    devices: dict[str, str] = {}
    size: int = 0
    within: float = 240.0
    accept_distance: bool = False


class ConnectArguments(Arguments, frozen=True):
    """``value``: the user's key.  ``size``: bytes that volumes and snapshots may have."""

    monitors: list[str]
    user: str
    value: bytes
    pool: str
    size: int
    file_system: str = ""
    value_secret: str = ""  # the secret that has the key, instead of ``value``


class ConfigureArguments(Arguments, frozen=True):
    """``sync``: whether every write to a new block volume waits for its copies."""

    sync: bool


class SpreadArguments(Arguments, frozen=True):
    """The storage's new failure domains. A dry run only returns the plan."""

    over: Spread
    dry_run: bool = False


class SpreadPlan(Struct, frozen=True):
    """What a change of the failure domains does."""

    over: Spread
    domains: dict[str, str]  # by the name of each member
    is_change: bool
    moving_bytes: int  # an estimate
    moving_bytes_max: int


class MemberRow(Struct):
    """A machine that keeps copies: ``up``, ``down``, ``unknown``, ``creating`` or ``removing``."""

    machine: str
    state: str
    device: str  # empty for a file
    monitor: bool
    size: int
    used: int
    problem: str
    domain: str = ""  # its site or provider, if the copies are spread over those


class StorageReport(Struct):
    """``state``: ``disabled``, ``creating``, ``removing``, or the health."""

    state: str = "disabled"
    reason: str = ""
    external: bool = False
    copies: int = 0
    repaired_percent: int = 0
    room: int = 0  # for volumes and snapshots
    size: int = 0  # of the fullest disk
    used: int = 0
    machines: list[MemberRow] = []
    failure: str = ""  # why the last change was rolled back
    warnings: list[str] = []
    sync: bool = True  # the default of new block volumes
    spread: str = Spread.MACHINES.value
    round_trip_s: float = 0.0  # the longest that was measured between two members


SPREAD = Verb("storage.spread", SpreadArguments).answering(SpreadPlan)
CONFIGURE = Verb("storage.configure", ConfigureArguments)
ENABLE = Verb("storage.enable", EnableArguments).answering(StorageReport)
CONNECT = Verb("storage.connect", ConnectArguments)
DISABLE = Verb("storage.disable", DisableArguments)
STATUS = Verb("storage.status", Arguments)
