"""Gives the volumes that the images of an application declare their names, with a drop-in for each unit."""

from __future__ import annotations

import time
from collections.abc import Mapping

from msgspec.structs import replace

from actors.images.pins import Named, named_images
from actors.operator.arguments import DropIn, UnitFile
from actors.operator.verb import Query
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Declared
from argosy_core.rules.apps.data import image_volumes
from argosy_core.rules.apps.project import Note
from argosy_core.rules.images import names
from argosy_core.rules.images.port import Account
from argosy_core.rules.unitfile import secrets

from ..session import TIMED_OUT, ClientSession, die, warn
from . import docker

#: The name of the drop-in.
DROP_IN = "~image-volumes"
#: Seconds for one answer of the cluster, and for a pull without progress.
ANSWER_S = 60.0
PULL_S = 3600.0


def keep_volumes(
    session: ClientSession, files: list[UnitFile], application: str, sources: Mapping[str, docker.Present]
) -> tuple[list[UnitFile], list[Note]]:
    """The files with those volumes, and notes for the plan.  ``sources``: see ``fix_images``."""
    named = [named_images(file) for file in files]
    notes = list[Note]()
    users: dict[str, list[Named]] = {}
    for one in (one for of_file in named for one in of_file.values() if not one.container.is_pod):
        users.setdefault(one.image, []).append(one)
    queries = [_query(application, units) for image, units in users.items() if image and image not in sources]
    session.expect(*queries, timeout=max(session.timeout, ANSWER_S))
    declared = {
        image: Declared(sources[image].volumes) if image in sources else _ask(session, application, units)
        for image, units in users.items()
    }

    def completed(one: Named | None, parts: list[DropIn]) -> list[DropIn]:
        if one is None or one.container.is_pod:
            return parts
        found = declared[one.image]
        text, said = image_volumes.keep(one.spec, found.deployed.get(one.unit, found.paths), found.reason)
        notes.extend(said)
        return [*parts, DropIn(DROP_IN, text)] if text else parts

    changed = [
        replace(
            file,
            dropins=completed(own.get(""), file.dropins),
            instances={name: completed(own.get(name), parts) for name, parts in file.instances.items()},
        )
        for file, own in zip(files, named, strict=True)
    ]
    return changed, list(dict.fromkeys(notes))


def find_account(
    session: ClientSession, application: str, unit: Named, user: str, sources: Mapping[str, docker.Present]
) -> Account | None:
    """The ids of a user in a unit's image, by default of its own; None if it cannot be examined, or lacks the user."""
    if unit.image in sources:
        return docker.account(sources[unit.image], user)
    return _ask(session, application, [unit], user).account


def _query(application: str, units: list[Named], user: str | None = None) -> Query[Declared]:
    image = units[0].image
    container = units[0].container
    has_source = names.is_reserved(image) or (container.pull != "never" and secrets.registry_of(image) != "localhost")
    return image_verbs.VOLUMES.query(
        application,
        image=image,
        units=[one.unit for one in units],
        may_pull=has_source,
        platform=container.platform,
        user=user,
    )


def _ask(session: ClientSession, application: str, units: list[Named], user: str | None = None) -> Declared:
    """Ask the cluster about the image of some units, and wait while it pulls that."""
    image = units[0].image
    if not image:
        return Declared(reason="its name differs between instances or machines")
    query = _query(application, units, user)
    deadline = time.monotonic() + PULL_S
    puller = ""
    while (found := session.fetch(query, max(session.timeout, ANSWER_S))).pulled_by:
        if found.is_advancing:
            deadline = time.monotonic() + PULL_S
        elif time.monotonic() > deadline:
            die(
                f"{found.pulled_by} has not pulled {image} within {PULL_S / 60:.0f} minutes; nothing was changed",
                TIMED_OUT,
            )
        if found.pulled_by != puller:
            puller = found.pulled_by
            warn(f"{puller} is pulling {names.shortened(image)}, to find the volumes that it declares")
    return found
