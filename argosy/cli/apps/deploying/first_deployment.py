"""Keeps a project from being deployed under a second name by mistake.

The name under which a repository already runs is only a guess, because the checkout may be that of a staging copy. So
it never overrules a name that the project states, and ``--name`` always permits a second name.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.project import FIND, Relative
from argosy_core.rules.apps.project import Note, Project
from argosy_core.rules.wording import first_of
lazy from argosy.control.seen import Seen, picked
lazy from argosy_core.rules.apps.clones.preview_routes import service_of

from ...output import show
from ...session import FAILED, ClientSession, die, warn
from ...units.origins import earlier_places
from ..own_project import can_ask, look_up
from ..projects.folder import Units
from .data import checkout_of
lazy from ...confirmation import confirm

#: The most applications that a warning names, and the most volumes of each.
_NAMED_MAX = 10


def check(session: ClientSession, project: Project, units: Units, is_named: bool, is_plan: bool) -> list[Note]:
    """Warn if a new application comes from the project of another one, and return the note for its plan.

    A deployment without ``--name`` exits unless the person at the terminal agrees. A script is refused if it would
    start a second copy of the project, or leave the data of a removed one behind.
    """
    name = project.name
    found = look_up(session, name)
    if found.exists and not found.lacks_release:
        return _about_other_stated_name(session, project)
    places = earlier_places(Path(project.directory))
    found = look_up(session, name, checkout_of(project), with_data=True, earlier_places=places)
    others = [other for other in found.relatives if other.name != name]
    others = list(_with_forgotten_volumes(others, units))
    if not others:
        return []
    others.sort(key=lambda other: (other.is_removed, not other.volumes))
    fact = f"{name} is a new application, but this project was deployed as {_listed(list(map(_described, others)))}"
    warn(show.cell(f"warning: {fact}"))
    for line in _advice(project, units, others, is_named):
        warn(show.cell(f"  {line}"))
    if is_named or is_plan:
        return [Note("", fact, is_warning=True)]
    if not can_ask():
        if any(map(_is_at_stake, _without_strangers(project, units, others))):
            die("nothing was deployed; a script must choose with --name", FAILED)
        return [Note("", fact, is_warning=True)]
    seen = Seen.of(FIND(name), picked(found, "exists", "lacks_release"))
    confirm(session, app_verbs.DEPLOY.name, seen, "nothing was deployed", f"Deploy {name} as a separate application?")
    return []


def _about_other_stated_name(session: ClientSession, project: Project) -> list[Note]:
    """Warn if ``--name`` makes an application the one that commands choose for another stated name."""
    name = project.name
    stated = project.stated_name
    found = look_up(session, name, checkout_of(project)) if stated not in ("", name) else None
    before = next((one.stated_name for one in found.relatives if one.name == name), None) if found else None
    if before in (None, stated):
        return []
    fact = (
        f"this project names itself {stated}, but {name} was deployed as the project {before or name}; after this "
        f"release, commands in this folder act on {name}. For a separate application, leave out --name"
    )
    warn(show.cell(f"warning: {fact}"))
    return [Note("", fact, is_warning=True)]


def _is_at_stake(other: Relative) -> bool:
    """Return whether an application still runs, or has left data."""
    return not other.is_removed or bool(other.volumes)


def _without_strangers(project: Project, units: Units, others: list[Relative]) -> list[Relative]:
    """Leave out the applications that have none of the project's services, since a folder may hold several projects."""
    services = {service_of(project.name, file.name) for file in units.files}
    return [other for other in others if not other.services or not services.isdisjoint(other.services)]


def _with_forgotten_volumes(others: list[Relative], units: Units) -> Iterator[Relative]:
    """Leave out the volumes of removed applications that the project mounts, and those that then have no others."""
    lines = {line for file in units.files for line in file.merged()[0].splitlines()}
    for other in others:
        left = [volume for volume in other.volumes if not other.is_removed or f"VolumeName={volume}" not in lines]
        if left or not other.volumes:
            yield replace(other, volumes=left)


def _described(other: Relative) -> str:
    details = ["removed"] if other.is_removed else []
    if other.volumes:
        details.append(f"volumes: {_listed(other.volumes)}")
    return f"{other.name} ({'; '.join(details)})" if details else other.name


def _listed(names: list[str]) -> str:
    return first_of(names, _NAMED_MAX)


def _advice(project: Project, units: Units, others: list[Relative], is_named: bool) -> Iterator[str]:
    """Say how to keep the old name or its data, and how to confirm the new name.

    With ``--name``, a second copy is probably intended, so no advice leads to the volumes of a present application.
    Nor does it if there are several, because only the user knows which one is renamed.
    """
    copies = _without_strangers(project, units, others)
    for other in [other for other in others if other not in copies][:_NAMED_MAX]:
        loss = f"'--name {other.name}' would remove its own: {_listed(other.services)}"
        yield f"{other.name} has none of these services, so {loss}"
    others = copies
    if options := " or ".join(f"'--name {other.name}'" for other in others[:_NAMED_MAX]):
        is_present = not all(other.is_removed for other in others)
        effect = "; this folder's files and variables then replace what runs under that name" if is_present else ""
        yield f"to keep the name and the data, deploy with {options}{effect}"
    may_end = not is_named and len(others) == 1
    owner = next((other for other in others if other.volumes and (other.is_removed or may_end)), None)
    if owner is not None:
        volume = owner.volumes[0]
        key = volume.partition(".")[2]
        setting = f"volumes: {{{key}: {{name: {volume}}}}}" if project.files else f"VolumeName={volume}"
        first = "" if owner.is_removed else f"end it with 'argosy app remove {owner.name}', and "
        yield f"to rename {owner.name} and keep its data, {first}mount each volume by its name, as with '{setting}'"
        folder = next((one.partition(".")[2] for one in owner.volumes if one.endswith("-dir")), "")
        if folder and project.files:
            yield f"a mounted folder keeps its data only if its volume takes its place, as with '{folder}:PATH'"
    if not is_named:
        yield f"for a separate application with its own data, deploy with '--name {project.name}'"
