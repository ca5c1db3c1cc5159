"""The handler of ``volume replicate`` for a host path, which copies a directory into a volume and mounts that instead.

1. Check that the directory is on one machine, and that nothing outside the application uses it.
2. Store a release that mounts the volume, and a held import of the directory, in one transaction.
3. The leader has the directory copied while the application runs.
4. It stops the application, and has the changes since step 3 copied.
5. It starts the application on the volume.

A crash before step 2 leaves nothing. After it the next leader continues, as for a rollback with data (see
``argosy_core/rules/apps/releases/preparation.py``). The directory is only read, so after a failure in steps 3 and 4 the
application goes on using it. After a failure in step 5 it keeps the volume, which may have newer data by then.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from actors.leader.volumes import storage_ledger
from actors.operator.verbs.volume import OperationArguments, OperationRow, ReplicateArguments
from actors.pace import Pace
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.data import path_volumes
from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.apps.records import APPS, AppRecord, PathConversion
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import LAST_VOLUME_OPERATION, VOLUME_OPERATIONS, VolumeOperation, key_of
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.volumes import mounted_volumes
from argosy_core.rules.volumes import host_paths
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed
from kernel.ports.findings import Question

from ...call import Call
from ...changes.admission import admit
from ...fleet_view import view_of
from ...state.app_records import catch_up, contents, find_app, unchanged
from ...state.app_services import specs_of
from ...state.host_paths import check_inner_paths, survey_machines
from ...state.path_volumes import converted_paths, existing_volumes, refuse_converted_part, refuse_other_units
from ...state.volumes import all_copies, running_on
from ..deployment import app_contents, app_releases
from ..deployment.release_orders import DataRestores
from . import volume_operations


async def resolve(call: Call, name: str) -> str:
    """Return the volume that an argument of ``volume replicate`` means. That of a host path may not exist yet."""
    if not name.startswith("/") and ".path-" not in name:
        return name
    path = host_paths.normalized(name)
    pace = Pace(call.actor)
    candidates = set[str]()
    async with view_of(call) as view:
        for spec in list(view.state.units.values()):
            await pace.count()
            if name in mounted_volumes(spec):  # It is a state directory, or a named volume that looks like a pin.
                return name
            candidates.update(
                host_paths.volume_of(spec.application, mounted)
                for mounted in (host_paths.mounted_by(spec) if spec.application else ())
                if mounted == path or path_volumes.pin_of(spec.application, mounted) == name
            )
    candidates = candidates or {volume for volume in existing_volumes(call.fleet) if host_paths.path_of(volume) == path}
    candidates = {
        volume for volume in candidates if key_of(CLONES, volume.partition(".")[0]) not in call.fleet.items(CLONES)
    }
    if len(candidates) > 1:
        raise BadRequest(f"{name} is ambiguous; name one of these volumes instead: {some(candidates)}")
    if not candidates and name.startswith("/") and not any(volume == name for volume, _ in all_copies(call.fleet)):
        raise Failed(f"no application mounts {name[:200]}; give the path as its Compose file has it")
    return candidates.pop() if candidates else name


async def convert(call: Call, args: ReplicateArguments) -> OperationRow:
    """Begin to copy a directory into the volume ``args.volume`` (steps 1 and 2), unless that is under way."""
    fleet = call.fleet
    volume = args.volume
    application = volume.partition(".")[0]
    path = host_paths.path_of(volume)
    await catch_up(call, application)
    running = running_on(fleet, volume)
    if running:
        return await volume_operations.show(call, OperationArguments(running[0].id))
    refusal = host_paths.refusal(application, path)
    if refusal:
        raise BadRequest(refusal)
    refuse_converted_part(path, converted_paths(fleet, application))
    record = find_app(fleet, application)
    is_still_live = unchanged(fleet, APPS, application)  # The new release is made from the live one.
    live = contents(fleet, application, record.current)
    _require_settled(call, application, record, [*live.parts])
    files, new = await app_contents.reread(call, application, live, {path})
    specs = await specs_of(call, new)
    stale_mounts = list(path_volumes.stale_mounts(specs, {path}))
    if stale_mounts:
        raise Failed(f"{path} cannot become a volume: {stale_mounts[0]}")
    users = choices.users_of(specs)
    refusal = choices.obstacle(volume, users) if volume in users else f"no service of {application} mounts it"
    if refusal:
        raise Failed(f"{path} cannot become a volume: {refusal}")
    if new == live:
        raise Failed(f"no machine has the volume {volume}; see 'argosy volume list'")
    machine = _home(call, application, path, users[volume])
    await refuse_other_units(call, application, path, machine)
    await _check_directory(call, path, machine)
    await check_inner_paths(call, specs, volume, machine)

    last_operation = await call.read(lambda store: store.live.get(LAST_VOLUME_OPERATION))
    revision = last_operation.mod if last_operation is not None else 0
    await fleet.catch_up(VOLUME_OPERATIONS, revision)
    operation = await volume_operations.plan_operation(call, await _draft(call, args, machine, users))
    placed = tuple(spec.name.full for spec in users[volume] if machine in fleet.placements_of(spec.name.full))
    operation = replace(operation, placed=placed, release=record.releases[-1].number + 1)
    writes = [
        commands.put(key_of(VOLUME_OPERATIONS, operation.id), operation.dump()),
        commands.put(LAST_VOLUME_OPERATION, operation.id.encode()),
    ]
    guards = [commands.modified_at(LAST_VOLUME_OPERATION, revision), is_still_live]
    conversion = _describe_conversion(application, volume, machine, specs)
    data = DataRestores([operation], (guards, writes))
    await app_releases.begin_converted(call, application, files, new, data, conversion)
    row = await volume_operations.show(call, OperationArguments(operation.id))
    return replace(row, warnings=row.warnings + choices.warnings_of(operation.creates, volume, users[volume]))


def _describe_conversion(application: str, volume: str, machine: str, specs: list[UnitSpec]) -> PathConversion:
    """Return the record of a conversion. It names the pins, which tie units to a path's machine, that can go."""
    path = host_paths.path_of(volume)
    pin = path_volumes.pin_of(application, path)
    needed = {name for spec in specs for name in spec.volumes}
    inner_pins = {path_volumes.pin_of(application, inner) for inner in path_volumes.inner_paths(specs, volume)}
    return PathConversion(path, machine, "" if pin in needed else pin, tuple(sorted(inner_pins - needed - {pin})))


