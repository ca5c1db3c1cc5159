"""Gives a release the present choices of ``--heal``.  Pure."""

from __future__ import annotations

from ...unitfile.container.section import HEAL
from ..choices import Kind
from .transfer import Occasion, Transfer

_KEY = "HealthOnFailure"


def carry(transfer: Transfer) -> None:
    """Let the chosen services heal.  A restore also ends the healing that has been switched off since."""
    wanted = transfer.chosen_of(Kind.HEALING)
    had = {choice: file for file in transfer.target.values() for choice in file.choices if choice.kind == Kind.HEALING}
    for choice in (choice for choice in wanted if choice not in had):
        file = transfer.target.get(transfer.stem(choice.subject))
        if file is None or file.spec.container is None or file.spec.type == "oneshot" or not transfer.may_record:
            transfer.notes.append(
                f"warning: '--heal {choice.subject}' is left out, because it does not fit the release"
            )
            transfer.suspend(choice)
        else:
            file.insert([choice.line])
            file.append("Container", [f"{_KEY}={HEAL}"])
    for choice, file in had.items():
        if (
            transfer.occasion is Occasion.RESTORE
            and choice not in wanted
            and transfer.stem(choice.subject) in transfer.present
        ):
            file.forget([choice])
            if file.service == transfer.stem(choice.subject):
                file.edit(_KEY, lambda _: [])
