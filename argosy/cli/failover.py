"""Which of several endpoints gets a command, and which commands another one may get again."""

from __future__ import annotations

from actors.operator.command import Command
from kernel.errors import BadRequest
from transport.client import Client
from transport.errors import RemoteError
lazy from actors.operator.verbs import cluster as cluster_verbs
lazy from actors.operator.verbs import kv as kv_verbs
lazy from argosy.control.call import Right
lazy from argosy.control.table import COMMANDS


def can_serve(client: Client, seconds: float) -> bool:
    """Whether a host knows a leader and has caught up since its start."""
    try:
        status = client.ask(cluster_verbs.RAFT_STATUS(), seconds)
    except RemoteError:  # it is starting, is an agent, or refuses the caller, which the command itself will report
        return False
    has_caught_up = status.get("is_current", True) and status.get("is_indexed", True)
    return bool(status["leader"] and has_caught_up and not status["quarantine"])


def only_reads(command: Command) -> bool:
    """Whether a command is known to change nothing."""
    if command.verb in (kv_verbs.GET.name, kv_verbs.LIST.name, kv_verbs.BROWSE.name):  # for administrators only
        return True
    try:
        definition = COMMANDS[command.verb]
        return definition.required(definition.read(command)) in (Right.LOOK, Right.READ)
    except KeyError, BadRequest:
        return False
