"""Arguments that several commands share; the others are declared beside their verbs, in ``verbs/``."""

from __future__ import annotations

from typing import Annotated, ClassVar

from msgspec import Struct

from argosy_core.rules.version import RESUMES_WAITS, Since
from kernel.errors import BadRequest
lazy from argosy_core.rules.unitfile.dropins import Origins, merge

#: The most entries on a page of a listing, and the longest text to search for.
PAGE_MAX = 500
SEARCH_CHARS_MAX = 256

#: The seconds since a command was sent to a host that was then lost. If this is given, the command changes nothing,
#: and only waits for what that host has begun.
SentAgo = Annotated[float, Since(RESUMES_WAITS)]


class Arguments(Struct, frozen=True, omit_defaults=True):
    """Arguments of a command.

    None stands for the default. A client's command that changes something is refused if it has an unknown argument.
    """

    #: Whether the command changes the template of an instance that is named.
    acts_on_template: ClassVar[bool] = False
    #: Whether a grant for the previews of the named application is enough.
    concerns_only_previews: ClassVar[bool] = False

    def named_units(self) -> list[str]:
        """The units that the command acts on, as the caller wrote them: what an operator may do depends on them."""
        return []

    def named_application(self) -> str:
        """The application that the command acts on, if it has one; its operators may then send the command."""
        return ""


class UnitArguments(Arguments, frozen=True):
    """A command about one unit."""

    unit: str

    def named_units(self) -> list[str]:
        """The units in the arguments."""
        return [self.unit]


class UnitsArguments(Arguments, frozen=True):
    """A command about units: names, ranges like ``api@{1..3}``, and for some commands patterns."""

    units: list[str]

    def named_units(self) -> list[str]:
        """The units in the arguments."""
        return self.units


class DropIn(Struct, frozen=True):
    """A drop-in file of a unit."""

    path: str
    content: str


class UnitFile(Struct, frozen=True, omit_defaults=True):
    """A unit file as a client sends it."""

    name: str
    content: str
    path: str = ""  # where it comes from, for messages
    dropins: list[DropIn] = []
    #: of a template: all drop-ins of each instance that has some of its own
    instances: dict[str, list[DropIn]] = {}

    @property
    def parts(self) -> list[tuple[str, str]]:
        """Path and content of each drop-in."""
        return _parts(self.dropins)

    @property
    def size(self) -> int:
        """The characters of the file with its drop-ins, and likewise for each instance that has its own."""
        groups = (self.dropins, *self.instances.values())
        return sum(len(self.content) + sum(len(part.content) for part in parts) for parts in groups)

    @property
    def paths(self) -> list[str]:
        """The paths of the file and of all drop-ins."""
        return [self.path, *(part.path for parts in (self.dropins, *self.instances.values()) for part in parts)]

    def merged(self) -> tuple[str, Origins]:
        """The file with its drop-ins, and where its lines came from; raises ``UnitFileError``."""
        of_instances = {instance: _parts(own) for instance, own in self.instances.items()}
        return merge(self.path, self.content, self.parts, of_instances)


def _parts(dropins: list[DropIn]) -> list[tuple[str, str]]:
    return [(part.path, part.content) for part in dropins]


class FilesArguments(Arguments, frozen=True):
    """A command about the units of these files."""

    files: list[UnitFile]

    @property
    def size(self) -> int:
        """The characters of all files and drop-ins."""
        return sum(file.size for file in self.files)

    def named_units(self) -> list[str]:
        """The units in the arguments."""
        return [file.name for file in self.files]


class MachineArguments(Arguments, frozen=True):
    """A command about one machine, by its name, its id or a unique prefix of its id."""

    machine: str


class PageArguments(Arguments, frozen=True):
    """``limit`` entries of a listing from ``offset`` on, of those in a ``state`` that have ``search`` in their name."""

    search: str = ""
    state: str = ""
    offset: int = 0
    limit: int = 100

    def check(self, states: tuple[str, ...]) -> None:
        """Raise :class:`BadRequest` if an argument is out of range."""
        if not 0 <= self.limit <= PAGE_MAX:
            raise BadRequest(f"limit: 0 to {PAGE_MAX}, not {self.limit}")
        if self.offset < 0:
            raise BadRequest(f"offset: 0 or more, not {self.offset}")
        if len(self.search) > SEARCH_CHARS_MAX:
            raise BadRequest(f"search: at most {SEARCH_CHARS_MAX} characters, not {len(self.search)}")
        if self.state and self.state not in states:
            raise BadRequest(f"state: one of {', '.join(states)}, not {self.state[:40]!r}")
