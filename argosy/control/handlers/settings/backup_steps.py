"""Plans the schedule and the retention of the backups of an application, or of the cluster itself."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.apps.rehearsal import NEVER
from actors.operator.verbs.backups import app_backup as app_verbs
from actors.operator.verbs.backups import rebuild as cluster_verbs
from actors.operator.verbs.settings import Risk
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.backups import tasks
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.policy import KEEP, KEEP_ALL, Policy, PolicyChange
from argosy_core.rules.backups.timers import as_calendar, interval_of
from argosy_core.rules.settings.model import BackupSettings
from argosy_core.rules.settings.spelling import MASK, masked
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.url_passwords import password_in
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ..backup import app_backups, cluster_backups
from .planner import Planner, check_calendar, differences, merged

_RULES = ("keep", "keep_daily", "keep_weekly", "keep_monthly")
_STARTS = "a backup starts at once"
_DAY_S = 86400
#: The seconds that one backup of each rule by age stands for.
_PERIODS = {"keep_daily": _DAY_S, "keep_weekly": 7 * _DAY_S, "keep_monthly": 30 * _DAY_S}
#: Intervals count as equal down to this ratio, because calendars such as ``Mon..Fri`` are uneven.
_TOLERANCE = 0.9


async def plan_backup(planner: Planner, name: str, current: BackupSettings | None, wanted: BackupSettings) -> None:
    """Plan the backups of the application ``name``, or of :data:`WHOLE_CLUSTER`."""
    if current is not None and wanted.repository == masked(current.repository or ""):
        wanted = replace(wanted, repository=current.repository)
    if wanted.every:
        wanted = replace(wanted, every=as_calendar(wanted.every))
    new = merged(current or BackupSettings(every=NEVER, keep=KEEP), wanted)
    repository = _checked_repository(name, new)
    check_calendar(wanted.every, planner.call.wall())
    await planner.require_secrets(*backups.secrets_of(repository))
    changes = differences(current, wanted)
    timer = tasks.backup_timer(name)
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
    risk = None
    warning = _STARTS
    if current is not None and _keeps_less(current, new):
        risk = Risk.RETENTION
        warning = f"{_STARTS}, and deletes those that the new rules do not keep"
    elif current is not None and (loss := _lost_history(current, new, planner.call.wall())):
        risk = Risk.RETENTION
        warning = f"{_STARTS}, and {loss}"
    elif "repository" in changes and (deleted := await _deleted_by(planner.call, args)):
        risk = Risk.RETENTION
        warning = f"{_STARTS}, and deletes {deleted} of those that this cluster has made there before"
    elif "repository" in changes:
        args = replace(args, spares_existing=True)
    if name == WHOLE_CLUSTER:
        command = cluster_verbs.BACKUP(repository, every, policy, spares_existing=args.spares_existing)
    else:
        command = app_verbs.BACKUP.of(args)
    planner.step(changes.values(), command, risk, warning)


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


def _lost_history(old: BackupSettings, new: BackupSettings, now: float) -> str:
    """Say so if a denser schedule displaces older backups sooner, and no rule by age keeps them instead."""
    if not old.keep or not new.keep or old.every == new.every:
        return ""
    before = interval_of(old.every or "", now)
    after = interval_of(new.every or "", now)
    if not before or not after:
        return ""
    by_age = ((getattr(new, rule) or 0) * period for rule, period in _PERIODS.items() if period * _TOLERANCE <= before)
    covered = max([new.keep * after, *by_age])
    if covered >= old.keep * before * _TOLERANCE:
        return ""
    spans = f"{_in_words(new.keep * after)} instead of {_in_words(old.keep * before)}"
    return f"the last {new.keep} will cover about {spans}"


def _in_words(seconds: float) -> str:
    return f"{seconds / _DAY_S:.0f} days" if seconds >= 2 * _DAY_S else f"{seconds / 3600:.2g} hours"


async def _deleted_by(call: Call, args: app_verbs.BackupArguments) -> int:
    """Count the backups that an earlier schedule has left in a repository, and that these rules would delete."""
    try:
        if args.name != WHOLE_CLUSTER:
            return (await app_backups.plan_takeover(call, args)).deleted
        of_cluster = cluster_verbs.BackupArguments(args.repository, args.every, args.policy)
        return (await cluster_backups.plan_takeover(call, of_cluster)).deleted
    except Failed:  # there may be no repository yet; if there is one, the step counts again
        return 0
