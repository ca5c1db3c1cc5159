"""Reads from a standby's own store what a takeover is planned from."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache, cached_property

from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents, owner_of
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.ingress import settings
from argosy_core.rules.ingress.records import CONFIG, IngressConfig
from argosy_core.rules.records import (
    DONE,
    ORDERS,
    PLACES,
    STATES,
    STORAGE_ID,
    UNITS,
    VOLUMES,
    Desired,
    JobEnd,
    Orders,
    PlaceRecord,
    Record,
    StateRecord,
    UnitRecord,
    VolumeCopy,
    VolumePhase,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.standby.planning import LastKnown
from argosy_core.rules.unitfile import names
from argosy_core.rules.volumes import old_copies
from argosy_core.store.store import Store

from ..leader.scheduling import inventory
from ..leader.volumes import storage_ledger
from ..stored_units import StoredUnit, StoredUnits


class StoreView:
    """The records of a store that does not change meanwhile."""

    def __init__(self, store: Store) -> None:
        self._live = store.live
        self.items = cache(storage_ledger.items_in(store))
        self.units = StoredUnits(self.items(UNITS))

    def has(self, prefix: bytes, *name: str) -> bool:
        """Return whether a record exists."""
        return key_of(prefix, *name) in self._live

    def find[R: Record](self, kind: type[R], prefix: bytes, *name: str) -> R | None:
        """Return a record, or None."""
        item = self._live.get(key_of(prefix, *name))
        return kind.load(item.value) if item is not None else None

    def _all[R: Record](self, kind: type[R], prefix: bytes) -> dict[tuple[str, str], R]:
        return {names_in(prefix, key): kind.load(item.value) for key, item in self.items(prefix).items()}

    @cached_property
    def owned(self) -> dict[str, dict[str, UnitRecord]]:
        """The units by their application, or else by their own name.  One-off containers are left out."""
        found: dict[str, dict[str, UnitRecord]] = {}
        for unit, (record, _) in self.units.items():
            spec = self.units.spec(unit)
            if spec is None or not spec.one_off:
                owner = owner_of(record) or (spec.application if spec is not None else "")
                found.setdefault(owner if owner and self.has(APPS, owner) else unit, {})[unit] = record
        return found

    @cached_property
    def data_jobs(self) -> dict[str, StoredUnit]:
        """The started services that may back up or restore an application."""
        named = [unit for unit in self.units if unit.startswith(("backup.", "restore.")) and unit.endswith(".service")]
        return {unit: self.units[unit] for unit in self.units.launched(named)}

    def live(self, application: str) -> Contents:
        """Return an application's live release, which is empty if there is none."""
        app = self.find(AppRecord, APPS, application)
        return (self.find(Contents, RELEASES, application, str(app.current)) if app else None) or Contents()

    def ends_of(self, units: Mapping[str, UnitRecord]) -> dict[str, JobEnd]:
        """Return the completions of those units whose wanted runs have completed."""
        ends = ((unit, self.find(JobEnd, DONE, unit)) for unit in units)
        return {unit: end for unit, end in ends if end is not None and end.run_id == units[unit].run_id}

    def admits_ingress(self, machine: str) -> bool:
        """Return whether the settings of the ingress, if there are any, let it run on a machine."""
        config = self.find(IngressConfig, CONFIG)
        metadata = dict(inventory.candidate(self.items, machine, is_flapping=False).metadata)
        return config is None or settings.is_selected(config, metadata)

    def notes(self, machine: str) -> tuple[str, ...]:
        """Say which settings a takeover by this machine changes."""
        notes = []
        if not self.admits_ingress(machine):
            notes.append("the ingress is limited to other machines; it will run on all")
        if (orders := self.find(Orders, ORDERS, machine)) is not None and orders.drain is not None:
            notes.append("the standby is drained; that ends")
        return tuple(notes)

    def last_known(self, machine: str) -> LastKnown:
        """Return the cluster as the standby ``machine`` knows it."""
        apps = {name: app for (name, _), app in self._all(AppRecord, APPS).items()}
        ledger = storage_ledger.of_items(self.items).ledger
        members = ledger.cluster.members if ledger.cluster is not None else ()
        replicated = {volume for volume, record in ledger.volumes.items() if record.is_active}
        records = {unit: record for units in self.owned.values() for unit, record in units.items()}
        launched = {unit for unit, record in records.items() if record.desired is Desired.LAUNCHED}
        return LastKnown(
            standby=inventory.candidate(self.items, machine, is_flapping=False),
            units={
                name: [spec for unit in units if not names.parse(unit).is_template and (spec := self.units.spec(unit))]
                for name, units in self.owned.items()
            },
            apps=apps,
            live={name: self.live(name) for name in apps},
            copies={
                (volume, home): copy
                for (home, volume), copy in self._all(VolumeCopy, VOLUMES).items()
                if home != STORAGE_ID and volume not in replicated and old_copies.origin(copy) is None
            },
            arrived={
                volume
                for one in inventory.volume_operations(self.items)
                if (one.kind, one.phase, one.target) == ("move", VolumePhase.SWITCHING, machine)
                for volume in one.volumes
            },
            launched=launched - self.ends_of(records).keys(),
            ailing={
                unit
                for (_, unit), state in self._all(StateRecord, STATES).items()
                if _is_ailing(state) and unit in records and not _is_deploying(apps.get(owner_of(records[unit])))
            },
            with_loose_data={
                unit
                for (home, unit), place in self._all(PlaceRecord, PLACES).items()
                if home != machine and place.has_loose_data
            },
            stranded=replicated if any(member.machine != machine for member in members) else (),
            clones={name_in(CLONES, key) for key in self.items(CLONES)},
            restoring={name for (name, _), one in self._all(RestoreRecord, RESTORES).items() if one.has_switched},
            has_ingress=self.has(CONFIG),
        )


def _is_ailing(state: StateRecord) -> bool:
    return not state.is_halted and (state.active == "failed" or state.sub == "auto-restart")


def _is_deploying(app: AppRecord | None) -> bool:
    """The states of such an application may be those of the release that is undone."""
    return app is not None and app.deployment is not None
