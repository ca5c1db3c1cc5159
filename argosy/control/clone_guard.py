"""Keeps clones sealed, whichever command or client writes to the store.

``Call.change`` passes every change through :func:`guard`, also those of administrators and hosts.  It refuses an
unsealed unit in a clone, and a unit outside that uses anything of one.  It also adds what the change creates to the
clone's record, in the same transaction.
See docs/decisions/clones.md#a-clone-is-an-application.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from actors.pace import Pace
from actors.stored_units import unit_record
from argosy_core.rules.apps.clones import isolation
from argosy_core.rules.apps.clones.records import CLONES, OWNED_MAX, ClonePhase, CloneRecord
from argosy_core.rules.apps.records import RELEASES, Contents, owner_of
from argosy_core.rules.images.names import application_of
from argosy_core.rules.images.records import TAGS
from argosy_core.rules.records import (
    SECRETS,
    UNITS,
    VERSIONS,
    VOLUME_OPERATIONS,
    Access,
    VolumeOperation,
    key_of,
    load_versions,
    name_in,
    names_in,
)
from argosy_core.rules.unitfile import names, secrets
from argosy_core.rules.unitfile.container import private_values
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.commands import Command, Operation
from kernel.errors import Failed

from .fleet_mirror import FleetMirror

_WATCHED = (UNITS, VERSIONS, RELEASES, SECRETS, TAGS, VOLUME_OPERATIONS)


def all_clones(fleet: FleetMirror) -> dict[str, CloneRecord]:
    """The clones by name, including those that have ended."""
    found = (name_in(CLONES, key) for key in fleet.items(CLONES))
    return {name: record for name in found if (record := fleet.find(CloneRecord, CLONES, name)) is not None}


def includes(access: Access, clone: CloneRecord) -> bool:
    """Whether an operator has a clone because of its source.  A grant for previews has no other clone."""
    has_preview = clone.preview is not None and clone.source in access.previews
    return not clone.is_restricted and (has_preview or clone.source in access.applications)


def with_clones(access: Access, fleet: FleetMirror) -> Access:
    """An access whose applications include its present clones."""
    if not access.applications and not access.previews:
        return access
    more = [name for name, one in all_clones(fleet).items() if includes(access, one)]
    return replace(access, applications=(*access.applications, *more))


def granted_routes(clone: CloneRecord | None) -> list[str]:
    """The routes that the units of an application may have because it is a preview."""
    return clone.preview.texts if clone is not None and clone.preview is not None else []


def owner_of_unit(fleet: FleetMirror, unit: str) -> str:
    """The application of a stored unit, or of its template."""
    records = (fleet.unit(name) for name in (names.parse(unit).template, unit) if name)
    return next((owner_of(record) for record in records if record is not None), "")


def is_of_preview(fleet: FleetMirror, unit: str) -> bool:
    """Whether a stored unit belongs to a preview."""
    clone = fleet.find(CloneRecord, CLONES, owner_of_unit(fleet, unit))
    return clone is not None and clone.preview is not None


async def guard(fleet: FleetMirror, pace: Pace, command: Command) -> Command:
    """The command to propose; raises :class:`Failed`."""
    if commands.name_of(command) not in (commands.TXN, commands.PUT):
        return command
    is_txn = commands.name_of(command) == commands.TXN
    txn = commands.TxnView(command if is_txn else commands.txn([], [Operation(command)]))
    puts = [commands.PutView(one) for one in (*txn.success, *txn.failure) if commands.name_of(one) == commands.PUT]
    if not (puts := [put for put in puts if put.key.startswith(_WATCHED)]):
        return command
    check = _Check(fleet, pace)
    for put in puts:
        await check.write(put.key, put.value or b"")
    if not check.concerned:
        return command
    compares, steps = check.transaction()
    return commands.txn([*txn.compares, *compares], [*txn.success, *steps], txn.failure)


class _Check:
    """One change of the store while it is checked."""

    def __init__(self, fleet: FleetMirror, pace: Pace) -> None:
        self._fleet = fleet
        self._pace = pace
        self._before = all_clones(fleet)
        self._revisions = {key: item.mod for key, item in fleet.items(CLONES).items()}
        self._clones = {name: one for name, one in self._before.items() if one.phase is not ClonePhase.ENDED}
        #: the names whose clones must neither appear nor change before the write
        self.concerned: set[str] = set()

    def transaction(self) -> tuple[list[commands.Compare], list[Operation]]:
        keys = [key_of(CLONES, name) for name in sorted(self.concerned)]
        changed = {name: one for name, one in self._clones.items() if one != self._before[name]}
        return (
            [commands.modified_at(key, self._revisions.get(key, 0)) for key in keys],
            [commands.put(key_of(CLONES, name), one.dump()) for name, one in changed.items()],
        )

    async def write(self, key: bytes, value: bytes) -> None:
        if key.startswith(RELEASES):
            self.concerned.add(application := names_in(RELEASES, key)[0])
            if application in self._before:
                self._record(application)
            parts = Contents.load(value).parts if self._clones else {}
            for name, part in parts.items():
                await self._file(application, name, part.content, part.units, parts)
        elif not self._before:
            return
        elif key.startswith(UNITS):
            await self._unit(name_in(UNITS, key), value)
        elif key.startswith(VERSIONS):
            unit = name_in(VERSIONS, key)
            for version in load_versions(value)[-1:]:
                await self._file(owner_of_unit(self._fleet, unit), unit, version.content)
        elif key.startswith(VOLUME_OPERATIONS):
            if key not in self._fleet.items(VOLUME_OPERATIONS):
                self._operation(VolumeOperation.load(value))
        elif key.startswith(TAGS):
            if (clone := application_of(tag := name_in(TAGS, key))) in self._before:
                self._record(clone, tags=[tag])
        elif "." in (secret := name_in(SECRETS, key)) and (clone := secret.partition(".")[0]) in self._before:
            if secrets.secret_of(secret) not in self._before[clone].secrets:
                self._record(clone, secret_names=[secrets.secret_of(secret)])

    def _operation(self, operation: VolumeOperation) -> None:
        """A restore could give the clone's operator any backup, and a conversion would take production's storage."""
        for volume in (operation.volume, operation.copy_of):
            if "." in volume and (clone := volume.partition(".")[0]) in self._before:
                if operation.kind == "restore" or operation.copy_of:
                    raise Failed(f"{volume} belongs to the clone {clone}, and cannot be restored, copied or converted")
                self._record(clone, volumes=[volume])

    async def _unit(self, unit: str, value: bytes) -> None:
        record = unit_record(value)
        stored = self._fleet.unit(unit)
        owner = owner_of_unit(self._fleet, unit) or owner_of(record)
        if owner in self._clones and stored is not None and record.set != stored.set:
            raise Failed(f"{unit} belongs to the clone {owner}, and cannot be taken out of it")
        if stored is None or stored.content != record.content:
            await self._file(owner, unit, record.content)

    async def _file(
        self, owner: str, unit: str, text: str, started: Collection[str] = (), beside: Collection[str] = ()
    ) -> None:
        """``started``: its instances.  ``beside``: the other files of its release."""
        if owner in self._clones and not unit.endswith(".service"):
            raise Failed(f"{unit}: the clone {owner} cannot have timers")
        may_matter = owner in self._clones or any(clone in text or "%" in text for clone in self._clones)
        granted = granted_routes(self._clones.get(owner))
        for spec in isolation.runnable(unit, text, started) if may_matter else ():
            if owner not in self._clones:
                self._outsider(unit, spec)
            elif problem := isolation.problem_inside(
                owner, spec, lambda one: self._is_own(owner, one, beside), granted
            ):
                raise Failed(f"{unit} cannot run in the clone {owner}: {problem}")
            else:
                self._record(owner, volumes=spec.volumes if spec.name.full in (unit, *started) else ())
            await self._pace.spend(len(text))

    def _is_own(self, clone: str, unit: str, beside: Collection[str]) -> bool:
        if unit in beside or self._fleet.unit(unit) is None:
            return unit.startswith(f"{clone}-")
        return owner_of_unit(self._fleet, unit) == clone

    def _outsider(self, unit: str, spec: UnitSpec) -> None:
        pod = spec.container.pod if spec.container is not None else ""
        for clone in self._clones:
            joins = f"the pod {pod}" if pod and owner_of_unit(self._fleet, pod) == clone else ""
            if what := joins or isolation.used_from_outside(clone, spec):
                raise Failed(f"{unit}: {what} belongs to the clone {clone}, and cannot be used outside it")

    def _record(
        self, clone: str, volumes: Iterable[str] = (), secret_names: Iterable[str] = (), tags: Iterable[str] = ()
    ) -> None:
        if not self._before[clone].is_live:
            raise Failed(self._before[clone].unavailable(clone))
        record = self._clones[clone]
        self.concerned.add(clone)
        record = self._clones[clone] = replace(
            record,
            volumes=dict.fromkeys(volumes, "") | record.volumes,
            secrets=tuple(sorted({*record.secrets, *secret_names})),
            tags=tuple(sorted({*record.tags, *tags})),
        )
        of_values = sum(map(private_values.is_their_secret, record.secrets))  # They have a limit of their own.
        if max(len(record.volumes), len(record.secrets) - of_values, of_values, len(record.tags)) > OWNED_MAX:
            raise Failed(f"clone_owned_max: a clone has at most {OWNED_MAX} volumes, secrets and image tags each")
