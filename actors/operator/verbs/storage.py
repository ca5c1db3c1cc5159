"""Verbs about replicated storage."""

from __future__ import annotations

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


CONFIGURE = Verb("storage.configure", ConfigureArguments)
ENABLE = Verb("storage.enable", EnableArguments)
CONNECT = Verb("storage.connect", ConnectArguments)
DISABLE = Verb("storage.disable", DisableArguments)
STATUS = Verb("storage.status", Arguments)
