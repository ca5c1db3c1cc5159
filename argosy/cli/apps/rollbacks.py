"""What the command line says and asks around releases that concern data."""

from __future__ import annotations

import sys
from typing import Any

import msgspec
from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import AppPlan, DataRollback, DataRollbackArguments
from argosy.control.seen import Seen
from argosy_core.rules.storage.snapshots import KEPT_S

from ..output import show
from ..session import ClientSession, warn
lazy from ..confirmation import confirm

#: Seconds in which a host opens a repository, and checks each volume.
ANSWER_S = 300.0


def begin_data_rollback(
    session: ClientSession, request: DataRollbackArguments, yes: bool
) -> tuple[AppPlan, DataRollback]:
    """Say what a rollback with data undoes, and begin exactly that one.  Return its release and its data."""
    view = app_verbs.PLAN_DATA_ROLLBACK.query_of(request)
    found = session.fetch(view, ANSWER_S)
    name = request.name
    source = f"backup {found.backup[:8]}" if found.backup else f"before release {found.undoes}"
    warn(f"this will stop {name}, and return it to release {found.release} with the data from {source}")
    fate = "lost" if request.no_keep else "undone, and the present data set aside"
    warn(f"all writes since {show.stamp(found.time)} to {', '.join(found.copies)} will be {fate}")
    for line in (*(f"left out: {one}" for one in found.left_out), *found.warnings):
        warn(show.cell(line))
    if not yes and sys.stdin.isatty():
        confirm(session, app_verbs.DATA_ROLLBACK.name, Seen.of(view.command, found), "nothing was rolled back")
    plan = session.fetch(app_verbs.DATA_ROLLBACK.query_of(replace(request, to=0, before=found.undoes)), ANSWER_S)
    if not request.no_keep:
        how = f"'argosy app rollback {name} --data --before {plan.release}' brings it back"
        warn(f"the present data is kept for {KEPT_S / 86400:g} days: {how}")
    return plan, found


def begin_with_data(session: ClientSession, request: DataRollbackArguments, yes: bool) -> dict[str, Any]:
    """Like :func:`begin_data_rollback`, but returns a plain plan, which has the rollback as ``data``."""
    plan, rollback = begin_data_rollback(session, request, yes)
    return {**msgspec.to_builtins(plan), "data": msgspec.to_builtins(rollback)}
