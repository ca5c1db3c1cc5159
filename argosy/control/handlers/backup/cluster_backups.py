"""The handlers that begin and list the backups of the cluster's own state.

:func:`back_up` checks the options, opens or creates the repository, and then launches a service and its timer in one
transaction. A crash before that leaves at most an empty repository. After it, the service makes the backup by itself.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.backups.rebuild import BackupArguments, BackupBegun, BackupKey, RepositoryArguments
from actors.secret_keys import Export
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.backups import denser, tasks
from argosy_core.rules.backups import timers as backup_timers
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.policy import Policy, Takeover
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.rebuild import catalog, envelope, problems
from argosy_core.rules.rebuild.records import REBUILD, RECOVERY_KEY_SAVED, Rebuild
from argosy_core.rules.records import CURRENT_KEY, CurrentKey, key_of, name_in
from argosy_core.rules.troubles.report import Check, Findings, Problem, some
from argosy_core.rules.url_passwords import without_password
from argosy_core.store.store import Store
from kernel.errors import BadRequest, Missing
from kernel.ports.backups import Snapshot

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.repositories import is_scheduled, read_snapshots
from ...state.secrets import KEYS_S, keys_actor
from ...troubles.plans import volatile_paths
from . import app_backups, app_tasks
from .app_exports import require_local
from .volume_backups import open_destination

_UNIT = tasks.backup_unit(WHOLE_CLUSTER)
_TIMER = tasks.backup_timer(WHOLE_CLUSTER)


async def back_up(call: Call, args: BackupArguments) -> BackupBegun:
    """Open or create the repository, store the schedule, and begin a backup."""
    fleet = call.fleet
    address = await _repository_of(call, args)
    stored = _stored_task(fleet)
    if stored is not None and stored.repository != address and fleet.unit(_TIMER) is not None and not args.every:
        raise BadRequest(
            f"the cluster is backed up to {without_password(stored.repository)} on a schedule; "
            "add --every to move that schedule to the new repository"
        )
    await _unit_files(call, args, address, [])  # invalid options must not leave a new repository behind
    destination = await open_destination(call, call.host.machine, address, args.new_repository)
    listed = await read_snapshots(call, call.host.machine, address, create=False)
    files = await _unit_files(call, args, address, listed)
    if args.spares_existing:
        app_backups.refuse_deletions(await plan_takeover(call, args))
    await app_backups.check_others(call, address, [])
    timer = fleet.unit(_TIMER)
    rules = _changed_task(call, args, address, listed).rules
    displaced = denser.warnings(rules, timer.content if timer is not None else "", args.every, call.wall())
    task = await app_tasks.launch(call, files, *destination.writes)
    warnings = [*task.warnings, *destination.warnings, *displaced]
    warnings += [f"{problem.summary}; run '{problem.fix}'" for problem in await call.read(key_problems)]
    unsaved = _applications_without_schedule(fleet)
    if unsaved:
        warnings.append(f"a rebuild needs backups of the applications too, and none are scheduled for {some(unsaved)}")
    warnings += await volatile_paths.warnings(call, files)
    return BackupBegun(task, warnings)


async def plan_takeover(call: Call, args: BackupArguments) -> Takeover:
    """Count the backups that ``cluster.backup`` would delete with these arguments."""
    address = await _repository_of(call, args)
    listed = await read_snapshots(call, call.host.machine, address, create=False)
    task = _changed_task(call, args, address, listed)
    return backups.takeover(listed, catalog.CLUSTER_STATE, task.rules, call.wall())


async def list_backups(call: Call, args: RepositoryArguments) -> list[Snapshot]:
    """Return the backups of clusters in a repository, the newest last."""
    address = await _repository_of(call, args)
    return catalog.cluster_backups(await read_snapshots(call, call.host.machine, address, create=False))


async def backup_key(call: Call, _: Arguments) -> BackupKey:
    """Return the key for a new backup, to a caller who could read this machine's keys as well."""
    require_local(call)
    keyring = Keyring(await call.ask(keys_actor(call), Export(), KEYS_S))
    current = await call.read(lambda store: CurrentKey.load(store.live[CURRENT_KEY].value).key)
    if current not in keyring.keys:
        raise Missing("the key of the secrets is being rotated; repeat the backup")
    return BackupKey(current, envelope.backup_key(keyring, current))


