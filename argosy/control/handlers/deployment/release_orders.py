"""The kinds of release, and what each does differently from the others.

An :class:`Order` is what a command asks for. All orders take the same stages, which ``app_releases.py`` lists. Each
kind states the terms of its draft, what may refuse it, and what its entry in the history says.

- :class:`DeployOrder` has files from a client.
- :class:`RollbackOrder` has the files of an earlier release, and leaves the data as it is.
- :class:`DataRollbackOrder` has such files too, and stops the application to bring its earlier data back.
- :class:`ConversionOrder` stops the application to replace a host path with a volume.
- :class:`RestoreOrder` starts the application on the data that ``app restore`` has taken from a backup.
- :class:`CloneOrder` starts a new clone.

Rollbacks and restores are how a user recovers, so neither colliding ports nor data that is left behind refuses them.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import ClassVar, override

from msgspec.structs import replace

from actors.leader.leader_actor import Transaction
from actors.leader.scheduling.inventory import volume_operations
from actors.operator.verbs.apps.app import AppPlan, DeployArguments
from argosy_core.rules.apps.clones.records import CloneRecord
from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.apps.data.precautions import Backup
from argosy_core.rules.apps.harms.harm import refusal
from argosy_core.rules.apps.order.predecessors import OVERRIDE
from argosy_core.rules.apps.records import (
    APPS,
    AppRecord,
    Checkout,
    Contents,
    Moment,
    PathConversion,
    Provenance,
    Reading,
    Release,
)
from argosy_core.rules.apps.restore_record import RestoreRecord
from argosy_core.rules.conflicts import Kind
from argosy_core.rules.records import VolumeOperation, VolumePhase
from kernel.errors import Failed

from ...call import Call
from ...changes.edits import CheckedFiles
from ...fleet_mirror import FleetMirror
from .app_drafts import Draft, Terms, draft_release
from .app_harms import harms_of
from .app_plans import with_summary
from .app_ports import refuse_collisions
from .backups import plan_with_backup

#: The operations that the release of a backup does not conflict with: it is a step of the restore, and it repairs a
#: rollback that has restored only some volumes.
PART_OF_RESTORE = frozenset({Kind.RESTORE, Kind.PARTIAL_ROLLBACK})
#: Neither a plan nor a rollback waits for the monitoring of an earlier rollback.
AT_ONCE = frozenset({Kind.MONITORED_ROLLBACK})


@dataclass(frozen=True, slots=True)
class DataRestores:
    """The volume operations that replace an application's data during a release."""

    operations: list[VolumeOperation]
    #: The guards and writes that store the operations. They are committed together with the release.
    transaction: Transaction

    @property
    def ids(self) -> tuple[str, ...]:
        """The ids of the operations."""
        return tuple(operation.id for operation in self.operations)


@dataclass(frozen=True, slots=True)
class Order(ABC):
    """A command's request that the application ``name`` get the release ``new``, whose parsed files are ``files``."""

    name: str
    files: CheckedFiles
    new: Contents

    #: Whether the application starts on other data than it has had. Such a release takes no snapshots, because the
    #: operations that replace the data keep it.
    replaces_data: ClassVar[bool] = False

    @property
    @abstractmethod
    def terms(self) -> Terms:
        """The terms on which the release is drafted."""

    @property
    def checkout(self) -> Checkout | None:
        """The project that the files were read from, if they come from a client."""
        return None

    async def draft(self, call: Call) -> Draft:
        """Compare the release with the application as it is now."""
        return await draft_release(call, self.name, self.files, self.new, self.terms)

    @abstractmethod
    async def checked_plan(self, call: Call, draft: Draft) -> AppPlan:
        """Return the plan of the release, or raise the error that refuses it."""

    @abstractmethod
    def with_origin(self, fleet: FleetMirror, draft: Draft, entry: Release) -> Release:
        """Return the release's entry in the history, with where its files and its data come from."""


