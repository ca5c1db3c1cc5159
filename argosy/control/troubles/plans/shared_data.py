"""Finds the storage that several applications write to, for releases and for ``doctor``."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from actors.pace import Pace
from argosy_core.rules.apps.data.shared_data import OVERRIDE, Overlap, Writer, overlaps, writer_of
from argosy_core.rules.apps.data_search import Search
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents, release_key
from argosy_core.rules.records import Desired, name_in
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.troubles.report import PROBLEMS_MAX, Check, Problem
from argosy_core.rules.troubles.trouble import Severity, deploy_again
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.directives import limits
from argosy_core.rules.volumes import writes
from kernel.errors import Failed

from ...call import Call
from ...fleet_mirror import FleetMirror
from .release_index import ReleaseIndex

#: The first word in the name of each volume or path that a stored release mounts.  Releases that have no such word in
#: common share no storage, so most need not be parsed.
_FIRST_WORD = re.compile(
    rb'(?:Volume=|VolumeName=|Device=[^/\\]*|StateDirectory=|source=|src=|-v |--volume[= ])(?:\\")?'
    rb"(?![\w.@-]+\.volume\b|/etc/(?:localtime|timezone))(/*[\w-]+)"
)
#: The most overlaps that a plan names.
_WARNINGS_MAX = 20
_RISK = "two servers corrupt a database's files"


async def check(
    call: Call,
    application: str,
    new: Contents,
    live: Contents,
    *,
    candidates: Mapping[str, Collection[str]],
    homes: Mapping[str, str],
    search: Search | None,
) -> list[str]:
    """Return the warnings about a release, or raise :class:`Failed` if it adds a second server to a database.

    ``candidates`` has the machines that could take each changed part, and ``homes`` the machine of each volume that the
    release adopts.  A rollback or a restore has no ``search``, and is never refused.
    """
    neighbours = await call.fleet.index(_Mounts).of(_first_words(new.dump()), Pace(call.actor)) - {application}
    if not neighbours:
        return []
    own = await _writers(call, application, new, candidates, homes)
    others = [writer for name in sorted(neighbours) if own for writer in await _stored_writers(call, name)]
    deployed = {path for writer in await _writers(call, application, live, {}, {}) for path in writer.databases}
    warnings: dict[tuple[str, str], str] = {}
    for overlap in overlaps(own, others, _replicated(call.fleet)):
        text = f"{overlap.description}; unless that is intended, {overlap.remedy}"
        if overlap.databases:
            text = f"{overlap.description}, and {_RISK}; {overlap.remedy}"
        if overlap.databases - deployed and overlap.other.is_started and search and not search.shares_data:
            if not search.is_preview:
                raise Failed(f"{application} was not changed: {text}. {OVERRIDE} deploys anyway")
            text += f"; 'app deploy' stops without {OVERRIDE}"
        warnings.setdefault((overlap.other.application, overlap.storage), text)
    return limits.shortened(list(warnings.values()), _WARNINGS_MAX)


async def problems(call: Call) -> list[Problem]:
    """Return a problem for each application that runs a database server on the data of an older application's."""
    fleet = call.fleet
    pace = Pace(call.actor)
    index = fleet.index(_Mounts)
    await index.refresh(pace)
    created = {name_in(APPS, key): item.create for key, item in fleet.items(APPS).items()}
    replicated = _replicated(fleet)
    servers: dict[str, list[Writer]] = {}  # by data directory
    found: list[Problem] = []
    for name in sorted(filter(index.has_neighbours, created), key=created.__getitem__):
        own = [writer for writer in await _stored_writers(call, name) if writer.databases and writer.is_started]
        others = [other for writer in own for path in writer.databases for other in servers.get(path, ())]
        found += [_problem(overlap) for overlap in overlaps(own, others, replicated)[:1] if overlap.databases]
        for writer in own:
            for path in writer.databases:
                servers.setdefault(path, []).append(writer)
        await pace.count(1 + len(others))
    return found[:PROBLEMS_MAX]


def _problem(overlap: Overlap) -> Problem:
    application = overlap.own.application
    return Problem(
        check=Check.UNITS,
        id=f"shared-database/{application}",
        severity=Severity.CRITICAL,
        summary=overlap.description,
        reason=_RISK,
        remedy=f"Stop one of them, {overlap.remedy}, and deploy again",
        fix=deploy_again(application),
        app=application,
    )


def _replicated(fleet: FleetMirror) -> set[str]:
    return {name_in(REPLICATED, key) for key in fleet.items(REPLICATED)}


async def _stored_writers(call: Call, application: str) -> list[Writer]:
    found = []
    for release in _releases(call.fleet, application):
        found += await _writers(call, application, Contents.load(release), {}, {})
    return found


async def _writers(
    call: Call, application: str, release: Contents, candidates: Mapping[str, Collection[str]], homes: Mapping[str, str]
) -> list[Writer]:
    fleet = call.fleet
    pace = Pace(call.actor)
    found = []
    for name, part in release.parts.items():
        qualified = frozenset(candidates.get(name, ()))
        for unit in part.units:
            if not writes.written_by(unit, part.content):
                break
            spec = parser.load_shared(unit, part.content)
            adopted = [homes[volume] for volume in spec.volumes if volume in homes]
            machines = frozenset(adopted or qualified or fleet.homes_of(unit))
            record = fleet.unit(unit)  # A release that is being deployed may not have created it yet.
            is_started = record is None or record.desired is Desired.LAUNCHED or spec.is_job
            found.append(writer_of(application, spec)._replace(machines=machines, is_started=is_started))
            await pace.spend(len(part.content))
        await pace.count()
    return found


def _releases(fleet: FleetMirror, application: str) -> list[bytes]:
    """Return the stored contents of an application's live release, and of the one that is being deployed."""
    record = fleet.find(AppRecord, APPS, application)
    if record is None:
        return []
    numbers = {record.current}
    if record.deployment is not None:
        numbers.add(record.releases[-1].number)
    items = (fleet.items(RELEASES).get(release_key(application, number)) for number in sorted(numbers))
    return [item.value for item in items if item is not None]


def _first_words(release: bytes) -> set[str]:
    return {word.decode() for word in _FIRST_WORD.findall(release)}


class _Mounts(ReleaseIndex):
    """The applications by the first words of what they mount."""

    def stored(self, application: str) -> bytes:
        return b"".join(_releases(self.fleet, application))

    def words_in(self, stored: bytes) -> set[str]:
        return _first_words(stored)
