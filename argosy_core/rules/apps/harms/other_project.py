"""Notices a project that would take over the application of another, as after a mistake in ``--name``."""

from __future__ import annotations

from collections.abc import Iterator

from ...wording import first_of
from .. import identity
from ..differences import service_of
from ..records import Contents
from .comparison import Comparison
from .harm import Harm

KIND = "other-project"
_NAMED_MAX = 10


def find(compared: Comparison) -> Iterator[Harm]:
    """Yield a harm if the two projects state different names, and have no service in common."""
    name = compared.name
    record = compared.record
    ours = compared.checkout
    if record is None or ours is None or ours.stated_name is None or compared.is_clone or not compared.live.parts:
        return
    stated_before = identity.stated_name_of(name, record)
    # If the live project stated no name, the new one may state none either, or that of the application.
    if ours.stated_name in ((stated_before,) if stated_before else ("", name)):
        return
    services = _services(name, compared.live)
    if not services.isdisjoint(_services(name, compared.new)):
        return
    theirs = record.checkout
    if theirs is not None and identity.only_renames(ours, theirs, compared.new.by_name(), compared.live.by_name()):
        return
    project = f"the project {ours.stated_name}" if ours.stated_name else "this project"
    removed = sorted(map(compared.names().of_stem, services))
    yield Harm(
        kind=KIND,
        subject=name,
        text=(
            f"{name} was deployed from another project. Deploying {project} would remove all its services "
            f"({first_of(removed, _NAMED_MAX)}), and take over its volumes and secrets"
        ),
        remedy="For a separate application, choose another --name",
        question=f"Replace {name}?",
    )


def _services(name: str, release: Contents) -> set[str]:
    return {service_of(name, unit) for unit in release.parts if unit.endswith(".service")}
