"""Gives a release the present choices of ``--keep-live``, so that nobody is asked again after going back.  Pure."""

from __future__ import annotations

from ..choices import Kind
from .transfer import Occasion, Transfer


def carry(transfer: Transfer) -> None:
    """Record each choice with the same service. It has no effect on a unit, only on the next deployment."""
    if transfer.occasion is Occasion.DEPLOYMENT or not transfer.may_record:
        return  # The translation has made those choices that still apply.
    had = {choice for file in transfer.target.values() for choice in file.choices}
    for service, present in transfer.present.items():
        missing = [choice for choice in present.choices if choice.kind == Kind.LIVE_FILES and choice not in had]
        if service in transfer.target:
            transfer.target[service].insert([choice.line for choice in missing])
