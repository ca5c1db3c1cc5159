"""Released functions that Argosy no longer calls.  Programs reach them through ``kernel/_alias_table.py``."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs.app_rehearsal import ScheduleArguments
from fleet.version import COMPARES_RELEASES, HAS_MAINTENANCE

from ..machine_versions import require
from ..session import ClientSession


def require_windows(session: ClientSession) -> None:
    """Exit unless the cluster has maintenance windows."""
    require(session, HAS_MAINTENANCE)


def with_comparison(session: ClientSession, args: ScheduleArguments, compares: bool) -> ScheduleArguments:
    """Add ``--compare`` or ``--no-compare``, and exit if the cluster cannot compare yet."""
    require(session, COMPARES_RELEASES)
    return replace(args, compares=compares)
