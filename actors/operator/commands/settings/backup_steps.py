"""Plans the schedule and the retention of the backups of an application, or of the cluster itself."""

from __future__ import annotations

from msgspec.structs import replace

from fleet.apps.backups import tasks
from fleet.apps.backups.tasks import WHOLE_CLUSTER
from fleet.settings.model import BackupSettings
from fleet.settings.spelling import MASK, masked
from fleet.troubles.trouble import argosy
from fleet.volumes import backups
from fleet.volumes.backup_policy import KEEP, KEEP_ALL, Policy, PolicyChange
from fleet.volumes.repository_addresses import password_in
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...verbs import app_backup as app_verbs
from ...verbs import rebuild as cluster_verbs
from ...verbs import unit as unit_verbs
from ...verbs.app_rehearsal import NEVER
from ...verbs.settings import Risk
from .. import app_backups, cluster_backups
from .planner import Planner, check_calendar, differences, merged

_RULES = ("keep", "keep_daily", "keep_weekly", "keep_monthly")
_STARTS = "a backup starts at once"


async def plan_backup(planner: Planner, name: str, current: BackupSettings | None, wanted: BackupSettings) -> None:
    """Plan the backups of the application ``name``, or of :data:`WHOLE_CLUSTER`."""
    if current is not None and wanted.repository == masked(current.repository or ""):
        wanted = replace(wanted, repository=current.repository)
    new = merged(current or BackupSettings(every=NEVER, keep=KEEP), wanted)
    repository = _checked_repository(name, new)
    check_calendar(wanted.every, planner.call.wall())
    await planner.require_secrets(*backups.secrets_of(repository))
    changes, timer = differences(current, wanted), tasks.backup_timer(name)
    if new.every == NEVER and changes.keys() & {"every", "repository"} and planner.call.fleet.unit(timer) is not None:
        planner.step([changes.pop("every", "remove the stopped timer")], unit_verbs.DESTROY([timer]))
    if not changes:
        return
    policy = PolicyChange(
        keep=wanted.keep,
        daily=wanted.keep_daily,
        weekly=wanted.keep_weekly,
        monthly=wanted.keep_monthly,
        check_days=wanted.check_days,
        dump_s=wanted.dump_timeout,
    )
    Policy(new.keep or KEEP_ALL).changed(policy, 0.0)  # it refuses rules that contradict each other
    every = "" if new.every == NEVER else new.every or ""
    args = app_verbs.BackupArguments(name, repository, every, None, wanted.max_pause, policy)
    command = cluster_verbs.BACKUP(repository, every, policy) if name == WHOLE_CLUSTER else app_verbs.BACKUP.of(args)
    if current is not None and _keeps_less(current, new):
        warning = f"{_STARTS}, and deletes those that the new rules do not keep"
        planner.step(changes.values(), command, Risk.RETENTION, warning)
    elif "repository" in changes and (deleted := await _deleted_by(planner.call, args)):
        warning = f"{_STARTS}, and deletes {deleted} of those that this cluster has made there before"
        planner.step(changes.values(), command, Risk.RETENTION, warning)
    else:
        planner.step(changes.values(), command, warning=_STARTS)


def _checked_repository(name: str, settings: BackupSettings) -> str:
    if not settings.repository:
        raise BadRequest("repository is required")
    if name == WHOLE_CLUSTER and (settings.max_pause is not None or settings.dump_timeout is not None):
        raise BadRequest("max-pause and dump-timeout apply only to the backups of applications")
    if password_in(settings.repository) == MASK:
        words = ("cluster", "backup") if name == WHOLE_CLUSTER else ("app", "backup", name)
        remedy = argosy(*words, "REPOSITORY")
        raise Missing(f"the password in the repository's address is missing; give it once with '{remedy}'")
    return cluster_backups.checked_address(settings.repository)


def _keeps_less(old: BackupSettings, new: BackupSettings) -> bool:
    if KEEP_ALL in (old.keep, new.keep):
        return new.keep != KEEP_ALL
    return any(getattr(new, rule) < getattr(old, rule) for rule in _RULES)


async def _deleted_by(call: Call, args: app_verbs.BackupArguments) -> int:
    """Count the backups that an earlier schedule has left in a repository, and that these rules would delete."""
    try:
        if args.name != WHOLE_CLUSTER:
            return (await app_backups.plan_takeover(call, args)).deleted
        of_cluster = cluster_verbs.BackupArguments(args.repository, args.every, args.policy)
        return (await cluster_backups.plan_takeover(call, of_cluster)).deleted
    except Failed:  # there is no repository yet, or the step will fail to open it too
        return 0
