"""Judges from a project's units alone whether ``app update`` could keep its images up to date.

The result is a lower bound: an image may declare a health check, or open a port, that the file does not name.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from argosy_core.rules.apps.clones import isolation
from argosy_core.rules.apps.data import storage
from argosy_core.rules.apps.rehearsals import comparison
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import databases


class Prospect(NamedTuple):
    """What the updates of a project could do."""

    can_be_cloned: bool = False
    updates_by_checks: bool = False  # every image that follows a tag, without --compare
    updates_all: bool = False  # the same with --compare
    updates_some: bool = False  # at least one image, with --compare


def prospect_of(specs: Sequence[UnitSpec]) -> Prospect:
    """Judge the services of a project."""
    if any(map(isolation.obstacle, specs)):
        return Prospect()
    users: dict[str, list[Subject]] = {}
    for subject in filter(None, map(_subject, specs)):
        users.setdefault(subject.image, []).append(subject)
    if not users:
        return Prospect(can_be_cloned=True)
    held = comparison.held_back(users, compares=True)
    return Prospect(True, not comparison.held_back(users, compares=False), not held, len(held) < len(users))


def _subject(spec: UnitSpec) -> Subject | None:
    """A service whose image follows a tag."""
    container = spec.container
    if container is None or "@" in container.image or container.pull == "never":
        return None
    if container.image.startswith("localhost/"):  # it is built
        return None
    is_database = databases.is_known(container.image, [use.target for use in storage.mounts(spec)])
    is_server = bool(container.publish or container.expose or spec.routes or is_database)
    is_checked = spec.is_checked or spec.type == "oneshot"
    return Subject(spec.name.prefix, container.image, is_checked, ports=("some",) if is_server else ())


def counts(prospects: Sequence[Prospect]) -> dict[str, int]:
    """The rows of the report."""
    return {
        "can be cloned": sum(prospect.can_be_cloned for prospect in prospects),
        "could update themselves by their health checks": sum(prospect.updates_by_checks for prospect in prospects),
        "**could update themselves** with `--compare`": sum(prospect.updates_all for prospect in prospects),
        "could update at least one image with `--compare`": sum(prospect.updates_some for prospect in prospects),
    }
