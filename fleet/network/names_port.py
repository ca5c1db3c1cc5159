"""The port through which actors use a machine's resolver."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from ..records import Record
from .port import Done
from .resolv_conf import ResolvConf


class LocalContainer(Record, frozen=True):
    """A container on this machine's bridge, as the source of queries."""

    address: str
    #: the networks that it is in, by the names in the keys of their member records
    networks: tuple[str, ...]
    #: its service, its aliases and its container name, which lead to itself; in a pod, those of all its containers
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class LocalContainers:
    """Published on this host: all containers on its bridge.  A new one is listed before it starts, if possible."""

    containers: tuple[LocalContainer, ...]


class Names(Protocol):
    """The resolver of this machine.  No method blocks."""

    def resolv_conf(self) -> ResolvConf | None:
        """The settings for a unit that is about to start; None while the machine has no private network."""

    def check(self, done: Done) -> None:
        """Test the resolver over UDP and TCP; ``done`` gets a line about it, or an error that names the broken step."""
