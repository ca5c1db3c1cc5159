"""What an operator may ask of a unit in a session: a stream of bytes in each direction, and an exit status."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

lazy from .memory_settings import MemorySettings

#: The most bytes of input in one exchange.
PIECE_BYTES = 1024 * 1024
#: The most requests of one observation.
REQUESTS_MAX = 8

_Word = Annotated[str, Meta(pattern=r"^[!-~]{1,500}\Z")]
Text = Annotated[str, Meta(max_length=131_072, pattern=r"^[^\x00]*$")]
Texts = Annotated[tuple[Text, ...], Meta(max_length=1000)]
Port = Annotated[int, Meta(ge=1, le=65_535)]
CopyAction = Literal["stat", "read", "write"]


class Execute(Struct, frozen=True, tag="Execute", omit_defaults=True):
    """How a command differs from the unit's main process."""

    environment: Texts = ()  # NAME=VALUE
    user: Text = ""
    workdir: Text = ""
    is_privileged: bool = False
    is_detached: bool = False


class Attach(Struct, frozen=True, tag="Attach"):
    """Start a one-off container, with the session as its standard streams; a detached one only reports its start."""


class Copy(Struct, frozen=True, tag="Copy"):
    """``read`` prints a tar archive of a path, ``write`` unpacks one into a folder, ``stat`` prints a ``PathKind``."""

    action: CopyAction
    path: Text
    follows_link: bool = False
    is_one_off: bool = False  # its container need not run, and may not be created yet


class PathKind(Struct, frozen=True):
    """What is at a path of a container; ``path`` is the target if that is a link."""

    kind: Literal["folder", "file", "missing"]
    path: str
    is_mounted: bool  # in a volume, or in a path of the machine


class Connect(Struct, frozen=True, tag="Connect"):
    """A TCP connection to a port of the container."""

    port: Port


class PageRequest(Struct, frozen=True):
    """A GET request to a port of the container, as the ingress would send it for a route."""

    route: _Word
    port: Port
    host: _Word
    path: _Word
    scheme: Literal["http", "https"]  # that the visitor has used

    @property
    def headers(self) -> dict[str, str]:
        """The headers by which the ingress tells a server which site a visitor wants."""
        return {"Host": self.host, "X-Forwarded-Host": self.host, "X-Forwarded-Proto": self.scheme}


PageRequests = Annotated[tuple[PageRequest, ...], Meta(max_length=REQUESTS_MAX)]


class Observe(Struct, frozen=True, tag="Observe"):
    """Prints an ``Observation``."""

    requests: PageRequests = ()
    reads_memory: bool = False


class Observation(Struct, frozen=True):
    """What a container shows to its network."""

    is_running: bool = False
    ports: tuple[str, ...] = ()  # such as 80/tcp
    statuses: dict[str, int] = {}  # by route, if there was an answer
    memory: MemorySettings | None = None  # of its processes; only on request, and if they can be read


#: The sessions that only containers have.
Channel = Attach | Copy | Connect | Observe


class RunOptions(Struct, frozen=True, omit_defaults=True):
    """How a one-off container differs from its service."""

    argv: Texts = ()
    environment: Texts = ()
    has_terminal: bool = False
    is_detached: bool = False
    has_service_ports: bool = False
    entrypoint: Texts | None = None
    user: Text = ""
    workdir: Text = ""
    name: Text = ""
    labels: Texts = ()
    volumes: Texts = ()
    ports: Texts = ()
    cap_add: Texts = ()
    cap_drop: Texts = ()
    is_privileged: bool = False

    def basic(self) -> RunOptions:
        """Only those that give the container no more rights than its service has."""
        return RunOptions(self.argv, self.environment, self.has_terminal, self.is_detached, self.has_service_ports)
