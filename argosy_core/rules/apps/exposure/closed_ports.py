"""The ports that ``app deploy --close-port`` keeps unpublished, whatever the Compose file says.  Pure."""

from __future__ import annotations

import re
from typing import NamedTuple

from ..choices import Choice, Kind

_PORT_MAX = 65_535
_OPTION = re.compile(r"([\w.-]+)=(\d{1,5})(?:-(\d{1,5}))?(?:/(tcp|udp|sctp))?", re.ASCII)


class ClosedPort(NamedTuple):
    """A port, or a range of ports, in the containers of a service."""

    service: str
    first: int
    last: int
    protocol: str = "tcp"

    @property
    def ports(self) -> str:
        """The ports as a Compose file writes them."""
        numbers = str(self.first) if self.first == self.last else f"{self.first}-{self.last}"
        return numbers if self.protocol == "tcp" else f"{numbers}/{self.protocol}"

    @property
    def choice(self) -> Choice:
        """The choice that stores it.  Its subject is the value of the option."""
        return Choice(Kind.CLOSED_PORT, f"{self.service}={self.ports}")

    def covers(self, port: int, protocol: str = "tcp") -> bool:
        """Return whether a port of the container is among the closed ones."""
        return self.first <= port <= self.last and protocol == self.protocol


def parse(option: str) -> ClosedPort:
    """Read ``SERVICE=PORT[-PORT][/PROTOCOL]``; raises ``ValueError``."""
    match = _OPTION.fullmatch(option)
    if match is None or not 0 < int(match[2]) <= int(match[3] or match[2]) <= _PORT_MAX:
        raise ValueError("expected SERVICE=PORT with a port in the container, like db=5432 or media=1900-1910/udp")
    return ClosedPort(match[1], int(match[2]), int(match[3] or match[2]), match[4] or "tcp")


def of_choice(choice: Choice) -> ClosedPort | None:
    """Return what a choice closes, or None if it is of another kind or was written wrongly by hand."""
    try:
        return parse(choice.subject) if choice.kind == Kind.CLOSED_PORT else None
    except ValueError:
        return None
