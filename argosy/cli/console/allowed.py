"""The verbs that the console's page may call.  The host still checks each call against the caller's role."""

from __future__ import annotations

from collections.abc import Sequence

from actors.operator.command import Command
from actors.operator.verbs import access, cluster, deploy, kv, lock, machine, unit, volume
from actors.operator.verbs.apps import app, rehearsal
from actors.operator.verbs.monitoring import action, figures, trouble
from actors.operator.verbs.traffic import certificate, ingress, service
from argosy.control.access import Forbidden
from argosy.control.seen import Seen
from argosy_core.store.store import OWN_PREFIX
from kernel.util.escapes import unescape

#: These change nothing, so they may be sent again.
VIEWS = frozenset(
    verb.name
    for verb in (
        access.CHECK,
        access.LOG,
        action.PLAN,
        app.FAILURE_LOG,
        rehearsal.SHOW,
        app.LIST,
        app.RELEASES,
        app.STATUS,
        certificate.LIST,
        cluster.EVENTS,
        cluster.NAME,
        cluster.OPERATIONS,
        cluster.STATUS,
        deploy.ROLLOUTS,
        deploy.VERSIONS,
        figures.SERIES,
        ingress.LIST,
        ingress.LOGS,
        kv.BROWSE,
        kv.GET,
        lock.STATUS,
        machine.PAGE,
        machine.SHOW,
        service.LIST,
        trouble.DOCTOR,
        trouble.LIST,
        trouble.RECHECK,
        unit.CAT,
        unit.HISTORY,
        unit.LOGS,
        unit.PAGE,
        unit.STATUS,
        unit.WHY,
        volume.BACKUPS,
        volume.LIST,
    )
)
#: None of these takes a file or a command to run.
ACTIONS = frozenset(
    verb.name
    for verb in (
        app.MAINTENANCE,
        app.RESTART,
        app.ROLLBACK,
        deploy.ROLLBACK,
        deploy.SCALE,
        machine.DRAIN,
        machine.UNDRAIN,
        unit.RESTART,
        unit.RESTART_ROLLING,
    )
)


def check(command: Command, seen: Sequence[Seen] = ()) -> None:
    """Raise :class:`Forbidden` unless the page may send a command, and the views that it names as seen."""
    for one in seen:
        if one.verb not in VIEWS:
            raise Forbidden(f"the console has no view {one.verb[:60]!r}")
        check(one.view)
    if command.verb not in VIEWS and command.verb not in ACTIONS:
        raise Forbidden(f"the console does not offer {command.verb[:60]!r}; use the command line")
    if command.verb == kv.GET.name and unescape(str(command.args.get("key"))).startswith(OWN_PREFIX):
        raise Forbidden(f"the console does not show Argosy's own keys, below {OWN_PREFIX.decode()}")
    if command.verb == volume.BACKUPS.name and command.args.get("repository"):  # it would get the stored password
        raise Forbidden("the console lists only the repository that a volume is backed up to")
    if command.verb == app.MAINTENANCE.name and command != app.MAINTENANCE(str(command.args.get("name")), is_on=False):
        raise Forbidden("the console can only end a maintenance window; use 'argosy app maintenance'")
