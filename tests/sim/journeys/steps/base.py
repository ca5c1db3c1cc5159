"""What all steps have in common."""

from __future__ import annotations

from random import Random
from typing import ClassVar, Self

from msgspec import Struct

from ..user import CtrlC, Person, PowerCut


class Step[Model, User: Person](Struct, frozen=True, kw_only=True, repr_omit_defaults=True):
    """A step holds all its random choices, so its ``repr`` can be pasted into a test."""

    #: the commands that it covers
    COMMANDS: ClassVar[tuple[str, ...]] = ()
    #: roughly how many requests it sends; a fault strikes before one of them
    REQUESTS: ClassVar[int] = 2

    fault: CtrlC | PowerCut | None = None

    @classmethod
    def weight(cls, model: Model) -> float:
        """Return how likely the step is now. With 0 it makes no sense, and a shortened journey skips it."""
        raise NotImplementedError

    @classmethod
    def draw(cls, random: Random, model: Model) -> Self:
        """Choose the step's options."""
        return cls()

    def take(self, user: User) -> None:
        raise NotImplementedError


def flags(**given: object) -> list[str]:
    """Return the options whose values are true."""
    return [f"--{name.replace('_', '-')}" for name, value in given.items() if value]
