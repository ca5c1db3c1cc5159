"""The messages of the actors that configure HAProxy and keepalived."""

from __future__ import annotations

from dataclasses import dataclass

from argosy_core.rules.ingress.haproxy.request_log import Search
from argosy_core.rules.problem_codes import ProblemCode

#: The paths of the actors of HAProxy and keepalived on their host.
INGRESS = "ingress"
FLOATING_ADDRESS = "floating-address"
#: What the problem of a machine begins with whose HAProxy serves an earlier state.
OUTDATED = f"{ProblemCode.INGRESS_OUTDATED}: "


@dataclass(frozen=True, slots=True)
class PrepareProxy:
    """The program is about to start: write its files.  Answer: their directory, or why it cannot start yet."""


@dataclass(frozen=True, slots=True)
class ReloadProxy:
    """Let HAProxy execute its updated program.  The answer comes when it has, or is the error that prevents it."""


@dataclass(frozen=True, slots=True)
class ReleaseProxy:
    """The program has stopped, and is not restarted: delete its files, and stop following the store."""


@dataclass(frozen=True, slots=True)
class ShowAnswers:
    """Request the recent successes and errors of each route.

    The reply is :class:`~argosy_core.rules.ingress.outages.server_errors.Answers`.
    """


@dataclass(frozen=True, slots=True)
class ShowLoads:
    """Request the :class:`~argosy_core.rules.ingress.outages.hangs.Load` of each route of an application."""

    app: str


@dataclass(frozen=True, slots=True)
class CountInstances:
    """Answer: for each route that HAProxy has, the number of instances that it can connect to."""


@dataclass(frozen=True, slots=True)
class CheckMaintenance:
    """Answer: whether all HTTP routes of an application answer with the maintenance page, or none if not ``is_on``."""

    app: str
    is_on: bool


@dataclass(frozen=True, slots=True)
class CheckPorts:
    """Answer: for each routed unit of an application, whether HAProxy can connect to it on all its routes."""

    app: str


@dataclass(frozen=True, slots=True)
class ShowInterruptions:
    """Answer: the interruptions of an application's routes that have begun between two moments, given by their ages."""

    app: str
    began_s: float
    ended_s: float


@dataclass(frozen=True, slots=True)
class FindRequests:
    """Answer: the matching requests in HAProxy's log."""

    search: Search


@dataclass(frozen=True, slots=True)
class AnnounceStop:
    """Let the health path fail; repeated until the stop.  Answer: the seconds from the first of these to the stop."""


@dataclass(frozen=True, slots=True)
class FinishRequests:
    """keepalived is about to be stopped. The answer comes when the requests at its addresses have had time to end."""


@dataclass(frozen=True, slots=True)
class ReadHolding:
    """Answer: :class:`~argosy_core.rules.ingress.floating.Holding`, with the settings of this revision or later."""

    revision: int


@dataclass(frozen=True, slots=True)
class KeepServing:
    """The host process restarts: answer once this machine's records are bound to the lease that covers the restart."""
