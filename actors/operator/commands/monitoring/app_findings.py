"""The command that gives an application's status together with its requests and the findings of ``doctor``."""

from __future__ import annotations

from contextlib import suppress

from fleet.troubles._incidents import with_common_remedies
from kernel.errors import ArgosyError

from ...arguments import Arguments
from ...call import Call
from ...verbs.app import AppStatus, StatusArguments
from ..app import apps
from ..machine import _name
from .doctor import check_application
from .figures import recent_requests


async def show_status(call: Call, args: StatusArguments) -> AppStatus:
    """An application; with ``since``, as soon as something has changed."""
    status = await apps.show_status(call, args)
    if not args.since:
        with suppress(ArgosyError):  # The rest of the status is useful even if this host cannot read its store.
            status.cluster = (await _name.show(call, Arguments())).name
            if args.requests and status.sites:
                status.requests = await recent_requests(call, args.name, status.request_notices)
    if args.findings and not status.clone_of and not call.fleet.is_outdated:
        with suppress(ArgosyError):  # The quorum was lost just now.
            report = await check_application(call, args.name, status.survival.all_obstacles)
            status.findings = with_common_remedies(report)
            status.unchecked = list(dict.fromkeys(gap.reason for gap in report.unchecked))
    return status
