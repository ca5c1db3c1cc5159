"""Finds the names that several applications claim in one network, for ``app plan`` and ``doctor``."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from actors.pace import Pace
from argosy_core.rules.apps.clones.isolation import runnable
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents, release_key
from argosy_core.rules.records import name_in
from argosy_core.rules.troubles.report import PROBLEMS_MAX, Check, Problem, some
from argosy_core.rules.troubles.trouble import deploy_again

from ...call import Call
from ...fleet_mirror import FleetMirror
from .release_index import ReleaseIndex

#: A release names each network of its containers in such a line, so most releases need not be parsed.
_NETWORK_NAME = re.compile(rb"NetworkName=([\w.-]+)")
_EFFECT = "a client whose own application does not have such a name reaches any of them"
_REMEDY = "Rename the service or its alias, or take the service out of that network"

#: The applications that claim each name, by network and name.
_Claims = dict[str, dict[str, set[str]]]


async def warnings(call: Call, application: str, new: Contents) -> list[str]:
    """One warning for each network in which a release claims a name that another application has."""
    own = new.dump()
    neighbours = await call.fleet.index(_Members).of(_networks_in(own), Pace(call.actor))
    releases = await _live_releases(call, neighbours) | {application: own}
    found = []
    for network, claims in (await _claims(call, releases, _networks_in(own))).items():
        if shared := {name: apps for name, apps in claims.items() if application in apps and len(apps) > 1}:
            others = set().union(*shared.values()) - {application}
            found.append(
                f"in the network {network}, {application} shares names with {some(others)}: {some(shared)}; "
                f"{_EFFECT}. {_REMEDY}"
            )
    return found


async def problems(call: Call) -> list[Problem]:
    """One problem for each network in which several applications claim one name."""
    found = []
    applications = [name_in(APPS, key) for key in call.fleet.items(APPS)]
    for network, claims in (await _claims(call, await _live_releases(call, applications), None)).items():
        if shared := {name: apps for name, apps in claims.items() if len(apps) > 1}:
            owners = set().union(*shared.values())
            found.append(
                Problem(
                    check=Check.UNITS,
                    id=f"shared-names/{network}",
                    app=max(owners),
                    shared_by=tuple(sorted(owners)),
                    summary=f"in the network {network}, {some(owners)} have the same names: {some(shared)}",
                    reason=_EFFECT,
                    remedy=f"{_REMEDY}, and deploy again",
                    fix=deploy_again(max(owners)),
                )
            )
    return found[:PROBLEMS_MAX]


def _networks_in(release: bytes) -> set[str]:
    return {name.decode() for name in _NETWORK_NAME.findall(release)}


def _live_release(fleet: FleetMirror, application: str) -> bytes:
    """Return the stored contents of an application's live release, which are empty if it has none."""
    record = fleet.find(AppRecord, APPS, application)
    item = fleet.items(RELEASES).get(release_key(application, record.current)) if record is not None else None
    return item.value if item is not None else b""


async def _live_releases(call: Call, applications: Collection[str]) -> dict[str, bytes]:
    """The stored contents of the live release of each of these applications."""
    pace = Pace(call.actor)
    found = {}
    for name in sorted(applications):
        if release := _live_release(call.fleet, name):
            found[name] = release
        await pace.count()
    return found


class _Members(ReleaseIndex):
    """The applications whose live releases name each network."""

    def stored(self, application: str) -> bytes:
        return _live_release(self.fleet, application)

    def words_in(self, stored: bytes) -> set[str]:
        return _networks_in(stored)


async def _claims(call: Call, releases: Mapping[str, bytes], only: Collection[str] | None) -> _Claims:
    """The claims in the networks that several applications have joined; ``only``: the networks of interest."""
    pace = Pace(call.actor)
    members = dict[str, list[str]]()
    for application, release in releases.items():
        for network in _networks_in(release):
            members.setdefault(network, []).append(application)
        await pace.count(1 + len(release) // 1024)
    shared = [network for network, apps in members.items() if len(apps) > 1 and (only is None or network in only)]
    claims: _Claims = {network: {} for network in sorted(shared)}
    for application in sorted({application for network in shared for application in members[network]}):
        for unit, part in Contents.load(releases[application]).parts.items():
            for spec in runnable(unit, part.content):
                for joined in spec.container.private_networks if spec.container is not None else ():
                    for alias in joined.aliases if joined.name in claims else ():
                        claims[joined.name].setdefault(alias, set()).add(application)
                await pace.spend(len(part.content))
    return claims