@dataclass(frozen=True, slots=True)
class DeployOrder(Order):
    """A release with files from a client. It is the only kind that has options, which are in ``args``."""

    args: DeployArguments
    backup: Backup
    #: Whether the target is a rehearsal's clone, in which a release can harm nothing.
    is_rehearsal: bool

    @property
    @override
    def terms(self) -> Terms:
        args = self.args
        # A release that has passed a rehearsal is the last step of that rehearsal.
        part_of = frozenset({Kind.REHEARSAL, Kind.SCHEDULED_UPDATE} if args.rehearsal else ())
        return Terms(part_of=part_of, search=args.search, kept=args.kept, has_window=args.maintenance)

    @property
    @override
    def checkout(self) -> Checkout | None:
        return self.args.checkout

    @override
    async def checked_plan(self, call: Call, draft: Draft) -> AppPlan:
        args = self.args
        harms = [] if self.is_rehearsal else harms_of(call, args, draft)
        if why := refusal(harms):
            raise Failed(why)
        await _refuse_obstacles(call, draft, is_forced=args.ignore_obstacles)
        answer = await plan_with_backup(call, draft, self.files, self.backup, args.no_snapshot)
        return await with_summary(call, draft, replace(answer, harms=harms), args.reading, args.search)

    @override
    def with_origin(self, fleet: FleetMirror, draft: Draft, entry: Release) -> Release:
        args = self.args
        provenance = args.provenance
        if provenance is not None and args.checkout is not None:
            provenance = replace(provenance, stated_name=args.checkout.stated_name)
        return replace(
            entry, reading=args.reading, provenance=provenance, backed_up=args.backed_up[:64], rehearsal=args.rehearsal
        )


@dataclass(frozen=True, slots=True)
class RollbackOrder(Order):
    """A release with the files of an earlier one."""

    #: The number of the release that it returns to.
    restores: int
    #: The number of the live release, whose protections the files have been given.
    based_on: int

    @property
    @override
    def terms(self) -> Terms:
        return Terms(part_of=AT_ONCE, is_proven=True)

    @override
    async def draft(self, call: Call) -> Draft:
        draft = await super().draft(call)
        # The files would lack the protections of a release that has gone live since they were read.
        if self.based_on and draft.is_new and draft.record is not None and draft.record.current != self.based_on:
            raise Failed(f"{self.name} was deployed meanwhile, and stays as it is; repeat the command")
        return draft

    @override
    async def checked_plan(self, call: Call, draft: Draft) -> AppPlan:
        return await _plan_without_backup(call, self, draft, reading=None)

    @override
    def with_origin(self, fleet: FleetMirror, draft: Draft, entry: Release) -> Release:
        record = draft.record
        reading = record.reading_of(self.restores) if record is not None else None
        provenance = record.provenance_of(self.restores) if record is not None else None
        return replace(entry, restores=self.restores, reading=reading, provenance=provenance)


@dataclass(frozen=True, slots=True)
class DataRollbackOrder(RollbackOrder):
    """A rollback that also stops the application and restores its earlier data."""

    data: DataRestores
    #: The number of the release whose changes to the data are undone.
    undoes: int
    #: Whether the user has left out a volume that a failed migration may have changed.
    leaves_damage: bool

    replaces_data: ClassVar[bool] = True

    @property
    @override
    def terms(self) -> Terms:
        # It repairs an earlier rollback that has restored only some volumes.
        return Terms(part_of=AT_ONCE | {Kind.PARTIAL_ROLLBACK}, stops_all=True, is_proven=True)

    @override
    def with_origin(self, fleet: FleetMirror, draft: Draft, entry: Release) -> Release:
        as_rollback = super().with_origin(fleet, draft, entry)
        return replace(as_rollback, undoes=self.undoes, before=_replaced_data(self.data.operations))


@dataclass(frozen=True, slots=True)
class ConversionOrder(Order):
    """A release that mounts a volume instead of a host path. The one operation in ``data`` copies the path."""

    reading: Reading | None
    provenance: Provenance | None
    data: DataRestores
    conversion: PathConversion

    replaces_data: ClassVar[bool] = True

    @property
    @override
    def terms(self) -> Terms:
        return Terms(stops_all=True, is_proven=True)

    @override
    async def checked_plan(self, call: Call, draft: Draft) -> AppPlan:
        await _refuse_obstacles(call, draft)
        return await _plan_without_backup(call, self, draft, self.reading)

    @override
    def with_origin(self, fleet: FleetMirror, draft: Draft, entry: Release) -> Release:
        before = _replaced_data(self.data.operations)
        return replace(
            entry, reading=self.reading, provenance=self.provenance, before=before, conversion=self.conversion
        )


