"""Names the host paths and backup repositories that the reboots of a rollout will erase."""

from __future__ import annotations

from actors.operator.verbs import release as release_verbs
from actors.operator.verbs import volatility as volatility_verbs
from argosy.control.seen import Seen, picked
from argosy_core.rules.troubles.data.volatile_paths import VolatilePaths
from argosy_core.rules.troubles.trouble import argosy
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ...confirmation import count_down
from ...output import show
from ...session import FAILED, ClientSession, die, warn

_NOT_STARTED = "the rollout was not started"


def warn_of_erased_paths(session: ClientSession, channel: str, version: str, *, yes: bool, refuses: bool) -> None:
    """Print what is in memory on the machines of a channel that do not run this version yet.

    If anything is, exit with ``refuses``, and otherwise give a person time to cancel. With ``refuses``, an
    incomplete search exits too.
    """
    rows = session.call(release_verbs.STATUS(channel=channel))["machines"]
    machines = [row["machine"] for row in rows if row["version"] != version]
    if not machines:
        return
    result = _search(session, machines)
    for text in (*result.gaps, *(path.warning for path in result.found)):
        warn(show.cell(f"warning: {text}"))
    anyway = argosy("release", "rollout", version, "--channel", channel)
    if refuses and result.gaps:
        die(f"{_NOT_STARTED}, because the search is incomplete; try again, or accept the risk with '{anyway}'", FAILED)
    if not result.found:
        return
    if refuses:
        die(f"{_NOT_STARTED}; move that data to a disk, or accept its loss with '{anyway}'", FAILED)
    if not yes and show.is_for_person():
        seen = Seen.of(volatility_verbs.LIST(machines), picked(result, "found"))
        count_down(session, release_verbs.ROLLOUT.name, seen, "rolling out", _NOT_STARTED)
    halt = argosy("release", "halt", "--channel", channel)
    resume = argosy("release", "resume", "--channel", channel)
    warn(f"to save that data before the machines reboot, run '{halt}' now, and '{resume}' afterwards")


def _search(session: ClientSession, machines: list[str]) -> VolatilePaths:
    try:
        return session.try_fetch(volatility_verbs.LIST.query(machines))
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        return VolatilePaths(gaps=[f"the search for data in memory has failed: {error}"])
