"""Chooses the host name of a container whose file sets none.  Pure.

Programs such as RabbitMQ file their data under the host name, so the name must follow the data. Each folder that an
instance writes to gets a *mark* with its name, and marks are copied with their folders.

A mark is an extended attribute. A file would make an empty volume look used, and a record in the store would have to
follow every move, restore and clone. A name that is only found on a folder is not adopted, because it may be another
writer's, or its data may have been abandoned on purpose.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from dataclasses import dataclass

from msgspec import Struct

_GENERATED = re.compile(r"[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class Store:
    """A volume or a folder of the machine that an instance writes to."""

    source: str
    #: Tells the instance's mark from those of the other writers.
    key: str


@dataclass(frozen=True, slots=True)
class HostName:
    """The request to give a container the name of its instance."""

    #: The name to use if neither the data nor the machine knows one.
    default: str
    stores: tuple[Store, ...] = ()
    #: The name that is generated for the unit, if it has another. A renamed service may have taken it along.
    passed_on: str = ""


class Traces(Struct, frozen=True):
    """What one folder tells about host names. Containers can write all of it."""

    #: The mark of each writer, by its key.
    marks: dict[str, str] = {}
    #: The names under which the folder has data, each with the time of its last change.
    filed: dict[str, float] = {}


class Naming(Struct, frozen=True):
    """The host name of an instance."""

    name: str = ""
    #: Another name under which it has found data, which it therefore does not read.
    missed: str = ""

    @property
    def mark(self) -> str:
        """The stored form."""
        return f"{self.name} {self.missed}".strip()

    @classmethod
    def of_mark(cls, mark: str) -> Naming:
        """Parse a mark. Only generated names count, so that no container can take the name of a service."""
        names = mark.split()[:2]
        return cls(*names) if all(map(is_generated, names)) else cls()


def is_generated(name: str) -> bool:
    """Return whether a host name looks like one that Docker or Argosy has made up."""
    return _GENERATED.fullmatch(name) is not None


def generate(unit: str, machine: str = "") -> str:
    """Return the first name of an instance. It begins with a letter, so that no program takes it for a number."""
    return "a" + hashlib.sha256(f"{unit} {machine}".encode()).hexdigest()[:11]


def choose(wanted: HostName, traces: Sequence[Traces], last: Naming) -> Naming:
    """Choose the name of a new container.

    ``traces`` has an entry for each store, and ``last`` is the name of the unit's previous container on this machine.
    If those disagree, the name with the newest data wins, and otherwise the first mark.
    """
    marked = [_own_mark(store, found, wanted.passed_on) for store, found in zip(wanted.stores, traces, strict=True)]
    known = [naming for naming in (*marked, last, Naming(wanted.default)) if naming.name]
    filed = {name: changed for found in traces for name, changed in found.filed.items()}
    chosen = max(known, key=lambda naming: filed.get(naming.name, -1.0))
    unread = filed.keys() - {name for found in traces for name in marked_names(found)}
    if chosen.name in filed or any(naming.name == chosen.name for naming in marked):
        unread &= {chosen.missed}  # Other names were abandoned before this one came into use.
    return Naming(chosen.name, max(sorted(unread), key=filed.__getitem__, default=""))


def _own_mark(store: Store, found: Traces, passed_on: str) -> Naming:
    """Return an instance's mark. The copy of an external volume or path has it under its source's longer key.

    A mark with the name ``passed_on`` is left over from before a rename, if another writer has that name too.
    """
    keys = sorted(key for key in found.marks if store.key in (key, key.partition("/")[0]))
    own = Naming.of_mark(found.marks[keys[0]]) if keys else Naming()
    others = {Naming.of_mark(mark).name for key, mark in found.marks.items() if key not in keys}
    return Naming() if own.name == passed_on and own.name in others else own


def marked_names(found: Traces) -> set[str]:
    """Return the names of all instances that have written to a folder."""
    return {Naming.of_mark(mark).name for mark in found.marks.values()}


def remedy(missed: str) -> str:
    """Return the advice for data under another name. Without the quotes, YAML would read some names as numbers."""
    return f"to use that data, add 'hostname: \"{missed}\"' to the service"


def warning(missed: str) -> str:
    """Return the warning about an instance that runs without its data."""
    return f"its volume has data under another host name, which it does not read; {remedy(missed)}"
