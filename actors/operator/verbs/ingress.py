"""Verbs about the ingress."""

from __future__ import annotations

from ..arguments import Arguments
from ..verb import Verb


class DisableArguments(Arguments, frozen=True):
    """``within``: the seconds to wait for the machines."""

    within: float = 60.0


class EnableArguments(DisableArguments, frozen=True):
    """The settings of :class:`~fleet.ingress.records.IngressConfig`; None keeps the stored one."""

    machine_metadata: list[str] | None = None
    acme: str | None = None
    acme_email: str | None = None
    acme_authority: str | None = None


ENABLE = Verb("ingress.enable", EnableArguments)
DISABLE = Verb("ingress.disable", DisableArguments)
LIST = Verb("ingress.list", Arguments)
COUNT_HERE = Verb("host.ingress", Arguments)