@dataclass(frozen=True, slots=True)
class RestoreOrder(Order):
    """The last step of ``app restore``, which has already replaced the volumes."""

    reading: Reading | None
    provenance: Provenance | None
    request: RestoreRecord

    replaces_data: ClassVar[bool] = True

    @property
    @override
    def terms(self) -> Terms:
        return Terms(part_of=PART_OF_RESTORE, is_proven=True, is_copy=True)

    @override
    async def checked_plan(self, call: Call, draft: Draft) -> AppPlan:
        return await _plan_without_backup(call, self, draft, self.reading)

    @override
    def with_origin(self, fleet: FleetMirror, draft: Draft, entry: Release) -> Release:
        request = self.request
        before = _replaced_data(_completed_restores(fleet, self.name), request.migration)
        entry = replace(entry, reading=self.reading, provenance=self.provenance)
        return replace(entry, who=request.who, backup=request.backup, before=before)


@dataclass(frozen=True, slots=True)
class CloneOrder(Order):
    """The first release of a clone."""

    reading: Reading | None
    provenance: Provenance | None
    clone: CloneRecord

    @property
    @override
    def terms(self) -> Terms:
        return Terms(is_proven=True, is_copy=True)

    @override
    async def checked_plan(self, call: Call, draft: Draft) -> AppPlan:
        await _refuse_obstacles(call, draft)
        return await _plan_without_backup(call, self, draft, self.reading)

    @override
    def with_origin(self, fleet: FleetMirror, draft: Draft, entry: Release) -> Release:
        clone = self.clone
        return replace(entry, reading=self.reading, provenance=self.provenance, who=clone.who, clone_of=clone.source)


async def _refuse_obstacles(call: Call, draft: Draft, is_forced: bool = False) -> None:
    """Refuse a release whose ports collide, or that would leave data behind. Only the latter can be forced."""
    await refuse_collisions(call, draft)
    if draft.left_data and not is_forced:
        raise Failed(f"{draft.left_data[0]}. Nothing was changed; to give that data up, deploy with {OVERRIDE}")


async def _plan_without_backup(call: Call, order: Order, draft: Draft, reading: Reading | None) -> AppPlan:
    """Return the plan of any release but a deployment, which is the only kind that a backup may precede."""
    is_rollback = isinstance(order, RollbackOrder)
    answer = await plan_with_backup(
        call, draft, order.files, Backup.DECLINED, no_snapshot=order.replaces_data, is_rollback=is_rollback
    )
    return await with_summary(call, draft, answer, reading, search=None, is_rollback=is_rollback)


def _completed_restores(fleet: FleetMirror, name: str) -> list[VolumeOperation]:
    """Return the volume operations that ``app restore`` has completed since the application's last release began.

    If a volume was restored several times, the first operation is returned, because it has kept the original data.
    """
    record = fleet.find(AppRecord, APPS, name)
    since = record.releases[-1].began if record is not None else 0.0
    first_by_volume = {}
    for operation in reversed(volume_operations(fleet.items)):
        is_app_restore = operation.application == name and not operation.release
        if is_app_restore and operation.phase is VolumePhase.DONE and operation.began > since:
            first_by_volume[operation.volume] = operation
    return list(first_by_volume.values())


def _replaced_data(restores: list[VolumeOperation], migration: int = 0) -> Moment | None:
    """Return where these operations keep the data that they replace, so that a later rollback can return to it.

    The result is None if they keep nothing.
    """
    copies = {}
    for operation in restores:
        kept_as = conversions.kept_as(operation)
        if kept_as:
            copies[operation.volume] = kept_as
    return (
        Moment(time=min(operation.since for operation in restores), copies=copies, migration=migration)
        if copies
        else None
    )
