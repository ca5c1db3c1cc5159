"""The answers that carry the logs of units."""

from __future__ import annotations

from typing import NamedTuple

from msgspec import Struct


class LogRow(NamedTuple):
    """A line; ``invocation``: the start of the unit that wrote it."""

    time: float
    text: str
    invocation: str = ""


class LogStream(Struct, omit_defaults=True):
    """The lines of a unit on a machine; ``source`` names both for the next request.

    ``service``: in the logs of an application, the name of the unit's service and its instance, such as ``web@1``.
    """

    unit: str
    machine: str
    source: str
    position: str
    lines: list[LogRow]
    error: str = ""
    notices: list[str] = []
    service: str = ""


class Logs(Struct):
    """Logs, notices about what could not be searched for them, and this host's Unix time."""

    streams: list[LogStream]
    notices: list[str] = []
    time: float = 0.0  # by the cluster's clock
