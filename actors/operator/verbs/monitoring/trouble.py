"""Verbs that tell what is wrong with the cluster."""

from __future__ import annotations

from argosy_core.rules.ingress.coalescing import OwnProxy
from argosy_core.rules.troubles.trouble import Kind

from ...arguments import Arguments
from ...verb import Verb

#: Troubles of one kind in an answer: by default, and at most.
LIMIT = 100
LIMIT_MAX = 1_000


class TroublesArguments(Arguments, frozen=True):
    """``kinds``: only these, if any are given.  ``limit``: for each kind."""

    kinds: tuple[Kind, ...] = ()
    limit: int = LIMIT
    #: Also list the applications that a release or a job has not yet kept down for too long.
    with_held: bool = False


class RecheckArguments(Arguments, frozen=True):
    """``finding``: the first part of the id of a failure, such as ``stopped``.  ``app``: only those of this one."""

    finding: str
    app: str = ""


class ProbeArguments(Arguments, frozen=True):
    """``machines``: the ids of those that a host should try to reach."""

    machines: tuple[str, ...]


class OwnProxyArguments(Arguments, frozen=True):
    """The instance of a ``tls:`` route that a host should inspect."""

    proxy: OwnProxy


class AcceptArguments(Arguments, frozen=True):
    """The ids of advice to accept, and of accepted advice that is to be given again."""

    accept: tuple[str, ...] = ()
    withdraw: tuple[str, ...] = ()


LIST = Verb("troubles", TroublesArguments)
LIST_HERE = Verb("host.troubles", TroublesArguments)
DOCTOR = Verb("doctor", Arguments)
RECHECK = Verb("doctor.recheck", RecheckArguments)
ACCEPT = Verb("doctor.accept", AcceptArguments).answering(list[str])
CLOCK_HERE = Verb("host.clock", Arguments)
PROBE_HERE = Verb("host.probe", ProbeArguments)
OWN_PROXY_HERE = Verb("host.own-proxy", OwnProxyArguments).answering(list[str])
WATCHES_HERE = Verb("host.watches", Arguments)
