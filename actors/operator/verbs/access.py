"""Verbs about roles and the audit log."""

from __future__ import annotations

import re
from typing import Any

from msgspec import Struct

from kernel.errors import BadRequest

from ..arguments import Arguments
from ..verb import Verb

#: Seconds for which access is granted by default.
ACCESS_S = 365 * 86400
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,39}")


class NameArguments(Arguments, frozen=True):
    """The name of somebody who has access."""

    name: str

    def check(self) -> None:
        """Raise :class:`BadRequest` if the name is invalid."""
        if not _NAME.fullmatch(self.name):
            raise BadRequest(
                f"name {self.name[:50]!r}: use 1 to 40 letters, digits, - and _, beginning with a letter or a digit"
            )


class GrantArguments(NameArguments, frozen=True, kw_only=True):
    """``units``: patterns of an operator's units; ``request``: a signing request, None for a token."""

    role: str
    ttl_s: int = ACCESS_S
    units: list[str] = []
    request: bytes | None = None
    applications: list[str] = []  # of an operator
    previews: list[str] = []  # the applications of which it gets only the previews


class AuditLogArguments(Arguments, frozen=True):
    """The last ``lines`` entries, or all those written after a revision; ``refused``: also what roles refused."""

    lines: int = 50
    since: int | None = None
    refused: bool = True


class WhoamiArguments(Arguments, frozen=True):
    """``verbs``: those that the caller would like to use."""

    verbs: list[str] = []


class Caller(Struct):
    """The answer to ``access.whoami``; ``units`` and ``applications`` are an operator's."""

    name: str
    role: str
    units: list[str]
    applications: list[str]
    verbs: list[str]


class Intent(Struct, frozen=True):
    """A command that the caller might send."""

    verb: str
    arguments: dict[str, Any] = {}


class CheckArguments(Arguments, frozen=True):
    """The commands to check against the caller's role."""

    commands: list[Intent]


GRANT = Verb("access.grant", GrantArguments)
REVOKE = Verb("access.revoke", NameArguments)
LIST = Verb("access.list", Arguments)
LOG = Verb("access.log", AuditLogArguments)
WHOAMI = Verb("access.whoami", WhoamiArguments)
CHECK = Verb("access.check", CheckArguments).answering(list[str])
