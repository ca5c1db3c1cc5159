"""The command that gives an application's status together with the findings of ``doctor`` that concern it."""

from __future__ import annotations

from contextlib import suppress

from kernel.errors import ArgosyError

from ...call import Call
from ...verbs.app import AppStatus, StatusArguments
from ..app import apps
from .doctor import check_application


async def show_status(call: Call, args: StatusArguments) -> AppStatus:
    """An application; with ``since``, as soon as something has changed."""
    status = await apps.show_status(call, args)
    if args.findings and not status.clone_of and not call.fleet.is_outdated:
        with suppress(ArgosyError):  # The quorum was lost just now.
            report = await check_application(call, args.name, status.survival.all_obstacles)
            status.findings = report.findings
            status.unchecked = list(dict.fromkeys(gap.reason for gap in report.unchecked))
    return status
