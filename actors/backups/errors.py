"""Adds restic's error to the notification about a failed backup, whose state has only an exit status."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from argosy_core.rules.notify.damping import ENTRIES_MAX
from argosy_core.rules.troubles.discretion import restic_error
from argosy_core.rules.troubles.trouble import Kind, Trouble, Troubles
from kernel.actor import Actor
from kernel.defects import report_if_defect

from ..operator.verbs import unit as unit_verbs

#: The last lines of a log that are searched.
LINES = 30
#: Seconds that a notification waits for one log.
LOG_S = 2.0


async def with_restic_errors(actor: Actor, troubles: Troubles, ids: Collection[str]) -> Troubles:
    """Return the troubles, with a fuller ``alert_reason`` for the first failed backups among ``ids``."""
    failed = [one for one in troubles.troubles if one.id in ids and one.kind is Kind.BACKUP_FAILED and one.unit]
    quoted = {trouble.id: await _quoted(actor, trouble) for trouble in failed[:ENTRIES_MAX]}
    return replace(troubles, troubles=[quoted.get(trouble.id, trouble) for trouble in troubles.troubles])


async def _quoted(actor: Actor, trouble: Trouble) -> Trouble:
    query = unit_verbs.LOGS.query([trouble.unit], lines=LINES)
    try:
        answer = await actor.ask(actor.system.find("control"), query.command, LOG_S)
        lines = [line for stream in query.read(answer).streams for line in stream.lines]
    except Exception as error:  # The message still names the command that shows the log.
        report_if_defect(error)
        return trouble
    last_run = max(lines).invocation if lines else ""
    cause = restic_error(line.text for line in lines if line.invocation == last_run)
    return replace(trouble, alert_reason=f"{trouble.reason}; {cause}") if cause else trouble
