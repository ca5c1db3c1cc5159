"""Names the host paths and backup repositories that the reboots of a rollout will erase."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import count

from msgspec import Struct

from actors.operator.verb import Query, is_unknown_verb
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import release as release_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs import volatility as volatility_verbs
from fleet.troubles.trouble import argosy
from fleet.troubles.volatile_paths import Answer, Users, VolatilePaths, on_old_image, uses_of
from fleet.version import DESCRIBES_SYSTEM, UNNAMED, is_older
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..output.countdown import wait_for_cancel
from ..session import FAILED, ClientSession, die, warn

#: The number of unit files that one request reads.
_PAGE_UNITS = 500
_NOT_STARTED = "the rollout was not started"


class _Machine(Struct):
    """A part of a row of ``machine.list``."""

    id: str
    name: str
    system: str = ""
    argosy: str = UNNAMED


class _Unit(Struct):
    """A part of a row of ``unit.records``."""

    unit: str
    content: str
    machines: list[str]


def warn_of_erased_paths(session: ClientSession, channel: str, version: str, *, yes: bool, refuses: bool) -> None:
    """Print what is in memory on the machines of a channel that do not run this version yet.

    If anything is, exit with ``refuses``, and otherwise give a person time to cancel. With ``refuses``, an
    incomplete search exits too.
    """
    rows = session.call(release_verbs.STATUS(channel=channel))["machines"]
    machines = [row["machine"] for row in rows if row["version"] != version]
    if not machines:
        return
    result = _search(session, channel, machines)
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
        wait_for_cancel("rolling out", _NOT_STARTED)
    halt = argosy("release", "halt", "--channel", channel)
    resume = argosy("release", "resume", "--channel", channel)
    warn(f"to save that data before the machines reboot, run '{halt}' now, and '{resume}' afterwards")


def _search(session: ClientSession, channel: str, machines: list[str]) -> VolatilePaths:
    try:
        return session.try_fetch(volatility_verbs.LIST.query(machines))
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        if not is_unknown_verb(error):
            return VolatilePaths(gaps=[f"the search for data in memory has failed: {error}"])
    return _presumed(session, channel, set(machines))


def _presumed(session: ClientSession, channel: str, names: Collection[str]) -> VolatilePaths:
    """Compare the unit files with the layout of the old image, because hosts before 0.8.0 cannot search."""
    # A machine that has slots without the image names its system by the manifest of a release.
    manifests = {row["manifest"] for row in session.call(release_verbs.LIST(channel=channel))}
    machines = {
        machine.id: machine.name
        for machine in session.fetch(Query(machine_verbs.LIST(), list[_Machine]))
        if machine.name in names and is_older(machine.argosy, DESCRIBES_SYSTEM)
        if machine.system and machine.system not in manifests
    }
    users = Users()
    for unit in _units(session) if machines else ():
        users.add(unit.unit, uses_of(unit.unit, unit.content), unit.machines or machines)
    answers = (
        Answer(machine, machines[machine], frozenset(on_old_image(paths)), is_presumed=True)
        for machine, paths in users.paths().items()
        if machine in machines
    )
    return VolatilePaths(users.volatile(answers))


def _units(session: ClientSession) -> Iterator[_Unit]:
    """Return the stored units, without the templates."""
    for skip in count(0, _PAGE_UNITS):
        page = session.fetch(Query(unit_verbs.RECORDS(skip=skip, limit=_PAGE_UNITS), list[_Unit]))
        yield from (unit for unit in page if "@." not in unit.unit)
        if len(page) != _PAGE_UNITS:
            return
