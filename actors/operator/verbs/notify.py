"""Verbs about the targets of notifications."""

from __future__ import annotations

from ..arguments import Arguments
from ..verb import Verb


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


ADD = Verb("notify.add", AddArguments)
LIST = Verb("notify.list", Arguments)
REMOVE = Verb("notify.remove", TargetArguments)
TEST = Verb("notify.test", TrialArguments)