def _require_settled(call: Call, application: str, record: AppRecord, parts: list[str]) -> None:
    """Raise an error unless the application has all its units, and no release is in progress.

    A unit that the release had to create would wait for the volume, and the volume for that unit.
    """
    admit(call, Request(Kind.DEPLOYMENT, (application,)))
    if record.deployment is not None:  # Unlike other releases, this one cannot take over from a rollback.
        raise Failed(f"{application} is being rolled back; 'argosy app status {application}' shows the progress")
    if not parts or any(call.fleet.unit(part) is None for part in parts):
        raise Failed(f"some units of {application} are missing; run 'argosy app deploy' first")


def _home(call: Call, application: str, path: str, users: Sequence[UnitSpec]) -> str:
    """Return the id of the one machine whose directory the units use, or raise :class:`Failed`."""
    fleet = call.fleet
    inner = path_volumes.inner_paths(users, host_paths.volume_of(application, path))
    pins = {path_volumes.pin_of(application, mounted) for mounted in (path, *inner)}
    machines = {machine for volume, machine in all_copies(fleet) if volume in pins}
    machines.update(machine for spec in users for machine in fleet.placements_of(spec.name.full))
    if not machines:
        raise Failed(f"it is not known which machine has {path}; start the services of {application} first")
    if len(machines) > 1:
        names = some(map(fleet.machine_name, machines))
        raise Failed(f"{application} uses {path} on several machines ({names}), whose data cannot be merged")
    return machines.pop()


async def _check_directory(call: Call, path: str, machine: str) -> None:
    """Raise :class:`Failed` now if the directory cannot be copied, instead of failing the release later."""
    where = f"{path} on {call.fleet.machine_name(machine)}"
    survey = await survey_machines(call, Question(directories=(path,)), among=[machine])
    if machine not in survey.answers:
        raise Failed(f"{where} cannot be read, because the machine does not answer; see 'argosy doctor'")
    finding = survey.answers[machine].found.get(path)
    if finding is None:
        raise Failed(f"{where} does not exist; create the directory first")
    if finding.obstacle:
        raise Failed(f"{where} cannot become a volume: {finding.obstacle}")
    running = [user.name for user in finding.users if user.is_running]
    if running:
        raise Failed(
            f"{where} is also used by the container {some(running)}, which would see stale data; stop it first"
        )


async def _draft(call: Call, args: ReplicateArguments, machine: str, users: choices.Users) -> VolumeOperation:
    """Draft the import. In a cluster without replicated storage, it creates a local volume."""
    volume = args.volume
    draft = volume_operations.draft_operation(call, "import", volume, "", machine)
    draft = replace(draft, copy_of=host_paths.path_of(volume), application=volume.partition(".")[0], is_held=True)
    ledger, _ = await call.read(storage_ledger.read)
    if ledger.cluster is None and not args.shared and not args.size:
        return draft
    refusal = ledger.creation_refusal([])
    if refusal:
        raise Failed(refusal)
    volume_operations.require_mounter(call.fleet, machine)
    choice = choices.for_conversion(volume, users[volume], ledger.cluster, args.shared, args.size)
    return conversions.creating(draft, choice)
