"""The verbs with which the command line stores what unit files name: shipped files, and versions of secrets."""

from __future__ import annotations

from argosy_core.rules.files.sync import Report
from argosy_core.rules.files.written import Written

from ..arguments import Arguments
from ..verb import Verb


class OwnerArguments(Arguments, frozen=True):
    """A command about what belongs to a unit, whose name has a suffix, or to an application, whose name has no dot."""

    owner: str

    def named_units(self) -> list[str]:
        """The owner, if it is a unit."""
        return [self.owner] if "." in self.owner else []

    def named_application(self) -> str:
        """The owner, if it is an application."""
        return "" if "." in self.owner else self.owner


class OfferArguments(OwnerArguments, frozen=True):
    """An archive, by its size and the hashes of its pieces.

    ``is_private``: it is to be stored encrypted.  So are the owner's other archives, which may be earlier
    versions of it, except for those with the digests ``public``.
    """

    size: int
    hashes: list[str]
    is_private: bool = False
    public: list[str] = []


class PutArguments(OwnerArguments, frozen=True):
    """A piece of an archive that was offered."""

    digest: str
    number: int
    data: bytes
    is_private: bool = False


class PinArguments(Arguments, frozen=True):
    """A secret of an application, and its new value if it gets one."""

    application: str
    name: str
    value: bytes | None = None

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.application


class CompareArguments(Arguments, frozen=True):
    """A volume of an application, and the packed tree of its folder, which needs no data."""

    application: str
    volume: str
    tree: bytes

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.application


class CompareHereArguments(Arguments, frozen=True):
    """``stored``: the name of a replicated volume in the storage."""

    volume: str
    stored: str
    tree: bytes


class TreeArguments(Arguments, frozen=True):
    """A piece of a folder that the live release of an application has with ``mount=sync``."""

    application: str
    version: str
    number: int

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.application


class WrittenArguments(Arguments, frozen=True):
    """The digests of an application's single files with ``mount=rw``, by source."""

    application: str
    digests: dict[str, bytes]

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.application


WRITTEN = Verb("file.written", WrittenArguments).answering(dict[str, list[Written] | None])
WRITTEN_HERE = Verb("host.file-written", WrittenArguments)
COMPARE = Verb("file.compare", CompareArguments).answering(list[Report])
COMPARE_HERE = Verb("host.file-compare", CompareHereArguments)
READ_TREE = Verb("file.live-tree", TreeArguments).answering(bytes)
OFFER = Verb("file.offer", OfferArguments).answering(list[int])
PUT = Verb("file.put", PutArguments).answering(type(None))
PLAN_SECRET = Verb("secret.plan-version", PinArguments).answering(str)
PIN_SECRET = Verb("secret.keep-version", PinArguments).answering(str)
