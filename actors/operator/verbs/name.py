"""The verb that completes names for a shell."""

from __future__ import annotations

from typing import Literal

from ..arguments import Arguments
from ..verb import Verb

type Kind = Literal["unit", "app", "machine", "volume", "service"]


class NamesArguments(Arguments, frozen=True):
    """The names of a kind that begin with ``prefix``. Services are those of ``app``."""

    kind: Kind
    prefix: str = ""
    app: str = ""


LIST = Verb("names", NamesArguments).answering(list[str])
