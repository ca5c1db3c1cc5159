"""A project: an application as its author describes it, read from a folder of unit files or a Compose file.

Its names are the author's own (``db``, ``data``); they get the application's namespace when it is deployed.
"""

from __future__ import annotations

import re
from typing import Literal

from msgspec import Struct

from .choices import ChoiceKey
from .data_search import Search
from .invocation import Invocation
from .local_mounts import LocalMount
from .records import Reading
from .unset_use import UnsetUse
lazy from ..unitfile.container.private_keys import Access

#: Longest name of an application.  It is a label in the DNS, and a part of its units' names.
NAME_CHARS_MAX = 40
_NAME = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")
#: Why a folder or a project gives its application no name.
NO_USABLE_CHARACTER = "has no letter from a to z and no digit; choose a name with --name"
#: Longest name that is made up for a unit, a volume or a secret: a label in the DNS.
_NAME_CHARS_MAX = 60


class ProjectError(ValueError):
    """A project cannot be deployed; the message names the cause, the place and the remedy."""


class Note(Struct, frozen=True):
    """The explanation of a choice that was made for the author."""

    subject: str  # the service or file that it concerns; empty for the whole project
    text: str
    is_warning: bool = False
    #: The fact of ``argosy_core/rules/apps/notes.py`` that it assumes.  It is dropped if the final plan lacks that.
    premise: str = ""
    #: What identifies it from one release to the next, if its wording does not.
    topic: str = ""
    #: Whether it is about something that a clone lacks, such as a published port.
    is_void_in_clone: bool = False

    @property
    def line(self) -> str:
        """Its line in a plan, such as ``warning: web: TEXT``."""
        return ": ".join(filter(None, ("warning" if self.is_warning else "note", self.subject, self.text)))


class Import(Struct, frozen=True):
    """A folder whose content a volume starts with."""

    volume: str  # as in ``Volume=``: ``data.volume``, or a plain name
    folder: str  # absolute


class PathMount(Struct, frozen=True):
    """A service's mount of a :class:`WritablePath`."""

    service: str
    unit: str  # in the cluster
    target: str
    writes: bool
    #: The user and the group that the service is told to change to, if it starts as root.
    later_ids: tuple[int, int] | None = None


class WritablePath(Struct, frozen=True):
    """A folder or a file of the author's disk to which a service may write.  Its owner depends on the images."""

    shown: str
    kind: Literal["file", "folder", "empty", "missing"]
    source: str  # as in ``File=`` or ``Volume=``
    access: Access
    checkout_uid: int
    mounts: list[PathMount]


class Project(Struct, frozen=True):
    """Everything that ``app deploy`` takes from the operator's disk."""

    name: str
    #: the absolute path from which the relative paths in the files start
    directory: str
    #: texts by their path in a folder of unit files: ``web@.container``, ``data.volume``, ``db.container.d/a.conf``
    files: dict[str, str]
    #: values by the name in ``Secret=``; other secrets must be in the cluster already
    secrets: dict[str, bytes] = {}
    imports: list[Import] = []
    notes: list[Note] = []
    #: where Compose may have left its data
    search: Search = Search()
    #: of its Compose file: a digest, and whether that gives it another name than its folder's
    digest: str = ""
    has_own_name: bool = False
    #: the routes that Traefik's labels would give, if they were not adopted
    offered_routes: list[str] = []
    #: how its Compose file was read
    reading: Reading | None = None
    #: the choices of the live release that it lacks on purpose
    dropped_choices: tuple[ChoiceKey, ...] = ()
    #: the variables that the secrets of its builds come from; they stay on this computer
    build_variables: dict[str, str] = {}
    #: the names of the networks in its Compose file that other projects may have too
    shared_networks: tuple[str, ...] = ()
    #: the options with which its Compose files were read
    invocation: Invocation | None = None
    #: By ``.build`` file, where its cache is exported to.  That concerns only the client, so no unit contains it.
    build_caches: dict[str, list[str]] = {}
    #: The name of the only cluster that it is meant for, if its Compose file has one.
    cluster: str = ""
    #: The live routes that it lacks because their labels cannot be translated.
    declined_routes: list[str] = []
    writable_paths: list[WritablePath] = []
    local_mounts: list[LocalMount] = []
    #: The name that its files or variables state, whatever ``--name`` says.
    stated_name: str = ""
    #: Where unset variables have left gaps in its Compose file.
    unset: tuple[UnsetUse, ...] = ()
    #: The live unit files that stay as they are, because the profiles of their services are not enabled.
    kept: tuple[str, ...] = ()
    #: The live unit files that ``--no-profile`` removes.
    ended: tuple[str, ...] = ()


def check_name(name: str) -> str:
    """Return a valid name of an application; raises :class:`ProjectError` for any other."""
    if len(name) > NAME_CHARS_MAX or not _NAME.fullmatch(name):
        raise ProjectError(
            f"application {name[:80]!r}: a name has up to {NAME_CHARS_MAX} lower-case letters, digits and inner hyphens"
        )
    return name


def name_from(text: str) -> str:
    """The name of an application that is called after a folder or a Compose project; raises :class:`ProjectError`."""
    name = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")[:NAME_CHARS_MAX].rstrip("-")
    if not name:
        raise ProjectError(f"{text!r} {NO_USABLE_CHARACTER}")
    return name


def scoped(application: str, name: str) -> str:
    """The cluster's name for an application's secret or volume.  The first dot ends the application's name."""
    return f"{application}.{name}"


def image_prefix(application: str) -> str:
    """What the names of the images that are built for an application start with."""
    return f"localhost/{application}/"


def slug(text: str) -> str:
    """The text as a label in the DNS."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower())[-_NAME_CHARS_MAX:].strip("-") or "unnamed"
