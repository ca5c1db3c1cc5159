"""Lets the user decide on the harms of a release, before anything is changed."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from argosy_core.rules.apps.choices import Choice
from argosy_core.rules.apps.harms.harm import Harm, refusal

from ...output import show
from ...session import FAILED, die, warn
lazy from ...confirmation import agrees


class NewChoices(Exception):
    """An answer has changed the release, so the project must be translated again."""


@dataclass(slots=True)
class Consent:
    """The user's answers during one command."""

    #: Whether a person can be asked.
    asks: bool = False
    #: The harms that are accepted for this deployment, as ``--accept`` names them.
    accepted: list[str] = field(default_factory=list)
    #: The answers that are stored with the application.
    choices: list[Choice] = field(default_factory=list)

    def settle(self, harms: Sequence[Harm]) -> None:
        """Return if the release may be deployed as it is. Otherwise, exit or raise :class:`NewChoices`."""
        if not self.asks:
            if why := refusal(harms):
                die("\n".join(map(show.cell, why.splitlines())), FAILED)
            return
        chosen = [choice for harm in harms if (choice := self._ask(harm)) is not None]
        if chosen:
            self.choices += chosen
            raise NewChoices

    def _ask(self, harm: Harm) -> Choice | None:
        """Ask about a harm, and return what the answer stores."""
        if harm.on_yes in self.choices or harm.on_no in self.choices:
            die(show.cell(f"the answer could not be stored, and nothing was deployed: {harm.line}"), FAILED)
        warn(show.cell(f"{harm.text}. {harm.remedy}."))
        is_yes = agrees(harm.question)
        choice = harm.on_yes if is_yes else harm.on_no
        if choice is None and not is_yes and harm.stops:
            die("nothing was deployed", FAILED)
        if choice is None:
            self.accepted.append(harm.key)
        return choice
