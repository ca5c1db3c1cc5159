"""Finds what a backup would be given beyond its application.

Every machine whose volumes are backed up can write to the repository, so a backup is not trusted by default.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from actors.pace import Pace
from argosy_core.rules.apps import confinement
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import APPS, AppRecord, Contents
from argosy_core.rules.backups import image_tags
from argosy_core.rules.backups.manifest import Inventory
from argosy_core.rules.images import names as image_names
from argosy_core.rules.rebuild.records import REBUILD, Rebuild, RebuildStage, unit_digest
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile import parser, secrets
from argosy_core.rules.unitfile.spec import UnitSpec

from ...call import Call
from ...changes.image_pins import find_pushed
from ...state.app_records import contents


async def unconfined_units(call: Call, name: str, release: Contents) -> list[str]:
    """Return the unit files that are not confined, with the reasons. Those that the cluster knows are exempt."""
    fleet = call.fleet
    known = set(await _vouched_for(call, name, release))
    record = fleet.find(AppRecord, APPS, name)
    for number in record.kept if record is not None else ():
        known.update((unit, part.content) for unit, part in contents(fleet, name, number).parts.items())
        await call.actor.sleep(0)
    unknown = [unit for unit, part in release.parts.items() if (unit, part.content) not in known]
    stored = {unit: present.content if (present := fleet.unit(unit)) else "" for unit in unknown}
    return await _unconfined(call, name, release, stored)


async def in_another_cluster(call: Call, name: str, saved: Inventory, specs: Sequence[UnitSpec]) -> list[str]:
    """Return why a cluster that does not have the application will restore this backup only with ``--trust``."""
    units = await _unconfined(call, name, saved.contents, dict.fromkeys(saved.contents.parts, ""))
    return units + await foreign_names(call, name, image_tags.for_restore(name, saved, is_trusted=False), specs)


async def _unconfined(call: Call, name: str, release: Contents, stored: Mapping[str, str]) -> list[str]:
    """Check the files that ``stored`` names, each against its present text.  Each reason is given once."""
    pace = Pace(call.actor)
    own = {unit for file, part in release.parts.items() for unit in (file, *part.units)}
    units_by_reason: dict[str, list[str]] = {}
    for unit, before in stored.items():
        text = release.parts[unit].content
        reason = confinement.problem(name, unit, text, before, own, is_restored=True)
        if reason:
            units_by_reason.setdefault(reason, []).append(unit)
        await pace.spend(8 * len(text))
    return [f"{some(units)}: {reason}" for reason, units in units_by_reason.items()]


async def _vouched_for(call: Call, name: str, release: Contents) -> list[tuple[str, str]]:
    """Return the files of a release that were in the authenticated backup from which this cluster is being rebuilt."""
    item = await call.read(lambda store: store.live.get(REBUILD))
    if item is None or (rebuild := Rebuild.load(item.value)).stage is RebuildStage.FINISHED:
        return []
    trusted = set(rebuild.trusted_units)
    return [(unit, text) for unit, text in release.by_name().items() if unit_digest(name, unit, text) in trusted]


async def foreign_names(call: Call, name: str, saved: Inventory, users: Sequence[UnitSpec]) -> list[str]:
    """Return a phrase for each volume, secret and image of a backup that lies outside the application's names.

    The volumes and secrets that one of ``users`` has are exempt, and so are the tags that exist already.
    """
    volumes = {volume for group in saved.volumes.values() for volume in group}
    volumes -= {volume for spec in users for volume in spec.volumes}
    secret_names = {secrets.secret_of(secret) for secret in saved.secrets}
    secret_names -= {secrets.secret_of(secret) for spec in users for secret in parser.secret_names(spec)}
    secret_names -= {secret for spec in users for secret in parser.used_secrets(spec)}
    tags = {image.tag for image in saved.images if image_names.application_of(image.tag) != name}
    own_prefix = scoped(name, "")
    foreign = await call.read(lambda store: [f"the image {tag}" for tag in tags if find_pushed(store, tag) is None])
    foreign += [f"the volume {volume}" for volume in volumes if not volume.startswith(own_prefix)]
    foreign += [f"the secret {secret}" for secret in secret_names if not secret.startswith(own_prefix)]
    return [f"{subject} does not belong to {name}" for subject in sorted(foreign)]
