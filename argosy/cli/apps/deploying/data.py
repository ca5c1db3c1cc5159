"""Brings a project's existing data into its volumes before a release."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from actors.operator.arguments import UnitFile
from argosy_core.rules.apps.data_search import Copy, Search
from argosy_core.rules.apps.harms.harm import Harm
from argosy_core.rules.apps.project import Project
from argosy_core.rules.apps.records import Checkout
lazy from actors.operator.verbs import volume as volume_verbs
lazy from argosy.drivers.volumes.stamps import stamp_of

from ...session import FAILED, ClientSession, die, warn
from ...units.origins import checkout_at
lazy from ...output import volume_progress


class AdoptOptions(NamedTuple):
    """The options about existing data: those with ``adopt`` in their names, and ``--allow-shared-data``."""

    machines: tuple[str, ...] = ()
    project: str = ""
    is_declined: bool = False
    paths: tuple[str, ...] = ()
    copies_again: bool = False
    shares_data: bool = False


class DataPlan(Struct, frozen=True):
    """The part of a host's plan that the client acts on."""

    copies: list[Copy] = []
    homes: dict[str, str] = {}
    harms: list[Harm] = []


def search_of(project: Project, imports: Mapping[str, Path], options: AdoptOptions) -> Search:
    """What the machines are searched for."""
    return replace(
        project.search,
        project="" if options.is_declined else options.project or project.search.project,
        other_projects=project.search.projects,
        imports={volume: str(folder.resolve()) for volume, folder in imports.items()},
        stamps={volume: stamp_of(str(folder)) for volume, folder in imports.items()},
        machines=options.machines,
        paths=options.paths,
        copies_again=options.copies_again,
        shares_data=options.shares_data,
        expects_project=bool(options.project),
        placeholders=tuple(volume for volume, folder in imports.items() if not any(folder.glob("[!.]*"))),
    )


def checkout_of(project: Project) -> Checkout:
    """Where a project comes from."""
    return checkout_at(Path(project.directory), project.digest, project.has_own_name, project.stated_name)


def copy_volumes(session: ClientSession, files: list[UnitFile], copies: list[Copy]) -> None:
    """Let the cluster copy volumes of Compose and host paths, and wait for that; exits on an error."""
    for copy in copies:
        warn(f"copying {copy.description} into {copy.volume}")
        query = volume_verbs.IMPORT.query(files, copy.volume, 0, copy.machine, copy.source, copy.stamp)
        row = volume_progress.follow(session, session.fetch(query))
        if row.phase != "done":
            die(f"{copy.source} was not copied, and nothing was deployed: {row.summary}", FAILED)
