"""Plans a clone: its release, and where the copy of each volume goes.  Nothing is written here."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from actors.leader.volumes import storage_ledger
from actors.operator.arguments import UnitFile
from actors.operator.verbs.apps.app import DeployArguments
from actors.operator.verbs.apps.clone import Clone
from argosy_core.rules.apps.clones import isolation, preview_routes, room
from argosy_core.rules.apps.clones.renaming import name_in_clone
from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.apps.records import Contents
from argosy_core.rules.backups import storage
from argosy_core.rules.backups.jobs import PAUSE_S
from argosy_core.rules.backups.manifest import Inventory
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.figures.values import MachineFigures
from argosy_core.rules.records import VolumeCopy
from argosy_core.rules.scheduling import placement
from argosy_core.rules.storage import pressure
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.rules.storage.volumes import ReplicatedVolume, yielding_volume
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.volumes import mounted_volumes
from argosy_core.rules.wording import format_size
from kernel.errors import Failed
from kernel.ports.findings import Question

from ...call import Call
from ...changes.admission import admit
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...state.app_services import specs_of
from ...state.host_paths import survey_machines
from ..deployment import app_contents, sealing
from ..volume.volume_operations import require_mounter
from . import names
from .evictions import Freed, require_room


@dataclass(slots=True)
class Plan:
    """What a clone is made of.  The tables are by the clone's names, and machines are ids."""

    inventory: Inventory  # of the source
    contents: Contents
    notes: list[str]
    specs: dict[str, UnitSpec] = field(default_factory=dict)
    originals: dict[str, UnitSpec] = field(default_factory=dict)
    #: of the volumes that get data: the source's volume, and the machine that makes the copy
    volumes: dict[str, str] = field(default_factory=dict)
    machines: dict[str, str] = field(default_factory=dict)
    #: the records of those that are replicated
    replicated: dict[str, ReplicatedVolume] = field(default_factory=dict)


async def of_release(call: Call, clone: Clone, inventory: Inventory, added: Mapping[str, str] | None = None) -> Plan:
    """A plan without machines; raises :class:`Failed` if the release cannot be sealed, or data would be missing.

    ``added``: volumes to copy that the release does not mount, each with the name of its machine.
    """
    source = clone.record.source
    parts = inventory.contents.parts
    files = [UnitFile(name, part.content, name) for name, part in parts.items()]
    replicas = {name: part.replicas for name, part in parts.items() if part.replicas is not None}
    args, notes = await sealing.sealed(call, DeployArguments(files, clone.name, replicas), source, source)
    if clone.record.preview is not None:  # The branch's release, which has routes, says what it lacks.
        notes = []
    if inventory.omitted:
        raise Failed(f"the clone would lack data: {'; '.join(inventory.omitted[:5])}")
    checked, contents = await app_contents.read_files(call, args, is_plan=True)
    plan = Plan(inventory, sealing.for_clone(checked, contents, clone.record), notes)
    saved = {volume for group in inventory.volumes.values() for volume in group}
    for spec in await specs_of(call, plan.contents):
        unit = spec.name.full
        if problem := isolation.problem_inside(clone.name, spec, lambda other: other.startswith(f"{clone.name}-")):
            raise Failed(f"{unit} cannot be sealed: {problem}")
        name, part = (source + one.removeprefix(clone.name) for one in (unit, spec.name.template))
        original = parser.load_shared(name, parts[name if name in parts else part].content)
        plan.specs[unit] = spec
        plan.originals[unit] = original
        for new, old in zip(mounted_volumes(spec), mounted_volumes(original), strict=False):
            if old in saved and plan.volumes.setdefault(new, old) != old:
                raise Failed(f"the volumes {plan.volumes[new]} and {old} would have the same name in the clone")
    await names.refuse_wider_grants(call, clone.name, {new: old.name.full for new, old in plan.originals.items()})
    _add_volumes(plan, clone, added or {})
    _withhold_passwords(plan, clone)
    mounted = {volume for spec in plan.specs.values() for volume in spec.volumes}
    if all_volumes := tuple(sorted(mounted.union(plan.volumes))):
        for machine, findings in (await survey_machines(call, Question(all_volumes))).answers.items():
            for volume in findings.found:  # the cluster does not know it, so it is not the clone's to delete
                raise names.taken(clone.name, f"the volume {volume} on {call.fleet.machine_name(machine)}")
    return plan


