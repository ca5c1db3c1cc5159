"""The verb that says what one of the console's actions would do."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from ...arguments import Arguments
from ...verb import Verb


class PlanArguments(Arguments, frozen=True):
    """The command that the caller might send."""

    verb: str
    arguments: dict[str, Any] = {}


class ActionPlan(Struct, frozen=True):
    """What the command line would print about a command.  ``refusal``: why the caller's role forbids it."""

    changes: list[str] = []
    warnings: list[str] = []
    refusal: str = ""
    release: int = 0  # that a rollback returns to


PLAN = Verb("action.plan", PlanArguments).answering(ActionPlan)
