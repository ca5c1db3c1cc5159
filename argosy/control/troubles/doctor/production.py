"""Finds the precautions that a cluster with applications lacks; see ``argosy_core/rules/troubles/production.py``."""

from __future__ import annotations

from argosy_core.rules.apps.clones import isolation
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.apps.rehearsals.records import Purpose
from argosy_core.rules.backups import passwords
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.tasks import BackupTask, backup_unit
from argosy_core.rules.cluster.voters import FIRST_VOTERS
from argosy_core.rules.notify.heartbeat import HEARTBEAT
from argosy_core.rules.notify.records import REPORTED
from argosy_core.rules.records import SECRETS, UPDATES, UpdateStatus, key_of, name_in
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.troubles import production
from argosy_core.rules.troubles.infrastructure import engine_settings
from argosy_core.rules.troubles.report import PROBLEMS_MAX, Problem
from argosy_core.rules.url_passwords import without_password

from ...call import Call
from ...state.app_records import rehearsals_of
from ...state.app_services import stored_specs
from ...state.repositories import is_scheduled
from ...state.secrets import backup_password
from .. import equipment
from ..availability import survival
from ..system_releases import boots_image
from .precautions import Services

_PASSWORD = key_of(SECRETS, backups.PASSWORD)


async def missing(call: Call, services: Services, lacks_backups: bool) -> list[Problem]:
    """Return the missing precautions.  ``lacks_backups`` says that a volume has no scheduled backup."""
    fleet = call.fleet
    keys = (_PASSWORD, REPORTED, HEARTBEAT)
    present = await call.read(lambda store: {key for key in keys if key in store.live}, linearizable=False)
    names = [services.application] if services.application else sorted(name_in(APPS, key) for key in fleet.items(APPS))
    applications = [name for name in names if key_of(CLONES, name) not in fleet.items(CLONES)]
    found = [production.NO_PASSWORD] if _PASSWORD not in present and (applications or lacks_backups) else []
    if _PASSWORD in present and call.is_administrator:
        password = passwords.as_used(await backup_password(call, linearizable=False) or b"")
        if passwords.about_invisible(password):
            found.append(production.invisible_password(password))
    if not services.application:
        found += engine_settings.problems(fleet.machines().values())
    if not applications:
        return found
    saved = [name for name in applications if backup_unit(name) in services.scheduled]
    if not is_scheduled(services.scheduled):
        found.append(production.no_cluster_backup(_repository(call, saved)))
    if REPORTED not in present:
        found.append(production.NO_TARGET)
    if HEARTBEAT not in present:
        found.append(production.NO_HEARTBEAT)
    await call.actor.sleep(0)  # The checks above have read all machines, and so does the next.
    found += _without_updates(call)
    if not fleet.items(CLUSTER) and len((await call.status()).voters) >= FIRST_VOTERS:
        if unreplicated := await survival.unreplicated(call, services.application):
            preparations = await equipment.before_storage(call)
            found.append(production.no_storage((problem.app for problem in unreplicated), preparations))
    found += services.without_restart[:PROBLEMS_MAX] + services.weak_checks[:PROBLEMS_MAX]
    found += map(production.stops_first, sorted(services.stopping_first)[:PROBLEMS_MAX])
    return found + await _unverified(call, saved)


def _without_updates(call: Call) -> list[Problem]:
    stock = []
    images = []
    for machine, record in call.fleet.machines().items():
        system = record.distribution
        if system is None or system.is_managed or system.has_timer:
            continue
        if not boots_image(call.fleet, machine):
            stock.append(record.name)
        elif (status := call.fleet.find(UpdateStatus, UPDATES, machine)) is None or not status.results:
            images.append(record.name)
    found = [production.no_security_updates(stock)] if stock else []
    if images:
        found.append(production.no_system_release(images))
    return found


def _repository(call: Call, applications: list[str]) -> str:
    """Return the repository that all these applications use, if the caller may see it and it has no password."""
    records = (call.fleet.unit(backup_unit(name)) for name in applications[:PROBLEMS_MAX])
    tasks = (BackupTask.of_unit(record.content) for record in records if record is not None)
    addresses = {task.repository for task in tasks if task is not None}
    address = addresses.pop() if len(addresses) == 1 and call.is_administrator else ""
    return address if without_password(address) == address else ""


async def _unverified(call: Call, applications: list[str]) -> list[Problem]:
    """Leave out the applications that cannot be cloned, because their backups cannot be verified."""
    found = []
    unscheduled = [name for name in applications if Purpose.DRILL not in rehearsals_of(call.fleet, name).schedules]
    for name in unscheduled[:PROBLEMS_MAX]:
        if key_of(APPS, name) in call.fleet.items(APPS):
            if not any(map(isolation.obstacle, await stored_specs(call, name))):
                found.append(production.unverified_backups(name))
        await call.actor.sleep(0)
    return found