def _withhold_passwords(plan: Plan, clone: Clone) -> None:
    """Copy no secret with the passwords of a preview's visitors, unless the release itself needs it."""
    source = clone.record.source
    preview = clone.record.preview
    if preview is None:
        return
    secret = preview_routes.template_of(source, preview.setting).route.options.password_secret
    needed = {name for spec in plan.specs.values() for name in isolation.secrets_of(spec)}
    if secret and name_in_clone(source, clone.name, secret) not in needed:
        plan.inventory = replace(plan.inventory, secrets=[name for name in plan.inventory.secrets if name != secret])


def _add_volumes(plan: Plan, clone: Clone, added: Mapping[str, str]) -> None:
    homes = {machine: list(group) for machine, group in plan.inventory.volumes.items()}
    for volume, machine in added.items():
        copy = name_in_clone(clone.record.source, clone.name, volume)
        if plan.volumes.setdefault(copy, volume) != volume:
            raise Failed(f"the volumes {plan.volumes[copy]} and {volume} would have the same name in the clone")
        homes.setdefault(machine, []).append(volume)
    plan.inventory = replace(plan.inventory, volumes=homes)


async def beside_source(call: Call, clone: Clone, plan: Plan) -> None:
    """Put each copy where its original is; raises :class:`Failed` if there is no room."""
    fleet = call.fleet
    (ledger, _) = await call.read(storage_ledger.read)
    homes = {one: fleet.find_machine(machine) for machine, group in plan.inventory.volumes.items() for one in group}
    used = dict(ledger.usage)
    admit(call, Request(Kind.CLONE, volumes=tuple(plan.volumes.values())))
    for volume, origin in plan.volumes.items():
        record = ledger.active(origin)
        plan.machines[volume] = require_mounter(fleet) if record is not None else homes[origin]
        if record is not None:
            plan.replicated[volume] = own = yielding_volume(volume, clone.record.id, record)
            used |= {own.name: used[record.name]} if record.name in used else {}
    if len(plan.volumes) > 1 or plan.volumes.keys() - plan.replicated.keys():
        source = clone.record.source
        plan.notes.append(f"for a consistent copy, services of {source} are paused briefly ({PAUSE_S:g} s at most)")
    if len({"" if volume in plan.replicated else machine for volume, machine in plan.machines.items()}) > 1:
        plan.notes.append("the local volumes of each machine are copied at a different instant than the other volumes")

    async def check(freed: Freed) -> None:
        require_storage(fleet, dataclasses.replace(ledger, usage=used), plan.replicated, freed.volumes)
        await _require_capacity(call, plan, freed)

    await require_room(call, clone, check)


async def for_backup(call: Call, clone: Clone, plan: Plan) -> None:
    """Choose machines for the volumes of a backup.  Only shared ones take room in the replicated storage."""
    specs = list(plan.specs.values())
    (ledger, _) = await call.read(storage_ledger.read)
    users = choices.users_of(specs) if ledger.cluster is not None else {}
    for volume in plan.volumes:
        if (choice := choices.for_new(volume, users, ledger.cluster)) is not None and choice.kind == "shared":
            like = ReplicatedVolume("", "shared", choice.size, choice.sync)  # it gets its size from the backup
            plan.replicated[volume] = yielding_volume(volume, clone.record.id, like)
            plan.machines[volume] = require_mounter(call.fleet)
    local = {origin: volume for volume, origin in plan.volumes.items() if volume not in plan.replicated}
    groups = {name: [local[one] for one in group if one in local] for name, group in plan.inventory.volumes.items()}
    async with view_of(call) as view:
        plan.machines |= storage.homes(view.state, specs, groups, "")
    await require_room(call, clone, partial(_require_capacity, call, plan))


