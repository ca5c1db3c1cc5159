"""The verb that lists what a stolen machine may know."""

from __future__ import annotations

from msgspec import Struct

from ..arguments import MachineArguments
from ..verb import Verb


class Exposure(Struct, frozen=True, kw_only=True):
    """What a machine may know.  ``units`` are on it, or have left it lately; the other lists name stored secrets."""

    is_voter: bool
    units: list[str]
    secrets: list[str]
    backup_secrets: list[str]
    logins: list[str]  # by registry
    certificates: list[str]
    has_storage_key: bool


EXPOSURE = Verb("machine.exposure", MachineArguments).answering(Exposure)
