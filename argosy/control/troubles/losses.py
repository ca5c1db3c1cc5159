"""Finds the volumes, images and grants that a cluster has lost with its former machines."""

from __future__ import annotations

from actors.pace import Pace
from actors.replica.window import scan_items, scan_samples
from argosy_core.rules.backups import tasks
from argosy_core.rules.images import names as image_names
from argosy_core.rules.images.records import IMAGES, ImageRecord
from argosy_core.rules.records import (
    ACCESS,
    MACHINES,
    STORAGE_ID,
    UNITS,
    VOLUMES,
    Access,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.troubles.data import losses
from argosy_core.rules.troubles.report import Problem
from argosy_core.rules.troubles.trouble import Kind, Trouble
from argosy_core.store.store import Store, prefix_end

from ..access import FOUNDER
from ..call import Call
from ..conditions import reach_of
from ..state.repositories import known_repository
from .examiner import app_of


class _LostVolumes:
    """The volumes of machines that have left the cluster."""

    def __init__(self, call: Call) -> None:
        self._call = call
        self.of_unit: dict[str, tuple[str, str]] = {}  # a volume, and the name of its machine
        self._apps_with_loss: set[str] = set()
        self._apps_with_data: set[str] = set()

    async def read(self) -> _LostVolumes:
        fleet = self._call.fleet
        pace = Pace(self._call.actor)
        for key, item in scan_items(fleet.items(VOLUMES)):
            (machine, volume), copy = names_in(VOLUMES, key), VolumeCopy.load(item.value)
            for unit in copy.units:
                spec = fleet.stored_units().spec(unit) if fleet.unit(unit) is not None else None
                if spec is not None and volume in spec.volumes:
                    if machine != STORAGE_ID and key_of(MACHINES, machine) not in fleet.items(MACHINES):
                        self.of_unit.setdefault(unit, (volume, copy.machine))
                        self._apps_with_loss.add(spec.application)
                    elif volume not in spec.movable_volumes:  # such a one may have started empty
                        self._apps_with_data.add(spec.application)
                await pace.spend(0)
        return self

    def is_restorable(self, app: str) -> bool:
        """Whether an application has backups, and has lost all its data."""
        has_lost_all = app in self._apps_with_loss and app not in self._apps_with_data
        return has_lost_all and self._call.fleet.unit(tasks.backup_unit(app)) is not None


async def with_lost_volumes(call: Call, troubles: list[Trouble]) -> list[Trouble]:
    """The troubles, with the remedy for those units without a machine whose volume is gone."""
    if not any(trouble.kind is Kind.UNIT_UNPLACED for trouble in troubles):
        return troubles
    lost = await _LostVolumes(call).read()

    def explained(trouble: Trouble) -> Trouble:
        if trouble.kind is not Kind.UNIT_UNPLACED or trouble.unit not in lost.of_unit:
            return trouble
        volume, machine = lost.of_unit[trouble.unit]
        found = losses.volume_gone(trouble, volume, machine, bool(known_repository(call.fleet, volume)))
        return losses.with_application(found) if lost.is_restorable(trouble.app) else found

    return list(map(explained, troubles))


async def lost_images(call: Call) -> list[Problem]:
    """The pushed images that units name, and that no live machine keeps."""
    fleet = call.fleet
    pace = Pace(call.actor)
    tags = dict[str, str]()
    for key, item in await call.read(lambda store: store.range(IMAGES, prefix_end(IMAGES)), linearizable=False):
        image = ImageRecord.load(item.value)
        if not any(fleet.is_alive(holder) or reach_of(fleet, holder).heard_by for holder in image.holders):
            tags[name_in(IMAGES, key)] = image.name
        await pace.count()
    if not tags:
        return []
    lost = await _LostVolumes(call).read()
    problems = []
    for key, item in scan_samples(fleet.items(UNITS)):
        for digest in image_names.DIGEST.findall(item.value.decode()):
            if tag := tags.pop(digest, ""):
                app = app_of(fleet, unit := name_in(UNITS, key))
                problems.append(losses.image_gone(tag, digest, unit, app, lost.is_restorable(app)))
        await pace.count()
    return problems


async def void_grants(call: Call) -> list[Problem]:
    """The grants of a snapshot that were neither renewed nor revoked."""

    def read(store: Store) -> list[tuple[str, Access]]:
        return [
            (name_in(ACCESS, key), Access.load(item.value)) for key, item in store.range(ACCESS, prefix_end(ACCESS))
        ]

    grants = await call.read(read, linearizable=False)
    void = [(name, access) for name, access in grants if name != FOUNDER and access == losses.voided(access)]
    return losses.void_grants(void, call.is_administrator)
