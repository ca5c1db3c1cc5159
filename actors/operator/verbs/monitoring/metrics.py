"""Verbs about what Prometheus scrapes."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.monitoring.discovery import Target, Targets

from ...arguments import Arguments
from ...verb import Verb


class ListenerArguments(Arguments, frozen=True):
    """Without ``is_on``, the settings are only shown.  A setting that is None keeps its value."""

    is_on: bool | None = None
    port: int | None = None
    allow: list[str] | None = None


class Listener(Struct, frozen=True):
    """The settings of the metrics listener, and the addresses that they give each machine."""

    is_on: bool
    port: int
    allow: tuple[str, ...]
    targets: list[Target]


class Gauge(Struct, frozen=True):
    """One series of a metric of the catalogue."""

    name: str
    value: float
    labels: tuple[str, ...] = ()


LISTENER = Verb("cluster.metrics", ListenerArguments).answering(Listener)
TARGETS = Verb("cluster.metrics-targets", Arguments).answering(Targets)
GAUGES_HERE = Verb("host.gauges", Arguments).answering(list[Gauge])