def key_problems(store: Store) -> list[Problem]:
    """Return a problem unless the current key was printed as part of a recovery key."""
    current = store.live.get(CURRENT_KEY)
    saved = store.live.get(RECOVERY_KEY_SAVED)
    if current is None or (saved is not None and saved.value.decode() == CurrentKey.load(current.value).key):
        return []
    return [problems.outdated_recovery_key(was_saved=saved is not None, key=CurrentKey.load(current.value).key)]


async def check(call: Call, findings: Findings, scheduled: set[str]) -> None:
    """Add the doctor's findings, except for a failed backup, which it already reports as a trouble."""
    if is_scheduled(scheduled):
        findings.add(await call.read(key_problems, linearizable=False))
    else:
        findings.not_enabled("cluster backup")
    item = await call.read(lambda store: store.live.get(REBUILD), linearizable=False)
    if item is not None:
        findings.made(Check.BACKUPS, problems.of_rebuild(Rebuild.load(item.value)))


def _stored_task(fleet: FleetMirror) -> BackupTask | None:
    """Return the settings of the cluster's backups, which are stored in the file of their service."""
    record = fleet.unit(_UNIT)
    return BackupTask.of_unit(record.content) if record is not None else None


async def _repository_of(call: Call, args: RepositoryArguments) -> str:
    """Bring the mirrors up to date, and return the repository that was named, or else the stored one."""
    await call.fleet.wait_until_ready()
    await call.read(lambda store: None)
    await call.actor.events_taken()
    stored = _stored_task(call.fleet)
    if not args.repository and stored is None:
        raise Missing("no backups of the cluster are set up: name the repository")
    return checked_address(args.repository or (stored.repository if stored is not None else ""))


def checked_address(address: str) -> str:
    """Return the address of a repository, or raise :class:`BadRequest` if it is invalid."""
    try:
        backups.check_repository(address)
    except ValueError as error:
        raise BadRequest(without_password(str(error))) from None
    return address


def _changed_task(call: Call, args: BackupArguments, address: str, listed: list[Snapshot]) -> BackupTask:
    """Return the settings after a command.  The rules of earlier backups outlast their service."""
    stored = _stored_task(call.fleet)
    is_new = stored is None or stored.repository != address
    rules = stored.rules if stored is not None else Policy.initial(args.policy)
    if is_new:
        rules = replace(rules, taken_over=0)
    rules = rules.continuing(catalog.cluster_backups(listed), is_new, args.policy.take_over)
    try:
        rules = rules.changed(args.policy, call.wall())
    except ValueError as error:
        raise BadRequest(str(error)) from None
    timer = call.fleet.unit(_TIMER)
    is_frequent = backup_timers.is_frequent(args.every, timer.content if timer is not None else "", call.wall())
    return BackupTask(WHOLE_CLUSTER, address, rules.keep, policy=rules, is_frequent=is_frequent)


async def _unit_files(call: Call, args: BackupArguments, address: str, listed: list[Snapshot]) -> dict[str, str]:
    """Return the checked file of the service and, with ``--every``, that of its timer."""
    task = _changed_task(call, args, address, listed)
    files = {_UNIT: task.unit()}
    if args.every:
        try:
            files[_TIMER] = task.timer(args.every)
        except ValueError as error:
            raise BadRequest(str(error)) from None
    return await app_tasks.checked(call, files)


def _applications_without_schedule(fleet: FleetMirror) -> list[str]:
    """Return the applications, other than clones, that have no backup timer."""
    names = [name_in(APPS, key) for key in fleet.items(APPS)]
    originals = [name for name in names if key_of(CLONES, name) not in fleet.items(CLONES)]
    return [name for name in originals if fleet.unit(tasks.backup_timer(name)) is None]
