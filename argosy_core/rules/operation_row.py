"""A long operation as clients see it.  They import this without the rules in ``operations.py``."""

from __future__ import annotations

from msgspec import Struct


class Operation(Struct, frozen=True):
    """Work that the cluster carries on by itself."""

    kind: str
    subject: str  # an application, a unit, a volume, a machine or a host name
    phase: str
    reason: str = ""  # why it was begun, waits, or has failed
    deadline: float | None = None  # when the current step stops waiting, in seconds since 1970, if the record tells
    cancel: str = ""  # the command that ends it; empty if none can now
    progress: str = ""
    is_over: bool = False
    application: str = ""  # that it belongs to, if its record tells
    volumes: tuple[str, ...] = ()  # that it reads or writes, if its record tells
    attempt: int = 1  # more than 1 if it had to start again; ``reason`` then says why
