"""Looks up the users of the images whose services have an empty ``user``, to tell whether they would become root."""

from __future__ import annotations

from collections.abc import Mapping

from actors.images.pins import named_images
from actors.operator.arguments import UnitFile
from argosy_core.rules.apps.differences import service_of
from argosy_core.rules.apps.project import Project
from argosy_core.rules.apps.unset_use import USER

from ...images.docker import Present
from ...images.volumes import find_account
from ...session import ClientSession
from ..deployed import read_deployed


def image_uids(
    session: ClientSession, project: Project, files: list[UnitFile], sources: Mapping[str, Present]
) -> dict[str, int]:
    """Return the id of the image's own user by service, as far as it is known.  ``sources``: see ``fix_images``."""
    services = {use.service for use in project.unset if use.key == USER}
    if read_deployed(session, project.name) is None:
        return {}
    found = {}
    for file in files:
        named = named_images(file).get("")
        if named is not None and (service := service_of(project.name, named.unit)) in services:
            account = find_account(session, project.name, named, "", sources)
            if account is not None:
                found[service] = account.uid
    return found
