"""Identifies operators of fleet's HTTP API: users of the host's Unix socket, or holders of access tokens."""

from __future__ import annotations

from actors.operator.command import Command
from argosy.control.access import TOKEN_PREFIX, FromToken, FromUser

from ..http.request import Request


def token_of(request: Request) -> str:
    """The access token of a request (``Authorization: Bearer ...``); empty without one."""
    scheme, _, token = request.header("authorization").partition(" ")
    token = token.strip()
    return token if scheme.lower() == "bearer" and token.startswith(f"{TOKEN_PREFIX}.") else ""


def signed(request: Request, command: Command) -> FromUser | FromToken:
    """A command together with its caller."""
    if request.caller.administrator:
        return FromUser(request.caller.user, command)
    return FromToken(token_of(request), request.client, command)
