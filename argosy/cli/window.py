"""Refuses hosts that are too old for this client.  Those that are too new refuse it in their hello."""

from __future__ import annotations

from argosy_core.rules.version import UNNAMED, VERSION, is_older
from kernel.errors import BadRequest, Failed
from transport.client import Client
from transport.errors import RemoteError
lazy from actors.operator.verbs import cluster as cluster_verbs
lazy from actors.operator.verbs import identity as identity_verbs
lazy from argosy_core.rules import window
lazy from transport.local import LocalClient


class VersionRefused(RemoteError):
    """The host is too old for this client."""


def refuse_old_host(client: Client | LocalClient, seconds: float) -> None:
    """Ask a host for its version, and raise :class:`VersionRefused` if this client must not give it commands."""
    try:
        answer = client.ask(identity_verbs.AUTHORITY(), seconds)
    except RemoteError as error:
        if error.code != BadRequest.code:
            raise
        # Only the store alone runs without an authority.  Elsewhere, this verb may name the system's release.
        answer = client.ask(cluster_verbs.VERSION(), seconds)
    version = answer.get("version", UNNAMED)
    # A machine's own client may be far older than the host in its slot, and its scheduled backups must go on.
    if (refusal := window.refusal_of_client(VERSION, version)) and is_older(version, VERSION):
        raise VersionRefused(Failed.code, refusal)
