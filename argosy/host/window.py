"""Keeps hosts that are too old for this version away from it, and reports them as a problem of this machine."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from contextlib import closing, suppress

from actors.operator.command import Command
from argosy_core.rules import window
from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.rules.version import UNNAMED
from transport.client import Client, ClientTimeout, Credentials, UnreachableError
from transport.errors import RemoteError
from transport.identities import HostNet
from transport.older_peers import OlderPeers, VersionCheck

#: Seconds that a host has to answer on a connection of its own.
_ANSWER_S = 3.0


def enforce_window(net: HostNet, has_authority: bool, report: Callable[[str], None]) -> None:
    """Have the net ask older hosts for their version.  ``report`` gets the problem, which is empty without one."""
    # On a machine with slots, "version" names the system's release.  Only the store alone runs without an authority.
    question = Command("authority" if has_authority else "version", {})

    def ask(address: str, tls: ssl.SSLContext | None) -> object:
        with closing(Client([address], tls or Credentials(), guest=has_authority)) as client:
            with suppress(RemoteError, ClientTimeout, UnreachableError):
                return client.ask(question, _ANSWER_S)
            return None

    async def ask_aside(machine: str) -> object:
        address = net.address_of(machine)
        tls = net.peer_tls.client.context() if net.peer_tls is not None else net.client_tls
        return await asyncio.to_thread(ask, address, tls) if address else None

    def report_first(refusals: dict[str, str]) -> None:
        place = min(refusals, default="")
        report(place and f"{ProblemCode.VERSION_REFUSED}: no link is kept to {place}, because {refusals[place]}")

    net.older_peers = OlderPeers(VersionCheck(question, ask_aside, _judge, report_first))


def _judge(answer: object) -> str:
    return window.refusal_of_host(str(answer.get("version", UNNAMED)) if isinstance(answer, dict) else UNNAMED)
