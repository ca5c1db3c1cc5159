"""Choices that options of a command have made for an application, and that its Compose file does not have.  Pure.

A choice is a ``Choice=`` line in the unit files of a release, so it goes wherever those files go: into rollbacks,
clones and backups.  The line only records the choice, so that the next translation can make it again.  Its effect is
written in ordinary keys, such as ``Route=``.

A choice that does not fit its release is *suspended*: it is recorded, but only keeps its ports closed.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from enum import StrEnum

from msgspec import Struct

lazy from ..unitfile import quoting, syntax

#: The key in [X-Argosy].
KEY = "Choice"
#: The kind under which a protected route of the file is suspended.  The next deployment has its own file, and drops it.
FILE_ROUTE = "file-route"
#: What identifies a choice in its application: its kind and its subject.
ChoiceKey = tuple[str, str]

#: Precedes a suspended choice.  It is a comment, so that every version can read the file.
_SUSPENDED = "# suspended; closed ports:"
_SUSPENDED_CHOICE = re.compile(rf"^{_SUSPENDED}((?: \d{{1,5}})*)\n{KEY}=(.+)\n", re.MULTILINE)


class Kind(StrEnum):
    """What a choice is about."""

    ROUTE = "route"
    OMISSION = "omission"
    NETWORK = "network"
    HEALING = "healing"
    LIVE_FILES = "live-files"
    CLOSED_PORT = "closed-port"
    DATABASE_PORT = "database-port"


class Choice(Struct, frozen=True, order=True):
    """One choice, in the names of the Compose file.  Its kind may be one that only a later version knows."""

    kind: str
    subject: str  # a route, a service that is left out or heals, an external network, or SERVICE=PORT
    service: str = ""
    value: str = ""

    @property
    def key(self) -> ChoiceKey:
        """A later choice with the same key replaces this one."""
        return str(self.kind), self.subject

    @property
    def line(self) -> str:
        """Its assignment in [X-Argosy]."""
        words = [self.kind, self.subject, self.service, self.value]
        while not words[-1]:
            words.pop()
        return f"{KEY}={' '.join(map(quoting.quoted, words))}".replace("%", "%%")


class Changes(Struct, frozen=True):
    """What the options of one command ask for."""

    added: tuple[Choice, ...] = ()
    removed: tuple[ChoiceKey, ...] = ()
    #: The profiles whose services are removed.
    ended_profiles: tuple[str, ...] = ()

    def applied_to(self, stored: Iterable[Choice]) -> tuple[Choice, ...]:
        """The choices of the next release."""
        kept = {choice.key: choice for choice in stored if choice.key not in self.removed}
        return tuple(sorted((kept | {choice.key: choice for choice in self.added}).values()))


def parse(value: str) -> Choice:
    """Return the choice in the value of a valid assignment."""
    return Choice(*quoting.split(value.replace("%%", "%"), lenient=True)[:4])


def read(texts: Iterable[str]) -> list[Choice]:
    """The choices in valid unit files."""
    found = set[Choice]()
    for text in texts:
        settings = syntax.read("", text).settings if KEY in text else []
        for setting in settings:
            if (setting.section, setting.key) == ("X-Argosy", KEY) and setting.value:
                found.add(parse(setting.value))
    return sorted(found)


def forgotten(live: Iterable[str], new: Iterable[str], dropped: Collection[ChoiceKey]) -> list[Choice]:
    """The choices that the ``live`` files have and the ``new`` ones lack, although nobody has ``dropped`` them."""
    if not (stored := read(live)):
        return []
    accounted_for = {choice.key for choice in read(new)}.union(dropped)
    return [choice for choice in stored if choice.key not in accounted_for and choice.kind != FILE_ROUTE]


def suspended(texts: Iterable[str]) -> dict[Choice, tuple[int, ...]]:
    """Return the suspended choices in valid unit files, each with the container ports that it keeps closed."""
    found = {}
    for text in texts:
        marks = {f"{KEY}={value}": ports for ports, value in _SUSPENDED_CHOICE.findall(text)}
        for choice in read([text]) if marks else ():  # A line in another section is no choice.
            if choice.line in marks:
                found[choice] = tuple(map(int, marks[choice.line].split()))
    return found


def without_suspended(text: str) -> str:
    """Return a unit file without its suspended choices."""
    return _SUSPENDED_CHOICE.sub("", text)


def suspended_lines(choice: Choice, ports: Iterable[int]) -> str:
    """Return the two lines that record a suspended choice."""
    return " ".join([_SUSPENDED, *map(str, sorted(ports))]) + f"\n{choice.line}"


def listed(chosen: Iterable[Choice]) -> str:
    """Name some choices in a message."""
    return ", ".join(f"'{choice.kind} {choice.subject}'" for choice in chosen)
