"""The error of a read or write that has timed out."""

from __future__ import annotations

from kernel.problems import Problems

from .messages import ReplicaError


def timed_out(code: str, text: str, problems: Problems) -> ReplicaError:
    """The error, followed by this host's problems if they keep it from writing: they are the likely cause."""
    return ReplicaError(code, "; ".join((text, *problems.texts)) if problems.cannot_write else text)
