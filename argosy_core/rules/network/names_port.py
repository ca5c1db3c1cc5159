"""The port through which actors use a machine's resolver, and end connections to services."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from .names_table import Change, Table
from .port import Done
from .resolv_conf import ResolvConf


class Flows(NamedTuple):
    """The connections that this machine has translated from a virtual address to the address of an instance."""

    protocol: str
    service: str
    instance: str


@dataclass(frozen=True, slots=True)
class Demand:
    """Callbacks for what the machine's table lacks.  Their arguments come from any local program."""

    on_name: Callable[[str], None]  # a client waits for the service with this name
    on_address: Callable[[str], None]  # a packet was sent to this virtual address
    on_problem: Callable[[str], None]  # why the resolver does not run; empty once it does


class Names(Protocol):
    """The resolver of this machine.  No method blocks."""

    #: what :meth:`update` was given, also by earlier host processes since the machine booted
    table: Table
    #: the queries of the running resolver, by outcome
    queries: dict[str, int]

    def serve(self, demand: Demand) -> None:
        """Listen for queries, at the addresses that the machine has now; the first one starts the resolver."""

    def update(self, change: Change) -> None:
        """Change the table."""

    def disconnect(self, flows: Collection[Flows], done: Callable[[int | None, BaseException | None], None]) -> None:
        """Forget translations, and reset the TCP connections among them; ``done`` gets the number of those."""

    def resolv_conf(self) -> ResolvConf | None:
        """The settings for a unit that is about to start; None while the machine has no private network."""

    def resolv_conf_file(self) -> str:
        """The path of a file with these settings; empty if there are none.  Raises ``OSError``."""

    def check(self, done: Done) -> None:
        """Test the resolver over UDP and TCP; ``done`` gets a line about it, or an error that names the broken step."""
