"""Finds the existing volumes that a release adds, so that the clone for its rehearsal gets copies of them too."""

from __future__ import annotations

from dataclasses import dataclass, field

from actors.leader.volumes import storage_ledger
from actors.operator.verbs.apps.app import DeployArguments
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import Contents
from argosy_core.rules.backups import storage
from argosy_core.rules.unitfile.volumes import mounted_volumes
from kernel.errors import Failed

from ...call import Call
from ...state.app_services import specs_of
from ...state.volumes import known_volumes
from ..deployment.app_contents import read_deployed


@dataclass(slots=True)
class AddedVolumes:
    """The volumes to copy, each with the name of its machine, and what the rehearsal's report says of them."""

    homes: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    has_foreign: bool = False  # one does not belong to the application, so its operators must not read the clone


async def find_added(call: Call, live: Contents, release: DeployArguments) -> AddedVolumes:
    """The volumes that ``release`` mounts and ``live`` does not, as far as they exist and the caller may read them."""
    fleet = call.fleet
    own = scoped(release.name, "")
    specs = await specs_of(call, (await read_deployed(call, release, is_plan=True))[1])
    present = {volume for spec in await specs_of(call, live) for volume in mounted_volumes(spec)}
    ledger, _ = await call.read(storage_ledger.read)
    known = known_volumes(fleet)
    added = AddedVolumes()
    covered = storage.coverage(specs, known, call.host.machine).volumes
    homes = {volume: machine for machine, volumes in covered.items() for volume in volumes}
    for volume in sorted({volume for spec in specs for volume in mounted_volumes(spec)} - present):
        is_foreign = not volume.startswith(own)
        replicated = ledger.active(volume)
        if is_foreign and call.keeps_rights:
            added.notes.append(f"the volume {volume} is empty in the clone, because only administrators may read it")
        elif replicated is not None and replicated.name not in ledger.created:
            continue  # it has no data yet
        elif volume in homes:
            if not fleet.is_alive(homes[volume]):
                raise Failed(f"the volume {volume} is on {fleet.machine_name(homes[volume])}, which is lost")
            added.homes[volume] = fleet.machine_name(homes[volume])
            added.has_foreign |= is_foreign
            added.notes.append(f"the volume {volume}, which the release adds, was copied too")
        elif is_foreign or known.copies(volume):
            added.notes.append(f"the volume {volume} is empty in the clone: the cluster knows no single copy of it")
    return added
