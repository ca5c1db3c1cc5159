"""Finds the application that was deployed from the project in the current directory."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import click
from msgspec import Struct

from argosy_core.rules.apps.records import Checkout
lazy from actors.operator.verbs.apps.project import FIND, FindArguments, Found, Relative
lazy from argosy_core.rules.apps.clones.preview_routes import service_key
lazy from argosy_core.rules.apps.project import ProjectError
lazy from argosy_core.rules.cluster.name import ANY_CLUSTER

from ..session import FAILED, ClientSession, die, warn
lazy from ..confirmation import agrees
lazy from ..output import show
lazy from . import cluster_name
lazy from .projects.compose import Heading, heading_in

_NAME = re.compile(r"(?![0-9]+$)[a-z0-9-]+")
_COMPOSE_FILES = "*compose.y*ml"
#: These repeat ``argosy_core.rules.unitfile.names.FILE_SUFFIXES``, whose package is slow to import.
_UNIT_FILES = ("*.service", "*.timer", "*.container", "*.pod")


class OwnProject(Struct, frozen=True):
    """The project in the current directory."""

    session: ClientSession
    heading: Heading
    found: Found
    #: Whether the command is about a preview.
    for_preview: bool = False

    @property
    def application(self) -> str:
        """The application that a command without a name reads."""
        name = self.heading.name
        if not self.found.deployed or (self.found.exists and name not in self.found.deployed):
            return name
        candidates = self.candidates
        if self.found.exists and len(candidates) > 1:
            return name
        if not candidates:
            raise click.UsageError(
                f"the project names itself {name}, which does not exist in this cluster; here it runs as "
                f"{', '.join(self.found.deployed[:10])}. Name the application, or choose another cluster with --context"
            )
        self._require_one()
        return candidates[0].name

    @property
    def candidates(self) -> list[Relative]:
        """The applications that the command may mean."""
        relatives = self.found.relatives
        fitting = [one for one in relatives if self._fits(one) or (one.stated_name is None and not self.found.exists)]
        with_previews = [one for one in fitting if one.has_previews]
        if self.for_preview and len(with_previews) == 1:
            return with_previews
        return relatives if self.found.exists else fitting

    @property
    def is_doubtful(self) -> bool:
        """Whether the project may state another name than it did when its application was deployed."""
        return not any(map(self._fits, self.candidates)) and bool(self.candidates)

    def announce(self, target: str) -> None:
        """Print what a command is about to read, and any reason to think that the user means something else."""
        cluster = cluster_name.read_name(self.session)
        self._print_choice(target, cluster)
        for doubt in filter(None, (self._other_folder(), self._other_cluster(cluster))):
            warn(show.cell(f"warning: {doubt}"))

    def confirm_change(self, target: str) -> None:
        """Print what a command is about to change, or raise a usage error if there is any doubt about that."""
        if not show.is_for_person():
            raise click.UsageError("name the application; only a terminal lets this command take it from the folder")
        self._require_one()
        if doubt := self._other_folder():
            raise click.UsageError(f"name the application, because {doubt}")
        cluster = cluster_name.read_name(self.session)
        if doubt := self._other_cluster(cluster):
            raise click.UsageError(f"{doubt}; choose another with --context, or name the application")
        if doubt := self._other_name():
            if not can_ask():
                raise click.UsageError(f"name the application, because {doubt}; here it runs as {self.application}")
            warn(f"{doubt}; here it runs as {self.application}")
            if not agrees(f"Continue with {target}?"):
                die("nothing was changed", FAILED)
        self._print_choice(target, cluster)

    def _fits(self, relative: Relative) -> bool:
        """Return whether choosing an application certainly overrules no name that the project states."""
        stated = self.heading.checkout.stated_name
        return not stated or stated in (relative.name, relative.stated_name)

    def _other_name(self) -> str:
        """Return why the application may be another installation, or another project of the same folder."""
        if self.is_doubtful:
            return f"the project names itself {self.heading.name}, which does not exist in this cluster"
        if not self.heading.checkout.stated_name:
            for one in self.candidates:
                if one.stated_name and self.heading.name not in (one.name, one.stated_name):
                    return f"the project states no name, but it stated {one.stated_name} when it was deployed"
        return ""

    def _other_folder(self) -> str:
        if not self.found.exists or self.heading.name in self.found.deployed:
            return ""
        return f"{self.heading.name} was deployed from another folder of this name"

    def _other_cluster(self, cluster: str) -> str:
        if self.heading.cluster in ("", ANY_CLUSTER, cluster):
            return ""
        wanted = self.heading.cluster[:80]
        return show.cell(f"the project is for the cluster {wanted}, but this is {cluster or 'one without a name'}")

    def _print_choice(self, target: str, cluster: str) -> None:
        warn(show.cell(f"application: {target}; cluster: {cluster or self.session.context or 'on this machine'}"))

    def _require_one(self) -> None:
        names = [candidate.name for candidate in self.candidates]
        if len(names) > 1:
            raise click.UsageError(f"name the application, because this project runs as {', '.join(names[:10])}")


def can_ask() -> bool:
    """Return whether a person sees a question and can answer it. CI jobs often have a terminal only for output."""
    return show.is_for_person() and sys.stdin is not None and sys.stdin.isatty()


def find_project(session: ClientSession, first: str | None, takes: str, for_preview: bool = False) -> OwnProject | None:
    """Return the project here, or None if there is none or the ``first`` word of a command is its application.

    ``takes`` tells what else that word may be: "nothing", a "service", "anything", or a "value" that is not a name.
    A word that names no application may still mean a removed one, so it counts as APP unless it fits there. The
    commands that take a service need an existing application, so they fail at once, with a list of the services.
    """
    folder = Path.cwd()
    if first is not None:
        if takes == "nothing" or (takes == "value" and _NAME.fullmatch(first)) or not _may_be_in_project(folder):
            return None
        if look_up(session, first).exists:
            return None
    try:
        heading = heading_in(folder)
    except (ProjectError, OSError) as error:
        if first is not None:
            return None
        raise click.UsageError(f"name the application, because the project here has no name: {error}") from None
    if heading is None:
        return None
    found = look_up(session, heading.name, heading.checkout)
    if first is not None and takes == "service" and service_key(first) not in found.services:
        if found.services:
            services = ", ".join(found.service_names or found.services)
            unknown = f"unknown application {first[:80]}, and the project here has no such service; it has {services}"
            die(show.cell(unknown), FAILED)
        return None
    return OwnProject(session, heading, found, for_preview)


def _may_be_in_project(folder: Path) -> bool:
    """Look for a project without importing the code that reads one."""
    if any(any(above.glob(_COMPOSE_FILES)) for above in (folder, *folder.parents)):
        return True
    return any(any(folder.glob(pattern)) for pattern in _UNIT_FILES)


def look_up(
    session: ClientSession,
    name: str,
    checkout: Checkout | None = None,
    with_data: bool = False,
    earlier_places: tuple[str, ...] = (),
) -> Found:
    """Return what the cluster knows of a name and a checkout."""
    return session.fetch(FIND.query_of(FindArguments(name, checkout, with_data, earlier_places)))
