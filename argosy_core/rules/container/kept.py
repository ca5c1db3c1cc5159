"""Decides whether a unit starts its stopped container again, and so keeps the files outside its volumes.  Pure.

See docs/decisions/compose.md#a-restart-keeps-the-container.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile

from msgspec import Struct

from ..records import Run
from ..service_types import UNHEALTHY, Exit
from ..unitfile.secrets import is_login
from ..unitfile.spec import UnitSpec

#: The beginning of the note in a unit's log that gives the reason for a new container.
REPLACED = "the container is replaced with a new one, because"
#: The failed starts in a row after which a container is replaced. Fewer are common while a database is starting.
FAILED_STARTS_MAX = 5
#: The seconds within which an error counts as a failed start.
_STARTING_S = 30.0
#: The results of a run that has failed by itself, and was not killed.
_ERRORS = ("exit-code", "core-dump")
#: The exit of a run whose container could not be started, as in ``docker run``.
_NOT_STARTED = str(Exit(125))


class Kept(Struct, frozen=True):
    """The container that a unit keeps on a machine, and what it was created for."""

    id: str
    #: The hash of the unit file, and the fence number of the placement.
    hash: str
    fence: int
    #: Its address on the private network, if it has one.
    address: str = ""
    #: The digest of its secrets. It is None if an earlier version of Argosy has created the container.
    secrets: str | None = None
    #: When the first of its runs began, in seconds since 1970.
    began: float = 0.0

    def is_for(self, content_hash: str, fence: int) -> bool:
        """Return whether the container belongs to this unit file and this placement."""
        return (self.hash, self.fence) == (content_hash, fence)


@dataclass(frozen=True, slots=True)
class Keeping:
    """The request to keep a run's container, and to use the kept one if that still fits."""

    #: The digest of the run's secrets.
    secrets: str = ""
    #: Whether the unit's token opens any keys, so that the container needs the current one.
    needs_token: bool = False
    #: Why the kept container must be replaced even if it fits. It is usually empty.
    objection: str = ""


def is_kept(spec: UnitSpec) -> bool:
    """Return whether a unit keeps its container. An application's pod does, because its containers refer to it."""
    is_pod = spec.container is not None and spec.container.is_pod
    return not spec.one_off and (spec.is_compose_service or (is_pod and bool(spec.application)))


def keeping(spec: UnitSpec, secrets: Mapping[str, bytes], runs: Sequence[Run]) -> Keeping:
    """Return the request for a new run, given the unit's ``secrets`` by name and its last ``runs`` on this machine."""
    digest = hashlib.sha256(spec.name.full.encode())
    for name in sorted(secrets):
        if not is_login(name):  # The login of a registry never enters the container.
            digest.update(repr((name, secrets[name])).encode())
    return Keeping(digest.hexdigest(), needs_token=bool(spec.keys), objection=_objection(runs))


def _objection(runs: Sequence[Run]) -> str:
    if runs and runs[-1].result == UNHEALTHY:
        return "it was unhealthy"
    has_failed_often = len(_failed_starts(runs)) >= FAILED_STARTS_MAX
    return f"its last {FAILED_STARTS_MAX} starts have failed" if has_failed_often else ""


def _failed_starts(runs: Sequence[Run]) -> list[Run]:
    """Return the failed starts with which ``runs`` end, the latest first."""
    return list(takewhile(_is_failed_start, reversed(runs)))


def _is_failed_start(run: Run) -> bool:
    """A start that has not reached the container's program, as when its port is taken, says nothing about its files."""
    return run.result in _ERRORS and run.exit != _NOT_STARTED and run.ended - run.began < _STARTING_S


def may_prevent_start(kept: Kept, runs: Sequence[Run]) -> bool:
    """Return whether the last starts have failed, and all in a container with the files of an earlier run.

    A service that would stay down then gets a new container first. If that fails too, the files were not the cause.
    """
    failed = _failed_starts(runs)
    return bool(failed) and kept.began < failed[-1].began


def why_not(kept: Kept, wanted: Keeping, content_hash: str, fence: int) -> str:
    """Return why a run of this unit file and placement cannot use the kept container, or an empty string."""
    if not kept.is_for(content_hash, fence):
        return "its service was changed or placed anew"
    if kept.secrets not in (None, wanted.secrets):
        return "one of its secrets has changed"
    return wanted.objection


def changed_variable(present: Iterable[str], needed: Iterable[str], wanted: Keeping) -> str:
    """Return the name of a variable that a container lacks or has another value for. Both lists hold ``NAME=VALUE``.

    The engine cannot change a container's variables, so ``INVOCATION_ID`` remains that of its first run.
    """
    ignored = {"INVOCATION_ID"} if wanted.needs_token else {"INVOCATION_ID", "ARGOSY_TOKEN"}
    changed = {entry.partition("=")[0] for entry in set(needed).difference(present)}
    return min(changed - ignored, default="")