def require_storage(
    fleet: FleetMirror, ledger: Ledger, new: Mapping[str, ReplicatedVolume], freed: Collection[str] = ()
) -> None:
    """Raise :class:`Failed` unless the replicated storage can spare the room for these volumes, once ``freed`` go."""
    if not new:
        return
    kept = {volume: record for volume, record in ledger.volumes.items() if volume not in freed}
    ledger = dataclasses.replace(ledger, volumes=kept)
    before = room.spare_storage(ledger)
    if (after := room.spare_storage(dataclasses.replace(ledger, volumes={**ledger.volumes, **new}))) < 0:
        needed = format_size(before - after)
        spare = format_size(max(0, before))
        raise room.NoRoom(
            f"the clone may need {needed} of replicated storage, and {spare} are available; "
            "remove another clone, or use --from-backup"
        )
    if why := ledger.creation_refusal(new.values()) or disk_shortage(fleet):
        raise room.NoRoom(why)


def disk_shortage(fleet: FleetMirror) -> str:
    """Why the disks of the replicated storage are too full for clones; empty if they are not."""
    item = fleet.items(STATUS).get(STATUS)
    return pressure.backup_shortage(StorageStatus.load(item.value)) if item is not None else ""


async def _require_capacity(call: Call, plan: Plan, freed: Freed) -> None:
    """Place the units on trial, and expect each to use as much memory as its original does now."""
    fleet = call.fleet
    demands = []
    started = [plan.specs[unit] for part in plan.contents.parts.values() for unit in part.units if not part.is_job]
    async with view_of(call) as view:
        state = view.state
        for unit in freed.units:
            for machine in list(state.where.get(unit, ())):
                state.remove(unit, machine)
        for volume in plan.volumes.keys() - plan.replicated.keys():
            state.volumes.set(volume, plan.machines[volume], VolumeCopy(fleet.machine_name(plan.machines[volume]), ()))
        for spec in sorted(started, key=lambda one: not one.volumes):
            unit, original = spec.name.full, plan.originals[spec.name.full].name.full
            local = tuple(one for one in spec.volumes if state.volumes.copies(one))
            state.set_spec(unit, tried := replace(spec, machine_of=[], volumes=local, volume_storage=[]))
            machine, refusals = placement.choose(tried, state)
            if not machine:
                reasons = "; ".join(f"{fleet.machine_name(one)}: {why}" for one, why in list(refusals.items())[:3])
                raise room.NoRoom(f"no machine has room for {unit}: {reasons}")
            state.place(unit, machine)
            measured = (fleet.figures.unit(one, original).memory_bytes or 0 for one in fleet.machines_of(original))
            demands.append(room.Demand(max([spec.memory, *measured]), unit, fleet.machine_name(machine)))
            await call.actor.sleep(0)
    figures = _figures_without(fleet, freed.units)
    if unknown := [one.unit for one in demands if not one.memory or one.machine not in figures]:
        plan.notes.append(f"the memory for {some(unknown)} was not checked, because there is no measurement")
    if why := room.memory_shortage(demands, figures):
        raise room.NoRoom(f"there is not enough memory for the clone: {why}")


def _figures_without(fleet: FleetMirror, units: Collection[str]) -> dict[str, MachineFigures]:
    """Return the figures of the machines by their names, less the memory that these units use."""
    released = Counter[str]()
    for unit in units:
        for machine in set(fleet.homes_of(unit)):
            released[machine] += fleet.figures.unit(machine, unit).memory_bytes or 0
    found = {}
    for machine, record in fleet.machines().items():
        if figures := fleet.figures.machine(machine):
            used = figures.memory_bytes
            found[record.name] = replace(figures, memory_bytes=used and max(0, used - released[machine]))
    return found
