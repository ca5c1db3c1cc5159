"""What a Compose file is translated against: the live release of its application.  Pure."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from .choices import Choice
from .invocation import Invocation
from .records import Reading
lazy from ..unitfile import additions, dialect, syntax
lazy from . import choices, confinement

#: The releases whose translations differ from those before them.
FIRST_TRANSLATION = "0.3.0"
SECOND_TRANSLATION = "0.4.0"


class Deployed(Struct, frozen=True):
    """The live release of an application."""

    #: its unit files, by unit or template
    texts: dict[str, str]
    #: None if it was deployed before 0.5.0, was restored from a backup, or has no Compose file
    reading: Reading | None = None
    #: whether a client of 0.4.0 or later has ever deployed or restored the application
    has_checkout: bool = False
    #: whether the caller is an operator, and one of the files is not confined
    is_restricted: bool = False
    #: whether the caller is no administrator
    keeps_rights: bool = False
    #: the options with which it was deployed, if they are known
    invocation: Invocation | None = None
    #: by stem, the names of services that its history has
    service_names: dict[str, str] = {}

    @property
    def version(self) -> str:
        """The release of Argosy whose translation it has."""
        if self.reading is not None:
            return self.reading.version
        is_later = not self.is_of_first or any("\nOnPartition=" in text for text in self.texts.values())
        return SECOND_TRANSLATION if is_later else FIRST_TRANSLATION

    @property
    def choices(self) -> list[choices.Choice]:
        """What the options of earlier commands have chosen."""
        return choices.read(self.texts.values())

    @property
    def suspended(self) -> list[Choice]:
        """Those of the choices that did not fit the live release."""
        return list(choices.suspended(self.texts.values()))

    @property
    def is_of_first(self) -> bool:
        """For a folder of unit files: whether it was deployed as 0.3.0 did, without the volumes of its images."""
        if self.reading is not None:
            return self.reading.version == FIRST_TRANSLATION
        files = (syntax.read(unit, dialect.unmarked(text)).settings for unit, text in self.texts.items())
        return not self.has_checkout and not any(map(additions.first_since_0_4, files))


def is_confined(application: str, unit: str, texts: Mapping[str, str]) -> bool:
    """Whether an operator may change more of a stored file than what it runs."""
    return not confinement.problem(application, unit, texts[unit], texts[unit], texts)
