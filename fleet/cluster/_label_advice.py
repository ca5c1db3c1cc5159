"""Machines without a site count as one site, so the advice to label them comes before any advice to add servers."""

from __future__ import annotations

from collections.abc import Iterable

from .sites import SITE_LABEL


def label_advice(names: Iterable[str]) -> tuple[str, str]:
    """Return the remedy and the command for these machines, which have no site."""
    commands = (f"argosy machine metadata {name} {SITE_LABEL}=SITE" for name in sorted(names))
    return "Machines without a site count as one site. First label each with the site that it is in", " && ".join(
        commands
    )
