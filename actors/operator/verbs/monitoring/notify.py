"""Verbs about the targets of notifications, and about the heartbeat."""

from __future__ import annotations

from argosy_core.rules.notify.heartbeat import HeartbeatStatus

from ...arguments import Arguments
from ...verb import Verb


class AddArguments(Arguments, frozen=True):
    """``url`` is a secret.  ``name``: by default that of its service; a target of that name gets the new URL."""

    url: str
    name: str = ""
    url_secret: str = ""  # the secret that has the URL, instead of ``url``


class TargetArguments(Arguments, frozen=True):
    """A target, by its name."""

    name: str


class TrialArguments(Arguments, frozen=True):
    """``name``: of a target; empty for all."""

    name: str = ""


class HeartbeatArguments(Arguments, frozen=True):
    """The URL, which is a secret, or the name of the secret that has it."""

    url: str = ""
    url_secret: str = ""


ADD = Verb("notify.add", AddArguments)
LIST = Verb("notify.list", Arguments)
REMOVE = Verb("notify.remove", TargetArguments)
TEST = Verb("notify.test", TrialArguments)
SET_HEARTBEAT = Verb("heartbeat.set", HeartbeatArguments).answering(HeartbeatStatus)
REMOVE_HEARTBEAT = Verb("heartbeat.remove", Arguments).answering(bool)
HEARTBEAT_STATUS = Verb("heartbeat.status", Arguments).answering(HeartbeatStatus)
HEARTBEAT_HERE = Verb("host.heartbeat", Arguments).answering(HeartbeatStatus)
